//! The tree of a parsed YAML document, and its conversion to JSON.
//!
//! Each node has its position in the file, and an alias shares the node of its anchor. JSON has no
//! aliases, so a small document can expand to a huge one. The conversion therefore charges its
//! output to a [`Guard`], which holds the size budget of the input and refuses to exceed it.

use super::{
    guard::{Cost, Guard, GuardError},
    pointer,
};
use crate::Place;
use serde_json::{Map, Value};
use std::{borrow::Cow, path::PathBuf, rc::Rc, sync::Arc};

/// The maximum number of nested levels, with aliases followed.
pub(crate) const MAX_DEPTH: usize = 128;

/// The initial size in bytes of the buffer for the current JSON pointer.
const POINTER_CAPACITY: usize = 128;

/// An error in a text that Kubernetes would not accept as YAML.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct YamlError {
    pub(crate) place: Place,
    pub(crate) message: String,
    pub(crate) kind: YamlErrorKind,
    /// Whether the text seems to be an unrendered template.
    pub(crate) is_template: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum YamlErrorKind {
    Syntax,
    /// A line is indented by a tab.
    Tab,
    /// The document is too large or too deep.
    Limit,
}

impl From<YamlError> for crate::ManifestError {
    fn from(error: YamlError) -> Self {
        Self::NotYaml { place: error.place, words: error.message, is_template: error.is_template }
    }
}

/// A position in a text. Lines and columns count from 1.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct YamlMark {
    pub(crate) line: u64,
    pub(crate) column: u64,
}

impl YamlMark {
    pub(crate) fn from_marker(marker: &granit_parser::Marker) -> Self {
        Self { line: marker.line() as u64, column: marker.col() as u64 + 1 }
    }

    pub(crate) fn place(self, file: &Arc<PathBuf>) -> Place {
        Place { file: file.clone(), line: self.line, column: self.column }
    }
}

/// A YAML value with its position and size.
#[derive(Debug)]
pub(crate) struct YamlNode<'t> {
    pub(crate) mark: YamlMark,
    /// The number of nested levels in this node.
    pub(crate) depth: usize,
    /// The number of values in this node, with aliases followed.
    pub(crate) value_count: usize,
    pub(crate) kind: YamlContent<'t>,
}

/// A key of a mapping with its value.
pub(crate) type YamlEntry<'t> = (YamlKey<'t>, Rc<YamlNode<'t>>);

/// The content of a [`YamlNode`].
#[derive(Debug)]
pub(crate) enum YamlContent<'t> {
    /// A string, usually borrowed from the file's text.
    Text(Cow<'t, str>),
    /// Any other scalar.
    Scalar(Value),
    List(Vec<Rc<YamlNode<'t>>>),
    Map(Vec<YamlEntry<'t>>),
}

impl<'t> YamlContent<'t> {
    /// Returns the items of a list, or the values of a map.
    pub(crate) fn children(&self) -> impl Iterator<Item = &Rc<YamlNode<'t>>> {
        // At most one of the two is not empty. Chaining them gives all variants one return type.
        let items: &[Rc<YamlNode<'t>>] = if let Self::List(items) = self { items } else { &[] };
        let entries: &[YamlEntry<'t>] = if let Self::Map(entries) = self { entries } else { &[] };
        items.iter().chain(entries.iter().map(|(_, value)| value))
    }
}

/// The key of an entry in a mapping.
#[derive(Clone, Debug)]
pub(crate) struct YamlKey<'t> {
    pub(crate) text: Cow<'t, str>,
    pub(crate) mark: YamlMark,
    /// Whether this is the merge key `<<`.
    pub(crate) is_merge: bool,
}

impl YamlNode<'_> {
    /// Converts the document to JSON, and appends the JSON pointer and location of each field and
    /// list item to `places`.
    ///
    /// The values are charged to the guard first. So a document whose nested aliases would expand
    /// to billions of values is refused before any of them is created.
    pub(crate) fn to_json(
        &self,
        guard: &Guard,
        places: &mut Vec<(String, Place)>,
        file: &Arc<PathBuf>,
    ) -> Result<Value, YamlError> {
        if let Err(guard_error) = guard.spend(Cost::Values, self.value_count) {
            return Err(limit_error(guard_error, self.innermost_oversized_mark(), file));
        }

        places.reserve(self.value_count);
        self.expand(guard, &mut String::with_capacity(POINTER_CAPACITY), places, file)
    }

    /// Returns the position that the error about too many values points to. That is the innermost
    /// node that exceeds the limit by itself, or this node if none of its children does.
    fn innermost_oversized_mark(&self) -> YamlMark {
        let limit = Cost::Values.limit();
        let mut node = self;
        while let Some(child) = node.kind.children().find(|child| child.value_count > limit) {
            node = child;
        }
        node.mark
    }

    /// Converts this node, which is at `pointer` in the document.
    ///
    /// The recursion is bounded, because the parser refuses more than [`MAX_DEPTH`] levels.
    fn expand(
        &self,
        guard: &Guard,
        pointer: &mut String,
        places: &mut Vec<(String, Place)>,
        file: &Arc<PathBuf>,
    ) -> Result<Value, YamlError> {
        let pointer_length = pointer.len();
        let text_length = if let YamlContent::Text(text) = &self.kind { text.len() } else { 0 };
        // The pointer is charged too, because `places` keeps a copy of it for each value.
        guard
            .spend(Cost::Content, pointer_length + text_length)
            .map_err(|guard_error| limit_error(guard_error, self.mark, file))?;

        match &self.kind {
            YamlContent::Text(text) => Ok(Value::from(&**text)),
            YamlContent::Scalar(value) => Ok(value.clone()),
            YamlContent::List(items) => {
                let mut list = Vec::with_capacity(items.len());
                for (index, item) in items.iter().enumerate() {
                    pointer::push_index(pointer, index);
                    places.push((pointer.clone(), item.mark.place(file)));
                    list.push(item.expand(guard, pointer, places, file)?);
                    pointer.truncate(pointer_length);
                }
                Ok(Value::Array(list))
            }
            YamlContent::Map(entries) => {
                let mut map = Map::with_capacity(entries.len());
                for (key, node) in entries {
                    pointer::push(pointer, &key.text);
                    places.push((pointer.clone(), key.mark.place(file)));
                    let value = node.expand(guard, pointer, places, file)?;
                    map.insert(String::from(&*key.text), value);
                    pointer.truncate(pointer_length);
                }
                Ok(Value::Object(map))
            }
        }
    }
}

/// Returns the error for a document that exceeds a size limit at `mark`.
pub(crate) fn limit_error(
    guard_error: GuardError,
    mark: YamlMark,
    file: &Arc<PathBuf>,
) -> YamlError {
    YamlError {
        place: mark.place(file),
        message: format!("this {guard_error}, aliases followed: is it meant to be a manifest?"),
        kind: YamlErrorKind::Limit,
        is_template: false,
    }
}
