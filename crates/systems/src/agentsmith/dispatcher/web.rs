//! The HTTP interface of the dispatcher, the example application of the built-in system
//! `agentsmith`. Steps submit jobs through it and ask for their state.

use super::jobs::{DispatchedJob, Jobs};
use axum::{
    Json, Router,
    extract::{Path, State},
    http::StatusCode,
    routing::{get, post},
};
use redis_conformance_plan::example_server::error_with_causes;
use serde::Deserialize;
use std::{sync::Arc, time::Duration};

/// The body of `POST /jobs`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct JobRequest {
    /// The number of progress entries that the job adds to its stream.
    steps: u32,
    /// The duration of all steps together.
    duration_ms: u64,
}

pub(crate) fn routes(jobs: Arc<Jobs>) -> Router {
    Router::new()
        .route("/healthz", get(async || "alive"))
        .route("/readyz", get(readiness))
        .route("/jobs", post(submit_job).get(list_jobs))
        .route("/jobs/{id}", get(get_job))
        .with_state(jobs)
}

async fn readiness(State(jobs): State<Arc<Jobs>>) -> (StatusCode, &'static str) {
    if jobs.bus.is_reachable().await {
        (StatusCode::OK, "connected")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "Redis does not answer")
    }
}

async fn submit_job(
    State(jobs): State<Arc<Jobs>>,
    Json(request): Json<JobRequest>,
) -> Result<(StatusCode, Json<DispatchedJob>), (StatusCode, String)> {
    let duration = Duration::from_millis(request.duration_ms);
    match jobs.submit(request.steps, duration).await {
        Ok(job) => Ok((StatusCode::CREATED, Json(job))),
        Err(error) => Err((StatusCode::SERVICE_UNAVAILABLE, error_with_causes(&error))),
    }
}

async fn list_jobs(State(jobs): State<Arc<Jobs>>) -> Json<Vec<DispatchedJob>> {
    Json(jobs.list())
}

async fn get_job(
    State(jobs): State<Arc<Jobs>>,
    Path(id): Path<String>,
) -> Result<Json<DispatchedJob>, StatusCode> {
    jobs.get(&id).map(Json).ok_or(StatusCode::NOT_FOUND)
}
