//! Items that earlier versions of the library offered and the program no longer uses.

use super::{Event, Paint, Progress, Screen, Style};
use crate::manifest::Place;
use std::time::Instant;

/// A scenario that was selected for a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selected {
    /// The system as the user named it.
    pub system: String,
    /// The feature's name.
    pub feature: String,
    /// `MCP-P5`.
    pub guarantee: String,
    /// The guarantee in one sentence.
    pub promise: String,
    /// The scenario's name.
    pub scenario: String,
    /// Feature file and line.
    pub place: Place,
}

impl Progress {
    /// [`Screen::take`], without the trait in scope.
    pub fn take(&mut self, event: Event, now: Instant) -> Vec<String> {
        Screen::take(self, event, now)
    }

    /// [`Screen::frame`], without the trait in scope.
    #[must_use]
    pub fn frame(&self, now: Instant) -> Vec<String> {
        Screen::frame(self, now)
    }
}

impl Style {
    /// The text in the colour of a success.
    #[must_use]
    pub fn good(&self, text: &str) -> String {
        self.paint(Paint::Good, text)
    }

    /// The text in the colour of a failure.
    #[must_use]
    pub fn bad(&self, text: &str) -> String {
        self.paint(Paint::Bad, text)
    }

    /// The text in the colour of a warning.
    #[must_use]
    pub fn odd(&self, text: &str) -> String {
        self.paint(Paint::Odd, text)
    }

    /// The text in the colour of a detail.
    #[must_use]
    pub fn quiet(&self, text: &str) -> String {
        self.paint(Paint::Quiet, text)
    }
}
