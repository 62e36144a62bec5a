//! Merges Compose files and services. Their fields must already be in their long forms.
//!
//! The `upper` value overrides the `lower` one: it comes from a later file, or from a service that
//! extends another. The YAML tags `!reset` and `!override` discard the lower value of a field.

use serde_json::{Map, Value};
use std::collections::HashMap;

/// Removes the tags `!reset` and `!override` from a document, and the fields with `!reset`.
///
/// Returns a tree of the document's keys, with `true` at each field that had a tag, or null if no
/// field had one.
pub(super) fn take_tags(value: &mut Value) -> Value {
    if let Some(inner) = value.get_mut("!override") {
        *value = inner.take();
        take_tags(value);
        return true.into();
    }

    match value {
        Value::Object(fields) => take_tags_of_fields(fields),
        Value::Array(items) => {
            items.retain(|item| !has_reset_tag(item));
            for item in items {
                take_tags(item);
            }
            Value::Null
        }
        _ => Value::Null,
    }
}

fn take_tags_of_fields(fields: &mut Map<String, Value>) -> Value {
    let mut tags = Map::new();
    fields.retain(|key, field| {
        if has_reset_tag(field) {
            tags.insert(key.clone(), true.into());
            return false;
        }

        let nested_tags = take_tags(field);
        if !nested_tags.is_null() {
            tags.insert(key.clone(), nested_tags);
        }
        true
    });
    if tags.is_empty() { Value::Null } else { tags.into() }
}

fn has_reset_tag(value: &Value) -> bool {
    value.get("!reset").is_some()
}

/// Removes the fields that the upper document has tagged. `tags` is the result of [`take_tags`].
pub(super) fn reset(lower: &mut Value, tags: &Value) {
    if !tags.is_object() {
        return;
    }
    let Some(fields) = lower.as_object_mut() else { return };
    fields.retain(|key, field| {
        reset(field, &tags[key]);
        tags[key] != true
    });
}

/// Merges `upper` into `lower`. `path` holds the keys that lead to both from the top of the
/// document.
pub(super) fn merge(path: &[&str], lower: &mut Value, upper: Value) {
    let service_field = if let ["services", _, field @ ..] = path { field } else { &[] };
    if is_replaced_whole(service_field) {
        *lower = upper;
        return;
    }

    match upper {
        Value::Null => {}
        Value::Object(upper) => {
            if !lower.is_object() {
                *lower = Map::new().into();
            }
            for (key, value) in upper {
                merge(&[path, &[&key]].concat(), &mut lower[&key], value);
            }
        }
        Value::Array(upper) => {
            let earlier = lower.as_array_mut().map_or_default(std::mem::take);
            *lower = deduplicate(service_field, earlier.into_iter().chain(upper)).into();
        }
        scalar => *lower = scalar,
    }
}

/// Whether the upper value replaces this field of a service, even if it is a list or null.
fn is_replaced_whole(service_field: &[&str]) -> bool {
    matches!(
        service_field,
        [.., "command" | "entrypoint"] | ["healthcheck", "test"] | ["environment", _]
    )
}

/// Removes duplicates from a list: a later entry takes the position of an equal earlier one. Mounts
/// are equal if their targets are, and env files if their paths are.
fn deduplicate(service_field: &[&str], entries: impl Iterator<Item = Value>) -> Vec<Value> {
    let mut unique = Vec::new();
    let mut positions = HashMap::new();
    for entry in entries {
        let identity = match service_field {
            ["volumes" | "configs" | "secrets"] => &entry["target"],
            ["env_file"] => &entry["path"],
            _ => &entry,
        };
        let position = *positions.entry(identity.clone()).or_insert(unique.len());
        match unique.get_mut(position) {
            Some(earlier) => *earlier = entry,
            None => unique.push(entry),
        }
    }
    unique
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn service() -> impl Strategy<Value = Value> {
        let map = || prop::collection::btree_map("[ab]", "[xy]", 0..3);
        (map(), prop::collection::vec("[ab]", 0..3), map()).prop_map(
            |(mounts, command, environment)| {
                let volumes: Value = mounts
                    .iter()
                    .map(|(target, source)| json!({"source": source, "target": target}))
                    .collect();
                json!({"volumes": volumes, "command": command, "environment": environment})
            },
        )
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn the_upper_file_wins_and_a_second_merge_changes_nothing(mut merged in service(), upper in service()) {
            merge(&["services", "a"], &mut merged, upper.clone());
            let once = merged.clone();
            merge(&["services", "a"], &mut merged, upper.clone());
            prop_assert_eq!((&merged, &merged["command"]), (&once, &upper["command"]));
            let mounts = merged["volumes"].as_array().expect("a list");
            prop_assert!(mounts.len() <= 2 && upper["volumes"].as_array().expect("a list").iter().all(|mount| mounts.contains(mount)));
        }
    }
}
