//! Injects the event `node-lost`: the node of a Redis pod stops, and stays off until its pods have
//! been rescheduled.

use crate::{
    Result, fault,
    run::{RedisFaultKind, SurvivalRun, faults, inject},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let victims = faults::victims(run);
    inject::fault(run, RedisFaultKind::LoseNode, &victims).await?;

    let node = &victims[0].node;
    let namespace = &run.plan.redis.server.id.workload.namespace;
    let eviction_margin = run.plan.start_timeout;
    run.poll_during(fault::remove_pods_of_lost_node(
        run.target(),
        node,
        namespace,
        eviction_margin,
    ))
    .await?;

    faults::await_rescheduling(run).await?;
    // Healing starts the node again.
    inject::heal(run).await
}
