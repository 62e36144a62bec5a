//! The event `pod-force-deleted`.

use super::{Destroys, Needs, Spec};

pub(super) const SPEC: Spec = Spec {
    name: "pod-force-deleted",
    help: "The pod is deleted by `--grace-period=0 --force`.",
    compose: None,
    needs: Needs::Any,
    destroys: Destroys::Pod,
    graceful: false,
    disruptive: false,
};
