//! Binds each step of a Gherkin scenario to the function that implements it.
//!
//! It also reports the steps that are undefined or ambiguous, and the user's definitions that hide
//! a built-in step. With definitions, one step can have several lines: the line in the scenario,
//! then one in each definition that leads to the step.

use crate::{
    case::Case,
    steps::{BoundStep, inspect, nearest_step, own::registration_errors},
};
use cucumber::gherkin::{Step, StepType};
use redis_conformance_base::root::BaseFolder;
use redis_conformance_plan::{
    built_in::BuiltIns,
    spec::{SpecError, StepLine, System, definitions, definitions::Definition},
};
use redis_conformance_verdicts::Outcome;

/// Returns the function of each step, or else an outcome that names every step that cannot run.
pub(super) fn bind(case: &Case) -> Result<Vec<BoundStep>, Outcome> {
    let scenario = &case.scenario;
    let bound: Vec<BoundStep> = scenario.steps.iter().map_while(bind_step).collect();
    if bound.len() == scenario.steps.len() {
        return Ok(bound);
    }

    let first_unbound = bound.len();
    let message =
        match definitions::read_definitions(&case.subject.system.documents, BaseFolder::CURRENT) {
            Ok(definitions) => {
                let problems = step_problems(case, &definitions).join("\n");
                format!("{problems}\n`redis-conformance steps` lists the steps")
            }
            Err(error) => format!(
                "{}: this step cannot run, and the features have changed: {error}",
                scenario.source_lines(first_unbound)[0]
            ),
        };
    Err(Outcome::Broken { step: scenario.step_as_written(first_unbound), message })
}

/// Returns `None` if the step is undefined, ambiguous or invalid.
fn bind_step(step: &Step) -> Option<BoundStep> {
    match BoundStep::for_step(step) {
        // `inspect` validates the step without running it.
        Ok(Some(bound)) if inspect(step).is_ok() => Some(bound),
        _ => None,
    }
}

/// Returns a message for each step that cannot run.
fn step_problems(case: &Case, definitions: &[Definition]) -> Vec<String> {
    let mut messages = Vec::new();
    for (index, step) in case.scenario.steps.iter().enumerate() {
        if let Err(problem) = needed_objects(step, case.subject.config.built_ins, definitions) {
            messages.push(format_problem(&case.scenario.source_lines(index), &problem));
        }
    }
    messages
}

/// The kind and name of each object that a step needs, or the reason why the step cannot run.
pub(super) type NeededObjects = Result<Vec<(&'static str, String)>, String>;

/// Returns the objects that a step needs. For an undefined step, the error suggests the most
/// similar built-in step or one of the team's `definitions`.
pub(super) fn needed_objects(
    step: &Step,
    built_ins: BuiltIns,
    definitions: &[Definition],
) -> NeededObjects {
    match BoundStep::for_step(step) {
        Ok(Some(_)) => inspect(step),
        Ok(None) => Err(format!(
            "this step is undefined; did you mean `{}`?",
            nearest_step(step, built_ins, definitions)
        )),
        Err(ambiguous) => Err(format!("this step is ambiguous: {ambiguous}")),
    }
}

/// Formats a problem like a backtrace: the innermost line with the problem, then the lines that use
/// it. `lines` starts with the outermost line.
pub(super) fn format_problem(lines: &[StepLine], problem: &str) -> String {
    let Some((innermost, outer_lines)) = lines.split_last() else { return String::new() };

    let mut message = vec![format!("{innermost}: {problem}")];
    for line in outer_lines.iter().rev() {
        message.push(format!("  used at {line}"));
    }
    message.join("\n")
}

/// Returns an error for each step definition of the system that hides a built-in step, and for each
/// step written in Rust that cannot run.
///
/// A definition hides a built-in step if its name, or one of its uses, also matches a built-in step
/// with any keyword.
///
/// # Errors
/// Fails if the features cannot be read again.
pub fn shadowing_definition_errors(
    system: &System,
    root: &BaseFolder,
) -> Result<Vec<SpecError>, SpecError> {
    let definitions = definitions::read_definitions(&system.documents, root)?;
    let uses = uses_of_definitions(system, &definitions);
    let mut errors: Vec<SpecError> =
        definitions.iter().filter_map(|definition| hiding_error(definition, &uses)).collect();
    errors.extend(registration_errors());
    Ok(errors)
}

/// Returns a sample use of each definition, followed by every line of a scenario that uses one.
fn uses_of_definitions(system: &System, definitions: &[Definition]) -> Vec<StepLine> {
    let mut uses = Vec::new();
    for definition in definitions {
        uses.push(StepLine::new(&definition.sample(), &definition.place.file));
    }

    let guarantees = system.documents.iter().flat_map(|document| &document.guarantees);
    for scenario in guarantees.flat_map(|guarantee| &guarantee.scenarios) {
        for index in 0..scenario.steps.len() {
            // The innermost line is the step itself. Each line around it uses a definition.
            uses.extend(scenario.source_lines(index).into_iter().rev().skip(1));
        }
    }
    uses
}

/// Returns an error if one of the `uses` matches both this definition and a built-in step.
fn hiding_error(definition: &Definition, uses: &[StepLine]) -> Option<SpecError> {
    let StepLine { text, place, .. } = uses
        .iter()
        .find(|line| definition.pattern.is_match(&line.text) && is_built_in(&line.text))?;

    let location = if *place == definition.place { String::new() } else { format!(" at {place}") };
    let problem = format!(
        "the step `{}` hides the built-in step `{text}`{location}; rename it",
        definition.name
    );
    Some(SpecError::Form { place: definition.place.clone(), problem })
}

/// Whether the text matches at least one built-in step, with any keyword.
fn is_built_in(text: &str) -> bool {
    for step_type in [StepType::Given, StepType::When, StepType::Then] {
        let step =
            Step::builder().keyword(String::new()).ty(step_type).value(text.to_owned()).build();
        let is_undefined = matches!(BoundStep::for_step(&step), Ok(None));
        if !is_undefined {
            return true;
        }
    }
    false
}
