//! Injects the event `node-lost`.

use crate::survival::{
    Result, fault,
    run::{FaultKind, Run},
};

pub(super) async fn inject(run: &Run) -> Result {
    let (victims, namespace) = (run.victims(), &run.plan.redis.server.id.workload.namespace);
    run.inject_fault(FaultKind::LoseNode, &victims).await?;
    run.during(fault::remove_pods_of_lost_node(
        run.target(),
        &victims[0].node,
        namespace,
        run.plan.start_timeout,
    ))
    .await?;
    run.await_rescheduling().await?;
    run.heal().await
}
