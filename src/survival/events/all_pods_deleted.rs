//! The event `all-pods-deleted`.

use super::{Destroys, Needs, Spec, Traits};
use crate::survival::{
    Result,
    run::{FaultKind, Run},
};

pub(super) const SPEC: Spec = Spec {
    name: "all-pods-deleted",
    help: "All Redis and Sentinel pods are deleted at once and get new addresses.",
    compose: None,
    traits: Traits::NONE,
    needs: Needs::SeveralPods,
    destroys: Destroys::Pod,
    graceful: true,
    disruptive: false,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    run.inject_fault(FaultKind::Delete, &run.view().members).await
}
