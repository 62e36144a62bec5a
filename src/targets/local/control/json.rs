//! What the control plane does to objects as JSON: fields set, owners named, conditions kept;
//! reading is `manifest::json`.

use crate::manifest::ObjectKey;
pub(super) use crate::manifest::{
    json::{condition, controller, has, holds, labels, list, map, number, text},
    setters::{default, entry, map_mut, set},
};
use serde_json::{Value, json};

/// The list inside `value`, made one where it is none.
pub(super) fn list_mut(value: &mut Value) -> &mut Vec<Value> {
    if !value.is_array() {
        *value = json!([]);
    }
    match value {
        Value::Array(list) => list,
        _ => unreachable!("made a list above"),
    }
}

/// The texts in the list at a JSON pointer.
pub(super) fn strings(object: &Value, pointer: &str) -> Vec<String> {
    list(object, pointer).iter().filter_map(|text| text.as_str().map(str::to_owned)).collect()
}

/// What names the object.
pub(super) fn key(object: &Value) -> ObjectKey {
    ObjectKey {
        kind: text(object, "/kind").to_owned(),
        namespace: text(object, "/metadata/namespace").to_owned(),
        name: text(object, "/metadata/name").to_owned(),
    }
}

/// A key from its parts.
pub(super) fn key_of(kind: &str, namespace: &str, name: &str) -> ObjectKey {
    ObjectKey { kind: kind.to_owned(), namespace: namespace.to_owned(), name: name.to_owned() }
}

/// Whether `owner` controls `object`.
pub(super) fn is_controlled_by(object: &Value, owner: &Value) -> bool {
    controller(object).is_some_and(|reference| reference["uid"] == owner["metadata"]["uid"])
}

/// The reference by which `owner` controls what it makes.
pub(super) fn owner_reference(owner: &Value) -> Value {
    json!([{
        "apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"], "controller": true, "blockOwnerDeletion": true
    }])
}

/// Sets a condition; the transition time moves only with the status.
pub(super) fn set_condition(
    object: &mut Value,
    kind: &str,
    status: &str,
    reason: &str,
    message: &str,
) {
    let before = condition(object, kind).cloned();
    let since = match &before {
        Some(before) if before["status"] == status => before["lastTransitionTime"].clone(),
        _ => super::clock::now(),
    };
    let mut condition = json!({ "type": kind, "status": status, "lastTransitionTime": since });
    if !reason.is_empty() {
        condition["reason"] = reason.into();
    }
    if !message.is_empty() {
        condition["message"] = message.into();
    }
    let conditions = list_mut(entry(entry(object, "status"), "conditions"));
    match conditions.iter_mut().find(|condition| condition["type"] == kind) {
        Some(place) => *place = condition,
        None => conditions.push(condition),
    }
}

/// Takes a condition away.
pub(super) fn clear_condition(object: &mut Value, kind: &str) {
    if let Some(conditions) = object.pointer_mut("/status/conditions").and_then(Value::as_array_mut)
    {
        conditions.retain(|condition| condition["type"] != kind);
    }
}
