//! The basic methods of [`ManifestSet`]: parsing it, looking up objects, and writing it as YAML.

use super::{compose, helm, release::STAND_IN_PREFIX};
use crate::{ManifestError, ManifestSet, Object, ObjectKey, RemarkKind, object::yaml};
use serde_json::Value;
use std::{collections::BTreeMap, path::Path, sync::Arc};

impl ManifestSet {
    /// Parses YAML text. `file` is only used for the locations of the objects.
    ///
    /// # Errors
    /// [`ManifestError::NotYaml`] or [`ManifestError::NotAnObject`], with the location.
    pub fn parse(text: &str, file: impl AsRef<Path>) -> Result<Self, ManifestError> {
        let mut set = Self::default();
        set.add_file_text(text, file.as_ref())?;
        set.finalize();
        Ok(set)
    }

    /// Returns a set of these objects, without remarks.
    #[doc(hidden)]
    #[must_use]
    pub fn of(objects: Vec<Object>) -> Self {
        Self { objects, ..Self::default() }
    }

    /// Returns a set of other objects, with the remarks of this one. A remark on a duplicate that
    /// concerns none of them becomes a note.
    #[doc(hidden)]
    #[must_use]
    pub fn with_objects(&self, objects: Vec<Object>) -> Self {
        let mut remark_kinds = self.remark_kinds.clone();
        remark_kinds
            .retain(|(place, kind)| objects.iter().any(|object| kind.concerns(place, object)));
        Self { objects, remarks: self.remarks.clone(), remark_kinds }
    }

    /// Parses the text of a file, and adds its objects and remarks to the set.
    pub(crate) fn add_file_text(&mut self, text: &str, file: &Path) -> Result<(), ManifestError> {
        let manifests = helm::without_report(text);
        let (documents, remarks) = yaml::read(&manifests, &Arc::new(file.to_owned()))?;

        let mut of_file = Self::default();
        for mut document in documents {
            document.take_private_annotation();
            compose::read_lifecycle_annotation(&mut document);
            of_file.add_document(document)?;
        }
        remarks.into_iter().for_each(|remark| of_file.add_remark(remark));
        self.append(of_file);
        Ok(())
    }

    /// Returns the object with this kind, namespace and name.
    #[must_use]
    pub fn get(&self, key: &ObjectKey) -> Option<&Object> {
        self.objects.iter().find(|object| {
            object.name() == key.name
                && object.kind() == key.kind
                && object.namespace() == key.namespace
        })
    }

    /// Returns all objects of a kind.
    pub fn of_kind<'s>(&'s self, kind: &str) -> impl Iterator<Item = &'s Object> + use<'s> {
        let kind = kind.to_owned();
        self.objects.iter().filter(move |object| object.kind() == kind)
    }

    /// Adds an object that is in no file. It gets the location of the set's first object.
    #[doc(hidden)]
    pub fn add(&mut self, json: Value) {
        let place = self.objects.first().map_or_default(|object| object.place.clone());
        self.objects.push(Object::made(json, place));
    }

    /// Returns the hash of each object (see [`Object::hash`]) by its key, for the evidence.
    #[doc(hidden)]
    #[must_use]
    pub fn hashes(&self) -> BTreeMap<String, String> {
        self.objects.iter().map(|object| (object.key().to_string(), object.hash())).collect()
    }

    /// Returns all objects as one YAML stream, for the evidence. A comment above each object gives
    /// its location.
    ///
    /// # Errors
    /// If an object cannot be written as YAML. That cannot happen to an object that was parsed.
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

    /// Whether an object of this name may be missing only because rendering used a stand-in, a
    /// made-up substitute for a missing value or file.
    #[doc(hidden)]
    pub fn may_lack_due_to_stand_in(&self, name: &str) -> bool {
        name.contains(STAND_IN_PREFIX)
            || self.input_remarks().any(|(kind, ..)| kind == RemarkKind::IgnoredSecrets)
    }

    pub(crate) fn append(&mut self, mut other: Self) {
        self.objects.append(&mut other.objects);
        self.append_remarks(&mut other);
    }
}
