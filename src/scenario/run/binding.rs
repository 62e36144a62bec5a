//! Finds the function of each step, and names the steps that have none or more than one meaning.

use crate::{
    base::root::Root,
    plan::{
        built_in::BuiltIns,
        spec::{
            Line, SpecError, System,
            definitions::{self, Definition},
        },
    },
    scenario::{
        case::Case,
        steps::{BoundStep, inspect, nearest, own::mistakes},
    },
    verdicts::Outcome,
};
use cucumber::gherkin::{Step, StepType};

/// The function of each step, or an outcome that names every step that cannot run.
pub(super) fn bind(case: &Case) -> Result<Vec<BoundStep>, Outcome> {
    let scenario = &case.scenario;
    let bound: Vec<_> = scenario
        .steps
        .iter()
        .map_while(|step| BoundStep::of(step).ok().flatten().filter(|_| inspect(step).is_ok()))
        .collect();
    let first_unbound = bound.len();
    if first_unbound == scenario.steps.len() {
        return Ok(bound);
    }
    let message = match definitions::of(&case.subject.system.documents, Root::CURRENT) {
        Ok(own) => {
            format!("{}\n`redis-conformance steps` lists the steps", faults(case, &own).join("\n"))
        }
        Err(error) => format!(
            "{}: this step cannot run, and the features have changed: {error}",
            scenario.lines(first_unbound)[0]
        ),
    };
    Err(Outcome::Broken { step: scenario.written(first_unbound), message })
}

/// A message for each step that cannot run.
fn faults(case: &Case, own: &[Definition]) -> Vec<String> {
    let mut faults = Vec::new();
    for (index, step) in case.scenario.steps.iter().enumerate() {
        if let Err(problem) = needed_objects(step, case.subject.config.built_ins, own) {
            faults.push(described(&case.scenario.lines(index), &problem));
        }
    }
    faults
}

/// The kind and name of each object that a step needs, or why it cannot run.
pub(super) type Needs = Result<Vec<(&'static str, String)>, String>;

/// The hint for an undefined step may be one of the team's `own`.
pub(super) fn needed_objects(step: &Step, built_ins: BuiltIns, own: &[Definition]) -> Needs {
    match BoundStep::of(step) {
        Ok(Some(_)) => inspect(step),
        Ok(None) => Err(format!(
            "this step is undefined; did you mean `{}`?",
            nearest(step, built_ins, own)
        )),
        Err(ambiguous) => Err(format!("this step is ambiguous: {ambiguous}")),
    }
}

/// The problem of the innermost line, and below it the lines that lead there.
pub(super) fn described(lines: &[Line], problem: &str) -> String {
    let mut lines = lines.iter().rev();
    let first = lines.next().map(|line| format!("{line}: {problem}"));
    first
        .into_iter()
        .chain(lines.map(|line| format!("  used at {line}")))
        .collect::<Vec<_>>()
        .join("\n")
}

/// An error for each definition of a system whose name, or one of whose uses, is also a built-in
/// step of any keyword, and for each step in Rust that cannot run.
///
/// # Errors
/// The features cannot be read again.
pub(crate) fn hiding_definitions(
    system: &System,
    root: &Root,
) -> Result<Vec<SpecError>, SpecError> {
    let own = definitions::of(&system.documents, root)?;
    if own.is_empty() {
        return Ok(mistakes(system));
    }
    let mut uses: Vec<Line> = own
        .iter()
        .map(|definition| Line::of(&definition.sample(), &definition.place.file))
        .collect();
    for scenario in system
        .documents
        .iter()
        .flat_map(|document| &document.guarantees)
        .flat_map(|guarantee| &guarantee.scenarios)
    {
        uses.extend(
            (0..scenario.steps.len())
                .flat_map(|index| scenario.lines(index).into_iter().rev().skip(1)),
        );
    }
    let is_built_in = |line: &&Line| {
        let step =
            |ty| Step::builder().keyword(String::new()).ty(ty).value(line.text.clone()).build();
        [StepType::Given, StepType::When, StepType::Then]
            .into_iter()
            .any(|ty| !matches!(BoundStep::of(&step(ty)), Ok(None)))
    };
    let error = |definition: &Definition| {
        let Line { text, place, .. } =
            uses.iter().filter(|line| definition.pattern.is_match(&line.text)).find(is_built_in)?;
        let at = if *place == definition.place { String::new() } else { format!(" at {place}") };
        let problem = format!(
            "the step `{}` hides the built-in step `{text}`{at}; rename it",
            definition.name
        );
        Some(SpecError::Form { place: definition.place.clone(), problem })
    };
    Ok(own.iter().filter_map(error).chain(mistakes(system)).collect())
}
