//! Keeps Compose files as they were written, to find the file and line of each field in the merged
//! model of a project.

use crate::{
    ManifestError, Object, Place,
    object::{
        files,
        json::{every_text, map},
        pointer, yaml,
        yaml::Dialect,
    },
};
use redis_conformance_base::root::BaseFolder;
use serde_json::Value;
use std::{collections::HashMap, path::Path, sync::Arc};

/// A parsed Compose file.
pub(super) struct ComposeFile {
    pub(super) text: String,
    pub(super) documents: Vec<Arc<Object>>,
    /// The location of the first duplicate key. Docker Compose refuses a file that has one.
    pub(super) repeated_key: Option<Place>,
}

impl ComposeFile {
    pub(super) fn read(path: &Path, root: &BaseFolder) -> Result<Self, ManifestError> {
        let text = files::read_text(path, root)?;
        let (documents, remarks) =
            yaml::read_as(Dialect::Compose, &text, &Arc::new(path.to_owned()))?;

        // For Compose files, the YAML reader remarks only on duplicate keys.
        let repeated_key = remarks.into_iter().next().map(|(_, place, _)| place);
        Ok(Self { text, repeated_key, documents: documents.into_iter().map(Arc::new).collect() })
    }

    /// Returns the path of the file, unless it is empty.
    pub(super) fn path(&self) -> Option<&Path> {
        Some(&self.documents.first()?.place.file)
    }

    /// Returns the services of all documents in the file.
    pub(super) fn services(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.documents.iter().flat_map(|document| map(&document.json, "/services"))
    }

    /// Returns the location where `wanted` first occurs in the file's text.
    fn place_of_text(&self, wanted: &str) -> Option<Place> {
        for (line, number) in self.text.lines().zip(1..) {
            if let Some(offset) = line.find(wanted) {
                let in_file = self.documents.first()?.place.clone();
                return Some(Place { line: number, column: offset as u64 + 1, ..in_file });
            }
        }
        None
    }
}

/// Maps the fields of a project's model to the lines that they come from.
#[derive(Default)]
pub(super) struct ComposeSourceMap {
    pub(super) files: Vec<Arc<ComposeFile>>,
    /// The definitions of each resource, by a pointer such as `/services/redis`. A later definition
    /// overrides an earlier one.
    definitions: HashMap<String, Vec<ResourceDefinition>>,
}

impl ComposeSourceMap {
    /// Records the resources that a document defines.
    pub(super) fn add(&mut self, document: &Arc<Object>) {
        for kind in ["/services", "/volumes", "/networks", "/configs", "/secrets"] {
            for name in map(&document.json, kind).keys() {
                let resource_pointer = pointer::join(kind, name);
                let definitions = self.definitions.entry(resource_pointer.clone()).or_default();
                definitions.push(ResourceDefinition {
                    document: Arc::clone(document),
                    pointer: resource_pointer,
                });
            }
        }
    }

    /// Records that the service `extending` extends the service `base` of `file`.
    pub(super) fn inherit(&mut self, extending: &str, file: &ComposeFile, base: &str) {
        let base_pointer = pointer::join("/services", base);
        let definitions =
            self.definitions.entry(pointer::join("/services", extending)).or_default();
        for document in &file.documents {
            if document.places.contains_key(&base_pointer) {
                let document = Arc::clone(document);
                definitions.push(ResourceDefinition { document, pointer: base_pointer.clone() });
            }
        }
    }

    /// Returns the location of the field at a pointer, or that of its nearest parent if no file has
    /// the field. Unless `entry` is empty, the field's entry with that key or text is preferred.
    pub(super) fn place(&self, json_pointer: &str, entry: &str) -> Place {
        // `/services/redis/ports` is the resource `/services/redis` and the field `/ports`.
        let third_slash =
            json_pointer.match_indices('/').nth(2).map_or(json_pointer.len(), |(index, _)| index);
        let (resource, field) = json_pointer.split_at(third_slash);
        let Some(definitions) = self.definitions.get(resource) else { return Place::default() };

        if !entry.is_empty() {
            for definition in definitions.iter().rev() {
                if let Some(place) = definition.place_of_entry(field, entry) {
                    return place;
                }
            }
        }

        // Try the field, then each of its parents, and at last the resource itself.
        let mut candidate = Some(field.trim_end_matches('/'));
        while let Some(field_or_parent) = candidate {
            for definition in definitions.iter().rev() {
                if let Some(place) = definition.place_of_field(field_or_parent) {
                    return place;
                }
            }
            candidate = pointer::parent(field_or_parent);
        }
        Place::default()
    }

    /// Returns the location of the first use of a variable.
    pub(super) fn place_of_variable(&self, name: &str) -> Place {
        // Look for `${NAME`, then for `$NAME`, and then for the bare name, as in an `environment`
        // entry without a value.
        for spelling in [format!("${{{name}"), format!("${name}"), name.to_owned()] {
            if let Some(place) = self.files.iter().find_map(|file| file.place_of_text(&spelling)) {
                return place;
            }
        }
        Place::default()
    }
}

/// The part of one document that defines a service, volume, network, config or secret.
struct ResourceDefinition {
    document: Arc<Object>,
    /// The pointer to that part.
    pointer: String,
}

impl ResourceDefinition {
    fn place_of_field(&self, field: &str) -> Option<Place> {
        self.document.places.get(&format!("{}{field}", self.pointer)).cloned()
    }

    /// Returns the location of an entry of a field.
    fn place_of_entry(&self, field: &str, wanted: &str) -> Option<Place> {
        // The YAML reader turns `ports: !override [...]` into a map with the single key
        // `!override`. The entries of such a field are one level deeper.
        for tag in ["", "/!override"] {
            let field_pointer = format!("{}{field}{tag}", self.pointer);
            let entry_pointer = pointer_to_entry(&self.document, &field_pointer, wanted);
            if let Some(place) = self.document.places.get(&entry_pointer) {
                return Some(place.clone());
            }
        }
        None
    }
}

/// Returns the pointer to an entry of the list or map at `field_pointer`.
///
/// In a list, that is the last entry with exactly the name or path `wanted`, or else the first that
/// contains it. In a map, it is the entry with the key `wanted`.
fn pointer_to_entry(document: &Object, field_pointer: &str, wanted: &str) -> String {
    let exact =
        document.items_at(field_pointer).filter(|(_, entry)| has_exact_part(entry, wanted)).last();
    let item = exact.or_else(|| {
        document.items_at(field_pointer).find(|(_, entry)| entry.to_string().contains(wanted))
    });
    match item {
        Some((item_pointer, _)) => item_pointer,
        None => pointer::join(field_pointer, wanted),
    }
}

/// Whether `wanted` is one whole part of an entry such as `NAME=value` or `source:target`.
fn has_exact_part(entry: &Value, wanted: &str) -> bool {
    let mut texts = Vec::new();
    every_text(entry, &mut texts);
    texts
        .iter()
        .flat_map(|text| text.split(['=', ':']))
        .any(|part| part.trim_end_matches('/') == wanted)
}
