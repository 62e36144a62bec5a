//! The client's HTTP interface: what a service would answer, what Prometheus reads, and what lets
//! scenarios put it to work.

use super::{
    cache::{Answer, Cache},
    catalogue::{Kind, Thing},
    master,
    watch::{self, Watch},
    workload::{self, Part, Tally},
};
use axum::{
    Json, Router,
    extract::{Path, State},
    http::StatusCode,
    routing::{get, post},
};
use serde::Serialize;
use serde_json::{Value, json};
use std::{sync::Arc, time::Instant};

/// What the routes know.
#[derive(Clone)]
struct Service {
    cache: Arc<Cache>,
    watch: Arc<Watch>,
}

/// The way to Redis as it is reported.
#[derive(Debug, Serialize)]
struct Redis {
    /// Whether answers come from there now.
    is_used: bool,
    #[serde(flatten)]
    attempts: master::Attempts,
}

/// The routes.
pub(crate) fn routes(cache: Arc<Cache>) -> Router {
    Router::new()
        // Ready without Redis: the answers then come from behind the cache.
        .route("/healthz", get(async || "alive"))
        .route("/metrics", get(metrics))
        .route("/redis", get(redis))
        .route("/things/{kind}/{id}", get(thing))
        .route("/workload/fill/{number}/{of}", post(fill))
        .route("/workload/ask/{number}/{of}", post(ask))
        .route("/watch/{number}/{of}", post(begin_to_watch))
        .route("/watch", get(watched))
        .with_state(Service { cache, watch: Arc::default() })
}

async fn metrics(State(Service { cache, .. }): State<Service>) -> Result<String, StatusCode> {
    cache.statistics.metrics().ok_or(StatusCode::NOT_FOUND)
}

async fn redis(State(Service { cache, .. }): State<Service>) -> Json<Redis> {
    Json(Redis { is_used: cache.is_used(), attempts: cache.master.snapshot() })
}

/// A thing, and its key in Redis.
async fn thing(
    State(Service { cache, .. }): State<Service>,
    Path((kind, id)): Path<(Kind, u64)>,
) -> Json<Value> {
    let (thing, began) = (Thing { kind, id }, Instant::now());
    let Answer { text, from_cache } = cache.get(thing).await;
    Json(
        json!({ "key": cache.key(thing), "text": text, "from_cache": from_cache, "took_ms": began.elapsed().as_millis() }),
    )
}

/// The part of the work that the path names.
fn part((number, of): (u64, u64)) -> Result<Part, StatusCode> {
    if number < of { Ok(Part { number, of }) } else { Err(StatusCode::BAD_REQUEST) }
}

async fn fill(
    State(Service { cache, .. }): State<Service>,
    Path(path): Path<(u64, u64)>,
) -> Result<Json<Tally>, StatusCode> {
    Ok(Json(workload::fill(&cache, part(path)?).await))
}

async fn ask(
    State(Service { cache, .. }): State<Service>,
    Path(path): Path<(u64, u64)>,
) -> Result<Json<Tally>, StatusCode> {
    Ok(Json(workload::ask(&cache, part(path)?).await))
}

async fn begin_to_watch(
    State(Service { cache, watch }): State<Service>,
    Path(path): Path<(u64, u64)>,
) -> Result<StatusCode, StatusCode> {
    let part = part(path)?;
    tokio::spawn(watch::change(Arc::clone(&cache), part));
    tokio::spawn(watch::read(cache, watch));
    Ok(StatusCode::ACCEPTED)
}

async fn watched(State(Service { watch, .. }): State<Service>) -> Json<Value> {
    Json(watch.snapshot())
}
