//! Injects the event `pod-force-deleted`.

use crate::survival::{
    Result,
    run::{RedisFaultKind, SurvivalRun},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    run.inject_fault(RedisFaultKind::ForceDelete, &run.victims()).await
}
