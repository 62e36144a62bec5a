//! The value that a failed check asks for, as Redis or Kubernetes would take it.

use super::{answer::Kind, part::Seen};
use crate::{
    base::redact::names::{CREDENTIALS, mentions},
    manifest::Object,
    scenario::steps::words::{Check, Comparison, Meaning, Part, Unit, Units, Value},
    verdicts::finding::Correction,
};
use serde_json::Value as Json;
use std::{cmp::Ordering, num::NonZeroU32};

/// `None` unless the check names one value of a setting, or of a field of an object.
pub(super) fn of(check: &Check, kind: &Kind, seen: Option<&Seen>) -> Option<Correction> {
    match (kind, check.looks_at()) {
        // The fields of a Compose service have other names in its file.
        (Kind::Object(object), Part::Field(pointer))
            if object.kind() != "Secret" && !object.is_of_compose() =>
        {
            let value = match &check.comparison {
                Comparison::Absent => None,
                comparison => Some(field_value(object, &pointer, wanted(comparison, seen)?)?),
            };
            pointer.starts_with('/').then(|| Correction::Field {
                object: object.key(),
                pointer,
                value,
            })
        }
        (_, Part::Whole) => {
            let name = kind
                .setting()
                .filter(|name| !mentions(name, CREDENTIALS))?
                .replace("slave", "replica");
            let value = setting_value(&name, &seen?.value.text, wanted(&check.comparison, seen)?)?;
            Some(Correction::Setting { name, value })
        }
        _ => None,
    }
}

/// Of a range, the end that is nearest to what was seen.
fn wanted<'c>(comparison: &'c Comparison, seen: Option<&Seen>) -> Option<&'c Value> {
    let is_below = |low: &Value| {
        seen.is_some_and(|seen| {
            low.compare(&seen.value.text, seen.meaning.unit, seen.units) == Ok(Ordering::Less)
        })
    };
    match comparison {
        Comparison::Is(value) | Comparison::HasAt(value, _) => Some(value),
        Comparison::Range(Some(low), _) if is_below(low) => Some(low),
        Comparison::Range(low, high) => high.as_ref().or(low.as_ref()),
        _ => None,
    }
}

/// `None` unless Redis is known to take a value of this form.
fn setting_value(name: &str, seen: &str, wanted: &Value) -> Option<String> {
    let meaning = Meaning::of_setting(name);
    if seen.parse::<i64>().is_ok() {
        let number = wanted.spelled(meaning.unit, Units::Redis)?;
        let is_special = meaning.specials.iter().any(|(special, _)| *special == number);
        return (is_special || !number.starts_with(['0', '-'])).then_some(number);
    }
    let text = &wanted.text;
    let is_valid = match name {
        "save" => {
            text.split(' ').count().is_multiple_of(2)
                && text.split(' ').all(|number| number.parse::<NonZeroU32>().is_ok())
        }
        "notify-keyspace-events" => {
            !text.is_empty() && text.chars().all(|class| "AKEg$lshzxetmdn".contains(class))
        }
        _ => meaning.is_choice(seen) && meaning.is_choice(text),
    };
    is_valid.then(|| text.clone())
}

fn field_value(object: &Object, pointer: &str, wanted: &Value) -> Option<Json> {
    let unit = Meaning::of_resource(pointer.rsplit('/').next()?).unit;
    let is_amount = wanted.is_number || matches!(unit, Unit::Size(_));
    let text = if is_amount && wanted.has_unit() {
        wanted.spelled(unit, Units::Kubernetes)?
    } else {
        wanted.text.clone()
    };
    let takes_text = pointer.ends_with("/value")
        || ["/data/", "abels/", "/annotations/"].iter().any(|map| pointer.contains(map));
    let parsed = serde_json::from_str::<Json>(&text).ok().filter(|_| !takes_text);
    match object.at(pointer) {
        Some(Json::Array(items))
            if parsed.is_none() && items.len() == 1 && !text.contains([' ', ',']) =>
        {
            Some(vec![text].into())
        }
        Some(Json::Array(_)) => parsed.filter(Json::is_array),
        Some(Json::Object(_)) => parsed.filter(Json::is_object),
        Some(Json::Bool(_)) => parsed.filter(Json::is_boolean),
        Some(Json::String(_)) if !wanted.is_number => Some(text.into()),
        _ => Some(parsed.unwrap_or_else(|| text.into())),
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
