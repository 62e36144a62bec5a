//! Why a run would refuse a step that is defined, as far as the scenario's text shows it.

use crate::{
    plan::spec::Property,
    scenario::{
        case::Case,
        runbook::{Document, unsupported_calls},
        steps::{requests::form, stage::file_near, words::unescaped},
    },
};
use cucumber::gherkin::Step;
use std::fs;

pub(super) fn refusals(case: &Case, index: usize) -> Vec<String> {
    let steps = &case.scenario.steps;
    let step = &steps[index];
    let mut all = Vec::from_iter(form::validate(steps, index).err().map(|failure| failure.to_string()));
    let needs_redis = Property::SendsRedisCommand.is_of(step) || Property::InjectsFault.is_of(step);
    if needs_redis && steps[..index].iter().all(|earlier| Property::OnlyReads.is_of(earlier)) {
        all.push("nothing was applied by an earlier step; begin with: Given Redis runs".into());
    }
    all.extend(script(case, step).iter().flat_map(|script| unsupported_calls(script)));
    all
}

/// The commands that a step runs on this machine. The run reports a runbook that cannot be read.
fn script(case: &Case, step: &Step) -> Option<String> {
    if Property::RunsDocString.is_of(step) {
        return step.docstring.clone();
    }
    if let Some(command) = Property::RunsLocalCommand.first_argument(step) {
        return Some(unescaped(command));
    }
    let id = Property::RunsRunbook.first_argument(step)?;
    let path = file_near(&case.subject.system.tree, "README.md");
    let document = Document::parse(&fs::read_to_string(&path).ok()?, &path);
    Some(document.block(id).ok()?.text.clone())
}
