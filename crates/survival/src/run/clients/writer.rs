//! Tracks the client that writes to one shard, and the earlier clients that it has replaced.
//!
//! A [`Writing`] is the handle of a running client. When a client stops, it returns a [`Ledger`],
//! which lists each of its writes with the outcome.

use crate::{Result, SurvivalError};
use futures::future::join_all;
use redis_conformance_traffic::{Endpoint, Ledger, Limits, TrafficError, Write, Writing};
use tokio::task::JoinHandle;

/// The clients of one shard. A client without a stable address to connect to is replaced when pods
/// get new addresses.
#[derive(Default)]
pub(super) struct ShardWriter {
    /// The running client and the endpoint that it writes to.
    pub(super) current: Option<(Endpoint, Writing)>,
    /// The tasks that stop the earlier clients and return their ledgers.
    pub(super) stopping_clients: Vec<JoinHandle<std::result::Result<Ledger, TrafficError>>>,
    /// The time in milliseconds at which a poll last saw a new write, and that write.
    pub(super) last_seen_write: Option<(u64, Write)>,
}

impl ShardWriter {
    /// Whether a client is running and its latest write, if any, was acknowledged.
    pub(super) fn is_writing(&self) -> bool {
        self.current.is_some()
            && self.last_seen_write.as_ref().is_none_or(|(_, write)| write.is_acknowledged())
    }

    /// Makes `next` the current client, and stops the previous client in the background.
    pub(super) fn replace(&mut self, next: Option<(Endpoint, Writing)>) {
        if let Some((_, previous)) = std::mem::replace(&mut self.current, next) {
            self.stopping_clients.push(tokio::spawn(previous.stop()));
        }
    }

    /// Stops all clients, and returns their writes in the order in which they were sent.
    pub(super) async fn stop(mut self) -> Result<Ledger> {
        // The current client keeps writing until all connections to the old pod have failed,
        // because an outage only ends with a write after its last failure.
        let mut results = join_all(std::mem::take(&mut self.stopping_clients)).await;
        if self.is_writing()
            && let Some((_, writing)) = &self.current
        {
            // Waits until a write has been acknowledged since the last failure.
            writing.settled(Limits::default().total_timeout()).await;
        }
        self.replace(None);
        results.extend(join_all(self.stopping_clients).await);

        let mut merged = Ledger::default();
        for result in results {
            let stop_result = result.map_err(|error| {
                SurvivalError::Undecided(format!("a client did not stop: {error}"))
            })?;
            let mut ledger = stop_result?;
            if ledger.workloads.iter().any(|workload| !workload.complete) {
                return Err(SurvivalError::Undecided(
                    "the client pod ended during the event".into(),
                ));
            }

            // A later comparison with Redis expects an acknowledged write of each workload (the
            // plan of what a client writes), so a client without one must not list its workload.
            if ledger.acknowledged() == 0 {
                ledger.workloads.clear();
            }
            merged.extend(ledger);
        }
        merged.writes.sort_by_key(|write| write.sent_unix_ns);
        Ok(merged)
    }
}
