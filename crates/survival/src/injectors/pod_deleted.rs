//! Injects the event `pod-deleted`: a Redis pod is deleted gracefully, as by `kubectl delete pod`.
//!
//! The victim is usually the master of the workload under test.

use crate::{
    Result,
    run::{RedisFaultKind, SurvivalRun, faults, inject},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    inject::fault(run, RedisFaultKind::Delete, &faults::victims(run)).await
}
