//! What the checker makes of an observation.

use super::view::Problem;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// What became of the acknowledged writes, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fate {
    /// Every one is there.
    Keeps,
    /// Redis is down until its node or its master returns; then every one is there.
    Waits,
    /// The event was not tried; the report gives the reason.
    NotTried,
    /// Some or all are gone.
    Loses,
    /// Redis did not come up, or not again.
    NeverStarts,
}

/// As in JSON: `never-starts`.
impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// How much a finding matters, the mildest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// A loss that the settings accept, or a risk. Exit code 0.
    Warning,
    /// Something could not be tested. Exit code 4.
    Untested,
    /// The manifests do not do what they set out to do. Exit code 1.
    Error,
}

/// The writes made during an event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct InFlight {
    /// Writes that Redis acknowledged.
    pub acknowledged: usize,
    /// Those of them that are missing.
    pub lost: usize,
    /// The longest stretch of lost writes, in milliseconds.
    pub lost_ms: u64,
    /// What allows this loss: `asynchronous replication`. `None` if nothing is lost or the loss
    /// exceeds what the settings allow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allowed_by: Option<String>,
}

/// The loss of one master.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Failover {
    /// `redis-0 is frozen`.
    pub fault: String,
    /// The old master's pod.
    pub old_master: String,
    /// The pod that took over, if one did.
    pub new_master: Option<String>,
    /// How long clients could not write, in milliseconds. `None` if they did not recover, or only
    /// with the old master.
    pub down_ms: Option<u64>,
    /// Acknowledged writes that this fault lost.
    pub lost: usize,
    /// Two masters accepted writes at the same time.
    pub two_masters: bool,
    /// The old master, or the pod that replaced it, is a replica of the new one.
    pub rejoined: bool,
}

/// What applying the old manifests again did after an upgrade.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Rollback {
    /// Writes made before the upgrade that are missing afterwards.
    pub lost: usize,
    /// Why the old manifests do not run again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// The result of one event.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Checked {
    pub(crate) fate: Fate,
    pub(crate) pods: BTreeMap<String, Fate>,
    pub(crate) acknowledged: usize,
    pub(crate) lost: usize,
    pub(crate) down_ms: Option<u64>,
    pub(crate) in_flight: Option<InFlight>,
    pub(crate) failovers: Vec<Failover>,
    pub(crate) recovered: Option<bool>,
    pub(crate) symptoms: Vec<Symptom>,
    /// Why the observation gives no verdict.
    pub(crate) undecided: Option<String>,
    /// The reason is a stall of the machine.
    pub(crate) stalled: bool,
}

/// Something that went wrong. The checker decides how much it matters; rules find its cause.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Symptom {
    pub(crate) kind: SymptomKind,
    pub(crate) severity: Severity,
    /// What was seen, without a cause.
    pub(crate) text: String,
}

/// The numbers are indices into the lists of the observation.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum SymptomKind {
    /// The deployment had this problem before any fault.
    Unhealthy(Problem),
    /// It still had this problem when its timeouts were over.
    NotRecovered(Problem),
    /// Writes made before the event are missing.
    Lost {
        shard: usize,
    },
    /// Only writes made during the event are missing. `two_masters`: another Redis accepted writes
    /// at the same time.
    LostInFlight {
        shard: usize,
        two_masters: bool,
    },
    /// The master stayed away and no replica was promoted.
    NotPromoted {
        fault: usize,
    },
    /// A replica was promoted, but the Sentinel of `pod` counts so many dead Sentinels that it
    /// could not have won the vote.
    NoMajority {
        fault: usize,
        pod: String,
    },
    /// A Sentinel does not count the members that there are. Only a step asks for that.
    Miscounts,
    /// A Service leads writers to replicas.
    ReadOnlyService {
        sample: usize,
    },
    StuckRollout,
    /// The API server refused an update.
    Refused {
        update: usize,
    },
    /// One program stood in for the old and the new image.
    SameStandIn,
    /// An upgrade kept the data, and its rollback does not.
    RollbackFails,
    /// A limit of the manifests is too tight for the data that they allow.
    Limit(Limit),
    /// The run had to form the Redis Cluster.
    ClusterNotFormed,
    /// A node for which the result was to stand is not in the Cluster.
    OutsideCluster {
        node: usize,
    },
    /// The run had to start a workload again after Redis.
    StartedEarly {
        start: usize,
    },
    /// A part of the deployment did not run.
    LeftOut {
        part: usize,
    },
}

/// What a full data set, or a full volume, runs into.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    Memory,
    /// A save failed, and the volume had space.
    Save,
    Claim,
    GracePeriod,
    /// A startup or liveness probe gives up before Redis has loaded.
    LoadingTime,
    /// A Service sent clients to a Redis that was loading.
    Readiness,
    /// The liveness probe restarted Redis because its volume was full.
    Liveness,
}
