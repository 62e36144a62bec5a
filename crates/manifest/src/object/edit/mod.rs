//! Changes the text of a manifest in place, so that comments, order and line ends stay. This is how
//! suggested fixes are applied to the user's files.
//!
//! An [`Edit`] describes a change at a [`Place`]. It is turned into splices, each of which replaces
//! one byte range of the text. The rest of the file is not touched.
//!
//! "Flow" and "block" are YAML's two styles: `{a: 1}` on one line, and one indented entry per line.

mod merge;
mod objects;
mod style;
mod syntax;

use super::pointer;
use crate::{Object, Place};
pub use objects::with_field_addresses;
use serde_json::Value;
use std::{ops::Range, path::Path};
use style::{FileStyle, is_json};
use syntax::{SyntaxNode, SyntaxTree, indentation, line_start};

/// [`Edit::Replace`] always searches this many lines, because a value may follow its name on a
/// later line, as `- "100mb"` follows `- --maxmemory`. Further lines are searched only while they
/// are indented more than the first one.
const MIN_SEARCHED_LINES: usize = 4;

/// A byte range of the old text, and the text that replaces it.
type Splice = (Range<usize>, String);

/// One change of one file.
#[derive(Clone, Debug)]
pub enum Edit {
    /// Sets the key or list entry at `place` to `value`.
    ///
    /// If there are `keys`, they are added below it as nested maps. For example, the keys `limits`
    /// and `memory` at `resources` give `resources: {limits: {memory: VALUE}}`.
    ///
    /// In `- name: redis`, a list entry and its first key start at the same place. `is_entry` says
    /// that the entry is meant.
    Set { place: Place, is_entry: bool, keys: Vec<String>, value: Value },
    /// Appends to the list under the key at `place`, or to a command line written as one string.
    Push { place: Place, values: Vec<Value> },
    /// Inserts entries at the start of the block list under the key at `place`.
    Prepend { place: Place, values: Vec<Value> },
    /// Replaces the first `from` that follows the first `after`, starting at the line of `place`.
    /// For example, `after` is the name of a setting, `from` its old value and `to` its new one.
    /// `after` may be empty.
    Replace { place: Place, after: String, from: String, to: String },
    /// Inserts lines above the line of `place`, with the same indentation.
    Insert { place: Place, lines: Vec<String> },
    /// Appends a line to the file.
    Append { place: Place, line: String },
    /// Removes the line of `place`.
    Remove { place: Place },
    /// Appends a document to the file.
    Document { place: Place, object: Value },
    /// Merges Helm values into the map that has `key` at `place`.
    Merge { place: Place, key: String, values: Value },
    /// Makes the first of these edits that fits the text. All of them are in the same file.
    FirstOf(Vec<Self>),
}

/// A splice that has yet to be checked against YAML aliases. If `affected` lies in a value with an
/// anchor (`&x`) that an alias (`*x`) repeats, the edit is refused, because it would change both.
struct PlannedSplice {
    splice: Splice,
    affected: Range<usize>,
}

impl Edit {
    /// Sets the field at a JSON pointer. Missing parent maps are created.
    pub fn set(object: &Object, field_pointer: &str, value: impl Into<Value>) -> Self {
        let mut nearest_existing = field_pointer;
        let mut keys = Vec::new();
        while !object.places.contains_key(nearest_existing)
            && let Some((parent, key)) = nearest_existing.rsplit_once('/')
        {
            keys.insert(0, pointer::unescape(key));
            nearest_existing = parent;
        }

        // A pointer without a parent is the whole document, which counts as an entry of the file.
        let is_entry = pointer::parent(nearest_existing)
            .is_none_or(|parent| object.at(parent).is_some_and(Value::is_array));
        Self::Set { place: object.place_of(nearest_existing), is_entry, keys, value: value.into() }
    }

    /// Appends to the list at a JSON pointer. A missing list is created.
    pub fn push(object: &Object, list_pointer: &str, value: Value) -> Self {
        match object.at(list_pointer) {
            Some(Value::Array(_)) => {
                Self::Push { place: object.place_of(list_pointer), values: vec![value] }
            }
            _ => Self::set(object, list_pointer, vec![value]),
        }
    }

    pub fn replace(place: &Place, after: &str, from: &str, to: impl Into<String>) -> Self {
        Self::Replace {
            place: place.clone(),
            after: after.into(),
            from: from.into(),
            to: to.into(),
        }
    }

    /// Returns the file that the edit changes, or `None` for an empty [`Self::FirstOf`].
    pub fn file(&self) -> Option<&Path> {
        match self {
            Self::Set { place, .. }
            | Self::Push { place, .. }
            | Self::Prepend { place, .. }
            | Self::Replace { place, .. }
            | Self::Insert { place, .. }
            | Self::Append { place, .. }
            | Self::Remove { place }
            | Self::Document { place, .. }
            | Self::Merge { place, .. } => Some(&place.file),
            Self::FirstOf(edits) => edits.first()?.file(),
        }
    }

    /// Formats a map as the YAML of a new file, without the final line end.
    pub(crate) fn format_yaml(map: &Value) -> String {
        FileStyle::detect("", &[]).fields(map, 0).trim_start().to_owned()
    }

    /// Returns the text with all edits made. Returns `None` if an edit does not fit, if two edits
    /// overlap, or if a JSON file would no longer be JSON.
    pub fn apply<'e>(text: &str, edits: impl IntoIterator<Item = &'e Self>) -> Option<String> {
        let syntax = SyntaxTree::parse(text);
        let mut splices = Vec::new();
        for edit in edits {
            splices.extend(edit.splices(text, &syntax)?);
        }

        let edited = apply_splices(text, splices)?;
        if is_json(text) && !is_json(&edited) {
            return None;
        }
        Some(edited)
    }

    /// Returns the splices that make this edit, with `\n` for line ends. Returns `None` if the edit
    /// does not fit, or would change text that an alias repeats elsewhere.
    fn splices(&self, text: &str, syntax: &SyntaxTree) -> Option<Vec<Splice>> {
        let style = FileStyle::detect(text, &syntax.documents);
        let planned = match self {
            Self::Set { place, is_entry, keys, value } => {
                // `is_entry` is only a preference. If nothing of that kind starts at the place,
                // take the other kind.
                let node = syntax
                    .find(text, place, *is_entry)
                    .or_else(|| syntax.find(text, place, !is_entry))?;
                plan_set(text, node, keys, value, style)?
            }
            Self::Push { place, values } => {
                plan_push(text, value_of_key_at(text, syntax, place)?, values, style)?
            }
            Self::Prepend { place, values } => {
                plan_prepend(text, value_of_key_at(text, syntax, place)?, values, style)?
            }
            Self::Replace { place, after, from, to } => plan_replace(text, place, after, from, to)?,
            Self::Insert { place, lines } => plan_insert(text, place, lines)?,
            Self::Remove { place } => plan_remove(text, place)?,
            Self::Append { line, .. } => return Some(vec![append_lines(text, line)]),
            Self::Document { object, .. } => {
                let document = format!("---{}", style.fields(object, 0));
                return Some(vec![append_lines(text, &document)]);
            }
            Self::Merge { place, key, values } => {
                return merge::splices(text, syntax, place, key, values);
            }
            Self::FirstOf(edits) => {
                return edits.iter().find_map(|edit| edit.splices(text, syntax));
            }
        };

        if syntax.is_aliased(&planned.affected) {
            return None;
        }
        Some(vec![planned.splice])
    }
}

/// Returns the value of the key at `place`.
fn value_of_key_at<'s>(
    text: &str,
    syntax: &'s SyntaxTree,
    place: &Place,
) -> Option<&'s SyntaxNode> {
    let is_entry = false;
    syntax.find(text, place, is_entry)
}

fn plan_set(
    text: &str,
    node: &SyntaxNode,
    keys: &[String],
    value: &Value,
    style: FileStyle,
) -> Option<PlannedSplice> {
    let splice = match keys.split_first() {
        None => replace_value(text, node, value, style),
        Some((outer_key, inner_keys)) => {
            let mut nested = value.clone();
            for key in inner_keys.iter().rev() {
                nested = serde_json::json!({ key: nested });
            }
            add_map_key(text, node, outer_key, &nested, style)?
        }
    };
    Some(PlannedSplice { splice, affected: node.range.clone() })
}

fn plan_push(
    text: &str,
    node: &SyntaxNode,
    values: &[Value],
    style: FileStyle,
) -> Option<PlannedSplice> {
    let splice = if node.is_list {
        append_list_entries(text, node, values, style)?
    } else {
        append_words(text, node, values)?
    };
    Some(PlannedSplice { splice, affected: node.range.clone() })
}

fn plan_prepend(
    text: &str,
    list: &SyntaxNode,
    values: &[Value],
    style: FileStyle,
) -> Option<PlannedSplice> {
    if !list.is_list || list.is_flow {
        return None;
    }

    let indent = list.dash_indent(text)?;
    let after_colon = list.key?.after_colon;
    let key_line_end = after_colon + text[after_colon..].find(['\r', '\n'])?;
    let entries: String = values
        .iter()
        .map(|value| format!("\n{:indent$}- {}", "", style.entry(value, indent + 2)))
        .collect();
    let splice = (key_line_end..key_line_end, entries);
    Some(PlannedSplice { splice, affected: list.range.clone() })
}

fn plan_replace(
    text: &str,
    place: &Place,
    after: &str,
    from: &str,
    to: &str,
) -> Option<PlannedSplice> {
    let start = line_start(text, place.line)?;
    let first_indent = indentation(&text[start..]);
    let mut search_end = start;
    for (index, line) in text[start..].split_inclusive('\n').enumerate() {
        if index >= MIN_SEARCHED_LINES && indentation(line) <= first_indent {
            break;
        }
        search_end += line.len();
    }

    let range = find_after(&text[..search_end], start, after, from)?;
    Some(PlannedSplice { splice: (range.clone(), to.to_owned()), affected: range })
}

fn plan_insert(text: &str, place: &Place, lines: &[String]) -> Option<PlannedSplice> {
    let start = line_start(text, place.line)?;
    let content_start = start + indentation(&text[start..]);
    let indent = &text[start..content_start];
    let inserted: String = lines.iter().map(|line| format!("{indent}{line}\n")).collect();
    Some(PlannedSplice { splice: (start..start, inserted), affected: content_start..content_start })
}

fn plan_remove(text: &str, place: &Place) -> Option<PlannedSplice> {
    let start = line_start(text, place.line)?;
    let line = text[start..].split_inclusive('\n').next()?;
    let content_start = start + indentation(line);
    let splice = (start..start + line.len(), String::new());
    Some(PlannedSplice { splice, affected: content_start..content_start })
}

/// Returns the range of the first `wanted` that follows the first `after`, searching from `start`.
fn find_after(text: &str, start: usize, after: &str, wanted: &str) -> Option<Range<usize>> {
    let search_start = start + text[start..].find(after)? + after.len();
    let wanted_start = search_start + text[search_start..].find(wanted)?;
    Some(wanted_start..wanted_start + wanted.len())
}

/// Applies the splices, using the text's own line ends. Returns `None` if two splices overlap.
fn apply_splices(text: &str, mut splices: Vec<Splice>) -> Option<String> {
    splices.sort_by_key(|(range, _)| (range.start, range.end));
    splices.dedup();

    let uses_crlf = text.contains("\r\n");
    let mut edited = String::new();
    let mut copied_up_to = 0;
    for (range, replacement) in splices {
        edited += text.get(copied_up_to..range.start)?;
        if uses_crlf {
            edited += &replacement.replace('\n', "\r\n");
        } else {
            edited += &replacement;
        }
        copied_up_to = range.end;
    }
    Some(edited + &text[copied_up_to..])
}

/// Returns the splice that appends lines to the text.
fn append_lines(text: &str, lines: &str) -> Splice {
    let missing_line_end = if text.ends_with('\n') { "" } else { "\n" };
    (text.len()..text.len(), format!("{missing_line_end}{lines}\n"))
}

/// Returns the splice that replaces the node with `value`.
fn replace_value(text: &str, node: &SyntaxNode, value: &Value, style: FileStyle) -> Splice {
    let is_block_collection = !node.is_flow && !node.children.is_empty();
    let end = content_end(text, node);
    // A node without a key is a list entry, a whole document or a value in a flow map.
    let Some(key) = node.key else {
        if is_block_collection {
            return (node.range.start..end, style.entry(value, node.indent()));
        }
        return (node.range.clone(), style.inline(value));
    };

    let start = key.after_colon;
    let is_block_scalar = text[start..].trim_start().starts_with(['|', '>']);
    if is_block_scalar {
        let line_end = end + text[end..].find(['\r', '\n']).unwrap_or(0);
        return replace_keeping_comment(text, start..line_end, style.after_key(value, key.indent));
    }

    // The new value is written in block style if it replaces a block, or the blank after `key:`. So
    // is a value with a multi-line string, such as a script, if it replaces a flow collection or
    // ends its line.
    let is_blank = node.range.is_empty();
    let is_multi_line = style::has_block_scalar(value);
    let prefers_block = is_block_collection || is_blank || (node.is_flow && is_multi_line);
    let ends_line = text[end..].lines().next().is_none_or(str::is_empty);

    let after_colon = start..end.max(start);
    if prefers_block && value.is_string() && !ends_line {
        // A comment follows the old value, as in `key: # why`. After a block scalar (`|`), it would
        // become part of the string.
        (after_colon, format!(" {}", style.inline(value)))
    } else if prefers_block || (ends_line && is_multi_line) {
        replace_keeping_comment(text, after_colon, style.after_key(value, key.indent))
    } else {
        (node.range.clone(), style.inline(value))
    }
}

/// Returns the splice that replaces `old`, the text after a key's colon. A comment on the key's
/// line, as in `args: # why`, stays on that line.
fn replace_keeping_comment(text: &str, old: Range<usize>, mut replacement: String) -> Splice {
    let rest_of_key_line = text[old.clone()].lines().next().unwrap_or_default();
    // After a quote, the `#` may be part of a string, as in `"a #1"`.
    if let Some(comment_start) = rest_of_key_line.find(" #")
        && !rest_of_key_line[..comment_start].contains(['"', '\''])
    {
        let first_line_end = replacement.find('\n').unwrap_or(replacement.len());
        replacement.insert_str(first_line_end, &rest_of_key_line[comment_start..]);
    }
    (old, replacement)
}

/// Returns the splice that adds a key to a map. Returns `None` if the node is no map, or already
/// has the key.
fn add_map_key(
    text: &str,
    map: &SyntaxNode,
    key: &str,
    value: &Value,
    style: FileStyle,
) -> Option<Splice> {
    if map.is_list || map.value_of(text, key).is_some() {
        return None;
    }

    let field = serde_json::json!({ key: value });
    let Some(previous) = value_before_new_key(map, value) else {
        // The map has no keys yet, so it is replaced as a whole. It is either blank, as in
        // `labels:`, or `{}`. Anything else is a scalar.
        let is_blank_value = map.key.is_some() && map.range.is_empty();
        if is_blank_value {
            return Some(replace_value(text, map, &field, style));
        }
        return map.is_flow.then(|| (map.range.clone(), style.inline(&field)));
    };

    let inline_field = style.inline_field(key, value);
    if map.is_flow {
        let end = previous.range.end;
        return Some((end..end, format!(", {inline_field}")));
    }

    let indent = map.indent();
    // Beside a field such as `limits: {memory: 1Gi}`, the new field is written on one line too.
    let has_flow_sibling = map.children.iter().any(is_filled_flow_map);
    let added = if has_flow_sibling && !style::has_block_scalar(&field) {
        format!("\n{:indent$}{inline_field}", "")
    } else {
        style.fields(&field, indent)
    };
    Some(insert_below(text, previous, added))
}

fn is_filled_flow_map(node: &SyntaxNode) -> bool {
    node.is_flow && !node.is_list && !node.children.is_empty()
}

/// Returns the value of the map after which a new key goes, or `None` if the map is empty.
///
/// In a nested block map, the key goes after the last scalar value: in a container, for example,
/// after `image` and above the list of `ports`. A list of objects goes at the end, and so does any
/// key of a flow map or a top-level map.
fn value_before_new_key<'n>(map: &'n SyntaxNode, new_value: &Value) -> Option<&'n SyntaxNode> {
    let is_nested_block_map = !map.is_flow && map.indent() > 0;
    let is_list_of_objects = new_value[0].is_object();
    if !is_nested_block_map || is_list_of_objects {
        return map.children.last();
    }

    // The children of a map are its keys and values in turn.
    let mut values = map.children.iter().skip(1).step_by(2);
    let last_scalar = values.rfind(|value| value.children.is_empty() && !value.is_flow);
    last_scalar.or(map.children.last())
}

/// Returns the splice that appends entries to a list.
fn append_list_entries(
    text: &str,
    list: &SyntaxNode,
    values: &[Value],
    style: FileStyle,
) -> Option<Splice> {
    let Some(last) = list.children.last() else {
        return Some((list.range.clone(), style.inline(&values.to_vec().into())));
    };

    if list.is_flow {
        let entries: String =
            values.iter().map(|value| format!(", {}", style.inline(value))).collect();
        return Some((last.range.end..last.range.end, entries));
    }

    let indent = list.dash_indent(text)?;
    let mut entries = String::new();
    for value in values {
        let entry = if last.is_flow { style.inline(value) } else { style.entry(value, indent + 2) };
        entries += &format!("\n{:indent$}- {entry}", "");
    }
    Some(insert_below(text, last, entries))
}

/// Returns the splice that appends words to a command line. They get a line of their own if the
/// command has several lines.
fn append_words(text: &str, node: &SyntaxNode, words: &[Value]) -> Option<Splice> {
    let command = text[node.range.clone()].trim_end();
    let is_collection = !node.children.is_empty() || node.is_flow;
    let is_alias = command.starts_with('*');
    if is_collection || is_alias || command.is_empty() {
        return None;
    }

    let words: Vec<&str> = words
        .iter()
        .map(|word| word.as_str().filter(|word| !word.is_empty()))
        .collect::<Option<_>>()?;

    let end = node.range.start + command.len();
    let last_line_start = text[..end].rfind('\n').map_or(0, |line_end| line_end + 1);
    let ends_below_key = node.key.is_some_and(|key| key.after_colon <= last_line_start);
    let separator = if ends_below_key {
        let last_line_indent = indentation(&text[last_line_start..]);
        format!("\n{:last_line_indent$}", "")
    } else {
        " ".into()
    };

    // The words go inside the closing quote.
    let offset = if node.is_quoted { end - 1 } else { end };
    Some((offset..offset, separator + &words.join(" ")))
}

/// Returns the splice that inserts text at the end of the node's last line, after any comment.
fn insert_below(text: &str, node: &SyntaxNode, added: String) -> Splice {
    let end = content_end(text, node);
    let line_end = end + text[end..].find(['\r', '\n']).unwrap_or(text.len() - end);
    (line_end..line_end, added)
}

/// Returns the offset at which the node ends, not counting trailing white space.
fn content_end(text: &str, node: &SyntaxNode) -> usize {
    text[..node.range.end].trim_end().len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ManifestSet;
    use proptest::prelude::*;
    use serde_json::json;

    const POD: &str = "# größer
apiVersion: v1
kind: Pod
metadata: {name: a, labels: {}} # flow
spec:
  containers:
  - name: 'redis' # quoted
    args:
    - --save # entry
    command: [sh, -c]
    resources:
      limits:
        memory: 1Mi # deep
    workingDir: |
      block

  # last
";

    fn read(text: &str) -> Object {
        ManifestSet::parse(text, "pod.yaml")
            .unwrap_or_else(|error| panic!("{error}: {text}"))
            .objects
            .remove(0)
    }

    fn values() -> impl Strategy<Value = Value> {
        let scalar = prop_oneof![
            "yes|no|~|6379|1e3|-|256Mi|a:/b|[ -~]{0,12}|([ -~]{0,8}\n){1,3}".prop_map(Value::from),
            any::<i32>().prop_map(Value::from)
        ];
        scalar.prop_recursive(2, 8, 3, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                inner.prop_map(|value| serde_json::json!({ "key": value }))
            ]
        })
    }

    fn at(line: u64, column: u64) -> Place {
        Place { line, column, ..Place::of_file("a.yaml") }
    }

    fn set(line: u64, column: u64, keys: &[&str], value: Value) -> Edit {
        Edit::Set {
            place: at(line, column),
            is_entry: false,
            keys: keys.iter().map(ToString::to_string).collect(),
            value,
        }
    }

    fn push(values: &[Value]) -> Edit {
        Edit::Push { place: at(1, 1), values: values.to_vec() }
    }

    #[rstest::rstest]
    #[case::a_block_entry("a:\n  - b: 1\n", push(&[json!({"b": 2, "c": ["dd"]})]), "a:\n  - b: 1\n  - b: 2\n    c:\n      - dd\n")]
    #[case::first_entries(
        "a: # b\n  - \"cc\" # d\n",
        Edit::Prepend { place: at(1, 1), values: vec!["one\ntwo\n".into(), "sh".into()] },
        "a: # b\n  - |\n    one\n    two\n  - sh\n  - \"cc\" # d\n"
    )]
    #[case::a_last_line("# a\nport 1", Edit::Append { place: at(2, 0), line: "hz 2".into() }, "# a\nport 1\nhz 2\n")]
    #[case::a_flow_entry("a:\n- {b: 1}\n", push(&[json!({"b": 2})]), "a:\n- {b: 1}\n- {b: 2}\n")]
    #[case::four_spaces("a:\n    b: 1\n", set(1, 1, &["c", "d"], json!(2)), "a:\n    b: 1\n    c:\n        d: 2\n")]
    #[case::a_script("a: [sh]\nb: 1\n", set(1, 1, &[], json!(["sh", "one\ntwo\n"])), "a:\n  - sh\n  - |\n    one\n    two\nb: 1\n")]
    #[case::a_block_map("a:\n  b: 1\n  c: 2\nd: 3\n", set(1, 1, &[], json!({"e": 4})), "a:\n  e: 4\nd: 3\n")]
    #[case::a_comment_on_a_block("a: # b\n  - cc\n", set(1, 1, &[], json!(["dd"])), "a: # b\n  - dd\n")]
    #[case::a_comment_on_a_text("a: | # b\n  cc\n", set(1, 1, &[], json!("cc\ndd\n")), "a: | # b\n  cc\n  dd\n")]
    #[case::an_empty_key("a:\nb: 1\n", set(1, 1, &["c"], json!(2)), "a:\n  c: 2\nb: 1\n")]
    #[case::a_plain_command("a: --x 1 # c\n", push(&["--y".into(), "2".into()]), "a: --x 1 --y 2 # c\n")]
    #[case::a_quoted_command("a: '--x 1'\n", push(&["--y".into()]), "a: '--x 1 --y'\n")]
    #[case::a_folded_command("a: >\n  --x 'z'\n\nb: 1\n", push(&["--y".into(), "2".into()]), "a: >\n  --x 'z'\n  --y 2\n\nb: 1\n")]
    #[case::a_template(
        "a:\n  {{- if .Values.b }}\n  - {{ .Values.b }}x\n  {{- end }}\n  - cc\n",
        push(&["dd".into()]),
        "a:\n  {{- if .Values.b }}\n  - {{ .Values.b }}x\n  {{- end }}\n  - cc\n  - dd\n"
    )]
    #[case::behind_an_unindented_quote("a:\n  b: 'ä\nc: 1'\nd: 1\n", set(4, 1, &[], json!(2)), "a:\n  b: 'ä\nc: 1'\nd: 2\n")]
    #[case::beside_an_unindented_quote("a:\n  b: 'x\ny'\n", set(1, 1, &["c"], json!(2)), "a:\n  b: 'x\ny'\n  c: 2\n")]
    #[case::an_unindented_quote("a: 'x\ny'\nb: 1\n", set(1, 1, &[], json!(2)), "a: 2\nb: 1\n")]
    #[case::an_anchor_without_alias("a: &x\n  b: 1\n", set(2, 3, &[], json!(2)), "a: &x\n  b: 2\n")]
    #[case::beside_a_merge("a: &x {b: 1}\nc:\n  <<: *x\n", set(2, 1, &["b"], json!(2)), "a: &x {b: 1}\nc:\n  <<: *x\n  b: 2\n")]
    fn an_edit_has_the_style_around_it(
        #[case] text: &str,
        #[case] edit: Edit,
        #[case] expected: &str,
    ) {
        assert_eq!(Edit::apply(text, [&edit]).as_deref(), Some(expected));
    }

    #[rstest::rstest]
    #[case::a_value(set(2, 3, &[], json!(2)))]
    #[case::a_key(set(1, 1, &["d"], json!(2)))]
    #[case::a_text(Edit::replace(&at(2, 0), "b", "1", "2"))]
    #[case::a_key_that_exists(set(3, 1, &["e"], json!(2)))]
    fn what_an_alias_shares_is_not_edited_and_no_key_is_doubled(#[case] edit: Edit) {
        assert_eq!(Edit::apply("a: &x\n  b: 1\nc:\n  e: *x\n", [&edit]), None);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn json_stays_json(at in "/new|/metadata/(new/deep|labels/new)|/spec/containers/0/(name|args|args/-|resources/limits)", value in values()) {
            let text = format!("{:#}\n", read(POD).json);
            let mut object = read(&text);
            let edit = at.strip_suffix("/-").map_or_else(|| Edit::set(&object, &at, value.clone()), |list| Edit::push(&object, list, value.clone()));
            let edited = Edit::apply(&text, [&edit]).expect("it fits");
            pointer::set(&mut object.json, &at, value);
            prop_assert_eq!(serde_json::from_str(&edited).ok(), Some(object.json.clone()));
            prop_assert_eq!(Edit::apply(&text, [&Edit::Document { place: object.place, object: object.json }]), None);
        }

        #[test]
        fn an_edit_changes_its_field_and_keeps_comments_and_line_ends(
            at in "/new|/metadata/(new/deep|labels/new)|/spec/(new|containers/0/(name|new|args/[0-]|command/[1-]|resources/limits/(memory|cpu)))",
            value in values(),
            line_end in "\r?\n",
        ) {
            let text = POD.replace('\n', &line_end);
            let mut object = read(&text);
            let edit = match at.strip_suffix("/-") {
                Some(list) => Edit::Push { place: object.place_of(list), values: vec![value.clone()] },
                None => Edit::set(&object, &at, value.clone()),
            };
            let edited = Edit::apply(&text, [&edit]).expect("it fits");
            pointer::set(&mut object.json, &at, value);
            prop_assert_eq!(read(&edited).json, object.json, "{}", edited);
            prop_assert!(["# größer", "# flow", "# quoted", "# entry", "# deep", "# last"].iter().all(|comment| edited.contains(comment)));
            prop_assert_eq!(edited.matches(&line_end).count(), edited.matches('\n').count());
        }
    }
}
