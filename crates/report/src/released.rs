//! Methods that released versions of the library offered, and that the program itself does not use.
//! They stand here because only the crate of a type can give it methods.

use super::{
    Event, Paint, Progress, Screen, Style,
    evidence::{Evidence, EvidenceError, Store},
};
use redis_conformance_verdicts::released::ScenarioResult;
use std::{path::PathBuf, time::Instant};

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
        self.paint(Paint::Warning, text)
    }

    /// The text in the colour of a detail.
    #[must_use]
    pub fn quiet(&self, text: &str) -> String {
        self.paint(Paint::Quiet, text)
    }
}

impl Evidence {
    /// Writes the result, and waits until everything is on disk.
    ///
    /// # Errors
    /// [`EvidenceError::Lost`] when anything could not be written.
    pub async fn finish(&self, result: &ScenarioResult) -> Result<PathBuf, EvidenceError> {
        self.close(&result.engine()).await
    }
}

impl Store {
    /// Takes secrets out of what a report will show of a scenario.
    pub fn redact(&self, result: &mut ScenarioResult) {
        self.redactor().result(result);
    }
}
