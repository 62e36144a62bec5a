//! Finds a field in a list or a map, by JSON pointer or by name. If there is none, it says whether
//! that proves its absence.

use super::{
    spelling::is_alike,
    truth::Truth,
    typed::{Shape, Typed},
};
use crate::manifest::pointer::unescape;

/// The value at a pointer, with the name that it has in its map.
pub(super) struct Found {
    pub(super) value: Typed,
    pub(super) name: Option<String>,
}

/// Where a pointer leads nowhere.
pub(super) struct DeadEnd {
    /// The last value that exists.
    parent: Typed,
    /// The names below it that do not; at least one.
    missing: Vec<String>,
}

/// With `is_reply`, a map also counts as a list of names and values.
pub(super) fn at_pointer(root: &Typed, pointer: &str, is_reply: bool) -> Result<Found, DeadEnd> {
    let tokens: Vec<String> = pointer.split('/').skip(1).map(unescape).collect();
    descend(root, None, &tokens, is_reply)
}

fn descend(
    value: &Typed,
    name: Option<&str>,
    tokens: &[String],
    is_reply: bool,
) -> Result<Found, DeadEnd> {
    let [token, rest @ ..] = tokens else {
        return Ok(Found { value: value.clone(), name: name.map(Into::into) });
    };
    if let Some(inner) = value.opened() {
        return descend(&inner, name, tokens, false);
    }
    let found = match (&value.shape, token.parse::<usize>()) {
        (Shape::List(items) | Shape::Set(items), Ok(index)) => {
            items.get(index).map(|item| descend(item, name, rest, is_reply))
        }
        (Shape::Map(fields), Ok(index)) if is_reply && index / 2 < fields.len() => {
            Some(match &fields[index / 2] {
                (name, _) if index.is_multiple_of(2) => {
                    descend(&Typed::text(name), Some(""), rest, is_reply)
                }
                (name, value) => descend(value, Some(name), rest, is_reply),
            })
        }
        _ => value.get(token).map(|value| descend(value, Some(token), rest, is_reply)),
    };
    found.unwrap_or_else(|| Err(DeadEnd { parent: value.clone(), missing: tokens.to_vec() }))
}

impl DeadEnd {
    /// Whether the field is present. `is_in_schema` says that its names are spelled right.
    pub(super) fn presence(&self, is_in_schema: bool) -> Truth {
        const PARENTS: &str = "its parents are missing too; correct the pointer, or check the \
                               first part that is missing";
        let (first, depth) = (&self.missing[0], self.missing.len());
        match &self.parent.shape {
            Shape::Flag | Shape::Number | Shape::Text => Truth::vacuous(format!(
                "what should hold {first} is no list and no map; correct the pointer"
            )),
            Shape::List(_) | Shape::Set(_) if first.parse::<usize>().is_err() => {
                Truth::unknown(format!(
                    "a list has no field {first}; write the number of an item, from 0, or write: \
                     contains"
                ))
            }
            Shape::List(_) | Shape::Set(_) if depth > 1 => Truth::vacuous(PARENTS),
            Shape::Map(_) if self.parent.get(&self.missing.join("/")).is_some() => {
                Truth::unknown("write a / within a name as ~1")
            }
            // A schema takes any name for a label, a resource or a key of a ConfigMap.
            _ if has_own_name(&self.parent, first) && (depth == 1 || is_in_schema) => {
                Truth::vacuous(format!("it has {first} in another spelling; correct the name"))
            }
            _ if is_in_schema => Truth::No,
            _ if depth > 2 || depth == 2 && has_name(&self.parent, &self.missing[1]) => {
                Truth::vacuous(PARENTS)
            }
            _ => Truth::No,
        }
    }
}

/// Every value of this name: in a map, in each entry of a list, or at a path with dots. The error
/// says whether it is present.
pub(super) fn named(root: &Typed, name: &str) -> Result<Vec<Typed>, Truth> {
    let found = values(root, name);
    if !found.is_empty() {
        return Ok(found);
    }
    let path: Vec<String> = name
        .trim_start_matches('$')
        .split(['.', '[', ']', '/'])
        .filter(|part| !part.is_empty())
        .map(Into::into)
        .collect();
    let last = path.last().map_or(name, String::as_str);
    match descend(root, None, &path, false) {
        Ok(found) if last != name => Ok(vec![found.value]),
        _ if has_name(root, last) => Err(Truth::unknown(format!(
            "it has {last} elsewhere or in another spelling; write the JSON pointer, such as \
             /user/name"
        ))),
        _ if name.contains('*') => {
            Err(Truth::unknown("a name has no wildcards; write the whole name, or write: contains"))
        }
        _ if root.items().is_some_and(|items| !items.is_empty()) && !has_map(root) => {
            Err(Truth::unknown(
                "a list has no fields; write the pointer of an item, such as /0, or write: \
                 contains",
            ))
        }
        _ => Err(Truth::No),
    }
}

fn values(value: &Typed, name: &str) -> Vec<Typed> {
    if let Some(inner) = value.opened() {
        return values(&inner, name);
    }
    let Some(items) = value.items() else { return Vec::from_iter(value.get(name).cloned()) };
    // A script, or a server without RESP 3, writes a map as a list.
    if let Some(pair) = items.chunks_exact(2).find(|pair| pair[0].text == name) {
        return vec![pair[1].clone()];
    }
    let mut found = Vec::new();
    let mut lacks_in_one = false;
    for item in items {
        let own = values(item, name);
        lacks_in_one |= own.is_empty() && has_map(item);
        found.extend(own);
    }
    if lacks_in_one && !found.is_empty() {
        found.push(Typed::new(Shape::Nothing, "absent in one entry"));
    }
    found
}

fn has_map(root: &Typed) -> bool {
    root.has(&|value| matches!(value.shape, Shape::Map(_)) || value.opened().is_some())
}

/// Whether the name is at any depth.
fn has_name(root: &Typed, name: &str) -> bool {
    root.has(&|value| {
        has_own_name(value, name) || value.opened().is_some_and(|inner| has_name(&inner, name))
    })
}

/// In any spelling.
fn has_own_name(value: &Typed, name: &str) -> bool {
    matches!(&value.shape, Shape::Map(fields) if fields.iter().any(|(own, _)| is_alike(own, name)))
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
        let found = named(&Typed::of_json(&json), name).unwrap_or_default();
        assert_eq!(found.iter().map(|value| value.text.as_str()).collect::<Vec<_>>(), expected);
    }
}
