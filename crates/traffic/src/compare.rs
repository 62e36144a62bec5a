//! Compares a ledger with the data that was read back from Redis, key by key.
//!
//! A [`Ledger`] holds the writes of the test clients and their workloads. A workload's places are
//! its databases and key patterns, and its seed is a number that marks the values that it writes.

use super::{
    Ledger, TrafficError, Write,
    agent::wire::{Found, StoredValue, WriteKind},
    comparison::Comparison,
    judge::ComparisonBuilder,
    streams, strings,
};
use std::collections::BTreeMap;

/// Compares the ledger with `read_back`, which holds the keys of the ledger and all keys that match
/// the patterns of its workloads. This function does no I/O.
pub(super) fn compare(ledger: &Ledger, read_back: Vec<Found>) -> Result<Comparison, TrafficError> {
    // Fails if the ledger has no acknowledged write to compare.
    ledger.proves_something()?;

    let mut stored_by_key: BTreeMap<(u32, String), StoredValue> =
        read_back.into_iter().map(|Found { db, key, there: value }| ((db, key), value)).collect();
    let mut builder = new_builder(ledger);

    for ((db, key), mut writes) in writes_by_key(ledger) {
        let stored = stored_by_key
            .remove(&(db, key.to_owned()))
            .ok_or_else(|| TrafficError::NotRead { db, key: key.to_owned() })?;

        // A key has one writer at a time, so Redis ran its writes in the order of sending.
        writes.sort_by_key(|write| write.sent_unix_ns);
        if writes.iter().any(|write| matches!(write.kind, WriteKind::Set { .. })) {
            strings::check_writes(&mut builder, db, key, &writes, &stored);
        } else {
            streams::check_writes(&mut builder, db, key, &writes, &stored);
        }
    }

    // The ledger has no write to any of the remaining keys.
    for ((db, key), stored) in stored_by_key {
        if is_workload_key(ledger, db, &key) {
            builder.record_unwritten_key(db, &key, &stored);
        }
    }

    builder.result.update_loss();
    Ok(builder.result)
}

/// Returns a builder that has not counted any write yet.
fn new_builder(ledger: &Ledger) -> ComparisonBuilder {
    let incomplete_workloads = ledger.workloads.iter().filter(|planned| !planned.complete);
    ComparisonBuilder {
        result: Comparison { acknowledged: ledger.acknowledged(), ..Comparison::default() },
        incomplete_seeds: incomplete_workloads.map(|planned| planned.seed).collect(),
        ledger_write_ids: ledger.writes.iter().map(|write| (write.seed, write.number)).collect(),
    }
}

/// Groups the writes by database and key.
fn writes_by_key(ledger: &Ledger) -> BTreeMap<(u32, &str), Vec<&Write>> {
    let mut groups: BTreeMap<(u32, &str), Vec<&Write>> = BTreeMap::new();
    for write in &ledger.writes {
        groups.entry((write.db, &write.key)).or_default().push(write);
    }
    groups
}

/// Whether one of the ledger's workloads could have made this key.
fn is_workload_key(ledger: &Ledger, db: u32, key: &str) -> bool {
    let mut places = ledger.workloads.iter().flat_map(|planned| &planned.workload.places);
    places.any(|place| place.db == db && place.matches_key(key))
}
