//! Derives the edit of the manifests that would make a failed check pass, so that the report can
//! suggest it.
//!
//! The expected value is spelled as Redis or Kubernetes accepts it.

use super::{answer::AnswerKind, part::SelectedValue};
use crate::steps::words::{
    AnswerPart, CheckComparison, ExpectedValue, ImplicitUnit, StepCheck, SuffixConvention,
    ValueMeaning,
};
use redis_conformance_base::redact::names::{CREDENTIALS, mentions};
use redis_conformance_manifest::{Object, roles::usual_setting_name};
use redis_conformance_verdicts::finding::Correction;
use serde_json::Value as Json;
use std::{cmp::Ordering, num::NonZeroU32};

/// The letters that `notify-keyspace-events` accepts.
const EVENT_CLASSES: &str = "AKEg$lshzxetmdn";
/// Pieces of JSON pointers that lead into maps whose values are always strings. `abels/` lacks its
/// first letter on purpose, so that it matches both `labels/` and `matchLabels/`.
const STRING_MAPS: [&str; 3] = ["/data/", "abels/", "/annotations/"];

/// Returns the edit for a failed check. Returns `None` unless the check names one value for a
/// setting, or for a field of an object.
pub(super) fn for_failed_check(
    check: &StepCheck,
    kind: &AnswerKind,
    actual: Option<&SelectedValue>,
) -> Option<Correction> {
    match (kind, check.compared_part()) {
        (AnswerKind::Object(object), AnswerPart::Field(pointer)) => {
            correct_field(object, pointer, &check.comparison, actual)
        }
        (_, AnswerPart::Whole) => correct_setting(&kind.setting()?, &check.comparison, actual?),
        _ => None,
    }
}

fn correct_field(
    object: &Object,
    pointer: String,
    comparison: &CheckComparison,
    actual: Option<&SelectedValue>,
) -> Option<Correction> {
    // A Compose service is checked as the Kubernetes object that it is converted to, so the pointer
    // does not exist in the user's file. An edit of a Secret would put its value in the report. A
    // bare field name, without a leading `/`, does not say where the edit belongs.
    if object.kind() == "Secret"
        || !object.platform().has_written_objects
        || !pointer.starts_with('/')
    {
        return None;
    }

    // A correction without a value removes the field.
    let value = if matches!(comparison, CheckComparison::Absent) {
        None
    } else {
        let expected = expected_value(comparison, actual)?;
        Some(field_value(object, &pointer, expected)?)
    };
    Some(Correction::Field { object: object.key(), pointer, value })
}

fn correct_setting(
    name: &str,
    comparison: &CheckComparison,
    actual: &SelectedValue,
) -> Option<Correction> {
    if mentions(name, CREDENTIALS) {
        return None;
    }

    // Suggest the current name of the setting: `replica-read-only` for `slave-read-only`.
    let name = usual_setting_name(name).into_owned();
    let expected = expected_value(comparison, Some(actual))?;
    let value = setting_value(&name, &actual.value.text, expected)?;
    Some(Correction::Setting { name, value })
}

/// Returns the value that the comparison asks for. For a range, this is the bound that is nearest
/// to the actual value.
fn expected_value<'c>(
    comparison: &'c CheckComparison,
    actual: Option<&SelectedValue>,
) -> Option<&'c ExpectedValue> {
    match comparison {
        CheckComparison::Is(value) | CheckComparison::HasAt(value, _) => Some(value),
        CheckComparison::Range(Some(low), _)
            if actual.is_some_and(|actual| is_below(actual, low)) =>
        {
            Some(low)
        }
        CheckComparison::Range(low, high) => high.as_ref().or(low.as_ref()),
        _ => None,
    }
}

fn is_below(actual: &SelectedValue, bound: &ExpectedValue) -> bool {
    bound.compare(&actual.value.text, actual.meaning.unit, actual.suffix_convention)
        == Ok(Ordering::Less)
}

/// Spells the expected value for `redis.conf`. Returns `None` unless Redis is known to accept it.
/// `current` is the setting's present value, which shows whether the setting is a number or a
/// choice.
fn setting_value(name: &str, current: &str, expected: &ExpectedValue) -> Option<String> {
    let meaning = ValueMeaning::for_setting(name);
    if current.parse::<i64>().is_ok() {
        let number = expected.format_for_unit(meaning.unit, SuffixConvention::Redis)?;
        // Zero or a negative number is valid only if it has a special meaning for this setting.
        // `timeout 0` turns the timeout off, but Redis would refuse `databases 0`.
        let is_special = meaning.special_numbers.iter().any(|(special, _)| *special == number);
        let is_positive = !number.starts_with(['0', '-']);
        return (is_special || is_positive).then_some(number);
    }

    let text = &expected.text;
    let is_valid = match name {
        "save" => {
            let has_pairs = text.split(' ').count().is_multiple_of(2);
            has_pairs && text.split(' ').all(|number| number.parse::<NonZeroU32>().is_ok())
        }
        "notify-keyspace-events" => {
            !text.is_empty() && text.chars().all(|class| EVENT_CLASSES.contains(class))
        }
        _ => meaning.is_choice(current) && meaning.is_choice(text),
    };
    is_valid.then(|| text.clone())
}

/// Converts the expected value to JSON of the type that the field has. Returns `None` if that is
/// not possible.
fn field_value(object: &Object, pointer: &str, expected: &ExpectedValue) -> Option<Json> {
    let field_name = pointer.rsplit('/').next()?;
    let unit = ValueMeaning::for_resource(field_name).unit;
    let is_amount = expected.is_number || matches!(unit, ImplicitUnit::Size(_));
    let text = if is_amount && expected.has_unit() {
        expected.format_for_unit(unit, SuffixConvention::Kubernetes)?
    } else {
        expected.text.clone()
    };

    // The `value` of an environment variable is a string even if it reads `6379` or `true`.
    let must_be_string =
        pointer.ends_with("/value") || STRING_MAPS.iter().any(|map| pointer.contains(map));
    let as_json = if must_be_string { None } else { serde_json::from_str::<Json>(&text).ok() };
    let is_plain_word = as_json.is_none() && !text.contains([' ', ',']);

    match object.at(pointer) {
        // A check may compare a list of one item with a plain word, as in `is "ReadWriteOnce"` for
        // `accessModes`. The edit must keep the field a list.
        Some(Json::Array(items)) if items.len() == 1 && is_plain_word => Some(vec![text].into()),
        Some(Json::Array(_)) => as_json.filter(Json::is_array),
        Some(Json::Object(_)) => as_json.filter(Json::is_object),
        Some(Json::Bool(_)) => as_json.filter(Json::is_boolean),
        Some(Json::String(_)) if !expected.is_number => Some(text.into()),
        _ => Some(as_json.unwrap_or_else(|| text.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("maxmemory", "0", "16 MB", Some("16mb"))]
    #[case("maxmemory", "0", "1Gi", Some("1gb"))]
    #[case("maxmemory", "0", "1.5gb", Some("1536mb"))]
    #[case("maxmemory", "0", "'plenty'", None)]
    #[case("timeout", "0", "5 minutes", Some("300"))]
    #[case("timeout", "0", "1500 ms", None)]
    #[case("down-after-milliseconds", "30000", "5 seconds", Some("5000"))]
    #[case("maxclients", "100", "10k", Some("10000"))]
    #[case("appendonly", "no", "'yes'", Some("yes"))]
    #[case("appendonly", "no", "'enabled'", None)]
    #[case("databases", "16", "0", None)]
    #[case("timeout", "5", "0", Some("0"))]
    #[case("timeout", "5", "-1", None)]
    #[case("save", "", "'60 5'", Some("60 5"))]
    #[case("save", "", "'every minute'", None)]
    #[case("notify-keyspace-events", "", "'xE'", Some("xE"))]
    fn a_setting_is_spelled_as_redis_takes_it(
        #[case] name: &str,
        #[case] seen: &str,
        #[case] step: &str,
        #[case] expected: Option<&str>,
    ) {
        assert_eq!(setting_value(name, seen, &step.parse().expect("a value")).as_deref(), expected);
    }
}
