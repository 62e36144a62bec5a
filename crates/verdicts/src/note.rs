//! A note is one sentence beside the outcome of a scenario. Its kind decides where a report shows
//! it.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    pub kind: NoteKind,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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

impl super::ScenarioResult {
    /// Returns the texts of the notes of one kind.
    pub fn notes_of(&self, kind: NoteKind) -> impl Iterator<Item = &str> {
        self.notes.iter().filter(move |note| note.kind == kind).map(|note| note.text.as_str())
    }
}
