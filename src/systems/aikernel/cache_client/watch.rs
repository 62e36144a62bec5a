//! How soon each client sees what has changed: some things change all the time, each by the hand of
//! one client, and all clients read them.

use super::{
    cache::Cache,
    catalogue::{CHANGING, Kind, Thing, since_epoch, version_of},
    workload::Part,
};
use crate::plan::example_server::every;
use serde_json::{Value, json};
use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::time::interval;

/// How many things change.
const THINGS: u64 = 20;
/// How often each is read. What is measured can be too long by as much.
const READ: Duration = Duration::from_millis(20);
/// How soon the client that changes a thing knows that it has.
const NOTICED: Duration = Duration::from_millis(2);

/// What this client has seen so far.
#[derive(Debug, Default)]
pub(crate) struct Watch(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    reads: u64,
    hits: u64,
    changes: Vec<Change>,
    /// The longest time from a change to a request that the cache answered with an older version.
    stale: Duration,
}

/// One thing became another version.
#[derive(Clone, Copy, Debug)]
struct Change {
    thing: Thing,
    version: u128,
    /// From the change to the first answer after which no older one came; `None` as long as there
    /// is none.
    seen: Option<Duration>,
}

impl Seen {
    /// Records an answer that came `now`.
    fn read(&mut self, thing: Thing, version: u128, hit: bool, asked: Duration, now: Duration) {
        self.reads += 1;
        self.hits += u64::from(hit);
        for change in self.changes.iter_mut().filter(|change| change.thing == thing) {
            let changed = thing.began(change.version);
            let is_old = version < change.version;
            change.seen =
                if is_old { None } else { change.seen.or(Some(now.saturating_sub(changed))) };
            if is_old && hit {
                self.stale = self.stale.max(asked.saturating_sub(changed));
            }
        }
    }
}

impl Watch {
    fn seen(&self) -> std::sync::MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What was seen until now: how often this client read one of the things, how often the cache
    /// answered, and how long it took from each change until it was seen; until now for one that
    /// was not. `stale_ms` is how long the cache kept an old version.
    pub(crate) fn snapshot(&self) -> Value {
        let (seen, now) = (self.seen(), since_epoch());
        let latency = |change: &Change| {
            change.seen.unwrap_or_else(|| now.saturating_sub(change.thing.began(change.version)))
        };
        let latencies: Vec<u128> =
            seen.changes.iter().map(|change| latency(change).as_millis()).collect();
        json!({ "reads": seen.reads, "hits": seen.hits, "latencies_ms": latencies, "stale_ms": seen.stale.as_millis() })
    }
}

fn things() -> impl Iterator<Item = Thing> {
    (CHANGING..CHANGING + THINGS).map(|id| Thing { kind: Kind::Relationship, id })
}

/// Notifies the cache of each change that this client makes.
pub(crate) async fn change(cache: Arc<Cache>, part: Part) {
    // Others may have begun before, and of what has changed since they know nothing: so none of the
    // versions is known.
    let mut own: Vec<(Thing, u128)> = things()
        .map(|thing| (thing, 0))
        .filter(|(thing, _)| thing.id % part.of == part.number)
        .collect();
    let mut tick = interval(NOTICED);
    loop {
        tick.tick().await;
        for (thing, known) in &mut own {
            let version = thing.version(since_epoch());
            if version != *known {
                *known = version;
                cache.changed(*thing);
            }
        }
    }
}

/// Reads all things repeatedly.
pub(crate) async fn read(cache: Arc<Cache>, watch: Arc<Watch>) {
    let mut all: Vec<(Thing, u128)> =
        things().map(|thing| (thing, thing.version(since_epoch()))).collect();
    let mut tick = every(READ);
    loop {
        tick.tick().await;
        for (thing, known) in &mut all {
            let asked = since_epoch();
            let answer = cache.get(*thing).await;
            let now = since_epoch();
            let mut seen = watch.seen();
            let newer = *known + 1..=thing.version(now);
            seen.changes.extend(newer.map(|version| Change { thing: *thing, version, seen: None }));
            *known = thing.version(now);
            // A text without a version is nothing new.
            seen.read(
                *thing,
                version_of(&answer.text).unwrap_or_default(),
                answer.from_cache,
                asked,
                now,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_answer_after_a_new_one_counts() {
        let thing = Thing { kind: Kind::Relationship, id: CHANGING };
        let change = Change { thing, version: 5, seen: None };
        let mut seen = Seen { changes: vec![change], ..Seen::default() };
        let after = |milliseconds| thing.began(5) + Duration::from_millis(milliseconds);
        let mut latency = |version, milliseconds| {
            seen.read(thing, version, true, after(milliseconds), after(milliseconds));
            seen.changes[0].seen.map(|latency| latency.as_millis())
        };
        assert_eq!((latency(4, 10), latency(5, 20), latency(6, 30)), (None, Some(20), Some(20)));
        assert_eq!((latency(4, 40), latency(5, 50)), (None, Some(50)));
        assert_eq!(seen.stale, Duration::from_millis(40));
    }

    #[test]
    fn a_slow_answer_does_not_make_the_cache_stale() {
        let thing = Thing { kind: Kind::Relationship, id: CHANGING };
        let mut seen =
            Seen { changes: vec![Change { thing, version: 5, seen: None }], ..Seen::default() };
        let after = |seconds| thing.began(5) + Duration::from_secs(seconds);
        seen.read(thing, 4, true, after(1), after(6));
        seen.read(thing, 4, false, after(6), after(7));
        assert_eq!(seen.stale, Duration::from_secs(1));
    }
}
