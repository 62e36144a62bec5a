//! Writes the agent's records to standard output, in order, from a dedicated thread.
//!
//! The output is buffered, and flushed whenever no further record is waiting.

use super::wire::{AgentRecord, RecordBody};
use std::{
    io::{self, BufWriter, Write},
    thread::JoinHandle,
};
use tokio::sync::mpsc;

/// The maximum number of records that wait for a driver that is not reading. Beyond that, senders
/// wait too, so that memory stays bounded.
const BACKLOG: usize = 65_536;
const BUFFER_BYTES: usize = 64 * 1024;

/// The driver has closed its end of the output.
pub(super) struct OutputClosed;

/// Sends the records of one request, each with that request's id.
#[derive(Clone)]
pub(super) struct RecordSink {
    /// The id of the request, or 0 for records that answer no request.
    id: u64,
    records: mpsc::Sender<AgentRecord>,
}

/// Starts the output thread, which ends when every sink is dropped or at the first error. The
/// returned sink is for records that answer no request.
pub(super) fn start() -> (RecordSink, JoinHandle<io::Result<()>>) {
    let (records, queue) = mpsc::channel(BACKLOG);
    let thread = std::thread::spawn(move || print_records(queue));
    (RecordSink { id: 0, records }, thread)
}

fn print_records(mut queue: mpsc::Receiver<AgentRecord>) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, io::stdout().lock());
    while let Some(record) = queue.blocking_recv() {
        serde_json::to_writer(&mut out, &record)?;
        out.write_all(b"\n")?;
        if queue.is_empty() {
            out.flush()?;
        }
    }
    out.flush()
}

impl RecordSink {
    /// Returns a sink for the records of the request with this id.
    pub(super) fn for_request(&self, id: u64) -> Self {
        Self { id, records: self.records.clone() }
    }

    /// Returns a sink for records that answer no request.
    pub(super) fn for_notices(&self) -> Self {
        self.for_request(0)
    }

    /// Waits until the output thread has ended.
    pub(super) async fn closed(&self) {
        self.records.closed().await;
    }

    /// Queues a record. Waits if the queue is full.
    pub(super) async fn send(&self, body: RecordBody) -> Result<(), OutputClosed> {
        self.records.send(AgentRecord { id: self.id, what: body }).await.map_err(|_| OutputClosed)
    }
}
