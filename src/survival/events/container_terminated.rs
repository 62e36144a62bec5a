//! The event `container-terminated`.

use super::{Destroys, Needs, Spec};
use crate::{
    fault,
    survival::{Result, run::Run},
};

pub(super) const SPEC: Spec = Spec {
    name: "container-terminated",
    help: "The container gets SIGTERM and restarts in its pod.",
    compose: Some("restart, up --force-recreate"),
    needs: Needs::Any,
    destroys: Destroys::Container,
    graceful: true,
    disruptive: false,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    let victims = run.victims();
    run.begin_fault(&victims, "is terminated");
    for victim in &victims {
        let (pod, container) = (run.deployment.pod(victim), run.deployment.container(victim));
        let outlived = run.during(fault::terminate_container(run.target(), &container, fault::grace_period(&pod.json))).await?;
        run.update_fault(|fault| fault.outlived_grace |= outlived);
    }
    Ok(())
}
