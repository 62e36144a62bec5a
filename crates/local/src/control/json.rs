//! Helpers for Kubernetes objects as JSON, in the cluster that this tool imitates on this machine:
//! keys, owner references and conditions. The general getters and setters are re-exported from
//! `manifest`.

use redis_conformance_manifest::ObjectKey;
pub(super) use redis_conformance_manifest::{
    json::{condition, controller, has, holds, labels, list, map, number, text},
    setters::{entry, map_mut, set, set_default},
};
use serde_json::{Value, json};

/// Returns `value` as a list. Any other value is first replaced with an empty list.
pub(super) fn list_mut(value: &mut Value) -> &mut Vec<Value> {
    if !value.is_array() {
        *value = json!([]);
    }
    match value {
        Value::Array(list) => list,
        _ => unreachable!("made a list above"),
    }
}

/// Returns the strings in the list at a JSON pointer.
pub(super) fn strings(object: &Value, pointer: &str) -> Vec<String> {
    list(object, pointer).iter().filter_map(|entry| entry.as_str().map(str::to_owned)).collect()
}

/// Returns the kind, namespace and name of the object.
pub(super) fn key(object: &Value) -> ObjectKey {
    ObjectKey {
        kind: text(object, "/kind").to_owned(),
        namespace: text(object, "/metadata/namespace").to_owned(),
        name: text(object, "/metadata/name").to_owned(),
    }
}

/// Builds a key. The namespace is empty for a cluster-scoped object.
pub(super) fn key_of(kind: &str, namespace: &str, name: &str) -> ObjectKey {
    ObjectKey { kind: kind.to_owned(), namespace: namespace.to_owned(), name: name.to_owned() }
}

/// Whether `owner` controls `object`.
pub(super) fn is_controlled_by(object: &Value, owner: &Value) -> bool {
    controller(object).is_some_and(|reference| reference["uid"] == owner["metadata"]["uid"])
}

/// Returns the `ownerReferences` for an object that `owner` controls.
pub(super) fn owner_reference(owner: &Value) -> Value {
    json!([{
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"],
        "controller": true,
        "blockOwnerDeletion": true
    }])
}

/// Sets a condition in the object's status. Its `lastTransitionTime` changes only if its `status`
/// does.
pub(super) fn set_condition(
    object: &mut Value,
    condition_type: &str,
    status: &str,
    reason: &str,
    message: &str,
) {
    let transition_time = match condition(object, condition_type) {
        Some(previous) if previous["status"] == status => previous["lastTransitionTime"].clone(),
        _ => super::clock::now(),
    };

    let mut updated =
        json!({ "type": condition_type, "status": status, "lastTransitionTime": transition_time });
    if !reason.is_empty() {
        updated["reason"] = reason.into();
    }
    if !message.is_empty() {
        updated["message"] = message.into();
    }

    let conditions = list_mut(entry(entry(object, "status"), "conditions"));
    match conditions.iter_mut().find(|condition| condition["type"] == condition_type) {
        Some(existing) => *existing = updated,
        None => conditions.push(updated),
    }
}

/// Removes the condition of this type from the object's status.
pub(super) fn clear_condition(object: &mut Value, condition_type: &str) {
    if let Some(conditions) = object.pointer_mut("/status/conditions").and_then(Value::as_array_mut)
    {
        conditions.retain(|condition| condition["type"] != condition_type);
    }
}
