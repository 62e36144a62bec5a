//! Judges what the files decide, although Redis did not start.

use super::{end::End, steps::explain};
use crate::{
    plan::spec::Scenario,
    rules,
    scenario::{
        case::Case,
        steps::{BoundStep, Failure, World, recommendations},
    },
    verdicts::{Outcome, step_and_message},
};
use cucumber::gherkin::StepType;
use std::time::Duration;

/// After a failed start, runs the checks that follow it without the target. The first one that the
/// files violate ends the scenario instead.
pub(super) async fn judge(case: &Case, world: &mut World, end: &mut End) {
    let Some(start) = end.failure.as_ref().filter(|failure| failure.is_violation()) else { return };
    if !world.has_only_files() || case.mutant.is_some() {
        return;
    }
    let failed_start = world.written_step();
    world.read_only_files(true);
    let violation = first_violation(&case.scenario, failed_start + 1, world).await;
    world.read_only_files(false);
    let Some((violated, violation)) = violation else {
        world.go_to(failed_start);
        return;
    };
    record_failed_start(case, start, &end.outcome);
    for index in failed_start + 1..=violated {
        end.record_step(&case.scenario, index, Duration::ZERO);
    }
    end.fail_at(&case.scenario, violated, violation);
}

/// This may be the only scenario that saw the start fail.
fn record_failed_start(case: &Case, start: &Failure, outcome: &Outcome) {
    let mut errors = start.findings().to_vec();
    if errors.is_empty() {
        let seen = step_and_message(outcome).1.to_owned();
        errors.push(rules::failed_start(
            case.subject.system.name.clone(),
            seen,
            start.places().first().cloned(),
        ));
    }
    for error in errors {
        case.subject.starts.record_error(error, start.cause().cloned());
    }
}

/// The index and the failure of the first check that is violated, from the step `first` on.
async fn first_violation(
    scenario: &Scenario,
    first: usize,
    world: &mut World,
) -> Option<(usize, Failure)> {
    // Any other step may change what the checks after it are about.
    for index in (first..scenario.steps.len())
        .take_while(|index| scenario.steps.role(*index) == StepType::Then)
    {
        let step = BoundStep::of(&scenario.steps[index]).ok().flatten()?;
        world.go_to(index);
        let Err(failure) = step.call(world).await else { continue };
        let failure = explain(world, &step, failure).await;
        if failure.is_violation()
            && let Err(failure) = recommendations::warn_if_recommended(world, failure)
        {
            return Some((index, failure));
        }
    }
    None
}
