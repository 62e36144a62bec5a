//! The event `node-lost`.

use super::{Destroys, Needs, Spec, Traits};
use crate::{
    fault,
    survival::{
        Result,
        run::{FaultKind, Run},
    },
};

pub(super) const SPEC: Spec = Spec {
    name: "node-lost",
    help: "The node stops and does not return; its pods are moved as soon as they no longer tolerate that.",
    compose: None,
    traits: Traits::NONE,
    needs: Needs::Any,
    destroys: Destroys::Pod,
    graceful: false,
    disruptive: true,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    let (victims, namespace) = (run.victims(), &run.plan.redis.server.id.workload.namespace);
    run.inject_fault(FaultKind::LoseNode, &victims).await?;
    run.during(fault::remove_pods_of_lost_node(run.target(), &victims[0].node, namespace, run.plan.start_timeout)).await?;
    run.await_rescheduling().await?;
    run.heal().await
}
