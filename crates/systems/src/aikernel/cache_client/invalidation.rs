//! Deletes the cached text of changed items from Redis. This is a part of the example application
//! of the built-in system `aikernel`, whose pods are the clients of one shared cache.
//!
//! A single deletion can be undone by a race with another client or by a failover. So each deletion
//! is repeated until neither can happen any more.

use super::master::MasterConnection;
use redis_conformance_plan::example_server::ticker;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio::sync::Notify;

/// How often a deletion is repeated.
const REPEAT_INTERVAL: Duration = Duration::from_millis(250);
/// A deletion is final if Redis acknowledges it at least this long after the change.
///
/// An earlier deletion can be undone in two ways. Another client may have loaded the old text just
/// before the change and cache it just after. Or the master may fail before its replicas have
/// received the deletion.
const FINAL_AFTER: Duration = Duration::from_secs(1);
/// How long a client avoids the cache after it has connected. Other clients may still have to
/// delete items that changed while there was no master.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// The queue of keys that must be deleted from Redis.
#[derive(Debug)]
pub(crate) struct Invalidations {
    /// If false, nothing is deleted, and other clients read the old text until it expires.
    is_enabled: bool,
    /// The key of each changed item, with the time of the change.
    pending: Mutex<BTreeMap<String, Instant>>,
    key_added: Notify,
}

impl Invalidations {
    pub(crate) fn new(is_enabled: bool) -> Self {
        Self { is_enabled, pending: Mutex::default(), key_added: Notify::new() }
    }

    /// Whether a client whose connection has this age can trust the cache.
    pub(crate) fn are_settled(&self, connection_age: Duration) -> bool {
        !self.is_enabled || connection_age >= SETTLE_TIME
    }

    /// Queues the key of an item that has just changed.
    pub(crate) fn add(&self, key: String) {
        if self.is_enabled {
            self.lock_pending().insert(key, Instant::now());
            self.key_added.notify_one();
        }
    }

    /// Deletes each queued key at once, and then repeatedly until the deletion is final. Never
    /// returns.
    pub(crate) async fn delete_queued_keys(&self, master: &MasterConnection) {
        let mut tick = ticker(REPEAT_INTERVAL);
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                () = self.key_added.notified() => {}
            }
            let batch = self.lock_pending().clone();
            if batch.is_empty() {
                continue;
            }

            let sent_at = Instant::now();
            let mut command = redis::cmd("UNLINK");
            command.arg(batch.keys().collect::<Vec<_>>());
            // Without a master, all keys stay in the queue.
            if master.query::<u64>(&command).await.is_ok() {
                self.remove_final(&batch, sent_at);
            }
        }
    }

    /// Removes each of the `deleted` keys from the queue if its deletion at `sent_at` was final.
    fn remove_final(&self, deleted: &BTreeMap<String, Instant>, sent_at: Instant) {
        let mut pending = self.lock_pending();
        for (key, changed_at) in deleted {
            let is_final = sent_at.duration_since(*changed_at) >= FINAL_AFTER;
            let has_not_changed_again = pending.get(key) == Some(changed_at);
            if is_final && has_not_changed_again {
                pending.remove(key);
            }
        }
    }

    fn lock_pending(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
