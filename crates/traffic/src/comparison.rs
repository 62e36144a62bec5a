//! The result of comparing a ledger with the data in Redis.
//!
//! Each acknowledged write is kept, lost or changed. A value that no client wrote is a phantom.

use serde::Serialize;
use std::{collections::BTreeMap, fmt};

/// Counts the writes of a ledger by what Redis still has of them. Every acknowledged write is
/// exactly one of kept, lost and changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Comparison {
    /// The number of acknowledged writes.
    pub acknowledged: usize,
    /// Writes that are stored, or were overwritten by a later write of the ledger that is stored.
    pub kept: usize,
    /// Writes whose key, stream entry or consumer group state is missing or older.
    pub lost: usize,
    /// Writes for which Redis has another value.
    pub changed: usize,
    /// Stored values that no client sent, or whose write was refused.
    pub phantom: usize,
    /// Writes that had no answer and are stored.
    pub unknown_kept: usize,
    /// Writes that had no answer and are not stored. It is unknown whether they were never run,
    /// overwritten or lost.
    pub unknown_lost: usize,
    /// The time span of the lost and changed writes. `None` if there are none.
    pub loss: Option<Loss>,
    /// The number of lost or changed writes, by the run id of the server that acknowledged them.
    /// Servers that reported no run id are left out.
    pub missed_of: BTreeMap<String, usize>,
    /// The first few differences.
    pub differences: Vec<Difference>,
    /// When each lost or changed write was acknowledged, in nanoseconds since the epoch. The list
    /// is too long to be serialized.
    #[serde(skip)]
    pub missed_unix_ns: Vec<u64>,
}

/// Acknowledged writes that were lost or changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Loss {
    /// The number of writes.
    pub writes: usize,
    /// When the first of them was acknowledged, in nanoseconds since the epoch.
    pub first_unix_ns: u64,
    /// When the last of them was acknowledged.
    pub last_unix_ns: u64,
}

impl Loss {
    /// Returns the loss of the writes that were acknowledged at these times.
    fn from_times(times: impl Iterator<Item = u64>) -> Self {
        let times: Vec<u64> = times.collect();
        Self {
            writes: times.len(),
            first_unix_ns: times.iter().copied().min().unwrap_or(0),
            last_unix_ns: times.iter().copied().max().unwrap_or(0),
        }
    }
}

/// One write or value in which Redis differs from the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// The kind of difference: `lost`, `changed` or `phantom`.
    pub what: &'static str,
    /// The database.
    pub db: u32,
    /// The key.
    pub key: String,
    /// The position of the write among the writes of its client. `None` for a phantom.
    pub write: Option<u64>,
    /// Describes the acknowledged value and the stored value.
    pub detail: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in database {}, key {}: {}", self.what, self.db, self.key, self.detail)
    }
}

impl Comparison {
    /// Adds the comparison of other keys.
    pub fn add(&mut self, other: &Self) {
        self.acknowledged += other.acknowledged;
        self.kept += other.kept;
        self.lost += other.lost;
        self.changed += other.changed;
        self.phantom += other.phantom;
        self.unknown_kept += other.unknown_kept;
        self.unknown_lost += other.unknown_lost;

        for (run_id, missed_count) in &other.missed_of {
            *self.missed_of.entry(run_id.clone()).or_default() += missed_count;
        }
        self.differences.extend_from_slice(&other.differences);
        self.missed_unix_ns.extend(&other.missed_unix_ns);
        self.update_loss();
    }

    /// Computes [`Self::loss`] from [`Self::missed_unix_ns`].
    pub(super) fn update_loss(&mut self) {
        self.loss = if self.missed_unix_ns.is_empty() {
            None
        } else {
            Some(Loss::from_times(self.missed_unix_ns.iter().copied()))
        };
    }

    /// Returns the number of lost or changed writes that were acknowledged before this time.
    #[must_use]
    pub fn missed_before(&self, unix_ns: u64) -> usize {
        self.missed_unix_ns.iter().filter(|acknowledged_ns| **acknowledged_ns < unix_ns).count()
    }

    /// Whether writes were acknowledged, all of them are kept, and there is no phantom.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        let has_differences = self.lost > 0 || self.changed > 0 || self.phantom > 0;
        self.acknowledged > 0 && !has_differences
    }

    /// Describes the worst kind of difference, without an example.
    pub fn summary(&self) -> String {
        match (self.lost, self.changed) {
            (0, 0) => format!("{} values were written by no client", self.phantom),
            (0, changed) => {
                format!("{changed} of {} acknowledged writes are changed", self.acknowledged)
            }
            (lost, _) => format!("{lost} of {} acknowledged writes are lost", self.acknowledged),
        }
    }

    /// Whether all acknowledged writes are lost, and Redis has no other value in their place.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.acknowledged > 0 && self.lost == self.acknowledged && self.phantom == 0
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "of {} acknowledged writes {} are kept, {} lost, {} changed",
            self.acknowledged, self.kept, self.lost, self.changed
        )?;
        if self.phantom > 0 {
            write!(f, "; {} values that no client wrote", self.phantom)?;
        }

        let unanswered = self.unknown_kept + self.unknown_lost;
        if unanswered > 0 {
            write!(
                f,
                "; {unanswered} writes had no answer, and {} of them are stored",
                self.unknown_kept
            )?;
        }

        match self.differences.first() {
            Some(first) => write!(f, "; first: {first}"),
            None => Ok(()),
        }
    }
}
