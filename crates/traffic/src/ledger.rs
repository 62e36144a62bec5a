//! The *ledger*: every write that the test clients sent to Redis, each with its outcome (its
//! `Fate`).
//!
//! The writes come from the agent. A *workload* here is not a Kubernetes object, but a plan of the
//! writes that the agent is to send. After a fault, the module `compare` compares the ledger with
//! the data in Redis. The ledger itself only checks that it has enough acknowledged writes for that
//! comparison.

use super::{
    Outage, TrafficError, Workload,
    agent::{
        connect_failed,
        wire::{Fate, WriteKind},
    },
};
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// One write that a client sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Write {
    /// A random number that identifies its workload. Together with `number`, it identifies the
    /// write.
    #[serde(serialize_with = "hexadecimal")]
    pub seed: u64,
    /// The number of the write within its workload.
    pub number: u64,
    /// The number of the writer that sent it.
    pub writer: u32,
    /// The database that it was sent to.
    pub db: u32,
    /// The key that it was sent to.
    pub key: String,
    /// The command and its content.
    #[serde(flatten)]
    pub kind: WriteKind,
    /// Whether it was acknowledged, refused or not answered.
    #[serde(flatten)]
    pub fate: Fate,
    /// When it was sent, in nanoseconds since the epoch. The time comes from the agent's monotonic
    /// clock, which is set by the wall clock when the agent starts.
    pub sent_unix_ns: u64,
    /// When its outcome became known, by the same clock.
    pub answered_unix_ns: u64,
    /// The `run_id` of the server that the write was sent to, if it is known. Redis picks a new one
    /// at each start.
    pub run_id: Option<Arc<str>>,
}

fn hexadecimal<S: serde::Serializer>(seed: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format_args!("{seed:016x}"))
}

impl Write {
    /// Whether Redis acknowledged the write.
    #[must_use]
    pub fn is_acknowledged(&self) -> bool {
        self.fate == Fate::Acknowledged
    }

    /// Whether the write had no answer, so that its outcome is unknown.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        matches!(self.fate, Fate::Unknown { .. })
    }

    /// Whether the client reached no server: the name did not resolve, or no connection was
    /// accepted in time.
    #[must_use]
    pub fn connect_failed(&self) -> bool {
        matches!(&self.fate, Fate::Refused { reason } if connect_failed(reason))
    }

    /// Returns what an application answered. It is empty for a write to Redis.
    #[must_use]
    pub fn answer(&self) -> &str {
        if let WriteKind::Request { answer, .. } = &self.kind { answer } else { "" }
    }

    /// Returns why the write was refused or had no answer, or `None` if it was acknowledged.
    pub(super) fn failure_reason(&self) -> Option<&str> {
        match &self.fate {
            Fate::Acknowledged => None,
            Fate::Refused { reason } | Fate::Unknown { reason } => Some(reason.as_str()),
        }
    }

    /// Whether the write failed because Redis was unavailable.
    ///
    /// Three refusals of stream commands do not count, because they come from a working Redis. The
    /// consumer group is missing (`NOGROUP`), it exists already (`BUSYGROUP`), or `XACK` found
    /// fewer entries than expected, which the agent reports as "0 of 2 entries were pending".
    pub fn failed_due_to_outage(&self) -> bool {
        match &self.fate {
            Fate::Acknowledged => false,
            Fate::Unknown { .. } => true,
            Fate::Refused { reason } => {
                let is_normal_stream_error = reason.starts_with("NOGROUP")
                    || reason.starts_with("BUSYGROUP")
                    || reason.ends_with("entries were pending");
                !is_normal_stream_error
            }
        }
    }
}

/// A workload in a ledger, and whether the ledger has all its writes.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Planned {
    /// The seed that all its writes carry.
    #[serde(serialize_with = "hexadecimal")]
    pub seed: u64,
    /// The workload.
    pub workload: Workload,
    /// Whether the agent closed its stream gracefully. If not, it may have sent writes that are not
    /// in the ledger.
    pub complete: bool,
}

/// All writes of one or more workloads.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Ledger {
    /// The writes, in the order in which their outcomes became known.
    pub writes: Vec<Write>,
    /// The workloads that made the writes.
    pub workloads: Vec<Planned>,
}

/// Serializes the items as JSON Lines: one JSON object per line.
pub fn json_lines<T: Serialize>(items: &[T]) -> Vec<u8> {
    let mut lines = Vec::new();
    for item in items {
        // Plain data with string keys always serializes. If an item did not, its line shows the
        // error and no made-up data.
        let line = match serde_json::to_vec(item) {
            Ok(line) => line,
            Err(error) => format!("{{\"error\":{:?}}}", error.to_string()).into_bytes(),
        };
        lines.extend(line);
        lines.push(b'\n');
    }
    lines
}

/// The time in which one server was certainly acknowledging writes.
///
/// Redis runs a write at some moment between its sending and its answer. So the period begins only
/// with the first answer, and already ends when the last acknowledged write was sent.
struct AcknowledgingPeriod {
    first_answered_unix_ns: u64,
    last_sent_unix_ns: u64,
}

impl AcknowledgingPeriod {
    fn overlaps(&self, other: &Self) -> bool {
        self.first_answered_unix_ns < other.last_sent_unix_ns
            && other.first_answered_unix_ns < self.last_sent_unix_ns
    }
}

impl Ledger {
    /// Returns the number of acknowledged writes.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        self.acknowledged_writes().count()
    }

    /// Returns the number of writes that were acknowledged before this time.
    #[must_use]
    pub fn acknowledged_before(&self, unix_ns: u64) -> usize {
        self.acknowledged_writes().filter(|write| write.answered_unix_ns < unix_ns).count()
    }

    fn acknowledged_writes(&self) -> impl Iterator<Item = &Write> {
        self.writes.iter().filter(|write| write.is_acknowledged())
    }

    /// Adds the writes of another workload.
    pub fn extend(&mut self, other: Self) {
        self.writes.extend(other.writes);
        self.workloads.extend(other.workloads);
    }

    /// Returns the time in which Redis was unavailable to clients, or `None` if it never was.
    #[must_use]
    pub fn outage(&self) -> Option<Outage> {
        Outage::of(&self.writes)
    }

    /// Whether all writers work again: the last write of each was acknowledged, and is not among
    /// the first `earlier_writes` entries of the ledger.
    ///
    /// Until then, an outage has no known end. A caller passes the length that the ledger had when
    /// it began to wait. An older success is not enough, because the writer's next write may be
    /// hanging right now, and a write enters the ledger only when its outcome is known.
    #[must_use]
    pub fn is_settled_since(&self, earlier_writes: usize) -> bool {
        // A writer sends one write at a time. If its last write was acknowledged, it has therefore
        // recovered from all its earlier failures.
        let mut last_index_by_writer = BTreeMap::new();
        for (index, write) in self.writes.iter().enumerate() {
            last_index_by_writer.insert(write.writer, index);
        }
        last_index_by_writer
            .into_values()
            .all(|index| index >= earlier_writes && self.writes[index].is_acknowledged())
    }

    /// Returns the number of servers that acknowledged writes and reported their run id.
    #[must_use]
    pub fn servers(&self) -> usize {
        let run_ids: BTreeSet<&str> =
            self.acknowledged_writes().filter_map(|write| write.run_id.as_deref()).collect();
        run_ids.len()
    }

    /// Returns the run ids of the servers whose times of acknowledging writes overlap: one still
    /// accepted a write after another had begun to. Servers that only followed each other are not
    /// listed.
    #[must_use]
    pub fn servers_at_once(&self) -> Vec<String> {
        let periods = self.acknowledging_periods();
        let mut run_ids = Vec::new();
        for (&run_id, period) in &periods {
            let overlaps_another = periods
                .iter()
                .any(|(&other_id, other)| other_id != run_id && period.overlaps(other));
            if overlaps_another {
                run_ids.push(run_id.to_owned());
            }
        }
        run_ids
    }

    /// Returns the period of each server, by run id.
    fn acknowledging_periods(&self) -> BTreeMap<&str, AcknowledgingPeriod> {
        let mut periods = BTreeMap::new();
        for write in self.acknowledged_writes() {
            let Some(run_id) = write.run_id.as_deref() else { continue };
            let period = periods.entry(run_id).or_insert(AcknowledgingPeriod {
                first_answered_unix_ns: write.answered_unix_ns,
                last_sent_unix_ns: write.sent_unix_ns,
            });
            period.first_answered_unix_ns =
                period.first_answered_unix_ns.min(write.answered_unix_ns);
            period.last_sent_unix_ns = period.last_sent_unix_ns.max(write.sent_unix_ns);
        }
        periods
    }

    /// Serializes the ledger as JSON Lines: first the workloads, then every write.
    #[must_use]
    pub fn to_json_lines(&self) -> Vec<u8> {
        [json_lines(&self.workloads), json_lines(&self.writes)].concat()
    }

    /// Checks that each planned database has an acknowledged write of each planned kind: string or
    /// stream entry. Without one, a comparison could find no loss of that kind.
    ///
    /// # Errors
    /// [`TrafficError::ProvesNothing`] with the first database and kind that has none.
    pub fn proves_something(&self) -> Result<(), TrafficError> {
        if self.acknowledged() == 0 {
            // The error must name a database, so it takes that of the first write.
            let db = self.writes.first().map_or(0, |write| write.db);
            return Err(self.proves_nothing_error("write", db));
        }

        for planned in &self.workloads {
            for key_pattern in &planned.workload.places {
                self.check_planned_kinds(planned, key_pattern.db)?;
            }
        }
        Ok(())
    }

    /// Checks that the database acknowledged a write of each kind that the workload planned.
    fn check_planned_kinds(&self, planned: &Planned, db: u32) -> Result<(), TrafficError> {
        let writes: Vec<&Write> = self
            .acknowledged_writes()
            .filter(|write| write.seed == planned.seed && write.db == db)
            .collect();

        let has_string = writes.iter().any(|write| matches!(write.kind, WriteKind::Set { .. }));
        if planned.workload.kind.has_strings() && !has_string {
            return Err(self.proves_nothing_error("string", db));
        }

        let has_entry = writes.iter().any(|write| matches!(write.kind, WriteKind::Add { .. }));
        if planned.workload.kind.has_streams() && !has_entry {
            return Err(self.proves_nothing_error("stream entry", db));
        }
        Ok(())
    }

    /// Returns the error for a database that acknowledged no write of `missing_kind`.
    fn proves_nothing_error(&self, missing_kind: &'static str, db: u32) -> TrafficError {
        let writes: Vec<&Write> = self.writes.iter().filter(|write| write.db == db).collect();
        let example = match writes.iter().find_map(|write| write.failure_reason()) {
            Some(reason) => format!("the first was not: {reason}"),
            None => "none of the kind was sent".into(),
        };
        TrafficError::ProvesNothing { what: missing_kind, db, sent: writes.len(), example }
    }
}
