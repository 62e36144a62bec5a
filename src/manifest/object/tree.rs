//! A YAML tree with marks, aliases shared, and its expansion into JSON with places under a limit.

use super::{
    guard::{Cost, Guard, Refused},
    pointer,
};
use crate::manifest::Place;
use serde_json::{Map, Value};
use std::{borrow::Cow, path::PathBuf, rc::Rc, sync::Arc};

/// Levels of nesting, aliases followed.
pub(in crate::manifest) const MAX_DEPTH: usize = 128;

/// Text that is not the YAML that Kubernetes reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::manifest) struct YamlError {
    pub(in crate::manifest) place: Place,
    pub(in crate::manifest) words: String,
}

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::manifest) struct Mark {
    pub(in crate::manifest) line: u64,
    pub(in crate::manifest) column: u64,
}

impl Mark {
    pub(in crate::manifest) fn of(marker: &granit_parser::Marker) -> Self {
        Self { line: marker.line() as u64, column: marker.col() as u64 + 1 }
    }

    pub(in crate::manifest) fn place(self, file: &Arc<PathBuf>) -> Place {
        Place { file: file.clone(), line: self.line, column: self.column }
    }
}

#[derive(Debug)]
pub(in crate::manifest) struct Node<'t> {
    pub(in crate::manifest) mark: Mark,
    pub(in crate::manifest) depth: usize,
    /// How many values it is when aliases are followed.
    pub(in crate::manifest) weight: usize,
    pub(in crate::manifest) kind: Kind<'t>,
}

/// A key of a mapping with its value.
pub(in crate::manifest) type Entry<'t> = (Key<'t>, Rc<Node<'t>>);

#[derive(Debug)]
pub(in crate::manifest) enum Kind<'t> {
    /// A string, which most often is a part of the file's text.
    Text(Cow<'t, str>),
    /// Any other scalar.
    Scalar(Value),
    List(Vec<Rc<Node<'t>>>),
    Map(Vec<Entry<'t>>),
}

impl<'t> Kind<'t> {
    /// What is directly in it.
    pub(in crate::manifest) fn children(&self) -> impl Iterator<Item = &Rc<Node<'t>>> {
        let (items, entries): (&[Rc<Node<'t>>], &[Entry<'t>]) = match self {
            Self::Text(_) | Self::Scalar(_) => (&[], &[]),
            Self::List(items) => (items, &[]),
            Self::Map(entries) => (&[], entries),
        };
        items.iter().chain(entries.iter().map(|(_, value)| value))
    }
}

#[derive(Clone, Debug)]
pub(in crate::manifest) struct Key<'t> {
    pub(in crate::manifest) text: Cow<'t, str>,
    pub(in crate::manifest) mark: Mark,
    pub(in crate::manifest) merge: bool,
}

impl Node<'_> {
    /// The document as JSON. Its values are counted first, so that a bomb costs nothing.
    pub(in crate::manifest) fn to_json(
        &self,
        guard: &Guard,
        places: &mut Vec<(String, Place)>,
        file: &Arc<PathBuf>,
    ) -> Result<Value, YamlError> {
        if let Err(refused) = guard.spend(Cost::Values, self.weight) {
            let mut heaviest = self;
            while let Some(child) =
                heaviest.kind.children().find(|child| child.weight > Cost::Values.limit())
            {
                heaviest = child;
            }
            return Err(too_much(refused, heaviest.mark, file));
        }
        places.reserve(self.weight);
        self.expand(guard, &mut String::with_capacity(128), places, file)
    }

    /// The recursion is at most [`MAX_DEPTH`] deep, which the composer has seen to.
    fn expand(
        &self,
        guard: &Guard,
        pointer: &mut String,
        places: &mut Vec<(String, Place)>,
        file: &Arc<PathBuf>,
    ) -> Result<Value, YamlError> {
        let length = pointer.len();
        let text = if let Kind::Text(text) = &self.kind { text.len() } else { 0 };
        guard
            .spend(Cost::Content, length + text)
            .map_err(|refused| too_much(refused, self.mark, file))?;
        Ok(match &self.kind {
            Kind::Text(text) => Value::from(&**text),
            Kind::Scalar(value) => value.clone(),
            Kind::List(items) => {
                let mut list = Vec::with_capacity(items.len());
                for (index, item) in items.iter().enumerate() {
                    pointer::push_index(pointer, index);
                    places.push((pointer.clone(), item.mark.place(file)));
                    list.push(item.expand(guard, pointer, places, file)?);
                    pointer.truncate(length);
                }
                Value::Array(list)
            }
            Kind::Map(entries) => {
                let mut map = Map::with_capacity(entries.len());
                for (key, value) in entries {
                    pointer::push(pointer, &key.text);
                    places.push((pointer.clone(), key.mark.place(file)));
                    map.insert(
                        String::from(&*key.text),
                        value.expand(guard, pointer, places, file)?,
                    );
                    pointer.truncate(length);
                }
                Value::Object(map)
            }
        })
    }
}

pub(in crate::manifest) fn too_much(
    refused: Refused,
    mark: Mark,
    file: &Arc<PathBuf>,
) -> YamlError {
    let words = format!("this {refused}, aliases followed: is it meant to be a manifest?");
    YamlError { place: mark.place(file), words }
}
