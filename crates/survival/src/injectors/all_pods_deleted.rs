//! Injects the event `all-pods-deleted`: all Redis and Sentinel pods are deleted at once.
//!
//! For a Compose file, the event acts like `docker compose down` followed by `docker compose up`.

use crate::{
    Result,
    run::{RedisFaultKind, SurvivalRun, cluster, inject},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    Box::pin(cluster::remove_compose_setups(run)).await?;

    let view_before = run.view();
    inject::fault(run, RedisFaultKind::Delete, &view_before.members).await?;

    // `docker compose up` also reruns the services that set up a Redis Cluster.
    Box::pin(cluster::form_after_compose_down(run, &view_before)).await
}
