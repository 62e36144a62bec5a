//! Defines each comparison of a Gherkin check, such as `is` or `is at most`, for each type of
//! value. `expected` is the value in the step, and `actual` the one that was selected from the
//! answer.
//!
//! The result is a [`Truth`], which has more cases than yes and no, so that a negated check cannot
//! pass by accident. `Neither` fails both the check and its negation. `Vacuous` is a "no" that
//! could hardly have been a "yes", so its negation proves nothing. `Unknown` means that the
//! comparison makes no sense for the value. The last two carry advice on what to write instead.
//!
//! The `meaning` of a value says how to read it for its command or setting: its unit, its special
//! numbers such as a TTL of -1, and the [`AbsenceMarker`] by which it says that there is nothing.

use super::{
    answer::{AnswerKind, RequestAnswer},
    buffer_limits, interpretation,
    part::{NOTHING_SEARCHED, SelectedValue},
    search,
    truth::Truth,
    typed::{Shape, TypedValue},
};
use crate::steps::words::{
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
    actual: &SelectedValue,
    answer: &RequestAnswer,
) -> Truth {
    // Buffer limits can be spelled in several ways, so both sides are normalised first.
    match buffer_limits::normalize_comparison(comparison, actual) {
        Some((comparison, actual)) => compare_values(&comparison, &actual, answer),
        None => compare_values(comparison, actual, answer),
    }
}

fn compare_values(
    comparison: &CheckComparison,
    actual: &SelectedValue,
    answer: &RequestAnswer,
) -> Truth {
    let kind = &answer.source.kind;
    match comparison {
        CheckComparison::Is(expected) | CheckComparison::HasAt(expected, _) => {
            match equals(expected, actual, kind) {
                // Nil normally cannot pass `is not "a"`, because the key may be mistyped. But after
                // `SET` and `DEL` of this very key, nil is a real "no".
                Truth::Vacuous(_) if answer.is_of_removed_key => Truth::No,
                truth => truth,
            }
        }
        CheckComparison::Present => is_present(&actual.value, actual, kind),
        // A negative time or size stands for "never" or "unlimited", so -1 must not pass
        // `is at most 60 seconds`.
        CheckComparison::Range(..) if is_negative_amount(comparison, actual) => Truth::Neither,
        // The same goes for `is at most 60` without a unit, but here the meaning of -1 is a guess.
        CheckComparison::Range(None, Some(high))
            if is_positive(high) && may_mean_no_limit(actual, kind) =>
        {
            Truth::unknown(
                "this number may mean that there is no limit; send the plain command to Redis, or \
                 write: is between",
            )
        }
        CheckComparison::Range(low, high) => {
            is_within(low.as_ref(), high.as_ref(), &actual.value, actual)
        }
        _ if is_nil(&actual.value) => compare_with_nil(actual),
        CheckComparison::Contains(text) => search::contains(text, actual, answer),
        CheckComparison::Matches(pattern) => search::matches(pattern, actual, answer),
        _ => Truth::unknown("this comparison is not about a value"),
    }
}

/// Whether the value is a negative number that the comparison reads as a time or a size.
fn is_negative_amount(comparison: &CheckComparison, actual: &SelectedValue) -> bool {
    actual.value.text.starts_with('-') && interpretation::assumed_unit(comparison, actual).is_some()
}

fn is_positive(bound: &ExpectedValue) -> bool {
    !bound.text.starts_with('-') && bound.text != "0"
}

/// Whether a number without a known meaning is one that often stands for "never" or "unlimited".
fn may_mean_no_limit(actual: &SelectedValue, kind: &AnswerKind) -> bool {
    let number = actual.value.text.as_str();
    // If the number is known to be special, as -1 from `TTL` is, `is_number_within` handles it.
    if actual.meaning.explain_special(number).is_some() {
        return false;
    }
    if ["-1", "-2"].contains(&number) {
        return true;
    }

    // A script that mentions `maxmemory` and prints 0 may have printed that setting, for which 0
    // means no limit. In `timeout 5 redis-cli`, the first word is the program and not the setting
    // `timeout`, so it is dropped.
    let script = if let AnswerKind::Script(script) = kind {
        script.trim_start_matches("timeout ")
    } else {
        ""
    };
    let mut words =
        script.split(|letter: char| !letter.is_alphanumeric() && !"_-".contains(letter));
    actual.is_whole
        && words.any(|word| ValueMeaning::for_setting(word).explain_special(number).is_some())
}

/// Whether the value is nil, or a non-empty list of nothing but nil.
fn is_nil(value: &TypedValue) -> bool {
    matches!(value.shape, Shape::Nothing)
        || value.items().is_some_and(|items| !items.is_empty() && items.iter().all(is_nil))
}

/// Returns the result of comparing nil with any value, which is never a match. Nil may come from a
/// mistyped key, so the negated check must not pass either.
///
/// The exception is a command for which nil is a regular answer. `SET` with `NX` returns nil if it
/// has not set the key, so `is not "OK"` may pass.
fn compare_with_nil(actual: &SelectedValue) -> Truth {
    if actual.meaning.absence_marker == AbsenceMarker::Declined {
        Truth::No
    } else {
        Truth::vacuous(NOTHING_SEARCHED)
    }
}

/// Evaluates the comparison `is`.
fn equals(expected: &ExpectedValue, actual: &SelectedValue, kind: &AnswerKind) -> Truth {
    let SelectedValue { value, meaning, .. } = actual;
    let has_same_text = value.text == expected.text || value.alias.as_ref() == Some(&expected.text);
    if has_same_text || is_same_json(expected, actual) {
        return Truth::Yes;
    }

    // After `CONFIG GET maxmemory`, a step may expect "maxmemory 48mb". The name is dropped, so
    // that "48mb" is compared with the bytes that Redis reports. Such a reply has an alias, which
    // is the name with the value.
    if value.alias.is_some()
        && let Some(rest) = expected.text.strip_prefix(&format!("{} ", actual.name))
    {
        return equals(&ExpectedValue { text: rest.into(), is_number: false }, actual, kind);
    }

    // Some commands have a value in place of nil: `TTL` returns -2 if there is no such key.
    let means_no_key =
        matches!(meaning.absence_marker, AbsenceMarker::NoKey(text) if text == value.text);
    match &value.shape {
        Shape::Nothing if ["", "nil", "null"].contains(&expected.text.as_str()) => {
            Truth::unknown("nil is not a text; write: is absent")
        }
        Shape::Nothing => compare_with_nil(actual),
        _ if is_nil(value) || means_no_key => compare_with_nil(actual),
        // A list with a single plain item is compared as that item.
        Shape::List(items) | Shape::Set(items) if items.len() == 1 && !items[0].has_parts() => {
            let item =
                SelectedValue { value: items[0].clone(), name: actual.name.clone(), ..*actual };
            equals(expected, &item, kind)
        }
        Shape::List(_) | Shape::Set(_) | Shape::Map(_) => equals_collection(expected, value),
        Shape::Flag if expected.text.parse::<bool>().is_ok() => Truth::No,
        Shape::Flag => Truth::unknown("it is a flag; write \"true\" or \"false\""),
        Shape::Number | Shape::Text if meaning.is_choice(&value.text) => {
            equals_choice(expected, actual)
        }
        Shape::Number | Shape::Text => equals_scalar(expected, actual, kind),
    }
}

/// Whether the expected text is JSON with the same content as the actual value, regardless of
/// spaces and the order of fields. The actual value may also be a text that holds JSON, as `GET`
/// may return.
fn is_same_json(expected: &ExpectedValue, actual: &SelectedValue) -> bool {
    let Ok(json) = serde_json::from_str::<Json>(&expected.text) else { return false };
    if let Some(inner) = actual.value.embedded_json() {
        return inner.equals(&json);
    }

    // An answer that is only a text or a number is not compared as JSON. Otherwise the answer `a`
    // would equal an expected `"a"` whose quotes belong to the text.
    let is_whole_scalar = actual.is_whole && !actual.value.has_parts();
    !is_whole_scalar && actual.value.equals(&json)
}

/// `is` for a value out of a fixed set, such as `yes` and `no`.
fn equals_choice(expected: &ExpectedValue, actual: &SelectedValue) -> Truth {
    if !actual.meaning.is_choice(&expected.text) {
        let choices = actual.meaning.choices.replace(' ', ", ");
        return Truth::unknown(format!("it is never {expected}; write one of: {choices}"));
    }
    actual.value.text.eq_ignore_ascii_case(&expected.text).into()
}

/// `is` for a list, a set or a map. A step writes the items with spaces between them.
fn equals_collection(expected: &ExpectedValue, value: &TypedValue) -> Truth {
    const REMEDY: &str = "write: contains, or compare a field of it or its length";

    let words: Vec<&str> = expected.text.split(' ').collect();
    if equals_in_any_order(&words, value) {
        return Truth::Yes;
    }

    // An expected `[1, 2]` or "" is a sensible value for a collection. `equals` has already found
    // that it differs, so this is a plain "no".
    if expected.text.starts_with(['[', '{']) || expected.text.is_empty() {
        return Truth::No;
    }
    let is_one_word = words.len() == 1;
    if is_one_word && matches!(value.shape, Shape::Map(_)) {
        return Truth::unknown(format!("it is a map, not one value; {REMEDY}"));
    }
    if expected.is_number {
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
    // `is not "ann"` would pass for the list `ann bob`, although its author probably meant
    // `does not contain`. The same goes for an expected text with spaces that is one item of the
    // list.
    if is_one_word || value.has_value_where(&|item| item.text == expected.text) {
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

/// `is` for a number or a text that is not spelled exactly like the expected value.
fn equals_scalar(expected: &ExpectedValue, actual: &SelectedValue, kind: &AnswerKind) -> Truth {
    let text = &actual.value.text;
    if should_compare_as_amounts(expected, actual, kind) {
        return match expected.compare(text, actual.meaning.unit, actual.suffix_convention) {
            Ok(order) => order.is_eq().into(),
            Err(reason) => Truth::unknown(reason),
        };
    }
    // Redis reorders the letters of this setting: it reports `Ex` as `xE`.
    if actual.name == "notify-keyspace-events" {
        return (event_classes(text) == event_classes(&expected.text)).into();
    }
    judge_different_text(expected, actual, kind)
}

/// Whether the two values are compared by their amount, not by their text. A quoted "48mb" is a
/// size only where sizes are expected, and a quoted "7.1" differs from "7.10".
fn should_compare_as_amounts(
    expected: &ExpectedValue,
    actual: &SelectedValue,
    kind: &AnswerKind,
) -> bool {
    let text = &actual.value.text;
    if !ExpectedValue::is_amount(text) || !ExpectedValue::is_amount(&expected.text) {
        return false;
    }

    let is_number = matches!(actual.value.shape, Shape::Number);
    let has_units = !matches!(actual.meaning.unit, ImplicitUnit::Unknown | ImplicitUnit::Plain)
        || kind.document().is_some();
    // Kubernetes writes quantities such as `512Mi` and `100m`.
    let is_resource =
        ["cpu", "memory"].contains(&actual.name.as_str()) || text.ends_with(['i', 'm']);
    let is_quantity = has_units && (expected.has_unit() || is_resource);
    expected.is_number || is_number || is_quantity
}

/// Judges `is` for two texts that differ. The result is a plain "no" unless the difference points
/// to a mistake in the step, in which case `is not` must not pass.
fn judge_different_text(
    expected: &ExpectedValue,
    actual: &SelectedValue,
    kind: &AnswerKind,
) -> Truth {
    let text = &actual.value.text;
    let expected_text = expected.text.as_str();

    // `LLEN` always returns a number, so comparing it with a word is a mistake. `GET` and scripts
    // return the user's own data, which may be a number at one time and a word at another.
    let is_typed_by_redis =
        matches!(kind, AnswerKind::Setting(_) | AnswerKind::Command(_) | AnswerKind::Number)
            && !kind.is_command("EVAL EVALSHA FCALL GET");
    if is_typed_by_redis && matches!(actual.value.shape, Shape::Number) {
        return Truth::unknown("it is a number; write a number");
    }
    if expected_text.is_empty() {
        return Truth::No;
    }

    if actual.is_whole && kind.is_command("INFO CLUSTER|INFO") {
        return Truth::unknown("it has many fields; write: the field \"…\" of the answer");
    }
    if text.trim().contains('\n') {
        return Truth::vacuous("it has several lines; write: does not contain");
    }
    if text.is_empty() && is_whole_output(actual, kind) {
        return Truth::vacuous(NOTHING_SEARCHED);
    }

    if expected.is_number {
        return Truth::vacuous("it is not a number; write the text in quotes");
    }
    if kind.document().is_some() && text.trim().eq_ignore_ascii_case(expected_text.trim()) {
        return Truth::vacuous("it differs only in capitals or spaces; write it as it is");
    }
    // For example, the step expects `text/html`, and the header is `text/html; charset=utf-8`.
    if text.starts_with(&format!("{expected_text};")) {
        return Truth::vacuous("it is this value with parameters; write: does not contain");
    }
    // The value may mean the expected text without having it, as an untagged image means `latest`.
    search::vacuous_if_implied(expected_text, actual, kind).unwrap_or(Truth::No)
}

/// Whether the value is a whole body, log, or output of a script.
fn is_whole_output(actual: &SelectedValue, kind: &AnswerKind) -> bool {
    actual.is_whole && matches!(kind, AnswerKind::Other | AnswerKind::Script(_) | AnswerKind::Log)
}

/// Returns the classes in a value of `notify-keyspace-events`. `A` stands for most of them.
fn event_classes(text: &str) -> BTreeSet<char> {
    text.replace('A', "g$lshzxetd").chars().collect()
}

/// Evaluates `is at least`, `is at most` and `is between`. `value` is the value of `actual`, or one
/// of its items.
fn is_within(
    low: Option<&ExpectedValue>,
    high: Option<&ExpectedValue>,
    value: &TypedValue,
    actual: &SelectedValue,
) -> Truth {
    match &value.shape {
        Shape::Nothing => Truth::Neither,
        Shape::List(items) if items.len() == 1 || has_item_for_each_key(actual) => {
            Truth::combine_all(items.iter().map(|item| is_within(low, high, item, actual)))
        }
        Shape::List(_) | Shape::Set(_) | Shape::Map(_) => {
            Truth::unknown("it is not one number; compare a field of it or its length")
        }
        Shape::Flag | Shape::Number | Shape::Text => {
            is_number_within(low, high, &value.text, actual)
        }
    }
}

/// Whether a list has one item for each key, field or member that the command asked for, as those
/// of `MGET` and `HTTL` do. Such a command is recognized by its absence marker, which says how an
/// item reports a missing key. For other lists, such as that of `LRANGE`, the marker is unknown.
fn has_item_for_each_key(actual: &SelectedValue) -> bool {
    actual.is_whole && actual.meaning.absence_marker != AbsenceMarker::Unknown
}

fn is_number_within(
    low: Option<&ExpectedValue>,
    high: Option<&ExpectedValue>,
    number: &str,
    actual: &SelectedValue,
) -> Truth {
    // A special value is in no range: a TTL of -1 means "never", so it is not "at most 60". But a
    // step such as `is at least -1` is about the special values themselves.
    let has_negative_bound = low.iter().chain(&high).any(|bound| bound.text.starts_with('-'));
    if actual.meaning.explain_special(number).is_some() && !has_negative_bound {
        return Truth::Neither;
    }

    let order_to = |bound: &ExpectedValue| {
        bound.compare(number, actual.meaning.unit, actual.suffix_convention)
    };
    match (low.map(order_to).transpose(), high.map(order_to).transpose()) {
        (Err(reason), _) | (_, Err(reason)) => Truth::unknown(reason),
        (Ok(to_low), Ok(to_high)) => {
            let is_too_low = to_low == Some(Ordering::Less);
            let is_too_high = to_high == Some(Ordering::Greater);
            if is_too_low || is_too_high { Truth::No } else { Truth::Yes }
        }
    }
}

/// Evaluates `is present`. `value` is the value of `actual`, or one of its items.
fn is_present(value: &TypedValue, actual: &SelectedValue, kind: &AnswerKind) -> Truth {
    if matches!(value.shape, Shape::Nothing) || is_report_without_fields(value, kind) {
        return Truth::No;
    }
    if exists_without_content(actual, kind) {
        return Truth::unknown(
            "it is there, but holds nothing; compare its value, or a field of it",
        );
    }

    // Redis returns an empty list or map for a missing key. In the manifests, or as a field of an
    // HTTP body, an empty list is still present.
    let is_reply = kind.command().is_some();
    let empty_means_absent = is_reply || is_whole_output(actual, kind);
    match &value.shape {
        Shape::List(items) if is_reply && has_item_for_each_key(actual) => {
            Truth::combine_all(items.iter().map(|item| is_present(item, actual, kind)))
        }
        // Some of the items are nil, but not all.
        Shape::List(items) if is_reply && items.iter().any(is_nil) && !is_nil(value) => {
            Truth::unknown(
                "some of its items are nil; compare one, such as: the field \"/0\" of the answer",
            )
        }
        Shape::List(items) | Shape::Set(items) if empty_means_absent => {
            items.iter().any(|item| !is_nil(item)).into()
        }
        Shape::Map(fields) if empty_means_absent => (!fields.is_empty()).into(),
        Shape::List(_) | Shape::Set(_) | Shape::Map(_) => Truth::Yes,
        _ => is_scalar_present(value, actual, kind),
    }
}

/// Whether the value is a report, such as that of `INFO`, with nothing but section headings.
fn is_report_without_fields(value: &TypedValue, kind: &AnswerKind) -> bool {
    let is_report = kind.command().is_some_and(|command| command.has_fields_named_by_redis())
        && kind.setting().is_none();
    if !is_report || !matches!(value.shape, Shape::Text) {
        return false;
    }
    value.text.lines().all(|line| line.is_empty() || line.starts_with("# "))
}

/// Whether the value exists but lacks the content that a reader of the step would expect:
/// `resources: {}`, an empty password, or a channel with 0 subscribers.
fn exists_without_content(actual: &SelectedValue, kind: &AnswerKind) -> bool {
    let value = &actual.value;
    let is_empty = ["", "{}", "[]"].contains(&value.text.as_str());

    if kind.document().is_some() {
        let is_placeholder = PLACEHOLDER_FIELDS.contains(&actual.name.as_str());
        let is_password = actual.name.to_lowercase().contains("pass");
        return is_empty && (is_placeholder || is_password);
    }
    if !actual.is_whole {
        return false;
    }

    match &value.shape {
        Shape::Map(channels) if kind.is_command("PUBSUB") => {
            channels.iter().any(|(_, subscribers)| subscribers.text == "0")
        }
        // These replies hold a cursor or a stream's name even if they have no entry. The fields of
        // an entry are a map, so a reply without any map has no entry.
        Shape::List(_) if kind.is_command("XAUTOCLAIM XREADGROUP") => {
            !value.has_value_where(&|part| matches!(part.shape, Shape::Map(_)))
        }
        _ => is_empty && kind.is_command("JSON.GET"),
    }
}

/// `is present` for a flag, a number or a text. The command or setting decides which of these
/// values mean "nothing".
fn is_scalar_present(value: &TypedValue, actual: &SelectedValue, kind: &AnswerKind) -> Truth {
    const MAY_MEAN_NOTHING: [&str; 6] = ["0", "-1", "-2", "false", "none", "(nil)"];

    let text = value.text.as_str();
    let is_output = is_whole_output(actual, kind);
    if is_output && text.is_empty() {
        return Truth::No;
    }

    let is_special = actual.meaning.explain_special(text).is_some();
    let is_number = matches!(value.shape, Shape::Number);
    match actual.meaning.absence_marker {
        // For example, `TTL` returns -2 for a missing key, and `requirepass` is "" if it is not
        // set.
        AbsenceMarker::NoKey(marker) | AbsenceMarker::Unset(marker) if text == marker => Truth::No,
        // `TTL` returns -1. The step could mean that the key is present, or that its expiry is.
        AbsenceMarker::NoKey(_) if is_special => {
            Truth::unknown("the key exists without an expiry; write: is -1, or send EXISTS")
        }
        AbsenceMarker::Nil if is_special => {
            Truth::unknown("the field is there, but it is not set; compare its value")
        }
        // `EXISTS a b` returns 2 if both keys are present. With 1, they are neither present nor
        // absent.
        AbsenceMarker::Below(full_count) => match text.parse::<usize>() {
            Ok(0) => Truth::No,
            Ok(count) if count < full_count => Truth::Neither,
            Ok(_) => Truth::Yes,
            Err(_) => Truth::unknown("it is not a count; compare its value"),
        },
        // The command or setting always has a value.
        AbsenceMarker::Never if text.is_empty() => Truth::No,
        AbsenceMarker::Never => Truth::unknown("it always has a value; compare that value"),
        AbsenceMarker::Unknown if (is_output || is_number) && MAY_MEAN_NOTHING.contains(&text) => {
            Truth::unknown(format!("{text} may mean that there is nothing; compare the value"))
        }
        _ => Truth::Yes,
    }
}
