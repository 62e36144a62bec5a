//! Runs a *workload*: a series of writes to Redis by concurrent writers, until it is stopped or
//! reaches its count.
//!
//! This is a part of the agent. The agent reports each write as a record to the driver. The result
//! of a write is its [`Fate`]: acknowledged, refused or unknown.
//!
//! Each writer has its own keys and uses the workload's key patterns (its *places*) in turn. It
//! sends one write at a time, and reports the result before it sends the next.

use super::{
    AgentClock, classify_reply,
    connection::{ExchangeError, RedisConnection},
    discovery::connect,
    join_tasks,
    output::{OutputClosed, RecordSink},
    read_back::entry_id,
    value,
    wire::{
        Answer, Content, EntryId, Fate, Place, RecordBody, RedisAddress, Value, WriteKind,
        WritePlan, Written,
    },
};
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Interval, MissedTickBehavior, interval},
};

/// The consumer group that stream writers create.
const CONSUMER_GROUP: &str = "workers";
/// The pause after a write that was not acknowledged. It keeps a writer from hammering a dead port,
/// and is the precision to which an outage is measured.
const BACKOFF: Duration = Duration::from_millis(5);
/// Replaces [`BACKOFF`] if each attempt costs a TLS handshake or a search for the master. Frequent
/// attempts would then take time that the servers need to recover.
const LONG_BACKOFF: Duration = Duration::from_millis(50);

/// The number of commands in the cycle that a writer repeats on a stream: `XADD` four times, then
/// `XREADGROUP`, then `XACK`.
const STEPS_PER_CYCLE: usize = 6;
/// The step of a cycle that sends `XREADGROUP`. Steps count from 0.
const DELIVER_STEP: usize = 4;
/// The step of a cycle that sends `XACK`.
const ACKNOWLEDGE_STEP: usize = 5;

/// Runs the workload. Returns when every writer has ended and has sent all its records.
pub(super) async fn run(
    plan: WritePlan,
    sink: &RecordSink,
    clock: AgentClock,
    stopped: watch::Receiver<bool>,
) -> Result<(), OutputClosed> {
    // Each key belongs to one writer, so that its writes are applied in the order of their replies.
    // There can therefore be no more writers than keys.
    let max_writers = plan.keys.unwrap_or(u64::MAX);
    let writer_count = u64::from(plan.writers).min(max_writers).max(1);

    let plan = Arc::new(plan);
    let next_connection_id = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    for index in 0..writer_count {
        let writer = WorkloadWriter::new(
            Arc::clone(&plan),
            index,
            writer_count,
            Arc::clone(&next_connection_id),
            sink.clone(),
            clock,
        );
        tasks.spawn(writer.run(stopped.clone()));
    }

    join_tasks(tasks, "a writer", sink).await
}

/// One of the concurrent writers of a workload.
struct WorkloadWriter {
    plan: Arc<WritePlan>,
    /// This writer's position among the `writer_count` writers.
    index: u64,
    writer_count: u64,
    sink: RecordSink,
    clock: AgentClock,
    /// The open connections, by database.
    connections: HashMap<u32, NumberedConnection>,
    /// A counter that all writers of the workload share.
    next_connection_id: Arc<AtomicU64>,
    /// The streams that this writer has used, by database and key.
    streams: HashMap<(u32, String), StreamProgress>,
    /// Times the pause after a write that was not acknowledged.
    backoff: Interval,
    /// `None` if the workload has no rate limit.
    rate_limiter: Option<Interval>,
}

/// A connection, and the id by which records refer to it.
struct NumberedConnection {
    id: u64,
    connection: RedisConnection,
}

/// A command that is about to be sent, with the description of it that goes into its record.
struct PreparedWrite {
    kind: WriteKind,
    args: Vec<Vec<u8>>,
}

impl WorkloadWriter {
    fn new(
        plan: Arc<WritePlan>,
        index: u64,
        writer_count: u64,
        next_connection_id: Arc<AtomicU64>,
        sink: RecordSink,
        clock: AgentClock,
    ) -> Self {
        let connecting_is_costly = plan.address.tls.is_some() || plan.address.route.is_some();
        let backoff = steady_interval(if connecting_is_costly { LONG_BACKOFF } else { BACKOFF });

        let rate_limiter = match plan.per_second {
            Some(rate) if rate > 0.0 => {
                #[expect(clippy::cast_precision_loss, reason = "there are never so many writers")]
                let seconds_per_write = writer_count as f64 / rate;
                Some(steady_interval(Duration::from_secs_f64(seconds_per_write)))
            }
            _ => None,
        };

        Self {
            plan,
            index,
            writer_count,
            sink,
            clock,
            connections: HashMap::new(),
            next_connection_id,
            streams: HashMap::new(),
            backoff,
            rate_limiter,
        }
    }

    async fn run(mut self, mut stopped: watch::Receiver<bool>) -> Result<(), OutputClosed> {
        let plan = Arc::clone(&self.plan);
        let place_count = u64::try_from(plan.places.len()).unwrap_or(u64::MAX).max(1);

        for own_write_index in 0.. {
            // The number is unique in the workload. Of three writers, the first has the numbers
            // 0, 3, 6 and so on, and the second 1, 4, 7.
            let write_number = own_write_index * self.writer_count + self.index;
            let has_reached_count = plan.count.is_some_and(|count| write_number >= count);
            if has_reached_count || *stopped.borrow() {
                break;
            }

            if let Some(rate_limiter) = &mut self.rate_limiter {
                tokio::select! {
                    _ = rate_limiter.tick() => {}
                    // This also fires when the agent exits, because the sender is dropped then.
                    _ = stopped.changed() => break,
                }
            }

            // A round is one write to each key pattern.
            let round = own_write_index / place_count;
            let Ok(place_index) = usize::try_from(own_write_index % place_count) else { break };
            let Some(place) = plan.places.get(place_index) else { break };

            let is_acknowledged = self.write(write_number, place, round).await?;
            if !is_acknowledged {
                // After the reset, the next tick is one whole pause away.
                self.backoff.reset();
                self.backoff.tick().await;
            }
        }
        Ok(())
    }

    /// Sends one write and reports its result. Returns whether it was acknowledged.
    async fn write(
        &mut self,
        write_number: u64,
        place: &Place,
        round: u64,
    ) -> Result<bool, OutputClosed> {
        let db = place.db;
        let key = self.key_for_round(place, round);
        let value = value::generate(
            &self.plan.template,
            self.plan.seed,
            write_number,
            self.plan.value_bytes,
        );
        let is_stream = self.is_stream_round(round);
        let prepared = if is_stream {
            self.stream_progress(db, &key).advance_to_next_write(&key, value)
        } else {
            let kind = WriteKind::Set { content: Content::of(&value) };
            PreparedWrite { kind, args: vec![b"SET".to_vec(), key.as_bytes().to_vec(), value] }
        };

        let sent_ns = self.clock.now_ns();
        let (answer, connection_id) = self.send(db, &prepared.args).await?;
        let answered_ns = self.clock.now_ns();

        let (kind, fate) = interpret_answer(prepared.kind, answer);
        if is_stream {
            self.stream_progress(db, &key).update(&kind, &fate);
        }
        if must_reconnect(&fate) {
            self.connections.remove(&db);
        }

        let is_acknowledged = fate == Fate::Acknowledged;
        let written = Written {
            write: write_number,
            writer: u32::try_from(self.index).unwrap_or(u32::MAX),
            db,
            key,
            kind,
            fate,
            sent_ns,
            answered_ns,
            connection: connection_id,
        };
        self.sink.send(RecordBody::Written(written)).await?;
        Ok(is_acknowledged)
    }

    /// Whether this round writes to streams. A mixed workload does so in every other round.
    fn is_stream_round(&self, round: u64) -> bool {
        self.plan.streams && (!self.plan.strings || round % 2 == 1)
    }

    /// Returns the key to write in this round.
    ///
    /// The writers share the key numbers among themselves. With 5 keys and 2 writers, the first
    /// writer cycles through the keys 0, 2 and 4, and the second through 1 and 3. Without a limit
    /// on the keys, each string goes to a new key.
    fn key_for_round(&self, place: &Place, round: u64) -> String {
        let is_stream = self.is_stream_round(round);
        let is_mixed = self.plan.strings && self.plan.streams;
        let key_limit = match self.plan.keys {
            // There is one stream per writer, so that each gets many entries.
            None if is_stream => Some(self.writer_count),
            limit => limit,
        };

        let own_key_index = match key_limit {
            Some(limit) => {
                let own_key_count =
                    limit.saturating_sub(self.index).div_ceil(self.writer_count).max(1);
                // In a mixed workload, each data type gets only every other round.
                let round_of_type = if is_mixed { round / 2 } else { round };
                round_of_type % own_key_count
            }
            None => round,
        };

        let key_number = own_key_index * self.writer_count + self.index;
        let key = place.key.replace("{}", &key_number.to_string());
        // A string and a stream cannot have the same key.
        if is_stream && is_mixed { key + ":stream" } else { key }
    }

    /// Returns the writer's position on this stream, and creates it on the first use.
    fn stream_progress(&mut self, db: u32, key: &str) -> &mut StreamProgress {
        self.streams.entry((db, key.to_owned())).or_default()
    }

    /// Sends a command on the writer's connection to the database, and connects first if there is
    /// no usable one. Returns the answer and the connection's id, which is `None` if connecting
    /// failed.
    async fn send(
        &mut self,
        db: u32,
        args: &[Vec<u8>],
    ) -> Result<(Answer, Option<u64>), OutputClosed> {
        let mut numbered = match self.take_usable_connection(db) {
            Some(numbered) => numbered,
            None => match self.open_connection(db).await {
                Ok(numbered) => {
                    self.report_connected(&numbered).await?;
                    numbered
                }
                Err(error) => return Ok((classify_reply(Err(error)), None)),
            },
        };

        let connection_id = numbered.id;
        let reply = numbered.connection.command(args).await;
        // The connection is kept only if a reply came. After a failure, unsent bytes of this write
        // may still be in its buffer, and would go out with the next one.
        if reply.is_ok() {
            self.connections.insert(db, numbered);
        }
        Ok((classify_reply(reply), Some(connection_id)))
    }

    /// Takes the connection to this database out of the map. Returns `None` if there is none, or if
    /// the server has closed it or sent unexpected data.
    fn take_usable_connection(&mut self, db: u32) -> Option<NumberedConnection> {
        let mut numbered = self.connections.remove(&db)?;
        if numbered.connection.is_stale() { None } else { Some(numbered) }
    }

    async fn open_connection(&self, db: u32) -> Result<NumberedConnection, ExchangeError> {
        let address = RedisAddress { db, ..self.plan.address.clone() };
        let connection = connect(&address, self.plan.limits).await?;
        let id = self.next_connection_id.fetch_add(1, Ordering::Relaxed);
        Ok(NumberedConnection { id, connection })
    }

    async fn report_connected(&self, numbered: &NumberedConnection) -> Result<(), OutputClosed> {
        let record = RecordBody::Connected {
            connection: numbered.id,
            peer: numbered.connection.peer.to_string(),
            run_id: numbered.connection.run_id.clone(),
            at_ns: self.clock.now_ns(),
        };
        self.sink.send(record).await
    }
}

/// A writer's position in its cycle of commands on one stream.
#[derive(Default)]
struct StreamProgress {
    /// Whether the consumer group is known to exist.
    has_group: bool,
    /// The next step of the cycle.
    step: usize,
    /// The entries of the last delivery, until the step that acknowledges some of them.
    delivered: Vec<EntryId>,
}

impl StreamProgress {
    /// Returns the next write to the stream.
    ///
    /// The first write creates the consumer group. After that, each cycle adds four entries,
    /// delivers three and acknowledges two. So at any time, some entries are pending and some are
    /// not yet delivered.
    fn advance_to_next_write(&mut self, key: &str, value: Vec<u8>) -> PreparedWrite {
        let group = CONSUMER_GROUP.to_owned();
        if !self.has_group {
            let args = to_args(&["XGROUP", "CREATE", key, CONSUMER_GROUP, "0", "MKSTREAM"]);
            return PreparedWrite { kind: WriteKind::Group { group }, args };
        }

        let step = self.step;
        self.step = (step + 1) % STEPS_PER_CYCLE;
        match step {
            DELIVER_STEP => {
                let command = [
                    "XREADGROUP",
                    "GROUP",
                    CONSUMER_GROUP,
                    "worker",
                    "COUNT",
                    "3",
                    "STREAMS",
                    key,
                    ">",
                ];
                // `interpret_answer` fills in the delivered entries from the reply.
                let kind = WriteKind::Deliver { group, entries: Vec::new() };
                PreparedWrite { kind, args: to_args(&command) }
            }
            ACKNOWLEDGE_STEP if !self.delivered.is_empty() => {
                let entries: Vec<EntryId> = self.delivered.drain(..).take(2).collect();
                let mut args = to_args(&["XACK", key, CONSUMER_GROUP]);
                args.extend(entries.iter().map(|entry| entry.to_string().into_bytes()));
                PreparedWrite { kind: WriteKind::Acknowledge { group, entries }, args }
            }
            // This also replaces the `XACK` if no entry was delivered.
            _ => {
                let kind = WriteKind::Add { content: Content::of(&value), entry: None };
                let mut args = to_args(&["XADD", key, "*", "value"]);
                args.push(value);
                PreparedWrite { kind, args }
            }
        }
    }

    /// Updates the progress with the result of a write to the stream.
    fn update(&mut self, kind: &WriteKind, fate: &Fate) {
        match (kind, fate) {
            (WriteKind::Group { .. }, Fate::Acknowledged) => self.has_group = true,
            // The group exists already: an earlier `XGROUP CREATE` ran, but its reply was lost.
            (WriteKind::Group { .. }, Fate::Refused { reason })
                if reason.starts_with("BUSYGROUP") =>
            {
                self.has_group = true;
            }
            // The group is gone, for example because Redis restarted empty. The next write creates
            // it again.
            (_, Fate::Refused { reason }) if reason.starts_with("NOGROUP") => {
                *self = Self::default();
            }
            (WriteKind::Deliver { entries, .. }, Fate::Acknowledged) => {
                self.delivered.clone_from(entries);
            }
            _ => {}
        }
    }
}

/// Returns an interval that does not try to catch up after a missed tick.
fn steady_interval(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

fn to_args(words: &[&str]) -> Vec<Vec<u8>> {
    words.iter().map(|word| word.as_bytes().to_vec()).collect()
}

/// Whether the writer must drop its connection after this result. The next write then connects
/// again, and so finds the current master.
fn must_reconnect(fate: &Fate) -> bool {
    match fate {
        Fate::Acknowledged => false,
        Fate::Unknown { .. } => true,
        // The server became a replica, or lost its replicas, its slot or its cluster.
        Fate::Refused { reason } => {
            ["READONLY", "MASTERDOWN", "NOREPLICAS", "MOVED", "CLUSTERDOWN"]
                .iter()
                .any(|code| reason.starts_with(code))
        }
    }
}

/// Decides the result of a write, and adds the entry ids from the reply to its `kind`. A write is
/// only acknowledged by the exact reply that its command must give.
fn interpret_answer(kind: WriteKind, answer: Answer) -> (WriteKind, Fate) {
    let reply = match answer {
        Answer::Refused(reason) => return (kind, Fate::Refused { reason }),
        Answer::Unknown(reason) => return (kind, Fate::Unknown { reason }),
        Answer::Value(reply) => reply,
    };

    match (kind, &reply) {
        (kind @ (WriteKind::Set { .. } | WriteKind::Group { .. }), Value::Status(status))
            if status == "OK" =>
        {
            (kind, Fate::Acknowledged)
        }
        (WriteKind::Add { content, .. }, Value::Bytes(id)) => match id.text().parse() {
            Ok(entry) => (WriteKind::Add { content, entry: Some(entry) }, Fate::Acknowledged),
            Err(_) => (WriteKind::Add { content, entry: None }, unexpected_reply(&reply)),
        },
        (WriteKind::Deliver { group, .. }, _) => match delivered_ids(&reply) {
            Some(entries) => (WriteKind::Deliver { group, entries }, Fate::Acknowledged),
            None => (WriteKind::Deliver { group, entries: Vec::new() }, unexpected_reply(&reply)),
        },
        (WriteKind::Acknowledge { group, entries }, Value::Int(acknowledged_count)) => {
            let were_all_pending =
                usize::try_from(*acknowledged_count).is_ok_and(|count| count == entries.len());
            let fate = if were_all_pending {
                Fate::Acknowledged
            } else {
                let reason =
                    format!("{acknowledged_count} of {} entries were pending", entries.len());
                Fate::Refused { reason }
            };
            (WriteKind::Acknowledge { group, entries }, fate)
        }
        (kind, _) => (kind, unexpected_reply(&reply)),
    }
}

/// Returns the result of a write whose reply does not fit its command. It may or may not have been
/// applied.
fn unexpected_reply(reply: &Value) -> Fate {
    Fate::Unknown { reason: format!("an answer that this command never gives: {reply:?}") }
}

/// Returns the entry ids in a reply to `XREADGROUP` for one stream. Nil is an empty delivery.
/// Returns `None` if the reply is malformed.
fn delivered_ids(reply: &Value) -> Option<Vec<EntryId>> {
    match reply {
        Value::Nil => Some(Vec::new()),
        Value::Array(streams) => {
            let key_and_entries = streams.first()?.array()?;
            let entries = key_and_entries.get(1)?.array()?;
            entries.iter().map(entry_id).collect()
        }
        Value::Int(_) | Value::Status(_) | Value::Bytes(_) | Value::Error(_) => None,
    }
}
