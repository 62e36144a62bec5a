//! The results that the runs of `gate` give for one set: a deployment or system in both versions.

use super::version::Side;
use redis_conformance_scenario::protocol::RunResults;
use redis_conformance_verdicts::change::SkippedTests;

/// The results of a set. Those of a run that was not needed are empty.
#[derive(Clone, Default)]
pub(super) struct SetResults {
    /// The results of the manifests before the change.
    pub(super) base: RunResults,
    /// The results of the manifests after the change.
    pub(super) change: RunResults,
    /// The results of applying the changed manifests over the running base.
    pub(super) upgrade: RunResults,
    /// The results of the base's scenarios that the change edits or removes, run on the changed
    /// manifests.
    pub(super) replaced: RunResults,
    /// The tests that were not needed. `base` has an assumed result for each that the change ran.
    pub(super) skipped: Vec<SkippedTests>,
}

impl SetResults {
    pub(super) fn of_side(&self, side: Side) -> &RunResults {
        match side {
            Side::Base => &self.base,
            Side::Change => &self.change,
        }
    }

    /// Adds the results of another job of the same set.
    pub(super) fn extend(&mut self, other: &Self) {
        merge_results(&mut self.base, &other.base);
        merge_results(&mut self.change, &other.change);
        merge_results(&mut self.upgrade, &other.upgrade);
        merge_results(&mut self.replaced, &other.replaced);
        self.skipped.extend_from_slice(&other.skipped);
    }
}

fn merge_results(results: &mut RunResults, more: &RunResults) {
    results.scenarios.extend_from_slice(&more.scenarios);
    for remark in &more.remarks {
        if !results.remarks.contains(remark) {
            results.remarks.push(remark.clone());
        }
    }
}
