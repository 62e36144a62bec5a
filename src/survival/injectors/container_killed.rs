//! Injects the event `container-killed`.

use crate::survival::{
    Result,
    run::{RedisFaultKind, SurvivalRun},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    run.inject_fault(RedisFaultKind::Kill, &run.victims()).await
}
