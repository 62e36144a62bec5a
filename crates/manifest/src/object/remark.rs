//! A remark is a note for the user that is no finding, such as the name of a stand-in. Its kind
//! decides where a report shows it. Its text is only for the reader.

use crate::{ManifestSet, Object, ObjectKey, Place};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The kinds that a remark of a [`ManifestSet`] can have, besides [`RemarkKind::Note`]. The set's
/// field is released with only a place and a text. So the objects that such a remark is about
/// record its place under one of these prefixes of [`Object::places`].
const MARKS: [(RemarkKind, &str); 4] = [
    (RemarkKind::Deviation, "/remark/deviation/"),
    (RemarkKind::IgnoredSecrets, "/remark/ignored-secrets/"),
    (RemarkKind::RepeatedKey, "/remark/repeated-key/"),
    (RemarkKind::Redefined, "/remark/redefined/"),
];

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

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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

impl Object {
    /// Records that the remark at this place has a kind, and is about this object.
    pub(crate) fn mark_remark(&mut self, kind: &RemarkKind, place: &Place) {
        if let Some((_, prefix)) = MARKS.iter().find(|(marked, _)| marked == kind) {
            let key = format!("{prefix}{}", self.remark_marks().count());
            self.places.insert(key, place.clone());
        }
    }

    pub(crate) fn remark_marks(&self) -> impl Iterator<Item = (RemarkKind, &Place)> {
        MARKS.into_iter().flat_map(|(kind, prefix)| {
            let marks = self.places.range(prefix.to_owned()..);
            marks
                .take_while(move |(key, _)| key.starts_with(prefix))
                .map(move |it| (kind.clone(), it.1))
        })
    }
}

#[doc(hidden)]
impl ManifestSet {
    /// Records a remark on something that is odd but not fatal.
    pub(crate) fn remark(&mut self, place: Place, message: impl Into<String>) {
        self.remarks.push((place, message.into()));
    }

    /// Records a remark that is about all objects that the set has now.
    pub(crate) fn add_remark(&mut self, (kind, place, message): InputRemark) {
        self.objects.iter_mut().for_each(|object| object.mark_remark(&kind, &place));
        self.remark(place, message);
    }

    /// Returns each remark with its kind, and with an object that it is about.
    pub(crate) fn input_remarks(&self) -> impl Iterator<Item = (InputRemark, Option<&Object>)> {
        let mut marks = BTreeMap::new();
        for object in self.objects.iter().filter(|_| !self.remarks.is_empty()) {
            marks.extend(object.remark_marks().map(|(kind, place)| (place, (kind, Some(object)))));
        }
        self.remarks.iter().map(move |(place, message)| {
            let (kind, object) = marks.get(place).cloned().unwrap_or((RemarkKind::Note, None));
            ((kind, place.clone(), message.clone()), object)
        })
    }

    /// Returns the remarks for a report.
    pub fn remarks_with_kinds(&self) -> impl Iterator<Item = Remark> {
        self.input_remarks().map(|((kind, place, message), object)| Remark {
            text: format!("{place}: {message}"),
            kind,
            subject: object.map(|object| object.place.file.display().to_string()),
        })
    }

    /// Returns the remarks about definitions of this object that another definition replaces.
    pub fn replaced_definitions(&self, key: &ObjectKey) -> impl Iterator<Item = &(Place, String)> {
        let marks: Vec<_> = self.get(key).into_iter().flat_map(Object::remark_marks).collect();
        self.remarks
            .iter()
            .filter(move |(place, _)| marks.contains(&(RemarkKind::Redefined, place)))
    }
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
    }
}
