//! Finds regressions among the scenarios that have ended while the rest of their job still runs.

use super::{rules::is_result_of, set::Set, state::State, tried::Tried};
use crate::verdicts::{Outcome, ScenarioResult};
use std::collections::BTreeSet;

/// The results that the runs of one job have sent so far.
#[derive(Default)]
pub(super) struct EarlyResults {
    /// Before the change, and after it.
    by_side: [Vec<ScenarioResult>; 2],
}

impl EarlyResults {
    pub(super) fn add(&mut self, side: usize, result: ScenarioResult) {
        self.by_side[side].push(result);
    }

    /// Both results of each scenario that held before and is violated. No later result can excuse that, but for a repeat.
    pub(super) fn regressions(&self, set: &Set) -> Tried {
        let mut tried = Tried::default();
        let Some(rules) = &set.rules else { return tried };
        if !self.by_side[1].iter().any(is_violated) {
            return tried;
        }

        // An edited Rule can be judged only with both versions of all its scenarios.
        let edited = rules.scenarios_of(&rules.changed_ids());
        for scenario in self.violated_scenarios(set).difference(&edited) {
            let Some(before) = self.results_of(set, 0, scenario) else { continue };
            let Some(after) = self.results_of(set, 1, scenario) else { continue };
            // A pass with a warning becomes a failure if the base turns out not to deploy.
            if before.iter().all(|result| result.outcome == Outcome::Passed && result.findings.is_empty()) {
                tried.results[0].scenarios.extend(before);
                tried.results[1].scenarios.extend(after);
            }
        }
        tried
    }

    /// Their fingerprints.
    fn violated_scenarios(&self, set: &Set) -> BTreeSet<String> {
        let violated: Vec<&ScenarioResult> = self.by_side[1].iter().filter(|result| is_violated(result)).collect();
        let mut cases = set.states[1].as_ref().map(State::cases).unwrap_or_default();
        cases.retain(|case| violated.iter().any(|result| is_result_of(result, &case.guarantee, &case.scenario)));
        cases.iter().map(|case| case.scenario.fingerprint()).collect()
    }

    /// Several Rules may have the same scenario. `None` until it has ended in all of them.
    fn results_of(&self, set: &Set, side: usize, fingerprint: &str) -> Option<Vec<ScenarioResult>> {
        let mut results = Vec::new();
        for case in set.states[side].as_ref()?.cases().iter().filter(|case| case.scenario.fingerprint() == fingerprint) {
            let result = self.by_side[side].iter().find(|result| is_result_of(result, &case.guarantee, &case.scenario))?;
            results.push(result.clone());
        }
        Some(results)
    }
}

fn is_violated(result: &ScenarioResult) -> bool {
    result.survival.is_none() && matches!(result.outcome, Outcome::Failed { .. })
}
