//! Checks that go beyond what a document promises. If one fails, its scenario passes with a
//! warning.

use crate::{
    plan::spec::declare,
    scenario::steps::{Circumstance, Failure, Step, World},
    verdicts::{Outcome, finding::Finding, title::not_met},
};
use cucumber::{gherkin::StepType, given, then};

/// The warnings of a scenario.
#[derive(Debug, Default)]
pub(in crate::scenario::steps) struct Recommendations {
    /// The remaining steps are recommendations.
    active: bool,
    follows_a_check: bool,
    warnings: Vec<Finding>,
}

impl Recommendations {
    /// Whether the remaining steps are recommendations, and the guarantee itself is checked without
    /// them.
    pub(super) fn is_beyond_the_guarantee(&self) -> bool {
        self.active && self.follows_a_check
    }
}

impl World {
    /// Turns a violation into a warning, and a skipped check into a note. Other failures are
    /// returned.
    pub(crate) fn warn(&mut self, failure: Failure) -> Step {
        match failure.clone().at(String::new()) {
            Outcome::Failed { message, .. } => {
                let case = &self.stage.case;
                let fallback = || {
                    not_met(&case.scenario.written(self.step), &case.scenario.name, &case.guarantee)
                };
                let title = failure.title().map_or_else(fallback, str::to_owned);
                let warning = self.advice(&failure).into_warning(case, title, &message);
                self.recommendations.warnings.push(warning);
            }
            Outcome::Skipped { reason } => {
                self.stage.note(format!("a recommendation was not tested: {reason}"));
            }
            _ => return Err(failure),
        }
        Ok(())
    }
}

/// Makes a warning of the failure of a recommended step. Under a mutant of its guarantee it stays a
/// failure, which kills the mutant.
pub(crate) fn warn_if_recommended(world: &mut World, failure: Failure) -> Step {
    if !world.recommendations.active
        || world.stage.case.mutant.is_some_and(|mutant| !mutant.is_general())
    {
        return Err(failure);
    }
    if failure.is_blocked() || failure.is_due_to(Circumstance::BuildError) {
        return Err(failure.blocked());
    }
    // A scenario that has checked nothing must not pass because its setup was skipped.
    let is_excused = failure.is_violation() || world.recommendations.follows_a_check;
    if is_excused { world.warn(failure) } else { Err(failure) }
}

pub(crate) fn add_warnings(world: &mut World, warnings: Vec<Finding>) {
    world.recommendations.warnings.extend(warnings);
}

pub(crate) fn warnings(world: &World) -> Vec<Finding> {
    world.recommendations.warnings.clone()
}

declare!(the_rest_is_recommended: OnlyReads, BeginsRecommendations);
/// If a later step of the scenario fails, that is a warning and no violation.
#[given("the rest is only recommended")]
#[then("the rest is only recommended")]
async fn the_rest_is_recommended(world: &mut World) -> Step {
    world.check_own_tasks()?;
    let follows_a_check = world
        .stage
        .case
        .scenario
        .steps
        .with_roles()
        .take(world.step)
        .any(|(_, role)| role == StepType::Then);
    // The built-in guarantees have other scenarios that check them. A team's may have only this
    // one.
    world.recommendations.follows_a_check = world.stage.case.is_built_in() || follows_a_check;
    world.recommendations.active = true;
    Ok(())
}
