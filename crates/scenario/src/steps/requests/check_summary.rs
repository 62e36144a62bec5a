//! Summarizes, in one short line, the values that a passed check has compared.
//!
//! The report shows the line, so that a reader can recognize a check that passed on an empty
//! answer. Values that may be secret are shown only by their size.

use super::{
    answer::{AnswerKind, RequestAnswer},
    part::SelectedValue,
    typed::Shape,
};
use crate::steps::{
    World,
    words::{AnswerPart, CheckComparison, StepCheck},
};
use redis_conformance_base::redact::{
    Redactor,
    names::{ALL_SECRET_KINDS, mentions},
};

/// The maximum number of characters that are shown of one value.
const MAX_VALUE_CHARACTERS: usize = 100;
/// The maximum number of different values that are shown for one check.
const MAX_DISTINCT_VALUES: usize = 3;
/// The maximum number of summaries for one step. A step in Rust may run any number of checks.
const MAX_SUMMARIES: usize = 10;

/// Scenario state: the summaries of the current step's checks.
#[derive(Default)]
struct CheckSummaries(Vec<String>);

/// Stores the summary of one check.
pub(in crate::steps) fn store_summary(world: &mut World, summary: String) {
    world.state.get_mut::<CheckSummaries>().0.push(summary);
}

/// Removes and returns the summaries that were stored since the last call.
pub(crate) fn take_summaries(world: &mut World) -> impl Iterator<Item = String> + use<> {
    let summaries = std::mem::take(&mut world.state.get_mut::<CheckSummaries>().0);
    summaries.into_iter().take(MAX_SUMMARIES)
}

/// Summarizes the compared values, such as `"PONG" (3 times)`. Each answer comes with the value
/// that the check selected from it, if there is one.
pub(super) fn summary<'a>(
    check: &StepCheck,
    compared: impl Iterator<Item = (&'a RequestAnswer, Option<&'a SelectedValue>)>,
    redactor: &Redactor,
) -> String {
    let mut counts_by_text: Vec<(String, usize)> = Vec::new();
    let mut omitted_count = 0;
    for (answer, selected) in compared {
        let text = match selected {
            Some(selected) => describe_value(check, answer, selected),
            None => describe_without_value(check, answer),
        };
        if let Some((_, count)) = counts_by_text.iter_mut().find(|(listed, _)| *listed == text) {
            *count += 1;
        } else if counts_by_text.len() < MAX_DISTINCT_VALUES {
            counts_by_text.push((text, 1));
        } else {
            omitted_count += 1;
        }
    }

    let mut parts = Vec::new();
    for (text, count) in counts_by_text {
        let text = to_short_line(&text, redactor);
        parts.push(if count == 1 { text } else { format!("{text} ({count} times)") });
    }
    if omitted_count > 0 {
        parts.push(format!("and {omitted_count} more"));
    }
    parts.join("; ")
}

/// Puts a text on one line and shortens it. Passwords are redacted first, because the cut could
/// split one.
pub(in crate::steps) fn to_short_line(text: &str, redactor: &Redactor) -> String {
    redactor.learn_from_output(text.as_bytes());
    let line = redactor.text(text).replace(char::is_control, " ");
    let cut = line.char_indices().nth(MAX_VALUE_CHARACTERS);
    match cut {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

/// Describes an answer from which the check has selected no value.
fn describe_without_value(check: &StepCheck, answer: &RequestAnswer) -> String {
    if matches!(answer.source.kind, AnswerKind::Missing(_)) {
        return format!("no {}", answer.source.title);
    }
    match (&check.part, answer.status.code()) {
        (AnswerPart::Header(_), _) => format!("no such header among {}", answer.headers.len()),
        (AnswerPart::Field(_), _) => {
            format!("no such field in {}", describe_size(&answer.value.shape, &answer.text))
        }
        (_, Some(code)) => format!("status {code}"),
        (_, None) => format!("\"{}\"", answer.text),
    }
}

/// Describes a compared value: a short one by its text, and a collection or a text of several lines
/// with its size in front.
fn describe_value(check: &StepCheck, answer: &RequestAnswer, selected: &SelectedValue) -> String {
    let shape = &selected.value.shape;
    let text = &selected.value.text;
    let size = describe_size(shape, text);
    if must_hide_value(check, &answer.source.kind, selected) {
        return size;
    }

    let has_several_lines = text.contains('\n');
    match (shape, &check.comparison) {
        (Shape::Nothing | Shape::Flag | Shape::Number, _) => text.clone(),
        (Shape::Text, CheckComparison::Contains(expected)) if has_several_lines => {
            let line = text.lines().find(|line| line.contains(expected)).unwrap_or(expected);
            format!("{size}, with \"{line}\"")
        }
        (Shape::Text, _) if !has_several_lines => format!("\"{text}\""),
        _ if text.is_empty() => size,
        _ => format!("{size}: {text}"),
    }
}

/// Whether the value may be a secret.
fn must_hide_value(check: &StepCheck, kind: &AnswerKind, selected: &SelectedValue) -> bool {
    if kind.document().is_some_and(|object| object.kind() == "Secret") {
        return true;
    }

    // Files, objects and headers may hold secrets that no field name gives away. After `is "abc"`
    // or a range, the step itself already tells the value, so it may be shown. After `contains` or
    // `is present`, showing it would reveal more than the step does.
    let step_tells_value = matches!(
        check.comparison,
        CheckComparison::Is(_) | CheckComparison::HasAt(..) | CheckComparison::Range(..)
    );
    let source_may_hold_secret = match kind {
        AnswerKind::File(_) => true,
        AnswerKind::Object(_) => selected.value.has_parts(),
        _ => false,
    };
    let is_header = matches!(check.part, AnswerPart::Header(_));
    let may_be_secret =
        mentions(&selected.name, ALL_SECRET_KINDS) || source_may_hold_secret || is_header;
    may_be_secret && !step_tells_value
}

/// Returns a text such as `3 items` or `1 line`.
fn describe_size(shape: &Shape, text: &str) -> String {
    let (count, noun) = match shape {
        Shape::List(items) | Shape::Set(items) => (items.len(), "item"),
        Shape::Map(fields) => (fields.len(), "field"),
        _ if text.contains('\n') => (text.lines().count(), "line"),
        _ => (text.chars().count(), "character"),
    };
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
