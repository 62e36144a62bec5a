//! The event `node-lost`.

use super::{Destroys, Needs, Spec};

pub(super) const SPEC: Spec = Spec {
    name: "node-lost",
    help: "The node stops and does not return; its pods are moved as soon as they no longer tolerate that.",
    compose: None,
    needs: Needs::Any,
    destroys: Destroys::Pod,
    graceful: false,
    disruptive: true,
};
