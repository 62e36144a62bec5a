//! Writes the message of a failed check: the actual value, the expected value, and the fix.

use super::{
    answer::{Answer, ErrorOrigin, Kind, Origin, Status, shown},
    correction,
    part::Seen,
    title::{self, WITHOUT_SECRETS, wanted},
};
use crate::{
    base::redact::Redactor,
    scenario::steps::{
        Failure,
        words::{Check, Comparison, Part, Reading, Subject},
    },
};

/// Builds the failure for an answer that had to be a success. Wrong arguments are a mistake in the
/// step, so they make it inconclusive.
pub(super) fn unexpected_error(answer: &Answer, redactor: &Redactor) -> Failure {
    let description = answer.describe(redactor);
    if answer.status == Status::Error(ErrorOrigin::Syntax) {
        return Failure::broken(format!("{description}; correct the command"));
    }

    let failure = Failure::violated(format!("{description}; expected a success"));
    title::of_status(failure, answer, "a success").standing_at(answer.origin.place.clone())
}

/// Describes the value that the check has compared. `seen` is `None` if the answer lacks the part
/// that the check is about.
pub(super) fn said(
    check: &Check,
    answer: &Answer,
    seen: Option<&Seen>,
    redactor: &Redactor,
) -> String {
    let value = seen.map(|seen| shown(&seen.value.text, redactor));
    let value = value.as_deref();

    describe_by_kind(check, answer, value, redactor)
        .or_else(|| describe_file_or_object(check, &answer.origin, value))
        .unwrap_or_else(|| describe_part(check, answer, value, redactor))
}

/// Describes a Secret, a field of a document, a setting, a count, or something that is missing.
/// Returns `None` for anything else.
fn describe_by_kind(
    check: &Check,
    answer: &Answer,
    value: Option<&str>,
    redactor: &Redactor,
) -> Option<String> {
    let Origin { title, kind, .. } = &answer.origin;
    let is_secret = kind.document().is_some_and(|object| object.kind() == "Secret");
    if is_secret && value.is_some() {
        return Some(format!("{title} has another value"));
    }

    let description = match (kind, check.looks_at()) {
        (Kind::Object(_), Part::Field(name)) if value.is_none() => format!(
            "{title} has nothing at {name} (the step reads the files, without the defaults of \
             Kubernetes)"
        ),
        (Kind::Object(_) | Kind::File(Some(_)), Part::Field(name)) => {
            format!("{title} has {} at {name}", value.unwrap_or("nothing"))
        }
        (Kind::Setting(name), Part::Whole) if value.is_none() => {
            format!("Redis knows no setting {name}")
        }
        (Kind::Setting(_), Part::Whole) => format!("{title} is {:?}", redactor.text(&answer.text)),
        (Kind::Number, _) => format!("{title} is {}", answer.text),
        (Kind::Missing(_), _) => format!("there is no {title}"),
        _ => return None,
    };
    Some(description)
}

/// Describes a whole file or object, or a field that a file lacks. Returns `None` for anything
/// else.
fn describe_file_or_object(check: &Check, origin: &Origin, value: Option<&str>) -> Option<String> {
    let title = &origin.title;
    let reads_files =
        matches!(check.subject, Subject::Reading(Reading::File(_) | Reading::Object(_)));

    let description = match (&origin.kind, check.looks_at(), value) {
        (_, Part::Whole, _) if reads_files && check.is_about_existence() => {
            format!("{title} exists")
        }
        (Kind::Object(object), Part::Whole, Some(text))
            if WITHOUT_SECRETS.contains(&object.kind()) =>
        {
            format!("{title} does not fit: it is compared as {text}")
        }
        // A file may hold secrets that cannot be recognized by their names.
        (_, Part::Whole, _) if reads_files => {
            format!("{title} does not fit (its text is not shown, as it may hold secrets)")
        }
        (_, Part::Field(name), None) if reads_files => format!("{title} has no {name}"),
        _ => return None,
    };
    Some(description)
}

/// Describes the part of the answer that the step names, or else the whole answer.
fn describe_part(
    check: &Check,
    answer: &Answer,
    value: Option<&str>,
    redactor: &Redactor,
) -> String {
    let part = match check.looks_at() {
        Part::Field(name) if value.is_some() && check.part != Part::Whole => name,
        Part::Header(name) => format!("the header {name}"),
        Part::Duration => "its duration".into(),
        Part::Length if value.is_some() => "its length".into(),
        Part::Whole | Part::Field(_) | Part::Length => return answer.describe(redactor),
    };
    format!("{}, and {part} is {}", answer.head(), value.unwrap_or("absent"))
}

/// Describes the value that the check expects.
pub(super) fn expected(check: &Check) -> String {
    match &check.part {
        Part::Field(name) if !matches!(check.subject, Subject::Reading(_)) => {
            format!("{} in the field {name}", wanted(check))
        }
        _ => wanted(check),
    }
}

/// Builds a violation with this text. It points to the line to edit, and suggests the edit if that
/// follows from the check.
pub(super) fn violation(
    check: &Check,
    origin: &Origin,
    seen: Option<&Seen>,
    text: &str,
) -> Failure {
    let edit = correction::of(check, &origin.kind, seen);
    let failure = Failure::violated(text).corrected_by(edit);
    let place = origin.place.clone();

    match (&origin.kind, check.looks_at(), &check.comparison) {
        (Kind::Missing(None), ..) => {
            failure.standing_at(place).fixed_by(format!("Add the {}.", origin.title))
        }
        (Kind::Object(object) | Kind::File(Some(object)), Part::Field(name), _) => {
            let pointer = if name.starts_with('/') { name } else { format!("/{name}") };
            failure.pointing_to(Some(object.place_of(&pointer)))
        }
        (Kind::Setting(_), ..) | (Kind::Object(_) | Kind::File(Some(_)), _, Comparison::Absent) => {
            failure.pointing_to(place)
        }
        _ => failure.standing_at(place),
    }
}
