//! The event `node-rebooted`.

use super::{Destroys, Needs, Spec};
use crate::{
    fault::{self, NODE_MONITOR},
    survival::{Result, run::Run},
};

pub(super) const SPEC: Spec = Spec {
    name: "node-rebooted",
    help: "The node stops without warning and is back before its pods are evicted.",
    compose: Some("host reboot"),
    needs: Needs::Any,
    destroys: Destroys::Memory,
    graceful: false,
    disruptive: true,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    let node = run.begin_node_fault("is rebooted").await?;
    run.during(fault::lose_node(run.target(), &node, NODE_MONITOR)).await?;
    run.during(fault::return_node(run.target(), &node, NODE_MONITOR)).await
}
