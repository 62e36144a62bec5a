//! The entries of the log. Each states one thing that was done or seen, and judges nothing.

use crate::{
    observation::Election,
    view::{HealthProblem, HealthView},
};
use redis_conformance_manifest::{ObjectKey, Place};
use std::{
    collections::BTreeMap,
    rc::Rc,
    time::{Duration, Instant},
};

#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// When it happened. An effect is seen later than that, so entries are not sorted by time.
    pub(super) at: Instant,
    /// The index of the scenario's step that it belongs to.
    pub(super) step: usize,
    pub(super) fact: Fact,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Fact {
    /// The engine began to drive a Redis. After an upgrade, another run takes over.
    RunBegan,
    Polled(Health),

    /// A `When` step started that does more than wait.
    StepStarted,
    /// The step failed. A scenario that a user drives from Rust code may go on after that.
    StepFailed,
    /// The step is an *operation*: a procedure, a changed variant of the manifests or a command
    /// such as `SHUTDOWN`, whose effect only polls can show.
    Operation,
    /// The step sent its command or ran its procedure, after its preparations.
    Acted,
    /// The step sent a request to this workload.
    Requested(ObjectKey),
    /// What the step has done so far to each workload that ran when it began.
    Workloads(Rc<BTreeMap<ObjectKey, WorkloadEffect>>),

    /// The step is about to inject a fault, which ends the recovery from its previous one.
    Injecting,
    /// The run injected a fault into Redis.
    Injected(Box<Onset>),
    /// An action of the step counts as a fault of Redis. Its effect is an entry of its own.
    Suspected(Box<Onset>),
    /// The step began a fault that the run does not inject, such as the restart of an application.
    Began(String),
    /// More about the latest injected or suspected fault.
    Detail(Box<FaultDetail>),
    /// A poll showed the first effect of an action that may be meant to restart Redis.
    Disturbed,
    /// The step has had this effect on Redis since the time of the entry.
    Affected(Impact),
    /// The faults so far are written to the evidence, and reports show them.
    Published,

    /// The step heals a fault, as the text describes.
    Healing(String),
    /// The run has healed its faults.
    Healed,
    /// The step has let Redis come back without the run, at the time of the entry.
    Restored,

    /// A `Then` step has ended.
    Checked,
    /// A check holds the recovery from the last fault of Redis to a limit.
    Timed,
    /// A check holds the recoveries from the earlier faults of the same step to a limit.
    EarlierTimed,
    /// A check has bounded the time from the last fault of Redis until the time of the entry.
    Bounded,
    /// The recovery may take this long from the time of the entry.
    Limited(Box<RecoveryLimit>),
    /// A check has accepted this pod as the new master.
    NewMaster(String),
    /// A check has found Redis ready after a fault.
    Ready,
    /// Kubernetes would find Redis ready only at the time of the entry. The run did not wait.
    ProbesDue,
    /// A check has looked for an item that an application was given.
    Item(Box<Item>),

    /// The run has deleted a pod gracefully, which `failover` does only in some cases.
    DeletedGracefully,
    /// The node of this pod was stopped. The pod's unsynced writes stayed in the page cache.
    NodeStopped(String),
    /// A Redis container of a Compose project was stopped, so that its name did not resolve.
    RedisStopped,
    /// The Compose container of this pod has ended, and no restart policy starts it.
    LeftStopped(String),
    /// A procedure or a healing has started this pod, which needs no restart policy.
    StartRequested(String),
    /// Whether the containers of a Compose project kept their addresses over `down` and `up`.
    AddressesKept(bool),
}

/// What one poll showed. [`Condition`](super::Condition) describes the first four fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Health {
    pub is_ready: bool,
    pub is_recovered: bool,
    pub is_writable: bool,
    pub is_reachable: bool,
    /// A process has ended since the last poll, even if a new one has replaced it.
    pub has_process_ended: bool,
    /// That was a master, and no lasting fault had hit it.
    pub has_master_ended: bool,
}

/// The beginning of a fault of Redis.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Onset {
    /// A description, such as `redis-0 is frozen`.
    pub what: String,
    /// The Redis and Sentinel pods that the fault hits.
    pub pods: Vec<String>,
    /// The master of the first shard.
    pub master: String,
}

/// Something that shows only after a fault has begun.
#[derive(Clone, Debug, PartialEq)]
pub enum FaultDetail {
    /// All pods that the fault has hit so far.
    Pods(Vec<String>),
    /// The end of a wait for a new master; `None` if the old one came back first.
    Election(Option<Election>),
    /// Whether Redis stays down until the run restores the node or the pod.
    Waits(bool),
    /// The end of a wait for the clients to switch to the new master, with their problem if they
    /// did not.
    Clients(Option<HealthProblem>, HealthView),
    /// Redis outlived its grace period. The list has the pod and name of the containers, if known.
    OutlivedGrace(Vec<(String, String)>),
    /// The target could only stop the pod gracefully.
    Graceful,
    /// A runbook stopped or restarted a container of this pod.
    Stop(String),
}

/// The effect of a step on the Redis and Sentinels of the scenario.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Impact {
    #[default]
    None,
    /// They were unhealthy for a time, but kept their processes and roles.
    Disturbed,
    /// A process ended, a master lost its role, or a fault was injected with proof.
    Hit,
}

/// The effect of a step on the pods of one workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkloadEffect {
    pub has_lost_process: bool,
    /// How long it had no ready pod; `None` if it had pods and lost no process.
    pub outage: Option<Duration>,
}

/// How long a recovery may take.
#[derive(Clone, Debug, PartialEq)]
pub struct RecoveryLimit {
    pub time: Duration,
    /// The source of the limit: `the Sentinels' settings`.
    pub by: String,
    pub place: Option<Place>,
}

/// An item of an application, such as a tenant of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The application: `the postgres server`.
    pub holder: String,
    /// What the item is: `tenant`.
    pub kind: String,
    pub name: String,
    pub is_kept: bool,
}
