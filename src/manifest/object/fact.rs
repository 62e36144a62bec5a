//! How a fact is known. The weakest fact of a finding limits its severity.

use crate::base::assumption::{Assumption, Kind};

/// The source of a fact, the strongest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Source {
    /// Seen in a run of the real image, or in a way that no stand-in can have caused.
    Observed,
    /// Written in the files, on both sides.
    #[default]
    Written,
    /// Inferred from a name, a convention or an absence. The text completes "This assumes that …".
    Inferred(String),
    /// Possibly caused by a difference between a run and production. The remedy is a sentence.
    Assumed { record: Box<Assumption>, remedy: String },
}

impl Source {
    pub(crate) fn assumed(record: Assumption, remedy: impl Into<String>) -> Self {
        Self::Assumed { record: Box::new(record), remedy: remedy.into() }
    }

    /// No run enforces this policy of a network plugin.
    pub(crate) fn left_to_plugin(policy: &str, remedy: &str) -> Self {
        Self::assumed(
            Assumption::hindering(
                Kind::Ignored,
                policy,
                "only its network plugin enforces that policy",
            ),
            remedy,
        )
    }

    pub(crate) fn inferred(assumption: impl Into<String>) -> Self {
        Self::Inferred(assumption.into())
    }

    /// Written if the files show it, and otherwise inferred under this assumption.
    pub(crate) fn written_if(is_written: bool, assumption: impl Into<String>) -> Self {
        if is_written { Self::Written } else { Self::inferred(assumption) }
    }
}
