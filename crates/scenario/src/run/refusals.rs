//! Predicts, for `verify --dry-run`, why a real run would refuse a step although the step is
//! defined.
//!
//! It finds only the reasons that follow from the text of the scenario and of its runbook, the
//! shell blocks in the README of the manifests. A [`Property`] classifies a step by its text.

use crate::{
    case::Case,
    steps::{requests::form, stage::file_near, words::unescaped},
};
use cucumber::gherkin::Step;
use redis_conformance_base::text;
use redis_conformance_plan::spec::Property;
use redis_conformance_runbook::{Document, ScriptCalls};

/// Returns the reasons why a run would refuse the step at `step_index`. For each thing that only a
/// real run can find out, adds a note to the report of the system under test.
pub(super) fn refusals(case: &Case, step_index: usize) -> Vec<String> {
    let steps = &case.scenario.steps;
    let step = &steps[step_index];

    let mut reasons = Vec::new();
    if let Err(failure) = form::validate(steps, step_index) {
        reasons.push(failure.to_string());
    }

    let needs_redis =
        Property::SendsRedisCommand.applies_to(step) || Property::InjectsFault.applies_to(step);
    let earlier_steps = &steps[..step_index];
    if needs_redis && earlier_steps.iter().all(|earlier| Property::OnlyReads.applies_to(earlier)) {
        reasons.push("nothing was applied by an earlier step; begin with: Given Redis runs".into());
    }

    let calls = match scan_script_of_step(case, step) {
        Ok(calls) => calls,
        Err(reason) => return [reasons, vec![reason]].concat(),
    };
    if let Some(line) = case.scenario.source_lines(step_index).last() {
        for question in calls.open_questions {
            case.subject.remark(format!("{}: a dry run cannot tell {question}", line.place));
        }
    }
    reasons.extend(calls.unsupported);
    reasons
}

/// Scans the script that a step runs on this machine for calls of `kubectl` and `docker`. There are
/// none if the step runs no script, or if its procedure is missing, which the real run reports.
/// Fails if the runbook cannot be read.
fn scan_script_of_step(case: &Case, step: &Step) -> Result<ScriptCalls, String> {
    let root = case.subject.root_of_features();
    if Property::RunsDocString.applies_to(step) {
        let script = step.docstring.as_ref();
        return Ok(script.map_or_default(|script| ScriptCalls::in_script(script, &root, &root)));
    }
    if let Some(command) = Property::RunsLocalCommand.first_argument(step) {
        let root = case.subject.config.repository_root();
        return Ok(ScriptCalls::on_this_machine(&unescaped(command), &root));
    }

    let Some(block_id) = Property::RunsRunbook.first_argument(step) else {
        return Ok(ScriptCalls::default());
    };
    let path = file_near(&case.subject.system.tree, "README.md");
    if !path.exists() {
        return Ok(ScriptCalls::default());
    }

    let markdown =
        text::read(&path).map_err(|error| format!("{} cannot be read: {error}", path.display()))?;
    let document = Document::parse(&markdown, &path);
    let Ok(block) = document.block(block_id) else { return Ok(ScriptCalls::default()) };
    Ok(ScriptCalls::in_script(&block.text, &root, &case.subject.root_of_runbook()))
}
