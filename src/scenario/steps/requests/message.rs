//! Says what a check saw, what it expected, and what to change.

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

/// The failure for an answer that had to be a success. Wrong arguments are a mistake of the step.
pub(super) fn unexpected_error(answer: &Answer, redactor: &Redactor) -> Failure {
    if answer.status == Status::Error(ErrorOrigin::Syntax) {
        return Failure::broken(format!("{}; correct the command", answer.describe(redactor)));
    }
    let failure = Failure::violated(format!("{}; expected a success", answer.describe(redactor)));
    title::of_status(failure, answer, "a success").standing_at(answer.origin.place.clone())
}

/// What was seen, for a message.
pub(super) fn said(
    check: &Check,
    answer: &Answer,
    seen: Option<&Seen>,
    redactor: &Redactor,
) -> String {
    let (title, text) = (&answer.origin.title, seen.map(|seen| shown(&seen.value.text, redactor)));
    let is_of_files =
        matches!(check.subject, Subject::Reading(Reading::File(_) | Reading::Object(_)));
    let part = match (&answer.origin.kind, check.looks_at(), &text) {
        (Kind::Object(object) | Kind::File(Some(object)), _, Some(_))
            if object.kind() == "Secret" =>
        {
            return format!("{title} has another value");
        }
        (Kind::Object(_), Part::Field(name), None) => {
            return format!(
                "{title} has nothing at {name} (the step reads the files, without the defaults of \
                 Kubernetes)"
            );
        }
        (Kind::Object(_) | Kind::File(Some(_)), Part::Field(name), _) => {
            return format!("{title} has {} at {name}", text.as_deref().unwrap_or("nothing"));
        }
        (Kind::Setting(name), Part::Whole, None) => {
            return format!("Redis knows no setting {name}");
        }
        (Kind::Setting(_), Part::Whole, _) => {
            return format!("{title} is {:?}", redactor.text(&answer.text));
        }
        (Kind::Number, ..) => return format!("{title} is {}", answer.text),
        (Kind::Missing(_), ..) => return format!("there is no {title}"),
        (_, Part::Whole, _) if is_of_files && check.is_about_existence() => {
            return format!("{title} exists");
        }
        (Kind::Object(object), Part::Whole, Some(text))
            if WITHOUT_SECRETS.contains(&object.kind()) =>
        {
            return format!("{title} does not fit: it is compared as {text}");
        }
        // A file may hold secrets that no name gives away.
        (_, Part::Whole, _) if is_of_files => {
            return format!("{title} does not fit (its text is not shown, as it may hold secrets)");
        }
        (_, Part::Field(name), None) if is_of_files => return format!("{title} has no {name}"),
        (_, Part::Whole, _) | (_, Part::Field(_) | Part::Length, None) => {
            return answer.describe(redactor);
        }
        (_, Part::Field(_), _) if check.part == Part::Whole => return answer.describe(redactor),
        (_, Part::Field(name), _) => name,
        (_, Part::Header(name), _) => format!("the header {name}"),
        (_, Part::Duration, _) => "its duration".into(),
        (_, Part::Length, _) => "its length".into(),
    };
    format!("{}, and {part} is {}", answer.head(), text.as_deref().unwrap_or("absent"))
}

pub(super) fn expected(check: &Check) -> String {
    match &check.part {
        Part::Field(name) if !matches!(check.subject, Subject::Reading(_)) => {
            format!("{} in the field {name}", wanted(check))
        }
        _ => wanted(check),
    }
}

/// The failure with the line to edit, and with the edit where that follows from the check.
pub(super) fn violation(
    check: &Check,
    origin: &Origin,
    seen: Option<&Seen>,
    text: &str,
) -> Failure {
    let failure = Failure::violated(text).corrected_by(correction::of(check, &origin.kind, seen));
    match (&origin.kind, check.looks_at(), &check.comparison) {
        (Kind::Missing(None), ..) => {
            failure.standing_at(origin.place.clone()).fixed_by(format!("Add the {}.", origin.title))
        }
        (Kind::Object(object) | Kind::File(Some(object)), Part::Field(name), _) => failure
            .pointing_to(Some(object.place_of(&if name.starts_with('/') {
                name
            } else {
                format!("/{name}")
            }))),
        (Kind::Setting(_), ..) | (Kind::Object(_) | Kind::File(Some(_)), _, Comparison::Absent) => {
            failure.pointing_to(origin.place.clone())
        }
        _ => failure.standing_at(origin.place.clone()),
    }
}
