//! Takes out of the cache what has changed, and goes on until that is sure to last.

use super::master::Master;
use crate::plan::example_server::every;
use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::sync::Notify;

/// How often a deletion is repeated.
const EVERY: Duration = Duration::from_millis(250);
/// A deletion counts when Redis acknowledges it so long after the change. What may undo an earlier
/// one is over by then: a client that had read the old text just before and put it into the cache
/// just after, and a master that was lost before its replicas heard of it.
const LASTS: Duration = Duration::from_secs(1);
/// So long after it was connected a client does without the cache: others may still have to take
/// out what changed while there was no master.
const SETTLED: Duration = Duration::from_secs(2);

/// Keys of what has changed, with the time of the change.
#[derive(Debug)]
pub(crate) struct Invalidations {
    /// Whether the client takes out what has changed. Otherwise others have the old text until its
    /// lifetime is over.
    lasting: bool,
    pending: Mutex<BTreeMap<String, Instant>>,
    new: Notify,
}

impl Invalidations {
    /// Nothing has changed yet.
    pub(crate) fn new(lasting: bool) -> Self {
        Self { lasting, pending: Mutex::default(), new: Notify::new() }
    }

    /// Whether a client that has been connected for so long may believe what it reads.
    pub(crate) fn are_settled(&self, connected: Duration) -> bool {
        !self.lasting || connected >= SETTLED
    }

    /// What lies under the key has changed.
    pub(crate) fn add(&self, key: String) {
        if self.lasting {
            self.pending.lock().unwrap_or_else(PoisonError::into_inner).insert(key, Instant::now());
            self.new.notify_one();
        }
    }

    /// Deletes whatever has changed, at once and again.
    pub(crate) async fn deliver(&self, master: &Master) {
        let mut tick = every(EVERY);
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                () = self.new.notified() => {}
            }
            let pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner).clone();
            if pending.is_empty() {
                continue;
            }
            let asked = Instant::now();
            let mut delete = redis::cmd("UNLINK");
            delete.arg(pending.keys().collect::<Vec<_>>());
            // Without a master it stays pending, and so does what has changed again meanwhile.
            if master.ask::<u64>(&delete).await.is_ok() {
                let is_done = |key: &String, changed: &Instant| {
                    pending.get(key) == Some(changed) && asked.duration_since(*changed) >= LASTS
                };
                self.pending
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .retain(|key, changed| !is_done(key, changed));
            }
        }
    }
}
