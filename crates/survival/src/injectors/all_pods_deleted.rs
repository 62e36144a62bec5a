//! Injects the event `all-pods-deleted`: all Redis and Sentinel pods are deleted at once.
//!
//! For a Compose file, the event acts like `docker compose down` followed by `docker compose up`.

use crate::{
    Result,
    run::{RedisFaultKind, SurvivalRun},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    Box::pin(run.remove_compose_setups()).await?;

    let view_before = run.view();
    run.inject_fault(RedisFaultKind::Delete, &view_before.members).await?;

    // `docker compose up` also reruns the services that set up a Redis Cluster.
    Box::pin(run.form_cluster_after_compose_down(&view_before)).await
}
