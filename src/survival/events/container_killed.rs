//! The event `container-killed`.

use super::{Destroys, Needs, Spec, Traits};
use crate::survival::{
    Result,
    run::{FaultKind, Run},
};

pub(super) const SPEC: Spec = Spec {
    name: "container-killed",
    help: "The container gets SIGKILL and restarts in its pod.",
    compose: Some("kill, up"),
    traits: Traits::NONE,
    needs: Needs::Any,
    destroys: Destroys::Container,
    graceful: false,
    disruptive: false,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    run.inject_fault(FaultKind::Kill, &run.victims()).await
}
