//! The event `rollout`.

use super::{Destroys, Needs, Spec};

pub(super) const SPEC: Spec = Spec {
    name: "rollout",
    help: "The workload is restarted, as by `kubectl rollout restart`.",
    compose: None,
    needs: Needs::Any,
    destroys: Destroys::Pod,
    graceful: true,
    disruptive: false,
};
