//! Compares JSON with a list of the fields that it had. More fields and more values are no difference.
//!
//! A row has four cells: the field's path; which objects have it (`always`, `sometimes`, or those in which another field has a value:
//! `outcome=failed`); its types; values that it must still have in some object.

use serde_json::Value;

/// Fails with every row that is no longer true of the documents.
pub(crate) fn are_as_listed(list: &str, documents: &[Value]) {
    let rows = list.lines().filter(|row| !row.starts_with('#'));
    let lost: Vec<String> =
        rows.filter_map(|row| Some(format!("{row}: {}", what_is_lost(row, documents)?))).collect();
    assert!(!documents.is_empty() && lost.is_empty(), "{}", lost.join("\n"));
}

fn what_is_lost(row: &str, documents: &[Value]) -> Option<String> {
    let mut cells = row.split('\t');
    let mut cell = || cells.next().unwrap_or_default();
    let (path, when, types, values) = (cell(), cell(), cell(), cell());
    let (above, name) = path.rsplit_once('.').unwrap_or(("", path));
    let has_it = |object: &Value| match when.split_once('=') {
        Some((other, value)) => text(&object[other]) == value,
        None => when == "always",
    };
    let objects = at(documents, above);
    let found: Vec<&Value> = objects.iter().filter_map(|object| object.get(name)).collect();
    let without = objects.iter().find(|object| has_it(object) && object.get(name).is_none());
    let other = found
        .iter()
        .map(|value| kind(value))
        .find(|kind| !types.split(' ').any(|known| known == kind));
    let gone =
        values.split_whitespace().find(|value| !found.iter().any(|found| text(found) == *value));
    match (found.is_empty(), without, other, gone) {
        (true, ..) => Some("it is gone".into()),
        (_, Some(object), ..) => Some(format!("it is not in {object}")),
        (_, _, Some(kind), _) => Some(format!("it is also {kind}")),
        (.., Some(value)) => Some(format!("it is never {value}")),
        _ => None,
    }
}

/// What stands at a path, in each document and in each entry of the lists on the way.
fn at<'v>(documents: &'v [Value], path: &str) -> Vec<&'v Value> {
    let names = path.split('.').filter(|name| !name.is_empty());
    names.fold(documents.iter().collect(), |found, name| {
        let below = found.into_iter().filter_map(|value| value.get(name));
        below
            .flat_map(|value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice))
            .collect()
    })
}

fn kind(value: &Value) -> String {
    match value {
        Value::Null => "null".into(),
        Value::Bool(_) => "boolean".into(),
        Value::Number(_) => "number".into(),
        Value::String(_) => "string".into(),
        Value::Array(entries) => format!("[{}]", entries.first().map_or_default(kind)),
        Value::Object(_) => "object".into(),
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), ToOwned::to_owned)
}
