//! Measures how soon this client sees changes to cached items. A client is one pod of the example
//! application of the built-in system `aikernel`, and the catalogue is its data source.
//!
//! A few items of the catalogue change all the time: their version follows from the clock, so every
//! client knows it. Each of them is owned by one client, which invalidates it after every change.
//! All clients keep reading all of them, and record when they see each new version.

use super::{
    cache::Cache,
    catalogue::{CatalogueItem, FIRST_CHANGING_ID, ItemKind, parse_version, since_epoch},
    workload::WorkShare,
};
use redis_conformance_plan::example_server::ticker;
use serde_json::{Value, json};
use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::interval;

const WATCHED_ITEM_COUNT: u64 = 20;
/// How often each item is read. A measured latency can be too long by this much.
const READ_INTERVAL: Duration = Duration::from_millis(20);
/// How often the owner of an item checks whether it has changed.
const CHANGE_CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// The measurements of this client, shared by the reading task and `GET /watch`.
#[derive(Debug, Default)]
pub(crate) struct ChangeWatch(Mutex<ChangeObservations>);

#[derive(Debug, Default)]
struct ChangeObservations {
    reads: u64,
    /// The reads that the cache answered.
    hits: u64,
    changes: Vec<VersionChange>,
    /// The longest time from a change to a request that the cache answered with an older version.
    longest_staleness: Duration,
}

/// The change of an item to a new version.
#[derive(Clone, Copy, Debug)]
struct VersionChange {
    item: CatalogueItem,
    version: u128,
    /// The time from the change until the client's answers were up to date for good. It is `None`
    /// until the first up-to-date answer, and goes back to `None` if an outdated answer follows.
    seen_after: Option<Duration>,
}

/// A changing item, as one of the two background tasks tracks it.
struct WatchedItem {
    item: CatalogueItem,
    /// The newest version that this task has handled.
    known_version: u128,
}

impl VersionChange {
    /// Returns how long the change took to be seen, or its age if it has not been seen yet.
    fn latency(&self, now: Duration) -> Duration {
        self.seen_after.unwrap_or_else(|| now.saturating_sub(self.item.version_start(self.version)))
    }
}

impl ChangeObservations {
    /// Records that a read of `item` returned `version`. Both times are since the Unix epoch.
    fn record_read(
        &mut self,
        item: CatalogueItem,
        version_read: u128,
        is_hit: bool,
        requested_at: Duration,
        answered_at: Duration,
    ) {
        self.reads += 1;
        self.hits += u64::from(is_hit);

        for change in self.changes.iter_mut().filter(|change| change.item == item) {
            let changed_at = item.version_start(change.version);
            let is_outdated = version_read < change.version;
            if is_outdated {
                change.seen_after = None;
                if is_hit {
                    self.longest_staleness =
                        self.longest_staleness.max(requested_at.saturating_sub(changed_at));
                }
            } else if change.seen_after.is_none() {
                change.seen_after = Some(answered_at.saturating_sub(changed_at));
            }
        }
    }
}

impl ChangeWatch {
    fn lock(&self) -> MutexGuard<'_, ChangeObservations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the body of `GET /watch`: the numbers of reads and hits, the latency of each change,
    /// and the longest time for which the cache served an old version.
    pub(crate) fn snapshot(&self) -> Value {
        let observations = self.lock();
        let now = since_epoch();
        let latencies: Vec<u128> =
            observations.changes.iter().map(|change| change.latency(now).as_millis()).collect();

        json!({
            "reads": observations.reads,
            "hits": observations.hits,
            "latencies_ms": latencies,
            "stale_ms": observations.longest_staleness.as_millis(),
        })
    }
}

fn changing_items() -> impl Iterator<Item = CatalogueItem> {
    (FIRST_CHANGING_ID..FIRST_CHANGING_ID + WATCHED_ITEM_COUNT)
        .map(|id| CatalogueItem { kind: ItemKind::Relationship, id })
}

/// Invalidates each item that this client owns whenever it gets a new version. Never returns.
pub(crate) async fn invalidate_owned_items(cache: Arc<Cache>, share: WorkShare) {
    // Other clients may have started earlier and cached versions that are outdated by now. Starting
    // from version 0 invalidates every item once.
    let mut owned_items: Vec<WatchedItem> = changing_items()
        .filter(|item| item.id % share.client_count == share.client_index)
        .map(|item| WatchedItem { item, known_version: 0 })
        .collect();

    let mut tick = interval(CHANGE_CHECK_INTERVAL);
    loop {
        tick.tick().await;
        for owned in &mut owned_items {
            let version = owned.item.version(since_epoch());
            if version != owned.known_version {
                owned.known_version = version;
                cache.invalidate(owned.item);
            }
        }
    }
}

/// Keeps reading all changing items through the cache, and records the answers. Never returns.
pub(crate) async fn read_changing_items(cache: Arc<Cache>, watch: Arc<ChangeWatch>) {
    let mut watched_items: Vec<WatchedItem> = changing_items()
        .map(|item| WatchedItem { item, known_version: item.version(since_epoch()) })
        .collect();

    let mut tick = ticker(READ_INTERVAL);
    loop {
        tick.tick().await;
        for watched in &mut watched_items {
            let item = watched.item;
            let requested_at = since_epoch();
            let answer = cache.get(item).await;
            let answered_at = since_epoch();

            // Record each change since the previous read of this item.
            let mut observations = watch.lock();
            let current_version = item.version(answered_at);
            for version in watched.known_version + 1..=current_version {
                observations.changes.push(VersionChange { item, version, seen_after: None });
            }
            watched.known_version = current_version;

            // A text without a version gets version 0, and so counts as outdated.
            let version = parse_version(&answer.text).unwrap_or_default();
            observations.record_read(item, version, answer.from_cache, requested_at, answered_at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_answer_after_a_new_one_counts() {
        let thing = CatalogueItem { kind: ItemKind::Relationship, id: FIRST_CHANGING_ID };
        let change = VersionChange { item: thing, version: 5, seen_after: None };
        let mut seen =
            ChangeObservations { changes: vec![change], ..ChangeObservations::default() };
        let after = |milliseconds| thing.version_start(5) + Duration::from_millis(milliseconds);
        let mut latency = |version, milliseconds| {
            seen.record_read(thing, version, true, after(milliseconds), after(milliseconds));
            seen.changes[0].seen_after.map(|latency| latency.as_millis())
        };
        assert_eq!((latency(4, 10), latency(5, 20), latency(6, 30)), (None, Some(20), Some(20)));
        assert_eq!((latency(4, 40), latency(5, 50)), (None, Some(50)));
        assert_eq!(seen.longest_staleness, Duration::from_millis(40));
    }

    #[test]
    fn a_slow_answer_does_not_make_the_cache_stale() {
        let thing = CatalogueItem { kind: ItemKind::Relationship, id: FIRST_CHANGING_ID };
        let mut seen = ChangeObservations {
            changes: vec![VersionChange { item: thing, version: 5, seen_after: None }],
            ..ChangeObservations::default()
        };
        let after = |seconds| thing.version_start(5) + Duration::from_secs(seconds);
        seen.record_read(thing, 4, true, after(1), after(6));
        seen.record_read(thing, 4, false, after(6), after(7));
        assert_eq!(seen.longest_staleness, Duration::from_secs(1));
    }
}
