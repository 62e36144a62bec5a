//! Where manifests run: one trait whose verbs are the specification's; nobody outside asks which
//! target it is.

mod accepted;
mod capability;
#[cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, reason = "only targets on Linux need all of it")
)]
mod capacity;
#[cfg(feature = "docker")]
pub mod docker;
mod exporters;
#[cfg(test)]
pub(crate) mod fake;
pub mod image;
pub(crate) mod image_store;
#[cfg(feature = "kube")]
pub mod kube;
#[cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, reason = "only targets on Linux need all of it")
)]
mod links;
#[cfg(target_os = "linux")]
pub mod local;
#[cfg(not(target_os = "linux"))]
#[path = "elsewhere.rs"]
pub mod local;
mod manner;
mod obstacle;
mod owner;
#[cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, reason = "only targets on Linux need all of it")
)]
mod schedulable;
pub(crate) mod status;

use crate::{
    base::{
        assumption::{Assumption, Kind},
        wait::TimedOut,
    },
    manifest::{Object, ObjectKey, Place},
};
pub(crate) use accepted::{Refusal, apply_accepted, strategy_patch};
use async_trait::async_trait;
pub use capability::{Capability, Unsupported};
pub use capacity::{Disk, Volume};
pub use links::{Link, Loss};
pub use manner::Manner;
#[doc(hidden)]
pub use obstacle::permanent_obstacle as hopeless;
pub use obstacle::{Obstacle, RESTARTS, permanent_obstacle};
pub(crate) use owner::is_of;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    fmt,
    pin::Pin,
    time::{Duration, SystemTime},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::watch,
};

/// The workers of a cluster whose scenarios are all small: one for each of three Redis that must
/// not share one.
pub(crate) const FEW_WORKERS: usize = 3;

/// The annotation of the storage class that claims get which name none.
pub const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

/// The label by which policies know client pods.
pub const CLIENT_LABEL: (&str, &str) = ("app.kubernetes.io/managed-by", "redis-conformance");

/// Why a target failed.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    /// The target lacks a capability.
    #[error(transparent)]
    Unsupported(#[from] Unsupported),
    /// The object is refused as an API server would refuse it.
    #[error("{key} is refused at {place}: {reason}")]
    Refused {
        /// Which object.
        key: ObjectKey,
        /// Its file and line.
        place: Place,
        /// The API server's words.
        reason: String,
    },
    /// A budget keeps the pod from being evicted now.
    #[error("{pod} may not be evicted: {reason}")]
    Kept {
        /// Which pod.
        pod: ObjectKey,
        /// The API server's words.
        reason: String,
    },
    /// There is no such object, pod or container.
    #[error("there is no {0}")]
    Missing(String),
    /// Something did not happen in time.
    #[error(transparent)]
    TimedOut(#[from] TimedOut),
    /// The target itself does not work.
    #[error("{doing}")]
    Broken {
        /// What was being done.
        doing: String,
        /// What went wrong.
        #[source]
        cause: anyhow::Error,
    },
}

impl TargetError {
    /// Wraps a failure of the target itself.
    pub fn broken(doing: impl Into<String>, cause: impl Into<anyhow::Error>) -> Self {
        Self::Broken { doing: doing.into(), cause: cause.into() }
    }
}

/// A container of a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ContainerRef {
    /// The pod's namespace.
    pub namespace: String,
    /// The pod's name.
    pub pod: String,
    /// The container's name.
    pub container: String,
}

impl ContainerRef {
    /// The client pod's container in a namespace.
    #[must_use]
    pub fn of_client(namespace: &str) -> Self {
        Self {
            namespace: namespace.to_owned(),
            pod: "redis-conformance-client".to_owned(),
            container: "client".to_owned(),
        }
    }
}

impl fmt::Display for ContainerRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}, container {}", self.namespace, self.pod, self.container)
    }
}

/// Which process a container is running: proof that a fault happened is a change of this.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    /// The pod's UID.
    pub pod_uid: String,
    /// `restartCount` of the container.
    pub restarts: u32,
    /// When the process was started.
    pub started: SystemTime,
}

/// What a command in a container answered.
#[derive(Clone, Debug)]
pub struct ExecOutput {
    /// The exit code; 128 + signal where a signal ended it.
    pub code: i32,
    /// Its standard output.
    pub stdout: Vec<u8>,
    /// Its standard error.
    pub stderr: Vec<u8>,
}

/// A program started in a container, with its input and output attached.
pub struct Attached {
    /// Its standard input; shut it down to end the program.
    pub stdin: Pin<Box<dyn AsyncWrite + Send>>,
    /// Its standard output.
    pub stdout: Pin<Box<dyn AsyncRead + Send>>,
}

/// How a container is ended from within its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kill {
    /// SIGTERM to the main process: it may save first.
    Term,
    /// SIGKILL: it cannot.
    Kill,
}

/// What becomes of a container that has ended, or else after its next end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Order {
    /// It stays stopped, without a name or an address, until the next order.
    Stop,
    /// It starts once, without a back-off.
    Start,
    /// The same, without the files that it has written outside its volumes.
    Recreate,
    /// Its pod is about to be deleted, as by `docker compose down`. The next pod of its service
    /// gets its address, and no service starts until all such pods are gone.
    Remove,
}

/// What a target that is its own kubelet may leave out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Skip {
    /// A container is ready as soon as all its probes pass.
    pub(crate) probe_delays: bool,
    /// A container that crashes restarts sooner.
    pub(crate) back_offs: bool,
    /// A frequent readiness probe that passes runs only as often as it must fail in a row.
    pub(crate) repeated_probes: bool,
}

impl Skip {
    pub(crate) const ALL: Self =
        Self { probe_delays: true, back_offs: true, repeated_probes: true };
}

/// What `apply` came to.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// Containers that are not started since nothing here stands for their image.
    pub without_program: Vec<WithoutProgram>,
    /// Containers for whose image a fixture of ours stands.
    pub fixtures: Vec<Fixture>,
    /// Images that came from a registry, with all that is in them; of others only the main program
    /// is known.
    pub pulled: BTreeSet<String>,
    /// Images for which a program of this machine runs.
    pub stand_ins: BTreeSet<String>,
    /// Objects and fields that this target does not carry out though it accepts them (a
    /// ServiceMonitor without its CRD); one sentence each.
    pub remarks: Vec<String>,
    /// How what runs differs from what the objects ask for.
    pub assumed: Vec<Assumption>,
}

impl Applied {
    /// Adds a record that reports also show as a remark.
    fn announce(&mut self, record: Assumption) {
        self.remarks.push(record.text.clone());
        self.assumed.push(record);
    }

    /// The text of the record that another version of Redis runs for this image.
    pub(crate) fn other_version(&self, image: &str) -> Option<&String> {
        self.assumed
            .iter()
            .find(|record| record.kind == Kind::OtherVersion && record.subject == image)
            .map(|record| &record.text)
    }

    /// Whether the stand-in may be newer than the image. A tag such as `7` means the latest 7.x,
    /// unless a digest pins it.
    pub(crate) fn may_run_later_version(&self, image: &str) -> bool {
        self.other_version(image).is_some() || self.stand_ins.contains(image) && image.contains('@')
    }

    /// The container, if it is not started.
    #[must_use]
    pub fn left_out(&self, owner: &ObjectKey, container: &str) -> Option<&WithoutProgram> {
        self.without_program
            .iter()
            .find(|without| without.owner == *owner && without.container == container)
    }
}

/// A container that a fixture program of ours stands in for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fixture {
    /// The object whose template has it.
    pub owner: ObjectKey,
    /// The fixture's name: `dispatcher`.
    pub program: String,
}

/// A container that cannot run here.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WithoutProgram {
    /// The object whose template has it.
    pub owner: ObjectKey,
    /// The container's name.
    pub container: String,
    /// Its image.
    pub image: String,
    /// Why the image did not come from its registry, and what to do; nothing where none was asked.
    pub reason: Option<String>,
}

/// One place where a manifest set runs: a cluster of its own, or namespaces of its own on a shared
/// one.
///
/// Objects go in and come out as the API server's JSON, status included, so that steps read the
/// same fields everywhere.
#[async_trait]
pub trait Target: Send + Sync {
    /// For the report only.
    fn name(&self) -> &'static str;

    /// Whether the target can do this here and now; found by trying, not by the target's name.
    /// [`TargetError::Unsupported`] where it cannot, anything else where that could not be found
    /// out.
    async fn capability(&self, capability: Capability) -> Result<(), TargetError>;

    /// Server-side apply of all objects; controllers then do their part in the background.
    async fn apply(&self, objects: &[Object]) -> Result<Applied, TargetError>;

    /// The live object, status included.
    async fn get(&self, key: &ObjectKey) -> Result<Option<Value>, TargetError>;

    /// All live objects of a kind (`Pod`, `Event`, `EndpointSlice` …), in one namespace or in all.
    /// Of nodes those that are for what is tested, and not those for a control plane or for clients
    /// alone.
    async fn list(&self, kind: &str, namespace: Option<&str>) -> Result<Vec<Value>, TargetError>;

    /// A counter that moves with every change of any live object: waits wake by it.
    fn changes(&self) -> watch::Receiver<u64>;

    /// Deletes an object as `kubectl delete` does; `grace` replaces the object's own grace period
    /// (0 is `--force`). Returns once the deletion is accepted. A pod's frozen containers are
    /// killed at once if it is deleted by force, so that clients see a crash and not a hang.
    async fn delete(&self, key: &ObjectKey, grace: Option<Duration>) -> Result<(), TargetError>;

    /// Asks once for a pod's eviction; [`TargetError::Kept`] while a budget keeps it. Returns once
    /// the eviction is accepted.
    async fn evict(&self, pod: &ObjectKey) -> Result<(), TargetError>;

    /// A JSON merge patch, refused as an API server would refuse it.
    async fn patch(&self, key: &ObjectKey, patch: &Value) -> Result<Value, TargetError>;

    /// Runs a command in a container and waits for its end.
    async fn exec(
        &self,
        container: &ContainerRef,
        command: &[&str],
        stdin: &[u8],
    ) -> Result<ExecOutput, TargetError>;

    /// Starts a command in a container and keeps its input and output.
    async fn attach(
        &self,
        container: &ContainerRef,
        command: &[&str],
    ) -> Result<Attached, TargetError>;

    /// What the container wrote to standard output and error, of the running or of the previous
    /// instance.
    async fn logs(&self, container: &ContainerRef, previous: bool) -> Result<Vec<u8>, TargetError>;

    /// The log of the running instance from its start, as `kubectl logs -f` streams it. It ends
    /// with the instance's last line, even if the pod is deleted meanwhile.
    /// [`TargetError::Missing`] if the container is not running.
    async fn follow_logs(
        &self,
        container: &ContainerRef,
    ) -> Result<Pin<Box<dyn AsyncRead + Send>>, TargetError> {
        let reason = format!("it cannot stream the log of {container}");
        Err(Unsupported { capability: Capability::Field("follow-logs".into()), reason }.into())
    }

    /// The container's main process as it is now.
    async fn process(&self, container: &ContainerRef) -> Result<Process, TargetError>;

    /// Sends the signal to the container's main process from its node.
    async fn kill(&self, container: &ContainerRef, how: Kill) -> Result<(), TargetError>;

    /// Decides whether a container starts again, in place of its restart policy. It sends no
    /// signal.
    async fn order(&self, _container: &ContainerRef, _order: Order) -> Result<(), TargetError> {
        let reason =
            "a kubelet restarts every container that ends; use the target local or docker".into();
        Err(Unsupported { capability: Capability::Field("stopped containers".into()), reason }
            .into())
    }

    /// Stops every process of the container (SIGSTOP); its sockets stay open.
    async fn freeze(&self, container: &ContainerRef) -> Result<(), TargetError>;

    /// Whether the container's main process is there and stands still.
    async fn is_frozen(&self, container: &ContainerRef) -> Result<bool, TargetError>;

    /// Lets a frozen container run on.
    async fn thaw(&self, container: &ContainerRef) -> Result<(), TargetError>;

    /// Drops packets of these links without a word, of connections that stand as of new ones. A
    /// link is between the addresses that its pods have now; what comes from their nodes, probes
    /// among it, still arrives.
    async fn cut(&self, links: &[Link], _lost: Loss) -> Result<(), TargetError> {
        Err(no_partition(links).into())
    }

    /// Lets all packets through again; a link that loses none stays as it is.
    async fn heal(&self, links: &[Link]) -> Result<(), TargetError> {
        Err(no_partition(links).into())
    }

    /// Takes a node's power: its processes are gone, the control plane notices by and by.
    async fn stop_node(&self, node: &str) -> Result<(), TargetError> {
        Err(no_node_faults(node).into())
    }

    /// Gives it back: its pods' containers are restarted from what the node's disks kept.
    async fn start_node(&self, node: &str) -> Result<(), TargetError> {
        Err(no_node_faults(node).into())
    }

    /// Stops everything at once, keeps only volumes, and starts again.
    async fn restart_everything(&self) -> Result<(), TargetError>;

    /// A client pod in the namespace, ready, whose container has this program at
    /// `/usr/local/bin/redis-conformance`; made at the first call.
    async fn client(&self, namespace: &str) -> Result<ContainerRef, TargetError>;

    /// Another client pod, with this name and only these labels, so that network policies take it
    /// for an application. The caller deletes it.
    async fn client_with_labels(
        &self,
        container: &ContainerRef,
        _labels: &Value,
    ) -> Result<(), TargetError> {
        Err(Unsupported {
            capability: Capability::NetworkPolicies,
            reason: format!("it cannot start {container}"),
        }
        .into())
    }

    /// The name under which a client pod here reaches what the manifests call by that host:
    /// namespaces may have other names.
    fn host(&self, name: &str) -> String {
        name.to_owned()
    }

    /// From now on these waits are shortened, if the target is its own kubelet.
    fn skip_waits(&self, _skip: Skip) {}

    /// When the pod would have been ready on a cluster, if it became ready early since then.
    fn skipped_until(&self, _pod: &ObjectKey) -> Option<std::time::Instant> {
        None
    }

    /// From now on the directories of new volumes belong to root and only root may write, as on a
    /// fresh block device.
    async fn new_volumes_belong_to_root(&self) -> Result<(), TargetError> {
        Err(Unsupported {
            capability: Capability::RootOwnedVolumes,
            reason: "its storage makes directories that everybody may write".into(),
        }
        .into())
    }

    /// What a container tried and this machine refused, although a cluster would allow it. The
    /// scenario then proves nothing.
    async fn limit_hit(&self) -> Option<Unsupported> {
        None
    }

    /// Whether network policies may learn of a pod some seconds after its start, as those of k3s
    /// do.
    fn has_late_policies(&self) -> bool {
        false
    }

    /// The volumes that an image declares; `None` if the image itself is not at hand.
    async fn image_volumes(&self, _image: &str) -> Option<Vec<std::path::PathBuf>> {
        None
    }

    /// The bytes of memory and of disk that are free for data. Unsupported where the nodes are not
    /// on this machine.
    async fn room(&self) -> Result<u64, TargetError> {
        Err(capacity::no_room())
    }

    /// Fails unless a container that exceeds its memory limit is killed, even if only polling can
    /// show that.
    async fn enforce_memory_limits(&self) -> Result<(), TargetError> {
        self.capability(Capability::MemoryLimit).await
    }

    /// From now on each new volume is a file system of its own. Its files count as memory, so
    /// memory limits are lifted.
    async fn make_volumes_resizable(&self) -> Result<(), TargetError> {
        Err(capacity::no_volume_size())
    }

    /// The resizable volume that holds this directory of a running container.
    async fn volume(
        &self,
        _container: &ContainerRef,
        _directory: &str,
    ) -> Result<Box<dyn Volume>, TargetError> {
        Err(capacity::no_volume_size())
    }

    /// Watches the volume that holds this directory. When the pod's processes have ended, what they
    /// did not sync is dropped.
    async fn watch_disk(
        &self,
        _container: &ContainerRef,
        _directory: &str,
    ) -> Result<watch::Receiver<Disk>, TargetError> {
        Err(Unsupported {
            capability: Capability::PowerLoss,
            reason: "a killed process keeps its node's page cache".into(),
        }
        .into())
    }

    /// The command line with which a person opens a shell in the running container, from a terminal
    /// outside of this program.
    async fn shell(&self, container: &ContainerRef) -> Result<String, TargetError> {
        let reason = format!("no terminal reaches {container} from outside");
        Err(Unsupported { capability: Capability::Shell, reason }.into())
    }

    /// Takes everything down and waits until it is gone.
    async fn down(&self) -> Result<(), TargetError>;
}

fn no_partition(links: &[Link]) -> Unsupported {
    let links: Vec<String> = links.iter().map(ToString::to_string).collect();
    Unsupported {
        capability: Capability::Partition,
        reason: format!("it has no power over the way from {}", links.join(", ")),
    }
}

fn no_node_faults(node: &str) -> Unsupported {
    Unsupported {
        capability: Capability::NodeFaults,
        reason: format!("it has no power over node {node}"),
    }
}
