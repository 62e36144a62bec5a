//! Finds the function of each step, and names the steps that have none or more than one meaning.

use crate::{
    plan::{
        built_in::BuiltIns,
        spec::{
            Line, SpecError, System,
            definitions::{self, Definition},
        },
    },
    scenario::{
        case::Case,
        steps::{World, inspect, nearest, own::mistakes},
    },
    verdicts::Outcome,
};
use cucumber::{
    gherkin::{Step, StepType},
    step::{Collection, WithContext},
};

/// The function of each step, or an outcome that names every step that cannot run.
pub(super) fn bind<'f>(case: &Case, functions: &'f Collection<World>) -> Result<Vec<WithContext<'f, World>>, Outcome> {
    let scenario = &case.scenario;
    let bound: Vec<_> =
        scenario.steps.iter().map_while(|step| functions.find(step).ok().flatten().filter(|_| inspect(step).is_ok())).collect();
    let Some(first) = scenario.steps.get(bound.len()) else { return Ok(bound) };
    let message = match definitions::of(&case.subject.system.documents) {
        Ok(own) => {
            let fault =
                |step| Some(described(&scenario.lines(step), &needed_objects(step, functions, case.subject.config.built_ins, &own).err()?));
            let faults: Vec<String> = scenario.steps.iter().filter_map(fault).collect();
            format!("{}\n`redis-conformance steps` lists the steps", faults.join("\n"))
        }
        Err(error) => format!("{}: this step cannot run, and the features have changed: {error}", scenario.lines(first)[0]),
    };
    Err(Outcome::Broken { step: scenario.written(first), message })
}

/// The kind and name of each object that a step needs, or why it cannot run.
pub(super) type Needs = Result<Vec<(&'static str, String)>, String>;

/// The hint for an undefined step may be one of the team's `own`.
pub(super) fn needed_objects(step: &Step, functions: &Collection<World>, built_ins: BuiltIns, own: &[Definition]) -> Needs {
    match functions.find(step) {
        Ok(Some(_)) => inspect(step),
        Ok(None) => Err(format!("this step is undefined; did you mean `{}`?", nearest(step, built_ins, own))),
        Err(ambiguous) => Err(format!("this step is ambiguous: {ambiguous}")),
    }
}

/// The problem of the innermost line, and below it the lines that lead there.
pub(super) fn described(lines: &[Line], problem: &str) -> String {
    let mut lines = lines.iter().rev();
    let first = lines.next().map(|line| format!("{line}: {problem}"));
    first.into_iter().chain(lines.map(|line| format!("  used at {line}"))).collect::<Vec<_>>().join("\n")
}

/// An error for each definition of a system whose name, or one of whose uses, is also a built-in step of any keyword, and
/// for each step in Rust that cannot run.
///
/// # Errors
/// The features cannot be read again.
pub(crate) fn hiding_definitions(system: &System) -> Result<Vec<SpecError>, SpecError> {
    let own = definitions::of(&system.documents)?;
    if own.is_empty() {
        return Ok(mistakes(system));
    }
    let mut uses: Vec<Line> = own.iter().map(|definition| Line::of(&definition.sample(), &definition.place.file)).collect();
    for scenario in system.documents.iter().flat_map(|document| &document.guarantees).flat_map(|guarantee| &guarantee.scenarios) {
        uses.extend(scenario.steps.iter().flat_map(|step| scenario.lines(step).into_iter().rev().skip(1)));
    }
    let functions = World::collection();
    let is_built_in = |line: &&Line| {
        let step = |ty| Step::builder().keyword(String::new()).ty(ty).value(line.text.clone()).build();
        [StepType::Given, StepType::When, StepType::Then].into_iter().any(|ty| !matches!(functions.find(&step(ty)), Ok(None)))
    };
    let error = |definition: &Definition| {
        let Line { text, place, .. } = uses.iter().filter(|line| definition.pattern.is_match(&line.text)).find(is_built_in)?;
        let at = if *place == definition.place { String::new() } else { format!(" at {place}") };
        let problem = format!("the step `{}` hides the built-in step `{text}`{at}; rename it", definition.name);
        Some(SpecError::Form { place: definition.place.clone(), problem })
    };
    Ok(own.iter().filter_map(error).chain(mistakes(system)).collect())
}
