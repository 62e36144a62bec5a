//! The registry of events. It describes them and runs none: `injectors` does that.

mod catalogue;

use crate::manifest::{ManifestSet, roles::Redis};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{fmt, str::FromStr};

macro_rules! registry {
    ($($variant:ident => $spec:path,)+) => {
        /// Something that can happen to a Redis, in the order of the report.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        #[non_exhaustive]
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
    ContainerKilled => catalogue::CONTAINER_KILLED,
    ContainerTerminated => catalogue::CONTAINER_TERMINATED,
    PodDeleted => catalogue::POD_DELETED,
    PodForceDeleted => catalogue::POD_FORCE_DELETED,
    Rollout => catalogue::ROLLOUT,
    NodeDrained => catalogue::NODE_DRAINED,
    NodeRebooted => catalogue::NODE_REBOOTED,
    NodeLost => catalogue::NODE_LOST,
    Failover => catalogue::FAILOVER,
    MasterIsolated => catalogue::MASTER_ISOLATED,
    AllPodsDeleted => catalogue::ALL_PODS_DELETED,
    Upgrade => catalogue::UPGRADE,
    PowerCut => catalogue::POWER_CUT,
    MemoryFull => catalogue::MEMORY_FULL,
    DiskFull => catalogue::DISK_FULL,
    RestartAtCapacity => catalogue::RESTART_AT_CAPACITY,
    BackupRestored => catalogue::BACKUP_RESTORED,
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
}

/// Properties that few events have.
pub(crate) struct Traits {
    /// Its other name, for users of Docker Compose.
    alias: Option<&'static str>,
    /// Its name in Docker Compose if the data lies in the container itself.
    pub(crate) compose_without_volume: Option<&'static str>,
    /// It hits one service, while its Compose commands act on all unless they name one.
    pub(crate) hits_one_service: bool,
    pub(crate) master: Option<Master>,
    pub(crate) replacement: Option<Replacement>,
    pub(crate) fills: Option<Fills>,
    /// It drains or stops a node, so the cluster must keep its spare ones.
    pub(crate) hits_node: bool,
    /// The settings that decide the result. `gate` runs an event on request if a change touches
    /// them.
    pub(crate) decided_by: fn(&ManifestSet, &Redis) -> Value,
}

impl Traits {
    const NONE: Self = Self {
        alias: None,
        compose_without_volume: None,
        hits_one_service: false,
        master: None,
        replacement: None,
        fills: None,
        hits_node: false,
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

    /// Whether it runs only when it is named. Its fate covers every write, not only those made
    /// before it.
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
