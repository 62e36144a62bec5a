//! Composes JSON values with places from YAML (or JSON) text; it decides nothing about Kubernetes.
//!
//! A *mark* is a line and a column, and a *place* is a mark with its file. The parser's events are
//! first built into a tree in which aliases share their value. The tree is then expanded into JSON,
//! with the place of each field. `docs/decisions/0001-yaml.md` explains why this uses events and
//! not serde.

mod quotes;

use super::{
    guard::{Cost, Guard},
    json::bytes,
    pointer::MAX_KEYS_FOR_LINEAR_SEARCH,
    remark::{InputRemark, RemarkKind},
    scalar,
    tree::{
        MAX_DEPTH, YamlContent, YamlEntry, YamlError, YamlErrorKind, YamlKey, YamlMark, YamlNode,
        limit_error,
    },
};
use crate::{ManifestError, Object, Place};
use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, Span, Tag};
use serde_json::Value;
use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
    path::{Path, PathBuf},
    rc::Rc,
    sync::Arc,
};

const NO_BREAK_SPACE: char = '\u{a0}';

/// The anchor ID that the parser gives to a value without an anchor.
const NO_ANCHOR: usize = 0;

const UNKNOWN_ANCHOR: &str = "a value that begins with `*` refers to an anchor, and there is none \
                              of that name: quote it if it is meant as text";

/// The non-empty documents of a file, and the warnings about it, each with its location.
pub(crate) type ParsedYaml = (Vec<Object>, Vec<InputRemark>);

/// The tool whose YAML parser is imitated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Kubernetes,
    /// `yes` is a string, and an explicit key wins over `<<` wherever it stands. A value tagged
    /// `!reset` or `!override` is wrapped in a map whose only key is that tag.
    Compose,
}

/// Returns the first document of a text that is not a manifest itself, such as a file in a
/// ConfigMap. Returns `None` if the text is not YAML.
#[must_use]
pub fn embedded(text: &str) -> Option<Value> {
    documents(text, &Arc::default()).into_iter().next().map(|document| document.json)
}

/// Reads any YAML or JSON file with exactly one document, or returns `None`. It uses the Compose
/// dialect, so that `yes` is a string and not a boolean.
pub fn only_document(text: &str, file: &Arc<PathBuf>) -> Option<Object> {
    let (mut documents, _) = read_as(Dialect::Compose, text, file).ok()?;
    if documents.len() == 1 { documents.pop() } else { None }
}

/// Returns the documents of a text that is not a manifest itself, or none if it is not YAML.
pub(crate) fn documents(text: &str, file: &Arc<PathBuf>) -> Vec<Object> {
    read(text, file).map_or_default(|(documents, _)| documents)
}

/// Reads all documents of a file as kubectl does.
///
/// # Errors
/// Fails if the text is not YAML or exceeds a limit.
pub(crate) fn read(text: &str, file: &Arc<PathBuf>) -> Result<ParsedYaml, YamlError> {
    read_as(Dialect::Kubernetes, text, file)
}

/// Reads all documents of a file in a dialect.
pub(crate) fn read_as(
    dialect: Dialect,
    text: &str,
    file: &Arc<PathBuf>,
) -> Result<ParsedYaml, YamlError> {
    check_spaces(dialect, text, file)?;
    parse_with_workarounds(dialect, text, file)
}

/// Refuses a no-break space that changes the meaning of a YAML file which another parser reads.
pub fn check_no_break_spaces(text: &str, file: &Path) -> Result<(), ManifestError> {
    Ok(check_spaces(Dialect::Compose, text, &Arc::new(file.to_owned()))?)
}

/// A no-break space looks like a space, but YAML takes it for a letter. After the colon in
/// `port: 6379`, it silently turns the map into a string. So a text that has one is read a second
/// time with ordinary spaces, and is refused if that gives other documents. A no-break space inside
/// a value is harmless.
fn check_spaces(dialect: Dialect, text: &str, file: &Arc<PathBuf>) -> Result<(), YamlError> {
    if !text.contains(NO_BREAK_SPACE) {
        return Ok(());
    }

    let Ok((with_spaces, _)) =
        parse_with_workarounds(dialect, &text.replace(NO_BREAK_SPACE, " "), file)
    else {
        return Ok(());
    };
    if let Ok((documents, _)) = parse_with_workarounds(dialect, text, file)
        && json_with_plain_spaces(&documents) == json_with_plain_spaces(&with_spaces)
    {
        return Ok(());
    }

    let message = "this is a no-break space (U+00A0), which YAML takes for a letter: use a space";
    Err(YamlError {
        place: locate_no_break_space(text).place(file),
        message: message.into(),
        kind: YamlErrorKind::Syntax,
        is_template: false,
    })
}

fn json_with_plain_spaces(documents: &[Object]) -> Vec<String> {
    documents
        .iter()
        .map(|document| document.json.to_string().replace(NO_BREAK_SPACE, " "))
        .collect()
}

/// Returns the position of the no-break space that most likely changes the meaning. It prefers
/// lines that are not comments, and among those the ones where YAML's syntax expects a space.
fn locate_no_break_space(text: &str) -> YamlMark {
    // The smallest key wins, and `false` is smaller than `true`.
    let (line, number) = text
        .lines()
        .zip(1_u64..)
        .filter(|(line, _)| line.contains(NO_BREAK_SPACE))
        .min_by_key(|(line, _)| {
            let is_comment = line.trim().starts_with('#');
            let seems_harmless = !has_no_break_in_syntax(line);
            (is_comment, seems_harmless)
        })
        .unwrap_or_default();

    let letters_before = line.chars().take_while(|letter| *letter != NO_BREAK_SPACE).count();
    YamlMark { line: number, column: letters_before as u64 + 1 }
}

/// Whether a no-break space is at either end of the line, or follows a colon or a dash.
fn has_no_break_in_syntax(line: &str) -> bool {
    // `trim` also removes no-break spaces, while `trim_matches(' ')` leaves them.
    let is_at_either_end = line.trim_matches(' ') != line.trim();
    is_at_either_end || line.contains(":\u{a0}") || line.contains("-\u{a0}")
}

/// Reads the text, and works around what kubectl accepts but our parser does not.
fn parse_with_workarounds(
    dialect: Dialect,
    text: &str,
    file: &Arc<PathBuf>,
) -> Result<ParsedYaml, YamlError> {
    // Tabs are white space in JSON but may not indent YAML. Replacing them changes no value,
    // because JSON does not allow them inside strings.
    let is_json_with_tabs = text.trim_start().starts_with('{') && text.contains('\t');
    let text: Cow<'_, str> =
        if is_json_with_tabs { text.replace('\t', " ").into() } else { text.into() };

    parse_documents(dialect, &text, file)
}

/// Parses the text, and converts each non-empty document to JSON.
fn parse_documents(
    dialect: Dialect,
    text: &str,
    file: &Arc<PathBuf>,
) -> Result<ParsedYaml, YamlError> {
    let mut options = granit_parser::Options::default();
    options.set_emit_comments(false);

    let mut builder = YamlTreeBuilder::new(dialect, text, file);
    let expansion_guard = Guard::default();
    let mut documents = Vec::new();
    let mut document_start = YamlMark::default();

    for next in Parser::new_from_str_with_options(text, options) {
        let (event, span) = next.map_err(|error| builder.explain_parser_error(&error))?;
        match event {
            Event::DocumentStart { .. } => {
                document_start = YamlMark::from_marker(&span.start);
                builder.anchors.clear();
            }
            Event::DocumentEnd { .. } => {
                let Some(root) = builder.root.take() else { continue };
                let document = expand_document(&root, document_start, &expansion_guard, file)?;
                if !document.json.is_null() {
                    documents.push(document);
                }
            }
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                builder.add_scalar(value, style, anchor_id, tag.as_deref(), &span)?;
            }
            event => builder.handle_structure(&event, YamlMark::from_marker(&span.start))?,
        }
    }
    Ok((documents, builder.warnings))
}

/// Expands the tree of a document into JSON, with the place of each field.
fn expand_document(
    root: &YamlNode<'_>,
    document_start: YamlMark,
    guard: &Guard,
    file: &Arc<PathBuf>,
) -> Result<Object, YamlError> {
    let place = Place {
        file: file.clone(),
        line: root.mark.line.max(document_start.line),
        column: root.mark.column.max(1),
    };

    let mut places = Vec::new();
    let json = root.to_json(guard, &mut places, file)?;
    Ok(Object::written(json, places.into_iter().collect(), place))
}

/// A map or list that has begun and not yet ended.
struct OpenCollection<'t> {
    mark: YamlMark,
    /// Compose's `!reset` or `!override`, if the collection has such a tag.
    compose_tag: Option<Cow<'t, str>>,
    anchor: usize,
    content: CollectionContent<'t>,
}

enum CollectionContent<'t> {
    List(Vec<Rc<YamlNode<'t>>>),
    Map {
        entries: Vec<YamlEntry<'t>>,
        /// The key that still waits for its value.
        pending_key: Option<YamlKey<'t>>,
    },
}

/// Builds the tree of a document from the parser's events.
struct YamlTreeBuilder<'t> {
    dialect: Dialect,
    file: &'t Arc<PathBuf>,
    text: &'t str,
    /// The open collections, outermost first.
    stack: Vec<OpenCollection<'t>>,
    /// The anchored values of the current document, by anchor ID.
    anchors: HashMap<usize, Rc<YamlNode<'t>>>,
    /// The warnings about odd input, such as duplicate keys.
    warnings: Vec<InputRemark>,
    /// Limits the number of values in the tree. The expansion to JSON has a guard of its own.
    guard: Guard,
    /// The tree of the current document, once it is complete.
    root: Option<Rc<YamlNode<'t>>>,
}

impl<'t> YamlTreeBuilder<'t> {
    fn new(dialect: Dialect, text: &'t str, file: &'t Arc<PathBuf>) -> Self {
        Self {
            dialect,
            file,
            text,
            stack: Vec::new(),
            anchors: HashMap::new(),
            warnings: Vec::new(),
            guard: Guard::default(),
            root: None,
        }
    }

    /// Rewords an error of the parser, and moves it to the position that the user must change.
    fn explain_parser_error(&self, error: &ScanError) -> YamlError {
        if let Some(quote) = quotes::opening_quote_for_error(self.text, error) {
            let message = "this quote is not closed, or the quoted text is invalid";
            return self.error_at(YamlMark::from_marker(&quote), message);
        }

        let mark = YamlMark::from_marker(error.marker());
        match error.kind() {
            ErrorKind::TabNotAllowed
            | ErrorKind::TabInBlockIndentation
            | ErrorKind::TabAtBlockScalarStart
            | ErrorKind::TabInIndentation
            | ErrorKind::TabInPlainScalar => {
                // The parser points at the start of the previous value, which may be several lines
                // above the tab.
                let tab = find_indenting_tab(self.text, mark.line).unwrap_or(mark);
                let message =
                    "this line is indented by a tab, which YAML does not allow: use spaces";
                YamlError { kind: YamlErrorKind::Tab, ..self.error_at(tab, message) }
            }
            // In `password: *secret`, YAML takes the password for the name of an anchor. The
            // message must not print it, so it leaves the name out.
            ErrorKind::UnknownAnchor => self.error_at(mark, UNKNOWN_ANCHOR),
            _ => self.error_at(mark, error.info()),
        }
    }

    /// Creates an error, with an added hint if the text seems to be a template.
    fn error_at(&self, mark: YamlMark, message: impl Into<String>) -> YamlError {
        let mut message = message.into();
        let is_template = looks_like_template(self.text, mark.line);
        if is_template {
            message.push_str(
                "; this is a template: render it first (`helm template … > rendered.yaml`)",
            );
        }
        YamlError {
            place: mark.place(self.file),
            message,
            kind: YamlErrorKind::Syntax,
            is_template,
        }
    }

    fn too_deep_at(&self, mark: YamlMark, message: String) -> YamlError {
        YamlError { kind: YamlErrorKind::Limit, ..self.error_at(mark, message) }
    }

    /// Handles the start or end of a collection, or an alias.
    fn handle_structure(&mut self, event: &Event<'_>, mark: YamlMark) -> Result<(), YamlError> {
        match event {
            Event::SequenceStart { anchor_id, tag, .. } => {
                let content = CollectionContent::List(Vec::new());
                self.open_collection(content, mark, *anchor_id, tag.as_deref())
            }
            Event::MappingStart { anchor_id, tag, .. } => {
                let content = CollectionContent::Map { entries: Vec::new(), pending_key: None };
                self.open_collection(content, mark, *anchor_id, tag.as_deref())
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.close_collection(),
            Event::Alias { anchor_id, .. } => self.add_alias(*anchor_id, mark),
            Event::UnresolvedAlias { .. } => Err(self.error_at(mark, UNKNOWN_ANCHOR)),
            _ => Ok(()),
        }
    }

    /// Adds a scalar, as a key if a map expects one, and otherwise as a value.
    fn add_scalar(
        &mut self,
        text: Cow<'t, str>,
        style: ScalarStyle,
        anchor: usize,
        tag: Option<&Tag>,
        span: &Span,
    ) -> Result<(), YamlError> {
        let is_block = style.is_literal() || style.is_folded();
        let mark = if is_block {
            self.block_header_mark(span)
        } else {
            YamlMark::from_marker(&span.start)
        };

        if !self.expects_key() {
            let kind = self.resolve_scalar(text, style, tag, mark)?;
            let compose_tag = self.compose_tag(tag);
            return self.add_node(leaf(kind, mark), anchor, compose_tag);
        }

        let key = self.resolve_key(text, style, tag, mark)?;
        if anchor != NO_ANCHOR {
            self.anchors.insert(anchor, Rc::new(leaf(YamlContent::Text(key.text.clone()), mark)));
        }
        self.set_pending_key(key);
        Ok(())
    }

    fn add_alias(&mut self, anchor: usize, mark: YamlMark) -> Result<(), YamlError> {
        // A value is registered only when it is complete. So an anchor that the parser knows and we
        // do not belongs to a value that is still open, as in `&a [*a]`.
        let Some(node) = self.anchors.get(&anchor).cloned() else {
            return Err(self.error_at(mark, "an alias stands inside the value that it refers to"));
        };
        if !self.expects_key() {
            return self.attach(node, mark);
        }

        let YamlContent::Text(text) = &node.kind else {
            return Err(self.error_at(mark, "a key must be a string"));
        };
        self.set_pending_key(YamlKey { text: text.clone(), mark, is_merge: false });
        Ok(())
    }

    /// Returns the position of the `|` or `>` that introduces a multi-line string, as in
    /// `script: |`.
    ///
    /// The parser's event points at the first line of the string instead. The `|` or `>` is at the
    /// end of the nearest line above it that is not blank.
    fn block_header_mark(&self, span: &Span) -> YamlMark {
        let content_mark = YamlMark::from_marker(&span.start);
        let before =
            span.start.byte_offset().and_then(|offset| self.text.get(..offset)).unwrap_or_default();
        let mut lines_above = before.rsplit('\n').skip(1).zip(1_u64..);
        let Some((line, distance)) = lines_above.find(|(line, _)| !line.trim().is_empty()) else {
            return content_mark;
        };

        // The `|` or `>` may be followed by indicators such as `2-`, and by a comment.
        let without_comment = line.split(" #").next().unwrap_or_default().trim_end();
        let header = without_comment.trim_end_matches(|letter: char| {
            letter.is_ascii_digit() || matches!(letter, '+' | '-')
        });
        if !header.ends_with(['|', '>']) {
            return content_mark;
        }
        YamlMark {
            line: content_mark.line.saturating_sub(distance),
            column: header.chars().count() as u64,
        }
    }

    /// Whether the innermost open collection is a map whose next item is a key.
    fn expects_key(&self) -> bool {
        let content = self.stack.last().map(|collection| &collection.content);
        matches!(content, Some(CollectionContent::Map { pending_key: None, .. }))
    }

    fn set_pending_key(&mut self, key: YamlKey<'t>) {
        let content = self.stack.last_mut().map(|collection| &mut collection.content);
        if let Some(CollectionContent::Map { pending_key, .. }) = content {
            *pending_key = Some(key);
        }
    }

    fn open_collection(
        &mut self,
        content: CollectionContent<'t>,
        mark: YamlMark,
        anchor: usize,
        tag: Option<&Tag>,
    ) -> Result<(), YamlError> {
        if self.expects_key() {
            return Err(self.error_at(mark, "a key must be a string, not a map or a list"));
        }
        if self.stack.len() >= MAX_DEPTH {
            return Err(self.too_deep_at(mark, format!("nested more than {MAX_DEPTH} levels deep")));
        }

        let compose_tag = self.compose_tag(tag);
        self.stack.push(OpenCollection { mark, compose_tag, anchor, content });
        Ok(())
    }

    fn close_collection(&mut self) -> Result<(), YamlError> {
        let Some(OpenCollection { mark, compose_tag, anchor, content }) = self.stack.pop() else {
            return Ok(());
        };
        let kind = match content {
            CollectionContent::List(items) => YamlContent::List(items),
            CollectionContent::Map { entries, .. } => {
                YamlContent::Map(self.merge_entries(entries)?)
            }
        };

        let child_depth = kind.children().map(|child| child.depth).max().unwrap_or(0);
        if child_depth >= MAX_DEPTH {
            let message = format!("nested more than {MAX_DEPTH} levels deep, aliases followed");
            return Err(self.too_deep_at(mark, message));
        }

        let value_count =
            kind.children().map(|child| child.value_count).fold(1, usize::saturating_add);
        self.add_node(
            YamlNode { mark, depth: child_depth + 1, value_count, kind },
            anchor,
            compose_tag,
        )
    }

    /// Returns `!reset` or `!override` if this is a Compose file and the tag is one of them.
    fn compose_tag(&self, tag: Option<&Tag>) -> Option<Cow<'t, str>> {
        if self.dialect != Dialect::Compose {
            return None;
        }
        let name = tag?.suffix_in_namespace("!")?;
        matches!(&*name, "reset" | "override").then(|| format!("!{name}").into())
    }

    /// Wraps a finished node in its Compose tag, registers its anchor, and attaches it.
    fn add_node(
        &mut self,
        node: YamlNode<'t>,
        anchor: usize,
        compose_tag: Option<Cow<'t, str>>,
    ) -> Result<(), YamlError> {
        let YamlNode { mark, depth, value_count, .. } = node;
        let mut node = Rc::new(node);
        if let Some(text) = compose_tag {
            let kind = YamlContent::Map(vec![(YamlKey { text, mark, is_merge: false }, node)]);
            node = Rc::new(YamlNode { mark, depth: depth + 1, value_count, kind });
        }

        if anchor != NO_ANCHOR {
            self.anchors.insert(anchor, node.clone());
        }
        self.attach(node, mark)
    }

    /// Adds a value to the innermost open collection, or makes it the root if none is open.
    fn attach(&mut self, node: Rc<YamlNode<'t>>, mark: YamlMark) -> Result<(), YamlError> {
        self.charge_values_to_guard(1, mark)?;
        match self.stack.last_mut().map(|collection| &mut collection.content) {
            None => self.root = Some(node),
            Some(CollectionContent::List(items)) => items.push(node),
            Some(CollectionContent::Map { entries, pending_key }) => {
                if let Some(key) = pending_key.take() {
                    entries.push((key, node));
                }
            }
        }
        Ok(())
    }

    fn charge_values_to_guard(&self, count: usize, mark: YamlMark) -> Result<(), YamlError> {
        self.guard.spend(Cost::Values, count).map_err(|error| limit_error(error, mark, self.file))
    }

    /// Resolves `<<` and duplicate keys in the order of the text. As in kubectl's parser, a later
    /// entry overwrites an earlier one.
    fn merge_entries(
        &mut self,
        mut entries: Vec<YamlEntry<'t>>,
    ) -> Result<Vec<YamlEntry<'t>>, YamlError> {
        if self.dialect == Dialect::Compose {
            // `<<` goes first, so that explicit keys overwrite what it brings.
            entries.sort_by_key(|(key, _)| !key.is_merge);
        }

        let has_merge_key = entries.iter().any(|(key, _)| key.is_merge);
        let has_duplicates = self.warn_about_duplicates(&entries);
        if !has_merge_key && !has_duplicates {
            return Ok(entries);
        }

        let mut merged = MergedEntries::default();
        for (key, value) in entries {
            if key.is_merge {
                self.merge_maps(&mut merged, &value, key.mark)?;
            } else {
                merged.insert(key, value);
            }
        }
        Ok(merged.entries)
    }

    /// Adds a warning for each repeated key other than `<<`, and returns whether there was one.
    fn warn_about_duplicates(&mut self, entries: &[YamlEntry<'t>]) -> bool {
        // This is only a shortcut for the usual small map, which needs no table of its keys.
        if entries.len() <= MAX_KEYS_FOR_LINEAR_SEARCH && has_distinct_keys(entries) {
            return false;
        }

        let mut value_marks: BTreeMap<&str, YamlMark> = BTreeMap::new();
        let mut has_duplicates = false;
        for (key, value) in entries.iter().filter(|(key, _)| !key.is_merge) {
            let Some(earlier) = value_marks.insert(&key.text, value.mark) else { continue };
            has_duplicates = true;

            let ignored = earlier.place(self.file);
            let message = format!(
                "\"{}\" is given twice: this value counts, the one at {ignored} is ignored",
                key.text
            );
            self.warnings.push((RemarkKind::RepeatedKey, key.mark.place(self.file), message));
        }
        has_duplicates
    }

    /// Copies the entries of the value of a `<<` key, which is a map or a list of maps.
    fn merge_maps(
        &self,
        merged: &mut MergedEntries<'t>,
        value: &YamlNode<'t>,
        key_mark: YamlMark,
    ) -> Result<(), YamlError> {
        let Some(maps) = maps_to_merge(value) else {
            let message = "map merge requires map or sequence of maps as the value";
            return Err(self.error_at(key_mark, message));
        };

        // The first of several maps has precedence, so it is inserted last.
        for entries in maps.into_iter().rev() {
            self.charge_values_to_guard(entries.len(), key_mark)?;
            for (key, value) in entries {
                merged.insert(key.clone(), value.clone());
            }
        }
        Ok(())
    }

    /// Turns a scalar into a key. Numbers and booleans become strings.
    fn resolve_key(
        &mut self,
        text: Cow<'t, str>,
        style: ScalarStyle,
        tag: Option<&Tag>,
        mark: YamlMark,
    ) -> Result<YamlKey<'t>, YamlError> {
        let is_merge_key = style.is_plain() && tag.is_none() && text == "<<";
        let text = match self.resolve_scalar(text, style, tag, mark)? {
            YamlContent::Text(text) => text,
            YamlContent::Scalar(Value::Null) => {
                return Err(self.error_at(mark, "a key must not be null"));
            }
            YamlContent::Scalar(value) => value.to_string().into(),
            YamlContent::List(_) | YamlContent::Map(_) => {
                return Err(self.error_at(mark, "a key must be a string"));
            }
        };
        Ok(YamlKey { text, mark, is_merge: is_merge_key })
    }

    /// Decides the type of a scalar. One that is clearly a string is not copied.
    fn resolve_scalar(
        &mut self,
        text: Cow<'t, str>,
        style: ScalarStyle,
        tag: Option<&Tag>,
        mark: YamlMark,
    ) -> Result<YamlContent<'t>, YamlError> {
        if tag.is_none() && (!style.is_plain() || scalar::is_certainly_string(&text)) {
            return Ok(YamlContent::Text(text));
        }

        Ok(match self.scalar_to_json(&text, style, tag, mark)? {
            Value::String(text) => YamlContent::Text(text.into()),
            value => YamlContent::Scalar(value),
        })
    }

    /// Converts a scalar by its tag, or else by its text. Warns about booleans such as `yes`.
    fn scalar_to_json(
        &mut self,
        text: &str,
        style: ScalarStyle,
        tag: Option<&Tag>,
        mark: YamlMark,
    ) -> Result<Value, YamlError> {
        if self.dialect == Dialect::Compose && scalar::is_yaml_1_1_boolean(text) {
            return Ok(Value::String(text.to_owned()));
        }

        let resolved = match tag {
            None if style.is_plain() => scalar::resolve(text),
            Some(tag) if is_non_string_tag(tag) => scalar::resolve(text),
            Some(tag) if is_binary_tag(tag) => decode_base64_text(text).map(Value::String),
            _ => return Ok(Value::String(text.to_owned())),
        };

        if tag.is_none() && scalar::is_yaml_1_1_boolean(text) {
            let boolean = resolved.as_ref().map_or_else(String::new, ToString::to_string);
            let message = format!(
                "`{text}` is read as {boolean}, since Kubernetes follows YAML 1.1: quote it if \
                 the word is meant"
            );
            self.warnings.push((RemarkKind::Note, mark.place(self.file), message));
        }
        resolved.ok_or_else(|| self.error_at(mark, format!("`{text}` has no value in JSON")))
    }
}

/// The entries of a map. A key that is inserted again keeps its position and gets the new value.
#[derive(Default)]
struct MergedEntries<'t> {
    entries: Vec<YamlEntry<'t>>,
    positions: HashMap<Cow<'t, str>, usize>,
}

impl<'t> MergedEntries<'t> {
    fn insert(&mut self, key: YamlKey<'t>, value: Rc<YamlNode<'t>>) {
        match self.positions.get(&key.text) {
            Some(&position) => self.entries[position] = (key, value),
            None => {
                self.positions.insert(key.text.clone(), self.entries.len());
                self.entries.push((key, value));
            }
        }
    }
}

fn leaf(kind: YamlContent<'_>, mark: YamlMark) -> YamlNode<'_> {
    YamlNode { mark, depth: 0, value_count: 1, kind }
}

fn has_distinct_keys(entries: &[YamlEntry<'_>]) -> bool {
    for (index, (key, _)) in entries.iter().enumerate() {
        if entries[..index].iter().any(|(earlier, _)| earlier.text == key.text) {
            return false;
        }
    }
    true
}

/// Returns the entries of a map, or of each map in a list of maps. Returns `None` for other values.
fn maps_to_merge<'n, 't>(value: &'n YamlNode<'t>) -> Option<Vec<&'n [YamlEntry<'t>]>> {
    match &value.kind {
        YamlContent::Map(entries) => Some(vec![entries.as_slice()]),
        YamlContent::List(items) => {
            let mut maps = Vec::new();
            for item in items {
                let YamlContent::Map(entries) = &item.kind else { return None };
                maps.push(entries.as_slice());
            }
            Some(maps)
        }
        _ => None,
    }
}

fn is_non_string_tag(tag: &Tag) -> bool {
    matches!(tag.core_suffix(), Some("int" | "float" | "bool" | "null"))
}

fn is_binary_tag(tag: &Tag) -> bool {
    tag.suffix_in_namespace("tag:yaml.org,2002:").as_deref() == Some("binary")
}

/// Returns the lines of a text from a line on, which is counted from 1.
fn lines_from(text: &str, first_line: u64) -> impl Iterator<Item = &str> {
    let lines_above = usize::try_from(first_line.saturating_sub(1)).unwrap_or(usize::MAX);
    text.lines().skip(lines_above)
}

/// Returns the position of the first tab in the indentation of `first_line` or a later line.
fn find_indenting_tab(text: &str, first_line: u64) -> Option<YamlMark> {
    for (number, line) in (first_line..).zip(lines_from(text, first_line)) {
        let indentation = &line[..line.len() - line.trim_start().len()];
        if let Some(offset) = indentation.find('\t') {
            return Some(YamlMark { line: number, column: offset as u64 + 1 });
        }
    }
    None
}

/// Whether the line with the error, or the top of the text, has the syntax of a template.
fn looks_like_template(text: &str, error_line: u64) -> bool {
    let line = lines_from(text, error_line).next().unwrap_or_default();
    let has_template_syntax =
        line.contains("{{") || line.contains("{%") || line.trim_start().starts_with('%');
    has_template_syntax || text.lines().take(3).any(|line| line.trim_start().starts_with("{{"))
}

/// Decodes a `!!binary` value, which may contain white space. Returns `None` if it is not base64 or
/// the result is not UTF-8.
fn decode_base64_text(text: &str) -> Option<String> {
    let compact: String = text.split_whitespace().collect();
    String::from_utf8(bytes(&Value::String(compact))?).ok()
}

#[cfg(test)]
mod tests;
