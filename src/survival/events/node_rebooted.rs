//! The event `node-rebooted`.

use super::{Destroys, Needs, Spec};

pub(super) const SPEC: Spec = Spec {
    name: "node-rebooted",
    help: "The node stops without warning and is back before its pods are evicted.",
    compose: Some("host reboot"),
    needs: Needs::Any,
    destroys: Destroys::Memory,
    graceful: false,
    disruptive: true,
};
