//! How a fact is known. The weakest fact of a finding limits its severity.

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
    /// Seen in a run, and possibly caused by this machine or a stand-in. Both texts are sentences.
    StandIn { reason: String, remedy: String },
}

impl Source {
    pub(crate) fn inferred(assumption: impl Into<String>) -> Self {
        Self::Inferred(assumption.into())
    }

    /// Written if the files show it, and otherwise inferred under this assumption.
    pub(crate) fn written_if(is_written: bool, assumption: impl Into<String>) -> Self {
        if is_written { Self::Written } else { Self::inferred(assumption) }
    }
}
