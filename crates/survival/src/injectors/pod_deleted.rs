//! Injects the event `pod-deleted`: a Redis pod is deleted gracefully, as by `kubectl delete pod`.
//!
//! The victim is usually the master of the workload under test.

use crate::{
    Result,
    run::{RedisFaultKind, SurvivalRun},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    run.inject_fault(RedisFaultKind::Delete, &run.victims()).await
}
