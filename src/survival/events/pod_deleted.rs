//! The event `pod-deleted`.

use super::{Destroys, Needs, Spec};

pub(super) const SPEC: Spec = Spec {
    name: "pod-deleted",
    help: "The pod is deleted, as by `kubectl delete pod`.",
    compose: Some("down, up"),
    needs: Needs::Any,
    destroys: Destroys::Pod,
    graceful: true,
    disruptive: false,
};
