//! Changes the text of a manifest in place, so that comments, order and line ends stay.

use super::{Object, Place, pointer, scalar, tree::Mark};
use granit_parser::{Event, Parser, Span, StructureStyle};
use serde_json::Value;
use std::{ops::Range, path::Path};

/// A value may follow its name this many lines later.
const REACH: usize = 4;

/// One change of one file.
#[derive(Clone, Debug)]
pub(crate) enum Edit {
    /// Gives the key or list entry at `place` this value, below these new keys if there are any.
    Set { place: Place, is_entry: bool, keys: Vec<String>, value: Value },
    /// Appends to the list of the key at `place`.
    Push { place: Place, values: Vec<Value> },
    /// Puts values before the entries of that list.
    Prepend { place: Place, values: Vec<Value> },
    /// Replaces the first `from` behind the first `after`, from the line of `place` on.
    Replace { place: Place, after: String, from: String, to: String },
    /// Inserts lines above this one, with its indentation.
    Insert { place: Place, lines: Vec<String> },
    /// Appends a document to the file.
    Document { place: Place, object: Value },
    /// The first of these that fits the text. All are in one file.
    FirstOf(Vec<Self>),
}

/// A value with its position in the text.
struct Node {
    range: Range<usize>,
    mark: Mark,
    is_flow: bool,
    is_list: bool,
    /// The entries of a list; the keys and values of a map in turn.
    children: Vec<Node>,
}

impl Edit {
    /// Sets a field of an object. Maps that are missing on the way are made.
    pub(crate) fn set(object: &Object, at: &str, value: impl Into<Value>) -> Self {
        let (mut known, mut keys) = (at, Vec::new());
        while let Some((parent, key)) = known.rsplit_once('/').filter(|_| !object.places.contains_key(known)) {
            keys.insert(0, pointer::unescape(key));
            known = parent;
        }
        let is_entry = pointer::parent(known).is_none_or(|parent| object.at(parent).is_some_and(Value::is_array));
        Self::Set { place: object.place_of(known), is_entry, keys, value: value.into() }
    }

    pub(crate) fn replace(place: &Place, after: &str, from: &str, to: impl Into<String>) -> Self {
        Self::Replace { place: place.clone(), after: after.into(), from: from.into(), to: to.into() }
    }

    pub(crate) fn file(&self) -> Option<&Path> {
        match self {
            Self::Set { place, .. } | Self::Push { place, .. } | Self::Prepend { place, .. } | Self::Replace { place, .. } => {
                Some(&place.file)
            }
            Self::Insert { place, .. } | Self::Document { place, .. } => Some(&place.file),
            Self::FirstOf(edits) => edits.first()?.file(),
        }
    }

    /// What to put where, with `\n` for line ends.
    fn splice(&self, text: &str) -> Option<(Range<usize>, String)> {
        match self {
            Self::Set { place, is_entry, keys, value } => {
                let documents = parse(text)?;
                let node = find(&documents, place, *is_entry).or_else(|| find(&documents, place, !is_entry))?;
                let value = keys.iter().rev().fold(value.clone(), |value, key| serde_json::json!({ key: value }));
                match (keys.is_empty(), node.is_flow, node.children.last()) {
                    (true, false, Some(_)) if node.is_list => None,
                    (true, ..) => Some((node.range.clone(), flow(&value))),
                    _ if node.is_list => None,
                    (false, _, None) => Some((node.range.clone(), flow(&value))).filter(|_| node.is_flow),
                    (false, true, Some(last)) => {
                        Some((last.range.end..last.range.end, format!(", {}", flow(&value).strip_prefix('{')?.strip_suffix('}')?)))
                    }
                    (false, false, Some(last)) => Some(below(text, last, block(&value, node.children[0].mark.column - 1))),
                }
            }
            Self::Push { place, values } => {
                let documents = parse(text)?;
                let list = find(&documents, place, false).filter(|node| node.is_list)?;
                let Some(last) = list.children.last() else { return Some((list.range.clone(), flow(&values.clone().into()))) };
                let dash = &text[line_start(text, last.mark.line)?..last.range.start];
                let separator = if list.is_flow { ", ".into() } else { format!("\n{dash}") };
                let added = values.iter().map(|value| separator.clone() + &flow(value)).collect();
                Some(if list.is_flow { (last.range.end..last.range.end, added) } else { below(text, last, added) })
            }
            Self::Prepend { place, values } => {
                let documents = parse(text)?;
                let list = find(&documents, place, false).filter(|node| node.is_list)?;
                let at = list.children.first()?.range.start;
                let separator =
                    if list.is_flow { ", ".into() } else { format!("\n{}", &text[line_start(text, list.children[0].mark.line)?..at]) };
                Some((at..at, values.iter().map(|value| flow(value) + &separator).collect()))
            }
            Self::Replace { place, after, from, to } => {
                let start = line_start(text, place.line)?;
                let near = &text[start..start + text[start..].split_inclusive('\n').take(REACH).map(str::len).sum::<usize>()];
                let behind = near.find(after)? + after.len();
                let at = start + behind + near[behind..].find(from)?;
                Some((at..at + from.len(), to.clone()))
            }
            Self::Insert { place, lines } => {
                let start = line_start(text, place.line)?;
                let indent = &text[start..text.len() - text[start..].trim_start_matches([' ', '\t']).len()];
                Some((start..start, lines.iter().map(|line| format!("{indent}{line}\n")).collect()))
            }
            Self::Document { object, .. } => {
                Some((text.len()..text.len(), format!("{}---{}\n", if text.ends_with('\n') { "" } else { "\n" }, block(object, 0))))
            }
            Self::FirstOf(edits) => edits.iter().find_map(|edit| edit.splice(text)),
        }
    }

    /// The text with all these edits; `None` if one of them does not fit, or two overlap.
    pub(crate) fn apply<'e>(text: &str, edits: impl IntoIterator<Item = &'e Self>) -> Option<String> {
        let (mark, text) = text.split_at(text.len() - text.trim_start_matches('\u{feff}').len());
        let mut splices = edits.into_iter().map(|edit| edit.splice(text)).collect::<Option<Vec<_>>>()?;
        splices.sort_by_key(|(range, _)| (range.start, range.end));
        splices.dedup();
        let (mut edited, mut done) = (mark.to_owned(), 0);
        for (range, new) in splices {
            edited += text.get(done..range.start)?;
            edited += &if text.contains("\r\n") { new.replace('\n', "\r\n") } else { new };
            done = range.end;
        }
        Some(edited + &text[done..])
    }
}

fn line_start(text: &str, line: u64) -> Option<usize> {
    let above = usize::try_from(line.checked_sub(1)?).ok()?;
    Some(text.split_inclusive('\n').take(above).map(str::len).sum()).filter(|start| *start < text.len())
}

/// An insertion at the end of the line on which the node ends, behind its comment.
fn below(text: &str, node: &Node, added: String) -> (Range<usize>, String) {
    let end = text[..node.range.end].trim_end().len();
    let end = end + text[end..].find(['\r', '\n']).unwrap_or(text.len() - end);
    (end..end, added)
}

fn parse(text: &str) -> Option<Vec<Node>> {
    let mut options = granit_parser::Options::default();
    options.set_emit_comments(false);
    let mut open = vec![Vec::new()];
    let mut parents: Vec<Node> = Vec::new();
    for next in Parser::new_from_str_with_options(text, options) {
        let (event, span): (Event<'_>, Span) = next.ok()?;
        let range = span.start.byte_offset()?..span.end.byte_offset()?;
        let mut node = Node { range, mark: Mark::of(&span.start), is_flow: false, is_list: false, children: Vec::new() };
        match event {
            Event::SequenceStart(style, ..) | Event::MappingStart(style, ..) => {
                parents.push(Node { is_flow: style == StructureStyle::Flow, is_list: matches!(event, Event::SequenceStart(..)), ..node });
                open.push(Vec::new());
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let (parent, children): (Node, Vec<Node>) = (parents.pop()?, open.pop()?);
                let end = if parent.is_flow { node.range.start + 1 } else { children.last()?.range.end };
                node = Node { range: parent.range.start..end, children, ..parent };
            }
            Event::Scalar(..) | Event::Alias(_) => {}
            _ => continue,
        }
        open.last_mut()?.push(node);
    }
    open.pop()
}

/// The list entry or document at a place, or the value of the key there.
fn find<'n>(entries: &'n [Node], place: &Place, is_entry: bool) -> Option<&'n Node> {
    entries.iter().find_map(|entry| if is_entry && entry.is_at(place) { Some(entry) } else { entry.find_below(place, is_entry) })
}

impl Node {
    fn is_at(&self, place: &Place) -> bool {
        (self.mark.line, self.mark.column) == (place.line, place.column)
    }

    fn find_below(&self, place: &Place, is_entry: bool) -> Option<&Self> {
        if self.is_list {
            return find(&self.children, place, is_entry);
        }
        let mut pairs = self.children.chunks_exact(2);
        pairs.find_map(|pair| if !is_entry && pair[0].is_at(place) { Some(&pair[1]) } else { pair[1].find_below(place, is_entry) })
    }
}

fn flow(value: &Value) -> String {
    let joined = |parts: Vec<String>| parts.join(", ");
    match value {
        Value::String(text) => {
            let is_plain = text.len() > 1 && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_./".contains(letter));
            if is_plain && scalar::resolve(text).as_ref() == Some(value) { text.clone() } else { value.to_string() }
        }
        Value::Array(items) => format!("[{}]", joined(items.iter().map(flow).collect())),
        Value::Object(fields) => format!("{{{}}}", joined(fields.iter().map(|(key, value)| format!("{key}: {}", flow(value))).collect())),
        _ => value.to_string(),
    }
}

/// The fields of a map, each on a new line.
fn block(map: &Value, indent: u64) -> String {
    let spaces = " ".repeat(usize::try_from(indent).unwrap_or(0));
    let field = |(key, value): (&String, &Value)| match value.as_object() {
        Some(fields) if !fields.is_empty() => format!("\n{spaces}{key}:{}", block(value, indent + 2)),
        _ => format!("\n{spaces}{key}: {}", flow(value)),
    };
    map.as_object().into_iter().flatten().map(field).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::ManifestSet;
    use proptest::prelude::*;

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
        ManifestSet::parse(text, "pod.yaml").unwrap_or_else(|error| panic!("{error}: {text}")).objects.remove(0)
    }

    fn values() -> impl Strategy<Value = Value> {
        let scalar = prop_oneof!["yes|no|~|6379|1e3|-|256Mi|[ -~]{0,12}".prop_map(Value::from), any::<i32>().prop_map(Value::from)];
        scalar.prop_recursive(2, 8, 3, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                inner.prop_map(|value| serde_json::json!({ "key": value }))
            ]
        })
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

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
