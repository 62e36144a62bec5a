//! Reads `systems.NAME.exempt` in the config file: the guarantees (Gherkin `Rule`s) that a team has
//! decided not to test, each with a reason.

use super::ConfigError;
use redis_conformance_manifest::Place;
use serde::{Deserialize, Serialize};
use serde_saphyr::Spanned;
use std::{fmt, path::Path};

/// A guarantee that does not run, and that every report names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exemption {
    pub system: String,
    pub guarantee: String,
    pub reason: String,
    /// Its line in the config file.
    pub place: Place,
}

impl Exemption {
    pub(super) fn new(system: &str, guarantee: String, reason: &Spanned<Option<String>>) -> Self {
        let words: Vec<&str> =
            reason.value.iter().flat_map(|text| text.split_whitespace()).collect();
        let place = Place { line: reason.referenced.line(), ..Place::default() };
        Self { system: system.to_owned(), guarantee, reason: words.join(" "), place }
    }

    pub fn covers(&self, system: &str, guarantee: &str) -> bool {
        self.system == system && self.guarantee == guarantee
    }

    /// Records the config file as the exemption's location, and checks that it has a reason.
    pub(super) fn resolve(&mut self, file: &Path) -> Result<(), ConfigError> {
        self.place.file = file.to_owned().into();
        if self.reason.is_empty() {
            let problem = format!(
                "the exemption has no reason; write `{}: why it does not apply`",
                self.guarantee
            );
            return Err(ConfigError::Invalid { place: self.place.to_string(), problem });
        }
        Ok(())
    }
}

impl fmt::Display for Exemption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} is exempt: {}", self.guarantee, self.system, self.reason)
    }
}
