//! Composes JSON values with places from YAML (or JSON) text; it decides nothing about Kubernetes.
//!
//! Why events and not serde: `docs/decisions/0001-yaml.md`.

pub(super) mod quotes;

use super::{
    error::TEMPLATE,
    guard::{Cost, Guard},
    json::bytes,
    pointer::FEW_KEYS,
    scalar,
    tree::{Entry, Key, Kind, MAX_DEPTH, Mark, Node, YamlError, too_much},
};
use crate::manifest::{Object, Place};
use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, Span, Tag};
use quotes::Blanked;
use serde_json::Value;
use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
    path::PathBuf,
    rc::Rc,
    sync::Arc,
};

/// What a file holds: its documents (empty ones left out), and what is odd about it.
pub(in crate::manifest) type Read = (Vec<Object>, Vec<(Place, String)>);

/// The first document of a text that is no manifest itself, such as a file in a ConfigMap; `None`
/// where it is no YAML.
#[must_use]
pub fn embedded(text: &str) -> Option<Value> {
    documents(text, &Arc::default()).into_iter().next().map(|document| document.json)
}

/// Any YAML or JSON file of one document, with its lines. `yes` is a word.
pub(crate) fn only_document(text: &str, file: &Arc<PathBuf>) -> Option<Object> {
    let mut documents = read_as(Dialect::Compose, text, file).ok()?.0;
    documents.pop().filter(|_| documents.is_empty())
}

/// The documents of a text that is no manifest itself; none where it is no YAML.
pub(in crate::manifest) fn documents(text: &str, file: &Arc<PathBuf>) -> Vec<Object> {
    read(text, file).map(|(documents, _)| documents).unwrap_or_default()
}

/// Reads all documents of a file.
///
/// # Errors
/// The place and the reason where the text is not YAML or goes beyond a limit.
pub(in crate::manifest) fn read(text: &str, file: &Arc<PathBuf>) -> Result<Read, YamlError> {
    read_as(Dialect::Kubernetes, text, file)
}

/// Whose parser is followed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::manifest) enum Dialect {
    Kubernetes,
    /// `yes` is a word, and a key wins over `<<` wherever it stands. A value tagged `!reset` or
    /// `!override` is put below that key.
    Compose,
}

/// The same for a dialect. A no-break space is an error where a space would give other documents.
pub(in crate::manifest) fn read_as(
    dialect: Dialect,
    text: &str,
    file: &Arc<PathBuf>,
) -> Result<Read, YamlError> {
    const NO_BREAK: char = '\u{a0}';
    let read = compose(dialect, text, file);
    if !text.contains(NO_BREAK) {
        return read;
    }
    let content = |(documents, _): &Read| {
        documents
            .iter()
            .map(|document| document.json.to_string().replace(NO_BREAK, " "))
            .collect::<Vec<_>>()
    };
    match compose(dialect, &text.replace(NO_BREAK, " "), file) {
        Ok(meant) if read.as_ref().ok().map(content) != Some(content(&meant)) => {
            let lines = || text.lines().zip(1..).filter(|(line, _)| line.contains(NO_BREAK));
            let is_syntax = |line: &str| {
                line.trim_matches(' ') != line.trim()
                    || line.contains(":\u{a0}")
                    || line.contains("-\u{a0}")
            };
            let (line, number) = lines()
                .min_by_key(|(line, _)| (line.trim().starts_with('#'), !is_syntax(line)))
                .unwrap_or_default();
            let mark = Mark {
                line: number,
                column: line.chars().take_while(|letter| *letter != NO_BREAK).count() as u64 + 1,
            };
            Err(YamlError {
                place: mark.place(file),
                words: "this is a no-break space (U+00A0), which YAML takes for a letter: use a \
                        space"
                    .into(),
            })
        }
        _ => read,
    }
}

fn compose(dialect: Dialect, text: &str, file: &Arc<PathBuf>) -> Result<Read, YamlError> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    // Tabs are white space in JSON but may not indent YAML; inside JSON's strings they are not
    // allowed anyway.
    let untabbed = (text.trim_start().starts_with('{') && text.contains('\t'))
        .then(|| text.replace('\t', " "));
    let text = untabbed.as_deref().unwrap_or(text);
    compose_with(dialect, text, &BTreeMap::new(), file).or_else(|error| {
        let blanked = Blanked::of(text).ok_or(error)?;
        compose_with(dialect, &blanked.text, &blanked.values, file)
    })
}

/// `blanked` has the values that were taken out of the text, by their offset.
fn compose_with(
    dialect: Dialect,
    text: &str,
    blanked: &BTreeMap<usize, String>,
    file: &Arc<PathBuf>,
) -> Result<Read, YamlError> {
    let mut options = granit_parser::Options::default();
    options.set_emit_comments(false);
    let mut composer = Composer {
        dialect,
        file,
        text,
        stack: Vec::new(),
        anchors: HashMap::new(),
        remarks: Vec::new(),
        guard: Guard::default(),
        root: None,
    };
    let mut documents = Vec::new();
    let expanded = Guard::default();
    let mut began = Mark::default();
    for next in Parser::new_from_str_with_options(text, options) {
        let (event, span) = next.map_err(|error| composer.refused(&error))?;
        match event {
            Event::DocumentStart(..) => {
                began = Mark::of(&span.start);
                composer.anchors.clear();
            }
            Event::DocumentEnd => {
                if let Some(root) = composer.root.take() {
                    let place = Place {
                        file: file.clone(),
                        line: root.mark.line.max(began.line),
                        column: root.mark.column.max(1),
                    };
                    let mut places = Vec::new();
                    let json = root.to_json(&expanded, &mut places, file)?;
                    if !json.is_null() {
                        documents.push(Object {
                            json,
                            places: places.into_iter().collect(),
                            place,
                        });
                    }
                }
            }
            Event::Scalar(
                written,
                style @ (ScalarStyle::SingleQuoted | ScalarStyle::DoubleQuoted),
                anchor,
                tag,
            ) => {
                let value = span.start.byte_offset().and_then(|offset| blanked.get(&offset));
                let value = value.map_or(written, |value| Cow::Owned(value.clone()));
                composer.take(Event::Scalar(value, style, anchor, tag), &span)?;
            }
            event => composer.take(event, &span)?,
        }
    }
    Ok((documents, composer.remarks))
}

const UNKNOWN_ANCHOR: &str = "a value that begins with `*` refers to an anchor, and there is none \
                              of that name: quote it if it is meant as text";

struct Frame<'t> {
    mark: Mark,
    /// The key below which it is put.
    tag: Option<Cow<'t, str>>,
    anchor: usize,
    open: Open<'t>,
}

enum Open<'t> {
    List(Vec<Rc<Node<'t>>>),
    Map(Vec<Entry<'t>>, Option<Key<'t>>),
}

struct Composer<'t> {
    dialect: Dialect,
    file: &'t Arc<PathBuf>,
    text: &'t str,
    stack: Vec<Frame<'t>>,
    anchors: HashMap<usize, Rc<Node<'t>>>,
    remarks: Vec<(Place, String)>,
    guard: Guard,
    root: Option<Rc<Node<'t>>>,
}

impl<'t> Composer<'t> {
    /// The parser's error, placed where the reader must look.
    fn refused(&self, error: &ScanError) -> YamlError {
        if let Some(quote) = quotes::opening(self.text, error) {
            return self.fails(
                Mark::of(&quote),
                "this quote is not closed, or the quoted text is invalid",
            );
        }
        let mark = Mark::of(error.marker());
        let words = match error.kind() {
            ErrorKind::TabNotAllowed
            | ErrorKind::TabInBlockIndentation
            | ErrorKind::TabAtBlockScalarStart
            | ErrorKind::TabInIndentation
            | ErrorKind::TabInPlainScalar => {
                // The parser names the line on which the value before the tab begins.
                let lines = (mark.line..).zip(
                    self.text
                        .lines()
                        .skip(usize::try_from(mark.line.max(1) - 1).unwrap_or(usize::MAX)),
                );
                let indents =
                    lines.map(|(line, text)| (line, &text[..text.len() - text.trim_start().len()]));
                let tab = indents
                    .filter_map(|(line, indent)| {
                        Some(Mark { line, column: indent.find('\t')? as u64 + 1 })
                    })
                    .next();
                return self.fails(
                    tab.unwrap_or(mark),
                    "this line is indented by a tab, which YAML does not allow: use spaces",
                );
            }
            // Not its name: a password that begins with `*` is taken for one.
            ErrorKind::UnknownAnchor => UNKNOWN_ANCHOR.to_owned(),
            _ => error.info(),
        };
        self.fails(mark, words)
    }

    fn fails(&self, mark: Mark, words: impl Into<String>) -> YamlError {
        let mut words = words.into();
        let line = usize::try_from(mark.line.max(1) - 1)
            .ok()
            .and_then(|line| self.text.lines().nth(line))
            .unwrap_or_default();
        if line.contains("{{")
            || line.contains("{%")
            || line.trim_start().starts_with('%')
            || self.text.lines().take(3).any(|line| line.trim_start().starts_with("{{"))
        {
            words.push_str(TEMPLATE);
        }
        YamlError { place: mark.place(self.file), words }
    }

    fn take(&mut self, event: Event<'t>, span: &Span) -> Result<(), YamlError> {
        let mark = Mark::of(&span.start);
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                let mark = if matches!(style, ScalarStyle::Literal | ScalarStyle::Folded) {
                    self.header_of(span)
                } else {
                    mark
                };
                if self.wants_key() {
                    let key = self.key(text, style, tag.as_deref(), mark)?;
                    if anchor != 0 {
                        self.anchors.insert(
                            anchor,
                            Rc::new(Node {
                                mark,
                                depth: 0,
                                weight: 1,
                                kind: Kind::Text(key.text.clone()),
                            }),
                        );
                    }
                    return self.take_key(key);
                }
                let kind = self.scalar(text, style, tag.as_deref(), mark)?;
                self.add(
                    Node { mark, depth: 0, weight: 1, kind },
                    anchor,
                    self.merge_tag(tag.as_deref()),
                )
            }
            Event::SequenceStart(_, anchor, tag) => self.open(Frame {
                mark,
                tag: self.merge_tag(tag.as_deref()),
                anchor,
                open: Open::List(Vec::new()),
            }),
            Event::MappingStart(_, anchor, tag) => self.open(Frame {
                mark,
                tag: self.merge_tag(tag.as_deref()),
                anchor,
                open: Open::Map(Vec::new(), None),
            }),
            Event::SequenceEnd | Event::MappingEnd => self.close(),
            Event::Alias(id) => {
                let Some(node) = self.anchors.get(&id).cloned() else {
                    return Err(
                        self.fails(mark, "an alias stands inside the value that it refers to")
                    );
                };
                if self.wants_key() {
                    return match &node.kind {
                        Kind::Text(text) => {
                            self.take_key(Key { text: text.clone(), mark, merge: false })
                        }
                        _ => Err(self.fails(mark, "a key must be a string")),
                    };
                }
                self.attach(node, mark)
            }
            Event::UnresolvedAlias(_) => Err(self.fails(mark, UNKNOWN_ANCHOR)),
            _ => Ok(()),
        }
    }

    /// A block scalar's event stands on its content; its `|` or `>` ends the first line above that
    /// is not blank.
    fn header_of(&self, span: &Span) -> Mark {
        let mark = Mark::of(&span.start);
        let before =
            span.start.byte_offset().and_then(|offset| self.text.get(..offset)).unwrap_or_default();
        let above =
            before.rsplit('\n').skip(1).zip(1_u64..).find(|(line, _)| !line.trim().is_empty());
        let Some((line, up)) = above else { return mark };
        let bare = line.split(" #").next().unwrap_or_default().trim_end();
        let header = bare.trim_end_matches(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-'));
        if !header.ends_with(['|', '>']) {
            return mark;
        }
        Mark { line: mark.line.saturating_sub(up), column: header.chars().count() as u64 }
    }

    fn wants_key(&self) -> bool {
        matches!(self.stack.last(), Some(Frame { open: Open::Map(_, None), .. }))
    }

    fn open(&mut self, frame: Frame<'t>) -> Result<(), YamlError> {
        if self.wants_key() {
            return Err(self.fails(frame.mark, "a key must be a string, not a map or a list"));
        }
        if self.stack.len() >= MAX_DEPTH {
            return Err(self.fails(frame.mark, format!("nested more than {MAX_DEPTH} levels deep")));
        }
        self.stack.push(frame);
        Ok(())
    }

    fn close(&mut self) -> Result<(), YamlError> {
        let Some(Frame { mark, tag, anchor, open }) = self.stack.pop() else { return Ok(()) };
        let kind = match open {
            Open::List(items) => Kind::List(items),
            Open::Map(entries, _) => Kind::Map(self.merge(entries)?),
        };
        let below = kind.children().map(|child| child.depth).max().unwrap_or(0);
        if below >= MAX_DEPTH {
            return Err(self.fails(
                mark,
                format!("nested more than {MAX_DEPTH} levels deep, aliases followed"),
            ));
        }
        let weight =
            kind.children().fold(1_usize, |weight, child| weight.saturating_add(child.weight));
        self.add(Node { mark, depth: below + 1, weight, kind }, anchor, tag)
    }

    fn merge_tag(&self, tag: Option<&Tag>) -> Option<Cow<'t, str>> {
        let name = tag?.suffix_in_namespace("!").filter(|_| self.dialect == Dialect::Compose)?;
        ["reset", "override"].contains(&&*name).then(|| format!("!{name}").into())
    }

    fn add(
        &mut self,
        node: Node<'t>,
        anchor: usize,
        tag: Option<Cow<'t, str>>,
    ) -> Result<(), YamlError> {
        let Node { mark, depth, weight, .. } = node;
        let mut node = Rc::new(node);
        if let Some(text) = tag {
            node = Rc::new(Node {
                mark,
                depth: depth + 1,
                weight,
                kind: Kind::Map(vec![(Key { text, mark, merge: false }, node)]),
            });
        }
        if anchor != 0 {
            self.anchors.insert(anchor, node.clone());
        }
        self.attach(node, mark)
    }

    fn attach(&mut self, node: Rc<Node<'t>>, mark: Mark) -> Result<(), YamlError> {
        self.guard.spend(Cost::Values, 1).map_err(|refused| too_much(refused, mark, self.file))?;
        match self.stack.last_mut() {
            None => self.root = Some(node),
            Some(Frame { open: Open::List(items), .. }) => items.push(node),
            Some(Frame { open: Open::Map(entries, pending), .. }) => {
                if let Some(key) = pending.take() {
                    entries.push((key, node));
                }
            }
        }
        Ok(())
    }

    fn take_key(&mut self, key: Key<'t>) -> Result<(), YamlError> {
        if let Some(Frame { open: Open::Map(_, pending), .. }) = self.stack.last_mut() {
            *pending = Some(key);
        }
        Ok(())
    }

    /// Resolves `<<` and keys given twice in the order of the text: as kubectl's parser has it,
    /// what comes later overwrites what stands before it.
    fn merge(&mut self, mut entries: Vec<Entry<'t>>) -> Result<Vec<Entry<'t>>, YamlError> {
        if self.dialect == Dialect::Compose {
            entries.sort_by_key(|(key, _)| !key.merge);
        }
        let is_new = |(index, (key, _)): (usize, &Entry<'t>)| {
            !key.merge && entries[..index].iter().all(|(other, _)| other.text != key.text)
        };
        if entries.len() <= FEW_KEYS && entries.iter().enumerate().all(is_new) {
            return Ok(entries);
        }
        let mut seen: BTreeMap<&str, Mark> = BTreeMap::new();
        let mut overwrites = false;
        for (key, value) in &entries {
            if key.merge {
                overwrites = true;
            } else if let Some(first) = seen.insert(&key.text, value.mark) {
                overwrites = true;
                let ignored = first.place(self.file);
                let words = format!(
                    "\"{}\" is given twice: this value counts, the one at {ignored} is ignored",
                    key.text
                );
                self.remarks.push((key.mark.place(self.file), words));
            }
        }
        if !overwrites {
            return Ok(entries);
        }
        let mut merged: Vec<Entry<'t>> = Vec::new();
        let mut at: HashMap<Cow<'t, str>, usize> = HashMap::new();
        for (key, value) in entries {
            let sources: Vec<Rc<Node<'t>>> = match (&value.kind, key.merge) {
                (_, false) => Vec::new(),
                (Kind::Map(_), true) => vec![value.clone()],
                // The first of several has precedence.
                (Kind::List(items), true)
                    if items.iter().all(|item| matches!(item.kind, Kind::Map(_))) =>
                {
                    items.iter().rev().cloned().collect()
                }
                _ => {
                    return Err(self.fails(
                        key.mark,
                        "map merge requires map or sequence of maps as the value",
                    ));
                }
            };
            let mut put = |key: Key<'t>, value: Rc<Node<'t>>| match at.get(&key.text) {
                Some(&index) => merged[index] = (key, value),
                None => {
                    at.insert(key.text.clone(), merged.len());
                    merged.push((key, value));
                }
            };
            if !key.merge {
                put(key, value);
                continue;
            }
            for source in sources {
                let Kind::Map(from) = &source.kind else { continue };
                self.guard
                    .spend(Cost::Values, from.len())
                    .map_err(|refused| too_much(refused, key.mark, self.file))?;
                for (key, value) in from {
                    put(key.clone(), value.clone());
                }
            }
        }
        Ok(merged)
    }

    fn key(
        &mut self,
        text: Cow<'t, str>,
        style: ScalarStyle,
        tag: Option<&Tag>,
        mark: Mark,
    ) -> Result<Key<'t>, YamlError> {
        let merge = style == ScalarStyle::Plain && tag.is_none() && text == "<<";
        let text = match self.scalar(text, style, tag, mark)? {
            Kind::Text(text) => text,
            Kind::Scalar(Value::Null) => return Err(self.fails(mark, "a key must not be null")),
            Kind::Scalar(value) => value.to_string().into(),
            Kind::List(_) | Kind::Map(_) => return Err(self.fails(mark, "a key must be a string")),
        };
        Ok(Key { text, mark, merge })
    }

    fn scalar(
        &mut self,
        text: Cow<'t, str>,
        style: ScalarStyle,
        tag: Option<&Tag>,
        mark: Mark,
    ) -> Result<Kind<'t>, YamlError> {
        if tag.is_none() && (style != ScalarStyle::Plain || scalar::is_word(&text)) {
            return Ok(Kind::Text(text));
        }
        Ok(match self.value(&text, style, tag, mark)? {
            Value::String(text) => Kind::Text(text.into()),
            value => Kind::Scalar(value),
        })
    }

    fn value(
        &mut self,
        text: &str,
        style: ScalarStyle,
        tag: Option<&Tag>,
        mark: Mark,
    ) -> Result<Value, YamlError> {
        let core = tag.and_then(Tag::core_suffix);
        let resolved = match (core, tag, style) {
            _ if self.dialect == Dialect::Compose && scalar::is_old_boolean(text) => {
                return Ok(Value::String(text.to_owned()));
            }
            (Some("int" | "float" | "bool" | "null"), ..) | (None, None, ScalarStyle::Plain) => {
                scalar::resolve(text)
            }
            (_, Some(tag), _)
                if tag.suffix_in_namespace("tag:yaml.org,2002:").as_deref() == Some("binary") =>
            {
                binary(text).map(Value::String)
            }
            _ => return Ok(Value::String(text.to_owned())),
        };
        if tag.is_none() && scalar::is_old_boolean(text) {
            let meant = resolved.as_ref().map_or_else(String::new, ToString::to_string);
            self.remarks.push((
                mark.place(self.file),
                format!(
                    "`{text}` is read as {meant}, since Kubernetes follows YAML 1.1: quote it if \
                     the word is meant"
                ),
            ));
        }
        resolved.ok_or_else(|| self.fails(mark, format!("`{text}` has no value in JSON")))
    }
}

/// Base64 with blanks in it, as `!!binary` and Secrets may have it: the decoded text.
pub(in crate::manifest) fn binary(text: &str) -> Option<String> {
    let bare: String = text.split_whitespace().collect();
    String::from_utf8(bytes(&Value::String(bare))?).ok()
}

#[cfg(test)]
mod tests;
