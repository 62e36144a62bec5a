//! The categories of rules. A rule's category decides for which uses of Redis (cache, queue or
//! store) its findings matter, and in which order they are listed and fixed.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Category {
    /// No volume keeps the data, so it is certain to be lost at some event.
    NoVolume,
    /// The append-only file is off, so writes are certain to be lost at some event.
    NoAppendOnlyFile,
    /// Redis evicts keys that are not cache entries.
    Eviction,
    /// Any other cause that matters only if the data does.
    DataRisk,
    /// An upgrade leaves the data behind.
    DataLeftBehind,
    /// Something is missing that even a cache needs.
    CacheNeed,
    /// Anyone can connect. `check` lists these findings first.
    OpenPort,
    /// Any client that connects is served, despite a password. `check` lists these first too.
    OpenLogin,
    /// Clients cannot use Redis. `check` lists these findings before lost data.
    Client,
    /// A fault of the Sentinels. `fix` repairs these first.
    Sentinel,
    /// Something does not start. One workload can have several such findings, which `fix` tells
    /// apart by their lines.
    Start,
    /// The cause matters for every use, and its findings have no special order.
    General,
}

impl Category {
    /// Whether data is certain to be lost at some event.
    pub fn is_loss(self) -> bool {
        matches!(self, Self::NoVolume | Self::NoAppendOnlyFile)
    }

    pub(super) fn is_loss_or_eviction(self) -> bool {
        self.is_loss() || self == Self::Eviction
    }
}
