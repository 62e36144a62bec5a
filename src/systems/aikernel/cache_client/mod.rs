//! Stands for the services that use AIKernel's cache: answers from Redis what it has, and from what
//! lies behind the cache all else.
//!
//! It reads the document's own `appsettings.json`, and each value there that is not the document's
//! makes it wrong as it would make any client. One setting of its own does so on purpose:
//! `INVALIDATION=never`.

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

/// Answers until it may not go on without Redis.
pub(super) async fn serve() -> anyhow::Result<()> {
    let settings = settings::Settings::read()?;
    let port = settings.http_port;
    let cache = Arc::new(cache::Cache::new(settings));
    tokio::select! {
        served = crate::plan::example_server::answer(port, web::routes(Arc::clone(&cache))) => served,
        refused = cache.master.stay_connected() => Err(refused.context("there is no Redis, and abortConnect is true")),
        () = cache.invalidations.deliver(&cache.master) => Ok(()),
        () = cache.statistics.publish() => Ok(()),
    }
}
