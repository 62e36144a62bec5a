//! What was seen over time of a scenario in which something was broken: bounded however long it
//! took, so that a result can carry it. It judges nothing.

use super::milliseconds;
use crate::manifest::Place;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, time::Duration};

/// From some time before the first fault until nothing changed any more. All times count from the
/// beginning of the run, as those of the evidence's timeline do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// All of it.
    #[serde(flatten)]
    pub span: Span,
    /// What happened, in order: at least the first fault.
    pub events: Vec<Event>,
    /// What became of clients' writes; `None` where nobody wrote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes: Option<Writes>,
    /// How each server stood.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<Server>,
    /// When clients were without Redis: its length is the RTO.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage: Option<Outage>,
    /// Acknowledged writes that were lost: from the first of them until the outage is the RPO.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
    /// The longest time in which two servers took writes at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub two_masters: Option<TwoMasters>,
    /// How long recovery may take.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<Limit>,
    /// What applications had before the faults, and after them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub contents: Vec<Contents>,
}

/// The items of one application that steps have asked for after a fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contents {
    /// `the postgres server`.
    pub holder: String,
    /// What one item is: `tenant`.
    pub item: String,
    /// The names of those that it had.
    pub before: BTreeSet<String>,
    /// Those that it still had when it was last asked.
    pub after: BTreeSet<String>,
}

impl History {
    /// When the first fault happened, from which times count.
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
    #[serde(rename = "from_ms", with = "milliseconds")]
    pub from: Duration,
    /// Its end.
    #[serde(rename = "until_ms", with = "milliseconds")]
    pub until: Duration,
}

impl Span {
    /// How long it is.
    #[must_use]
    pub fn time(&self) -> Duration {
        self.until.saturating_sub(self.from)
    }

    /// What of it is within another one.
    #[must_use]
    pub fn within(&self, other: Self) -> Option<Self> {
        let part = Self { from: self.from.max(other.from), until: self.until.min(other.until) };
        (part.from <= part.until).then_some(part)
    }
}

/// Something that happened at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// When.
    #[serde(rename = "at_ms", with = "milliseconds")]
    pub at: Duration,
    /// Of what kind.
    pub kind: EventKind,
    /// What happened to whom.
    pub what: String,
}

/// What an event is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    /// We broke something.
    Fault,
    /// We repaired it.
    Healed,
    /// A Sentinel counts the master as down: `+sdown`.
    SubjectivelyDown,
    /// So many do that it is down for all: `+odown`.
    ObjectivelyDown,
    /// A Sentinel names another master: `+switch-master`.
    SwitchMaster,
    /// A server begins to take writes.
    Writable,
    /// Redis is ready and answers.
    Ready,
}

/// Writes by time: one number for each bin of equal width, from the history's beginning on. A fate
/// that none had has no numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writes {
    /// The width of a bin.
    #[serde(rename = "bin_ms", with = "milliseconds")]
    pub bin: Duration,
    /// Acknowledged, by the time of the answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acknowledged: Vec<u32>,
    /// Refused, by the time of the answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<u32>,
    /// Of unknown fate, by the time at which the client gave up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<u32>,
    /// Acknowledged and then not there, or changed; by the time of the answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<u32>,
    /// Acknowledged before the history begins: data that was there already.
    pub acknowledged_before: u32,
    /// How many of those were lost.
    pub lost_before: u32,
    /// When clients wrote: at other times no number means nothing.
    pub went_on: Vec<Span>,
    /// The data was read back; without that, losses are unknown.
    pub compared: bool,
}

/// One server, and how it stood.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Its name.
    pub name: String,
    /// In order, without overlaps.
    pub stood: Vec<Stood>,
}

/// A time in which a server stood alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stood {
    /// When.
    #[serde(flatten)]
    pub span: Span,
    /// How.
    pub state: State,
}

/// How a server stands.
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
    /// From the first failure until writes were acknowledged again for good.
    #[serde(flatten)]
    pub span: Span,
    /// They were; else it ends with what was seen.
    pub recovered: bool,
}

/// Acknowledged writes that were lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// From the first of them until the outage, or until the fault where nobody met one.
    #[serde(flatten)]
    pub span: Span,
    /// How many.
    pub writes: usize,
    /// Nothing is left of what was acknowledged before the fault. The span is then only the age of
    /// the test's data, and no RPO.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub total: bool,
}

/// Two servers that took writes at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TwoMasters {
    /// When.
    #[serde(flatten)]
    pub span: Span,
    /// Their names.
    pub servers: [String; 2],
}

/// The time that recovery may take.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// From the fault on.
    #[serde(flatten)]
    pub span: Span,
    /// Who gives it: `the Sentinels' settings`.
    pub by: String,
    /// Where it stands, if it stands in a manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
}
