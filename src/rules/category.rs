//! What a rule is about. The category decides for which uses its findings matter, and their order.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Category {
    /// No volume keeps the data, so it is certain to be lost at some event.
    NoVolume,
    /// The append-only file is off, so writes are certain to be lost at some event.
    NoAppendOnlyFile,
    /// Redis evicts keys that are no cache entries.
    Eviction,
    /// Any other cause that matters only if the data does.
    DataRisk,
    /// An upgrade leaves the data behind.
    DataLeftBehind,
    /// Even a cache needs what is missing.
    CacheNeed,
    /// Anyone can connect. `check` lists it first.
    OpenPort,
    /// Any client that connects is served, despite a password. `check` lists it first too.
    OpenLogin,
    /// Clients cannot use Redis. `check` lists it before lost data.
    Client,
    /// A fault of the Sentinels. `fix` repairs it first.
    Sentinel,
    /// Something does not start. One subject can have several such findings, which `fix` tells
    /// apart by their lines.
    Start,
    /// It matters for every use, and has no special order.
    General,
}

impl Category {
    /// Whether data is certain to be lost at some event.
    pub(crate) fn is_loss(self) -> bool {
        matches!(self, Self::NoVolume | Self::NoAppendOnlyFile)
    }

    pub(super) fn is_loss_or_eviction(self) -> bool {
        self.is_loss() || self == Self::Eviction
    }
}
