//! Runs the steps of one scenario, until one fails.

use super::{Runner, binding, end::End};
use crate::{
    base::wait::{pause, watched},
    plan::spec::{Property, Scenario},
    report::Event,
    scenario::{
        case::Case,
        steps::{
            BoundStep, Circumstance, Failure, Step, World, recommendations, requests::saw, with_fix,
        },
    },
    verdicts::{Cause, Outcome},
};
use cucumber::gherkin::StepType;
use serde_json::json;
use std::{ops::ControlFlow, time::Instant};

impl Runner {
    pub(super) async fn steps(&self, case_index: usize, case: &Case, world: &mut World) -> End {
        let scenario = case.scenario.as_ref();
        if scenario.steps.is_empty() {
            return end_of_draft(scenario);
        }
        self.learn_secrets(scenario);
        let steps = match binding::bind(case) {
            Ok(steps) => steps,
            Err(outcome) => return End::new(outcome),
        };
        let mut end = End::new(Outcome::Passed);
        for (step_index, step) in steps.iter().enumerate() {
            self.announce(case_index, scenario, step_index, world).await;
            world.go_to(step_index);
            let began = Instant::now();
            let Some(result) = self.call(case_index, step, world).await else {
                end.outcome = Outcome::Skipped {
                    reason: format!("interrupted while: {}", scenario.written(step_index)),
                };
                break;
            };
            end.record_step(scenario, step_index, began.elapsed());
            end.record_checks(saw::take(world));
            if let Err(failure) = result
                && fail_or_warn(
                    scenario,
                    step_index,
                    explain(world, step, failure).await,
                    world,
                    &mut end,
                )
                .is_break()
            {
                break;
            }
        }
        end
    }

    /// Whether a time is all that the scenario has missed. The steps after the late one run for
    /// this, so that a repetition hides no loss.
    pub(super) async fn is_only_late(
        &self,
        index: usize,
        case: &Case,
        world: &mut World,
        end: &End,
    ) -> bool {
        if !end.is_due_to(Circumstance::Late) {
            return false;
        }
        let (Ok(steps), Some(late)) = (binding::bind(case), end.last_step) else { return false };
        for (number, step) in steps.iter().enumerate().skip(late + 1) {
            self.announce(index, &case.scenario, number, world).await;
            world.go_to(number);
            match self.call(index, step, world).await {
                Some(Ok(())) => {}
                Some(Err(failure)) if failure.is_due_to(Circumstance::Late) => {}
                Some(Err(_)) | None => {
                    world.go_to(late);
                    return false;
                }
            }
        }
        true
    }

    /// A step may hold a password.
    fn learn_secrets(&self, scenario: &Scenario) {
        for line in (0..scenario.steps.len()).flat_map(|step_index| scenario.lines(step_index)) {
            self.store.redactor().learn_from_output(line.step().as_bytes());
        }
    }

    /// Names the step in the progress and in the timeline. Before a fault, a demo shows the healthy
    /// deployment for a moment.
    async fn announce(
        &self,
        case_index: usize,
        scenario: &Scenario,
        step_index: usize,
        world: &World,
    ) {
        // This comes before the pause, which is no part of the previous step.
        if !scenario.continues(step_index) && line_injects_fault(scenario, step_index) {
            self.emit(Event::FaultAnnounced { index: case_index });
        }
        if !self.calm.is_zero() && Property::InjectsFault.is_of(&scenario.steps[step_index]) {
            tokio::select! {
                () = pause(self.calm) => {}
                never = self.follow(case_index, world.clients()) => match never {},
            }
        }
        if !scenario.continues(step_index) {
            let text = scenario.written(step_index);
            self.emit(Event::StepStarted {
                index: case_index,
                text: self.store.redactor().text(&text),
            });
            world.evidence().timeline("step", json!({ "text": text }));
        }
        if let [_, .., inner] = &scenario.lines(step_index)[..] {
            world.evidence().timeline("inner-step", json!({ "text": inner.step() }));
        }
    }

    /// Calls the function of the step, and reports its waits and its clients meanwhile. `None` if
    /// the run is interrupted.
    async fn call(&self, case_index: usize, step: &BoundStep, world: &mut World) -> Option<Step> {
        let clients = world.clients();
        tokio::select! {
            result = watched(self.waits_of(case_index), step.call(world)) => Some(result),
            () = self.cancel.cancelled() => None,
            never = self.follow(case_index, clients) => match never {},
        }
    }
}

/// Whether the line that begins with this step injects a fault. The line of a definition has
/// several steps.
fn line_injects_fault(scenario: &Scenario, first: usize) -> bool {
    let mut of_line = (first..scenario.steps.len())
        .take_while(|index| *index == first || scenario.continues(*index));
    of_line.any(|index| Property::InjectsFault.is_of(&scenario.steps[index]))
}

fn end_of_draft(scenario: &Scenario) -> End {
    let text = format!(
        "the Rule at {}:{} is a draft; add a scenario that proves it",
        scenario.place.file.display(),
        scenario.place.line
    );
    let mut end = End::new(Outcome::Passed);
    // As a cause, it is not taken for that of another draft.
    end.fail(Failure::skipped(&text).caused_by(Cause { text, ..Cause::default() }));
    end
}

/// The failure in the light of the stand-ins, with the fix that its step names.
pub(super) async fn explain(world: &World, step: &BoundStep, failure: Failure) -> Failure {
    with_fix(world, step, world.explained(failure)).await
}

/// Ends the scenario with the failure, unless the step is only recommended. Says whether the next
/// step runs.
fn fail_or_warn(
    scenario: &Scenario,
    step_index: usize,
    failure: Failure,
    world: &mut World,
    end: &mut End,
) -> ControlFlow<()> {
    let is_required = Property::TakesManifestsAsWritten.is_of(&scenario.steps[step_index]);
    let warned = if is_required {
        Err(failure)
    } else {
        recommendations::warn_if_recommended(world, failure)
    };
    match warned {
        Ok(()) if scenario.steps.role(step_index) == StepType::Then => ControlFlow::Continue(()),
        // The remaining steps need what this one was to set up.
        Ok(()) => ControlFlow::Break(()),
        Err(failure) => {
            end.fail_at(scenario, step_index, failure);
            ControlFlow::Break(())
        }
    }
}
