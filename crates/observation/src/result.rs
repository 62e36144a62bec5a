//! The results of checking an observation: the fate of the data, and the symptoms that were found.

use super::view::HealthProblem;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// The start of the message for an upgrade that was skipped because the old manifests are broken.
pub const OLD_MANIFESTS_DO_NOT_RUN: &str = "the old manifests do not run";

/// The outcome for the acknowledged writes, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fate {
    /// All acknowledged writes are kept.
    Keeps,
    /// Redis is down until its node or its master returns. All writes are kept.
    Waits,
    /// The event was not tried; the report gives the reason.
    NotTried,
    /// Some or all acknowledged writes are lost.
    Loses,
    /// Redis did not start, or did not start again after the event.
    NeverStarts,
}

/// Writes the same name as in JSON: `never-starts`.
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
    /// The manifests do not do what they are meant to do. Exit code 1.
    Error,
}

/// The writes made during an event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InFlight {
    /// Writes that Redis acknowledged.
    pub acknowledged: usize,
    /// Acknowledged writes that are missing.
    pub lost: usize,
    /// The longest stretch of lost writes, in milliseconds.
    pub lost_ms: u64,
    /// The reason why this loss is allowed, such as `asynchronous replication`. `None` if nothing
    /// is lost or the loss exceeds what the settings allow.
    pub allowed_by: Option<String>,
}

/// The outcome of one fault that took a master away.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failover {
    /// A description of the fault, such as `redis-0 is frozen`.
    pub fault: String,
    /// The old master's pod.
    pub old_master: String,
    /// The pod that took over, if one did.
    pub new_master: Option<String>,
    /// How long clients could not write, in milliseconds. `None` if they did not recover, or
    /// recovered only when the old master returned.
    pub down_ms: Option<u64>,
    /// Acknowledged writes that this fault lost.
    pub lost: usize,
    /// Two masters accepted writes at the same time.
    pub two_masters: bool,
    /// The old master, or the pod that replaced it, is a replica of the new one.
    pub rejoined: bool,
}

/// The result of applying the old manifests again after an upgrade.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rollback {
    /// Writes made before the upgrade that are missing afterwards.
    pub lost: usize,
    /// Why the old manifests do not run again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// The result of one event.
#[derive(Clone, Debug, PartialEq)]
pub struct EventVerdict {
    /// The worst fate in `pods`.
    pub fate: Fate,
    /// The fate of each pod's data, by the name of the pod.
    pub pods: BTreeMap<String, Fate>,
    /// The number of acknowledged writes that the verdict covers.
    pub acknowledged: usize,
    /// How many of those writes are missing or changed.
    pub lost: usize,
    /// The longest time for which a fault kept clients from writing. `None` if that is not known
    /// for every fault.
    pub down_ms: Option<u64>,
    /// The counts of the writes that clients made during the event.
    pub in_flight: Option<InFlight>,
    pub failovers: Vec<Failover>,
    /// Whether the deployment was healthy at the end. `None` if that was not checked.
    pub recovered: Option<bool>,
    pub symptoms: Vec<Symptom>,
    /// Why the observation gives no verdict.
    pub undecided: Option<String>,
    /// Whether the reason for giving no verdict is that the machine stalled.
    pub stalled: bool,
}

/// Something that went wrong. The checker decides how much it matters; rules find its cause.
#[derive(Clone, Debug, PartialEq)]
pub struct Symptom {
    pub kind: SymptomKind,
    pub severity: Severity,
    /// A description of the symptom, without its cause.
    pub text: String,
}

/// The kinds of symptoms. Each `usize` is an index into a list of the observation: `shard` into
/// `shards`, `fault` into `faults`, and the others as their comments say.
#[derive(Clone, Debug, PartialEq)]
pub enum SymptomKind {
    /// The deployment had this problem before any fault.
    Unhealthy(HealthProblem),
    /// The deployment still had this problem when its timeouts had expired.
    NotRecovered(HealthProblem),
    /// Writes made before the event are missing.
    Lost {
        shard: usize,
    },
    /// Only writes made during the event are missing. `two_masters` says whether another Redis
    /// accepted writes at the same time.
    LostInFlight {
        shard: usize,
        two_masters: bool,
    },
    /// The master stayed down and no replica was promoted.
    NotPromoted {
        fault: usize,
    },
    /// A replica was promoted, but the Sentinel of `pod` could not have led that failover. A
    /// Sentinel needs the votes of most of the Sentinels that it has ever known, and too many of
    /// those are dead.
    NoMajority {
        fault: usize,
        pod: String,
    },
    /// A Sentinel's count of the replicas or of the other Sentinels is wrong. Only a scenario step
    /// checks this.
    Miscounts,
    /// A Service leads writers to replicas. `sample` is an index into `services`.
    ReadOnlyService {
        sample: usize,
    },
    StuckRollout,
    /// The API server refused an update. `update` is an index into `upgrade.refused`.
    Refused {
        update: usize,
    },
    /// An image of an upgrade was not available, and a local program ran in its place. As a result,
    /// the same version ran before and after the upgrade.
    SameStandIn,
    /// An upgrade kept the data, and its rollback does not.
    RollbackFails,
    /// A limit in the manifests is too tight for a full data set. For example, `maxmemory` allows
    /// more data than the claim can hold.
    Limit(CapacityLimit),
    /// The manifests did not form the Redis Cluster, so the run had to.
    ClusterNotFormed,
    /// A workload that should be a node of the Redis Cluster has not joined it, so the result does
    /// not cover it. `node` is an index into `outside_cluster`.
    OutsideCluster {
        node: usize,
    },
    /// A workload failed when it started together with Redis, so the run started it again
    /// afterwards. `start` is an index into `early_starts`.
    StartedEarly {
        start: usize,
    },
    /// A container of the deployment did not run, because its image is not available. `part` is an
    /// index into `left_out`.
    LeftOut {
        part: usize,
    },
}

/// The limit that Redis hits with a full data set or a full volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CapacityLimit {
    /// The container's memory limit is too low.
    Memory,
    /// A save failed although the volume had space.
    Save,
    /// The data did not fit into the `PersistentVolumeClaim`.
    Claim,
    /// The snapshot at shutdown may take longer than the termination grace period.
    GracePeriod,
    /// A startup or liveness probe gives up before Redis has loaded.
    LoadingTime,
    /// A Service sent clients to a Redis that was loading.
    Readiness,
    /// The liveness probe restarted Redis because its volume was full.
    Liveness,
}
