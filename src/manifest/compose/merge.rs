//! Merges Compose files and services by the rules of the specification.

use serde_json::{Map, Value};

/// Brings the fields that may be a list or a map into one form, so that they can be merged.
pub(super) fn normalise(service: &mut Value) {
    for field in ["environment", "depends_on", "networks", "env_file", "tmpfs"] {
        let Some(value) = service.get_mut(field) else { continue };
        let value = if value.get("!override").is_some() { &mut value["!override"] } else { value };
        *value = match value.take() {
            Value::Array(entries) if !["env_file", "tmpfs"].contains(&field) => {
                let entry = |text: &str| {
                    text.split_once('=').map_or((text.to_owned(), Value::Null), |(name, value)| (name.to_owned(), value.into()))
                };
                Value::Object(entries.iter().filter_map(Value::as_str).map(entry).collect())
            }
            one @ Value::String(_) => Value::Array(vec![one]),
            other => other,
        };
    }
}

/// Lays `upper` over `lower`. `field` is their key.
pub(super) fn merge(field: &str, lower: &mut Value, upper: Value) {
    match (lower, upper) {
        (lower, Value::Object(mut upper)) if upper.contains_key("!override") => {
            *lower = Value::Null;
            merge(field, lower, upper.shift_remove("!override").unwrap_or_default());
        }
        (lower, Value::Object(upper)) => {
            if !lower.is_object() {
                *lower = Value::Object(Map::new());
            }
            let Value::Object(lower) = lower else { return };
            for (key, value) in upper {
                if value.get("!reset").is_some() {
                    lower.shift_remove(&key);
                } else {
                    merge(&key, lower.entry(&key).or_insert(Value::Null), value);
                }
            }
        }
        (Value::Array(lower), Value::Array(upper)) if !["command", "entrypoint", "test"].contains(&field) => {
            for entry in upper {
                match lower.iter_mut().find(|known| identity(field, known) == identity(field, &entry)) {
                    Some(known) => *known = entry,
                    None => lower.push(entry),
                }
            }
        }
        // A key without a value only declares a volume or a network.
        (Value::Object(_), Value::Null) => {}
        (lower, upper) => *lower = upper,
    }
}

/// What makes two entries of a list the same one: for mounts their target.
fn identity(field: &str, entry: &Value) -> Value {
    match (field, entry) {
        ("volumes", Value::String(text)) => text.split(':').nth(1).unwrap_or(text).into(),
        ("volumes" | "configs" | "secrets", Value::Object(fields)) => {
            fields.get("target").or(fields.get("source")).cloned().unwrap_or_default()
        }
        _ => entry.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn service() -> impl Strategy<Value = Value> {
        let mounts = prop::collection::btree_map("[ab]", "[xy]", 0..3);
        (mounts, prop::collection::vec("[ab]", 0..3), prop::collection::vec("[AB]=[12]", 0..3)).prop_map(
            |(mounts, command, environment)| {
                let volumes: Vec<String> = mounts.iter().map(|(target, source)| format!("{source}:/{target}")).collect();
                let mut service = serde_json::json!({"volumes": volumes, "command": command, "environment": environment});
                normalise(&mut service);
                service
            },
        )
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn the_upper_file_wins_and_a_second_merge_changes_nothing(mut merged in service(), upper in service()) {
            merge("", &mut merged, upper.clone());
            let once = merged.clone();
            merge("", &mut merged, upper.clone());
            prop_assert_eq!((&merged, &merged["command"]), (&once, &upper["command"]));
            let mounts = merged["volumes"].as_array().expect("a list");
            prop_assert!(mounts.len() <= 2 && upper["volumes"].as_array().expect("a list").iter().all(|mount| mounts.contains(mount)));
        }
    }
}
