//! Writes values as YAML or JSON, like the rest of their file.

use super::syntax::Node;
use crate::manifest::object::scalar;
use serde_json::Value;

/// How much further than its key a nested map, and the dash of a nested list, is indented.
#[derive(Clone, Copy)]
pub(super) struct Style {
    map: usize,
    list: usize,
    is_json: bool,
}

impl Style {
    pub(super) fn of(text: &str, documents: &[Node]) -> Self {
        let map = first(documents, &|node, key| {
            (!node.is_list).then(|| node.indent().saturating_sub(key))
        });
        let list = first(documents, &|node, key| {
            Some(node.dash(text).filter(|_| node.is_list)?.saturating_sub(key))
        });
        Self { map: map.unwrap_or(2).max(1), list: list.unwrap_or(2), is_json: is_json(text) }
    }

    /// The value on one line.
    pub(super) fn inline(self, value: &Value) -> String {
        if self.is_json { value.to_string() } else { flow(value) }
    }

    pub(super) fn inline_field(self, key: &str, value: &Value) -> String {
        format!(
            "{}: {}",
            if self.is_json { Value::from(key).to_string() } else { key.to_owned() },
            self.inline(value)
        )
    }

    /// The fields of a map, each on a new line.
    pub(super) fn fields(self, map: &Value, indent: usize) -> String {
        let field = |(key, value): (&String, &Value)| {
            format!("\n{:indent$}{key}:{}", "", self.after_key(value, indent))
        };
        map.as_object().into_iter().flatten().map(field).collect()
    }

    /// What follows the colon of a key with this indentation.
    pub(super) fn after_key(self, value: &Value, indent: usize) -> String {
        let dash = indent + self.list;
        match value {
            Value::Null => String::new(),
            Value::Object(fields) if !fields.is_empty() => self.fields(value, indent + self.map),
            Value::Array(items) if !items.is_empty() => items
                .iter()
                .map(|item| format!("\n{:dash$}- {}", "", self.entry(item, dash + 2)))
                .collect(),
            _ => format!(" {}", self.entry(value, indent + self.map)),
        }
    }

    /// What follows the dash of a list entry whose text has this indentation.
    pub(super) fn entry(self, value: &Value, indent: usize) -> String {
        match value {
            Value::Object(fields) if !fields.is_empty() => {
                self.fields(value, indent).trim_start().to_owned()
            }
            Value::String(text) if is_script(text) => {
                let line = |line: &str| {
                    if line.is_empty() { "\n".into() } else { format!("\n{:indent$}{line}", "") }
                };
                format!(
                    "|{}{}",
                    if text.ends_with('\n') { "" } else { "-" },
                    text.lines().map(line).collect::<String>()
                )
            }
            _ => flow(value),
        }
    }
}

pub(super) fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde_json::Map<_, _>>(text).is_ok_and(|map| !map.is_empty())
}

/// The first answer for a block map or list below a key, given that key's indentation.
fn first(nodes: &[Node], answer: &dyn Fn(&Node, usize) -> Option<usize>) -> Option<usize> {
    let own = |node: &Node| {
        answer(node, node.key.filter(|_| !node.is_flow && !node.children.is_empty())?.1)
    };
    nodes.iter().find_map(|node| own(node).or_else(|| first(&node.children, answer)))
}

/// Whether a literal block scalar holds the text unchanged.
fn is_script(text: &str) -> bool {
    let is_plain =
        |line: &str| line.is_empty() || !line.trim().is_empty() && !line.contains(char::is_control);
    text.contains('\n')
        && !text.starts_with([' ', '\n'])
        && !text.ends_with("\n\n")
        && text.split('\n').all(is_plain)
}

pub(super) fn has_script(value: &Value) -> bool {
    match value {
        Value::String(text) => is_script(text),
        Value::Array(items) => items.iter().any(has_script),
        Value::Object(fields) => fields.values().any(has_script),
        _ => false,
    }
}

fn flow(value: &Value) -> String {
    let joined = |parts: Vec<String>| parts.join(", ");
    match value {
        Value::String(text) => {
            let word = text.replacen(":/", "/", 1);
            let is_plain = text.len() > 1
                && !text.starts_with(':')
                && word
                    .chars()
                    .all(|letter| letter.is_ascii_alphanumeric() || "-_./".contains(letter));
            if is_plain && scalar::resolve(text).as_ref() == Some(value) {
                text.clone()
            } else {
                value.to_string()
            }
        }
        Value::Array(items) => format!("[{}]", joined(items.iter().map(flow).collect())),
        Value::Object(fields) => format!(
            "{{{}}}",
            joined(fields.iter().map(|(key, value)| format!("{key}: {}", flow(value))).collect())
        ),
        _ => value.to_string(),
    }
}
