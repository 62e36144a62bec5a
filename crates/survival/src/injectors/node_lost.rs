//! Injects the event `node-lost`: the node of a Redis pod stops, and stays off until its pods have
//! been rescheduled.

use crate::{
    Result, fault,
    run::{RedisFaultKind, SurvivalRun},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let victims = run.victims();
    run.inject_fault(RedisFaultKind::LoseNode, &victims).await?;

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

    run.await_rescheduling().await?;
    // Healing starts the node again.
    run.heal().await
}
