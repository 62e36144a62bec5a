//! Sets fields of API objects, held as JSON. Missing parents are made.

use super::pointer::unescape;
use serde_json::{Map, Value};

/// The field `name` of an object, made an object where it is none.
pub(crate) fn entry<'a>(object: &'a mut Value, name: &str) -> &'a mut Value {
    map_mut(object).entry(name).or_insert(Value::Null)
}

/// The map inside `value`, made one where it is none.
pub(crate) fn map_mut(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = Value::Object(Map::new());
    }
    match value {
        Value::Object(map) => map,
        _ => unreachable!("made an object above"),
    }
}

/// Puts `value` at `pointer` where nothing stands there yet, or an empty text; parents are made.
pub(crate) fn default(object: &mut Value, pointer: &str, value: Value) {
    if object.pointer(pointer).is_none_or(is_unset) {
        set(object, pointer, value);
    }
}

/// Puts in what the object lacks of `defaults`, which has its form; parents are made.
pub(crate) fn complete(object: &mut Value, defaults: Value) {
    match defaults {
        Value::Object(fields) if !fields.is_empty() => {
            fields.into_iter().for_each(|(name, value)| complete(entry(object, &name), value));
        }
        value if is_unset(object) => *object = value,
        _ => {}
    }
}

fn is_unset(value: &Value) -> bool {
    value.is_null() || *value == ""
}

/// Puts `value` at `pointer`, whose names are those of fields; parents are made.
pub(crate) fn set(object: &mut Value, pointer: &str, value: Value) {
    *pointer.split('/').skip(1).fold(object, |place, name| entry(place, &unescape(name))) = value;
}
