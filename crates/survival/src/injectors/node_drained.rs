//! Injects the event `node-drained`: the node of a Redis pod is cordoned and its pods are evicted.

use crate::{
    Result, SurvivalError,
    fault::FaultError,
    run::{RedisFaultKind, SurvivalRun, faults, inject},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let is_daemon_set = run.plan.redis.server.id.workload.kind == "DaemonSet";

    match inject::fault(run, RedisFaultKind::DrainNode, &faults::victims(run)).await {
        Ok(()) if is_daemon_set => {
            run.recorder.skip_event("a drain leaves the pods of a DaemonSet running");
        }
        Ok(()) => faults::await_rescheduling(run).await?,
        Err(SurvivalError::Fault(error)) => match *error {
            // A pod cannot be evicted, for example because a disruption budget protects it.
            FaultError::Kept(reason) => {
                run.recorder.skip_event(format!("its node cannot be drained: {reason}"));
            }
            other => return Err(other.into()),
        },
        Err(error) => return Err(error),
    }
    // Healing uncordons the node.
    inject::heal(run).await
}
