//! Injects the event `pod-deleted`.

use crate::survival::{
    Result,
    run::{RedisFaultKind, SurvivalRun},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    run.inject_fault(RedisFaultKind::Delete, &run.victims()).await
}
