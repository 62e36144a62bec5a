//! Judges what the files decide, although Redis did not start.

use super::record;
use crate::{
    plan::spec::role,
    rules,
    scenario::{
        case::Case,
        steps::{Failure, World, fix_of_step},
    },
    verdicts::{Outcome, StepResult, step_and_message},
};
use cucumber::{gherkin::StepType, step::Collection};
use futures::FutureExt as _;
use std::{panic::AssertUnwindSafe, time::Duration};

/// How the steps of a scenario ended, and those that began.
type Ended = (Outcome, Vec<StepResult>, Option<Failure>);

/// After a failed start, runs the checks that follow it without the target. The first one that the files violate ends the scenario instead.
pub(super) async fn judge(case: &Case, steps: &Collection<World>, world: &mut World, ended: Ended) -> Ended {
    let (outcome @ Outcome::Failed { .. }, begun, Some(start)) = &ended else { return ended };
    if !world.has_only_files() || case.mutant.is_some() {
        return ended;
    }
    let (mut begun, failed_start) = (begun.clone(), world.written_step());
    world.read_only_files(true);
    let violation = first_violation(case, steps, world, &mut begun).await;
    world.read_only_files(false);
    let Some((text, violation)) = violation else {
        world.go_to(failed_start);
        return ended;
    };
    // This may be the only scenario that saw the start fail.
    let mut errors = start.findings().to_vec();
    if errors.is_empty() {
        let seen = step_and_message(outcome).1.to_owned();
        errors.push(rules::failed_start(case.subject.system.name.clone(), seen, start.places().first().cloned()));
    }
    for error in errors {
        case.subject.starts.record_error(error, start.cause().cloned());
    }
    (violation.clone().at(text), begun, Some(violation))
}

async fn first_violation(
    case: &Case,
    steps: &Collection<World>,
    world: &mut World,
    begun: &mut Vec<StepResult>,
) -> Option<(String, Failure)> {
    // Any other step may change what the checks after it are about.
    let later = case.scenario.steps.iter().enumerate().skip(world.written_step() + 1);
    for (index, step) in later.take_while(|(_, step)| role(step) == StepType::Then) {
        let (function, _, location, context) = steps.find(step).ok().flatten()?;
        let (text, fix) = (case.scenario.written(step), location.map(|at| fix_of_step(at, &context.matches)).unwrap_or_default());
        record(begun, &case.scenario, index, Duration::ZERO);
        world.go_to(index);
        if AssertUnwindSafe(function(world, context)).catch_unwind().await.is_ok() {
            continue;
        }
        let failure = world.explained(Failure::take()?).or_fixed_by(world.fitting(&fix));
        if failure.is_violation()
            && let Err(failure) = world.warn_if_recommended(failure)
        {
            return Some((text, failure));
        }
    }
    None
}
