//! Why an event that kept its writes does not prove that they survive. Such a result meets no
//! requirement about data.

use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Doubt {
    /// The manifests have a race that can lose writes.
    Race,
    /// The scenario ran again, and an earlier attempt may have lost writes.
    UnreadAttempt,
    /// The scenario ran again, and an earlier attempt lost writes before it reached a check that
    /// may forbid that.
    UnjudgedLoss,
}

impl Doubt {
    pub(super) fn remedy(self) -> &'static str {
        match self {
            Self::Race => "Fix the warning about the race.",
            Self::UnreadAttempt | Self::UnjudgedLoss => "Run it again on a less busy machine.",
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Race => "a race can lose writes in another run",
            Self::UnreadAttempt => "the writes of the first attempt could not be read back",
            Self::UnjudgedLoss => "the first attempt lost writes and did not reach all checks",
        })
    }
}
