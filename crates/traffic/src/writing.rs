//! Tracks a running *workload*, a series of test writes to Redis: its progress while it runs, and
//! its *ledger* when it ends.
//!
//! The agent does the writing and reports each write in a record. A background task, the
//! *collector*, adds these reports to the ledger.

use super::{
    Client, Ledger, Planned, TrafficError, Workload, Write,
    agent::wire::{Fate, RecordBody, Written},
    link::{Records, lock},
};
use redis_conformance_base::wait::at_most;
use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, timeout_at},
};

/// The extra time that a busy machine may need to stop the writers.
const STOP_GRACE: Duration = Duration::from_secs(15);
/// The timeout for a workload with a count, which may have to wait through a whole outage.
const FINISH_TIMEOUT: Duration = Duration::from_secs(600);

/// The number of writes so far, by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Acknowledged writes.
    pub acknowledged: u64,
    /// Refused writes.
    pub refused: u64,
    /// Writes that may or may not have been applied.
    pub unknown: u64,
    /// Whether the workload has ended.
    pub ended: bool,
}

impl Progress {
    pub(super) fn count(&mut self, fate: &Fate) {
        match fate {
            Fate::Acknowledged => self.acknowledged += 1,
            Fate::Refused { .. } => self.refused += 1,
            Fate::Unknown { .. } => self.unknown += 1,
        }
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} acknowledged, {} refused, {} unknown",
            self.acknowledged, self.refused, self.unknown
        )?;
        if self.ended { f.write_str(", ended") } else { Ok(()) }
    }
}

/// A workload that runs in the background. If this is dropped, the writers go on until the agent
/// exits.
pub struct Writing {
    client: Client,
    /// The id of the request that started the workload in the agent.
    request_id: u64,
    /// How long the writers may take to finish their last writes after they are asked to stop.
    stop_timeout: Duration,
    /// Whether the workload ends by itself, after a fixed number of writes.
    has_count: bool,
    ledger: Arc<Mutex<Ledger>>,
    progress: watch::Receiver<Progress>,
    collector: JoinHandle<Result<(), TrafficError>>,
}

impl fmt::Debug for Writing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Writing({})", *self.progress.borrow())
    }
}

impl Writing {
    /// Starts to collect the records of a workload that the agent has been asked to run. `seed` is
    /// a number that identifies the workload in each of its writes.
    pub(super) fn start(client: Client, records: Records, workload: Workload, seed: u64) -> Self {
        let request_id = records.id;
        let stop_timeout = workload.limits.total_timeout() * 2 + STOP_GRACE;
        let has_count = workload.count.is_some();
        let clock_zero_unix_ns = client.link.clock_zero_unix_ns;

        let planned = Planned { seed, workload, complete: false };
        let ledger = Arc::new(Mutex::new(Ledger { writes: Vec::new(), workloads: vec![planned] }));
        let (sender, progress) = watch::channel(Progress::default());
        let collector = tokio::spawn(collect_writes(
            records,
            clock_zero_unix_ns,
            seed,
            Arc::clone(&ledger),
            sender,
        ));

        Self { client, request_id, stop_timeout, has_count, ledger, progress, collector }
    }

    /// Returns a receiver that is updated after every write.
    #[must_use]
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.clone()
    }

    /// Returns a ledger of the writes that have finished so far.
    #[must_use]
    pub fn so_far(&self) -> Ledger {
        lock(&self.ledger).clone()
    }

    /// Returns the write that finished last, or `None` if none has finished.
    #[must_use]
    pub fn last(&self) -> Option<Write> {
        lock(&self.ledger).writes.last().cloned()
    }

    /// Waits until a total of `wanted` writes have been acknowledged.
    ///
    /// # Errors
    /// [`TrafficError::TooFew`] with the latest progress.
    pub async fn acknowledged(&self, wanted: u64, limit: Duration) -> Result<(), TrafficError> {
        let mut progress = self.progress.clone();
        let enough_or_ended =
            progress.wait_for(|progress| progress.acknowledged >= wanted || progress.ended);
        let description = format!("{wanted} acknowledged writes");
        let has_enough = match at_most(limit, &description, enough_or_ended).await {
            Some(Ok(latest)) => latest.acknowledged >= wanted,
            Some(Err(_)) | None => false,
        };
        if has_enough {
            return Ok(());
        }

        let latest_progress = self.progress.borrow().to_string();
        Err(TrafficError::TooFew { wanted, waited: limit, seen: latest_progress })
    }

    /// Waits until every writer has finished another write, and the last write of each was
    /// acknowledged. Returns `false` if that does not happen within `limit`.
    ///
    /// If the workload has ended, it is enough that the last write of each writer was acknowledged.
    pub async fn settled(&self, limit: Duration) -> bool {
        let mut progress = self.progress.clone();
        let writes_before_wait = lock(&self.ledger).writes.len();
        let until_settled = async {
            while !lock(&self.ledger).is_settled_since(writes_before_wait) {
                let has_ended = progress.borrow_and_update().ended;
                // This waits for the next write, and fails if the collector is gone.
                if has_ended || progress.changed().await.is_err() {
                    // No new write will come, so the writes from before the wait count too.
                    return lock(&self.ledger).is_settled_since(0);
                }
            }
            true
        };
        at_most(limit, "writes to come through again", until_settled).await.unwrap_or(false)
    }

    /// Stops the writers and waits for the results of their last writes. If the agent died, the
    /// ledger has the writes reported until then and is marked incomplete.
    ///
    /// # Errors
    /// The agent does not answer.
    pub async fn stop(mut self) -> Result<Ledger, TrafficError> {
        match self.client.stop_request(self.request_id).await {
            // The writes that the agent reported before it died are still worth comparing.
            Ok(()) | Err(TrafficError::Ended { .. }) => {}
            Err(error) => return Err(error),
        }

        let limit = self.stop_timeout;
        self.wait_for_ledger(limit).await
    }

    /// Waits until the workload has sent its full count of writes.
    ///
    /// # Errors
    /// The workload has no count, the agent died, or the workload takes more than ten minutes.
    pub async fn finished(mut self) -> Result<Ledger, TrafficError> {
        if !self.has_count {
            return Err(TrafficError::Endless);
        }
        self.wait_for_ledger(FINISH_TIMEOUT).await
    }

    /// Waits until the collector has seen the last record, and returns the ledger.
    async fn wait_for_ledger(&mut self, limit: Duration) -> Result<Ledger, TrafficError> {
        let Ok(join_result) = timeout_at(Instant::now() + limit, &mut self.collector).await else {
            return Err(TrafficError::Silent { doing: "ending the writers".into(), waited: limit });
        };
        let collector_result = join_result.map_err(|error| TrafficError::Ended {
            doing: "writing".into(),
            how: error.to_string(),
        })?;

        // If the agent died, the ledger is returned all the same. It is marked as incomplete.
        match collector_result {
            Ok(()) | Err(TrafficError::Ended { .. }) => Ok(self.so_far()),
            Err(error) => Err(error),
        }
    }
}

impl Drop for Writing {
    fn drop(&mut self) {
        self.collector.abort();
    }
}

/// Adds each write that the agent reports to the ledger, until the workload ends.
async fn collect_writes(
    mut records: Records,
    clock_zero_unix_ns: u64,
    seed: u64,
    ledger: Arc<Mutex<Ledger>>,
    progress: watch::Sender<Progress>,
) -> Result<(), TrafficError> {
    // A run id identifies the Redis process behind a connection. Not every server reports one.
    let mut run_ids_by_connection: HashMap<u64, Option<Arc<str>>> = HashMap::new();
    let result = loop {
        match records.next().await {
            Ok(RecordBody::Connected { connection, run_id, .. }) => {
                run_ids_by_connection.insert(connection, run_id.map(Arc::from));
            }
            Ok(RecordBody::Written(written)) => {
                let run_id = match written.connection {
                    Some(connection) => run_ids_by_connection.get(&connection).cloned().flatten(),
                    None => None,
                };
                progress.send_modify(|progress| progress.count(&written.fate));
                lock(&ledger).writes.push(ledger_entry(written, clock_zero_unix_ns, seed, run_id));
            }
            Ok(RecordBody::Done) => {
                for planned in &mut lock(&ledger).workloads {
                    planned.complete = true;
                }
                break Ok(());
            }
            Ok(other) => break Err(records.unexpected(&other)),
            Err(error) => break Err(error),
        }
    };

    progress.send_modify(|progress| progress.ended = true);
    result
}

/// Converts the agent's report of a write. `clock_zero_unix_ns` is the wall-clock time at which the
/// agent's monotonic clock was zero.
fn ledger_entry(
    written: Written,
    clock_zero_unix_ns: u64,
    seed: u64,
    run_id: Option<Arc<str>>,
) -> Write {
    let Written { write: number, writer, db, key, kind, fate, sent_ns, answered_ns, .. } = written;
    Write {
        seed,
        number,
        writer,
        db,
        key,
        kind,
        fate,
        sent_unix_ns: clock_zero_unix_ns + sent_ns,
        answered_unix_ns: clock_zero_unix_ns + answered_ns,
        run_id,
    }
}
