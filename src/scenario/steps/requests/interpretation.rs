//! Checks that can be read in two ways. One reading decides, and the tick names it.

use super::{
    answer::{Answer, ErrorOrigin, Status},
    part::{Seen, counts_name_and_value, select},
};
use crate::{
    base::assumption::{Assumption, Effect, Kind},
    scenario::steps::words::{Check, Comparison, Part},
};

/// The codes of errors about what a key holds.
const CONFLICTS: [&str; 3] = ["BUSYGROUP", "BUSYKEY", "WRONGTYPE"];

/// The readings on which the pass of this check rests.
pub(super) fn records(check: &Check, answers: &[Answer]) -> Vec<Assumption> {
    answers.iter().filter_map(|answer| of_answer(check, answer)).collect()
}

fn of_answer(check: &Check, answer: &Answer) -> Option<Assumption> {
    if matches!(&check.comparison, Comparison::Error(text) if text.is_empty())
        && is_about_content(answer)
    {
        return Some(record(
            "that any error counts",
            "Redis allows the command, which failed on its key; write: is the error \"…\"",
        ));
    }

    let comparison = check.comparison.denied().unwrap_or_else(|| check.comparison.clone());
    match &comparison {
        _ if check.part == Part::Length && counts_name_and_value(answer, &comparison) => {
            Some(record(
                "that name and value are counted",
                "CONFIG GET returns 2 items whatever the value is; compare the value",
            ))
        }
        Comparison::Is(_)
            if answer.is_of_removed_key && matches!(check.comparison, Comparison::IsNot(_)) =>
        {
            Some(record(
                "that the key may be gone",
                "`is not` held because the key has no value; if that is meant, write: is absent",
            ))
        }
        Comparison::Is(_) | Comparison::HasAt(..) | Comparison::Range(..) => {
            select(answer, &check.looks_at(), &comparison)
                .ok()?
                .iter()
                .find_map(|seen| of_number(&comparison, seen))
        }
        _ => None,
    }
}

fn of_number(comparison: &Comparison, seen: &Seen) -> Option<Assumption> {
    if let Some(unit) = assumed_unit(comparison, seen) {
        let name = if seen.name.is_empty() { "the number" } else { &seen.name };
        let text = format!(
            "{name} has no known unit and was read as {unit}; if it has another, write the limit \
             without a unit"
        );
        return Some(record(&format!("that {name} counts {unit}"), &text));
    }

    let number = seen.value.text.as_str();
    if matches!(comparison, Comparison::Range(None, Some(high)) if high.text == "0")
        && ["-1", "-2"].contains(&number)
    {
        let text = format!(
            "{number} was compared as a number, but may mean that there is no limit; if it is \
             expected, write: is {number}"
        );
        return Some(record(&format!("that {number} is an amount"), &text));
    }
    None
}

fn record(subject: &str, text: &str) -> Assumption {
    Assumption::new(Kind::Interpreted, Effect::Helps, subject, text)
}

/// `seconds` or `bytes`, if a bare number of unknown unit is compared with a time or a size.
pub(super) fn assumed_unit(comparison: &Comparison, seen: &Seen) -> Option<&'static str> {
    let wanted = match comparison {
        Comparison::Is(wanted) | Comparison::IsNot(wanted) | Comparison::HasAt(wanted, _) => wanted,
        Comparison::Range(low, high) => high.as_ref().or(low.as_ref())?,
        _ => return None,
    };
    let first = seen.value.items().and_then(<[_]>::first).unwrap_or(&seen.value);
    wanted.assumed_unit(&first.text, seen.meaning.unit, seen.units)
}

/// Whether Redis ran the command, and refused it for what its key holds.
pub(super) fn is_about_content(answer: &Answer) -> bool {
    let has_run = matches!(
        answer.status,
        Status::Error(ErrorOrigin::Execution) | Status::PrintedError(ErrorOrigin::Execution)
    );
    has_run
        && (CONFLICTS.iter().any(|code| answer.text.starts_with(code))
            || answer.origin.kind.is("DECR DECRBY HINCRBY INCR INCRBY"))
}
