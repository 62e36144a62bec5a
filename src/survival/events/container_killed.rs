//! The event `container-killed`.

use super::{Destroys, Needs, Spec};

pub(super) const SPEC: Spec = Spec {
    name: "container-killed",
    help: "The container gets SIGKILL and restarts in its pod.",
    compose: Some("kill, up"),
    needs: Needs::Any,
    destroys: Destroys::Container,
    graceful: false,
    disruptive: false,
};
