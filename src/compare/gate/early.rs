//! Finds regressions among the scenarios that have ended while the rest of their job still runs.

use super::{rules::is_result_of, set::Set, state::State, tried::Tried};
use crate::{
    scenario::case::Case,
    verdicts::{Outcome, ScenarioResult},
};
use std::collections::BTreeMap;

/// The results that the runs of one job have sent so far.
pub(super) struct EarlyResults {
    /// By their fingerprints.
    scenarios: BTreeMap<String, AwaitedScenario>,
}

/// Several Rules may have the same scenario, so each version has a list of cases.
#[derive(Default)]
struct AwaitedScenario {
    /// Before the change, and after it.
    by_side: [Vec<AwaitedCase>; 2],
}

struct AwaitedCase {
    case: Case,
    result: Option<ScenarioResult>,
}

impl EarlyResults {
    pub(super) fn of(set: &Set) -> Self {
        let mut scenarios = BTreeMap::<String, AwaitedScenario>::new();
        let Some(rules) = &set.rules else { return Self { scenarios } };
        for (side, state) in set.states.iter().enumerate() {
            for case in state.iter().flat_map(State::cases) {
                scenarios.entry(case.scenario.fingerprint()).or_default().by_side[side]
                    .push(AwaitedCase { case, result: None });
            }
        }

        // An edited Rule can be judged only with both versions of all its scenarios.
        let edited = rules.scenarios_of(&rules.changed_ids());
        scenarios.retain(|fingerprint, _| !edited.contains(fingerprint));
        Self { scenarios }
    }

    /// Returns whether this result completes a regression.
    pub(super) fn add(&mut self, side: usize, result: &ScenarioResult) -> bool {
        let mut is_new_regression = false;
        for scenario in self.scenarios.values_mut() {
            if scenario.add(side, result) && scenario.is_regression() {
                is_new_regression = true;
            }
        }
        is_new_regression
    }

    /// Both results of each scenario that held before and is violated. No later result can excuse
    /// that, but for a repeat.
    pub(super) fn regressions(&self) -> Tried {
        let mut tried = Tried::default();
        for scenario in self.scenarios.values().filter(|scenario| scenario.is_regression()) {
            for side in [0, 1] {
                tried.results[side].scenarios.extend(scenario.results(side).cloned());
            }
        }
        tried
    }
}

impl AwaitedScenario {
    /// Returns whether one of its cases has waited for this result.
    fn add(&mut self, side: usize, result: &ScenarioResult) -> bool {
        let mut was_awaited = false;
        for awaited in &mut self.by_side[side] {
            if awaited.result.is_none()
                && is_result_of(result, &awaited.case.guarantee, &awaited.case.scenario)
            {
                awaited.result = Some(result.clone());
                was_awaited = true;
            }
        }
        was_awaited
    }

    fn results(&self, side: usize) -> impl Iterator<Item = &ScenarioResult> {
        self.by_side[side].iter().filter_map(|awaited| awaited.result.as_ref())
    }

    fn is_regression(&self) -> bool {
        let has_ended = self
            .by_side
            .iter()
            .all(|cases| !cases.is_empty() && cases.iter().all(|case| case.result.is_some()));
        // A pass with a warning becomes a failure if the base turns out not to deploy.
        let held_before = self
            .results(0)
            .all(|result| result.outcome == Outcome::Passed && result.findings.is_empty());
        has_ended && held_before && self.results(1).any(is_violated)
    }
}

fn is_violated(result: &ScenarioResult) -> bool {
    result.survival.is_none() && matches!(result.outcome, Outcome::Failed { .. })
}
