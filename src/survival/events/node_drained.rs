//! The event `node-drained`.

use super::{Destroys, Needs, Spec};
use crate::{
    fault::{self, FaultError},
    survival::{Error, Result, run::Run},
};
use std::time::Duration;

pub(super) const SPEC: Spec = Spec {
    name: "node-drained",
    help: "The node is cordoned and its pods are evicted, as for an upgrade.",
    compose: None,
    needs: Needs::Any,
    destroys: Destroys::Pod,
    graceful: true,
    disruptive: true,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    // A disruption budget lets the next pod go once another one is ready. A single pod has no other to wait for.
    let limit = if run.view().members.len() == 1 { Duration::from_secs(10) } else { fault::DRAIN };
    let node = run.begin_node_fault("is drained").await?;
    match run.during(fault::drain_node(run.target(), &node, limit)).await {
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
    Ok(fault::uncordon_node(run.target(), &node).await?)
}
