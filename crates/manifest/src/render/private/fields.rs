//! Lists the values in objects, commands and files, each with the name that it follows.
//!
//! Of a Kubernetes object, only the fields that carry data for a program count. Its structure, such
//! as names, images and ports, is what reports are about.

use crate::{
    Object,
    object::{objects::is_built_in, pointer},
    redis::roles::clients::settings::entries,
};
use redis_conformance_base::redact::is_option;
use serde_json::Value;

/// The fields of built-in kinds that carry data, with everything below them.
const DATA_FIELDS: [&str; 6] = ["annotations", "args", "binaryData", "command", "data", "value"];
/// This program's own annotations begin with this.
const OWN_ANNOTATIONS: &str = "redis-conformance.io/";

/// A value, and the variable, key or option before it.
pub(super) struct NamedValue {
    pub(super) name: String,
    pub(super) value: String,
    /// The JSON pointer of its field.
    pub(super) at: String,
}

/// Returns the data of an object. A document that is no object, such as Helm values, is all data.
pub(super) fn data_of(object: &Object) -> Vec<NamedValue> {
    if object.kind() == "Secret" {
        let entries = object.entries().into_iter();
        return entries.map(|(name, (value, at))| NamedValue { name, value, at }).collect();
    }

    let mut values = Vec::new();
    let is_object = !object.kind().is_empty() && !object.api_version().is_empty();
    collect("", &object.json, "", &mut values);
    if is_object {
        let is_custom = !is_built_in(object.api_version());
        values.retain(|NamedValue { name, at, .. }| {
            let is_data = at.split('/').any(|field| DATA_FIELDS.contains(&field))
                || (is_custom && at.starts_with("/spec/"));
            is_data && !name.starts_with(OWN_ANNOTATIONS)
        });
    }
    values
}

fn collect(name: &str, value: &Value, at: &str, values: &mut Vec<NamedValue>) {
    match value {
        Value::Null => {}
        Value::Bool(_) | Value::Number(_) => {
            values.push(NamedValue { name: name.into(), value: value.to_string(), at: at.into() });
        }
        Value::String(text) => {
            values.push(NamedValue { name: name.into(), value: text.clone(), at: at.into() });
        }
        Value::Array(items) if items.iter().all(Value::is_string) => {
            for (name, value) in argument_values(name, items.iter().filter_map(Value::as_str)) {
                values.push(NamedValue { name: name.into(), value: value.into(), at: at.into() });
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect(name, item, &pointer::item(at, index), values);
            }
        }
        Value::Object(fields) => {
            // In `{name: PIN, value: 4711}`, the field `name` says what the value is.
            let variable = fields.get("value").and(fields.get("name")).and_then(Value::as_str);
            for (key, field) in fields {
                let name = match (key.as_str(), variable) {
                    ("name", Some(_)) => continue,
                    ("value", Some(variable)) => variable,
                    (key, _) => key,
                };
                collect(name, field, &pointer::join(at, key), values);
            }
        }
    }
}

/// Returns the arguments that are not options, each after the word that precedes it. `before`
/// precedes the first.
pub(crate) fn argument_values<'w>(
    before: &'w str,
    words: impl Iterator<Item = &'w str>,
) -> Vec<(&'w str, &'w str)> {
    let mut values = Vec::new();
    let mut previous = before;
    for word in words {
        match word.split_once('=') {
            Some((option, value)) if is_option(option) => values.push((option, value)),
            _ if is_option(word) => {}
            _ => values.push((previous, word)),
        }
        previous = word;
    }
    values
}

/// Returns the keys and values of a file in any usual format, also that of `redis.conf`.
pub(super) fn settings_in(text: &str) -> impl Iterator<Item = (String, String)> {
    entries(text).into_iter().map(|entry| match entry.value.split_once(char::is_whitespace) {
        Some((key, value)) if entry.key.is_empty() => {
            (key.to_owned(), value.trim().trim_matches(['"', '\'']).to_owned())
        }
        _ => (entry.key, entry.value),
    })
}
