//! The connection to one *agent*, over the agent's standard input and output.
//!
//! This process sends *requests*, and the agent answers each with a series of *records*, the last
//! of which is `done`. Both are JSON, one per line. Several requests may run at once, so a
//! background task reads all records and passes each one to the request whose id it carries.

use super::{
    TrafficError,
    agent::wire::{AgentRecord, AgentRequest, Op, PROTOCOL_VERSION, RecordBody},
};
use redis_conformance_base::wait::at_most;
use redis_conformance_target::Attached;
use std::{
    collections::HashMap,
    pin::Pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader},
    sync::mpsc,
    task::JoinHandle,
    time::timeout,
};

/// How long the agent may take to start, or to accept a request. It usually needs milliseconds, but
/// seconds on a busy machine.
pub(super) const AGENT_TIMEOUT: Duration = Duration::from_secs(20);
/// The id of the record with which the agent greets. The ids of requests follow it.
const GREETING_ID: u64 = 0;
const READ_BUFFER_BYTES: usize = 64 * 1024;
/// The number of bytes that an error message quotes from a line that is not a record.
const MAX_QUOTED_BYTES: usize = 120;

type AgentOutput = BufReader<Pin<Box<dyn AsyncRead + Send>>>;

/// The connection to an attached agent. The agent ends when this is dropped.
pub(super) struct AgentLink {
    stdin: tokio::sync::Mutex<Pin<Box<dyn AsyncWrite + Send>>>,
    routes: Arc<Mutex<Routes>>,
    next_id: AtomicU64,
    /// The background task that passes each record to its request.
    reader: JoinHandle<()>,
    /// The wall-clock time at which the agent's monotonic clock was zero. Adding it to a time in a
    /// record gives nanoseconds since the epoch.
    pub(super) clock_zero_unix_ns: u64,
}

/// Tells the reader task where to send each record.
#[derive(Debug, Default)]
struct Routes {
    /// The channel of each running request, by its id.
    channels: HashMap<u64, mpsc::UnboundedSender<RecordBody>>,
    /// How the agent's output ended. `None` while the agent runs.
    end_reason: Option<String>,
}

/// Receives the records with which the agent answers one request.
#[derive(Debug)]
pub(super) struct Records {
    /// The id of the request.
    pub(super) id: u64,
    /// Describes the request in error messages.
    description: String,
    receiver: mpsc::UnboundedReceiver<RecordBody>,
    routes: Arc<Mutex<Routes>>,
}

impl AgentLink {
    /// Starts to read the output of the agent process that `attached` leads to, and waits for the
    /// agent's greeting.
    pub(super) async fn open(attached: Attached) -> Result<Self, TrafficError> {
        let routes = Arc::new(Mutex::new(Routes::default()));
        let (sender, receiver) = mpsc::unbounded_channel();
        lock(&routes).channels.insert(GREETING_ID, sender);
        let output = BufReader::with_capacity(READ_BUFFER_BYTES, attached.stdout);
        let reader = tokio::spawn(route_records(output, Arc::clone(&routes)));

        let mut greeting = Records {
            id: GREETING_ID,
            description: "attaching to the client pod".into(),
            receiver,
            routes: Arc::clone(&routes),
        };
        // The link is created before the greeting has given its clock, so that an early return
        // drops it and thereby stops the reader task.
        let mut link = Self {
            stdin: tokio::sync::Mutex::new(attached.stdin),
            routes,
            next_id: AtomicU64::new(GREETING_ID + 1),
            reader,
            clock_zero_unix_ns: 0,
        };

        match greeting.next_within(AGENT_TIMEOUT).await? {
            RecordBody::Hello { protocol: PROTOCOL_VERSION, wall_unix_ns } => {
                link.clock_zero_unix_ns = wall_unix_ns;
            }
            RecordBody::Hello { protocol, .. } => {
                return Err(TrafficError::Version { ours: PROTOCOL_VERSION, theirs: protocol });
            }
            other => return Err(greeting.unexpected(&other)),
        }
        Ok(link)
    }

    /// Whether the agent's output has ended, so that no more requests can be made.
    pub(super) fn has_ended(&self) -> bool {
        lock(&self.routes).end_reason.is_some()
    }

    /// Returns the receiver of the records that answer no request. They have the greeting's id.
    pub(super) fn notices(&self) -> Records {
        let (sender, receiver) = mpsc::unbounded_channel();
        lock(&self.routes).channels.insert(GREETING_ID, sender);
        let description = "listening to the client pod".into();
        Records { id: GREETING_ID, description, receiver, routes: Arc::clone(&self.routes) }
    }

    /// Asks the agent to run an operation, and returns the receiver of its records. `description`
    /// names the request in error messages, as in "observing".
    pub(super) async fn request(
        &self,
        description: impl Into<String>,
        operation: Op,
    ) -> Result<Records, TrafficError> {
        let description = description.into();
        // Builds the error that says that the agent has ended, and how.
        let ended_error = |how: String| TrafficError::Ended { doing: description.clone(), how };

        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = mpsc::unbounded_channel();
        {
            let mut routes = lock(&self.routes);
            if let Some(end_reason) = &routes.end_reason {
                return Err(ended_error(end_reason.clone()));
            }
            routes.channels.insert(id, sender);
        }

        let mut line = serde_json::to_vec(&AgentRequest { id, op: operation })
            .map_err(|error| ended_error(error.to_string()))?;
        line.push(b'\n');

        let mut stdin = self.stdin.lock().await;
        let write_line = async {
            stdin.write_all(&line).await?;
            stdin.flush().await
        };
        let Ok(write_result) = timeout(AGENT_TIMEOUT, write_line).await else {
            return Err(TrafficError::Silent { doing: description, waited: AGENT_TIMEOUT });
        };
        write_result.map_err(|error| ended_error(format!("it takes no requests: {error}")))?;

        Ok(Records { id, description, receiver, routes: Arc::clone(&self.routes) })
    }
}

impl Drop for AgentLink {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

impl Records {
    /// Waits for the next record, without a time limit. Fails if the request has failed, or if the
    /// agent has ended before its `done` record.
    pub(super) async fn next(&mut self) -> Result<RecordBody, TrafficError> {
        match self.receiver.recv().await {
            Some(RecordBody::Failed { reason }) => {
                Err(TrafficError::Agent { doing: self.description.clone(), reason })
            }
            Some(record) => Ok(record),
            None => {
                let end_reason = lock(&self.routes)
                    .end_reason
                    .clone()
                    .unwrap_or_else(|| "its stream was cut".into());
                Err(TrafficError::Ended { doing: self.description.clone(), how: end_reason })
            }
        }
    }

    /// Waits for the next record, and fails if it does not come within the limit.
    pub(super) async fn next_within(
        &mut self,
        limit: Duration,
    ) -> Result<RecordBody, TrafficError> {
        let awaited = format!("the answer to {}", self.description);
        match at_most(limit, &awaited, self.next()).await {
            Some(result) => result,
            None => Err(TrafficError::Silent { doing: self.description.clone(), waited: limit }),
        }
    }

    /// Returns the record of a request that has exactly one, once its `done` record has followed.
    pub(super) async fn only_record_within(
        mut self,
        limit: Duration,
    ) -> Result<RecordBody, TrafficError> {
        let record = self.next_within(limit).await?;
        self.await_done(limit).await?;
        Ok(record)
    }

    /// Waits for the `done` record, and fails if any other record comes first.
    pub(super) async fn await_done(&mut self, limit: Duration) -> Result<(), TrafficError> {
        match self.next_within(limit).await? {
            RecordBody::Done => Ok(()),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Returns the error for a record that does not belong to this kind of request.
    pub(super) fn unexpected(&self, record: &RecordBody) -> TrafficError {
        unexpected_record(&self.description, record)
    }
}

impl Drop for Records {
    fn drop(&mut self) {
        lock(&self.routes).channels.remove(&self.id);
    }
}

pub(super) fn unexpected_record(description: &str, record: &RecordBody) -> TrafficError {
    TrafficError::Agent {
        doing: description.into(),
        reason: format!("the agent sent {record:?}, which does not belong here"),
    }
}

/// Passes each record of the agent to its request. When the output ends, closes all requests.
async fn route_records(mut output: AgentOutput, routes: Arc<Mutex<Routes>>) {
    let mut line = Vec::new();
    let end_reason = loop {
        let AgentRecord { id, what: body } = match read_record(&mut output, &mut line).await {
            Ok(record) => record,
            Err(reason) => break reason,
        };

        let mut routes = lock(&routes);
        let is_last = matches!(body, RecordBody::Done);
        // A record is dropped if its request is no longer awaited.
        if let Some(sender) = routes.channels.get(&id) {
            let _ = sender.send(body);
        }
        if is_last {
            routes.channels.remove(&id);
        }
    };

    let mut routes = lock(&routes);
    routes.end_reason = Some(end_reason);
    // Dropping the senders wakes every request that still waits. Each then reports `end_reason`.
    routes.channels.clear();
}

/// Reads the next record, with `line` as the buffer. The error says how the agent's output ended.
async fn read_record(output: &mut AgentOutput, line: &mut Vec<u8>) -> Result<AgentRecord, String> {
    line.clear();
    let length = output
        .read_until(b'\n', line)
        .await
        .map_err(|error| format!("its output cannot be read: {error}"))?;
    if length == 0 {
        return Err("its output ended".to_owned());
    }
    if line.last() != Some(&b'\n') {
        return Err("its output was cut within a line".to_owned());
    }

    match serde_json::from_slice(line) {
        Ok(record) => Ok(record),
        Err(error) => {
            let excerpt = String::from_utf8_lossy(&line[..length.min(MAX_QUOTED_BYTES)]);
            Err(format!("it sent something that is no record: {error}: {excerpt:?}"))
        }
    }
}

/// Locks the mutex even if it is poisoned: a task that panicked has left the data consistent.
pub(super) fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
