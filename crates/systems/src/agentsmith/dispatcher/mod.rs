//! An example server that stands in for the agentsmith dispatcher.
//!
//! It accepts jobs over HTTP, runs them over Redis streams, and reports a job as lost if Redis
//! loses its stream. Three settings make it faulty on purpose: `RECONNECT=false`,
//! `LISTEN_AGAIN=false` and `STREAM_TTL_SECONDS=0`.
//!
//! `agentsmith` is an example deployment that ships with this tool. Its scenarios start this
//! program in the place of the dispatcher's image.

mod bus;
mod inbox;
mod jobs;
mod settings;
mod web;

use std::sync::Arc;

/// Starts the background tasks and serves the HTTP API.
pub(super) async fn serve() -> anyhow::Result<()> {
    let settings = settings::DispatcherSettings::from_environment()?;
    let port = settings.http_port;
    let jobs = Arc::new(jobs::Jobs::new(bus::Bus::new(settings.clone())?));

    tokio::spawn(inbox::listen(Arc::clone(&jobs), settings));
    tokio::spawn(jobs::detect_lost_jobs(Arc::clone(&jobs)));
    redis_conformance_plan::example_server::serve_routes(port, web::routes(jobs)).await
}
