//! Parses a YAML file or a Helm template into a tree that knows where each value is in the text, so
//! that a fix can change one value and leave the rest of the file as it is.
//!
//! YAML has two styles: "flow" is `{a: 1}` on one line, and "block" has one indented entry per
//! line.

use crate::{Place, object::tree::YamlMark};
use granit_parser::{Event, Parser, Span, StructureStyle};
use std::{collections::BTreeMap, ops::Range};

/// The anchor ID that the parser gives to a value without an anchor.
const NO_ANCHOR: usize = 0;

/// A YAML value with its position in the text.
#[derive(Default)]
pub(super) struct SyntaxNode {
    /// The bytes of the text that the value covers.
    pub(super) range: Range<usize>,
    /// The line and column at which the value starts.
    mark: YamlMark,
    /// The position of its key. `None` unless the node is a value in a block map.
    pub(super) key: Option<KeyPosition>,
    /// Whether it is written in brackets or braces.
    pub(super) is_flow: bool,
    pub(super) is_list: bool,
    pub(super) is_quoted: bool,
    /// The entries of a list, or the keys and values of a map in alternation.
    pub(super) children: Vec<SyntaxNode>,
}

/// The position of a key in a block map.
#[derive(Clone, Copy)]
pub(super) struct KeyPosition {
    /// The offset just after the key's colon.
    pub(super) after_colon: usize,
    pub(super) indent: usize,
}

/// The parsed documents of a file. It is empty for a file that is not YAML.
#[derive(Default)]
pub(super) struct SyntaxTree {
    pub(super) documents: Vec<SyntaxNode>,
    /// The ranges of the values that have an anchor (`&x`) to which an alias (`*x`) refers.
    aliased: Vec<Range<usize>>,
}

impl SyntaxTree {
    /// Parses the text. Helm's `{{ … }}` actions are not YAML, so they are masked first. If the
    /// masked text does not parse, the original text is tried.
    pub(super) fn parse(text: &str) -> Self {
        Self::parse_yaml(&mask_template_actions(text))
            .or_else(|| Self::parse_yaml(text))
            .unwrap_or_default()
    }

    fn parse_yaml(text: &str) -> Option<Self> {
        let mut options = granit_parser::Options::default();
        options.set_emit_comments(false);

        let mut builder = SyntaxBuilder::default();
        for next in Parser::new_from_str_with_options(text, options) {
            let (event, span) = next.ok()?;
            builder.handle_event(text, &event, &span)?;
        }
        Some(builder.syntax)
    }

    /// Whether the range lies inside a value that an alias refers to.
    pub(super) fn is_aliased(&self, range: &Range<usize>) -> bool {
        self.aliased.iter().any(|value| value.start <= range.start && range.end <= value.end)
    }

    /// Returns the map that has a key at this place.
    pub(super) fn map_with_key(&self, place: &Place) -> Option<&SyntaxNode> {
        let target = YamlMark { line: place.line, column: place.column };
        let mut pending: Vec<&SyntaxNode> = self.documents.iter().collect();
        while let Some(node) = pending.pop() {
            let mut keys = node.children.iter().step_by(2);
            if !node.is_list && keys.any(|key| key.starts_at(target)) {
                return Some(node);
            }
            pending.extend(&node.children);
        }
        None
    }

    /// With `wants_entry`, returns the list entry or document that starts at a place. Otherwise
    /// returns the value of the key at that place.
    ///
    /// The place alone does not decide this: in `- name: redis`, the entry and its first key both
    /// start at `name`.
    pub(super) fn find(&self, text: &str, place: &Place, wants_entry: bool) -> Option<&SyntaxNode> {
        let line = &text[line_start(text, place.line)?..];

        // A place in a Helm template points to the first character of its line. In `- name: redis`
        // that is the dash, but the node starts two columns later.
        let is_at_dash =
            line.trim_start().starts_with("- ") && indentation(line) as u64 + 1 == place.column;
        let column = if is_at_dash { place.column + 2 } else { place.column };

        find_in_entries(&self.documents, YamlMark { line: place.line, column }, wants_entry)
    }
}

/// Builds a [`SyntaxTree`] from the parser's events.
#[derive(Default)]
struct SyntaxBuilder {
    syntax: SyntaxTree,
    /// The maps and lists that have begun and not yet ended, outermost first.
    unfinished: Vec<UnfinishedNode>,
    /// The range of each anchored value, by anchor ID.
    anchors: BTreeMap<usize, Range<usize>>,
}

struct UnfinishedNode {
    node: SyntaxNode,
    anchor: usize,
}

impl SyntaxBuilder {
    /// Returns `None` if the event cannot be located in the text.
    fn handle_event(&mut self, text: &str, event: &Event<'_>, span: &Span) -> Option<()> {
        let range = span.start.byte_offset()?..span.end.byte_offset()?;
        let mut node =
            SyntaxNode { range, mark: YamlMark::from_marker(&span.start), ..SyntaxNode::default() };

        match event {
            Event::SequenceStart { style, anchor_id, .. }
            | Event::MappingStart { style, anchor_id, .. } => {
                node.is_flow = *style == StructureStyle::Flow;
                node.is_list = matches!(event, Event::SequenceStart { .. });
                self.unfinished.push(UnfinishedNode { node, anchor: *anchor_id });
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let mut collection = self.unfinished.pop()?;
                collection.node.finish_collection(text, node.range.start)?;
                self.add(collection.node, collection.anchor);
            }
            Event::Scalar { style, anchor_id, .. } => {
                node.is_quoted = style.is_single_quoted() || style.is_double_quoted();
                self.add(node, *anchor_id);
            }
            Event::Alias { anchor_id, .. } => {
                if let Some(anchored) = self.anchors.get(anchor_id) {
                    self.syntax.aliased.push(anchored.clone());
                }
                self.add(node, NO_ANCHOR);
            }
            _ => {}
        }
        Some(())
    }

    /// Adds a complete node to its parent, or to the documents if it has none.
    fn add(&mut self, node: SyntaxNode, anchor: usize) {
        if anchor != NO_ANCHOR {
            self.anchors.insert(anchor, node.range.clone());
        }
        match self.unfinished.last_mut() {
            Some(parent) => parent.node.children.push(node),
            None => self.syntax.documents.push(node),
        }
    }
}

/// Searches the entries of a list, or the documents of a file. See [`SyntaxTree::find`].
fn find_in_entries(
    entries: &[SyntaxNode],
    target: YamlMark,
    wants_entry: bool,
) -> Option<&SyntaxNode> {
    for entry in entries {
        if wants_entry && entry.starts_at(target) {
            return Some(entry);
        }
        if let Some(node) = entry.find_below(target, wants_entry) {
            return Some(node);
        }
    }
    None
}

impl SyntaxNode {
    /// Completes a map or list once it has all its children. `end_offset` is the offset of the
    /// parser's end event, which in flow style is the closing bracket.
    fn finish_collection(&mut self, text: &str, end_offset: usize) -> Option<()> {
        if !self.is_flow && !self.is_list {
            for [key, value] in self.children.as_chunks_mut().0 {
                value.link_to_key(text, key)?;
            }
        }

        self.range.end =
            if self.is_flow { end_offset + 1 } else { self.children.last()?.range.end };
        Some(())
    }

    /// Records where this value's key is. A value that is left out, as in `labels:`, gets an empty
    /// range after the key's colon.
    fn link_to_key(&mut self, text: &str, key: &Self) -> Option<()> {
        let after_colon = key.range.end + text[key.range.end..].find(':')? + 1;
        self.key = Some(KeyPosition { after_colon, indent: key.column() });

        let end = self.range.end.max(after_colon);
        if !self.is_quoted && text[after_colon..end].trim().is_empty() {
            self.range = after_colon..after_colon;
        }
        Some(())
    }

    fn starts_at(&self, mark: YamlMark) -> bool {
        self.mark.line == mark.line && self.mark.column == mark.column
    }

    /// Searches everything inside this node. See [`SyntaxTree::find`].
    fn find_below(&self, target: YamlMark, wants_entry: bool) -> Option<&Self> {
        if self.is_list {
            return find_in_entries(&self.children, target, wants_entry);
        }

        for (key, value) in self.fields() {
            if !wants_entry && key.starts_at(target) {
                return Some(value);
            }
            if let Some(node) = value.find_below(target, wants_entry) {
                return Some(node);
            }
        }
        None
    }

    /// Returns the keys of this map, each with its value.
    fn fields(&self) -> impl Iterator<Item = (&Self, &Self)> {
        self.children.as_chunks().0.iter().map(|[key, value]| (key, value))
    }

    /// Returns the value of a key of this map.
    pub(super) fn value_of(&self, text: &str, name: &str) -> Option<&Self> {
        self.fields()
            .find(|(key, _)| text[key.range.clone()].trim_matches(['"', '\'']) == name)
            .map(|(_, value)| value)
    }

    /// Returns the column at which the node starts, counted from 0.
    fn column(&self) -> usize {
        usize::try_from(self.mark.column.saturating_sub(1)).unwrap_or(0)
    }

    /// Returns the indentation of a block map's keys.
    pub(super) fn indent(&self) -> usize {
        self.children.first().unwrap_or(self).column()
    }

    /// Returns the indentation of a block list's dashes.
    pub(super) fn dash_indent(&self, text: &str) -> Option<usize> {
        let before_first_entry = &text[..self.children.first()?.range.start];
        let mut lines_upwards = before_first_entry.rsplit('\n');
        lines_upwards.find(|line| line.trim_start().starts_with('-')).map(indentation)
    }
}

/// Returns the offset of a line, counted from 1, or `None` if the text has no such line.
pub(super) fn line_start(text: &str, line: u64) -> Option<usize> {
    let lines_above = usize::try_from(line.checked_sub(1)?).ok()?;
    let start: usize = text.split_inclusive('\n').take(lines_above).map(str::len).sum();
    (start < text.len()).then_some(start)
}

/// Returns the number of leading spaces and tabs.
pub(super) fn indentation(line: &str) -> usize {
    line.len() - line.trim_start_matches([' ', '\t']).len()
}

/// Turns a Helm template into YAML of the same length, so that all offsets stay valid.
///
/// An action that has its lines to itself, such as `{{- if .Values.auth }}`, becomes spaces. Any
/// other, as in `image: {{ .Values.image }}`, becomes a row of `x`, which YAML reads as a string.
fn mask_template_actions(text: &str) -> String {
    let mut masked = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(start) = rest.find("{{")
        && let Some(closing) = rest[start..].find("}}")
    {
        masked.push_str(&rest[..start]);
        let (action, after_action) = rest[start..].split_at(closing + "}}".len());

        let line_before = masked.rsplit('\n').next().unwrap_or_default().trim();
        let line_after = after_action.lines().next().unwrap_or_default().trim();
        let ends_line = line_after.is_empty() || line_after.starts_with("{{");
        let filler = if line_before.is_empty() && ends_line { ' ' } else { 'x' };

        for byte in action.bytes() {
            masked.push(if b"\r\n".contains(&byte) { char::from(byte) } else { filler });
        }
        rest = after_action;
    }
    masked + rest
}
