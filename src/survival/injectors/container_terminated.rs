//! Injects the event `container-terminated`.

use crate::{
    manifest::Object,
    survival::{
        Result, fault,
        run::{FaultKind, Run},
    },
};

pub(super) async fn inject(run: &Run) -> Result {
    // Of Compose's two commands for this event, the one that creates the container again loses
    // more.
    if run
        .plan
        .set
        .get(&run.plan.redis.server.id.workload)
        .is_some_and(Object::has_data_in_container)
    {
        run.begin_fault(&run.victims(), "is terminated");
        return run.delete(&run.victims(), fault::Deletion::InOrder).await;
    }
    run.inject_fault(FaultKind::Terminate, &run.victims()).await
}
