//! The registry of events. Each has one file that describes, injects and heals it.

mod all_pods_deleted;
mod backup_restored;
mod container_killed;
mod container_terminated;
mod disk_full;
mod failover;
mod master_isolated;
mod memory_full;
mod node_drained;
mod node_lost;
mod node_rebooted;
mod pod_deleted;
mod pod_force_deleted;
mod power_cut;
mod restart_at_capacity;
mod rollout;
mod upgrade;

use super::run::Run;
use crate::manifest::{ManifestSet, roles::Redis};
use futures::future::LocalBoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{fmt, str::FromStr};

macro_rules! registry {
    ($($variant:ident => $spec:path,)+) => {
        /// Something that can happen to a Redis, in the order of the report.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Event {
            $(#[doc = "See [`Event::meaning`]."] $variant,)+
        }

        impl Event {
            /// Every event, in order.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            pub(crate) fn spec(self) -> &'static Spec {
                match self {
                    $(Self::$variant => &$spec,)+
                }
            }
        }
    };
}

registry! {
    ContainerKilled => container_killed::SPEC,
    ContainerTerminated => container_terminated::SPEC,
    PodDeleted => pod_deleted::SPEC,
    PodForceDeleted => pod_force_deleted::SPEC,
    Rollout => rollout::SPEC,
    NodeDrained => node_drained::SPEC,
    NodeRebooted => node_rebooted::SPEC,
    NodeLost => node_lost::SPEC,
    Failover => failover::SPEC,
    MasterIsolated => master_isolated::SPEC,
    AllPodsDeleted => all_pods_deleted::SPEC,
    Upgrade => upgrade::SPEC,
    PowerCut => power_cut::SPEC,
    MemoryFull => memory_full::SPEC,
    DiskFull => disk_full::SPEC,
    RestartAtCapacity => restart_at_capacity::SPEC,
    BackupRestored => backup_restored::SPEC,
}

/// All that the rest of the program knows about an event.
pub(crate) struct Spec {
    name: &'static str,
    help: &'static str,
    /// Its name for users of Docker Compose; `None` if it does not run by default there.
    compose: Option<&'static str>,
    pub(crate) traits: Traits,
    pub(crate) needs: Needs,
    pub(crate) destroys: Destroys,
    /// Redis gets SIGTERM and its grace period.
    pub(crate) graceful: bool,
    /// It stops or cordons nodes, so it needs the cluster for itself.
    pub(crate) disruptive: bool,
    /// Injects the fault, with proof that it happened, and heals what does not heal by itself.
    pub(crate) inject: Inject,
}

pub(crate) type Inject = for<'r> fn(&'r Run) -> LocalBoxFuture<'r, super::Result>;

/// Properties that few events have.
pub(crate) struct Traits {
    /// Its other name, for users of Docker Compose.
    alias: Option<&'static str>,
    /// Its name in Docker Compose if the data lies in the container itself.
    pub(crate) compose_without_volume: Option<&'static str>,
    pub(crate) master: Option<Master>,
    pub(crate) replacement: Option<Replacement>,
    pub(crate) fills: Option<Fills>,
    /// The first faults and the last one, for a deployment each. The first ones replace pods, and may heal what only a pod of the first start has.
    pub(crate) parts: Option<[Inject; 2]>,
    /// The settings that decide the result. `gate` runs an event on request if a change touches them.
    pub(crate) decided_by: fn(&ManifestSet, &Redis) -> Value,
}

impl Traits {
    const NONE: Self = Self {
        alias: None,
        compose_without_volume: None,
        master: None,
        replacement: None,
        fills: None,
        parts: None,
        decided_by: |_, _| Value::Null,
    };
}

/// How an event keeps the master away, so that a replica should take over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Master {
    Down,
    /// Only clients reach it.
    Isolated,
}

/// How a new pod may start while the old Redis still runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replacement {
    /// The workload's update strategy decides.
    ByStrategy,
    /// Nothing waits for the old Redis.
    Forced,
}

/// What an event at a limit fills.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fills {
    Memory,
    Volume,
    /// Redis gets a full data set, which it must save and load.
    DataSet,
}

/// The values of these settings, for [`Traits::decided_by`].
fn settings(redis: &Redis, names: &[&str]) -> Value {
    names.iter().map(|name| json!(redis.server.config.setting(name).map(|setting| &setting.values))).collect()
}

/// The deployments that an event can happen to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    Any,
    SeveralPods,
    Replicas,
    OldManifests,
    /// Any, but only if the user asks for it.
    Request,
    /// One whose manifests restore a backup.
    Restore,
}

impl Needs {
    pub(crate) fn has_several_pods(self) -> bool {
        matches!(self, Self::SeveralPods | Self::Replicas)
    }
}

/// What an event takes away. Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Destroys {
    Nothing,
    /// The process and the container's own files.
    Container,
    /// Volumes in the node's memory.
    Memory,
    /// The pod and its emptyDirs.
    Pod,
}

impl Event {
    /// `pod-deleted`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.spec().name
    }

    /// Whether it runs only when it is named. Its fate covers every write, not only those made before it.
    pub(crate) fn is_on_request(self) -> bool {
        self.spec().needs == Needs::Request
    }

    /// What happens, in one sentence.
    #[must_use]
    pub fn meaning(self) -> &'static str {
        self.spec().help
    }

    /// `pod deleted`.
    #[must_use]
    pub fn words(self) -> String {
        self.name().replace('-', " ")
    }

    /// Its other name, for users of Docker Compose.
    pub(crate) fn alias(self) -> Option<&'static str> {
        self.traits().alias
    }

    pub(crate) fn traits(self) -> &'static Traits {
        &self.spec().traits
    }

    /// Whether it begins with old manifests and applies the new ones over them.
    pub(crate) fn changes_manifests(self) -> bool {
        self.spec().needs == Needs::OldManifests
    }

    /// Whether `--data-size` applies to it.
    pub(crate) fn uses_data_size(self) -> bool {
        matches!(self.traits().fills, Some(Fills::Volume | Fills::DataSet))
    }

    /// The event that [`Self::words`] names.
    pub(crate) fn from_words(words: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|event| event.words() == words)
    }

    /// The Docker Compose commands that do the same to a service, if there are any.
    #[must_use]
    pub fn in_compose(self) -> Option<&'static str> {
        self.spec().compose
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Event {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let names = || Self::ALL.iter().map(|event| event.name()).collect::<Vec<_>>().join(", ");
        Self::ALL
            .iter()
            .copied()
            .find(|event| event.name() == text || event.alias() == Some(text))
            .ok_or_else(|| format!("events are {}", names()))
    }
}
