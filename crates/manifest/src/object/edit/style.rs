//! Formats values as YAML or JSON, in the style of the file that they are added to.
//!
//! YAML has two styles: "flow" is `{a: 1}` on one line, and "block" has one indented entry per
//! line. A block scalar is a multi-line string after `|`.

use super::syntax::SyntaxNode;
use crate::object::scalar;
use serde_json::Value;

/// The indentation that is used if the file has no example to follow.
const DEFAULT_INDENT: usize = 2;

/// How a file is formatted.
#[derive(Clone, Copy)]
pub(super) struct FileStyle {
    /// How much further than its key a nested map is indented.
    map_indent: usize,
    /// How much further than its key the dashes of a nested list are indented.
    list_indent: usize,
    is_json: bool,
}

impl FileStyle {
    /// Takes the style from the file's first nested block map and its first nested block list.
    pub(super) fn detect(text: &str, documents: &[SyntaxNode]) -> Self {
        let map_indent = first_relative_indent(documents, &|node| {
            if node.is_list { None } else { Some(node.indent()) }
        });
        let list_indent = first_relative_indent(documents, &|node| {
            if node.is_list { node.dash_indent(text) } else { None }
        });

        Self {
            map_indent: map_indent.unwrap_or(DEFAULT_INDENT).max(1),
            list_indent: list_indent.unwrap_or(DEFAULT_INDENT),
            is_json: is_json(text),
        }
    }

    /// Formats a value on one line.
    pub(super) fn inline(self, value: &Value) -> String {
        if self.is_json { value.to_string() } else { flow_yaml(value) }
    }

    /// Formats `key: value` on one line.
    pub(super) fn inline_field(self, key: &str, value: &Value) -> String {
        let key = if self.is_json { Value::from(key).to_string() } else { key.to_owned() };
        format!("{key}: {}", self.inline(value))
    }

    /// Formats the fields of a map. Each field begins with a line break.
    pub(super) fn fields(self, map: &Value, indent: usize) -> String {
        let Some(fields) = map.as_object() else { return String::new() };
        fields
            .iter()
            .map(|(key, value)| format!("\n{:indent$}{key}:{}", "", self.after_key(value, indent)))
            .collect()
    }

    /// Formats a value as it follows the colon of a key. `indent` is the key's indentation.
    pub(super) fn after_key(self, value: &Value, indent: usize) -> String {
        let dash_indent = indent + self.list_indent;
        let nested_indent = indent + self.map_indent;
        match value {
            Value::Null => String::new(),
            Value::Object(fields) if !fields.is_empty() => self.fields(value, nested_indent),
            Value::Array(items) if !items.is_empty() => items
                .iter()
                .map(|item| format!("\n{:dash_indent$}- {}", "", self.entry(item, dash_indent + 2)))
                .collect(),
            _ => format!(" {}", self.entry(value, nested_indent)),
        }
    }

    /// Formats a value as it follows the dash of a list entry. `indent` is the indentation of the
    /// entry's content.
    pub(super) fn entry(self, value: &Value, indent: usize) -> String {
        match value {
            Value::Object(fields) if !fields.is_empty() => {
                self.fields(value, indent).trim_start().to_owned()
            }
            Value::String(text) if fits_block_scalar(text) => block_scalar(text, indent),
            _ => flow_yaml(value),
        }
    }
}

/// Whether the text is a JSON object with at least one field.
pub(super) fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde_json::Map<_, _>>(text).is_ok_and(|map| !map.is_empty())
}

/// Finds the first block map or list below a key for which `indent_of` returns an indentation.
/// Returns how much further than its key it is indented.
fn first_relative_indent(
    nodes: &[SyntaxNode],
    indent_of: &dyn Fn(&SyntaxNode) -> Option<usize>,
) -> Option<usize> {
    for node in nodes {
        let is_block_collection = !node.is_flow && !node.children.is_empty();
        if is_block_collection
            && let Some(key) = node.key
            && let Some(indent) = indent_of(node)
        {
            return Some(indent.saturating_sub(key.indent));
        }

        if let Some(indent) = first_relative_indent(&node.children, indent_of) {
            return Some(indent);
        }
    }
    None
}

/// Whether the value contains a multi-line string that is written as a block scalar.
pub(super) fn has_block_scalar(value: &Value) -> bool {
    match value {
        Value::String(text) => fits_block_scalar(text),
        Value::Array(items) => items.iter().any(has_block_scalar),
        Value::Object(fields) => fields.values().any(has_block_scalar),
        _ => false,
    }
}

/// Whether the text has a line break, and a literal block scalar (`|`) holds it unchanged.
fn fits_block_scalar(text: &str) -> bool {
    // After a plain `|`, a leading space would be read as indentation, and blank lines at the end
    // would be dropped.
    let has_outer_blanks = text.starts_with([' ', '\n']) || text.ends_with("\n\n");
    text.contains('\n') && !has_outer_blanks && text.split('\n').all(is_safe_block_line)
}

fn is_safe_block_line(line: &str) -> bool {
    let is_only_white_space = !line.is_empty() && line.trim().is_empty();
    !is_only_white_space && !line.contains(char::is_control)
}

fn block_scalar(text: &str, indent: usize) -> String {
    let mut lines = String::new();
    for line in text.lines() {
        if line.is_empty() {
            lines.push('\n');
        } else {
            lines += &format!("\n{:indent$}{line}", "");
        }
    }

    // `|-` drops the final line break.
    let chomping = if text.ends_with('\n') { "" } else { "-" };
    format!("|{chomping}{lines}")
}

/// Formats a value in YAML's flow style, such as `{name: redis, args: [--port, "6379"]}`.
fn flow_yaml(value: &Value) -> String {
    match value {
        Value::String(text) if needs_no_quotes(text) => text.clone(),
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(flow_yaml).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(fields) => {
            let fields: Vec<String> =
                fields.iter().map(|(key, value)| format!("{key}: {}", flow_yaml(value))).collect();
            format!("{{{}}}", fields.join(", "))
        }
        _ => value.to_string(),
    }
}

/// Whether the text is a simple word that YAML reads back as the same string.
fn needs_no_quotes(text: &str) -> bool {
    // One colon is allowed if a slash follows it, as in `redis://host`, so take that one out before
    // the check.
    let without_url_colon = text.replacen(":/", "/", 1);
    let has_safe_characters = without_url_colon
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-_./".contains(letter));
    let is_simple_word = text.len() > 1 && !text.starts_with(':') && has_safe_characters;
    // Without quotes, words such as `yes` and `6379` would be read as a boolean and a number.
    is_simple_word && scalar::resolve(text) == Some(Value::from(text))
}
