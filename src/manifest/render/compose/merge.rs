//! Merges Compose files and services whose fields are in their long forms.

use serde_json::{Map, Value};
use std::collections::HashMap;

/// Takes the tags `!reset` and `!override` out of a document. Returns a tree of its keys, with
/// `true` at each field that had one.
pub(super) fn take_tags(value: &mut Value) -> Value {
    if let Some(inner) = value.get_mut("!override") {
        *value = inner.take();
        take_tags(value);
        return true.into();
    }
    let mut tags = Map::new();
    match value {
        Value::Object(fields) => fields.retain(|key, field| {
            let is_reset = field.get("!reset").is_some();
            let below = if is_reset { true.into() } else { take_tags(field) };
            tags.extend((!below.is_null()).then(|| (key.clone(), below)));
            !is_reset
        }),
        Value::Array(items) => {
            items.retain(|item| item.get("!reset").is_none());
            items.iter_mut().for_each(|item| drop(take_tags(item)));
        }
        _ => {}
    }
    if tags.is_empty() { Value::Null } else { tags.into() }
}

/// Removes the fields that an upper document has tagged.
pub(super) fn reset(lower: &mut Value, tags: &Value) {
    if let Some(fields) = lower.as_object_mut().filter(|_| tags.is_object()) {
        fields.retain(|key, field| {
            reset(field, &tags[key]);
            tags[key] != true
        });
    }
}

/// Lays `upper` over `lower`. `path` has their keys from the top of the document.
pub(super) fn merge(path: &[&str], lower: &mut Value, upper: Value) {
    let field = if let ["services", _, field @ ..] = path { field } else { &[] };
    match upper {
        _ if matches!(
            field,
            [.., "command" | "entrypoint"] | ["healthcheck", "test"] | ["environment", _]
        ) =>
        {
            *lower = upper;
        }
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
            let earlier = lower.as_array_mut().map(std::mem::take).unwrap_or_default();
            *lower = unique(field, earlier.into_iter().chain(upper)).into();
        }
        scalar => *lower = scalar,
    }
}

/// A later entry takes the position of an equal one. Mounts are equal if their targets are.
fn unique(field: &[&str], entries: impl Iterator<Item = Value>) -> Vec<Value> {
    let (mut kept, mut positions) = (Vec::new(), HashMap::new());
    for entry in entries {
        let identity = match field {
            ["volumes" | "configs" | "secrets"] => &entry["target"],
            ["env_file"] => &entry["path"],
            _ => &entry,
        };
        let position = *positions.entry(identity.clone()).or_insert(kept.len());
        match kept.get_mut(position) {
            Some(earlier) => *earlier = entry,
            None => kept.push(entry),
        }
    }
    kept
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
        #![proptest_config(crate::seeded(256))]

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
