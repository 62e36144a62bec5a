//! Lists every built-in step as a person would write it, with its explanation.
//!
//! The explanation is the doc comment of the step function, which `build.rs` collects. That comment
//! may end with `Fix: …` lines, which reports show when the step fails.

mod hint;
mod inspect;
mod topics;

use crate::steps::{Failure, StepFunction, StepResult, codegen::PARAMETER_PATTERNS};
use cucumber::gherkin;
pub use hint::nearest_step;
pub(crate) use inspect::inspect;
pub use inspect::{files_read_by, lacks_promtool, named_by, needs_applications};
use redis_conformance_manifest::Place;
use redis_conformance_plan::{built_in::BuiltIns, spec::definitions};
use redis_conformance_verdicts::finding::Fix;
use std::{path::PathBuf, sync::Arc};

/// For each step function of a crate: the file and the line of its attribute, and its doc comment.
pub struct Explanations(pub &'static [(&'static str, u64, &'static str)]);

inventory::collect!(Explanations);
inventory::submit!(Explanations(include!(concat!(env!("OUT_DIR"), "/explanations.rs"))));

/// [`expression_of_pattern`] recognises a `{string}` only among this many leading parameters of a
/// step.
const MAX_PARAMETERS: usize = 9;

/// A built-in step with its keyword and its documentation.
#[derive(Clone, Debug)]
pub struct DocumentedStep {
    /// `Given`, `When` or `Then`.
    pub keyword: &'static str,
    /// The Cucumber expression, such as `Redis is ready within {duration}`.
    pub expression: String,
    /// Describes the action or check of the step, and its parameters.
    pub explanation: &'static str,
    /// The title of the topic under which the step is listed.
    pub topic: &'static str,
    /// The location of its function.
    pub place: Place,
}

impl DocumentedStep {
    /// Whether it is one of the steps that the manual teaches.
    pub fn is_general(&self) -> bool {
        topics::all(BuiltIns::default())
            .take(topics::MANUAL_TOPIC_COUNT)
            .any(|(title, _)| title == self.topic)
    }
}

/// The key by which steps are sorted. The fields are compared from first to last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ReadingOrder {
    /// The index of the step's topic.
    topic: usize,
    /// `Given` comes first, then `When`, then `Then`.
    keyword: usize,
    /// A topic is a list of parts, each of them one step or a file of steps. This is the index of
    /// the part that holds the step.
    part: usize,
}

/// Returns all built-in steps in reading order: by topic, and within it `Given`, `When` and `Then`.
pub fn documented_steps(built_ins: BuiltIns) -> Vec<DocumentedStep> {
    let mut steps: Vec<_> = StepFunction::with_attributes()
        .map(|function| describe_function(built_ins, function))
        .collect();
    steps.sort_by_cached_key(|(order, step)| (*order, step.place.clone()));
    steps.into_iter().map(|(_, step)| step).collect()
}

fn describe_function(
    built_ins: BuiltIns,
    function: StepFunction,
) -> (ReadingOrder, DocumentedStep) {
    let StepFunction { keyword, pattern, location, .. } = function;
    let expression = expression_of_pattern(pattern.as_str());
    let (explanation, _fixes) = split_doc_comment(doc_comment(location));
    let place = Place {
        file: Arc::new(PathBuf::from(location.path)),
        line: u64::from(location.line),
        column: u64::from(location.column),
    };

    let position = topics::position(built_ins, &expression, &place.file);
    let topic = topics::all(built_ins).nth(position.topic).map_or("", |(title, _)| title);
    let order =
        ReadingOrder { topic: position.topic, keyword: keyword as usize, part: position.part };

    let keyword_text = definitions::keyword(keyword);
    (order, DocumentedStep { keyword: keyword_text, expression, explanation, topic, place })
}

/// Returns the doc comment of the step function at this location, or an empty text.
pub fn doc_comment(location: cucumber::step::Location) -> &'static str {
    // The table has paths within a crate, and the location begins with the folder of the crate.
    let entry = inventory::iter::<Explanations>
        .into_iter()
        .flat_map(|explanations| explanations.0)
        .find(|(file, line, _)| u64::from(location.line) == *line && location.path.ends_with(file));
    entry.map_or("", |(.., comment)| comment)
}

/// Turns the regular expression of a step function back into the Cucumber expression that it was
/// compiled from. For example, `^the ([^\s]+) probe fails$` becomes `the {word} probe fails`.
///
/// Each literal below is the text that Cucumber generates for one parameter type.
fn expression_of_pattern(pattern: &str) -> String {
    let mut text = pattern.trim_start_matches('^').trim_end_matches('$').to_owned();

    // A `{string}` has one group for double quotes and one for single quotes. Their names contain
    // the number of the parameter, so each number is tried.
    for parameter in 0..MAX_PARAMETERS {
        let string = format!(
            r#"(?:"(?P<__{parameter}_0>[^"\\]*(?:\\.[^"\\]*)*)"|'(?P<__{parameter}_1>[^'\\]*(?:\\.[^'\\]*)*)')"#
        );
        text = text.replace(&string, "{string}");
    }

    // Restore the parameter types that this crate adds, such as `{victim}`.
    for (name, pattern) in PARAMETER_PATTERNS.iter() {
        text = text.replace(&format!("({pattern})"), &format!("{{{name}}}"));
    }

    // Restore the remaining parameter types of Cucumber.
    let float = r"([+-]?(?:inf|NaN|(?:\d+|\d+\.\d*|\d*\.\d+)(?:[eE][+-]?\d+)?))";
    for (pattern, name) in [
        (r"((?:-?\d+)|(?:\d+))", "{int}"),
        (float, "{float}"),
        (r"([^\s]+)", "{word}"),
        ("(.*)", "{}"),
    ] {
        text = text.replace(pattern, name);
    }
    // Cucumber also escapes each hyphen of the plain text.
    text.replace(r"\-", "-")
}

/// Returns the table below a step, with its header first. Fails unless all rows are equally long.
pub fn table_rows(step: &gherkin::Step) -> StepResult<Vec<Vec<String>>> {
    let table = step.table.as_ref().ok_or_else(|| Failure::broken("this step needs a table"))?;
    match table.rows.iter().find(|row| row.len() != table.rows[0].len()) {
        Some(row) => Err(Failure::broken(format!(
            "a row of the table has another number of cells than its header: {}",
            row.join(" | ")
        ))),
        None => Ok(table.rows.clone()),
    }
}

/// Begins a fix that is safe for existing data.
const SAFE_FIX_MARK: &str = " Fix";
/// Begins a fix whose rollout can lose data.
const UNSAFE_FIX_MARK: &str = " Unsafe fix";

/// One `Fix` line in the doc comment of a step.
#[derive(Clone, Debug)]
pub struct ConditionalFix {
    /// The fix applies only if all of these conditions hold. An example is `with Sentinels`.
    pub conditions: Vec<String>,
    pub fix: Fix,
}

/// Splits the doc comment of a step, joined into one line, into its explanation and the fixes after
/// it.
///
/// A fix begins with `Fix` or `Unsafe fix`, followed by optional conditions and a colon. For
/// example, `Checks the probe. Fix with Sentinels: Add one.` has one fix, with the condition
/// `with Sentinels`.
pub fn split_doc_comment(comment: &str) -> (&str, Vec<ConditionalFix>) {
    // Cut one fix after the other off the end. What remains is the explanation.
    let mut explanation = comment;
    let mut fixes = Vec::new();
    while let Some((start, mark)) = last_fix_mark(explanation) {
        let after_mark = &explanation[start + mark.len()..];
        let Some((conditions, text)) = after_mark.split_once(": ") else { break };

        let conditions = conditions
            .split(',')
            .map(str::trim)
            .filter(|condition| !condition.is_empty())
            .map(str::to_owned)
            .collect();
        let is_safe_for_existing_data = mark == SAFE_FIX_MARK;
        let fix = Fix::advice(text.to_owned(), is_safe_for_existing_data);
        fixes.insert(0, ConditionalFix { conditions, fix });
        explanation = &explanation[..start];
    }
    (explanation, fixes)
}

/// Returns the offset and the mark of the last fix in the text.
fn last_fix_mark(text: &str) -> Option<(usize, &'static str)> {
    [SAFE_FIX_MARK, UNSAFE_FIX_MARK]
        .into_iter()
        .filter_map(|mark| Some((text.rfind(mark)?, mark)))
        .max()
}
