//! Compares the scenarios that a fault of the base blocks on repaired copies of both versions.
//!
//! A scenario is blocked if a fault that it is not about stops it, such as a Sentinel that does not
//! start. It then fails alike in both versions, whatever the change does to its guarantee. So it
//! runs again as in `verify`, which repairs such a fault in a copy.

use super::{
    results::SetResults, rules::ScenarioKey, set::ComparedSet, state::DeploymentState,
    version::Side,
};
use redis_conformance_verdicts::{Outcome, ScenarioResult, finding::Finding};
use std::collections::{BTreeMap, BTreeSet};

/// The fingerprint of each scenario of one version.
struct Fingerprints(BTreeMap<ScenarioKey, String>);

impl Fingerprints {
    fn new(set: &ComparedSet, side: Side) -> Self {
        let mut by_key = BTreeMap::new();
        for case in set.states[side].iter().flat_map(DeploymentState::cases) {
            let key = ScenarioKey::of_case(&case);
            by_key.insert(key, case.scenario.fingerprint());
        }
        Self(by_key)
    }

    fn of(&self, result: &ScenarioResult) -> Option<&String> {
        self.0.get(&ScenarioKey::of_result(result))
    }

    fn of_results(
        &self,
        results: &[ScenarioResult],
        condition: impl Fn(&ScenarioResult) -> bool,
    ) -> BTreeSet<String> {
        let matching = results.iter().filter(|result| condition(result));
        matching.filter_map(|result| self.of(result)).cloned().collect()
    }
}

/// Returns the fingerprints of the scenarios that are blocked in the base and fail after the change.
pub(super) fn scenarios_to_repeat(set: &ComparedSet, results: &SetResults) -> BTreeSet<String> {
    if !results.base.scenarios.iter().any(ScenarioResult::is_blocked) {
        return BTreeSet::new();
    }

    let [old, new] = Side::BOTH.map(|side| Fingerprints::new(set, side));
    let has_failed = |result: &ScenarioResult| matches!(result.outcome, Outcome::Failed { .. });
    &old.of_results(&results.base.scenarios, ScenarioResult::is_blocked)
        & &new.of_results(&results.change.scenarios, has_failed)
}

/// Replaces the `results` of each scenario that has a verdict on the repaired copy of the base.
pub(super) fn adopt_results(set: &ComparedSet, results: &mut SetResults, mut repaired: SetResults) {
    let [old, new] = Side::BOTH.map(|side| Fingerprints::new(set, side));
    let unblocked = &old.of_results(&repaired.base.scenarios, has_verdict_on_repaired_copy)
        & &new.of_results(&repaired.change.scenarios, |_| true);

    let old_faults: BTreeSet<String> = repaired
        .base
        .scenarios
        .iter()
        .flat_map(repaired_faults)
        .map(|fault| fault.id.clone())
        .collect();
    for result in &mut repaired.change.scenarios {
        block_if_new_fault_was_repaired(result, &old_faults);
    }

    let sides =
        [(&mut results.base, repaired.base, old), (&mut results.change, repaired.change, new)];
    for (first_run, second_run, fingerprints) in sides {
        let is_unblocked = |result: &ScenarioResult| {
            fingerprints.of(result).is_some_and(|fingerprint| unblocked.contains(fingerprint))
        };
        first_run.scenarios.retain(|result| !is_unblocked(result));
        first_run.scenarios.extend(second_run.scenarios.into_iter().filter(is_unblocked));
    }
}

fn has_verdict_on_repaired_copy(result: &ScenarioResult) -> bool {
    !result.is_blocked() && repaired_faults(result).next().is_some()
}

pub(super) fn repaired_faults(result: &ScenarioResult) -> impl Iterator<Item = &Finding> {
    result.findings.iter().filter(|finding| finding.repaired_in_copy)
}

/// The copy may excuse only the faults that the base has too.
fn block_if_new_fault_was_repaired(result: &mut ScenarioResult, old_faults: &BTreeSet<String>) {
    let new_fault = repaired_faults(result).find(|fault| !old_faults.contains(&fault.id));
    let Some(fault) = new_fault.cloned() else { return };

    result.outcome = Outcome::Failed { step: String::new(), message: fault.title() };
    result.cause = None;
    result.manifests = Vec::from_iter(fault.place);
    // No step would have passed on the manifests as they are.
    result.steps.clear();
    result.gap = None;
    result.mark_blocked();
}
