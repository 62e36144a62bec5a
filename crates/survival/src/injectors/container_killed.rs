//! Injects the event `container-killed`: the Redis container gets SIGKILL and restarts in its pod.
//!
//! The victim is usually the master of the workload under test.

use crate::{
    Result,
    run::{RedisFaultKind, SurvivalRun, faults, inject},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    inject::fault(run, RedisFaultKind::Kill, &faults::victims(run)).await
}
