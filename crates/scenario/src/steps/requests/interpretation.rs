//! Records how an ambiguous check, a Gherkin step that compares an answer, was interpreted.
//!
//! Some checks can be read in two ways, such as a number whose unit is unknown. One interpretation
//! decides the verdict, and the report shows it as an assumption beside the passed step.

use super::{
    answer::{AnswerStatus, ErrorOrigin, RequestAnswer},
    part::{SelectedValue, counts_name_and_value, select},
};
use crate::steps::words::{AnswerPart, CheckComparison, StepCheck};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect};

/// The codes of errors that depend on what a key holds.
const CONTENT_ERRORS: [&str; 3] = ["BUSYGROUP", "BUSYKEY", "WRONGTYPE"];

/// Returns the interpretations on which the pass of this check depends.
pub(super) fn assumptions(check: &StepCheck, answers: &[RequestAnswer]) -> Vec<Assumption> {
    answers.iter().filter_map(|answer| assumption_for_answer(check, answer)).collect()
}

fn assumption_for_answer(check: &StepCheck, answer: &RequestAnswer) -> Option<Assumption> {
    let accepts_any_error =
        matches!(&check.comparison, CheckComparison::Error(text) if text.is_empty());
    if accepts_any_error && is_error_about_key_content(answer) {
        return Some(interpreted(
            "that any error counts",
            "Redis allows the command, which failed on its key; write: is the error \"…\"",
        ));
    }

    // Look at `is` in place of `is not`, and so on.
    let positive = check.comparison.positive_form().unwrap_or_else(|| check.comparison.clone());
    if check.part == AnswerPart::Length && counts_name_and_value(answer, &positive) {
        return Some(interpreted(
            "that name and value are counted",
            "CONFIG GET returns 2 items whatever the value is; compare the value",
        ));
    }

    if answer.is_of_removed_key && matches!(check.comparison, CheckComparison::IsNot(_)) {
        return Some(interpreted(
            "that the key may be gone",
            "`is not` held because the key has no value; if that is meant, write: is absent",
        ));
    }

    if !matches!(
        positive,
        CheckComparison::Is(_) | CheckComparison::HasAt(..) | CheckComparison::Range(..)
    ) {
        return None;
    }
    let values = select(answer, &check.compared_part(), &positive).ok()?;
    values.iter().find_map(|actual| assumption_for_number(&positive, actual))
}

/// Returns an assumption if the number's unit was guessed, or if it may stand for "no limit".
fn assumption_for_number(
    comparison: &CheckComparison,
    actual: &SelectedValue,
) -> Option<Assumption> {
    if let Some(unit) = assumed_unit(comparison, actual) {
        let name = if actual.name.is_empty() { "the number" } else { &actual.name };
        let text = format!(
            "{name} has no known unit and was read as {unit}; if it has another, write the limit \
             without a unit"
        );
        return Some(interpreted(&format!("that {name} counts {unit}"), &text));
    }

    let number = actual.value.text.as_str();
    let is_at_most_zero =
        matches!(comparison, CheckComparison::Range(None, Some(high)) if high.text == "0");
    if is_at_most_zero && ["-1", "-2"].contains(&number) {
        let text = format!(
            "{number} was compared as a number, but may mean that there is no limit; if it is \
             expected, write: is {number}"
        );
        return Some(interpreted(&format!("that {number} is an amount"), &text));
    }
    None
}

/// Creates the assumption for an interpretation. Its effect `Helps` means that a pass may depend on
/// it, and that the report must say so.
fn interpreted(subject: &str, text: &str) -> Assumption {
    Assumption::new(AssumptionKind::Interpreted, VerdictEffect::Helps, subject, text)
}

/// Returns `seconds` or `bytes` if a bare number of unknown unit is compared with a time or a size.
pub(super) fn assumed_unit(
    comparison: &CheckComparison,
    actual: &SelectedValue,
) -> Option<&'static str> {
    let expected = match comparison {
        CheckComparison::Is(expected)
        | CheckComparison::IsNot(expected)
        | CheckComparison::HasAt(expected, _) => expected,
        CheckComparison::Range(low, high) => high.as_ref().or(low.as_ref())?,
        _ => return None,
    };
    let first_value = match actual.value.items() {
        Some([first, ..]) => first,
        _ => &actual.value,
    };
    expected.assumed_unit(&first_value.text, actual.meaning.unit, actual.suffix_convention)
}

/// Whether Redis accepted the command, which then failed because of what its key holds.
pub(super) fn is_error_about_key_content(answer: &RequestAnswer) -> bool {
    let was_accepted = matches!(
        answer.status,
        AnswerStatus::Error(ErrorOrigin::Execution)
            | AnswerStatus::PrintedError(ErrorOrigin::Execution)
    );
    if !was_accepted {
        return false;
    }

    CONTENT_ERRORS.iter().any(|code| answer.text.starts_with(code))
        || answer.source.kind.is_command("DECR DECRBY HINCRBY INCR INCRBY")
}
