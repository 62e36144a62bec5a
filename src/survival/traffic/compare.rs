//! Compares a ledger with what Redis has, key by key.

use super::{
    Ledger, TrafficError, Write,
    agent::wire::{Found, There, WriteKind},
    comparison::{Comparison, Loss},
    judge::Judge,
    streams, strings,
};
use std::collections::BTreeMap;

/// Pure: what was found for the keys of the ledger, and for keys that fit its patterns.
pub(super) fn compare(ledger: &Ledger, found: Vec<Found>) -> Result<Comparison, TrafficError> {
    ledger.proves_something()?;
    let mut there: BTreeMap<(u32, String), There> =
        found.into_iter().map(|found| ((found.db, found.key), found.there)).collect();
    let mut keys: BTreeMap<(u32, &str), Vec<&Write>> = BTreeMap::new();
    for write in &ledger.writes {
        keys.entry((write.db, &write.key)).or_default().push(write);
    }
    let mut judge = Judge {
        result: Comparison { acknowledged: ledger.acknowledged(), ..Comparison::default() },
        incomplete: ledger
            .workloads
            .iter()
            .filter(|planned| !planned.complete)
            .map(|planned| planned.seed)
            .collect(),
        recorded: ledger.writes.iter().map(|write| (write.seed, write.number)).collect(),
    };
    for ((db, key), mut writes) in keys {
        let there = there
            .remove(&(db, key.to_owned()))
            .ok_or_else(|| TrafficError::NotRead { db, key: key.to_owned() })?;
        // A key has one writer at a time, so that the order of sending is the order of the writes.
        writes.sort_by_key(|write| write.sent_unix_ns);
        if writes.iter().any(|write| matches!(write.kind, WriteKind::Set { .. })) {
            strings::judge(&mut judge, db, key, &writes, &there);
        } else {
            streams::judge(&mut judge, db, key, &writes, &there);
        }
    }
    let of_ours = |db: u32, key: &str| {
        let mut places = ledger.workloads.iter().flat_map(|planned| &planned.workload.places);
        places.any(|place| place.db == db && place.makes(key))
    };
    for ((db, key), there) in there {
        if of_ours(db, &key) {
            judge.stranger(db, &key, &there);
        }
    }
    let missed = &judge.result.missed_unix_ns;
    judge.result.loss = (!missed.is_empty()).then(|| Loss::of(missed.iter().copied()));
    Ok(judge.result)
}
