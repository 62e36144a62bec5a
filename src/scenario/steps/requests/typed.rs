//! The value of an answer with its type.

use crate::{
    scenario::steps::words::Layout,
    survival::traffic::{Tree, Value},
};
use serde_json::Value as Json;

pub(super) const NIL: &str = "(nil)";

#[derive(Clone, Debug)]
pub(super) struct Typed {
    pub(super) shape: Shape,
    /// As messages show it. Redis's lists have spaces between their items.
    pub(super) text: String,
    /// Another text that is equal to it, such as a setting with its name in front.
    pub(super) alias: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) enum Shape {
    Nothing,
    /// `true` or `false`. A flag of Redis is a text or a number whose meaning has choices.
    Flag,
    Number,
    Text,
    List(Vec<Typed>),
    /// An unordered list.
    Set(Vec<Typed>),
    Map(Vec<(String, Typed)>),
}

impl Typed {
    pub(super) fn new(shape: Shape, text: impl Into<String>) -> Self {
        Self { shape, text: text.into(), alias: None }
    }

    pub(super) fn text(text: impl Into<String>) -> Self {
        Self::new(Shape::Text, text)
    }

    /// A value that Redis reports as text although it may be a number.
    pub(super) fn reported(text: &str) -> Self {
        Self::new(
            if text.parse::<f64>().is_ok_and(f64::is_finite) { Shape::Number } else { Shape::Text },
            text,
        )
    }

    /// A body or an output, which has the type of its JSON unless that is a scalar.
    pub(super) fn of_text(text: &str) -> Self {
        match serde_json::from_str(text) {
            Ok(json @ (Json::Array(_) | Json::Object(_) | Json::Null)) => {
                Self::new(Self::of_json(&json).shape, text)
            }
            Ok(Json::String(inner)) => Self { alias: Some(inner), ..Self::text(text) },
            _ => Self::text(text),
        }
    }

    pub(super) fn of_json(json: &Json) -> Self {
        let shape = match json {
            Json::String(text) => return Self::text(text),
            Json::Null => Shape::Nothing,
            Json::Bool(_) => Shape::Flag,
            Json::Number(_) => Shape::Number,
            Json::Array(items) => Shape::List(items.iter().map(Self::of_json).collect()),
            Json::Object(fields) => Shape::Map(
                fields.iter().map(|(name, value)| (name.clone(), Self::of_json(value))).collect(),
            ),
        };
        Self::new(shape, json.to_string())
    }

    pub(super) fn of_reply(tree: &Tree, layout: Option<Layout>) -> Self {
        let items = match tree {
            Tree::Leaf(Value::Nil) => return Self::new(Shape::Nothing, NIL),
            Tree::Leaf(value) => return Self::of_json(&value.to_json()),
            Tree::List(items) | Tree::Set(items) | Tree::Map(items) => items,
        };
        let inner = match (layout, &items[..]) {
            (Some(Layout::Entries), [Tree::Leaf(_), Tree::List(fields)])
                if matches!(fields.first(), Some(Tree::Leaf(_))) =>
            {
                Some(Layout::Pairs)
            }
            (Some(Layout::Entries), _) => layout,
            _ => None,
        };
        let items: Vec<Self> = items.iter().map(|item| Self::of_reply(item, inner)).collect();
        let text = items.iter().map(|item| item.text.as_str()).collect::<Vec<_>>().join(" ");
        let shape = match (tree, layout) {
            (Tree::Map(_), _) | (_, Some(Layout::Pairs)) => Shape::Map(
                items.chunks_exact(2).map(|pair| (pair[0].text.clone(), pair[1].clone())).collect(),
            ),
            (Tree::Set(_), _) | (_, Some(Layout::Unordered)) => Shape::Set(items),
            _ => Shape::List(items),
        };
        Self::new(shape, text)
    }

    /// The JSON that a text holds, such as a string in Redis.
    pub(super) fn opened(&self) -> Option<Self> {
        matches!(self.shape, Shape::Text).then(|| Self::of_text(&self.text)).filter(Self::has_parts)
    }

    pub(super) fn has_parts(&self) -> bool {
        matches!(self.shape, Shape::List(_) | Shape::Set(_) | Shape::Map(_))
    }

    /// `None` for what is no list.
    pub(super) fn items(&self) -> Option<&[Self]> {
        if let Shape::List(items) | Shape::Set(items) = &self.shape { Some(items) } else { None }
    }

    /// The value of this name in a map.
    pub(super) fn get(&self, name: &str) -> Option<&Self> {
        let Shape::Map(fields) = &self.shape else { return None };
        fields.iter().find(|(own, _)| own == name).map(|(_, value)| value)
    }

    /// Whether it, or any value within it, passes the test.
    pub(super) fn has(&self, test: &dyn Fn(&Self) -> bool) -> bool {
        match &self.shape {
            _ if test(self) => true,
            Shape::List(items) | Shape::Set(items) => items.iter().any(|item| item.has(test)),
            Shape::Map(fields) => fields.iter().any(|(_, value)| value.has(test)),
            Shape::Nothing | Shape::Flag | Shape::Number | Shape::Text => false,
        }
    }

    pub(super) fn equals(&self, json: &Json) -> bool {
        match (&self.shape, json) {
            (Shape::Nothing, Json::Null) => true,
            (Shape::Text, Json::String(text)) => self.text == *text,
            (Shape::Flag, Json::Bool(flag)) => self.text.parse() == Ok(*flag),
            (Shape::Number, Json::Number(number)) => {
                self.text.parse().is_ok_and(|own: serde_json::Number| own == *number)
            }
            (Shape::List(own), Json::Array(items)) => {
                own.len() == items.len()
                    && own.iter().zip(items).all(|(own, item)| own.equals(item))
            }
            (Shape::Set(own), Json::Array(items)) => {
                own.len() == items.len()
                    && own.iter().all(|own| items.iter().any(|item| own.equals(item)))
            }
            (Shape::Map(own), Json::Object(fields)) => {
                own.len() == fields.len()
                    && own
                        .iter()
                        .all(|(name, own)| fields.get(name).is_some_and(|value| own.equals(value)))
            }
            // RESP 2 writes a map as a list.
            (Shape::Map(own), Json::Array(items))
                if !items.is_empty() && own.len() * 2 == items.len() =>
            {
                own.iter()
                    .zip(items.chunks(2))
                    .all(|((name, own), pair)| pair[0] == *name && own.equals(&pair[1]))
            }
            _ => false,
        }
    }

    /// Its names and values, a line each, without any syntax but the colon: `spec: type: NodePort`.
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
                self.opened().map_or_else(|| self.text.clone(), |inner| inner.outline())
            }
        }
    }
}
