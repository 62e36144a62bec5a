//! The event `node-drained`.

use super::{Destroys, Needs, Spec};

pub(super) const SPEC: Spec = Spec {
    name: "node-drained",
    help: "The node is cordoned and its pods are evicted, as for an upgrade.",
    compose: None,
    needs: Needs::Any,
    destroys: Destroys::Pod,
    graceful: true,
    disruptive: true,
};
