//! Records how a scenario has ended.
//!
//! Running the steps creates the record, and each later stage may change it. At the end it is
//! copied into the scenario's result. `case.rs` has those stages.
//!
//! A step's index counts the steps after all definitions are expanded.

use super::final_checks::QualifiedPass;
use crate::steps::{Circumstance, Failure};
use redis_conformance_plan::spec::{Scenario, StepLine};
use redis_conformance_verdicts::{
    Outcome, PassedCheck, ScenarioResult, StepResult, finding::Finding,
};
use std::time::Duration;

/// The outcome of a scenario so far, with the steps that led to it.
#[derive(Debug)]
pub(super) struct ScenarioEnd {
    pub(super) outcome: Outcome,
    /// The details of a bad outcome: its lines, cause and fix.
    pub(super) failure: Option<Failure>,
    /// The steps that ran, as they are written in the feature.
    pub(super) steps: Vec<StepResult>,
    checks: Vec<PassedCheck>,
    /// The index of the last step that ran, counted after step definitions are expanded.
    pub(super) last_step: Option<usize>,
    /// The lines that lead to the step that failed.
    failed_lines: Vec<StepLine>,
    /// The limits of what a pass proves. They are used only if the scenario passes.
    pub(super) pass: QualifiedPass,
    pub(super) mutant_changed_nothing: bool,
}

impl ScenarioEnd {
    /// Creates the record of a scenario in which no step has run.
    pub(super) fn new(outcome: Outcome) -> Self {
        Self {
            outcome,
            failure: None,
            steps: Vec::new(),
            checks: Vec::new(),
            mutant_changed_nothing: false,
            last_step: None,
            failed_lines: Vec::new(),
            pass: QualifiedPass::default(),
        }
    }

    /// Records that the step with this index has run. The steps inside a definition are recorded as
    /// one step: the line that uses the definition.
    pub(super) fn record_step(&mut self, scenario: &Scenario, index: usize, took: Duration) {
        self.last_step = Some(index);
        match self.steps.last_mut() {
            Some(previous) if scenario.continues_previous_step(index) => previous.took += took,
            _ => self.steps.push(StepResult { text: scenario.step_as_written(index), took }),
        }
    }

    /// Records the observations of the checks that passed in the last step.
    pub(super) fn record_checks(&mut self, observations: impl Iterator<Item = String>) {
        let step = self.steps.len().saturating_sub(1);
        self.checks.extend(observations.map(|saw| PassedCheck { step, saw }));
    }

    /// Records that the step with this index has failed.
    pub(super) fn fail_at(&mut self, scenario: &Scenario, index: usize, failure: Failure) {
        self.outcome = failure.clone().at(scenario.step_as_written(index));
        self.failed_lines = scenario.source_lines(index);
        self.failure = Some(failure);
    }

    /// Records that the scenario as a whole has failed. Reports name its first step.
    pub(super) fn fail(&mut self, failure: Failure) {
        let first_step = self.steps.first().map_or_default(|step| step.text.clone());
        self.outcome = failure.clone().at(first_step);
        self.failure = Some(failure);
    }

    /// Discards the outcome of the steps, and replaces it with the reason why it does not count.
    pub(super) fn discard(&mut self, reason: Failure) {
        self.outcome = reason.at(String::new());
        self.failure = None;
    }

    pub(super) fn is_due_to(&self, circumstance: Circumstance) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.is_due_to(circumstance))
    }

    /// Copies the steps into the result, together with the details of the failure or of the pass.
    pub(super) fn add_to(self, result: &mut ScenarioResult) {
        result.steps = self.steps;
        result.checks = self.checks;
        result.last_step = self.last_step;
        result.mutant_changed_nothing = self.mutant_changed_nothing;

        if let Some(failure) = &self.failure {
            result.step_lines = self.failed_lines;
            add_failure(result, failure, &self.outcome);
        } else if self.outcome == Outcome::Passed {
            self.pass.add_to(result);
        }
    }
}

/// Copies the details of a failure into the result. `outcome` is the final outcome of the scenario.
fn add_failure(result: &mut ScenarioResult, failure: &Failure, outcome: &Outcome) {
    result.manifests = failure.places().to_vec();
    result.cause = failure.cause().cloned();

    // A later stage may have replaced the outcome. The failure's title then no longer applies.
    let original_outcome = failure.clone().at(String::new());
    result.stated_title = if original_outcome.standing() == outcome.standing() {
        failure.title().map(str::to_owned)
    } else {
        None
    };

    result.findings = failure
        .findings()
        .iter()
        .map(|finding| Finding { events: Vec::new(), ..finding.clone() })
        .collect();
    if failure.is_blocked() {
        result.mark_blocked();
    }
}
