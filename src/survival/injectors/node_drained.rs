//! Injects the event `node-drained`.

use crate::survival::{
    Error, Result,
    fault::FaultError,
    run::{FaultKind, Run},
};

pub(super) async fn inject(run: &Run) -> Result {
    match run.inject_fault(FaultKind::DrainNode, &run.victims()).await {
        Err(Error::Fault(error)) => match *error {
            FaultError::Kept(reason) => run.skip(format!("its node cannot be drained: {reason}")),
            other => return Err(other.into()),
        },
        Err(error) => return Err(error),
        Ok(()) if run.plan.redis.server.id.workload.kind == "DaemonSet" => {
            run.skip("a drain leaves the pods of a DaemonSet running".into());
        }
        Ok(()) => run.await_rescheduling().await?,
    }
    run.heal().await
}
