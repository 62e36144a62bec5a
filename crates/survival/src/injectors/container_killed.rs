//! Injects the event `container-killed`: the Redis container gets SIGKILL and restarts in its pod.
//!
//! The victim is usually the master of the workload under test.

use crate::{
    Result,
    run::{RedisFaultKind, SurvivalRun},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    run.inject_fault(RedisFaultKind::Kill, &run.victims()).await
}
