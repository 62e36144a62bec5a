//! How a scenario has ended. The steps begin this record, each later stage may change it, and it
//! becomes the scenario's result.

use super::tick::Tick;
use crate::{
    plan::spec::{Line, Scenario},
    scenario::steps::{Circumstance, Failure},
    verdicts::{Outcome, PassedCheck, ScenarioResult, StepResult, finding::Finding},
};
use std::time::Duration;

#[derive(Debug)]
pub(super) struct End {
    pub(super) outcome: Outcome,
    /// What is known about the outcome: lines, cause and fix.
    pub(super) failure: Option<Failure>,
    /// The steps that ran, as the feature has them.
    pub(super) steps: Vec<StepResult>,
    checks: Vec<PassedCheck>,
    /// The index of the last one among the expanded steps.
    pub(super) last_step: Option<usize>,
    /// The lines that lead to the step that failed.
    failed_lines: Vec<Line>,
    pub(super) tick: Tick,
}

impl End {
    /// Before any step has run.
    pub(super) fn new(outcome: Outcome) -> Self {
        Self {
            outcome,
            failure: None,
            steps: Vec::new(),
            checks: Vec::new(),
            last_step: None,
            failed_lines: Vec::new(),
            tick: Tick::default(),
        }
    }

    /// Adds the step with this index to those that ran. The steps of a definition count as its use.
    pub(super) fn record_step(&mut self, scenario: &Scenario, index: usize, took: Duration) {
        self.last_step = Some(index);
        match self.steps.last_mut().filter(|_| scenario.continues(index)) {
            Some(written) => written.took += took,
            None => self.steps.push(StepResult { text: scenario.written(index), took }),
        }
    }

    /// Keeps what the checks of the last step have seen.
    pub(super) fn record_checks(&mut self, seen: impl Iterator<Item = String>) {
        let step = self.steps.len().saturating_sub(1);
        self.checks.extend(seen.map(|saw| PassedCheck { step, saw }));
    }

    /// The step with this index has failed.
    pub(super) fn fail_at(&mut self, scenario: &Scenario, index: usize, failure: Failure) {
        self.outcome = failure.clone().at(scenario.written(index));
        self.failed_lines = scenario.lines(index);
        self.failure = Some(failure);
    }

    /// The scenario as a whole has failed. Reports name its first step.
    pub(super) fn fail(&mut self, failure: Failure) {
        self.outcome = failure.clone().at(self
            .steps
            .first()
            .map(|step| step.text.clone())
            .unwrap_or_default());
        self.failure = Some(failure);
    }

    /// What the steps saw does not count, for this reason.
    pub(super) fn discard(&mut self, reason: Failure) {
        self.outcome = reason.at(String::new());
        self.failure = None;
    }

    pub(super) fn is_due_to(&self, circumstance: Circumstance) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.is_due_to(circumstance))
    }

    /// Adds the steps, and the failure or the tick.
    pub(super) fn add_to(self, result: &mut ScenarioResult) {
        result.steps = self.steps;
        result.checks = self.checks;
        result.last_step = self.last_step;
        if let Some(failure) = self.failure {
            result.step_lines = self.failed_lines;
            result.manifests = failure.places().to_vec();
            result.cause = failure.cause().cloned();
            // A later stage may have replaced the outcome.
            let is_its_outcome =
                failure.clone().at(String::new()).standing() == self.outcome.standing();
            result.stated_title = failure.title().filter(|_| is_its_outcome).map(str::to_owned);
            result.findings = failure
                .findings()
                .iter()
                .map(|finding| Finding { events: Vec::new(), ..finding.clone() })
                .collect();
            if failure.is_blocked() {
                result.block();
            }
        } else if self.outcome == Outcome::Passed {
            self.tick.add_to(result);
        }
    }
}
