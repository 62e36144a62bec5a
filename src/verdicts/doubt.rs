//! Why an event that kept its writes does not prove that they survive. Such a result meets no requirement about data.

use super::survival::{Fate, Survival};
use crate::manifest::applications::{Origin, Use};
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Doubt {
    /// The manifests have a race that can lose writes.
    Race,
    /// The scenario ran again, and an earlier attempt may have lost writes.
    UnreadAttempt,
}

impl Doubt {
    pub(super) fn remedy(self) -> &'static str {
        match self {
            Self::Race => "Fix the warning about the race.",
            Self::UnreadAttempt => "Run it again on a less busy machine.",
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Race => "a race can lose writes in another run",
            Self::UnreadAttempt => "the writes of the first attempt could not be read back",
        })
    }
}

impl Survival {
    /// Why it does not prove that writes survive, although they did.
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        self.details.doubt.filter(|_| self.fate <= Fate::Waits && !self.loses())
    }

    /// Whether the config file states a use that needs its data at this event.
    pub(super) fn must_keep_data(&self) -> bool {
        let stated = self.details.purpose.as_ref().filter(|purpose| purpose.origin == Origin::Stated);
        let applies = !self.details.for_development && !self.event.changes_manifests();
        applies && stated.is_some_and(|purpose| purpose.kind != Use::Cache)
    }
}
