//! Finds the values of a YAML file or a Helm template in its text.

use crate::manifest::{
    Place,
    object::{tree::Mark, yaml::quotes::Blanked},
};
use granit_parser::{Event, Parser, ScalarStyle, Span, StructureStyle};
use std::{collections::BTreeMap, ops::Range};

/// A value with its position in the text.
#[derive(Default)]
pub(super) struct Node {
    pub(super) range: Range<usize>,
    mark: Mark,
    /// As the value of a block map: the position behind the colon of its key, and the key's
    /// indentation.
    pub(super) key: Option<(usize, usize)>,
    pub(super) is_flow: bool,
    pub(super) is_list: bool,
    pub(super) is_quoted: bool,
    /// The entries of a list; the keys and values of a map in turn.
    pub(super) children: Vec<Node>,
}

/// Empty for a file that is no YAML.
#[derive(Default)]
pub(super) struct Syntax {
    pub(super) documents: Vec<Node>,
    /// The values that an alias refers to.
    shared: Vec<Range<usize>>,
}

impl Syntax {
    pub(super) fn of(text: &str) -> Self {
        let parse =
            |text: &str| Self::parse(text).or_else(|| Self::parse(&Blanked::of(text)?.text));
        parse(&without_actions(text)).or_else(|| parse(text)).unwrap_or_default()
    }

    fn parse(text: &str) -> Option<Self> {
        let mut options = granit_parser::Options::default();
        options.set_emit_comments(false);
        let (mut open, mut parents) = (vec![Vec::new()], Vec::<(Node, usize)>::new());
        let (mut anchors, mut shared) = (BTreeMap::new(), Vec::new());
        for next in Parser::new_from_str_with_options(text, options) {
            let (event, span): (Event<'_>, Span) = next.ok()?;
            let range = span.start.byte_offset()?..span.end.byte_offset()?;
            let mut node = Node { range, mark: Mark::of(&span.start), ..Node::default() };
            let anchor = match event {
                Event::SequenceStart(style, anchor, ..)
                | Event::MappingStart(style, anchor, ..) => {
                    let (is_flow, is_list) =
                        (style == StructureStyle::Flow, matches!(event, Event::SequenceStart(..)));
                    parents.push((Node { is_flow, is_list, ..node }, anchor));
                    open.push(Vec::new());
                    continue;
                }
                Event::SequenceEnd | Event::MappingEnd => {
                    let ((parent, anchor), mut children): (_, Vec<Node>) =
                        (parents.pop()?, open.pop()?);
                    for pair in
                        children.chunks_exact_mut(2).filter(|_| !parent.is_flow && !parent.is_list)
                    {
                        let colon = pair[0].range.end + text[pair[0].range.end..].find(':')? + 1;
                        pair[1].key = Some((colon, pair[0].column()));
                        if !pair[1].is_quoted
                            && text[colon..pair[1].range.end.max(colon)].trim().is_empty()
                        {
                            pair[1].range = colon..colon;
                        }
                    }
                    let end = if parent.is_flow {
                        node.range.start + 1
                    } else {
                        children.last()?.range.end
                    };
                    node = Node { range: parent.range.start..end, children, ..parent };
                    anchor
                }
                Event::Scalar(_, style, anchor, ..) => {
                    node.is_quoted =
                        matches!(style, ScalarStyle::SingleQuoted | ScalarStyle::DoubleQuoted);
                    anchor
                }
                Event::Alias(anchor) => {
                    shared.extend(anchors.get(&anchor).cloned());
                    0
                }
                _ => continue,
            };
            anchors.extend((anchor > 0).then(|| (anchor, node.range.clone())));
            open.last_mut()?.push(node);
        }
        Some(Self { documents: open.pop()?, shared })
    }

    pub(super) fn is_shared(&self, range: &Range<usize>) -> bool {
        self.shared.iter().any(|shared| shared.start <= range.start && range.end <= shared.end)
    }

    /// The map that has a key at this place.
    pub(super) fn map_with_key(&self, place: &Place) -> Option<&Node> {
        let mut open: Vec<&Node> = self.documents.iter().collect();
        let mut nodes =
            std::iter::from_fn(|| open.pop().inspect(|node| open.extend(&node.children)));
        nodes.find(|node| {
            !node.is_list
                && node.children.iter().step_by(2).any(|key| key.is_at((place.line, place.column)))
        })
    }

    /// The list entry or document at a place, or the value of the key there.
    pub(super) fn find(&self, text: &str, place: &Place, is_entry: bool) -> Option<&Node> {
        let line = &text[line_start(text, place.line)?..];
        // A place in a template is the start of its line.
        let is_at_dash =
            line.trim_start().starts_with("- ") && indentation(line) as u64 + 1 == place.column;
        find(&self.documents, (place.line, place.column + if is_at_dash { 2 } else { 0 }), is_entry)
    }
}

fn find(entries: &[Node], at: (u64, u64), is_entry: bool) -> Option<&Node> {
    entries.iter().find_map(|entry| {
        if is_entry && entry.is_at(at) { Some(entry) } else { entry.find_below(at, is_entry) }
    })
}

impl Node {
    fn is_at(&self, at: (u64, u64)) -> bool {
        (self.mark.line, self.mark.column) == at
    }

    fn find_below(&self, at: (u64, u64), is_entry: bool) -> Option<&Self> {
        if self.is_list {
            return find(&self.children, at, is_entry);
        }
        let mut pairs = self.children.chunks_exact(2);
        pairs.find_map(|pair| {
            if !is_entry && pair[0].is_at(at) {
                Some(&pair[1])
            } else {
                pair[1].find_below(at, is_entry)
            }
        })
    }

    /// The value of a key of this map.
    pub(super) fn value_of(&self, text: &str, key: &str) -> Option<&Self> {
        self.children
            .chunks_exact(2)
            .find(|pair| text[pair[0].range.clone()].trim_matches(['"', '\'']) == key)
            .map(|pair| &pair[1])
    }

    fn column(&self) -> usize {
        usize::try_from(self.mark.column.saturating_sub(1)).unwrap_or(0)
    }

    /// The indentation of a block map's keys.
    pub(super) fn indent(&self) -> usize {
        self.children.first().unwrap_or(self).column()
    }

    /// The indentation of a block list's dashes.
    pub(super) fn dash(&self, text: &str) -> Option<usize> {
        let above = text[..self.children.first()?.range.start].rsplit('\n');
        above.into_iter().find(|line| line.trim_start().starts_with('-')).map(indentation)
    }
}

pub(super) fn line_start(text: &str, line: u64) -> Option<usize> {
    let above = usize::try_from(line.checked_sub(1)?).ok()?;
    Some(text.split_inclusive('\n').take(above).map(str::len).sum())
        .filter(|start| *start < text.len())
}

pub(super) fn indentation(line: &str) -> usize {
    line.len() - line.trim_start_matches([' ', '\t']).len()
}

/// A template as YAML of the same length: an action becomes spaces if it has its lines to itself,
/// and letters otherwise.
fn without_actions(text: &str) -> String {
    let (mut plain, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((start, length)) =
        rest.find("{{").and_then(|start| Some((start, rest[start..].find("}}")? + 2)))
    {
        plain.push_str(&rest[..start]);
        let (action, behind) = rest[start..].split_at(length);
        let is_alone = plain.rsplit('\n').next().is_none_or(|line| line.trim().is_empty())
            && behind
                .lines()
                .next()
                .map(str::trim)
                .is_none_or(|line| line.is_empty() || line.starts_with("{{"));
        let filler = if is_alone { ' ' } else { 'x' };
        plain.extend(
            action
                .bytes()
                .map(|byte| if b"\r\n".contains(&byte) { char::from(byte) } else { filler }),
        );
        rest = behind;
    }
    plain + rest
}
