//! Steps that are only recommended, because they go beyond the guarantee: the promise that their
//! scenario checks.
//!
//! Every step after `the rest is only recommended` is such a recommendation. If one fails, its
//! scenario passes with a warning.

use crate::steps::{Circumstance, Failure, StepResult, World};
use cucumber::{gherkin::StepType, given, then};
use redis_conformance_plan::spec::declare;
use redis_conformance_verdicts::{Outcome, finding::Finding, title::not_met_title};

/// Whether a scenario has reached its recommendations, and the warnings that it has collected.
#[derive(Debug, Default)]
pub(in crate::steps) struct Recommendations {
    /// The remaining steps are recommendations.
    active: bool,
    /// The guarantee itself is checked by an earlier step or by another scenario.
    is_guarantee_checked: bool,
    warnings: Vec<Finding>,
}

impl Recommendations {
    /// Whether the remaining steps are recommendations, and the guarantee itself is checked without
    /// them.
    pub(super) fn is_beyond_the_guarantee(&self) -> bool {
        self.active && self.is_guarantee_checked
    }
}

impl World {
    /// Turns a violation into a warning, and a skipped check into a note. Other failures are
    /// returned.
    pub fn warn(&mut self, failure: Failure) -> StepResult {
        // Only the kind and the message of the outcome are used, so it needs no step text.
        let outcome = failure.clone().at(String::new());
        match outcome {
            Outcome::Failed { message, .. } => {
                let case = &self.stage.case;
                let title = match failure.title() {
                    Some(title) => title.to_owned(),
                    None => {
                        let step = case.scenario.step_as_written(self.step_index);
                        not_met_title(&step, &case.scenario.name, &case.guarantee)
                    }
                };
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

/// Turns the failure of a recommended step into a warning, and returns any other failure.
///
/// A mutant is a deliberate mistake in the manifests, which a scenario should detect. If the
/// scenario runs on a mutant that was written for its guarantee, the failure stays a failure, so
/// that the mutant counts as detected.
pub(crate) fn warn_if_recommended(world: &mut World, failure: Failure) -> StepResult {
    let has_specific_mutant = world.stage.case.mutant.is_some_and(|mutant| !mutant.is_general());
    if !world.recommendations.active || has_specific_mutant {
        return Err(failure);
    }
    if failure.is_blocked() || failure.is_due_to(Circumstance::BuildError) {
        return Err(failure.marked_as_blocked());
    }

    // A scenario that has checked nothing must not pass because its setup was skipped.
    let may_pass = failure.is_violation() || world.recommendations.is_guarantee_checked;
    if may_pass { world.warn(failure) } else { Err(failure) }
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
async fn the_rest_is_recommended(world: &mut World) -> StepResult {
    world.check_own_tasks()?;

    let steps = &world.stage.case.scenario.steps;
    let follows_a_check =
        steps.with_roles().take(world.step_index).any(|(_, role)| role == StepType::Then);
    // A built-in guarantee has other scenarios that check it. A user's may have only this one.
    world.recommendations.is_guarantee_checked = world.stage.case.is_built_in() || follows_a_check;
    world.recommendations.active = true;
    Ok(())
}
