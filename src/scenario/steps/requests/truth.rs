//! The result of comparing an answer with an expectation.
//!
//! There are more results than yes and no, because a denial such as `does not contain` needs more
//! than a failed search: the search must have been able to succeed.

/// Whether an answer fits a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Truth {
    Yes,
    No,
    /// The comparison is false, and so is its denial: only some items match, or a `TTL` is -1.
    Neither,
    /// The comparison is false, but it could hardly have been true, so its denial proves nothing.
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
    pub(super) fn vacuous(why: impl Into<String>) -> Self {
        Self::Vacuous(why.into())
    }

    pub(super) fn unknown(why: impl Into<String>) -> Self {
        Self::Unknown(why.into())
    }

    /// Returns the result of the opposite comparison.
    pub(super) fn denied(self) -> Self {
        match self {
            Self::Yes => Self::No,
            Self::No => Self::Yes,
            Self::Neither => Self::Neither,
            Self::Vacuous(why) | Self::Unknown(why) => Self::Unknown(why),
        }
    }

    /// Combines the results for several values, each of which must fit the comparison, or its
    /// denial. Without any value the result is `No`.
    pub(super) fn combine_all(results: impl IntoIterator<Item = Self>) -> Self {
        results.into_iter().reduce(Self::combine).unwrap_or(Self::No)
    }

    fn combine(self, other: Self) -> Self {
        match (self, other) {
            (Self::Neither, _) | (_, Self::Neither) => Self::Neither,
            (Self::Unknown(why), _) | (_, Self::Unknown(why)) => Self::Unknown(why),
            (Self::Yes, Self::Yes) => Self::Yes,
            (Self::Yes, _) | (_, Self::Yes) => Self::Neither,
            (Self::Vacuous(why), _) | (_, Self::Vacuous(why)) => Self::Vacuous(why),
            (Self::No, Self::No) => Self::No,
        }
    }
}
