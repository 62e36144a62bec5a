//! Counts the writes that are kept, lost or changed while a comparison is made.

use super::{
    Write,
    agent::{
        value,
        wire::{Content, There},
    },
    comparison::{Comparison, Difference},
};
use std::collections::HashSet;

/// The maximum number of differences that are listed; the counts are always whole.
const MAX_LISTED: usize = 20;

/// The comparison as it grows.
pub(super) struct Judge {
    pub(super) result: Comparison,
    /// Seeds of workloads whose agent died: they may have sent more than the ledger has.
    pub(super) incomplete: Vec<u64>,
    /// Seed and number of each write of the ledger.
    pub(super) recorded: HashSet<(u64, u64)>,
}

impl Judge {
    pub(super) fn kept(&mut self) {
        self.result.kept += 1;
    }

    pub(super) fn lost(&mut self, write: &Write, detail: String) {
        self.result.lost += 1;
        self.miss("lost", write, detail);
    }

    pub(super) fn changed(&mut self, write: &Write, detail: String) {
        self.result.changed += 1;
        self.miss("changed", write, detail);
    }

    pub(super) fn phantom(&mut self, db: u32, key: &str, detail: String) {
        self.result.phantom += 1;
        self.list_difference("phantom", db, key, None, detail);
    }

    pub(super) fn unknown(&mut self, there: bool) {
        if there { self.result.unknown_kept += 1 } else { self.result.unknown_lost += 1 }
    }

    /// A value that is in no record of the ledger: sent by an agent that died before it could
    /// report, or by nobody.
    pub(super) fn unrecorded(&self, content: &Content) -> bool {
        let Content::Literal(bytes) = content else { return false };
        let text = bytes.text();
        self.incomplete.iter().any(|&seed| {
            value::number_in(&text, seed)
                .is_some_and(|number| !self.recorded.contains(&(seed, number)))
        })
    }

    /// The agent of one of these writes died before it could report everything.
    pub(super) fn is_incomplete(&self, writes: &[&Write]) -> bool {
        writes.iter().any(|write| self.incomplete.contains(&write.seed))
    }

    pub(super) fn stranger(&mut self, db: u32, key: &str, there: &There) {
        match there {
            There::Nothing => {}
            There::String { content } if self.unrecorded(content) => self.unknown(true),
            There::String { content } => self.phantom(
                db,
                key,
                format!("{content} is there, and no write of ours was to this key"),
            ),
            There::Stream { entries, .. } => {
                for (id, content) in entries {
                    if self.unrecorded(content) {
                        self.unknown(true);
                    } else {
                        self.phantom(
                            db,
                            key,
                            format!("entry {id} is there, and no write of ours was to this stream"),
                        );
                    }
                }
            }
            There::Other { of_type } => self.phantom(
                db,
                key,
                format!("a {of_type} is there, and no write of ours was to this key"),
            ),
        }
    }

    fn miss(&mut self, what: &'static str, write: &Write, detail: String) {
        if let Some(run_id) = &write.run_id {
            *self.result.missed_of.entry(run_id.to_string()).or_default() += 1;
        }
        self.result.missed_unix_ns.push(write.answered_unix_ns);
        self.list_difference(what, write.db, &write.key, Some(write.number), detail);
    }

    fn list_difference(
        &mut self,
        what: &'static str,
        db: u32,
        key: &str,
        write: Option<u64>,
        detail: String,
    ) {
        if self.result.differences.len() < MAX_LISTED {
            self.result.differences.push(Difference {
                what,
                db,
                key: key.to_owned(),
                write,
                detail,
            });
        }
    }
}
