//! Sets fields of Kubernetes objects that are held as JSON. Missing parents are created.

use super::pointer::unescape;
use serde_json::{Map, Value};

/// Returns the field `name`, and inserts it as null if it is missing. If `object` is not a map, an
/// empty map replaces it first.
pub fn entry<'a>(object: &'a mut Value, name: &str) -> &'a mut Value {
    map_mut(object).entry(name).or_insert(Value::Null)
}

/// Returns `value` as a map. If it is not one, an empty map replaces it first.
pub fn map_mut(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = Value::Object(Map::new());
    }
    match value {
        Value::Object(map) => map,
        _ => unreachable!("made an object above"),
    }
}

/// Sets the field at `pointer` if it is missing, null or an empty string.
pub fn set_default(object: &mut Value, pointer: &str, value: Value) {
    if object.pointer(pointer).is_none_or(is_unset) {
        set(object, pointer, value);
    }
}

/// Recursively copies each field of `defaults` that is missing, null or an empty string in
/// `object`.
pub fn fill_missing(object: &mut Value, defaults: Value) {
    match defaults {
        Value::Object(fields) if !fields.is_empty() => {
            for (name, value) in fields {
                fill_missing(entry(object, &name), value);
            }
        }
        value if is_unset(object) => *object = value,
        _ => {}
    }
}

fn is_unset(value: &Value) -> bool {
    value.is_null() || *value == ""
}

/// Sets the field at `pointer`. Each token of the pointer is a field name, never a list index.
pub fn set(object: &mut Value, pointer: &str, value: Value) {
    let mut field = object;
    for token in pointer.split('/').skip(1) {
        field = entry(field, &unescape(token));
    }
    *field = value;
}
