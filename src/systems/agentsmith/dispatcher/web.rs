//! The dispatcher's HTTP interface.

use super::jobs::{Job, Jobs};
use crate::plan::example_server::causes;
use axum::{
    Json, Router,
    extract::{Path, State},
    http::StatusCode,
    routing::{get, post},
};
use serde::Deserialize;
use std::{sync::Arc, time::Duration};

/// A job to be done.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    /// In how many steps.
    steps: u32,
    /// How long, in all.
    duration_ms: u64,
}

/// The routes.
pub(crate) fn routes(jobs: Arc<Jobs>) -> Router {
    Router::new()
        .route("/healthz", get(async || "alive"))
        .route("/readyz", get(ready))
        .route("/jobs", post(submit).get(list))
        .route("/jobs/{id}", get(job))
        .with_state(jobs)
}

async fn ready(State(jobs): State<Arc<Jobs>>) -> (StatusCode, &'static str) {
    if jobs.bus.answers().await {
        (StatusCode::OK, "connected")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "Redis does not answer")
    }
}

async fn submit(
    State(jobs): State<Arc<Jobs>>,
    Json(wanted): Json<Wanted>,
) -> Result<(StatusCode, Json<Job>), (StatusCode, String)> {
    match jobs.submit(wanted.steps, Duration::from_millis(wanted.duration_ms)).await {
        Ok(job) => Ok((StatusCode::CREATED, Json(job))),
        Err(error) => Err((StatusCode::SERVICE_UNAVAILABLE, causes(&error))),
    }
}

async fn list(State(jobs): State<Arc<Jobs>>) -> Json<Vec<Job>> {
    Json(jobs.list())
}

async fn job(
    State(jobs): State<Arc<Jobs>>,
    Path(id): Path<String>,
) -> Result<Json<Job>, StatusCode> {
    jobs.get(&id).map(Json).ok_or(StatusCode::NOT_FOUND)
}
