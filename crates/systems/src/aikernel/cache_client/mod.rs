//! An example server that stands in for the services that use AIKernel's cache.
//!
//! `aikernel` is an example deployment that ships with this tool, and its scenarios start this
//! program in the place of the services' image. The server answers requests from Redis, and from a
//! generated catalogue of items on a cache miss.
//!
//! It reads the `appsettings.json` that the design document of `aikernel` defines. A value there
//! that differs from the document makes it misbehave as any real client would. One setting of its
//! own makes it faulty on purpose: `INVALIDATION=never`.

mod cache;
mod catalogue;
mod connection_string;
mod invalidation;
mod master;
mod settings;
mod statistics;
mod watch;
mod web;
mod workload;

use std::sync::Arc;

/// Serves the HTTP API and runs the background tasks. Fails if Redis is unreachable at startup and
/// the settings say to abort in that case.
pub(super) async fn serve() -> anyhow::Result<()> {
    let settings = settings::CacheClientSettings::read()?;
    let port = settings.http_port;
    let cache = Arc::new(cache::Cache::new(settings));
    let routes = web::routes(Arc::clone(&cache));

    tokio::select! {
        result = redis_conformance_plan::example_server::serve_routes(port, routes) => result,
        error = cache.master.stay_connected() => {
            Err(error.context("there is no Redis, and abortConnect is true"))
        }
        () = cache.invalidations.delete_queued_keys(&cache.master) => Ok(()),
        () = cache.statistics.publish() => Ok(()),
    }
}
