//! The reasons why a run in which Redis kept its writes at a fault may still not prove that they
//! always survive it.
//!
//! A result with such a *doubt* does not satisfy any requirement about data, such as `--require`.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Why a run that lost no writes proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// The manifests have a race that can lose writes.
    Race,
    /// The scenario ran again, and the writes of an earlier attempt could not be read back. That
    /// attempt may have lost some.
    UnreadAttempt,
    /// The scenario ran again, and an earlier attempt lost writes before it reached a check that
    /// may forbid that.
    UnjudgedLoss,
}

impl Doubt {
    /// Returns the sentence that tells the user how to get a result without this doubt.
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
