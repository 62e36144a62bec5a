//! Lets `gate` find regressions among the scenarios that have ended, while the others still run.
//!
//! The runs of both sides send each result as soon as they have it. A scenario can be judged when
//! all its results have arrived from both. An event needs no base if it confirms an error that
//! `check` has only after the change.

use super::{
    judge::accepted_reason,
    lesser_loss::is_error_about_loss,
    results::SetResults,
    rules::{ScenarioKey, is_result_of},
    set::ComparedSet,
    state::DeploymentState,
    version::Side,
};
use redis_conformance_plan::config_file::Config;
use redis_conformance_scenario::case::Case;
use redis_conformance_verdicts::{
    Outcome, ScenarioResult,
    finding::{Basis, Finding, Severity},
    rule_ids::RACES,
};
use std::collections::BTreeMap;

/// The results that the runs of both sides have sent so far.
pub(super) struct EarlyResults {
    /// By the fingerprint of the scenario.
    scenarios: BTreeMap<String, AwaitedScenario>,
    /// For each side, the fingerprint of each case.
    fingerprints: [BTreeMap<ScenarioKey, String>; 2],
    /// The new errors of `check` that one event can confirm.
    predictions: Vec<Finding>,
    /// The events of the change that have confirmed one.
    confirmations: Vec<ScenarioResult>,
}

/// One scenario in both versions. Several Rules may have it, so each version has a list of cases.
#[derive(Default)]
struct AwaitedScenario {
    by_side: [Vec<AwaitedCase>; 2],
}

struct AwaitedCase {
    case: Case,
    /// `None` until the case has ended.
    result: Option<ScenarioResult>,
}

impl EarlyResults {
    /// Awaits the scenarios of a set, except those of the Rules that the change edits.
    pub(super) fn new(set: &ComparedSet, configs: &[Config; 2]) -> Self {
        let mut early = Self {
            scenarios: BTreeMap::new(),
            fingerprints: [BTreeMap::new(), BTreeMap::new()],
            predictions: confirmable_errors(set, configs),
            confirmations: Vec::new(),
        };
        let Some(rules) = &set.rules else { return early };

        for side in Side::BOTH {
            for case in set.states[side].iter().flat_map(DeploymentState::cases) {
                let fingerprint = case.scenario.fingerprint();
                early.fingerprints[side].insert(ScenarioKey::of_case(&case), fingerprint.clone());
                let scenario = early.scenarios.entry(fingerprint).or_default();
                scenario.by_side[side].push(AwaitedCase { case, result: None });
            }
        }

        // An edited Rule can be judged only with both versions of all its scenarios.
        let edited = rules.scenarios_of(&rules.changed_ids());
        early.scenarios.retain(|fingerprint, _| !edited.contains(fingerprint));
        early
    }

    /// Records a result, and returns whether it completes a regression.
    pub(super) fn add(&mut self, side: Side, result: &ScenarioResult) -> bool {
        if side == Side::Change && self.confirms_prediction(result) {
            self.confirmations.push(self.with_only_predicted(result));
            return true;
        }

        let fingerprint = self.fingerprints[side].get(&ScenarioKey::of_result(result));
        let scenario = fingerprint.and_then(|fingerprint| self.scenarios.get_mut(fingerprint));
        scenario.is_some_and(|scenario| scenario.add(side, result) && scenario.is_regression())
    }

    fn confirms_prediction(&self, result: &ScenarioResult) -> bool {
        let mut proven = result.findings();
        proven.retain(|found| found.severity == Severity::Error && found.basis == Basis::Observed);
        proven.iter().any(|found| self.is_predicted(found))
    }

    fn is_predicted(&self, found: &Finding) -> bool {
        self.predictions.iter().any(|error| found.has_cause_of(error))
    }

    /// Only the base could show which of the other findings are new.
    fn with_only_predicted(&self, result: &ScenarioResult) -> ScenarioResult {
        let mut result = result.clone();
        result.findings.retain(|found| self.is_predicted(found));
        if let Some(event) = &mut result.survival {
            event.details.findings.retain(|found| self.is_predicted(found));
        }
        result
    }

    /// Returns both results of each scenario that held before the change and is violated after it,
    /// and the confirmations. Only a repeated run can still clear such a scenario.
    pub(super) fn regressions(&self) -> SetResults {
        let mut regressions = SetResults::default();
        regressions.change.scenarios.clone_from(&self.confirmations);
        for scenario in self.scenarios.values().filter(|scenario| scenario.is_regression()) {
            regressions.base.scenarios.extend(scenario.results(Side::Base).cloned());
            regressions.change.scenarios.extend(scenario.results(Side::Change).cloned());
        }
        regressions
    }
}

/// Returns the new errors of `check` that block the change as soon as a run shows them. A loss does
/// not, because the base may lose more, nor does a race.
pub(super) fn confirmable_errors(set: &ComparedSet, configs: &[Config; 2]) -> Vec<Finding> {
    let mut errors = set.predictions.clone();
    errors.retain(|finding| {
        let needs_base = is_error_about_loss(finding) || RACES.contains(&finding.id.as_str());
        let is_accepted = accepted_reason(configs, &finding.id, Some(&set.name)).is_some();
        finding.severity == Severity::Error && !needs_base && !is_accepted
    });
    errors
}

impl AwaitedScenario {
    /// Gives the result to each case that waits for it, and returns whether there was one.
    fn add(&mut self, side: Side, result: &ScenarioResult) -> bool {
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

    fn results(&self, side: Side) -> impl Iterator<Item = &ScenarioResult> {
        self.by_side[side].iter().filter_map(|awaited| awaited.result.as_ref())
    }

    /// Whether this version has the scenario, and all its cases have a result.
    fn has_ended(&self, side: Side) -> bool {
        let cases = &self.by_side[side];
        !cases.is_empty() && cases.iter().all(|awaited| awaited.result.is_some())
    }

    fn is_regression(&self) -> bool {
        let has_ended = self.has_ended(Side::Base) && self.has_ended(Side::Change);
        has_ended
            && self.results(Side::Base).all(is_clean_pass)
            && self.results(Side::Change).any(is_violated)
    }
}

/// Whether the scenario passed without any finding. A pass with a warning does not count: it
/// becomes a failure if the version before the change turns out not to deploy.
fn is_clean_pass(result: &ScenarioResult) -> bool {
    result.outcome == Outcome::Passed && result.findings.is_empty()
}

/// Whether the scenario tests a guarantee and has failed. Scenarios that only measure what survives
/// a disruption do not count.
fn is_violated(result: &ScenarioResult) -> bool {
    result.survival.is_none() && matches!(result.outcome, Outcome::Failed { .. })
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_plan::config_file::Acceptance;
    use redis_conformance_verdicts::survival::{Event, Fate, Survival};

    const NEW_ERROR: &str = "sentinel-quorum-unreachable";

    /// Returns the findings with which an event blocks the change before the base has run.
    fn confirmed_ids(configs: &[Config; 2]) -> Vec<String> {
        let event = Survival::sample(Event::Failover, Fate::Keeps, None)
            .with(NEW_ERROR, Severity::Error, "The change brings this.")
            .with("out-of-memory", Severity::Error, "The base has this too.");
        let predictions = vec![event.details.findings[0].clone()];
        let set = ComparedSet { predictions, ..ComparedSet::default() };
        let failed = Outcome::Failed { step: String::new(), message: String::new() };
        let mut result = ScenarioResult::sample("GEN-1", failed);
        result.survival = Some(Box::new(event));

        let mut early = EarlyResults::new(&set, configs);
        early.add(Side::Change, &result);
        let results = early.regressions().change.scenarios;
        results.iter().flat_map(ScenarioResult::findings).map(|finding| finding.id).collect()
    }

    #[test]
    fn a_confirmation_has_only_the_predicted_error() {
        assert_eq!(confirmed_ids(&[Config::default(), Config::default()]), [NEW_ERROR]);
    }

    #[test]
    fn an_accepted_error_is_not_confirmed() {
        let mut new = Config::default();
        let (finding, reason) = (NEW_ERROR.to_owned(), "known".to_owned());
        new.accept.push(Acceptance { finding, reason, path: None });
        assert!(confirmed_ids(&[Config::default(), new]).is_empty());
    }
}
