//! What each comparison means for each type of value. A pair without a meaning is unknown, and
//! names the wording that works.

use super::{
    answer::{Answer, Kind},
    buffer_limits, interpretation,
    part::{NOTHING_SEARCHED, Seen},
    search,
    truth::Truth,
    typed::{Shape, Typed},
};
use crate::scenario::steps::words::{Comparison, Meaning, Nothing, Unit, Value};
use serde_json::Value as Json;
use std::{cmp::Ordering, collections::BTreeSet};

/// Charts write them as `{}` or `[]` if nothing is set.
const PLACEHOLDERS: [&str; 8] = [
    "affinity",
    "limits",
    "nodeSelector",
    "requests",
    "resources",
    "securityContext",
    "tolerations",
    "volumeClaimTemplates",
];

/// The comparison is no denial, and not about the status.
pub(super) fn compare(comparison: &Comparison, seen: &Seen, answer: &Answer) -> Truth {
    match buffer_limits::in_bytes(comparison, seen) {
        Some((comparison, seen)) => compare_values(&comparison, &seen, answer),
        None => compare_values(comparison, seen, answer),
    }
}

fn compare_values(comparison: &Comparison, seen: &Seen, answer: &Answer) -> Truth {
    let kind = &answer.origin.kind;
    match comparison {
        Comparison::Is(wanted) | Comparison::HasAt(wanted, _) => match is(wanted, seen, kind) {
            Truth::Vacuous(_) if answer.is_of_removed_key => Truth::No,
            truth => truth,
        },
        Comparison::Present => is_present(&seen.value, seen, kind),
        // A negative time or size stands for "never" or "unlimited".
        Comparison::Range(..)
            if seen.value.text.starts_with('-')
                && interpretation::assumed_unit(comparison, seen).is_some() =>
        {
            Truth::Neither
        }
        Comparison::Range(None, Some(high))
            if !high.text.starts_with('-') && high.text != "0" && may_mean_no_limit(seen, kind) =>
        {
            Truth::unknown(
                "this number may mean that there is no limit; send the plain command to Redis, or \
                 write: is between",
            )
        }
        Comparison::Range(low, high) => is_within(low.as_ref(), high.as_ref(), &seen.value, seen),
        _ if is_nothing(&seen.value) => compared_with_nil(seen),
        Comparison::Contains(text) => search::contains(text, seen, answer),
        Comparison::Matches(pattern) => search::matches(pattern, seen, answer),
        _ => Truth::unknown("this comparison is not about a value"),
    }
}

/// Whether a number without a known meaning is one that often stands for "never" or "unlimited".
fn may_mean_no_limit(seen: &Seen, kind: &Kind) -> bool {
    let text = seen.value.text.as_str();
    let words =
        if let Kind::Script(script) = kind { script.trim_start_matches("timeout ") } else { "" };
    let mut names = words.split(|letter: char| !letter.is_alphanumeric() && !"_-".contains(letter));
    let is_suspect = ["-1", "-2"].contains(&text)
        || seen.is_whole && names.any(|name| Meaning::of_setting(name).special(text).is_some());
    is_suspect && seen.meaning.special(text).is_none()
}

/// Nil, or a list of them.
fn is_nothing(value: &Typed) -> bool {
    matches!(value.shape, Shape::Nothing)
        || value.items().is_some_and(|items| !items.is_empty() && items.iter().all(is_nothing))
}

fn compared_with_nil(seen: &Seen) -> Truth {
    if seen.meaning.nothing == Nothing::Declined {
        Truth::No
    } else {
        Truth::vacuous(NOTHING_SEARCHED)
    }
}

fn is(wanted: &Value, seen: &Seen, kind: &Kind) -> Truth {
    let Seen { value, meaning, .. } = seen;
    if value.text == wanted.text
        || value.alias.as_ref() == Some(&wanted.text)
        || is_same_json(wanted, seen)
    {
        return Truth::Yes;
    }
    // A setting may be written with its name in front.
    if let Some(rest) =
        wanted.text.strip_prefix(&format!("{} ", seen.name)).filter(|_| value.alias.is_some())
    {
        return is(&Value { text: rest.into(), is_number: false }, seen, kind);
    }
    match &value.shape {
        Shape::Nothing if ["", "nil", "null"].contains(&wanted.text.as_str()) => {
            Truth::unknown("nil is not a text; write: is absent")
        }
        Shape::Nothing => compared_with_nil(seen),
        _ if is_nothing(value)
            || matches!(meaning.nothing, Nothing::NoKey(text) if text == value.text) =>
        {
            compared_with_nil(seen)
        }
        Shape::List(items) | Shape::Set(items) if items.len() == 1 && !items[0].has_parts() => {
            is(wanted, &Seen { value: items[0].clone(), name: seen.name.clone(), ..*seen }, kind)
        }
        Shape::List(_) | Shape::Set(_) | Shape::Map(_) => is_same_collection(wanted, value),
        Shape::Flag if wanted.text.parse::<bool>().is_ok() => Truth::No,
        Shape::Flag => Truth::unknown("it is a flag; write \"true\" or \"false\""),
        _ if meaning.is_choice(&value.text) && meaning.is_choice(&wanted.text) => {
            value.text.eq_ignore_ascii_case(&wanted.text).into()
        }
        _ if meaning.is_choice(&value.text) => Truth::unknown(format!(
            "it is never {wanted}; write one of: {}",
            meaning.choices.replace(' ', ", ")
        )),
        Shape::Number | Shape::Text => is_same_scalar(wanted, seen, kind),
    }
}

fn is_same_json(wanted: &Value, seen: &Seen) -> bool {
    let Ok(json) = serde_json::from_str::<Json>(&wanted.text) else { return false };
    match seen.value.opened() {
        Some(inner) => inner.equals(&json),
        None => (seen.value.has_parts() || !seen.is_whole) && seen.value.equals(&json),
    }
}

fn is_same_collection(wanted: &Value, value: &Typed) -> Truth {
    const REMEDY: &str = "write: contains, or compare a field of it or its length";
    let words: Vec<&str> = wanted.text.split(' ').collect();
    let is_json = wanted.text.starts_with(['[', '{']);
    match &value.shape {
        Shape::Set(items)
            if sorted(items.iter().map(|item| item.text.clone()))
                == sorted(words.iter().map(|word| (*word).into())) =>
        {
            Truth::Yes
        }
        Shape::Map(fields)
            if sorted(fields.iter().map(|(name, value)| format!("{name} {}", value.text)))
                == sorted(words.chunks(2).map(|pair| pair.join(" "))) =>
        {
            Truth::Yes
        }
        _ if is_json || wanted.text.is_empty() => Truth::No,
        Shape::Map(_) if words.len() == 1 => {
            Truth::unknown(format!("it is a map, not one value; {REMEDY}"))
        }
        _ if wanted.is_number => Truth::unknown(format!("it is a list, not a number; {REMEDY}")),
        Shape::List(items)
            if items.iter().map(|item| item.text.as_str()).eq(words.iter().copied()) =>
        {
            Truth::Yes
        }
        _ if value.text.is_empty() => Truth::vacuous(NOTHING_SEARCHED),
        _ if words.len() == 1 || value.has(&|item| item.text == wanted.text) => {
            Truth::vacuous(format!("it is a list, not one value; {REMEDY}"))
        }
        _ => Truth::No,
    }
}

fn sorted(texts: impl Iterator<Item = String>) -> Vec<String> {
    let mut texts: Vec<String> = texts.collect();
    texts.sort();
    texts
}

fn is_same_scalar(wanted: &Value, seen: &Seen, kind: &Kind) -> Truth {
    let text = &seen.value.text;
    let is_number = matches!(seen.value.shape, Shape::Number);
    let has_units =
        !matches!(seen.meaning.unit, Unit::Unknown | Unit::Plain) || kind.document().is_some();
    // In quotes, "48mb" is a size only where sizes are expected, and "7.1" is not "7.10".
    let is_resource = ["cpu", "memory"].contains(&seen.name.as_str()) || text.ends_with(['i', 'm']);
    let is_quantity = has_units && (wanted.has_unit() || is_resource);
    let are_amounts = Value::is_amount(text) && Value::is_amount(&wanted.text);
    if are_amounts && (wanted.is_number || is_number || is_quantity) {
        return wanted
            .compare(text, seen.meaning.unit, seen.units)
            .map_or_else(Truth::unknown, |order| order.is_eq().into());
    }
    let is_of_redis = matches!(kind, Kind::Setting(_) | Kind::Command(_) | Kind::Number)
        && !kind.is("EVAL EVALSHA FCALL GET");
    match wanted.text.as_str() {
        _ if seen.name == "notify-keyspace-events" => (events(text) == events(&wanted.text)).into(),
        _ if is_number && is_of_redis => Truth::unknown("it is a number; write a number"),
        "" => Truth::No,
        _ if seen.is_whole && kind.is("INFO CLUSTER|INFO") => {
            Truth::unknown("it has many fields; write: the field \"…\" of the answer")
        }
        _ if text.trim().contains('\n') => {
            Truth::vacuous("it has several lines; write: does not contain")
        }
        _ if text.is_empty()
            && seen.is_whole
            && matches!(kind, Kind::Script(_) | Kind::Other | Kind::Log) =>
        {
            Truth::vacuous(NOTHING_SEARCHED)
        }
        _ if wanted.is_number => Truth::vacuous("it is not a number; write the text in quotes"),
        other if kind.document().is_some() && text.trim().eq_ignore_ascii_case(other.trim()) => {
            Truth::vacuous("it differs only in capitals or spaces; write it as it is")
        }
        other if text.starts_with(&format!("{other};")) => {
            Truth::vacuous("it is this value with parameters; write: does not contain")
        }
        other => search::implied(other, seen, kind).unwrap_or(Truth::No),
    }
}

/// The classes of keyspace events, in any order. `A` stands for most of them.
fn events(text: &str) -> BTreeSet<char> {
    text.replace('A', "g$lshzxetd").chars().collect()
}

fn is_within(low: Option<&Value>, high: Option<&Value>, value: &Typed, seen: &Seen) -> Truth {
    // A range with a negative end is about the special values themselves.
    let is_literal = low.iter().chain(&high).any(|end| end.text.starts_with('-'));
    let has_item_for_each_key = seen.is_whole && seen.meaning.nothing != Nothing::Unknown;
    match &value.shape {
        Shape::Nothing => Truth::Neither,
        // The fields of `HTTL` and the values of `MGET`.
        Shape::List(items) if items.len() == 1 || has_item_for_each_key => {
            Truth::of_each(items.iter().map(|item| is_within(low, high, item, seen)))
        }
        Shape::List(_) | Shape::Set(_) | Shape::Map(_) => {
            Truth::unknown("it is not one number; compare a field of it or its length")
        }
        _ if seen.meaning.special(&value.text).is_some() && !is_literal => Truth::Neither,
        Shape::Flag | Shape::Number | Shape::Text => {
            let order = |end: Option<&Value>| {
                end.map(|end| end.compare(&value.text, seen.meaning.unit, seen.units)).transpose()
            };
            match (order(low), order(high)) {
                (Err(why), _) | (_, Err(why)) => Truth::unknown(why),
                (Ok(low), Ok(high)) => {
                    (low != Some(Ordering::Less) && high != Some(Ordering::Greater)).into()
                }
            }
        }
    }
}

/// Whether it is only the frame of what a reader means: `resources: {}`, an empty password, a
/// channel with 0 subscribers.
fn is_hollow(seen: &Seen, kind: &Kind) -> bool {
    let value = &seen.value;
    let is_empty = ["", "{}", "[]"].contains(&value.text.as_str());
    match &value.shape {
        _ if kind.document().is_some() => {
            is_empty
                && (PLACEHOLDERS.contains(&seen.name.as_str())
                    || seen.name.to_lowercase().contains("pass"))
        }
        _ if !seen.is_whole => false,
        Shape::Map(channels) if kind.is("PUBSUB") => {
            channels.iter().any(|(_, count)| count.text == "0")
        }
        Shape::List(_) if kind.is("XAUTOCLAIM XREADGROUP") => {
            !value.has(&|part| matches!(part.shape, Shape::Map(_)))
        }
        _ => is_empty && kind.is("JSON.GET"),
    }
}

fn is_present(value: &Typed, seen: &Seen, kind: &Kind) -> Truth {
    let is_reply = kind.command().is_some();
    let is_output = seen.is_whole && matches!(kind, Kind::Other | Kind::Script(_) | Kind::Log);
    let text = value.text.as_str();
    let is_report =
        kind.command().is_some_and(|command| command.is_report()) && kind.setting().is_none();
    match (&value.shape, seen.meaning.nothing) {
        (Shape::Nothing, _) => Truth::No,
        (Shape::Text, _)
            if is_report && text.lines().all(|line| line.is_empty() || line.starts_with("# ")) =>
        {
            Truth::No
        }
        _ if is_hollow(seen, kind) => {
            Truth::unknown("it is there, but holds nothing; compare its value, or a field of it")
        }
        // These have one item for each key, field or member that was asked for.
        (Shape::List(items), nothing)
            if is_reply && (seen.is_whole && nothing != Nothing::Unknown) =>
        {
            Truth::of_each(items.iter().map(|item| is_present(item, seen, kind)))
        }
        (Shape::List(items), _)
            if is_reply && items.iter().any(is_nothing) && !is_nothing(value) =>
        {
            Truth::unknown(
                "some of its items are nil; compare one, such as: the field \"/0\" of the answer",
            )
        }
        (Shape::List(items) | Shape::Set(items), _) if is_reply || is_output => {
            (!items.iter().all(is_nothing)).into()
        }
        (Shape::Map(fields), _) if is_reply || is_output => (!fields.is_empty()).into(),
        (Shape::List(_) | Shape::Set(_) | Shape::Map(_), _) => Truth::Yes,
        _ if is_output && text.is_empty() => Truth::No,
        (_, Nothing::NoKey(none) | Nothing::Unset(none)) if text == none => Truth::No,
        (_, Nothing::NoKey(_)) if seen.meaning.special(text).is_some() => {
            Truth::unknown("the key exists without an expiry; write: is -1, or send EXISTS")
        }
        (_, Nothing::Nil) if seen.meaning.special(text).is_some() => {
            Truth::unknown("the field is there, but it is not set; compare its value")
        }
        (_, Nothing::Below(all)) => match text.parse::<usize>() {
            Ok(0) => Truth::No,
            Ok(count) if count < all => Truth::Neither,
            Ok(_) => Truth::Yes,
            Err(_) => Truth::unknown("it is not a count; compare its value"),
        },
        (_, Nothing::Never) if text.is_empty() => Truth::No,
        (_, Nothing::Never) => Truth::unknown("it always has a value; compare that value"),
        (shape, Nothing::Unknown)
            if (is_output || matches!(shape, Shape::Number))
                && ["0", "-1", "-2", "false", "none", "(nil)"].contains(&text) =>
        {
            Truth::unknown(format!("{text} may mean that there is nothing; compare the value"))
        }
        _ => Truth::Yes,
    }
}
