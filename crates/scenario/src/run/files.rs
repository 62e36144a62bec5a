//! Runs the checks that need only the manifest files, after Redis has failed to start.
//!
//! If the files alone violate the guarantee, the scenario reports that instead of the failed start.

use super::{end::ScenarioEnd, steps::explain_failure};
use crate::{
    case::Case,
    steps::{BoundStep, Failure, World, recommendations},
};
use cucumber::gherkin::StepType;
use redis_conformance_plan::spec::Scenario;
use redis_conformance_rules as rules;
use redis_conformance_verdicts::{Outcome, step_and_message};
use std::time::Duration;

/// After a failed start, runs the checks that follow the start, on the manifest files alone. If the
/// files violate one of them, the scenario ends at that check instead.
pub(super) async fn check_after_failed_start(
    case: &Case,
    world: &mut World,
    end: &mut ScenarioEnd,
) {
    let Some(start_failure) = &end.failure else { return };
    if !start_failure.is_violation() || !world.start_failed_without_redis() || case.mutant.is_some()
    {
        return;
    }

    let start_index = world.step_index_in_feature();
    world.set_files_only_mode(true);
    let violation = first_violation(&case.scenario, start_index + 1, world).await;
    world.set_files_only_mode(false);
    let Some((check_index, check_failure)) = violation else {
        world.advance_to_step(start_index);
        return;
    };

    record_failed_start(case, start_failure, &end.outcome);
    for index in start_index + 1..=check_index {
        end.record_step(&case.scenario, index, Duration::ZERO);
    }
    end.fail_at(&case.scenario, check_index, check_failure);
}

/// Records the failed start in the history of the system under test (`case.subject`), because this
/// may be the only scenario that saw it.
fn record_failed_start(case: &Case, failure: &Failure, outcome: &Outcome) {
    let mut errors = failure.findings().to_vec();
    if errors.is_empty() {
        let system = case.subject.system.name.clone();
        let (_, message) = step_and_message(outcome);
        let place = failure.places().first().cloned();
        errors.push(rules::failed_start(system, message.to_owned(), place));
    }

    for error in errors {
        case.subject.start_history.record_error(error, failure.cause().cloned());
    }
}

/// Runs the `Then` steps from `first_index` on. Returns the index and the failure of the first
/// one that is violated.
async fn first_violation(
    scenario: &Scenario,
    first_index: usize,
    world: &mut World,
) -> Option<(usize, Failure)> {
    for index in first_index..scenario.steps.len() {
        // Any other kind of step may change what the checks after it are about.
        if scenario.steps.role(index) != StepType::Then {
            break;
        }

        let step = BoundStep::for_step(&scenario.steps[index]).ok().flatten()?;
        world.advance_to_step(index);
        let Err(failure) = step.call(world).await else { continue };

        let failure = explain_failure(world, &step, failure).await;
        // A check that is only a recommendation becomes a warning, and the search goes on.
        if failure.is_violation()
            && let Err(failure) = recommendations::warn_if_recommended(world, failure)
        {
            return Some((index, failure));
        }
    }
    None
}
