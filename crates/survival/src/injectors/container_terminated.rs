//! Injects the event `container-terminated`: the Redis container gets SIGTERM and restarts.
//!
//! The victim is usually the master of the workload under test.

use crate::{
    Result, fault,
    run::{RedisFaultKind, SurvivalRun, faults, inject},
};
use redis_conformance_manifest::compose::has_data_in_container;

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    // Compose has two commands for this event, `restart` and `up --force-recreate`. If the data is
    // in the container itself, recreating the container loses more. That worse case is tested, by
    // deleting the pod gracefully.
    let workload = run.plan.set.get(&run.plan.redis.server.id.workload);
    if workload.is_some_and(has_data_in_container) {
        faults::begin_fault(run, &faults::victims(run), "is terminated");
        return faults::delete(run, &faults::victims(run), fault::Deletion::InOrder).await;
    }

    inject::fault(run, RedisFaultKind::Terminate, &faults::victims(run)).await
}
