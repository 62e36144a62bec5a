//! Runs the steps of one Gherkin scenario in order, until one fails.
//!
//! Each step is announced in the progress display and in the timeline of the evidence. A
//! recommendation is a check whose failure is only a warning.

use super::{Runner, binding, end::ScenarioEnd};
use crate::{
    case::Case,
    steps::{
        BoundStep, Circumstance, Failure, StepResult, World, recommendations,
        requests::check_summary, with_fix,
    },
};
use cucumber::gherkin::StepType;
use redis_conformance_base::wait::{pause, watched};
use redis_conformance_plan::spec::{Property, Scenario};
use redis_conformance_verdicts::{Cause, Outcome, progress::Event};
use serde_json::json;
use std::{ops::ControlFlow, time::Instant};

impl Runner {
    /// Runs the steps of the case, and returns how the scenario ended.
    pub(super) async fn run_steps(
        &self,
        case_index: usize,
        case: &Case,
        world: &mut World,
    ) -> ScenarioEnd {
        let scenario = case.scenario.as_ref();
        if scenario.steps.is_empty() {
            return end_of_draft(scenario);
        }

        self.learn_secrets(scenario);
        // Find the function of each step. An undefined step ends the scenario before it starts.
        let steps = match binding::bind(case) {
            Ok(steps) => steps,
            Err(outcome) => return ScenarioEnd::new(outcome),
        };

        // The scenario counts as passed until a step fails or the run is interrupted.
        let mut end = ScenarioEnd::new(Outcome::Passed);
        for (step_index, step) in steps.iter().enumerate() {
            self.announce_step(case_index, scenario, step_index, world).await;
            world.advance_to_step(step_index);

            let started_at = Instant::now();
            let Some(result) = self.call_step(case_index, step, world).await else {
                end.outcome = Outcome::Skipped {
                    reason: format!("interrupted while: {}", scenario.step_as_written(step_index)),
                };
                break;
            };
            end.record_step(scenario, step_index, started_at.elapsed());
            end.record_checks(check_summary::take_summaries(world));

            if let Err(failure) = result {
                let failure = explain_failure(world, step, failure).await;
                if fail_or_warn(scenario, step_index, failure, world, &mut end).is_break() {
                    break;
                }
            }
        }
        end
    }

    /// Runs the steps after one that failed by exceeding its time limit. Returns true if each of
    /// them passes or is merely late too. Returns false, and runs nothing, if the scenario ended in
    /// another way.
    ///
    /// A scenario that is only late gets a retry. Without the remaining steps, that retry could
    /// hide a loss of data: if a failover is slow and also loses writes, the step that counts the
    /// writes would never see it.
    pub(super) async fn run_steps_after_late_one(
        &self,
        case_index: usize,
        case: &Case,
        world: &mut World,
        end: &ScenarioEnd,
    ) -> bool {
        if !end.is_due_to(Circumstance::Late) {
            return false;
        }
        let Ok(steps) = binding::bind(case) else { return false };
        let Some(late_index) = end.last_step else { return false };

        for (step_index, step) in steps.iter().enumerate().skip(late_index + 1) {
            self.announce_step(case_index, &case.scenario, step_index, world).await;
            world.advance_to_step(step_index);
            match self.call_step(case_index, step, world).await {
                Some(Ok(())) => {}
                Some(Err(failure)) if failure.is_due_to(Circumstance::Late) => {}
                // The step failed, or the run was interrupted. The scenario's failure is still
                // the late step, so make that the current step again.
                Some(Err(_)) | None => {
                    world.advance_to_step(late_index);
                    return false;
                }
            }
        }
        true
    }

    /// Shows the text of each step to the redactor, because a step may contain a password.
    fn learn_secrets(&self, scenario: &Scenario) {
        for step_index in 0..scenario.steps.len() {
            for line in scenario.source_lines(step_index) {
                self.store.redactor().learn_from_output(line.with_keyword().as_bytes());
            }
        }
    }

    /// Announces the step in the progress display and in the timeline. In a demo, pauses before a
    /// fault to show the healthy deployment.
    async fn announce_step(
        &self,
        case_index: usize,
        scenario: &Scenario,
        step_index: usize,
        world: &World,
    ) {
        // A line that uses a definition expands to several steps, but is announced only once.
        let starts_line = !scenario.continues_previous_step(step_index);

        // Announce the fault before the pause. Otherwise the display would count the pause as a
        // part of the previous step.
        if starts_line && line_injects_fault(scenario, step_index) {
            self.emit(Event::FaultAnnounced { index: case_index });
        }
        let pause_before_fault = self.calm;
        if !pause_before_fault.is_zero()
            && Property::InjectsFault.applies_to(&scenario.steps[step_index])
        {
            // Keep showing the clients' writes during the pause.
            tokio::select! {
                () = pause(pause_before_fault) => {}
                never = self.report_writes_forever(case_index, world.clients()) => match never {},
            }
        }

        if starts_line {
            let text = scenario.step_as_written(step_index);
            self.emit(Event::StepStarted {
                index: case_index,
                text: self.store.redactor().text(&text),
            });
            world.evidence().timeline("step", json!({ "text": text }));
        }

        // A step that comes from a definition has several source lines: first the scenario's line,
        // which was announced above, and last its own line inside the definition.
        if let [_, .., inner] = &scenario.source_lines(step_index)[..] {
            world.evidence().timeline("inner-step", json!({ "text": inner.with_keyword() }));
        }
    }

    /// Calls the function of the step, and meanwhile reports its waits and the progress of the
    /// clients. Returns `None` if the run is interrupted.
    async fn call_step(
        &self,
        case_index: usize,
        step: &BoundStep,
        world: &mut World,
    ) -> Option<StepResult> {
        let clients = world.clients();
        tokio::select! {
            result = watched(self.wait_reporter(case_index), step.call(world)) => Some(result),
            () = self.cancel.cancelled() => None,
            never = self.report_writes_forever(case_index, clients) => match never {},
        }
    }
}

/// Whether the line that begins with this step injects a fault. A line that uses a definition
/// expands to several steps.
fn line_injects_fault(scenario: &Scenario, first_step: usize) -> bool {
    let mut steps_of_line = (first_step..scenario.steps.len())
        .take_while(|index| *index == first_step || scenario.continues_previous_step(*index));
    steps_of_line.any(|index| Property::InjectsFault.applies_to(&scenario.steps[index]))
}

/// Skips a scenario without steps. It stands for a Rule that has no scenario yet.
fn end_of_draft(scenario: &Scenario) -> ScenarioEnd {
    let text = format!(
        "the Rule at {}:{} is a draft; add a scenario that proves it",
        scenario.place.file.display(),
        scenario.place.line
    );

    // The text is also the cause. It names the Rule's line, so different drafts do not appear to
    // share one cause.
    let skip = Failure::skipped(&text).caused_by(Cause { text, ..Cause::default() });

    // `fail` replaces the initial outcome with `Skipped`, and keeps the cause.
    let mut end = ScenarioEnd::new(Outcome::Passed);
    end.fail(skip);
    end
}

/// Reassesses the failure, which may be due to a crashing exporter or to something that the run had
/// to assume or replace. Also adds the fix that its step names.
pub(super) async fn explain_failure(world: &World, step: &BoundStep, failure: Failure) -> Failure {
    with_fix(world, step, world.reassess_failure(failure)).await
}

/// Ends the scenario with the failure, or only warns if the step is a recommendation. Returns
/// whether the next step runs.
fn fail_or_warn(
    scenario: &Scenario,
    step_index: usize,
    failure: Failure,
    world: &mut World,
    end: &mut ScenarioEnd,
) -> ControlFlow<()> {
    // A step that reads or deploys the unchanged manifests, such as `Given Redis runs`, is never a
    // mere recommendation. Its failure blocks every guarantee.
    let is_required = Property::TakesManifestsAsWritten.applies_to(&scenario.steps[step_index]);
    let after_warning = if is_required {
        Err(failure)
    } else {
        recommendations::warn_if_recommended(world, failure)
    };

    // `Ok` means that the failure was turned into a warning.
    match after_warning {
        Ok(()) if scenario.steps.role(step_index) == StepType::Then => ControlFlow::Continue(()),
        // A `Given` or `When` step failed. The later steps depend on it, so they cannot run.
        Ok(()) => ControlFlow::Break(()),
        Err(failure) => {
            end.fail_at(scenario, step_index, failure);
            ControlFlow::Break(())
        }
    }
}
