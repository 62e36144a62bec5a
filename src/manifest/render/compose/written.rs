//! Compose files as they are written: where each field stands.

use crate::{
    base::root::Root,
    manifest::{
        ManifestError, Object, Place,
        object::{
            files,
            json::{every_text, map},
            pointer, yaml,
            yaml::Dialect,
        },
    },
};
use serde_json::Value;
use std::{collections::HashMap, path::Path, sync::Arc};

/// A parsed Compose file.
pub(super) struct File {
    pub(super) text: String,
    pub(super) documents: Vec<Arc<Object>>,
    /// A key that its mapping has already. Docker Compose refuses such a file.
    pub(super) repeated_key: Option<Place>,
}

impl File {
    pub(super) fn read(path: &Path, root: &Root) -> Result<Self, ManifestError> {
        let text = files::read_text(path, root)?;
        let (documents, remarks) =
            yaml::read_as(Dialect::Compose, &text, &Arc::new(path.to_owned())).map_err(
                |error| ManifestError::NotYaml { place: error.place, words: error.words },
            )?;
        // In this dialect the reader remarks on nothing else.
        let repeated_key = remarks.into_iter().next().map(|(place, _)| place);
        Ok(Self { text, repeated_key, documents: documents.into_iter().map(Arc::new).collect() })
    }

    /// The services of all its documents.
    pub(super) fn services(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.documents.iter().flat_map(|document| map(&document.json, "/services"))
    }
}

/// The lines that a project's model comes from.
#[derive(Default)]
pub(super) struct Written {
    pub(super) files: Vec<Arc<File>>,
    /// For a pointer such as `/services/redis`, each document and pointer that defines it. A later
    /// one overrides an earlier one.
    definitions: HashMap<String, Vec<(Arc<Object>, String)>>,
}

impl Written {
    pub(super) fn add(&mut self, document: &Arc<Object>) {
        for kind in ["/services", "/volumes", "/networks", "/configs", "/secrets"] {
            for at in map(&document.json, kind).keys().map(|name| pointer::join(kind, name)) {
                self.definitions.entry(at.clone()).or_default().push((Arc::clone(document), at));
            }
        }
    }

    /// Adds a service of a file to the definitions of the service that extends it.
    pub(super) fn inherit(&mut self, heir: &str, file: &File, base: &str) {
        let [heir, base] = [heir, base].map(|service| pointer::join("/services", service));
        let documents =
            file.documents.iter().filter(|document| document.places.contains_key(&base));
        self.definitions
            .entry(heir)
            .or_default()
            .extend(documents.map(|document| (Arc::clone(document), base.clone())));
    }

    /// Where a field stands, or its entry with that key or text. If no file has the field, where
    /// its parent stands.
    pub(super) fn place(&self, at: &str, holding: &str) -> Place {
        let (resource, field) =
            at.split_at(at.match_indices('/').nth(2).map_or(at.len(), |(end, _)| end));
        let definitions = || self.definitions.get(resource).into_iter().flatten().rev();
        let entry = |(document, at): &(Arc<Object>, String)| {
            ["", "/!override"]
                .iter()
                .find_map(|tag| place_of_entry(document, &format!("{at}{field}{tag}"), holding))
        };
        let whole = |field: &str| {
            definitions().find_map(|(document, at)| document.places.get(&format!("{at}{field}")))
        };
        let above = || {
            std::iter::successors(Some(field.trim_end_matches('/')), |field| {
                Some(field.rsplit_once('/')?.0)
            })
            .find_map(whole)
        };
        definitions()
            .filter(|_| !holding.is_empty())
            .find_map(entry)
            .or_else(|| above().cloned())
            .unwrap_or_default()
    }

    /// The first line that uses a variable.
    pub(super) fn place_of_variable(&self, name: &str) -> Place {
        let line = |wanted: &String| {
            self.files.iter().find_map(|file| {
                let (at, number) = file
                    .text
                    .lines()
                    .zip(1..)
                    .find_map(|(line, number)| Some((line.find(wanted)?, number)))?;
                Some(Place {
                    line: number,
                    column: at as u64 + 1,
                    ..file.documents.first()?.place.clone()
                })
            })
        };
        [format!("${{{name}"), format!("${name}"), name.to_owned()]
            .iter()
            .find_map(line)
            .unwrap_or_default()
    }
}

/// The last entry of a list that has exactly this name or path, else the first that contains it. Of
/// a map, the entry with this key.
fn place_of_entry(document: &Object, at: &str, holding: &str) -> Option<Place> {
    let is_exact = |entry: &Value| {
        let mut texts = Vec::new();
        every_text(entry, &mut texts);
        texts
            .iter()
            .flat_map(|text| text.split(['=', ':']))
            .any(|part| part.trim_end_matches('/') == holding)
    };
    let exact = document.items_at(at).filter(|(_, entry)| is_exact(entry)).last();
    let item = exact
        .or_else(|| document.items_at(at).find(|(_, entry)| entry.to_string().contains(holding)));
    document
        .places
        .get(&item.map_or_else(|| pointer::join(at, holding), |(entry, _)| entry))
        .cloned()
}
