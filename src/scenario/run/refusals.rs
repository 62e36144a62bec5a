//! Why a run would refuse a step that is defined, as far as the scenario's text shows it.

use crate::{
    plan::spec::Property,
    scenario::{
        case::Case,
        runbook::{Calls, Document},
        steps::{requests::form, runbook::runbook_root, stage::file_near, words::unescaped},
    },
};
use cucumber::gherkin::Step;
use std::fs;

/// The subject gets a remark for what only a run can tell.
pub(super) fn refusals(case: &Case, index: usize) -> Vec<String> {
    let steps = &case.scenario.steps;
    let step = &steps[index];
    let mut all =
        Vec::from_iter(form::validate(steps, index).err().map(|failure| failure.to_string()));
    let needs_redis = Property::SendsRedisCommand.is_of(step) || Property::InjectsFault.is_of(step);
    if needs_redis && steps[..index].iter().all(|earlier| Property::OnlyReads.is_of(earlier)) {
        all.push("nothing was applied by an earlier step; begin with: Given Redis runs".into());
    }
    let calls = calls(case, step).unwrap_or_default();
    if let Some(line) = case.scenario.lines(index).last() {
        for unknown in calls.unknown {
            case.subject.remark(format!("{}: a dry run cannot tell {unknown}", line.place));
        }
    }
    all.extend(calls.unsupported);
    all
}

/// The calls that a step makes on this machine. The run reports a runbook that cannot be read.
fn calls(case: &Case, step: &Step) -> Option<Calls> {
    let root = case.subject.config.root();
    if Property::RunsDocString.is_of(step) {
        return Some(Calls::of(step.docstring.as_ref()?, &root, None));
    }
    if let Some(command) = Property::RunsLocalCommand.first_argument(step) {
        return Some(Calls::on_this_machine(&unescaped(command), &root));
    }
    let id = Property::RunsRunbook.first_argument(step)?;
    let path = file_near(&case.subject.system.tree, "README.md");
    let document = Document::parse(&fs::read_to_string(&path).ok()?, &path);
    Some(Calls::of(&document.block(id).ok()?.text, &root, Some(&runbook_root(&path))))
}
