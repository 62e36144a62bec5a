//! The event `container-terminated`.

use super::{Destroys, Needs, Spec};

pub(super) const SPEC: Spec = Spec {
    name: "container-terminated",
    help: "The container gets SIGTERM and restarts in its pod.",
    compose: Some("restart, up --force-recreate"),
    needs: Needs::Any,
    destroys: Destroys::Container,
    graceful: true,
    disruptive: false,
};
