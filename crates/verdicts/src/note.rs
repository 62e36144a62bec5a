//! A note is one sentence beside the outcome of a scenario. Its kind decides where a report shows
//! it.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The released JSON has each note as one string, which begins with the label of its kind.
const LABELS: [(NoteKind, &str); 2] = [
    (NoteKind::Refutation, "refuted as written: "),
    (NoteKind::Departure, "our example departs from the document: "),
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Note {
    pub kind: NoteKind,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoteKind {
    /// Something that a step saw, such as a measured figure.
    Observation,
    /// It contradicts a claim of the system's design document.
    Refutation,
    /// The example of a built-in system departs from its document.
    Departure,
}

impl NoteKind {
    pub fn note(self, text: impl Into<String>) -> Note {
        Note { kind: self, text: text.into() }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = LABELS.iter().find(|(kind, _)| *kind == self.kind);
        write!(f, "{}{}", label.map_or("", |(_, label)| label), self.text)
    }
}

impl From<Note> for String {
    fn from(note: Note) -> Self {
        note.to_string()
    }
}

/// Reads a stored note.
impl From<String> for Note {
    fn from(stored: String) -> Self {
        let labelled =
            LABELS.iter().find_map(|(kind, label)| Some(kind.note(stored.strip_prefix(label)?)));
        labelled.unwrap_or_else(|| NoteKind::Observation.note(stored))
    }
}

impl super::ScenarioResult {
    /// Returns the texts of the notes of one kind.
    pub fn notes_of(&self, kind: NoteKind) -> impl Iterator<Item = &str> {
        self.notes.iter().filter(move |note| note.kind == kind).map(|note| note.text.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(NoteKind::Observation, "a")]
    #[case(NoteKind::Refutation, "refuted as written: a")]
    #[case(NoteKind::Departure, "our example departs from the document: a")]
    fn a_note_is_stored_as_released(#[case] kind: NoteKind, #[case] stored: &str) {
        assert_eq!(serde_json::json!(kind.note("a")), stored);
        assert_eq!(serde_json::from_value::<Note>(stored.into()).unwrap(), kind.note("a"));
    }
}
