//! The event `pod-deleted`.

use super::{Destroys, Needs, Spec, Traits};
use crate::survival::{
    Result,
    run::{FaultKind, Run},
};

pub(super) const SPEC: Spec = Spec {
    name: "pod-deleted",
    help: "The pod is deleted, as by `kubectl delete pod`.",
    compose: Some("down, up"),
    traits: Traits { alias: Some("container-removed"), ..Traits::NONE },
    needs: Needs::Any,
    destroys: Destroys::Pod,
    graceful: true,
    disruptive: false,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    run.inject_fault(FaultKind::Delete, &run.victims()).await
}
