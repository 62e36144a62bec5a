//! The event `all-pods-deleted`.

use super::{Destroys, Needs, Spec};

pub(super) const SPEC: Spec = Spec {
    name: "all-pods-deleted",
    help: "All Redis and Sentinel pods are deleted at once and get new addresses.",
    compose: None,
    needs: Needs::SeveralPods,
    destroys: Destroys::Pod,
    graceful: true,
    disruptive: false,
};
