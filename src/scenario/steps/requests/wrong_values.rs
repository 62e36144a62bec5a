//! Values that a check may refuse, the most realistic first. The check itself decides which of them
//! it does refuse.

use crate::scenario::steps::words::{Comparison, Meaning, Nothing, Unit, Units, Value};
use serde_json::{Value as Json, json};
use std::cmp::Ordering;

const OTHER: &str = "other";
/// Values that turn on a setting which takes no plain number.
const TURNED_ON: [(&str, &str); 2] = [("save", "3600 1"), ("notify-keyspace-events", "KEA")];

/// Redis should start with each of them.
pub(super) fn of_setting(name: &str, comparison: &Comparison) -> Vec<String> {
    let meaning = Meaning::of_setting(name);
    let written = written_values(comparison);
    let names_a_choice = written.iter().any(|value| {
        !value.text.is_empty() && meaning.choices.contains(&value.text.to_lowercase())
    });
    if names_a_choice {
        return meaning.choices.split(' ').map(str::to_owned).collect();
    }
    let mut values: Vec<String> =
        numbers_around(&written, meaning.unit, Units::Redis).iter().map(u64::to_string).collect();
    values.extend(written.iter().map(|value| {
        if value.is_number { value.text.replace(' ', "") } else { value.text.clone() }
    }));
    if let Nothing::Unset(off) = meaning.nothing {
        values.push(off.to_owned());
        values.push(turned_on(name, meaning).to_owned());
    }
    values.push(OTHER.to_owned());
    // Any other text breaks a range, but Redis refuses it.
    if matches!(comparison, Comparison::Range(..)) {
        values.retain(|value| value.parse::<i64>().is_ok());
    }
    values
}

fn turned_on(name: &str, meaning: Meaning) -> &'static str {
    match TURNED_ON.iter().find(|(setting, _)| *setting == name) {
        Some((_, value)) => value,
        None if matches!(meaning.unit, Unit::Size(_)) => "100000000",
        None => "60",
    }
}

/// `None` removes the field.
pub(super) fn of_field(
    name: &str,
    current: Option<&Json>,
    comparison: &Comparison,
) -> Vec<Option<Json>> {
    let written = written_values(comparison);
    let mut values = Vec::new();
    for number in numbers_around(&written, Meaning::of_resource(name).unit, Units::Kubernetes) {
        values.extend([json!(number), json!(number.to_string())]);
    }
    for Value { text, .. } in &written {
        values.extend(serde_json::from_str::<Json>(text).ok());
        if matches!(comparison, Comparison::Lacks(_)) {
            values.extend(current.and_then(|current| with_more(current, text)));
        }
        if comparison.denied().is_some() {
            values.push(json!(text));
        }
        if matches!(comparison, Comparison::Contains(_)) {
            values.extend(current.and_then(|current| {
                serde_json::from_str::<Json>(&current.to_string().replace(text, OTHER)).ok()
            }));
        }
    }
    values.extend(current.and_then(|current| with_more(current, OTHER)));
    values.extend([
        json!(true),
        json!(false),
        json!(1),
        json!(OTHER),
        json!([OTHER]),
        json!([{}]),
        json!({ OTHER: "1" }),
        json!({}),
    ]);
    values.retain(|value| {
        current
            .is_none_or(|current| std::mem::discriminant(current) == std::mem::discriminant(value))
    });
    values.into_iter().map(Some).chain([None]).collect()
}

/// A text or a list with this text at its end.
fn with_more(current: &Json, text: &str) -> Option<Json> {
    match current {
        Json::String(old) if old.ends_with('\n') => Some(json!(format!("{old}{text}\n"))),
        Json::String(old) => Some(json!(format!("{old}-{text}"))),
        Json::Array(items) => Some(items.iter().cloned().chain([json!(text)]).collect()),
        _ => None,
    }
}

fn written_values(comparison: &Comparison) -> Vec<Value> {
    match comparison {
        Comparison::Is(value) | Comparison::IsNot(value) | Comparison::HasAt(value, _) => {
            vec![value.clone()]
        }
        Comparison::Contains(text) | Comparison::Lacks(text) => {
            vec![Value { text: text.clone(), is_number: false }]
        }
        Comparison::Matches(pattern) => vec![Value {
            text: pattern.trim_matches(['*', '.', '^', '$']).to_owned(),
            is_number: false,
        }],
        Comparison::Range(low, high) => low.iter().chain(high).cloned().collect(),
        _ => Vec::new(),
    }
}

/// The nearest round number below and above each amount, without a unit.
fn numbers_around(amounts: &[Value], unit: Unit, units: Units) -> Vec<u64> {
    let mut round = vec![0];
    round.extend((0..15).flat_map(|power| (1..10).map(move |digit| digit * 10_u64.pow(power))));
    let mut nearest = Vec::new();
    for amount in amounts {
        let is = |number: u64, order: Ordering| {
            amount.compare(&number.to_string(), unit, units) == Ok(order)
        };
        nearest.extend(round.iter().copied().rfind(|number| is(*number, Ordering::Less)));
        nearest.extend(round.iter().copied().find(|number| is(*number, Ordering::Greater)));
    }
    nearest
}
