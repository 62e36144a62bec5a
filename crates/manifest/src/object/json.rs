//! Read-only helpers for the fields of Kubernetes objects that are held as JSON.

use super::pointer::get;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Map, Value};
use std::{collections::BTreeMap, sync::LazyLock};

static EMPTY_MAP: LazyLock<Map<String, Value>> = LazyLock::new(Map::new);

/// Returns the string at a JSON pointer; empty if there is none.
#[must_use]
pub fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    get(object, pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the integer at a JSON pointer.
#[must_use]
pub fn number(object: &Value, pointer: &str) -> Option<i64> {
    get(object, pointer).and_then(Value::as_i64)
}

/// Returns the list at a JSON pointer; empty if there is none.
#[must_use]
pub fn list<'a>(object: &'a Value, pointer: &str) -> &'a [Value] {
    get(object, pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Returns the map at a JSON pointer; empty if there is none.
#[must_use]
pub fn map<'a>(object: &'a Value, pointer: &str) -> &'a Map<String, Value> {
    get(object, pointer).and_then(Value::as_object).unwrap_or(&EMPTY_MAP)
}

/// Returns the string entries of the map at a JSON pointer, such as labels or a selector.
#[must_use]
pub fn texts(object: &Value, pointer: &str) -> BTreeMap<String, String> {
    map(object, pointer)
        .iter()
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect()
}

/// Appends every string value at any depth in `value` to `strings`. Keys are not included.
pub fn every_text<'v>(value: &'v Value, strings: &mut Vec<&'v str>) {
    match value {
        Value::String(text) => strings.push(text),
        Value::Array(items) => {
            for item in items {
                every_text(item, strings);
            }
        }
        Value::Object(fields) => {
            for field in fields.values() {
                every_text(field, strings);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Returns `metadata.labels`; empty if there are none.
#[must_use]
pub fn labels(object: &Value) -> &Map<String, Value> {
    map(object, "/metadata/labels")
}

/// Returns the entry of `metadata.ownerReferences` that controls the object.
#[must_use]
pub fn controller(object: &Value) -> Option<&Value> {
    list(object, "/metadata/ownerReferences").iter().find(|owner| owner["controller"] == true)
}

/// Returns the entry of `status.conditions` whose type is `kind`.
#[must_use]
pub fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    list(object, "/status/conditions").iter().find(|condition| condition["type"] == kind)
}

/// Whether the condition whose type is `kind` has the status `True`.
#[must_use]
pub fn holds(object: &Value, kind: &str) -> bool {
    condition(object, kind).is_some_and(|condition| condition["status"] == "True")
}

/// Decodes a base64 string, such as a value in a Secret's `data`. Like the API server, it skips line
/// breaks. Returns `None` if the field is not valid base64.
#[must_use]
pub fn bytes(field: &Value) -> Option<Vec<u8>> {
    STANDARD.decode(field.as_str()?.replace(['\r', '\n'], "")).ok()
}

/// Whether the field at a JSON pointer exists and is not null.
#[must_use]
pub fn has(object: &Value, pointer: &str) -> bool {
    get(object, pointer).is_some_and(|value| !value.is_null())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_is_not_there_is_empty() {
        let object = json!({ "metadata": { "name": "a", "labels": null } });
        assert_eq!((text(&object, "/metadata/name"), text(&object, "/metadata")), ("a", ""));
        assert!(list(&object, "/spec/containers").is_empty() && labels(&object).is_empty());
        assert!(!has(&object, "/metadata/labels") && has(&object, "/metadata/name"));
        assert_eq!(number(&object, "/metadata/name"), None);
    }

    #[test]
    fn what_is_no_base64_has_no_bytes() {
        assert_eq!(bytes(&json!("c2VjcmV0")).as_deref(), Some(b"secret".as_slice()));
        assert_eq!(bytes(&json!("c2Vj\r\ncmV0\n")).as_deref(), Some(b"secret".as_slice()));
        assert_eq!(bytes(&json!("c2Vj cmV0")), None);
    }
}
