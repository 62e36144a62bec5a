//! The event `failover`.

use super::{Destroys, Needs, Spec};

pub(super) const SPEC: Spec = Spec {
    name: "failover",
    help: "The master crashes and stays away until a replica takes over, twice; then a master freezes and resumes.",
    compose: Some("failover"),
    needs: Needs::Replicas,
    destroys: Destroys::Pod,
    graceful: false,
    disruptive: true,
};
