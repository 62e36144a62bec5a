//! Stands for the MCP servers that share a Redis: each keeps its tenants there, and has them again
//! after a restart.
//!
//! Its argument is the server's name: `postgres` and `minio` have something behind them,
//! `calculator` has no tenants, and under any other name it keeps the tenants of a server that
//! makes documents. `MISTAKE` makes it wrong on purpose, in one way at a time.

mod backends;
mod calculator;
mod mistake;
mod server;
mod settings;
mod store;
mod tenants;

use anyhow::bail;
use backends::{Backend, Documents, Minio, Postgres};
use rmcp::transport::streamable_http_server::{
    StreamableHttpServerConfig, StreamableHttpService, session::local::LocalSessionManager,
};
use server::Server;
use settings::Settings;
use std::sync::Arc;
use tenants::Tenants;

/// The server that the first argument names.
pub(super) async fn serve(arguments: Vec<String>) -> anyhow::Result<()> {
    match arguments.first().map(String::as_str) {
        None | Some("") => bail!("the argument is missing: the server's name"),
        Some(name @ "postgres") => with_tenants::<Postgres>(name).await,
        Some(name @ "minio") => with_tenants::<Minio>(name).await,
        Some("calculator") => answer(8000, Server(Arc::new(calculator::Calculator))).await,
        Some(name) => with_tenants::<Documents>(name).await,
    }
}

/// A server with tenants, which it has loaded before it answers.
async fn with_tenants<F: Backend>(name: &str) -> anyhow::Result<()> {
    let settings = Settings::read(name)?;
    let port = settings.port;
    let tenants = Arc::new(Tenants::<F>::new(&settings)?);
    tenants.begin().await;
    tokio::select! {
        served = answer(port, Server(tenants.clone())) => served,
        () = tenants.catch_up() => Ok(()),
    }
}

/// Answers MCP at `/mcp` and probes at `/healthz`.
async fn answer(default_port: u16, server: Server) -> anyhow::Result<()> {
    let port = settings::port(default_port)?;
    // Its clients know it by a Service's name or by an address.
    let config = StreamableHttpServerConfig::default().disable_allowed_hosts();
    let mcp = StreamableHttpService::new(
        move || Ok(server.clone()),
        Arc::new(LocalSessionManager::default()),
        config,
    );
    // Alive and ready without Redis: it goes on with the tenants that it has.
    crate::plan::example_server::answer(
        port,
        axum::Router::new()
            .route("/healthz", axum::routing::get(async || "alive"))
            .route_service("/mcp", mcp),
    )
    .await
}
