//! Runs built-in steps at the request of a user's own Rust code, which gives them as Gherkin text.
//!
//! The steps are inserted into the running scenario, so that later steps see them as if the feature
//! file had them. To expand a step is to replace it by the steps of its definition, and to bind a
//! step is to find its Rust function.

use super::register::RustStep;
use crate::{
    protocol::{ParsedStep, ScenarioRequestError},
    steps::{
        BoundStep, Failure, StepResult, World, inspect, nearest_step, recommendations,
        stage::assumed, with_fix,
    },
};
use cucumber::gherkin::{self, Feature, GherkinEnv};
use redis_conformance_base::root::BaseFolder;
use redis_conformance_plan::spec::{definitions, definitions::Definition, expand};
use redis_conformance_verdicts::qualifier::{is_not_asked, summary};
use std::{collections::BTreeSet, sync::Arc};

/// The advice for a text that is no step.
pub const STEP_SYNTAX_ADVICE: &str =
    "begin it with Given, When or Then, and give each step a line of its own";

/// Parses lines of Gherkin into steps, each with the doc string or table below it.
///
/// # Errors
/// Fails if the lines hold anything but steps.
pub fn parse_steps(text: &str) -> Result<Vec<gherkin::Step>, String> {
    let text = text.trim();
    plain_steps(text).ok_or_else(|| format!("{text:?} is no step; {STEP_SYNTAX_ADVICE}"))
}

/// Parses the text as the body of a scenario. `None` unless it holds steps and nothing else.
fn plain_steps(text: &str) -> Option<Vec<gherkin::Step>> {
    // The text must begin with a full keyword. An `And` would have no step to continue.
    let has_keyword = ["Given ", "When ", "Then "].iter().any(|keyword| text.starts_with(keyword));
    let source = format!("Feature: own\nScenario: own\n{text}\n");
    let feature = Feature::parse(source, GherkinEnv::default()).ok()?;
    let [scenario] = &feature.scenarios[..] else { return None };

    let has_other_content = !feature.rules.is_empty()
        || !scenario.examples.is_empty()
        || scenario.description.is_some();
    if !has_keyword || has_other_content || scenario.steps.is_empty() {
        return None;
    }
    Some(scenario.steps.clone())
}

/// Serves a user who runs features with a Cucumber runner of their own. That runner sends the step
/// to run, and the `later` steps of its scenario, with `None` for each step that the user's code
/// implements. Returns them all as Gherkin steps, with `step` first.
pub(super) fn restore_steps(
    world: &World,
    step: ParsedStep,
    later: Vec<Option<ParsedStep>>,
) -> StepResult<Vec<gherkin::Step>> {
    let mut steps = Vec::new();
    for parsed in [Some(step)].into_iter().chain(later) {
        let mut step = match parsed {
            Some(parsed) => restore_step(world, parsed)?,
            // The text of the user's step is unknown, so any Rust step serves as its placeholder.
            // The next step of the scenario is one: `run_rust_step` has inserted it there.
            None => world.stage.case.scenario.steps[world.step_index + 1].clone(),
        };
        // `bind_due_steps` tells steps apart by their positions, so each needs its own.
        step.position.line = steps.len() + 1;
        steps.push(step);
    }
    Ok(steps)
}

fn restore_step(world: &World, parsed: ParsedStep) -> StepResult<gherkin::Step> {
    learn_secrets(world, &parsed);

    let ParsedStep { line, doc_string, table } = parsed;
    let step = parse_steps(&line).map_err(Failure::broken)?.remove(0);
    let table = table.map(|rows| gherkin::Table { rows, span: step.span, position: step.position });
    Ok(gherkin::Step { docstring: doc_string, table, ..step })
}

/// Shows all text of the step to the redactor, so that the redactor can hide the secrets in that
/// text.
fn learn_secrets(world: &World, step: &ParsedStep) {
    let redactor = world.evidence().redactor();
    redactor.learn_from_output(step.line.as_bytes());
    if let Some(doc_string) = &step.doc_string {
        redactor.learn_from_output(doc_string.as_bytes());
    }
    for row in step.table.iter().flatten() {
        redactor.learn_from_output(format!("| {} |", row.join(" | ")).as_bytes());
    }
}

/// Runs the `due` steps now, and stops at the first failure.
///
/// The `later` steps do not run. They are in the scenario only during this call, because some steps
/// look ahead. For example, a step that sends a request looks for the check of its answer in the
/// next step.
pub(super) async fn run_steps(
    world: &mut World,
    due: &[gherkin::Step],
    later: &[gherkin::Step],
) -> StepResult {
    let definitions = definitions::read_definitions(
        &world.stage.case.subject.system.documents,
        BaseFolder::CURRENT,
    )
    .map_err(|error| Failure::broken(error.to_string()))?;
    // The steps come from no file, so "your code" stands in for the file name.
    let steps = expand(due.iter().chain(later), &Arc::new("your code".into()), &definitions)
        .map_err(|error| Failure::broken(error.to_string()))?;
    let bound_steps = bind_due_steps(world, &steps, due, &definitions)?;

    // Insert all steps after the current one, first into a copy of the running scenario. Its
    // `manner`, the level of access to the cluster, must stay the same. For example, a scenario
    // that began beside others cannot add a step that disrupts the whole cluster.
    let first_index = world.step_index + 1;
    let mut case = world.stage.case.clone();
    Arc::make_mut(&mut case.scenario).steps.insert(first_index, steps.clone());
    if case.manner() != world.stage.case.manner() {
        return Err(disruptive_steps_failure(due, later));
    }
    world.stage.case = case;

    let result = run_bound_steps(world, &steps, &bound_steps).await;

    // `step_index` is now that of the last step that ran. Take the inserted steps after it out of
    // the scenario again.
    let not_run = world.step_index + 1..first_index + steps.len();
    Arc::make_mut(&mut world.stage.case.scenario).steps.remove(not_run);
    result
}

/// Runs the first of the `steps`, one for each of the `bound_steps`, until one fails. Advances
/// `world.step_index` to each step before it runs.
async fn run_bound_steps(
    world: &mut World,
    steps: &[gherkin::Step],
    bound_steps: &[BoundStep],
) -> StepResult {
    for (step, bound) in steps.iter().zip(bound_steps) {
        world.step_index += 1;
        world.inserted_step_count += 1;
        world.fault_timeline.enter_step(world.step_index);
        run_step(world, step, bound)
            .await
            .map_err(|failure| failure.prefixed_by(&with_keyword(step)))?;
    }
    Ok(())
}

/// The failure for steps that would change how the scenario shares the cluster with others.
fn disruptive_steps_failure(due: &[gherkin::Step], later: &[gherkin::Step]) -> Failure {
    let text = due.iter().chain(later).map(with_keyword).collect::<Vec<_>>().join("\n");
    let remedy = "tag the scenario @disruptive; a fixture can do it only on the targets local and \
                  docker";
    Failure::broken(format!("{text:?} disturbs everything on the cluster; {remedy}"))
}

/// Finds the function of each expanded step that comes from one of the `due` steps.
fn bind_due_steps(
    world: &World,
    expanded: &[gherkin::Step],
    due: &[gherkin::Step],
    definitions: &[Definition],
) -> StepResult<Vec<BoundStep>> {
    let mut bound_steps = Vec::new();
    for step in expanded {
        // An expanded step has the position of the step that it replaces.
        let is_due = due.iter().any(|original| original.position == step.position);
        if !is_due {
            break;
        }
        let bound = bind_step(world, step, definitions)
            .map_err(|reason| Failure::broken(reason).prefixed_by(&with_keyword(step)))?;
        bound_steps.push(bound);
    }
    Ok(bound_steps)
}

fn bind_step(
    world: &World,
    step: &gherkin::Step,
    definitions: &[Definition],
) -> Result<BoundStep, String> {
    if RustStep::find(step).is_some() {
        return Err("this step is written in Rust; call its function".into());
    }
    match BoundStep::for_step(step) {
        Ok(Some(bound)) => {
            // Validate the parameters of the step.
            inspect(step)?;
            Ok(bound)
        }
        Ok(None) => Err(format!(
            "this step is undefined; did you mean `{}`?",
            nearest_step(step, world.stage.built_ins(), definitions)
        )),
        Err(ambiguous) => Err(format!("this step is ambiguous: {ambiguous}")),
    }
}

/// Runs one step, and fails also if its pass would prove nothing.
async fn run_step(world: &mut World, step: &gherkin::Step, bound: &BoundStep) -> StepResult {
    world.evidence().timeline("inner-step", serde_json::json!({ "text": with_keyword(step) }));
    world.stage.assumptions.begin_step();
    let earlier_unmet_count = world.premises.unmet.len();

    if let Err(failure) = bound.call(world).await {
        return Err(with_fix(world, bound, failure).await);
    }

    // The pass may be void because of a difference between this test and production.
    assumed::check_pass_against_assumptions(&world.stage)?;

    // A premise is something that must have happened for a check to prove anything, such as a
    // failover. If this step has added an unmet one, fail at once, because a plain Rust test has no
    // later moment at which to report it.
    match world.premises.unmet.get(earlier_unmet_count) {
        Some(premise) => Err(Failure::skipped(premise.reason())),
        None => Ok(()),
    }
}

/// Fails if the checks hold only in part, for example because a step could not query one of the
/// servers. The user's own Cucumber runner could only show such a result as passed.
pub(super) fn require_complete(world: &World) -> StepResult {
    for qualifier in assumed::check_pass_against_assumptions(&world.stage)? {
        if is_not_asked(&qualifier) {
            return Err(Failure::skipped(format!("holds in part: {}", qualifier.text)));
        }
    }
    Ok(())
}

/// Returns the notes and warnings that a report would print for a passed scenario, except those
/// that an earlier call returned.
pub(super) fn take_new_notes(world: &mut World) -> Vec<String> {
    let mut notes = Vec::new();
    // A qualifier is a limitation of the pass. An error can be ignored here, because it has made
    // the step itself fail.
    for qualifier in assumed::check_pass_against_assumptions(&world.stage).unwrap_or_default() {
        notes.push(if is_not_asked(&qualifier) {
            format!("holds in part: {}", qualifier.text)
        } else {
            format!("holds, {}", summary(&qualifier))
        });
    }
    for warning in recommendations::warnings(world) {
        let message = format!("warning: {}", warning.text);
        // A warning is formatted like an error, so borrow the text of one.
        let is_violation = false;
        notes.push(ScenarioRequestError::explained(&message, &[warning], is_violation).text);
    }

    let mut redacted: Vec<String> =
        notes.iter().map(|note| world.evidence().redactor().text(note)).collect();
    let ShownNotes(shown) = world.state.get_mut();
    // `insert` remembers the note, and returns false if it was shown before.
    redacted.retain(|note| shown.insert(note.clone()));
    redacted
}

/// The notes that the user's code has already received.
#[derive(Default)]
struct ShownNotes(BTreeSet<String>);

fn with_keyword(step: &gherkin::Step) -> String {
    format!("{} {}", step.keyword.trim(), step.value)
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn no_line_is_dropped_without_an_error(lines in proptest::collection::vec(proptest::sample::select(&[
            "Given a", "  When b", "Then c", "And d", "e", "Scenario: f", "Rule: g", "@h", "Examples:", "When", "Background:",
        ][..]), 0..5)) {
            let is_step = |line: &&str| line.contains(' ') && !line.contains(':');
            let is_valid = lines.iter().all(is_step) && lines.first().is_some_and(|first| *first != "And d");
            match parse_steps(&lines.join("\n")) {
                Ok(steps) => assert!(steps.len() == lines.len() && lines[0] != "And d", "{lines:?}"),
                Err(error) => assert!(!is_valid, "{error}"),
            }
        }
    }
}
