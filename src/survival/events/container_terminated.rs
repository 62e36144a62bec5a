//! The event `container-terminated`.

use super::{Destroys, Needs, Spec};
use crate::{
    fault,
    manifest::Object,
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
    // Of Compose's two commands for this event, the one that creates the container again loses more.
    if run.plan.set.get(&run.plan.redis.server.id.workload).is_some_and(Object::has_data_in_container) {
        return run.delete(&victims, fault::Deletion::InOrder).await;
    }
    for victim in &victims {
        let (pod, container) = (run.deployment.pod(victim), run.deployment.container(victim));
        let outlived = run.during(fault::terminate_container(run.target(), &container, fault::grace_period(&pod.json))).await?;
        run.update_fault(|fault| fault.outlived_grace |= outlived);
    }
    Ok(())
}
