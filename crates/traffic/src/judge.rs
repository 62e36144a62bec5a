//! Counts the writes that are kept, lost or changed while a comparison is made.
//!
//! A comparison checks the data in Redis against the ledger. The writes are sent by the agent,
//! which follows a workload. Each value carries the seed of its workload and the number of its
//! write, so these two identify a write.

use super::{
    Write,
    agent::{
        value,
        wire::{Content, StoredValue},
    },
    comparison::{Comparison, Difference},
};
use std::collections::HashSet;

/// The maximum number of differences that are listed. The counts include all of them.
const MAX_LISTED: usize = 20;

/// Builds a [`Comparison`], one write at a time.
pub(super) struct ComparisonBuilder {
    pub(super) result: Comparison,
    /// The seeds of the workloads whose agent died. They may have sent more writes than the ledger
    /// has.
    pub(super) incomplete_seeds: Vec<u64>,
    /// The seed and the number of each write in the ledger.
    pub(super) ledger_write_ids: HashSet<(u64, u64)>,
}

impl ComparisonBuilder {
    pub(super) fn record_kept(&mut self) {
        self.result.kept += 1;
    }

    pub(super) fn record_lost(&mut self, write: &Write, detail: String) {
        self.result.lost += 1;
        self.record_missed("lost", write, detail);
    }

    pub(super) fn record_changed(&mut self, write: &Write, detail: String) {
        self.result.changed += 1;
        self.record_missed("changed", write, detail);
    }

    /// Counts a stored value that no client wrote.
    pub(super) fn record_phantom(&mut self, db: u32, key: &str, detail: String) {
        self.result.phantom += 1;
        self.list_difference("phantom", db, key, None, detail);
    }

    /// Counts a write that had no answer.
    pub(super) fn record_unanswered(&mut self, is_stored: bool) {
        if is_stored {
            self.result.unknown_kept += 1;
        } else {
            self.result.unknown_lost += 1;
        }
    }

    /// Whether the value is not in the ledger, but carries the seed of a workload whose agent died
    /// before it could report all its writes.
    pub(super) fn is_unreported_write(&self, content: &Content) -> bool {
        let Content::Literal(bytes) = content else { return false };
        let text = bytes.text();
        for &seed in &self.incomplete_seeds {
            if let Some(number) = value::parse_write_number(&text, seed)
                && !self.ledger_write_ids.contains(&(seed, number))
            {
                return true;
            }
        }
        false
    }

    /// Whether the agent of one of these writes died before it could report all its writes.
    pub(super) fn has_incomplete_workload(&self, writes: &[&Write]) -> bool {
        writes.iter().any(|write| self.incomplete_seeds.contains(&write.seed))
    }

    /// Counts the contents of a key to which the ledger has no write.
    pub(super) fn record_unwritten_key(&mut self, db: u32, key: &str, stored: &StoredValue) {
        // An unreported write counts as one that had no answer, and is stored.
        let is_stored = true;

        match stored {
            StoredValue::Nothing => {}
            StoredValue::String { content } if self.is_unreported_write(content) => {
                self.record_unanswered(is_stored);
            }
            StoredValue::String { content } => {
                let detail = format!("{content} is there, and no write of ours was to this key");
                self.record_phantom(db, key, detail);
            }
            StoredValue::Stream { entries, .. } => {
                for (id, content) in entries {
                    if self.is_unreported_write(content) {
                        self.record_unanswered(is_stored);
                    } else {
                        let detail =
                            format!("entry {id} is there, and no write of ours was to this stream");
                        self.record_phantom(db, key, detail);
                    }
                }
            }
            StoredValue::Other { of_type } => {
                let detail = format!("a {of_type} is there, and no write of ours was to this key");
                self.record_phantom(db, key, detail);
            }
        }
    }

    /// Records the server, the time and the details of a lost or changed write.
    fn record_missed(&mut self, kind: &'static str, write: &Write, detail: String) {
        if let Some(run_id) = &write.run_id {
            *self.result.missed_of.entry(run_id.to_string()).or_default() += 1;
        }
        self.result.missed_unix_ns.push(write.answered_unix_ns);
        self.list_difference(kind, write.db, &write.key, Some(write.number), detail);
    }

    /// Lists a difference as an example, unless the list is full. `kind` is `lost`, `changed` or
    /// `phantom`.
    fn list_difference(
        &mut self,
        kind: &'static str,
        db: u32,
        key: &str,
        write_number: Option<u64>,
        detail: String,
    ) {
        if self.result.differences.len() < MAX_LISTED {
            self.result.differences.push(Difference {
                what: kind,
                db,
                key: key.to_owned(),
                write: write_number,
                detail,
            });
        }
    }
}
