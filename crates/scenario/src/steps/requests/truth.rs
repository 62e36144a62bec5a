//! The result of comparing an answer with what a `Then` step expects.
//!
//! Yes and no are not enough, because a step may negate its comparison. `does not contain` needs
//! more than a failed search: the search must have been able to succeed.

/// Whether an answer fits a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Truth {
    Yes,
    No,
    /// The comparison is false, and so is its negation. For example, only some items of a list
    /// match, or a `TTL` of -1 is compared with a duration.
    Neither,
    /// The comparison is false, but it could hardly have been true, so its negation proves nothing.
    /// The text gives the reason and the remedy.
    Vacuous(String),
    /// The comparison cannot be decided. The text gives the reason and the remedy.
    Unknown(String),
}

impl From<bool> for Truth {
    fn from(holds: bool) -> Self {
        if holds { Self::Yes } else { Self::No }
    }
}

impl Truth {
    pub(super) fn vacuous(reason: impl Into<String>) -> Self {
        Self::Vacuous(reason.into())
    }

    pub(super) fn unknown(reason: impl Into<String>) -> Self {
        Self::Unknown(reason.into())
    }

    /// Returns the result of the negated comparison: that of `does not contain` from that of
    /// `contains`.
    pub(super) fn negated(self) -> Self {
        match self {
            Self::Yes => Self::No,
            Self::No => Self::Yes,
            Self::Neither => Self::Neither,
            Self::Vacuous(reason) | Self::Unknown(reason) => Self::Unknown(reason),
        }
    }

    /// Combines the results for several values. The result is `Yes` only if all values fit, and
    /// `No` only if none does, so that a negation also speaks of every value. Without any value the
    /// result is `No`.
    pub(super) fn combine_all(results: impl IntoIterator<Item = Self>) -> Self {
        results.into_iter().reduce(Self::combine).unwrap_or(Self::No)
    }

    fn combine(self, other: Self) -> Self {
        match (self, other) {
            (Self::Neither, _) | (_, Self::Neither) => Self::Neither,
            (Self::Unknown(reason), _) | (_, Self::Unknown(reason)) => Self::Unknown(reason),
            (Self::Yes, Self::Yes) => Self::Yes,
            (Self::Yes, _) | (_, Self::Yes) => Self::Neither,
            (Self::Vacuous(reason), _) | (_, Self::Vacuous(reason)) => Self::Vacuous(reason),
            (Self::No, Self::No) => Self::No,
        }
    }
}
