//! Proposes wrong values for a Redis setting or for a field of an object, the most realistic first.
//!
//! To show that a `Then` step can fail at all, `counterexample.rs` changes the manifests to a value
//! that the step rejects. It runs the step's check on the *candidates* from this file to find such
//! a value.

use crate::steps::words::{
    AbsenceMarker, CheckComparison, ExpectedValue, ImplicitUnit, SuffixConvention, ValueMeaning,
};
use serde_json::{Value as Json, json};
use std::{cmp::Ordering, mem::discriminant};

/// An arbitrary text that a check is unlikely to expect.
const ARBITRARY_TEXT: &str = "other";
/// Settings that no plain number turns on, each with a value that does.
const ENABLING_VALUES: [(&str, &str); 2] = [("save", "3600 1"), ("notify-keyspace-events", "KEA")];
/// The round numbers that are proposed have at most this many digits.
const MAX_DIGITS: u32 = 15;

/// Returns the candidates for a setting of Redis. Redis should start with each of them.
pub(super) fn for_setting(name: &str, comparison: &CheckComparison) -> Vec<String> {
    let meaning = ValueMeaning::for_setting(name);
    let compared = compared_values(comparison);
    // `choices` lists the values of a setting that has only a few, such as `yes no`.
    let compares_with_choice = compared.iter().any(|value| {
        !value.text.is_empty() && meaning.choices.contains(&value.text.to_lowercase())
    });
    if compares_with_choice {
        return meaning.choices.split(' ').map(str::to_owned).collect();
    }

    let numbers = numbers_around(&compared, meaning.unit, SuffixConvention::Redis);
    let mut candidates: Vec<String> = numbers.iter().map(u64::to_string).collect();
    // The step's own values are wrong for a negative check such as `is not`. Redis writes an amount
    // without a space, as in `100mb`.
    for value in compared {
        candidates.push(if value.is_number { value.text.replace(' ', "") } else { value.text });
    }
    // A setting that can be off, such as `maxmemory 0`, is tried both off and on.
    if let AbsenceMarker::Unset(turned_off) = meaning.absence_marker {
        candidates.push(turned_off.to_owned());
        candidates.push(value_that_turns_on(name, meaning).to_owned());
    }
    candidates.push(ARBITRARY_TEXT.to_owned());

    // A text that is not a number would fail a check of a range too, but Redis would refuse it.
    if matches!(comparison, CheckComparison::Range(..)) {
        candidates.retain(|candidate| candidate.parse::<i64>().is_ok());
    }
    candidates
}

/// Returns a value that turns the setting on: the one from [`ENABLING_VALUES`], or else a size of
/// 100 MB or a plain 60.
fn value_that_turns_on(name: &str, meaning: ValueMeaning) -> &'static str {
    match ENABLING_VALUES.iter().find(|(setting, _)| *setting == name) {
        Some((_, value)) => value,
        None if matches!(meaning.unit, ImplicitUnit::Size(_)) => "100000000",
        None => "60",
    }
}

/// Returns the candidates for a field of an object. They have the JSON type of the current value,
/// if there is one. The last candidate is `None`, which removes the field.
pub(super) fn for_field(
    name: &str,
    current: Option<&Json>,
    comparison: &CheckComparison,
) -> Vec<Option<Json>> {
    let compared = compared_values(comparison);
    let mut candidates = Vec::new();
    let unit = ValueMeaning::for_resource(name).unit;
    for number in numbers_around(&compared, unit, SuffixConvention::Kubernetes) {
        candidates.extend([json!(number), json!(number.to_string())]);
    }
    for value in &compared {
        candidates.extend(candidates_from_text(&value.text, current, comparison));
    }

    // The remaining candidates do not depend on the check.
    if let Some(current) = current {
        candidates.extend(with_appended(current, ARBITRARY_TEXT));
    }
    candidates.extend([
        json!(true),
        json!(false),
        json!(1),
        json!(ARBITRARY_TEXT),
        json!([ARBITRARY_TEXT]),
        json!([{}]),
        json!({ ARBITRARY_TEXT: "1" }),
        json!({}),
    ]);

    if let Some(current) = current {
        // `discriminant` compares only the JSON types.
        candidates.retain(|candidate| discriminant(candidate) == discriminant(current));
    }
    candidates.into_iter().map(Some).chain([None]).collect()
}

/// Returns the candidates for a field that follow from one text of the comparison. A check that
/// forbids the text gets a value with it, and a check that requires it gets a value without it.
fn candidates_from_text(
    text: &str,
    current: Option<&Json>,
    comparison: &CheckComparison,
) -> Vec<Json> {
    let mut candidates = Vec::new();
    // A text such as `true` or `3` may stand for a value of another JSON type.
    candidates.extend(serde_json::from_str::<Json>(text).ok());
    if let Some(current) = current
        && matches!(comparison, CheckComparison::Lacks(_))
    {
        candidates.extend(with_appended(current, text));
    }
    let is_negated = comparison.positive_form().is_some();
    if is_negated {
        candidates.push(json!(text));
    }
    if let Some(current) = current
        && matches!(comparison, CheckComparison::Contains(_))
    {
        let without_text = current.to_string().replace(text, ARBITRARY_TEXT);
        candidates.extend(serde_json::from_str::<Json>(&without_text).ok());
    }
    candidates
}

/// Returns a string or a list with this text at its end; `None` for any other type.
fn with_appended(current: &Json, text: &str) -> Option<Json> {
    match current {
        // A text of whole lines, such as a config file, gets another line.
        Json::String(old) if old.ends_with('\n') => Some(json!(format!("{old}{text}\n"))),
        Json::String(old) => Some(json!(format!("{old}-{text}"))),
        Json::Array(items) => Some(items.iter().cloned().chain([json!(text)]).collect()),
        _ => None,
    }
}

/// Returns the values that the step writes in its comparison.
fn compared_values(comparison: &CheckComparison) -> Vec<ExpectedValue> {
    match comparison {
        CheckComparison::Is(value)
        | CheckComparison::IsNot(value)
        | CheckComparison::HasAt(value, _) => {
            vec![value.clone()]
        }
        CheckComparison::Contains(text) | CheckComparison::Lacks(text) => {
            vec![ExpectedValue { text: text.clone(), is_number: false }]
        }
        CheckComparison::Matches(pattern) => vec![ExpectedValue {
            text: pattern.trim_matches(['*', '.', '^', '$']).to_owned(),
            is_number: false,
        }],
        CheckComparison::Range(low, high) => low.iter().chain(high).cloned().collect(),
        _ => Vec::new(),
    }
}

/// Returns the nearest round number below and above each amount, such as 200 and 300 for 250. The
/// numbers have no suffix, so they count in `default_unit`. `suffixes` says whether an amount's
/// suffix is read as in Redis or as in Kubernetes.
fn numbers_around(
    amounts: &[ExpectedValue],
    default_unit: ImplicitUnit,
    suffixes: SuffixConvention,
) -> Vec<u64> {
    let round_numbers = round_numbers();
    let mut nearest = Vec::new();
    for amount in amounts {
        let mut below = None;
        let mut above = None;
        for &number in &round_numbers {
            // The ordering is that of the number relative to the amount.
            match amount.compare(&number.to_string(), default_unit, suffixes) {
                Ok(Ordering::Less) => below = Some(number),
                Ok(Ordering::Greater) if above.is_none() => above = Some(number),
                _ => {}
            }
        }
        nearest.extend(below);
        nearest.extend(above);
    }
    nearest
}

/// Returns 0, 1, 2, … 9, 10, 20, … 90, 100, 200 and so on, in ascending order.
fn round_numbers() -> Vec<u64> {
    let mut numbers = vec![0];
    for power in 0..MAX_DIGITS {
        for digit in 1..10 {
            numbers.push(digit * 10_u64.pow(power));
        }
    }
    numbers
}
