//! The event `node-lost`.

use super::{Destroys, Needs, Spec};
use crate::{
    fault::{self, NODE_MONITOR},
    survival::{Result, run::Run},
};

pub(super) const SPEC: Spec = Spec {
    name: "node-lost",
    help: "The node stops and does not return; its pods are moved as soon as they no longer tolerate that.",
    compose: None,
    needs: Needs::Any,
    destroys: Destroys::Pod,
    graceful: false,
    disruptive: true,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    let node = run.begin_node_fault("is lost").await?;
    let namespace = &run.plan.redis.server.id.workload.namespace;
    run.during(fault::lose_node(run.target(), &node, NODE_MONITOR)).await?;
    run.during(fault::remove_pods_of_lost_node(run.target(), &node, namespace, run.plan.start_timeout)).await?;
    run.await_rescheduling().await?;
    run.during(fault::return_node(run.target(), &node, NODE_MONITOR)).await
}
