//! Injects the event `all-pods-deleted`: all Redis and Sentinel pods are deleted at once.
//!
//! For a Compose file, the event acts like `docker compose down` followed by `docker compose up`.

use crate::survival::{
    Result,
    run::{RedisFaultKind, SurvivalRun},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    Box::pin(run.remove_compose_setups()).await?;

    let view_before = run.view();
    let all_servers = &view_before.members;

    run.prepare_compose_down(all_servers).await?;
    run.inject_fault(RedisFaultKind::Delete, all_servers).await?;

    // `docker compose up` also reruns the services that set up a Redis Cluster.
    Box::pin(run.form_cluster_after_compose_down(&view_before)).await
}
