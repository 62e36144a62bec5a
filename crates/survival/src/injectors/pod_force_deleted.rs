//! Injects the event `pod-force-deleted`: a Redis pod is deleted with `--grace-period=0 --force`.
//!
//! The victim is usually the master of the workload under test.

use crate::{
    Result,
    run::{RedisFaultKind, SurvivalRun, faults, inject},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    inject::fault(run, RedisFaultKind::ForceDelete, &faults::victims(run)).await
}
