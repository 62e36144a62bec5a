//! Tells a feature that lacks its id from one of another Cucumber suite, by its steps.
//!
//! The steps are read line by line, because the text may not be valid Gherkin.

use super::{
    Document, SpecError,
    definitions::{Definition, read_definitions},
    properties::{Property, has_step_function},
};
use cucumber::gherkin::{Step, StepType};
use redis_conformance_base::{
    root::{BaseFolder, Under as _},
    text,
};
use std::path::PathBuf;

const STEP_KEYWORDS: [&str; 6] = ["Given", "When", "Then", "And", "But", "*"];

/// Returns those of the `files` that are written for this program. `documents` may define steps.
pub(super) fn files_with_own_steps(
    files: &[PathBuf],
    documents: &[Document],
    root: &BaseFolder,
) -> Result<Vec<PathBuf>, SpecError> {
    if files.is_empty() {
        return Ok(Vec::new());
    }

    let definitions = read_definitions(documents, root)?;
    let is_own =
        |file: &&PathBuf| has_own_steps(&text::read_searchable(&file.under(root)), &definitions);
    Ok(files.iter().filter(is_own).cloned().collect())
}

/// Whether all steps are built in, or one is unmistakably ours. Another suite may share a few
/// general steps, such as a check of an HTTP status.
fn has_own_steps(feature: &str, definitions: &[Definition]) -> bool {
    let steps: Vec<[Step; 3]> = feature.lines().filter_map(step_of_each_type).collect();
    let are_all_built_in =
        !steps.is_empty() && steps.iter().all(|forms| forms.iter().any(has_step_function));
    are_all_built_in || steps.iter().flatten().any(|step| is_unmistakable(step, definitions))
}

fn is_unmistakable(step: &Step, definitions: &[Definition]) -> bool {
    Property::StartsRedis.applies_to(step)
        || Property::TakesManifestsAsWritten.applies_to(step)
        || definitions.iter().any(|definition| definition.matches(step))
}

/// Returns the step of a line as a `Given`, a `When` and a `Then`, or `None` if it is no step.
fn step_of_each_type(line: &str) -> Option<[Step; 3]> {
    let (keyword, words) = line.trim().split_once(' ')?;
    if !STEP_KEYWORDS.contains(&keyword) {
        return None;
    }

    let step =
        |ty| Step::builder().keyword(String::new()).ty(ty).value(words.trim().into()).build();
    Some([StepType::Given, StepType::When, StepType::Then].map(step))
}
