//! Merges a new manifest or a patch into a live object, for the API server that this tool imitates
//! on this machine.

use super::json::map_mut;
use serde_json::{Map, Value};

/// The lists that are merged entry by entry, each with the fields that identify an entry. Other
/// lists are replaced as a whole.
const MERGE_KEYS: &[(&str, &[&str])] = &[
    ("containers", &["name"]),
    ("initContainers", &["name"]),
    ("ephemeralContainers", &["name"]),
    ("env", &["name"]),
    ("volumes", &["name"]),
    ("volumeMounts", &["mountPath"]),
    ("volumeDevices", &["devicePath"]),
    ("imagePullSecrets", &["name"]),
    ("ports", &["port", "protocol"]),
    ("ports", &["containerPort", "protocol"]),
    ("topologySpreadConstraints", &["topologyKey", "whenUnsatisfiable"]),
    ("hostAliases", &["ip"]),
    ("taints", &["key", "effect"]),
    ("secrets", &["name"]),
    ("ownerReferences", &["uid"]),
    ("conditions", &["type"]),
];

/// Merges as server-side apply does for a single field manager.
///
/// Fields of `manifest` are set. Fields that only `last_applied` has are removed. Fields that
/// others added to `live` stay.
pub(super) fn apply(live: &Value, last_applied: &Value, manifest: &Value) -> Value {
    merge_value("", Some(live), Some(last_applied), manifest)
}

/// Merges one value of the manifest with its live and its last applied version. `field_name` is the
/// field that holds the value, or empty for the root and for list entries.
fn merge_value(
    field_name: &str,
    live: Option<&Value>,
    last_applied: Option<&Value>,
    desired: &Value,
) -> Value {
    match desired {
        Value::Object(desired) => {
            let live = live.and_then(Value::as_object);
            let last_applied = last_applied.and_then(Value::as_object);
            Value::Object(merge_object(live, last_applied, desired))
        }
        Value::Array(desired) => {
            Value::Array(merge_list(field_name, entries(live), entries(last_applied), desired))
        }
        scalar => scalar.clone(),
    }
}

fn merge_object(
    live: Option<&Map<String, Value>>,
    last_applied: Option<&Map<String, Value>>,
    desired: &Map<String, Value>,
) -> Map<String, Value> {
    let mut merged = live.cloned().unwrap_or_default();
    if let Some(last_applied) = last_applied {
        merged.retain(|field, _| desired.contains_key(field) || !last_applied.contains_key(field));
    }

    for (field, value) in desired {
        let live_value = live.and_then(|live| live.get(field));
        let last_value = last_applied.and_then(|last_applied| last_applied.get(field));
        merged.insert(field.clone(), merge_value(field, live_value, last_value, value));
    }
    merged
}

fn merge_list(
    list_name: &str,
    live: &[Value],
    last_applied: &[Value],
    desired: &[Value],
) -> Vec<Value> {
    let Some(keys) = merge_keys(list_name, desired) else { return desired.to_vec() };

    let mut merged = Vec::new();
    for entry in desired {
        let live_entry = find_entry(live, entry, keys);
        let last_entry = find_entry(last_applied, entry, keys);
        let mut merged_entry = merge_value("", live_entry, last_entry, entry);
        if list_name == "volumes" {
            // As with `kubectl apply`, a volume has only the source that the manifest gives, and
            // not the `emptyDir` that it got by default.
            map_mut(&mut merged_entry).retain(|field, _| entry.get(field).is_some());
        }
        merged.push(merged_entry);
    }

    // Entries that another manager added stay.
    for entry in live {
        let is_from_our_manifests = find_entry(desired, entry, keys).is_some()
            || find_entry(last_applied, entry, keys).is_some();
        if !is_from_our_manifests {
            merged.push(entry.clone());
        }
    }
    merged
}

/// Returns the entries of a list, and none for any other value.
fn entries(list: Option<&Value>) -> &[Value] {
    match list {
        Some(Value::Array(entries)) => entries,
        _ => &[],
    }
}

/// Returns the fields that identify the entries of a list. `None` if the list is replaced as a
/// whole.
fn merge_keys(list_name: &str, entries: &[Value]) -> Option<&'static [&'static str]> {
    for &(name, keys) in MERGE_KEYS {
        // The first key distinguishes the `ports` of a Service from those of a container.
        if name == list_name && entries.iter().all(|entry| entry.get(keys[0]).is_some()) {
            return Some(keys);
        }
    }
    None
}

/// Returns the entry of `list` that has the same values as `entry` for all `keys`.
fn find_entry<'a>(list: &'a [Value], entry: &Value, keys: &[&str]) -> Option<&'a Value> {
    list.iter().find(|other| keys.iter().all(|key| key_value(other, key) == key_value(entry, key)))
}

/// Returns the value of a merge key as JSON text. A missing `protocol` counts as TCP.
fn key_value(entry: &Value, key: &str) -> Option<String> {
    match entry.get(key) {
        Some(value) => Some(value.to_string()),
        None if key == "protocol" => Some("\"TCP\"".to_owned()),
        None => None,
    }
}

/// Applies a JSON merge patch (RFC 7396).
pub(super) fn patch(target: &mut Value, changes: &Value) {
    let Value::Object(changed_fields) = changes else {
        *target = changes.clone();
        return;
    };

    let fields = map_mut(target);
    for (field, value) in changed_fields {
        if value.is_null() {
            fields.shift_remove(field);
        } else {
            patch(fields.entry(field.clone()).or_insert(Value::Null), value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case::dropped_field_goes(json!({ "a": 1, "b": 2 }), json!({ "a": 1, "b": 2 }), json!({ "a": 1 }), json!({ "a": 1 }))]
    #[case::default_stays(json!({ "a": 1, "filled": 2 }), json!({ "a": 1 }), json!({ "a": 3 }), json!({ "a": 3, "filled": 2 }))]
    #[case::keyed_list(
        json!({ "containers": [{ "name": "a", "image": "x", "filled": 1 }, { "name": "b" }] }),
        json!({ "containers": [{ "name": "a", "image": "x" }, { "name": "b" }] }),
        json!({ "containers": [{ "name": "a", "image": "y" }] }),
        json!({ "containers": [{ "name": "a", "image": "y", "filled": 1 }] }))]
    #[case::ports(
        json!({ "ports": [{ "port": 1, "protocol": "TCP", "nodePort": 3 }, { "port": 2, "protocol": "TCP" }] }),
        json!({ "ports": [{ "port": 1 }, { "port": 2 }] }),
        json!({ "ports": [{ "port": 1 }] }),
        json!({ "ports": [{ "port": 1, "protocol": "TCP", "nodePort": 3 }] }))]
    #[case::plain_list(json!({ "args": ["a", "b"] }), json!({ "args": ["a", "b"] }), json!({ "args": ["c"] }), json!({ "args": ["c"] }))]
    fn an_apply_changes_what_its_manager_said(
        #[case] live: Value,
        #[case] before: Value,
        #[case] now: Value,
        #[case] expected: Value,
    ) {
        assert_eq!(apply(&live, &before, &now), expected);
    }

    #[test]
    fn a_patch_with_null_takes_away() {
        let mut target = json!({ "a": { "b": 1, "c": 2 } });
        patch(&mut target, &json!({ "a": { "b": null, "d": [1], "e": {} } }));
        assert_eq!(target, json!({ "a": { "c": 2, "d": [1], "e": {} } }));
    }
}
