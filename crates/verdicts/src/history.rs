//! The timeline of a scenario that injected a fault, as reports draw it.
//!
//! The size of a timeline is bounded however long the scenario took, so that the scenario's result
//! can carry it. It holds only observations, and does not say whether the scenario passed.

use redis_conformance_manifest::Place;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, time::Duration};

/// The observations from some time before the first fault until nothing changed any more. All times
/// count from the start of the run, as in the evidence files that the run saves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The period that the history covers.
    pub span: Span,
    /// The events in order. There is at least the first fault.
    pub events: Vec<Event>,
    /// The results of the clients' writes. `None` if no client wrote.
    pub writes: Option<Writes>,
    /// The states of each server over time.
    pub servers: Vec<Server>,
    /// The period in which clients were without Redis. Its length is the recovery time (RTO).
    pub outage: Option<Outage>,
    /// Acknowledged writes that were lost. The time from the first of them to the outage is the
    /// recovery point (RPO).
    pub loss: Option<Loss>,
    /// The longest time in which two servers took writes at once.
    pub two_masters: Option<TwoMasters>,
    /// How long recovery may take.
    pub limit: Option<Limit>,
    /// The data that applications had before and after the faults.
    pub contents: Vec<Contents>,
    /// The applications to which clients kept sending requests. The fields above are about Redis.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub applications: Vec<Application>,
}

/// The requests that clients kept sending to one application.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Application {
    /// The name of its Service: `orders`.
    pub name: String,
    /// The results of the requests, in the bins of [`History::writes`].
    pub writes: Writes,
    /// The longest time in which a fault kept requests from succeeding.
    pub outage: Option<Outage>,
    /// The longest outage that the scenario allows.
    pub limit: Option<Duration>,
}

/// The items of one application, such as the tenants of a server, that steps have checked after a
/// fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contents {
    /// The application that holds the items: `the postgres server`.
    pub holder: String,
    /// The kind of item: `tenant`.
    pub item: String,
    /// The names of the items before the faults.
    pub before: BTreeSet<String>,
    /// The names of the items that were left at the last check.
    pub after: BTreeSet<String>,
}

impl History {
    /// Whether Redis or an application has lost acknowledged writes.
    #[must_use]
    pub fn has_loss(&self) -> bool {
        self.loss.is_some()
            || self.applications.iter().any(|application| application.writes.lost_count() > 0)
    }

    /// Returns the time of the first fault, or the start of the history if there is none.
    #[must_use]
    pub fn fault(&self) -> Duration {
        self.events
            .iter()
            .find(|event| event.kind == EventKind::Fault)
            .map_or(self.span.from, |event| event.at)
    }
}

/// A stretch of time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// Its beginning.
    pub from: Duration,
    /// Its end.
    pub until: Duration,
}

impl Span {
    /// Returns the length of the span.
    #[must_use]
    pub fn time(&self) -> Duration {
        self.until.saturating_sub(self.from)
    }

    /// Returns the overlap with another span, or `None` if there is none.
    #[must_use]
    pub fn within(&self, other: Self) -> Option<Self> {
        let part = Self { from: self.from.max(other.from), until: self.until.min(other.until) };
        (part.from <= part.until).then_some(part)
    }
}

/// Something that happened at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The time since the start of the run.
    pub at: Duration,
    /// The kind of event.
    pub kind: EventKind,
    /// A description that names the affected object.
    pub what: String,
}

/// The kind of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    /// The test injected a fault.
    Fault,
    /// The test removed the fault.
    Healed,
    /// A Sentinel counts the master as down: `+sdown`.
    SubjectivelyDown,
    /// A quorum of Sentinels counts the master as down: `+odown`.
    ObjectivelyDown,
    /// A Sentinel names another master: `+switch-master`.
    SwitchMaster,
    /// A server begins to take writes.
    Writable,
    /// Redis is ready and answers.
    Ready,
}

/// Histograms of the clients' writes, one for each result that a write can have. A histogram has
/// one count for each bin of equal width, from the start of the history. It is empty if no write
/// had that result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writes {
    /// The width of a bin.
    pub bin: Duration,
    /// The acknowledged writes, by the time of the answer.
    pub acknowledged: Vec<u32>,
    /// The refused writes, by the time of the answer.
    pub refused: Vec<u32>,
    /// The writes without an answer, by the time at which the client gave up.
    pub unknown: Vec<u32>,
    /// The acknowledged writes that were later missing or changed, by the time of the answer.
    pub lost: Vec<u32>,
    /// The number of writes that were acknowledged before the history begins.
    pub acknowledged_before: u32,
    /// How many of the writes in `acknowledged_before` were lost.
    pub lost_before: u32,
    /// The periods in which clients wrote. Outside them, a count of zero has no meaning.
    pub went_on: Vec<Span>,
    /// Whether the data was read back and compared. If not, it is unknown what was lost.
    pub compared: bool,
}

impl Writes {
    /// Returns the number of lost writes, with those from before the history begins.
    #[must_use]
    pub fn lost_count(&self) -> u32 {
        self.lost_before + self.lost.iter().sum::<u32>()
    }
}

/// One server and its states over time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Its name.
    pub name: String,
    /// Its states in order, without overlaps.
    pub stood: Vec<Stood>,
}

/// A period in which a server stayed in one state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stood {
    /// The period.
    pub span: Span,
    /// The state during that period.
    pub state: State,
}

/// The state of a Redis server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// It takes writes.
    Writable,
    /// It calls itself master and refuses writes.
    Refusing,
    /// It follows a master.
    Replica,
    /// It is a replica that does not hear from its master.
    Unlinked,
    /// It does not answer.
    Silent,
}

/// A time in which clients were without Redis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    /// From the first failure until writes were acknowledged again, with no failure after that.
    pub span: Span,
    /// Whether writes were acknowledged again. If not, the span ends with the observation.
    pub recovered: bool,
}

/// Acknowledged writes that were lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// From the first lost write until the outage, or until the fault if there was no outage.
    pub span: Span,
    /// The number of lost writes.
    pub writes: usize,
    /// Whether all writes from before the fault are lost. The span then only shows how long the
    /// test had been writing, and is not a recovery point: older data would have been lost too.
    pub total: bool,
}

/// Two servers that took writes at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TwoMasters {
    /// The period in which both took writes.
    pub span: Span,
    /// Their names.
    pub servers: [String; 2],
}

/// The time that recovery may take.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// The allowed period, which starts at the fault.
    pub span: Span,
    /// The source of the limit: `the Sentinels' settings`.
    pub by: String,
    /// The location of the limit, if a manifest sets it.
    pub place: Option<Place>,
}
