//! The event `container-terminated`.

use super::{Destroys, Needs, Spec, Traits};
use crate::{
    fault,
    manifest::Object,
    survival::{
        Result,
        run::{FaultKind, Run},
    },
};

pub(super) const SPEC: Spec = Spec {
    name: "container-terminated",
    help: "The container gets SIGTERM and restarts in its pod.",
    compose: Some("restart, up --force-recreate"),
    traits: Traits { compose_without_volume: Some("up --force-recreate"), ..Traits::NONE },
    needs: Needs::Any,
    destroys: Destroys::Container,
    graceful: true,
    disruptive: false,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    // Of Compose's two commands for this event, the one that creates the container again loses more.
    if run.plan.set.get(&run.plan.redis.server.id.workload).is_some_and(Object::has_data_in_container) {
        run.begin_fault(&run.victims(), "is terminated");
        return run.delete(&run.victims(), fault::Deletion::InOrder).await;
    }
    run.inject_fault(FaultKind::Terminate, &run.victims()).await
}
