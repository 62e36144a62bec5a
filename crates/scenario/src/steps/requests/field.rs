//! Finds the field that a Gherkin check names in a list or a map, by JSON pointer or by name.
//!
//! A failed search does not always prove that the field is absent. For example,
//! `the field "/user/nmae" of the answer is absent` must not pass. So a failed search is judged,
//! and the result is a [`Truth`] that answers the question "is the field present?":
//!
//! * `No`: the field is really absent.
//! * `Vacuous`: the field is not there, but the step has probably mistyped it.
//! * `Unknown`: the step names the field in a way that cannot be decided.
//!
//! The last two carry advice on how to correct the step.

use super::{
    spelling::is_alike,
    truth::Truth,
    typed::{Shape, TypedValue},
};
use redis_conformance_manifest::pointer::unescape;

/// The advice for a pointer that goes wrong before its last token.
const PARENTS_MISSING: &str =
    "its parents are missing too; correct the pointer, or check the first part that is missing";

/// The value at a pointer, with the name that it has in its map.
pub(super) struct FoundField {
    pub(super) value: TypedValue,
    /// The name of the innermost field on the way to the value: `ports` for `/spec/ports/0`. It is
    /// `None` if the pointer has only indexes of lists.
    pub(super) name: Option<String>,
}

/// The point at which a pointer stops matching the value.
pub(super) struct DeadEnd {
    /// The last value along the pointer that exists.
    parent: TypedValue,
    /// The tokens of the pointer that lead nowhere. For `/a/b/c` in `{"a": {}}`, they are `b` and
    /// `c`. There is at least one.
    missing: Vec<String>,
}

/// Follows a JSON pointer.
///
/// If `root` is a reply of Redis, a map can also be indexed as `redis-cli` prints it: as a flat
/// list of names and values. For example, `/1` is the value of the first field in a reply to
/// `HGETALL`.
pub(super) fn at_pointer(
    root: &TypedValue,
    pointer: &str,
    is_redis_reply: bool,
) -> Result<FoundField, DeadEnd> {
    let tokens: Vec<String> = pointer.split('/').skip(1).map(unescape).collect();
    descend(root, None, &tokens, is_redis_reply)
}

/// Follows the tokens of a pointer from `value`, which has this `name` in its own map.
fn descend(
    value: &TypedValue,
    name: Option<&str>,
    tokens: &[String],
    is_redis_reply: bool,
) -> Result<FoundField, DeadEnd> {
    let [token, rest @ ..] = tokens else {
        return Ok(FoundField { value: value.clone(), name: name.map(Into::into) });
    };
    // The pointer continues within a text that holds JSON: `/n` finds 2 in the string `{"n": 2}`.
    if let Some(inner) = value.embedded_json() {
        let is_inner_redis_reply = false;
        return descend(&inner, name, tokens, is_inner_redis_reply);
    }

    match (&value.shape, token.parse::<usize>()) {
        (Shape::List(items) | Shape::Set(items), Ok(index)) => {
            if let Some(item) = items.get(index) {
                return descend(item, name, rest, is_redis_reply);
            }
        }
        // In the flat list, names have even indexes and values have odd ones.
        (Shape::Map(fields), Ok(index)) if is_redis_reply && index / 2 < fields.len() => {
            let (field_name, field_value) = &fields[index / 2];
            return if index.is_multiple_of(2) {
                // This item is itself a name. It gets an empty one, so that it does not take on the
                // unit that a field's name may imply.
                descend(&TypedValue::text(field_name), Some(""), rest, is_redis_reply)
            } else {
                descend(field_value, Some(field_name), rest, is_redis_reply)
            };
        }
        _ => {
            if let Some(field_value) = value.get(token) {
                return descend(field_value, Some(token), rest, is_redis_reply);
            }
        }
    }
    Err(DeadEnd { parent: value.clone(), missing: tokens.to_vec() })
}

impl DeadEnd {
    /// Returns [`Truth::No`] if the field is really absent, or else the reason to doubt the
    /// pointer. `is_in_schema` says that Kubernetes defines such a field for the object.
    pub(super) fn judge_absence(&self, is_in_schema: bool) -> Truth {
        let first_missing = &self.missing[0];
        let missing_count = self.missing.len();

        match &self.parent.shape {
            Shape::Flag | Shape::Number | Shape::Text => Truth::vacuous(format!(
                "what should hold {first_missing} is no list and no map; correct the pointer"
            )),
            Shape::List(_) | Shape::Set(_) if first_missing.parse::<usize>().is_err() => {
                Truth::unknown(format!(
                    "a list has no field {first_missing}; write the number of an item, from 0, or \
                     write: contains"
                ))
            }
            Shape::List(_) | Shape::Set(_) if missing_count > 1 => Truth::vacuous(PARENTS_MISSING),
            // The rest of the pointer is one name with a slash, such as `app.kubernetes.io/name`.
            Shape::Map(_) if self.parent.get(&self.missing.join("/")).is_some() => {
                Truth::unknown("write a / within a name as ~1")
            }
            _ => self.judge_spelling_and_parents(is_in_schema),
        }
    }

    /// Returns [`Truth::No`] unless the pointer looks misspelled, or seems to have a wrong parent.
    fn judge_spelling_and_parents(&self, is_in_schema: bool) -> Truth {
        let first_missing = &self.missing[0];
        let missing_count = self.missing.len();

        // A similar name counts even if the schema accepts the pointer. A schema accepts any name
        // for a label, a resource or a key of a ConfigMap, such as `/limits/memroy`.
        let is_last_token = missing_count == 1;
        if has_similar_field(&self.parent, first_missing) && (is_last_token || is_in_schema) {
            return Truth::vacuous(format!(
                "it has {first_missing} in another spelling; correct the name"
            ));
        }
        if is_in_schema {
            return Truth::No;
        }

        // One missing parent is plausible: `/error/code` is absent if there is no `error`. But the
        // pointer is probably wrong if a `code` exists elsewhere, or if more parents are missing.
        let exists_elsewhere =
            missing_count == 2 && has_similar_field_at_any_depth(&self.parent, &self.missing[1]);
        if missing_count > 2 || exists_elsewhere {
            Truth::vacuous(PARENTS_MISSING)
        } else {
            Truth::No
        }
    }
}

/// Returns every value with this name: in a map, in each entry of a list, or at a path such as
/// `a.b[0]`. If there is none, the error says whether the field is really absent.
pub(super) fn find_by_name(root: &TypedValue, name: &str) -> Result<Vec<TypedValue>, Truth> {
    let values = values_named(root, name);
    if !values.is_empty() {
        return Ok(values);
    }

    // No field has this very name, so try it as a path: `$.a.b[0]` has the parts `a`, `b` and `0`.
    let path: Vec<String> = name
        .trim_start_matches('$')
        .split(['.', '[', ']', '/'])
        .filter(|part| !part.is_empty())
        .map(Into::into)
        .collect();
    let last_part = path.last().map_or(name, String::as_str);
    let is_path = last_part != name;
    let is_redis_reply = false;
    if is_path && let Ok(field) = descend(root, None, &path, is_redis_reply) {
        return Ok(vec![field.value]);
    }

    Err(judge_missing_name(root, name, last_part))
}

/// Returns [`Truth::No`] if a name that was not found is really absent, or else the reason to doubt
/// it. `last_part` is the end of the name if that is a path, and otherwise the name itself.
fn judge_missing_name(root: &TypedValue, name: &str, last_part: &str) -> Truth {
    if has_similar_field_at_any_depth(root, last_part) {
        return Truth::unknown(format!(
            "it has {last_part} elsewhere or in another spelling; write the JSON pointer, such as \
             /user/name"
        ));
    }
    if name.contains('*') {
        return Truth::unknown("a name has no wildcards; write the whole name, or write: contains");
    }

    let has_items = root.items().is_some_and(|items| !items.is_empty());
    if has_items && !contains_map(root) {
        return Truth::unknown(
            "a list has no fields; write the pointer of an item, such as /0, or write: contains",
        );
    }
    Truth::No
}

/// Returns the field of a map, or that of each entry of a list.
///
/// If only some entries have the field, one nil is added to stand for the others. Without it, a
/// check of that field would pass although some entries lack it.
fn values_named(value: &TypedValue, name: &str) -> Vec<TypedValue> {
    if let Some(inner) = value.embedded_json() {
        return values_named(&inner, name);
    }
    let Some(items) = value.items() else { return Vec::from_iter(value.get(name).cloned()) };

    // A script, or a server without RESP 3, writes a map as a list of names and values.
    if let Some([_, value]) = items.as_chunks().0.iter().find(|[key, _]| key.text == name) {
        return vec![value.clone()];
    }

    let mut values = Vec::new();
    let mut is_absent_in_an_entry = false;
    for item in items {
        let values_of_item = values_named(item, name);
        is_absent_in_an_entry |= values_of_item.is_empty() && contains_map(item);
        values.extend(values_of_item);
    }
    if is_absent_in_an_entry && !values.is_empty() {
        values.push(TypedValue::new(Shape::Nothing, "absent in one entry"));
    }
    values
}

/// Whether there is a map, or a text that holds JSON, at any depth.
fn contains_map(root: &TypedValue) -> bool {
    root.has_value_where(&|value| {
        matches!(value.shape, Shape::Map(_)) || value.embedded_json().is_some()
    })
}

fn has_similar_field_at_any_depth(root: &TypedValue, name: &str) -> bool {
    root.has_value_where(&|value| {
        has_similar_field(value, name)
            || value
                .embedded_json()
                .is_some_and(|inner| has_similar_field_at_any_depth(&inner, name))
    })
}

/// Whether the value is a map with a field of this name, in any spelling.
fn has_similar_field(value: &TypedValue, name: &str) -> bool {
    let Shape::Map(fields) = &value.shape else { return false };
    fields.iter().any(|(field_name, _)| is_alike(field_name, name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::{Value, json};

    #[rstest]
    #[case(json!(["name", "quorum", "quorum", "2"]), "quorum", &["2"])]
    #[case(json!([["quorum", "2"], ["quorum", "3"]]), "quorum", &["2", "3"])]
    #[case(json!({"a": {"b": [1]}}), "$.a.b[0]", &["1"])]
    #[case(json!({"a": {"b": 1}}), "b", &[])]
    fn a_name_is_found_in_a_structure(
        #[case] json: Value,
        #[case] name: &str,
        #[case] expected: &[&str],
    ) {
        let found = find_by_name(&TypedValue::from_json(&json), name).unwrap_or_default();
        assert_eq!(found.iter().map(|value| value.text.as_str()).collect::<Vec<_>>(), expected);
    }
}
