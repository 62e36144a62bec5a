//! Makes the title of a failed check: one line that says what was asked, what came back, and what
//! was expected.
//!
//! [`Failure::titled`] keeps the previous title if the new text is unfit, for example because it is
//! too long or has a file path. So the functions here call it several times, from the most general
//! title to the most exact one. The last title that fits wins.

use super::{
    answer::{AnswerKind, AnswerStatus, RequestAnswer, excerpt_for_message},
    part::SelectedValue,
};
use crate::steps::{
    Failure,
    words::{AnswerPart, CheckComparison, CheckSubject, ExpectedValue, StepCheck},
};
use redis_conformance_base::redact::{
    Redactor,
    names::{ALL_SECRET_KINDS, mentions},
};

/// The maximum number of characters of a quoted value. A longer one would hide the rest of the
/// title.
const MAX_VALUE_CHARS: usize = 32;
/// The kinds of objects that hold no secrets, so that a message may quote their text.
pub(super) const KINDS_WITHOUT_SECRETS: [&str; 4] =
    ["NetworkPolicy", "PersistentVolumeClaim", "PodDisruptionBudget", "Service"];

/// Gives the failure of a check the most exact title that fits. `actual` is the value that the
/// check has compared, or `None` if the answer has no such value.
pub(super) fn add_for_check(
    mut failure: Failure,
    check: &StepCheck,
    answer: &RequestAnswer,
    actual: Option<&SelectedValue>,
    redactor: &Redactor,
) -> Failure {
    if let AnswerKind::Missing(_) = answer.source.kind {
        return failure
            .titled(&format!("the {} is missing", short_name(answer)))
            .titled(&format!("there is no {}", answer.source.title));
    }
    if check.comparison.is_about_status() {
        return add_for_status(failure, answer, &describe_expectation(check));
    }

    let quoted_value = actual.and_then(|actual| quotable_value(answer, actual, redactor));
    let is_present = actual.is_some();

    // Four titles are tried: without and with the value, each with the short and the full name.
    // The value says more than the full name, so the titles with a value come last.
    for value in [None, quoted_value.as_deref()] {
        let difference = describe_difference(check, is_present, value);
        for name in [format!("the {}", short_name(answer)), full_name(answer)] {
            let subject = describe_part(&check.compared_part(), &answer.source.kind, &name);
            failure = failure.titled(&format!("{subject} {difference}"));
        }
    }
    failure
}

/// Gives a title to the failure of a request that ended in another way than `expected`.
pub(super) fn add_for_status(failure: Failure, answer: &RequestAnswer, expected: &str) -> Failure {
    let outcome = match answer.status {
        AnswerStatus::Http(status) => format!("returns status {status}"),
        AnswerStatus::Exit(code) => format!("exits with {code}"),
        // `Result` is a reply that is not an error. If it still fails a check for success, Redis
        // has declined the command, as when `SET … NX` returns nil.
        AnswerStatus::Result if expected == "a success" => "is declined".to_owned(),
        AnswerStatus::Result => "succeeds".to_owned(),
        AnswerStatus::Error(_) | AnswerStatus::PrintedError(_) => match error_code(answer) {
            Some(code) => format!("fails with {code}"),
            None => "fails".to_owned(),
        },
        AnswerStatus::NoAnswer | AnswerStatus::NotSent => "gets no answer".to_owned(),
    };

    let name = full_name(answer);
    failure
        .titled(&format!("the {} {outcome}", short_name(answer)))
        .titled(&format!("{name} {outcome}"))
        .titled(&format!("{name} {outcome}, expected {expected}"))
}

/// Returns the code with which an error of Redis begins, such as `NOAUTH`.
fn error_code(answer: &RequestAnswer) -> Option<&str> {
    let word = answer.text.split_whitespace().next()?;
    word.chars().all(|letter| letter.is_ascii_uppercase()).then_some(word)
}

/// Returns the most exact name of the request: a whole Redis command, or else the title of its
/// answer.
fn full_name(answer: &RequestAnswer) -> String {
    match &answer.source.kind {
        AnswerKind::Command(command) => format!("`{command}`"),
        _ => answer.source.title.clone(),
    }
}

/// Returns a name for the request, for when its full name is too long or has a path.
fn short_name(answer: &RequestAnswer) -> String {
    match &answer.source.kind {
        AnswerKind::Command(command) => format!("command {}", command.name()),
        AnswerKind::Object(object) => object.kind().to_owned(),
        AnswerKind::Script(_) => "command".to_owned(),
        AnswerKind::Setting(name) => format!("setting {name}"),
        AnswerKind::Log => "log".to_owned(),
        AnswerKind::File(_) | AnswerKind::Missing(_) => "file".to_owned(),
        AnswerKind::Other | AnswerKind::Number => "request".to_owned(),
    }
}

/// Names the part that the check compares, such as `the length of the answer to NAME`.
fn describe_part(part: &AnswerPart, kind: &AnswerKind, name: &str) -> String {
    let is_request =
        matches!(kind, AnswerKind::Command(_) | AnswerKind::Script(_) | AnswerKind::Other);
    let whole = if is_request { format!("the answer to {name}") } else { name.to_owned() };
    match part {
        AnswerPart::Whole => whole,
        AnswerPart::Field(field) if is_request => format!("{} in {whole}", field_name(field)),
        AnswerPart::Field(field) => format!("{} of {whole}", field_name(field)),
        AnswerPart::Header(header) => format!("the header {header} of {name}"),
        AnswerPart::Duration => format!("the duration of {name}"),
        AnswerPart::Length => format!("the length of {whole}"),
    }
}

/// Shortens a JSON pointer to its last two names, such as `limits.cpu`. Indexes are left out,
/// unless the pointer has nothing else.
fn field_name(field: &str) -> String {
    let names: Vec<&str> = field
        .split('/')
        .filter(|name| !name.is_empty() && name.parse::<usize>().is_err())
        .collect();
    if names.is_empty() {
        return format!("item {}", field.trim_start_matches('/').replace('/', "."));
    }
    let last_two_names = &names[names.len().saturating_sub(2)..];
    // A JSON pointer writes `~1` for a slash within a name.
    last_two_names.join(".").replace("~1", "/")
}

/// Returns the value as a title may quote it, or `None` if it is long or may be a secret.
fn quotable_value(
    answer: &RequestAnswer,
    actual: &SelectedValue,
    redactor: &Redactor,
) -> Option<String> {
    let kind = &answer.source.kind;
    let is_secret = kind.document().is_some_and(|object| object.kind() == "Secret")
        || mentions(&actual.name, ALL_SECRET_KINDS);
    // A list or a map may have a password anywhere inside, whatever its own name is.
    let is_harmless_object =
        kind.document().is_some_and(|object| KINDS_WITHOUT_SECRETS.contains(&object.kind()));
    let may_contain_secret = actual.value.has_parts() && !is_harmless_object;
    if is_secret || may_contain_secret || matches!(kind, AnswerKind::File(_) | AnswerKind::Log) {
        return None;
    }

    let text = excerpt_for_message(&actual.value.text, redactor);
    if text.chars().count() > MAX_VALUE_CHARS {
        return None;
    }
    // A setting is shown in quotation marks, with the text that Redis has reported.
    if matches!(kind, AnswerKind::Setting(_)) {
        return Some(format!("{:?}", redactor.text(&answer.text)));
    }
    Some(text)
}

/// Returns the second half of a title, such as `is 3, expected at most 2`. `is_present` says
/// whether the answer has the compared part at all. `value` is the actual value, if the title may
/// quote it.
fn describe_difference(check: &StepCheck, is_present: bool, value: Option<&str>) -> String {
    match (&check.comparison, value) {
        (CheckComparison::Absent, None) => "exists, expected none".to_owned(),
        (CheckComparison::Absent, Some(value)) => format!("is {value}, expected none"),
        (CheckComparison::Present, _) => "is missing".to_owned(),
        _ if !is_present => format!("is missing, expected {}", describe_expectation(check)),
        (CheckComparison::Contains(text), _) => format!("lacks \"{text}\""),
        (CheckComparison::Lacks(text), _) => format!("contains \"{text}\""),
        (CheckComparison::Matches(pattern), _) => format!("does not match \"{pattern}\""),
        (CheckComparison::IsNot(unwanted), _) => format!("is {unwanted}, expected anything else"),
        (CheckComparison::HasAt(expected, _), None) => format!("is not {expected}"),
        (CheckComparison::HasAt(expected, _), Some(value)) => {
            format!("is {value}, expected {expected}")
        }
        (_, None) => format!("is not {}", describe_expectation(check)),
        (_, Some(value)) => format!("is {value}, expected {}", describe_expectation(check)),
    }
}

/// Describes the expectation of a check without its field, such as `at most 2`.
pub(super) fn describe_expectation(check: &StepCheck) -> String {
    // A reading is something that the step looks up itself, such as a setting, a log or a file, as
    // opposed to the answer to an earlier request.
    let is_reading = matches!(check.subject, CheckSubject::Reading(_));
    let noun = if is_reading || check.part != AnswerPart::Whole { "a text" } else { "an answer" };
    match &check.comparison {
        CheckComparison::Is(value) => value.to_string(),
        CheckComparison::IsNot(value) => format!("anything but {value}"),
        CheckComparison::Contains(text) => format!("{noun} with \"{text}\""),
        CheckComparison::Lacks(text) => format!("{noun} without \"{text}\""),
        CheckComparison::Matches(pattern) => format!("{noun} that matches \"{pattern}\""),
        CheckComparison::Range(Some(low), Some(high)) => format!("{low} to {high}"),
        CheckComparison::Range(Some(low), None) => format!("at least {low}"),
        CheckComparison::Range(None, high) => {
            format!("at most {}", high.as_ref().map_or_default(ExpectedValue::to_string))
        }
        CheckComparison::Present => "it to be present".into(),
        CheckComparison::Absent => "it to be absent".into(),
        CheckComparison::HasAt(value, _) if is_reading => value.to_string(),
        CheckComparison::HasAt(value, pointer) => format!("JSON with {} at {pointer}", value.text),
        CheckComparison::Success => "a success".into(),
        CheckComparison::Error(text) if text.is_empty() => "an error".into(),
        CheckComparison::Error(text) => format!("the error \"{text}\""),
        CheckComparison::Status(code) => format!("status {code}"),
        CheckComparison::NoAnswer => "no answer".into(),
    }
}
