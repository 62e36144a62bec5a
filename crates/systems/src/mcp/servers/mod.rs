//! An example server that stands in for the MCP servers that share a Redis. Each stores its tenants
//! in Redis, and loads them again after a restart.
//!
//! The first argument is the server's name. The tenants of `postgres` and `minio` have a database
//! or an object store, and `calculator` has no tenants. Any other name gives a server that
//! generates documents. The environment variable `MISTAKE` switches on one deliberate bug.

mod backends;
mod calculator;
mod mistake;
mod server;
mod settings;
mod store;
mod tenants;

use anyhow::bail;
use backends::{Backend, DocumentsBackend, Minio, Postgres};
use rmcp::transport::streamable_http_server::{
    StreamableHttpServerConfig, StreamableHttpService, session::local::LocalSessionManager,
};
use server::McpHandler;
use settings::McpServerSettings;
use std::sync::Arc;
use tenants::Tenants;

const CALCULATOR_PORT: u16 = 8000;

/// Runs the server that the first argument names.
pub(super) async fn serve(arguments: Vec<String>) -> anyhow::Result<()> {
    match arguments.first().map(String::as_str) {
        None | Some("") => bail!("the argument is missing: the server's name"),
        Some(name @ "postgres") => serve_tenants::<Postgres>(name).await,
        Some(name @ "minio") => serve_tenants::<Minio>(name).await,
        Some("calculator") => {
            serve_http(CALCULATOR_PORT, McpHandler(Arc::new(calculator::Calculator))).await
        }
        Some(name) => serve_tenants::<DocumentsBackend>(name).await,
    }
}

/// Runs a server with tenants. It loads them before it starts to listen.
async fn serve_tenants<B: Backend>(name: &str) -> anyhow::Result<()> {
    let settings = McpServerSettings::from_env(name)?;
    let default_port = settings.default_port;
    let tenants = Arc::new(Tenants::<B>::new(&settings)?);
    tenants.load_at_start().await;

    tokio::select! {
        result = serve_http(default_port, McpHandler(tenants.clone())) => result,
        // This never returns. It retries the loads and saves that failed while Redis was down.
        () = tenants.catch_up() => Ok(()),
    }
}

/// Serves MCP at `/mcp` and probes at `/healthz`.
async fn serve_http(default_port: u16, server: McpHandler) -> anyhow::Result<()> {
    let port = settings::listen_port(default_port)?;

    // Clients reach the server by a Service's name or by an IP address, so any host is allowed.
    let config = StreamableHttpServerConfig::default().disable_allowed_hosts();
    let mcp = StreamableHttpService::new(
        move || Ok(server.clone()),
        Arc::new(LocalSessionManager::default()),
        config,
    );

    // The probe passes without Redis too: the server keeps serving the tenants in its memory.
    let routes = axum::Router::new()
        .route("/healthz", axum::routing::get(async || "alive"))
        .route_service("/mcp", mcp);
    redis_conformance_plan::example_server::serve_routes(port, routes).await
}
