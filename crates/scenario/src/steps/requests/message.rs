//! Writes the message of a failed check: the actual value, the expected value, and the fix.

use super::{
    answer::{
        AnswerKind, AnswerSource, AnswerStatus, ErrorOrigin, RequestAnswer, excerpt_for_message,
    },
    correction,
    part::SelectedValue,
    title::{self, KINDS_WITHOUT_SECRETS, describe_expectation},
};
use crate::steps::{
    Failure,
    words::{AnswerPart, CheckComparison, CheckSubject, Reading, StepCheck},
};
use redis_conformance_base::redact::Redactor;

/// Builds the failure for an answer that had to be a success. Wrong arguments are a mistake in the
/// step, so they make it inconclusive.
pub(super) fn unexpected_error(answer: &RequestAnswer, redactor: &Redactor) -> Failure {
    let description = answer.describe(redactor);
    if answer.status == AnswerStatus::Error(ErrorOrigin::Syntax) {
        return Failure::broken(format!("{description}; correct the command"));
    }

    let failure = Failure::violated(format!("{description}; expected a success"));
    title::add_for_status(failure, answer, "a success").standing_at(answer.source.place.clone())
}

/// Describes the value that the check has compared. `actual` is `None` if the answer lacks the part
/// that the check is about.
pub(super) fn describe_actual(
    check: &StepCheck,
    answer: &RequestAnswer,
    actual: Option<&SelectedValue>,
    redactor: &Redactor,
) -> String {
    let actual_text = actual.map(|actual| excerpt_for_message(&actual.value.text, redactor));
    let actual_text = actual_text.as_deref();

    // Some kinds of answer have a wording of their own. The last function covers all others.
    describe_special_kind(check, answer, actual_text, redactor)
        .or_else(|| describe_file_or_object(check, &answer.source, actual_text))
        .unwrap_or_else(|| describe_part(check, answer, actual_text, redactor))
}

/// Describes a Secret, a field of an object or of a YAML or JSON file, a setting, a count, or
/// something that is missing. Returns `None` for anything else.
///
/// Here and below, `actual_text` is the compared value, redacted and shortened. It is `None` if the
/// answer lacks the part that the check is about.
fn describe_special_kind(
    check: &StepCheck,
    answer: &RequestAnswer,
    actual_text: Option<&str>,
    redactor: &Redactor,
) -> Option<String> {
    let AnswerSource { title, kind, .. } = &answer.source;
    // The value of a Secret is never shown.
    let is_secret = kind.document().is_some_and(|object| object.kind() == "Secret");
    if is_secret && actual_text.is_some() {
        return Some(format!("{title} has another value"));
    }

    let description = match (kind, check.compared_part()) {
        (AnswerKind::Object(_), AnswerPart::Field(name)) if actual_text.is_none() => format!(
            "{title} has nothing at {name} (the step reads the files, without the defaults of \
             Kubernetes)"
        ),
        // `File(Some(_))` is a file that could be parsed as YAML or JSON.
        (AnswerKind::Object(_) | AnswerKind::File(Some(_)), AnswerPart::Field(name)) => {
            format!("{title} has {} at {name}", actual_text.unwrap_or("nothing"))
        }
        (AnswerKind::Setting(name), AnswerPart::Whole) if actual_text.is_none() => {
            format!("Redis knows no setting {name}")
        }
        (AnswerKind::Setting(_), AnswerPart::Whole) => {
            format!("{title} is {:?}", redactor.text(&answer.text))
        }
        (AnswerKind::Number, _) => format!("{title} is {}", answer.text),
        (AnswerKind::Missing(_), _) => format!("there is no {title}"),
        _ => return None,
    };
    Some(description)
}

/// Describes a whole file or object, or a field that a file lacks. Returns `None` for anything
/// else.
fn describe_file_or_object(
    check: &StepCheck,
    source: &AnswerSource,
    actual_text: Option<&str>,
) -> Option<String> {
    let title = &source.title;
    let reads_files =
        matches!(check.subject, CheckSubject::Reading(Reading::File(_) | Reading::Object(_)));

    let description = match (&source.kind, check.compared_part(), actual_text) {
        (_, AnswerPart::Whole, _) if reads_files && check.is_about_existence() => {
            format!("{title} exists")
        }
        (AnswerKind::Object(object), AnswerPart::Whole, Some(text))
            if KINDS_WITHOUT_SECRETS.contains(&object.kind()) =>
        {
            format!("{title} does not fit: it is compared as {text}")
        }
        // A file may hold secrets that cannot be recognized by their names.
        (_, AnswerPart::Whole, _) if reads_files => {
            format!("{title} does not fit (its text is not shown, as it may hold secrets)")
        }
        (_, AnswerPart::Field(name), None) if reads_files => format!("{title} has no {name}"),
        _ => return None,
    };
    Some(description)
}

/// Describes the part of the answer that the step names, or else the whole answer.
fn describe_part(
    check: &StepCheck,
    answer: &RequestAnswer,
    actual_text: Option<&str>,
    redactor: &Redactor,
) -> String {
    // `the field "a" of the answer is …` names a part, and so the message names it too.
    // `the answer has "x" at "/a"` compares a field as well, but its message shows the whole
    // answer.
    let step_names_part = check.part != AnswerPart::Whole;
    let part = match check.compared_part() {
        AnswerPart::Field(name) if actual_text.is_some() && step_names_part => name,
        AnswerPart::Header(name) => format!("the header {name}"),
        AnswerPart::Duration => "its duration".into(),
        AnswerPart::Length if actual_text.is_some() => "its length".into(),
        AnswerPart::Whole | AnswerPart::Field(_) | AnswerPart::Length => {
            return answer.describe(redactor);
        }
    };
    format!("{}, and {part} is {}", answer.headline(), actual_text.unwrap_or("absent"))
}

/// Describes the value that the check expects.
pub(super) fn describe_expected(check: &StepCheck) -> String {
    match &check.part {
        AnswerPart::Field(name) if !matches!(check.subject, CheckSubject::Reading(_)) => {
            format!("{} in the field {name}", describe_expectation(check))
        }
        _ => describe_expectation(check),
    }
}

/// Builds a violation with this text. It points to the line to edit, and suggests the edit if that
/// follows from the check.
pub(super) fn violation(
    check: &StepCheck,
    source: &AnswerSource,
    actual: Option<&SelectedValue>,
    text: &str,
) -> Failure {
    let edit = correction::for_failed_check(check, &source.kind, actual);
    let failure = Failure::violated(text).corrected_by(edit);
    let place = source.place.clone();

    // If the line to edit is known, `pointing_to` adds it to the message. Otherwise `standing_at`
    // records a related location, and leaves the message as it is.
    match (&source.kind, check.compared_part(), &check.comparison) {
        // An object or a file is missing, and nothing suggests that the step has mistyped its name.
        (AnswerKind::Missing(None), ..) => {
            failure.standing_at(place).fixed_by(format!("Add the {}.", source.title))
        }
        (
            AnswerKind::Object(object) | AnswerKind::File(Some(object)),
            AnswerPart::Field(name),
            _,
        ) => {
            let pointer = if name.starts_with('/') { name } else { format!("/{name}") };
            failure.pointing_to(Some(object.place_of(&pointer)))
        }
        // A setting has a line of its own, and so has an object or a file that should be absent.
        (AnswerKind::Setting(_), ..)
        | (AnswerKind::Object(_) | AnswerKind::File(Some(_)), _, CheckComparison::Absent) => {
            failure.pointing_to(place)
        }
        _ => failure.standing_at(place),
    }
}
