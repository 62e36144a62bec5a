//! The event `master-isolated`.

use super::{Destroys, Needs, Spec};

pub(super) const SPEC: Spec = Spec {
    name: "master-isolated",
    help: "The master is cut off from its replicas and Sentinels while clients still reach it.",
    compose: None,
    needs: Needs::Replicas,
    destroys: Destroys::Nothing,
    graceful: false,
    disruptive: false,
};
