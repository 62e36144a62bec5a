//! The value of an answer with its type.
//!
//! Replies of Redis, JSON and plain output are all converted to a [`TypedValue`], so that a `Then`
//! step can compare them in the same way.

use crate::steps::words::ReplyLayout;
use redis_conformance_traffic::{ReplyTree, Value};
use serde_json::{Map, Value as Json};

/// The text of a nil reply, as `redis-cli` prints it.
pub(super) const NIL: &str = "(nil)";

/// A value with its type and its text.
#[derive(Clone, Debug)]
pub(super) struct TypedValue {
    pub(super) shape: Shape,
    /// The value as messages show it. The items of a Redis list are separated by spaces.
    pub(super) text: String,
    /// Another text that counts as equal to the value, such as a setting with its name in front.
    pub(super) alias: Option<String>,
}

/// The type of a value, with its items or fields if it has any.
#[derive(Clone, Debug)]
pub(super) enum Shape {
    /// Nil in Redis, or null in JSON.
    Nothing,
    /// `true` or `false` in JSON. A setting of Redis such as `yes` is a `Text` instead, and a reply
    /// such as 1 is a `Number`.
    Flag,
    Number,
    Text,
    List(Vec<TypedValue>),
    /// An unordered list.
    Set(Vec<TypedValue>),
    Map(Vec<(String, TypedValue)>),
}

impl TypedValue {
    pub(super) fn new(shape: Shape, text: impl Into<String>) -> Self {
        Self { shape, text: text.into(), alias: None }
    }

    pub(super) fn text(text: impl Into<String>) -> Self {
        Self::new(Shape::Text, text)
    }

    /// Converts a value that Redis reports as text although it may be a number.
    pub(super) fn from_reported(text: &str) -> Self {
        let is_number = text.parse::<f64>().is_ok_and(f64::is_finite);
        Self::new(if is_number { Shape::Number } else { Shape::Text }, text)
    }

    /// Converts an HTTP body or the output of a command. A JSON array, object or null gets that
    /// type; anything else is a text.
    pub(super) fn from_text(text: &str) -> Self {
        match serde_json::from_str(text) {
            Ok(json @ (Json::Array(_) | Json::Object(_) | Json::Null)) => {
                Self::new(Self::from_json(&json).shape, text)
            }
            // A body such as `"ok"` also counts as equal to `ok`, without its quotes.
            Ok(Json::String(inner)) => Self { alias: Some(inner), ..Self::text(text) },
            _ => Self::text(text),
        }
    }

    pub(super) fn from_json(json: &Json) -> Self {
        let shape = match json {
            Json::String(text) => return Self::text(text),
            Json::Null => Shape::Nothing,
            Json::Bool(_) => Shape::Flag,
            Json::Number(_) => Shape::Number,
            Json::Array(items) => Shape::List(items.iter().map(Self::from_json).collect()),
            Json::Object(fields) => Shape::Map(
                fields.iter().map(|(name, value)| (name.clone(), Self::from_json(value))).collect(),
            ),
        };
        Self::new(shape, json.to_string())
    }

    /// Converts a reply of Redis. `layout` says how the command arranges the items of its reply.
    pub(super) fn from_reply(tree: &ReplyTree, layout: Option<ReplyLayout>) -> Self {
        let children = match tree {
            ReplyTree::Leaf(Value::Nil) => return Self::new(Shape::Nothing, NIL),
            ReplyTree::Leaf(value) => return Self::from_json(&value.to_json()),
            ReplyTree::List(children) | ReplyTree::Set(children) | ReplyTree::Map(children) => {
                children
            }
        };

        // `XRANGE` returns a list of stream entries, and `XREAD` nests such lists further. So the
        // layout `Entries` is passed down until it reaches an entry, `[id, [name, value, …]]`. The
        // inner list of that entry has the layout `Pairs`.
        let child_layout = match layout {
            Some(ReplyLayout::Entries) if is_stream_entry(children) => Some(ReplyLayout::Pairs),
            Some(ReplyLayout::Entries) => layout,
            _ => None,
        };
        let items: Vec<Self> =
            children.iter().map(|child| Self::from_reply(child, child_layout)).collect();
        let text = items.iter().map(|item| item.text.as_str()).collect::<Vec<_>>().join(" ");

        let shape = match (tree, layout) {
            (ReplyTree::Map(_), _) | (_, Some(ReplyLayout::Pairs)) => {
                let pairs = items.as_chunks().0.iter();
                Shape::Map(pairs.map(|[name, value]| (name.text.clone(), value.clone())).collect())
            }
            (ReplyTree::Set(_), _) | (_, Some(ReplyLayout::Unordered)) => Shape::Set(items),
            _ => Shape::List(items),
        };
        Self::new(shape, text)
    }

    /// Returns the JSON array or object that a text holds, such as a string in Redis.
    pub(super) fn embedded_json(&self) -> Option<Self> {
        if !matches!(self.shape, Shape::Text) {
            return None;
        }
        let parsed = Self::from_text(&self.text);
        parsed.has_parts().then_some(parsed)
    }

    /// Whether the value is a list, a set or a map.
    pub(super) fn has_parts(&self) -> bool {
        matches!(self.shape, Shape::List(_) | Shape::Set(_) | Shape::Map(_))
    }

    /// Returns the items of a list or a set.
    pub(super) fn items(&self) -> Option<&[Self]> {
        if let Shape::List(items) | Shape::Set(items) = &self.shape { Some(items) } else { None }
    }

    /// Returns the value with this name in a map.
    pub(super) fn get(&self, name: &str) -> Option<&Self> {
        let Shape::Map(fields) = &self.shape else { return None };
        fields.iter().find(|(key, _)| key == name).map(|(_, value)| value)
    }

    /// Whether this value, or any value within it, satisfies the predicate.
    pub(super) fn has_value_where(&self, predicate: &dyn Fn(&Self) -> bool) -> bool {
        if predicate(self) {
            return true;
        }
        match &self.shape {
            Shape::List(items) | Shape::Set(items) => {
                items.iter().any(|item| item.has_value_where(predicate))
            }
            Shape::Map(fields) => fields.iter().any(|(_, value)| value.has_value_where(predicate)),
            Shape::Nothing | Shape::Flag | Shape::Number | Shape::Text => false,
        }
    }

    /// Whether the value has the same type and content as the JSON.
    pub(super) fn equals(&self, json: &Json) -> bool {
        match (&self.shape, json) {
            (Shape::Nothing, Json::Null) => true,
            (Shape::Text, Json::String(text)) => self.text == *text,
            (Shape::Flag, Json::Bool(flag)) => self.text.parse() == Ok(*flag),
            (Shape::Number, Json::Number(number)) => {
                self.text.parse::<serde_json::Number>().is_ok_and(|parsed| parsed == *number)
            }
            (Shape::List(items), Json::Array(expected)) => list_equals(items, expected),
            (Shape::Set(items), Json::Array(expected)) => set_equals(items, expected),
            (Shape::Map(fields), Json::Object(expected)) => map_equals(fields, expected),
            (Shape::Map(fields), Json::Array(expected)) => map_equals_flat_list(fields, expected),
            _ => false,
        }
    }

    /// Returns the names and values without any syntax but the colon, one line for each innermost
    /// value. For example, `{"spec": {"type": "NodePort"}}` becomes `spec: type: NodePort`.
    pub(super) fn outline(&self) -> String {
        match &self.shape {
            Shape::List(items) | Shape::Set(items) => {
                items.iter().map(Self::outline).collect::<Vec<_>>().join("\n")
            }
            Shape::Map(fields) => fields
                .iter()
                .map(|(name, value)| format!("{name}: {}", value.outline()))
                .collect::<Vec<_>>()
                .join("\n"),
            Shape::Nothing | Shape::Flag | Shape::Number | Shape::Text => {
                match self.embedded_json() {
                    Some(embedded_json) => embedded_json.outline(),
                    None => self.text.clone(),
                }
            }
        }
    }
}

/// Whether the items are one entry of a stream: an id, and a list of names and values.
fn is_stream_entry(items: &[ReplyTree]) -> bool {
    match items {
        [ReplyTree::Leaf(_), ReplyTree::List(fields)] => {
            matches!(fields.first(), Some(ReplyTree::Leaf(_)))
        }
        _ => false,
    }
}

fn list_equals(items: &[TypedValue], expected: &[Json]) -> bool {
    items.len() == expected.len()
        && items.iter().zip(expected).all(|(item, json)| item.equals(json))
}

fn set_equals(items: &[TypedValue], expected: &[Json]) -> bool {
    let is_expected = |item: &TypedValue| expected.iter().any(|json| item.equals(json));
    items.len() == expected.len() && items.iter().all(is_expected)
}

fn map_equals(fields: &[(String, TypedValue)], expected: &Map<String, Json>) -> bool {
    if fields.len() != expected.len() {
        return false;
    }
    fields.iter().all(|(name, value)| expected.get(name).is_some_and(|json| value.equals(json)))
}

/// Whether a map equals a list in which names and values alternate, which is how RESP 2 writes a
/// map.
fn map_equals_flat_list(fields: &[(String, TypedValue)], expected: &[Json]) -> bool {
    if expected.is_empty() || fields.len() * 2 != expected.len() {
        return false;
    }
    let mut pairs = fields.iter().zip(expected.chunks(2));
    pairs.all(|((name, value), pair)| pair[0] == *name && value.equals(&pair[1]))
}
