//! The registry of events. It describes them and runs none: `injectors` does that.
//!
//! An event is something that happens to Redis while clients write, such as a deleted pod or a
//! drained node. Each event has an [`EventSpec`] in `catalogue.rs`. Other modules ask for a
//! property of an event instead of matching on the event.

mod catalogue;

use redis_conformance_manifest::{ManifestSet, Vocabulary, roles::Redis};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{fmt, str::FromStr};

/// Defines [`Event`] from a list of its variants, each with its entry in the catalogue.
macro_rules! registry {
    ($($variant:ident => $spec:path,)+) => {
        /// Something that can happen to a Redis. The variants are in the order of the report.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Event {
            $(#[doc = "See [`Event::meaning`]."] $variant,)+
        }

        impl Event {
            /// Every event, in order.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            pub fn spec(self) -> &'static EventSpec {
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

/// The static description of an event.
pub struct EventSpec {
    /// The name on the command line, such as `pod-deleted`.
    name: &'static str,
    /// A short description of the event, for users.
    help: &'static str,
    /// The name shown to users of Docker Compose, such as `down, up`. `None` if the event does not
    /// run by default for a Compose file.
    compose_name: Option<&'static str>,
    /// The properties that most events lack. They are kept apart so that an entry in the catalogue
    /// can leave them out.
    pub(crate) traits: EventTraits,
    pub needs: EventNeeds,
    pub destroys: Destroys,
    /// Whether Redis gets SIGTERM and its grace period.
    pub graceful: bool,
    /// Whether the event may stop or cordon nodes. That would disturb other tests, so the event
    /// needs exclusive use of the cluster.
    pub disrupts_nodes: bool,
}

/// Properties that only a few events have.
pub struct EventTraits {
    /// A second name on the command line, for users of Docker Compose.
    alias: Option<&'static str>,
    /// The name shown to users of Docker Compose if the data is in the container, not on a volume.
    pub compose_name_without_volume: Option<&'static str>,
    /// Whether the event affects only one Compose service. The matching Compose commands act on all
    /// services unless they are given the name of one.
    pub hits_one_service: bool,
    /// How the event takes the master away, if it is a test of failover.
    pub master_fault: Option<MasterFault>,
    /// Whether the event sends SIGKILL or SIGSTOP to a server.
    pub kills_or_freezes: bool,
    /// Set if the event may start a new pod while the old Redis still runs.
    pub replacement: Option<PodReplacement>,
    /// The resource that the event fills with data, if any.
    pub fills: Option<FilledResource>,
    /// Whether the test needs spare nodes, because the event drains, reboots or loses the node that
    /// Redis runs on. This is narrower than [`EventSpec::disrupts_nodes`]: `power-cut` stops nodes
    /// too, but needs no spare one.
    pub needs_spare_nodes: bool,
    /// Returns the settings that decide the event's result. This matters for an event that runs
    /// only on request. The `gate` command, which compares two versions of the manifests, runs such
    /// an event unasked if these settings differ between the versions.
    pub deciding_settings: fn(&ManifestSet, &Redis) -> Value,
}

impl EventTraits {
    /// The traits of an event that has none of these properties.
    const NONE: Self = Self {
        alias: None,
        compose_name_without_volume: None,
        hits_one_service: false,
        master_fault: None,
        kills_or_freezes: false,
        replacement: None,
        fills: None,
        needs_spare_nodes: false,
        deciding_settings: |_, _| Value::Null,
    };
}

/// How an event makes the master unavailable, so that a replica should take over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MasterFault {
    /// The master crashes or freezes.
    Down,
    /// Only clients can reach the master.
    Isolated,
}

/// How a new pod may start while the old Redis still runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodReplacement {
    /// The workload's update strategy decides.
    ByStrategy,
    /// The old pod is force-deleted, so its replacement does not wait for the old Redis to exit.
    Forced,
}

/// The resource that an event fills with data, to test Redis at the limit of its capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilledResource {
    /// Redis reaches `maxmemory` or the memory limit of its container.
    Memory,
    /// The volume with the data files runs out of space.
    Volume,
    /// Redis gets a full data set, which it must save and load.
    DataSet,
}

/// The condition that must hold for an event to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventNeeds {
    /// The event runs for any deployment.
    Any,
    /// A deployment with more than one pod.
    SeveralPods,
    /// A deployment in which the master has a replica.
    Replicas,
    /// The manifests of an earlier version, which the user gives with `--from`.
    OldManifests,
    /// The user's request. Such an event is called *opt-in*.
    Request,
    /// A deployment whose manifests restore a backup.
    Restore,
}

impl EventNeeds {
    /// Whether the event applies only to a deployment with more than one pod.
    pub fn requires_several_pods(self) -> bool {
        matches!(self, Self::SeveralPods | Self::Replicas)
    }
}

/// The state that an event destroys. Each variant includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destroys {
    /// Every process keeps running.
    Nothing,
    /// The process and the container's own files.
    Container,
    /// Volumes in the node's memory, such as an emptyDir with `medium: Memory`.
    Memory,
    /// The pod and its emptyDirs.
    Pod,
}

impl Event {
    /// Returns the name on the command line, such as `pod-deleted`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.spec().name
    }

    /// Whether the event runs only when the user names it, as `memory-full` does.
    ///
    /// For such an event, the reported counts of acknowledged and lost writes include the writes
    /// made during the event. For other events they cover only the writes made before it.
    pub fn is_opt_in(self) -> bool {
        self.spec().needs == EventNeeds::Request
    }

    /// Returns a short description of the event.
    #[must_use]
    pub fn meaning(self) -> &'static str {
        self.spec().help
    }

    /// Returns the name with spaces, such as `pod deleted`.
    #[must_use]
    pub fn words(self) -> String {
        self.words_in(Vocabulary::OF_KUBERNETES)
    }

    /// Returns the name that the users of a platform know. The command line accepts it too.
    #[doc(hidden)]
    pub fn name_in(self, words: &Vocabulary) -> &'static str {
        self.alias().filter(|_| words.uses_event_aliases).unwrap_or(self.name())
    }

    /// Like [`Self::words`], for the users of a platform.
    #[doc(hidden)]
    pub fn words_in(self, words: &Vocabulary) -> String {
        if self == Self::AllPodsDeleted {
            return words.fill("all {pod}s deleted");
        }
        self.name_in(words).replace('-', " ")
    }

    /// Returns the event's second name, for users of Docker Compose.
    pub fn alias(self) -> Option<&'static str> {
        self.traits().alias
    }

    pub fn traits(self) -> &'static EventTraits {
        &self.spec().traits
    }

    /// Whether the event starts with old manifests and applies the new ones over them.
    pub fn changes_manifests(self) -> bool {
        self.spec().needs == EventNeeds::OldManifests
    }

    /// Whether `--data-size` applies to the event.
    pub fn uses_data_size(self) -> bool {
        matches!(self.traits().fills, Some(FilledResource::Volume | FilledResource::DataSet))
    }

    /// Returns the Docker Compose commands that do the same to a service, if there are any.
    #[must_use]
    pub fn in_compose(self) -> Option<&'static str> {
        self.spec().compose_name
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
        for &event in Self::ALL {
            if event.name() == text || event.alias() == Some(text) {
                return Ok(event);
            }
        }

        let names: Vec<&str> = Self::ALL.iter().map(|event| event.name()).collect();
        Err(format!("events are {}", names.join(", ")))
    }
}
