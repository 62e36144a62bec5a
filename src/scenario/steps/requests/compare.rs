//! Defines each comparison, such as `is` or `is at most`, for each type of value.
//!
//! If a comparison makes no sense for a value, the result is [`Truth::Unknown`], with advice on
//! what to write instead.

use super::{
    answer::{AnswerKind, RequestAnswer},
    buffer_limits, interpretation,
    part::{NOTHING_SEARCHED, SelectedValue},
    search,
    truth::Truth,
    typed::{Shape, TypedValue},
};
use crate::scenario::steps::words::{
    AbsenceMarker, CheckComparison, ExpectedValue, ImplicitUnit, ValueMeaning,
};
use serde_json::Value as Json;
use std::{cmp::Ordering, collections::BTreeSet};

/// Fields that Helm charts write as `{}` or `[]` if nothing is set.
const PLACEHOLDER_FIELDS: [&str; 8] = [
    "affinity",
    "limits",
    "nodeSelector",
    "requests",
    "resources",
    "securityContext",
    "tolerations",
    "volumeClaimTemplates",
];

/// Compares one value of an answer. The caller handles negated comparisons, and those about the
/// status.
pub(super) fn compare(
    comparison: &CheckComparison,
    seen: &SelectedValue,
    answer: &RequestAnswer,
) -> Truth {
    match buffer_limits::in_bytes(comparison, seen) {
        Some((comparison, seen)) => compare_values(&comparison, &seen, answer),
        None => compare_values(comparison, seen, answer),
    }
}

fn compare_values(
    comparison: &CheckComparison,
    seen: &SelectedValue,
    answer: &RequestAnswer,
) -> Truth {
    let kind = &answer.origin.kind;
    match comparison {
        CheckComparison::Is(wanted) | CheckComparison::HasAt(wanted, _) => {
            match equals(wanted, seen, kind) {
                // The scenario has seen this key before, so its name is not mistyped.
                Truth::Vacuous(_) if answer.is_of_removed_key => Truth::No,
                truth => truth,
            }
        }
        CheckComparison::Present => is_present(&seen.value, seen, kind),
        // A negative time or size stands for "never" or "unlimited".
        CheckComparison::Range(..) if is_negative_amount(comparison, seen) => Truth::Neither,
        CheckComparison::Range(None, Some(high))
            if is_positive(high) && may_mean_no_limit(seen, kind) =>
        {
            Truth::unknown(
                "this number may mean that there is no limit; send the plain command to Redis, or \
                 write: is between",
            )
        }
        CheckComparison::Range(low, high) => {
            is_within(low.as_ref(), high.as_ref(), &seen.value, seen)
        }
        _ if is_nil(&seen.value) => compare_with_nil(seen),
        CheckComparison::Contains(text) => search::contains(text, seen, answer),
        CheckComparison::Matches(pattern) => search::matches(pattern, seen, answer),
        _ => Truth::unknown("this comparison is not about a value"),
    }
}

/// Whether the value is a negative number that the comparison reads as a time or a size.
fn is_negative_amount(comparison: &CheckComparison, seen: &SelectedValue) -> bool {
    seen.value.text.starts_with('-') && interpretation::assumed_unit(comparison, seen).is_some()
}

fn is_positive(bound: &ExpectedValue) -> bool {
    !bound.text.starts_with('-') && bound.text != "0"
}

/// Whether a number without a known meaning is one that often stands for "never" or "unlimited".
fn may_mean_no_limit(seen: &SelectedValue, kind: &AnswerKind) -> bool {
    let number = seen.value.text.as_str();
    if seen.meaning.explain_special(number).is_some() {
        return false;
    }
    if ["-1", "-2"].contains(&number) {
        return true;
    }

    // A script may print a setting for which this number is special. A leading `timeout` is the
    // program, not the setting.
    let script = if let AnswerKind::Script(script) = kind {
        script.trim_start_matches("timeout ")
    } else {
        ""
    };
    let mut words =
        script.split(|letter: char| !letter.is_alphanumeric() && !"_-".contains(letter));
    seen.is_whole
        && words.any(|word| ValueMeaning::for_setting(word).explain_special(number).is_some())
}

/// Whether the value is nil, or a non-empty list of nothing but nil.
fn is_nil(value: &TypedValue) -> bool {
    matches!(value.shape, Shape::Nothing)
        || value.items().is_some_and(|items| !items.is_empty() && items.iter().all(is_nil))
}

/// Nil matches no value. But unless it is a regular answer of the command, it may come from a
/// mistyped key, so the negated check must not pass either.
fn compare_with_nil(seen: &SelectedValue) -> Truth {
    if seen.meaning.nothing == AbsenceMarker::Declined {
        Truth::No
    } else {
        Truth::vacuous(NOTHING_SEARCHED)
    }
}

/// The comparison `is`.
fn equals(wanted: &ExpectedValue, seen: &SelectedValue, kind: &AnswerKind) -> Truth {
    let SelectedValue { value, meaning, .. } = seen;
    let has_same_text = value.text == wanted.text || value.alias.as_ref() == Some(&wanted.text);
    if has_same_text || is_same_json(wanted, seen) {
        return Truth::Yes;
    }

    // A setting may be written with its name in front.
    if value.alias.is_some()
        && let Some(rest) = wanted.text.strip_prefix(&format!("{} ", seen.name))
    {
        return equals(&ExpectedValue { text: rest.into(), is_number: false }, seen, kind);
    }

    let means_no_key = matches!(meaning.nothing, AbsenceMarker::NoKey(text) if text == value.text);
    match &value.shape {
        Shape::Nothing if ["", "nil", "null"].contains(&wanted.text.as_str()) => {
            Truth::unknown("nil is not a text; write: is absent")
        }
        Shape::Nothing => compare_with_nil(seen),
        _ if is_nil(value) || means_no_key => compare_with_nil(seen),
        // A list with a single plain item is compared as that item.
        Shape::List(items) | Shape::Set(items) if items.len() == 1 && !items[0].has_parts() => {
            let item = SelectedValue { value: items[0].clone(), name: seen.name.clone(), ..*seen };
            equals(wanted, &item, kind)
        }
        Shape::List(_) | Shape::Set(_) | Shape::Map(_) => equals_collection(wanted, value),
        Shape::Flag if wanted.text.parse::<bool>().is_ok() => Truth::No,
        Shape::Flag => Truth::unknown("it is a flag; write \"true\" or \"false\""),
        Shape::Number | Shape::Text if meaning.is_choice(&value.text) => {
            equals_choice(wanted, seen)
        }
        Shape::Number | Shape::Text => equals_scalar(wanted, seen, kind),
    }
}

fn is_same_json(wanted: &ExpectedValue, seen: &SelectedValue) -> bool {
    let Ok(json) = serde_json::from_str::<Json>(&wanted.text) else { return false };
    if let Some(inner) = seen.value.embedded_json() {
        return inner.equals(&json);
    }

    let is_whole_scalar = seen.is_whole && !seen.value.has_parts();
    !is_whole_scalar && seen.value.equals(&json)
}

/// `is` for a value out of a fixed set, such as `yes` and `no`.
fn equals_choice(wanted: &ExpectedValue, seen: &SelectedValue) -> Truth {
    if !seen.meaning.is_choice(&wanted.text) {
        let choices = seen.meaning.choices.replace(' ', ", ");
        return Truth::unknown(format!("it is never {wanted}; write one of: {choices}"));
    }
    seen.value.text.eq_ignore_ascii_case(&wanted.text).into()
}

/// `is` for a list, a set or a map. A step writes the items with spaces between them.
fn equals_collection(wanted: &ExpectedValue, value: &TypedValue) -> Truth {
    const REMEDY: &str = "write: contains, or compare a field of it or its length";

    let words: Vec<&str> = wanted.text.split(' ').collect();
    if equals_in_any_order(&words, value) {
        return Truth::Yes;
    }

    // The caller has already compared JSON and the empty text.
    if wanted.text.starts_with(['[', '{']) || wanted.text.is_empty() {
        return Truth::No;
    }
    let is_one_word = words.len() == 1;
    if is_one_word && matches!(value.shape, Shape::Map(_)) {
        return Truth::unknown(format!("it is a map, not one value; {REMEDY}"));
    }
    if wanted.is_number {
        return Truth::unknown(format!("it is a list, not a number; {REMEDY}"));
    }

    if let Shape::List(items) = &value.shape
        && items.iter().map(|item| item.text.as_str()).eq(words.iter().copied())
    {
        return Truth::Yes;
    }

    if value.text.is_empty() {
        return Truth::vacuous(NOTHING_SEARCHED);
    }
    if is_one_word || value.has(&|item| item.text == wanted.text) {
        return Truth::vacuous(format!("it is a list, not one value; {REMEDY}"));
    }
    Truth::No
}

/// Whether the words are the items of a set, or the names and values of a map.
fn equals_in_any_order(words: &[&str], value: &TypedValue) -> bool {
    match &value.shape {
        Shape::Set(items) => {
            let actual = sorted(items.iter().map(|item| item.text.clone()));
            actual == sorted(words.iter().map(|word| (*word).into()))
        }
        Shape::Map(fields) => {
            let actual =
                sorted(fields.iter().map(|(name, value)| format!("{name} {}", value.text)));
            actual == sorted(words.chunks(2).map(|pair| pair.join(" ")))
        }
        _ => false,
    }
}

fn sorted(texts: impl Iterator<Item = String>) -> Vec<String> {
    let mut texts: Vec<String> = texts.collect();
    texts.sort();
    texts
}

/// `is` for a number or a text that is not spelled exactly like the wanted value.
fn equals_scalar(wanted: &ExpectedValue, seen: &SelectedValue, kind: &AnswerKind) -> Truth {
    let text = &seen.value.text;
    if should_compare_as_amounts(wanted, seen, kind) {
        return match wanted.compare(text, seen.meaning.unit, seen.units) {
            Ok(order) => order.is_eq().into(),
            Err(reason) => Truth::unknown(reason),
        };
    }
    if seen.name == "notify-keyspace-events" {
        return (event_classes(text) == event_classes(&wanted.text)).into();
    }
    judge_different_text(wanted, seen, kind)
}

/// Whether the two sides are compared by their amount, not by their text. In quotes, "48mb" is a
/// size only where sizes are expected, and "7.1" is not "7.10".
fn should_compare_as_amounts(
    wanted: &ExpectedValue,
    seen: &SelectedValue,
    kind: &AnswerKind,
) -> bool {
    let text = &seen.value.text;
    if !ExpectedValue::is_amount(text) || !ExpectedValue::is_amount(&wanted.text) {
        return false;
    }

    let is_number = matches!(seen.value.shape, Shape::Number);
    let has_units = !matches!(seen.meaning.unit, ImplicitUnit::Unknown | ImplicitUnit::Plain)
        || kind.document().is_some();
    let is_resource = ["cpu", "memory"].contains(&seen.name.as_str()) || text.ends_with(['i', 'm']);
    let is_quantity = has_units && (wanted.has_unit() || is_resource);
    wanted.is_number || is_number || is_quantity
}

/// Decides whether two different texts give a plain "no", or point to a mistake in the step.
fn judge_different_text(wanted: &ExpectedValue, seen: &SelectedValue, kind: &AnswerKind) -> Truth {
    let text = &seen.value.text;
    let wanted_text = wanted.text.as_str();

    let is_typed_by_redis =
        matches!(kind, AnswerKind::Setting(_) | AnswerKind::Command(_) | AnswerKind::Number)
            && !kind.is_command("EVAL EVALSHA FCALL GET");
    if is_typed_by_redis && matches!(seen.value.shape, Shape::Number) {
        return Truth::unknown("it is a number; write a number");
    }
    if wanted_text.is_empty() {
        return Truth::No;
    }

    if seen.is_whole && kind.is_command("INFO CLUSTER|INFO") {
        return Truth::unknown("it has many fields; write: the field \"…\" of the answer");
    }
    if text.trim().contains('\n') {
        return Truth::vacuous("it has several lines; write: does not contain");
    }
    if text.is_empty() && is_whole_output(seen, kind) {
        return Truth::vacuous(NOTHING_SEARCHED);
    }

    if wanted.is_number {
        return Truth::vacuous("it is not a number; write the text in quotes");
    }
    if kind.document().is_some() && text.trim().eq_ignore_ascii_case(wanted_text.trim()) {
        return Truth::vacuous("it differs only in capitals or spaces; write it as it is");
    }
    if text.starts_with(&format!("{wanted_text};")) {
        return Truth::vacuous("it is this value with parameters; write: does not contain");
    }
    search::implied(wanted_text, seen, kind).unwrap_or(Truth::No)
}

/// Whether the value is a whole body, log, or output of a script.
fn is_whole_output(seen: &SelectedValue, kind: &AnswerKind) -> bool {
    seen.is_whole && matches!(kind, AnswerKind::Other | AnswerKind::Script(_) | AnswerKind::Log)
}

/// Returns the classes in a value of `notify-keyspace-events`. `A` stands for most of them.
fn event_classes(text: &str) -> BTreeSet<char> {
    text.replace('A', "g$lshzxetd").chars().collect()
}

/// The comparisons `is at least`, `is at most` and `is between`. `value` is the value of `seen`, or
/// one of its items.
fn is_within(
    low: Option<&ExpectedValue>,
    high: Option<&ExpectedValue>,
    value: &TypedValue,
    seen: &SelectedValue,
) -> Truth {
    match &value.shape {
        Shape::Nothing => Truth::Neither,
        Shape::List(items) if items.len() == 1 || has_item_for_each_key(seen) => {
            Truth::combine_all(items.iter().map(|item| is_within(low, high, item, seen)))
        }
        Shape::List(_) | Shape::Set(_) | Shape::Map(_) => {
            Truth::unknown("it is not one number; compare a field of it or its length")
        }
        Shape::Flag | Shape::Number | Shape::Text => is_number_within(low, high, &value.text, seen),
    }
}

/// Whether a list has one item for each key, field or member that the command asked for, as those
/// of `MGET` and `HTTL` do.
fn has_item_for_each_key(seen: &SelectedValue) -> bool {
    seen.is_whole && seen.meaning.nothing != AbsenceMarker::Unknown
}

fn is_number_within(
    low: Option<&ExpectedValue>,
    high: Option<&ExpectedValue>,
    number: &str,
    seen: &SelectedValue,
) -> Truth {
    // A special value, such as a TTL of -1, is in no range. But a range with a negative bound is
    // about the special values themselves.
    let has_negative_bound = low.iter().chain(&high).any(|bound| bound.text.starts_with('-'));
    if seen.meaning.explain_special(number).is_some() && !has_negative_bound {
        return Truth::Neither;
    }

    let order_to = |bound: &ExpectedValue| bound.compare(number, seen.meaning.unit, seen.units);
    match (low.map(order_to).transpose(), high.map(order_to).transpose()) {
        (Err(reason), _) | (_, Err(reason)) => Truth::unknown(reason),
        (Ok(to_low), Ok(to_high)) => {
            (to_low != Some(Ordering::Less) && to_high != Some(Ordering::Greater)).into()
        }
    }
}

/// The comparison `is present`. `value` is the value of `seen`, or one of its items.
fn is_present(value: &TypedValue, seen: &SelectedValue, kind: &AnswerKind) -> Truth {
    if matches!(value.shape, Shape::Nothing) || is_report_without_fields(value, kind) {
        return Truth::No;
    }
    if exists_without_content(seen, kind) {
        return Truth::unknown(
            "it is there, but holds nothing; compare its value, or a field of it",
        );
    }

    let is_reply = kind.command().is_some();
    let empty_means_absent = is_reply || is_whole_output(seen, kind);
    match &value.shape {
        Shape::List(items) if is_reply && has_item_for_each_key(seen) => {
            Truth::combine_all(items.iter().map(|item| is_present(item, seen, kind)))
        }
        Shape::List(items) if is_reply && items.iter().any(is_nil) && !is_nil(value) => {
            Truth::unknown(
                "some of its items are nil; compare one, such as: the field \"/0\" of the answer",
            )
        }
        Shape::List(items) | Shape::Set(items) if empty_means_absent => {
            (!items.iter().all(is_nil)).into()
        }
        Shape::Map(fields) if empty_means_absent => (!fields.is_empty()).into(),
        Shape::List(_) | Shape::Set(_) | Shape::Map(_) => Truth::Yes,
        _ => is_scalar_present(value, seen, kind),
    }
}

/// Whether the value is a report, such as that of `INFO`, with nothing but section headings.
fn is_report_without_fields(value: &TypedValue, kind: &AnswerKind) -> bool {
    let is_report =
        kind.command().is_some_and(|command| command.is_report()) && kind.setting().is_none();
    if !is_report || !matches!(value.shape, Shape::Text) {
        return false;
    }
    value.text.lines().all(|line| line.is_empty() || line.starts_with("# "))
}

/// Whether the value exists but lacks the content that a reader of the step would expect:
/// `resources: {}`, an empty password, or a channel with 0 subscribers.
fn exists_without_content(seen: &SelectedValue, kind: &AnswerKind) -> bool {
    let value = &seen.value;
    let is_empty = ["", "{}", "[]"].contains(&value.text.as_str());

    if kind.document().is_some() {
        let is_placeholder = PLACEHOLDER_FIELDS.contains(&seen.name.as_str());
        let is_password = seen.name.to_lowercase().contains("pass");
        return is_empty && (is_placeholder || is_password);
    }
    if !seen.is_whole {
        return false;
    }

    match &value.shape {
        Shape::Map(channels) if kind.is_command("PUBSUB") => {
            channels.iter().any(|(_, subscribers)| subscribers.text == "0")
        }
        Shape::List(_) if kind.is_command("XAUTOCLAIM XREADGROUP") => {
            !value.has(&|part| matches!(part.shape, Shape::Map(_)))
        }
        _ => is_empty && kind.is_command("JSON.GET"),
    }
}

/// `is present` for a flag, a number or a text. The command or setting decides which of these
/// values mean "nothing".
fn is_scalar_present(value: &TypedValue, seen: &SelectedValue, kind: &AnswerKind) -> Truth {
    const MAY_MEAN_NOTHING: [&str; 6] = ["0", "-1", "-2", "false", "none", "(nil)"];

    let text = value.text.as_str();
    let is_output = is_whole_output(seen, kind);
    if is_output && text.is_empty() {
        return Truth::No;
    }

    let is_special = seen.meaning.explain_special(text).is_some();
    let is_number = matches!(value.shape, Shape::Number);
    match seen.meaning.nothing {
        AbsenceMarker::NoKey(marker) | AbsenceMarker::Unset(marker) if text == marker => Truth::No,
        AbsenceMarker::NoKey(_) if is_special => {
            Truth::unknown("the key exists without an expiry; write: is -1, or send EXISTS")
        }
        AbsenceMarker::Nil if is_special => {
            Truth::unknown("the field is there, but it is not set; compare its value")
        }
        AbsenceMarker::Below(full_count) => match text.parse::<usize>() {
            Ok(0) => Truth::No,
            Ok(count) if count < full_count => Truth::Neither,
            Ok(_) => Truth::Yes,
            Err(_) => Truth::unknown("it is not a count; compare its value"),
        },
        AbsenceMarker::Never if text.is_empty() => Truth::No,
        AbsenceMarker::Never => Truth::unknown("it always has a value; compare that value"),
        AbsenceMarker::Unknown if (is_output || is_number) && MAY_MEAN_NOTHING.contains(&text) => {
            Truth::unknown(format!("{text} may mean that there is nothing; compare the value"))
        }
        _ => Truth::Yes,
    }
}
