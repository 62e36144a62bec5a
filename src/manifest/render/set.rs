//! What can be asked of a whole set.

use super::{helm, ignore::LEFT_OUT, release::MARKER};
use crate::manifest::{ManifestError, ManifestSet, Object, ObjectKey, Place, object::yaml};
use serde_json::Value;
use std::{collections::BTreeMap, path::Path, sync::Arc};

impl ManifestSet {
    /// Reads a text as if it stood in a file of that name.
    ///
    /// # Errors
    /// [`ManifestError::NotYaml`] and [`ManifestError::NotAnObject`], with the place.
    pub fn parse(text: &str, file: impl AsRef<Path>) -> Result<Self, ManifestError> {
        let mut set = Self::default();
        set.read_in(text, file.as_ref())?;
        set.settle();
        Ok(set)
    }

    pub(in crate::manifest) fn read_in(
        &mut self,
        text: &str,
        file: &Path,
    ) -> Result<(), ManifestError> {
        let (documents, mut remarks) =
            yaml::read(&helm::without_report(text), &Arc::new(file.to_owned())).map_err(
                |error| ManifestError::NotYaml { place: error.place, words: error.words },
            )?;
        self.remarks.append(&mut remarks);
        documents.into_iter().try_for_each(|document| self.take_in(document))
    }

    /// The object with this key.
    #[must_use]
    pub fn get(&self, key: &ObjectKey) -> Option<&Object> {
        let is_meant = |object: &&Object| {
            object.name() == key.name
                && object.kind() == key.kind
                && object.namespace() == key.namespace
        };
        self.objects.iter().find(is_meant)
    }

    /// All objects of a kind.
    pub fn of_kind<'s>(&'s self, kind: &str) -> impl Iterator<Item = &'s Object> + use<'s> {
        let kind = kind.to_owned();
        self.objects.iter().filter(move |object| object.kind() == kind)
    }

    /// Adds an object that no file holds; what is said of it points to where the set begins.
    #[doc(hidden)]
    pub fn add(&mut self, json: Value) {
        let place = self.objects.first().map(|object| object.place.clone()).unwrap_or_default();
        self.objects.push(Object::made(json, place));
    }

    /// Each object's key with its hash (see [`Object::hash`]), for evidence.
    #[doc(hidden)]
    #[must_use]
    pub fn hashes(&self) -> BTreeMap<String, String> {
        self.objects.iter().map(|object| (object.key().to_string(), object.hash())).collect()
    }

    /// All objects as one YAML stream, for evidence; each is headed by the place that it came from.
    ///
    /// # Errors
    /// Where an object cannot be written as YAML, which no object that was read can bring about.
    #[doc(hidden)]
    pub fn to_yaml(&self) -> anyhow::Result<String> {
        let mut text = String::new();
        for object in &self.objects {
            let place = object.place.to_string().replace(['\n', '\r'], " ");
            text.push_str(&format!("---\n# {place}\n"));
            text.push_str(&serde_saphyr::to_string(&object.json)?);
            if !text.ends_with('\n') {
                text.push('\n');
            }
        }
        Ok(text)
    }

    /// Whether a stand-in of rendering may be why no object has this name.
    pub(crate) fn lacks_by_stand_in(&self, name: &str) -> bool {
        name.contains(MARKER) || self.remarks.iter().any(|(_, words)| words.ends_with(LEFT_OUT))
    }

    pub(in crate::manifest) fn append(&mut self, mut other: Self) {
        self.objects.append(&mut other.objects);
        self.remarks.append(&mut other.remarks);
    }

    /// Something odd but not fatal.
    pub(in crate::manifest) fn remark(&mut self, place: Place, words: impl Into<String>) {
        self.remarks.push((place, words.into()));
    }
}
