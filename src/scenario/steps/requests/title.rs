//! Makes the title of a failed check: what was asked, what came back, and what was expected.
//!
//! [`Failure::titled`] ignores a text that cannot stand as a title, for example one that is too
//! long. So the functions here offer several titles, the most exact one last.

use super::{
    answer::{Answer, Kind, Status, shown},
    part::Seen,
};
use crate::{
    base::redact::{
        Redactor,
        names::{ANY, mentions},
    },
    scenario::steps::{
        Failure,
        words::{Check, Comparison, Part, Subject, Value},
    },
};

/// The maximum number of characters of a quoted value. A longer one would hide the rest of the
/// title.
const LONGEST_VALUE: usize = 32;
/// The kinds of objects whose text a message may quote.
pub(super) const WITHOUT_SECRETS: [&str; 4] =
    ["NetworkPolicy", "PersistentVolumeClaim", "PodDisruptionBudget", "Service"];

/// Gives the failure of a check the most exact title that fits.
pub(super) fn of_check(
    mut failure: Failure,
    check: &Check,
    answer: &Answer,
    seen: Option<&Seen>,
    redactor: &Redactor,
) -> Failure {
    if let Kind::Missing(_) = answer.origin.kind {
        return failure
            .titled(&format!("the {} is missing", short_name(answer)))
            .titled(&format!("there is no {}", answer.origin.title));
    }
    if check.comparison.is_about_status() {
        return of_status(failure, answer, &wanted(check));
    }

    let actual_value = seen.and_then(|seen| quotable_value(answer, seen, redactor));
    // The value says more than the full name, so the titles with a value come last.
    for value in [None, actual_value.as_deref()] {
        let difference = describe_difference(check, seen.is_some(), value);
        for name in [format!("the {}", short_name(answer)), full_name(answer)] {
            let subject = describe_part(&check.looks_at(), &answer.origin.kind, &name);
            failure = failure.titled(&format!("{subject} {difference}"));
        }
    }
    failure
}

/// Gives a title to the failure of a request that ended in another way than `expected`.
pub(super) fn of_status(failure: Failure, answer: &Answer, expected: &str) -> Failure {
    let ending = match answer.status {
        Status::Http(status) => format!("returns status {status}"),
        Status::Exit(code) => format!("exits with {code}"),
        Status::Result if expected == "a success" => "is declined".to_owned(),
        Status::Result => "succeeds".to_owned(),
        Status::Error(_) | Status::PrintedError(_) => match error_code(answer) {
            Some(code) => format!("fails with {code}"),
            None => "fails".to_owned(),
        },
        Status::NoAnswer | Status::NotSent => "gets no answer".to_owned(),
    };

    let name = full_name(answer);
    failure
        .titled(&format!("the {} {ending}", short_name(answer)))
        .titled(&format!("{name} {ending}"))
        .titled(&format!("{name} {ending}, expected {expected}"))
}

/// Returns the code with which an error of Redis begins, such as `NOAUTH`.
fn error_code(answer: &Answer) -> Option<&str> {
    let word = answer.text.split_whitespace().next()?;
    word.chars().all(|letter| letter.is_ascii_uppercase()).then_some(word)
}

fn full_name(answer: &Answer) -> String {
    match &answer.origin.kind {
        Kind::Command(command) => format!("`{command}`"),
        _ => answer.origin.title.clone(),
    }
}

/// Returns a name for the request, for when its full name is too long or has a path.
fn short_name(answer: &Answer) -> String {
    match &answer.origin.kind {
        Kind::Command(command) => format!("command {}", command.name()),
        Kind::Object(object) => object.kind().to_owned(),
        Kind::Script(_) => "command".to_owned(),
        Kind::Setting(name) => format!("setting {name}"),
        Kind::Log => "log".to_owned(),
        Kind::File(_) | Kind::Missing(_) => "file".to_owned(),
        Kind::Other | Kind::Number => "request".to_owned(),
    }
}

/// Names the part that the check compares, such as `the length of the answer to NAME`.
fn describe_part(part: &Part, kind: &Kind, name: &str) -> String {
    let is_request = matches!(kind, Kind::Command(_) | Kind::Script(_) | Kind::Other);
    let whole = if is_request { format!("the answer to {name}") } else { name.to_owned() };
    match part {
        Part::Whole => whole,
        Part::Field(field) if is_request => format!("{} in {whole}", field_name(field)),
        Part::Field(field) => format!("{} of {whole}", field_name(field)),
        Part::Header(header) => format!("the header {header} of {name}"),
        Part::Duration => format!("the duration of {name}"),
        Part::Length => format!("the length of {whole}"),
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
    names[names.len().saturating_sub(2)..].join(".").replace("~1", "/")
}

/// Returns the value as a title may quote it, or `None` if it is long or may be a secret.
fn quotable_value(answer: &Answer, seen: &Seen, redactor: &Redactor) -> Option<String> {
    let kind = &answer.origin.kind;
    let is_secret = kind.document().is_some_and(|object| object.kind() == "Secret")
        || mentions(&seen.name, ANY);
    let is_harmless_object =
        kind.document().is_some_and(|object| WITHOUT_SECRETS.contains(&object.kind()));
    let may_contain_secret = seen.value.has_parts() && !is_harmless_object;
    if is_secret || may_contain_secret || matches!(kind, Kind::File(_) | Kind::Log) {
        return None;
    }

    let text = shown(&seen.value.text, redactor);
    if text.chars().count() > LONGEST_VALUE {
        return None;
    }
    if matches!(kind, Kind::Setting(_)) {
        return Some(format!("{:?}", redactor.text(&answer.text)));
    }
    Some(text)
}

/// Returns the second half of a title, such as `is 3, expected at most 2`. `value` is the actual
/// value, if the title may quote it.
fn describe_difference(check: &Check, is_present: bool, value: Option<&str>) -> String {
    match (&check.comparison, value) {
        (Comparison::Absent, None) => "exists, expected none".to_owned(),
        (Comparison::Absent, Some(value)) => format!("is {value}, expected none"),
        (Comparison::Present, _) => "is missing".to_owned(),
        _ if !is_present => format!("is missing, expected {}", wanted(check)),
        (Comparison::Contains(text), _) => format!("lacks \"{text}\""),
        (Comparison::Lacks(text), _) => format!("contains \"{text}\""),
        (Comparison::Matches(pattern), _) => format!("does not match \"{pattern}\""),
        (Comparison::IsNot(unwanted), _) => format!("is {unwanted}, expected anything else"),
        (Comparison::HasAt(wanted, _), None) => format!("is not {wanted}"),
        (Comparison::HasAt(wanted, _), Some(value)) => format!("is {value}, expected {wanted}"),
        (_, None) => format!("is not {}", wanted(check)),
        (_, Some(value)) => format!("is {value}, expected {}", wanted(check)),
    }
}

/// Describes the expectation of a check without its field, such as `at most 2`.
pub(super) fn wanted(check: &Check) -> String {
    let is_reading = matches!(check.subject, Subject::Reading(_));
    let noun = if is_reading || check.part != Part::Whole { "a text" } else { "an answer" };
    match &check.comparison {
        Comparison::Is(value) => value.to_string(),
        Comparison::IsNot(value) => format!("anything but {value}"),
        Comparison::Contains(text) => format!("{noun} with \"{text}\""),
        Comparison::Lacks(text) => format!("{noun} without \"{text}\""),
        Comparison::Matches(pattern) => format!("{noun} that matches \"{pattern}\""),
        Comparison::Range(Some(low), Some(high)) => format!("{low} to {high}"),
        Comparison::Range(Some(low), None) => format!("at least {low}"),
        Comparison::Range(None, high) => {
            format!("at most {}", high.as_ref().map(Value::to_string).unwrap_or_default())
        }
        Comparison::Present => "it to be present".into(),
        Comparison::Absent => "it to be absent".into(),
        Comparison::HasAt(value, _) if is_reading => value.to_string(),
        Comparison::HasAt(value, pointer) => format!("JSON with {} at {pointer}", value.text),
        Comparison::Success => "a success".into(),
        Comparison::Error(text) if text.is_empty() => "an error".into(),
        Comparison::Error(text) => format!("the error \"{text}\""),
        Comparison::Status(code) => format!("status {code}"),
        Comparison::NoAnswer => "no answer".into(),
    }
}
