//! The client of one shard, and those that it has replaced.

use crate::survival::{
    Error, Result,
    traffic::{Endpoint, Ledger, Limits, TrafficError, Write, Writing},
};
use futures::future::join_all;
use tokio::task::JoinHandle;

/// A client without a stable address to connect to is replaced when pods get new ones.
#[derive(Default)]
pub(super) struct Writer {
    pub(super) current: Option<(Endpoint, Writing)>,
    pub(super) replaced: Vec<JoinHandle<std::result::Result<Ledger, TrafficError>>>,
    /// When a poll last saw a new write, and that write.
    pub(super) seen: Option<(u64, Write)>,
}

impl Writer {
    /// Whether it has started and its latest write, if any, was acknowledged.
    pub(super) fn is_writing(&self) -> bool {
        self.current.is_some()
            && self.seen.as_ref().is_none_or(|(_, write)| write.is_acknowledged())
    }

    pub(super) fn replace(&mut self, next: Option<(Endpoint, Writing)>) {
        self.replaced.extend(
            std::mem::replace(&mut self.current, next).map(|(_, old)| tokio::spawn(old.stop())),
        );
    }

    /// Keeps writing until all connections to the old pod have failed: an outage ends with a write
    /// after its last failure.
    pub(super) async fn stop(mut self) -> Result<Ledger> {
        let mut stopped = join_all(std::mem::take(&mut self.replaced)).await;
        if let Some((_, writing)) = self.current.as_ref().filter(|_| self.is_writing()) {
            writing.settled(Limits::default().exchange()).await;
        }
        self.replace(None);
        stopped.extend(join_all(self.replaced).await);
        let mut all = Ledger::default();
        for stopped in stopped {
            let mut ledger = stopped
                .map_err(|error| Error::Undecided(format!("a client did not stop: {error}")))??;
            if ledger.workloads.iter().any(|workload| !workload.complete) {
                return Err(Error::Undecided("the client pod ended during the event".into()));
            }
            // A comparison expects an acknowledged write of each workload.
            if ledger.acknowledged() == 0 {
                ledger.workloads.clear();
            }
            all.extend(ledger);
        }
        all.writes.sort_by_key(|write| write.sent_unix_ns);
        Ok(all)
    }
}
