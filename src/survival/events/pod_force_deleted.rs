//! The event `pod-force-deleted`.

use super::{Destroys, Needs, Replacement, Spec, Traits};
use crate::survival::{
    Result,
    run::{FaultKind, Run},
};

pub(super) const SPEC: Spec = Spec {
    name: "pod-force-deleted",
    help: "The pod is deleted by `--grace-period=0 --force`.",
    compose: None,
    traits: Traits { replacement: Some(Replacement::Forced), ..Traits::NONE },
    needs: Needs::Any,
    destroys: Destroys::Pod,
    graceful: false,
    disruptive: false,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    run.inject_fault(FaultKind::ForceDelete, &run.victims()).await
}
