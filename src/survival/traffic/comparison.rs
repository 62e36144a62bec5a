//! Holds a ledger against what Redis has: each acknowledged write is kept, lost or changed, and
//! nothing may be there that nobody sent.

use serde::Serialize;
use std::{collections::BTreeMap, fmt};

/// What became of the writes of a ledger. Every acknowledged write is exactly one of kept, lost and
/// changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Comparison {
    /// Acknowledged writes.
    pub acknowledged: usize,
    /// There, or overwritten by a later write of ours that is there.
    pub kept: usize,
    /// Not there: the key, the entry or the group's state is absent or older.
    pub lost: usize,
    /// Something else is there.
    pub changed: usize,
    /// Values that no client sent, or that were refused.
    pub phantom: usize,
    /// Writes of unknown fate that are there.
    pub unknown_kept: usize,
    /// Writes of unknown fate that are not there: never carried out, overwritten or lost, which
    /// cannot be decided.
    pub unknown_lost: usize,
    /// The acknowledged writes that were lost, as a span of time.
    pub loss: Option<Loss>,
    /// How many acknowledged writes were lost or changed of each server that reported its run id.
    pub missed_of: BTreeMap<String, usize>,
    /// The first of them.
    pub differences: Vec<Difference>,
    /// When each acknowledged write was acknowledged that was lost or changed; nanoseconds since
    /// the epoch. Too many to be written down.
    #[serde(skip)]
    pub missed_unix_ns: Vec<u64>,
}

/// Acknowledged writes that were lost or changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Loss {
    /// How many.
    pub writes: usize,
    /// When the first of them was acknowledged; nanoseconds since the epoch.
    pub first_unix_ns: u64,
    /// When the last of them was.
    pub last_unix_ns: u64,
}

impl Loss {
    /// Of writes that were acknowledged at these times.
    pub(super) fn of(times: impl Iterator<Item = u64>) -> Self {
        times.fold(Self::default(), |loss, at| match loss.writes {
            0 => Self { writes: 1, first_unix_ns: at, last_unix_ns: at },
            before => Self {
                writes: before + 1,
                first_unix_ns: loss.first_unix_ns.min(at),
                last_unix_ns: loss.last_unix_ns.max(at),
            },
        })
    }
}

/// One write or value that is not as it should be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// `lost`, `changed` or `phantom`.
    pub what: &'static str,
    /// The database.
    pub db: u32,
    /// The key.
    pub key: String,
    /// The write, where it was ours.
    pub write: Option<u64>,
    /// What was acknowledged and what is there.
    pub detail: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in database {}, key {}: {}", self.what, self.db, self.key, self.detail)
    }
}

impl Comparison {
    /// Adds the comparison of other keys.
    pub(crate) fn add(&mut self, other: &Self) {
        self.acknowledged += other.acknowledged;
        self.kept += other.kept;
        self.lost += other.lost;
        self.changed += other.changed;
        self.phantom += other.phantom;
        self.unknown_kept += other.unknown_kept;
        self.unknown_lost += other.unknown_lost;
        for (run_id, missed) in &other.missed_of {
            *self.missed_of.entry(run_id.clone()).or_default() += missed;
        }
        self.differences.extend_from_slice(&other.differences);
        self.missed_unix_ns.extend(&other.missed_unix_ns);
        self.loss = (!self.missed_unix_ns.is_empty())
            .then(|| Loss::of(self.missed_unix_ns.iter().copied()));
    }

    /// Every acknowledged write is there, and nothing that should not be.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.acknowledged > 0 && self.lost == 0 && self.changed == 0 && self.phantom == 0
    }

    /// What is wrong, without an example.
    pub(crate) fn summary(&self) -> String {
        match (self.lost, self.changed) {
            (0, 0) => format!("{} values were written by no client", self.phantom),
            (0, changed) => {
                format!("{changed} of {} acknowledged writes are changed", self.acknowledged)
            }
            (lost, _) => format!("{lost} of {} acknowledged writes are lost", self.acknowledged),
        }
    }

    /// Nothing of what was acknowledged is there, not even changed.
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
        if self.unknown_kept + self.unknown_lost > 0 {
            write!(
                f,
                "; {} writes had no answer, and {} of them are stored",
                self.unknown_kept + self.unknown_lost,
                self.unknown_kept
            )?;
        }
        match self.differences.first() {
            Some(first) => write!(f, "; first: {first}"),
            None => Ok(()),
        }
    }
}
