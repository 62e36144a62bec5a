//! A remark is a note for the user that is no finding, such as the name of a stand-in. Its kind
//! decides where a report shows it. Its text is only for the reader.

use crate::{ManifestSet, Object, ObjectKey, Place};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A remark on the manifests before it is added to a set.
pub(crate) type InputRemark = (RemarkKind, Place, String);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Remark {
    /// One sentence, with the location that it is about.
    pub text: String,
    pub kind: RemarkKind,
    /// What it is about, without a line: an object that was made, or the file of a definition.
    pub subject: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RemarkKind {
    Note,
    /// Something else was tested than the files say.
    Deviation,
    /// The run has created an object of this kind, because no file has it.
    Invented(String),
    /// Stand-ins replace a file of secrets that git ignores.
    IgnoredSecrets,
    /// A map has a key twice.
    RepeatedKey,
    /// Another definition of an object replaces this one.
    Redefined,
    /// A container has no program to run.
    NotStarted,
    /// Some members of a set were not tested by themselves.
    NotRestarted,
    /// A substitute ran instead of an image or a container runtime, such as a program of this
    /// machine.
    StandIn,
    /// The image could not be pulled, so a program installed on this machine ran instead.
    FailedPull {
        image: String,
    },
    /// Something was left out, because `gate` does not trust the change under test.
    Refusal,
}

impl RemarkKind {
    pub fn remark(self, text: impl Into<String>) -> Remark {
        Remark { text: text.into(), kind: self, subject: None }
    }

    /// Whether a remark of this kind at `place` may be about the object.
    pub(crate) fn concerns(&self, place: &Place, object: &Object) -> bool {
        match self {
            Self::RepeatedKey => object.all_places().any(|other| other.file == place.file),
            Self::Redefined => object.facts.replaced_definitions.contains(place),
            _ => true,
        }
    }
}

impl Remark {
    #[must_use]
    pub fn about(self, subject: impl Into<String>) -> Self {
        Self { subject: Some(subject.into()), ..self }
    }

    /// Returns the remark with an edited text, such as one without secrets.
    #[must_use]
    pub fn map_text(&self, edit: impl FnOnce(&str) -> String) -> Self {
        Self { text: edit(&self.text), ..self.clone() }
    }
}

impl<T: Into<String>> From<T> for Remark {
    fn from(text: T) -> Self {
        RemarkKind::Note.remark(text)
    }
}

#[doc(hidden)]
impl ManifestSet {
    /// Records a remark on something that is odd but not fatal.
    pub(crate) fn remark(&mut self, place: Place, message: impl Into<String>) {
        self.remarks.push((place, message.into()));
    }

    /// Records a remark with its kind. In a set without objects it concerns nothing that is tested,
    /// and is only a note.
    pub(crate) fn add_remark(&mut self, (kind, place, message): InputRemark) {
        if kind != RemarkKind::Note && !self.objects.is_empty() {
            self.remark_kinds.push((place.clone(), kind));
        }
        self.remark(place, message);
    }

    /// Moves the remarks of another set to the end of this one's.
    pub(crate) fn append_remarks(&mut self, other: &mut Self) {
        self.remarks.append(&mut other.remarks);
        self.remark_kinds.append(&mut other.remark_kinds);
    }

    /// Returns the locations of the remarks and of their kinds, which must move together.
    pub(crate) fn remark_places_mut(&mut self) -> impl Iterator<Item = &mut Place> {
        places_mut(&mut self.remarks).chain(places_mut(&mut self.remark_kinds))
    }

    /// Returns the locations of all objects, fields, facts and remarks.
    pub(crate) fn all_places_mut(&mut self) -> impl Iterator<Item = &mut Place> {
        let of_objects = self.objects.iter_mut().flat_map(Object::all_places_mut);
        of_objects.chain(places_mut(&mut self.remarks)).chain(places_mut(&mut self.remark_kinds))
    }

    /// Returns the location and the kind of each remark that is more than a note.
    pub fn remark_kinds(&self) -> &[(Place, RemarkKind)] {
        &self.remark_kinds
    }

    /// Returns each remark with its kind.
    pub(crate) fn input_remarks(&self) -> impl Iterator<Item = InputRemark> {
        let kinds: BTreeMap<&Place, &RemarkKind> =
            self.remark_kinds.iter().map(|(place, kind)| (place, kind)).collect();
        self.remarks.iter().map(move |(place, message)| {
            let kind = kinds.get(place).map_or(RemarkKind::Note, |&kind| kind.clone());
            (kind, place.clone(), message.clone())
        })
    }

    /// Returns the remarks for a report.
    pub fn remarks_with_kinds(&self) -> impl Iterator<Item = Remark> {
        self.input_remarks().map(|(kind, place, message)| {
            let subject = self.definition_concerned(&kind, &place);
            Remark {
                text: format!("{place}: {message}"),
                subject: subject.map(|definition| definition.file.display().to_string()),
                kind,
            }
        })
    }

    /// For a remark on a duplicate, returns a location in the definition that is applied.
    fn definition_concerned<'s>(
        &'s self,
        kind: &RemarkKind,
        place: &'s Place,
    ) -> Option<&'s Place> {
        match kind {
            RemarkKind::RepeatedKey => Some(place),
            RemarkKind::Redefined => self
                .objects
                .iter()
                .rfind(|object| object.facts.replaced_definitions.contains(place))
                .map(|object| &object.place),
            _ => None,
        }
    }

    /// Returns the remarks about definitions of this object that another definition replaces.
    pub fn replaced_definitions(&self, key: &ObjectKey) -> impl Iterator<Item = &(Place, String)> {
        let replaced = self.get(key).map_or(&[][..], |object| &object.facts.replaced_definitions);
        self.remarks.iter().filter(move |(place, _)| replaced.contains(place))
    }
}

fn places_mut<T>(entries: &mut [(Place, T)]) -> impl Iterator<Item = &mut Place> {
    entries.iter_mut().map(|(place, _)| place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remark_keeps_its_kind_whatever_its_words() {
        let map =
            |data| format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: a}}, {data}}}");
        let text = [map("data: {}"), map("data: {a: b, a: c}, immutable: yes")].join("\n---\n");
        let mut set = ManifestSet::parse(&text, "a.yaml").expect("a set");
        set.remarks.iter_mut().for_each(|(_, message)| message.clear());

        let mut kinds: Vec<RemarkKind> = set.remarks_with_kinds().map(|it| it.kind).collect();
        kinds.sort();
        assert_eq!(kinds, [RemarkKind::Note, RemarkKind::RepeatedKey, RemarkKind::Redefined]);
        assert_eq!(set.replaced_definitions(&set.objects[0].key()).count(), 1);

        let other = ManifestSet::parse(&map("data: {}"), "b.yaml").expect("a set");
        assert_eq!(set.with_objects(set.objects.clone()).remark_kinds().len(), 2);
        assert_eq!(set.with_objects(other.objects).remark_kinds(), []);
    }
}
