//! Runs steps that a team's code gives as text. They join the scenario, so that later steps see
//! them as if the feature had them.

use super::register::RustStep;
use crate::{
    base::root::Root,
    plan::spec::{
        definitions::{self, Definition},
        expand,
    },
    scenario::{
        protocol::{ParsedStep, Refusal},
        steps::{
            BoundStep, Failure, Step, World, inspect, nearest, recommendations, stage::assumed,
            with_fix,
        },
    },
    verdicts::{Qualifier, finding::Finding},
};
use cucumber::gherkin::{self, Feature, GherkinEnv};
use std::{collections::BTreeSet, sync::Arc};

pub(crate) const STEP_FORM: &str =
    "begin it with Given, When or Then, and give each step a line of its own";

/// The steps in some lines of Gherkin, each with the text or table below it.
///
/// # Errors
/// The lines hold anything else.
pub(crate) fn parse_steps(text: &str) -> Result<Vec<gherkin::Step>, String> {
    let text = text.trim();
    let has_keyword = ["Given ", "When ", "Then "].iter().any(|keyword| text.starts_with(keyword));
    let feature =
        Feature::parse(format!("Feature: own\nScenario: own\n{text}\n"), GherkinEnv::default())
            .ok();
    match feature
        .as_ref()
        .filter(|feature| has_keyword && feature.rules.is_empty())
        .map(|feature| &feature.scenarios[..])
    {
        Some([only])
            if only.examples.is_empty() && only.description.is_none() && !only.steps.is_empty() =>
        {
            Ok(only.steps.clone())
        }
        _ => Err(format!("{text:?} is no step; {STEP_FORM}")),
    }
}

/// A step of the team's own Cucumber, followed by the later ones.
pub(super) fn restore_steps(
    world: &World,
    step: ParsedStep,
    later: Vec<Option<ParsedStep>>,
) -> Step<Vec<gherkin::Step>> {
    let mut steps = Vec::new();
    for parsed in [Some(step)].into_iter().chain(later) {
        let mut step = match parsed {
            Some(parsed) => restore_step(world, parsed)?,
            // The copy of the running step in Rust stands for the team's code.
            None => world.stage.case.scenario.steps[world.step + 1].clone(),
        };
        step.position.line = steps.len() + 1;
        steps.push(step);
    }
    Ok(steps)
}

fn restore_step(
    world: &World,
    ParsedStep { line, doc_string, table }: ParsedStep,
) -> Step<gherkin::Step> {
    for text in [&line].into_iter().chain(&doc_string) {
        world.evidence().redactor().learn_from_output(text.as_bytes());
    }
    for row in table.iter().flatten() {
        world
            .evidence()
            .redactor()
            .learn_from_output(format!("| {} |", row.join(" | ")).as_bytes());
    }
    let step = parse_steps(&line).map_err(Failure::broken)?.remove(0);
    let table = table.map(|rows| gherkin::Table { rows, span: step.span, position: step.position });
    Ok(gherkin::Step { docstring: doc_string, table, ..step })
}

/// Runs the `due` steps. The `later` ones are in the scenario meanwhile, so that a step can prepare
/// for them.
pub(super) async fn run_steps(
    world: &mut World,
    due: &[gherkin::Step],
    later: &[gherkin::Step],
) -> Step {
    let own = definitions::of(&world.stage.case.subject.system.documents, Root::CURRENT)
        .map_err(|error| Failure::broken(error.to_string()))?;
    let steps = expand(due.iter().chain(later), &Arc::new("your code".into()), &own);
    let steps = steps.map_err(|error| Failure::broken(error.to_string()))?;
    let bind = |step: &gherkin::Step| {
        bind_step(world, step, &own).map_err(|why| Failure::broken(why).within(&written(step)))
    };
    let is_due =
        |step: &&gherkin::Step| due.iter().any(|written| written.position == step.position);
    let bound: Vec<_> = steps.iter().take_while(is_due).map(bind).collect::<Step<_>>()?;

    let (mut case, first) = (world.stage.case.clone(), world.step + 1);
    Arc::make_mut(&mut case.scenario).steps.insert(first, steps.clone());
    if case.manner() != world.stage.case.manner() {
        let text = due.iter().chain(later).map(written).collect::<Vec<_>>().join("\n");
        let remedy = "tag the scenario @disruptive; a fixture can do it only on the targets local \
                      and docker";
        return Err(Failure::broken(format!(
            "{text:?} disturbs everything on the cluster; {remedy}"
        )));
    }
    world.stage.case = case;
    let mut result = Ok(());
    for (step, bound) in steps.iter().zip(&bound) {
        (world.step, world.inserted) = (world.step + 1, world.inserted + 1);
        if let Err(failure) = run_step(world, step, bound).await {
            result = Err(failure.within(&written(step)));
            break;
        }
    }
    Arc::make_mut(&mut world.stage.case.scenario).steps.remove(world.step + 1..first + steps.len());
    result
}

fn bind_step(world: &World, step: &gherkin::Step, own: &[Definition]) -> Result<BoundStep, String> {
    match BoundStep::of(step) {
        _ if RustStep::of(step).is_some() => {
            Err("this step is written in Rust; call its function".into())
        }
        Ok(Some(function)) => inspect(step).map(|_| function),
        Ok(None) => Err(format!(
            "this step is undefined; did you mean `{}`?",
            nearest(step, world.stage.built_ins(), own)
        )),
        Err(ambiguous) => Err(format!("this step is ambiguous: {ambiguous}")),
    }
}

/// A check whose premise did not occur fails at once: a plain test has no later moment at which to
/// say so.
async fn run_step(world: &mut World, step: &gherkin::Step, bound: &BoundStep) -> Step {
    world.evidence().timeline("inner-step", serde_json::json!({ "text": written(step) }));
    world.stage.assumed.begin_step();
    let unmet = world.grounds.unmet.len();
    if let Err(failure) = bound.call(world).await {
        return Err(with_fix(world, bound, failure).await);
    }
    assumed::hold_pass(&world.stage)?;
    world.grounds.unmet.get(unmet).map_or(Ok(()), |premise| Err(Failure::skipped(premise.reason())))
}

/// Fails if the checks hold only in part. Cucumber could only show that as passed.
pub(super) fn require_complete(world: &World) -> Step {
    for qualifier in assumed::hold_pass(&world.stage)? {
        if let Qualifier::NotAsked { reason, .. } = qualifier {
            return Err(Failure::skipped(format!("holds in part: {reason}")));
        }
    }
    Ok(())
}

/// What a report would print beside the tick, without the lines that an earlier call gave.
pub(super) fn new_notes(world: &mut World) -> Vec<String> {
    // Without a tick, the step itself has failed.
    let qualifiers = assumed::hold_pass(&world.stage).unwrap_or_default();
    let notes = qualifiers.into_iter().map(|qualifier| match qualifier {
        Qualifier::NotAsked { reason, .. } => format!("holds in part: {reason}"),
        change => format!("holds, {}", change.summary()),
    });
    let explained = |warning: Finding| {
        Refusal::explained(&format!("warning: {}", warning.text), &[warning], false).text
    };
    let warnings = recommendations::warnings(world).into_iter().map(explained);
    let mut all: Vec<String> =
        notes.chain(warnings).map(|note| world.evidence().redactor().text(&note)).collect();
    let ShownNotes(shown) = world.state.get_mut();
    all.retain(|note| shown.insert(note.clone()));
    all
}

/// The notes that the team's code has got.
#[derive(Default)]
struct ShownNotes(BTreeSet<String>);

fn written(step: &gherkin::Step) -> String {
    format!("{} {}", step.keyword.trim(), step.value)
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(crate::seeded(128))]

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
