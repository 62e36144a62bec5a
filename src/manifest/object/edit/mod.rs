//! Changes the text of a manifest in place, so that comments, order and line ends stay.

mod merge;
mod objects;
mod style;
mod syntax;

use super::pointer;
use crate::manifest::{Object, Place};
pub(crate) use objects::addressed;
use serde_json::Value;
use std::{ops::Range, path::Path};
use style::{Style, is_json};
use syntax::{Node, Syntax, indentation, line_start};

/// A value may follow its name this many lines later, or as long as the lines are indented below
/// it.
const REACH: usize = 4;

type Splice = (Range<usize>, String);

/// One change of one file.
#[derive(Clone, Debug)]
pub(crate) enum Edit {
    /// Gives the key or list entry at `place` this value, below these new keys if there are any.
    Set { place: Place, is_entry: bool, keys: Vec<String>, value: Value },
    /// Appends to the list of the key at `place`, or to its command line if that is one text.
    Push { place: Place, values: Vec<Value> },
    /// Puts entries before those of the block list of the key at `place`.
    Prepend { place: Place, values: Vec<Value> },
    /// Replaces the first `from` behind the first `after`, from the line of `place` on.
    Replace { place: Place, after: String, from: String, to: String },
    /// Inserts lines above this one, with its indentation.
    Insert { place: Place, lines: Vec<String> },
    /// Appends a line to the file.
    Append { place: Place, line: String },
    /// Removes this line.
    Remove { place: Place },
    /// Appends a document to the file.
    Document { place: Place, object: Value },
    /// Merges Helm values into the map that has `key` at `place`.
    Merge { place: Place, key: String, values: Value },
    /// The first of these that fits the text. All are in one file.
    FirstOf(Vec<Self>),
}

impl Edit {
    /// Sets a field of an object. Maps that are missing on the way are made.
    pub(crate) fn set(object: &Object, at: &str, value: impl Into<Value>) -> Self {
        let (mut known, mut keys) = (at, Vec::new());
        while let Some((parent, key)) =
            known.rsplit_once('/').filter(|_| !object.places.contains_key(known))
        {
            keys.insert(0, pointer::unescape(key));
            known = parent;
        }
        let is_entry = pointer::parent(known)
            .is_none_or(|parent| object.at(parent).is_some_and(Value::is_array));
        Self::Set { place: object.place_of(known), is_entry, keys, value: value.into() }
    }

    /// Appends to a list of an object, which may be missing.
    pub(crate) fn push(object: &Object, at: &str, value: Value) -> Self {
        match object.at(at) {
            Some(Value::Array(_)) => Self::Push { place: object.place_of(at), values: vec![value] },
            _ => Self::set(object, at, vec![value]),
        }
    }

    pub(crate) fn replace(place: &Place, after: &str, from: &str, to: impl Into<String>) -> Self {
        Self::Replace {
            place: place.clone(),
            after: after.into(),
            from: from.into(),
            to: to.into(),
        }
    }

    pub(crate) fn file(&self) -> Option<&Path> {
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

    /// A map as a new file would have it, without the last line end.
    pub(crate) fn yaml(map: &Value) -> String {
        Style::of("", &[]).fields(map, 0).trim_start().to_owned()
    }

    /// What to put where, with `\n` for line ends. Text that an alias repeats elsewhere is never
    /// changed.
    fn splices(&self, text: &str, syntax: &Syntax) -> Option<Vec<Splice>> {
        let style = Style::of(text, &syntax.documents);
        let (splice, changed) = match self {
            Self::Set { place, is_entry, keys, value } => {
                let node = syntax
                    .find(text, place, *is_entry)
                    .or_else(|| syntax.find(text, place, !is_entry))?;
                let splice = match keys.split_first() {
                    None => replaced(text, node, value, style),
                    Some((key, below)) => {
                        let value = below
                            .iter()
                            .rev()
                            .fold(value.clone(), |value, key| serde_json::json!({ key: value }));
                        with_key(text, node, key, &value, style)?
                    }
                };
                (splice, node.range.clone())
            }
            Self::Push { place, values } => {
                let node = syntax.find(text, place, false)?;
                (
                    if node.is_list {
                        with_entries(text, node, values, style)?
                    } else {
                        with_words(text, node, values)?
                    },
                    node.range.clone(),
                )
            }
            Self::Prepend { place, values } => {
                let list =
                    syntax.find(text, place, false).filter(|node| node.is_list && !node.is_flow)?;
                let (indent, colon) = (list.dash(text)?, list.key?.0);
                let end = colon + text[colon..].find(['\r', '\n'])?;
                let entries = values
                    .iter()
                    .map(|value| format!("\n{:indent$}- {}", "", style.entry(value, indent + 2)));
                ((end..end, entries.collect()), list.range.clone())
            }
            Self::Replace { place, after, from, to } => {
                let start = line_start(text, place.line)?;
                let is_near = |(index, line): &(usize, &str)| {
                    *index < REACH || indentation(line) > indentation(&text[start..])
                };
                let length: usize = text[start..]
                    .split_inclusive('\n')
                    .enumerate()
                    .take_while(is_near)
                    .map(|(_, line)| line.len())
                    .sum();
                let near = &text[start..start + length];
                let behind = near.find(after)? + after.len();
                let at = start + behind + near[behind..].find(from)?;
                ((at..at + from.len(), to.clone()), at..at + from.len())
            }
            Self::Insert { place, lines } => {
                let start = line_start(text, place.line)?;
                let indent = &text[start..start + indentation(&text[start..])];
                (
                    (start..start, lines.iter().map(|line| format!("{indent}{line}\n")).collect()),
                    start + indent.len()..start + indent.len(),
                )
            }
            Self::Remove { place } => {
                let start = line_start(text, place.line)?;
                let line = text[start..].split_inclusive('\n').next()?;
                (
                    (start..start + line.len(), String::new()),
                    start + indentation(line)..start + indentation(line),
                )
            }
            Self::Append { line, .. } => return Some(vec![at_end(text, line)]),
            Self::Document { object, .. } => {
                return Some(vec![at_end(text, &format!("---{}", style.fields(object, 0)))]);
            }
            Self::Merge { place, key, values } => {
                return merge::splices(text, syntax, place, key, values);
            }
            Self::FirstOf(edits) => {
                return edits.iter().find_map(|edit| edit.splices(text, syntax));
            }
        };
        Some(vec![splice]).filter(|_| !syntax.is_shared(&changed))
    }

    /// The text with all these edits; `None` if one of them does not fit, two overlap, or JSON
    /// would stop being JSON.
    pub(crate) fn apply<'e>(
        text: &str,
        edits: impl IntoIterator<Item = &'e Self>,
    ) -> Option<String> {
        let (mark, text) = text.split_at(text.len() - text.trim_start_matches('\u{feff}').len());
        let syntax = Syntax::of(text);
        let splices = edits
            .into_iter()
            .map(|edit| edit.splices(text, &syntax))
            .collect::<Option<Vec<_>>>()?;
        Some(
            mark.to_owned()
                + &spliced(text, splices.concat())
                    .filter(|edited| !is_json(text) || is_json(edited))?,
        )
    }
}

fn spliced(text: &str, mut splices: Vec<Splice>) -> Option<String> {
    splices.sort_by_key(|(range, _)| (range.start, range.end));
    splices.dedup();
    let (mut edited, mut done) = (String::new(), 0);
    for (range, new) in splices {
        edited += text.get(done..range.start)?;
        edited += &if text.contains("\r\n") { new.replace('\n', "\r\n") } else { new };
        done = range.end;
    }
    Some(edited + &text[done..])
}

fn at_end(text: &str, lines: &str) -> Splice {
    let start = if text.ends_with('\n') { "" } else { "\n" };
    (text.len()..text.len(), format!("{start}{lines}\n"))
}

fn replaced(text: &str, node: &Node, value: &Value, style: Style) -> Splice {
    let is_block =
        !node.is_flow && !node.children.is_empty() || node.is_flow && style::has_script(value);
    let end = text[..node.range.end].trim_end().len();
    let is_text = |colon: usize| text[colon..].trim_start().starts_with(['|', '>']);
    // A block scalar would take in a comment that follows.
    let ends_line = text[end..].lines().next().is_none_or(str::is_empty);
    match node.key {
        Some((colon, _))
            if value.is_string()
                && !ends_line
                && (is_block || node.range.is_empty())
                && !is_text(colon) =>
        {
            (colon..end.max(colon), format!(" {}", style.inline(value)))
        }
        Some((colon, indent)) if is_text(colon) => {
            let end = end + text[end..].find(['\r', '\n']).unwrap_or(0);
            with_comment(text, colon..end, style.after_key(value, indent))
        }
        Some((colon, indent))
            if is_block || node.range.is_empty() || ends_line && style::has_script(value) =>
        {
            with_comment(text, colon..end.max(colon), style.after_key(value, indent))
        }
        None if is_block && !node.is_flow => {
            (node.range.start..end, style.entry(value, node.indent()))
        }
        _ => (node.range.clone(), style.inline(value)),
    }
}

/// Replaces what follows a colon, and keeps the comment on the first line of a block.
fn with_comment(text: &str, old: Range<usize>, mut new: String) -> Splice {
    let header = text[old.clone()].lines().next().unwrap_or_default();
    if let Some(at) = header.find(" #").filter(|at| !header[..*at].contains(['"', '\''])) {
        new.insert_str(new.find('\n').unwrap_or(new.len()), &header[at..]);
    }
    (old, new)
}

fn with_key(text: &str, map: &Node, key: &str, value: &Value, style: Style) -> Option<Splice> {
    if map.is_list || map.value_of(text, key).is_some() {
        return None;
    }
    let has_flow = map
        .children
        .iter()
        .any(|child| child.is_flow && !child.is_list && !child.children.is_empty());
    let (in_line, field) = (style.inline_field(key, value), serde_json::json!({ key: value }));
    // People write short fields beside the plain values of a map, and lists of objects at its end.
    let is_short = !map.is_flow && map.indent() > 0 && !value[0].is_object();
    let plain = map
        .children
        .iter()
        .skip(1)
        .step_by(2)
        .rfind(|child| is_short && child.children.is_empty() && !child.is_flow);
    match (plain.or(map.children.last()), map.key) {
        (None, Some(_)) if map.range.is_empty() => Some(replaced(text, map, &field, style)),
        (None, _) => map.is_flow.then(|| (map.range.clone(), style.inline(&field))),
        (Some(last), _) if map.is_flow => {
            Some((last.range.end..last.range.end, format!(", {in_line}")))
        }
        (Some(last), _) if has_flow && !style::has_script(&field) => {
            Some(below(text, last, format!("\n{:1$}{in_line}", "", map.indent())))
        }
        (Some(last), _) => Some(below(text, last, style.fields(&field, map.indent()))),
    }
}

fn with_entries(text: &str, list: &Node, values: &[Value], style: Style) -> Option<Splice> {
    let Some(last) = list.children.last() else {
        return Some((list.range.clone(), style.inline(&values.to_vec().into())));
    };
    if list.is_flow {
        return Some((
            last.range.end..last.range.end,
            values.iter().map(|value| format!(", {}", style.inline(value))).collect(),
        ));
    }
    let indent = list.dash(text)?;
    let entry = |value: &Value| {
        if last.is_flow { style.inline(value) } else { style.entry(value, indent + 2) }
    };
    Some(below(
        text,
        last,
        values.iter().map(|value| format!("\n{:indent$}- {}", "", entry(value))).collect(),
    ))
}

/// Appends words to a command line: on a line of their own if it has several.
fn with_words(text: &str, node: &Node, words: &[Value]) -> Option<Splice> {
    let written = text[node.range.clone()].trim_end();
    if !node.children.is_empty() || node.is_flow || written.is_empty() || written.starts_with('*') {
        return None;
    }
    let words = words
        .iter()
        .map(|word| word.as_str().filter(|word| !word.is_empty()))
        .collect::<Option<Vec<_>>>()?
        .join(" ");
    let end = node.range.start + written.len();
    let last_line = text[..end].rfind('\n').map_or(0, |at| at + 1);
    let is_on_own_line = node.key.is_some_and(|(colon, _)| colon <= last_line);
    let separator = if is_on_own_line {
        format!("\n{:1$}", "", indentation(&text[last_line..]))
    } else {
        " ".into()
    };
    let at = end - usize::from(node.is_quoted);
    Some((at..at, separator + &words))
}

/// An insertion at the end of the line on which the node ends, behind its comment.
fn below(text: &str, node: &Node, added: String) -> Splice {
    let end = text[..node.range.end].trim_end().len();
    let end = end + text[end..].find(['\r', '\n']).unwrap_or(text.len() - end);
    (end..end, added)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::ManifestSet;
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
        #![proptest_config(crate::seeded(256))]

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
