//! Whether an answer fits a comparison. There are more outcomes than yes and no, because a denial
//! needs more than a failed search.

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Truth {
    Yes,
    No,
    /// The comparison is false, and so is its denial: only some items match, or a `TTL` is -1.
    Neither,
    /// The comparison is false, but it could hardly have been true, so its denial proves nothing.
    /// With the reason and the remedy.
    Vacuous(String),
    /// It cannot be told. With the reason and the remedy.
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

    pub(super) fn denied(self) -> Self {
        match self {
            Self::Yes => Self::No,
            Self::No => Self::Yes,
            Self::Neither => Self::Neither,
            Self::Vacuous(why) | Self::Unknown(why) => Self::Unknown(why),
        }
    }

    /// For several values, each of which must fit the comparison, or its denial.
    pub(super) fn of_each(all: impl IntoIterator<Item = Self>) -> Self {
        all.into_iter().reduce(Self::with).unwrap_or(Self::No)
    }

    fn with(self, other: Self) -> Self {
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
