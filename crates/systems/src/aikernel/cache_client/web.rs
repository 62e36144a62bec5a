//! The HTTP API of the cache client, the example application of the built-in system `aikernel`.
//!
//! `/things` stands for the endpoints of a real service, and `/metrics` is for Prometheus. The
//! steps of a scenario use `/redis`, `/workload` and `/watch` to inspect the client and to put it
//! under load. In a path, `{number}/{of}` is the index of this client and the number of clients.

use super::{
    cache::{Cache, CacheAnswer},
    catalogue::{CatalogueItem, ItemKind},
    master,
    watch::{self, ChangeWatch},
    workload::{self, WorkShare, WorkloadTally},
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

/// The state that all handlers share.
#[derive(Clone)]
struct WebState {
    cache: Arc<Cache>,
    watch: Arc<ChangeWatch>,
}

/// The body of `GET /redis`.
#[derive(Debug, Serialize)]
struct RedisReport {
    /// Whether items are currently read from Redis.
    is_used: bool,
    #[serde(flatten)]
    attempts: master::ConnectionAttempts,
}

pub(crate) fn routes(cache: Arc<Cache>) -> Router {
    Router::new()
        // The client is healthy even without Redis: it then answers from the catalogue, its data
        // source.
        .route("/healthz", get(async || "alive"))
        .route("/metrics", get(get_metrics))
        .route("/redis", get(get_redis_report))
        .route("/things/{kind}/{id}", get(get_item))
        .route("/workload/fill/{number}/{of}", post(run_fill_workload))
        .route("/workload/ask/{number}/{of}", post(run_read_workload))
        .route("/watch/{number}/{of}", post(start_watch))
        .route("/watch", get(get_watch_report))
        .with_state(WebState { cache, watch: Arc::default() })
}

async fn get_metrics(State(state): State<WebState>) -> Result<String, StatusCode> {
    state.cache.statistics.metrics().ok_or(StatusCode::NOT_FOUND)
}

async fn get_redis_report(State(state): State<WebState>) -> Json<RedisReport> {
    Json(RedisReport {
        is_used: state.cache.is_used(),
        attempts: state.cache.master.connection_attempts(),
    })
}

/// Reads an item through the cache. The response also has its Redis key and the time taken.
async fn get_item(
    State(state): State<WebState>,
    Path((kind, id)): Path<(ItemKind, u64)>,
) -> Json<Value> {
    let item = CatalogueItem { kind, id };
    let began = Instant::now();
    let CacheAnswer { text, from_cache } = state.cache.get(item).await;

    Json(json!({
        "key": state.cache.key(item),
        "text": text,
        "from_cache": from_cache,
        "took_ms": began.elapsed().as_millis(),
    }))
}

/// Validates the `{number}/{of}` of a path, which assigns this client its share of the work.
fn work_share(client_index: u64, client_count: u64) -> Result<WorkShare, StatusCode> {
    if client_index < client_count {
        Ok(WorkShare { client_index, client_count })
    } else {
        Err(StatusCode::BAD_REQUEST)
    }
}

async fn run_fill_workload(
    State(state): State<WebState>,
    Path((index, count)): Path<(u64, u64)>,
) -> Result<Json<WorkloadTally>, StatusCode> {
    let share = work_share(index, count)?;
    Ok(Json(workload::fill(&state.cache, share).await))
}

async fn run_read_workload(
    State(state): State<WebState>,
    Path((index, count)): Path<(u64, u64)>,
) -> Result<Json<WorkloadTally>, StatusCode> {
    let share = work_share(index, count)?;
    Ok(Json(workload::request_resources(&state.cache, share).await))
}

/// Starts the background tasks that measure how soon this client sees changes to cached items.
async fn start_watch(
    State(state): State<WebState>,
    Path((index, count)): Path<(u64, u64)>,
) -> Result<StatusCode, StatusCode> {
    let share = work_share(index, count)?;
    tokio::spawn(watch::invalidate_owned_items(Arc::clone(&state.cache), share));
    tokio::spawn(watch::read_changing_items(state.cache, state.watch));
    Ok(StatusCode::ACCEPTED)
}

async fn get_watch_report(State(state): State<WebState>) -> Json<Value> {
    Json(state.watch.snapshot())
}
