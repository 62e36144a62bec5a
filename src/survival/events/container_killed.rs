//! The event `container-killed`.

use super::{Destroys, Needs, Spec};
use crate::survival::{Result, run::Run};

pub(super) const SPEC: Spec = Spec {
    name: "container-killed",
    help: "The container gets SIGKILL and restarts in its pod.",
    compose: Some("kill, up"),
    needs: Needs::Any,
    destroys: Destroys::Container,
    graceful: false,
    disruptive: false,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    let victims = run.victims();
    run.begin_fault(&victims, "is killed");
    run.kill(&victims).await
}
