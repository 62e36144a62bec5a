//! The environments that manifests run in, behind the one trait `Target`.
//!
//! Start at that trait in this file. Objects pass through it as the API server's JSON, so callers
//! read the same fields on every target. Steps and the code that injects faults never ask which
//! target they use. They ask for a `Capability`, which the target detects by trying it out. A
//! capability that it lacks is a `TargetError::Unsupported`.
//!
//! The crates `local` and `kube` implement the trait, and `fake.rs` does so for unit tests. The crate
//! `docker` runs the same command again inside one Linux container.

mod accepted;
mod addresses;
#[cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, reason = "only targets on Linux need all of it")
)]
pub mod capacity;
mod exporters;
pub mod fake;
mod ignored;
mod inactive;
#[cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, reason = "only targets on Linux need all of it")
)]
pub mod links;
mod manner;
mod obstacle;
mod owner;
#[cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, reason = "only targets on Linux need all of it")
)]
pub mod schedulable;
pub mod status;

pub use accepted::{RefusedObject, apply_accepted, strategy_patch};
pub use addresses::{ForeignServer, OwnAddresses};
use async_trait::async_trait;
pub use capacity::{Disk, Volume};
pub use ignored::{IgnoredField, without_ignored_fields};
pub use inactive::{DOCKER_STORE, InactiveObject, InactiveObjects, InactiveReason, POLLED_LIMIT};
pub use links::{Link, Loss};
pub use manner::Manner;
pub use obstacle::{Obstacle, RESTARTS, permanent_obstacle};
pub use owner::pod_belongs_to;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, ProposedVerdict},
    capability::Capability,
    wait::TimedOut,
};
use redis_conformance_manifest::{Object, ObjectKey, Place};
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

/// The number of worker nodes in a cluster that runs only small scenarios: one for each of three
/// Redis servers that must not share a node.
pub const SMALL_CLUSTER_WORKERS: usize = 3;

/// The annotation that marks the default storage class.
pub const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

/// The label that network policies can use to select client pods.
pub const CLIENT_LABEL: (&str, &str) = ("app.kubernetes.io/managed-by", "redis-conformance");

/// The error for a capability that the target lacks.
#[derive(Clone, Debug, thiserror::Error)]
#[error("this target lacks {capability}: {reason}")]
pub struct Unsupported {
    /// The missing capability.
    pub capability: Capability,
    /// Why the capability is missing, and how to get it.
    pub reason: String,
}

/// Why a target failed.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    /// The target lacks a capability.
    #[error(transparent)]
    Unsupported(#[from] Unsupported),
    /// An object was refused, as an API server would refuse it.
    #[error("{key} is refused at {place}: {reason}")]
    Refused {
        /// The refused object.
        key: ObjectKey,
        /// The file and line that define the object.
        place: Place,
        /// The API server's message.
        reason: String,
    },
    /// A PodDisruptionBudget currently blocks the eviction of a pod.
    #[error("{pod} may not be evicted: {reason}")]
    Kept {
        /// The pod that was to be evicted.
        pod: ObjectKey,
        /// The API server's message.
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
        /// The operation that failed.
        doing: String,
        /// The underlying error.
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
    /// Returns the container of the client pod in this namespace.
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

/// Identifies the process that a container is running. A change proves that a fault took effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    /// The pod's UID.
    pub pod_uid: String,
    /// `restartCount` of the container.
    pub restarts: u32,
    /// When the process was started.
    pub started: SystemTime,
}

/// The result of a command that ran in a container.
#[derive(Clone, Debug)]
pub struct ExecOutput {
    /// The exit code, or 128 + the signal's number if a signal killed the command.
    pub code: i32,
    /// The command's standard output.
    pub stdout: Vec<u8>,
    /// The command's standard error.
    pub stderr: Vec<u8>,
}

/// A program started in a container, with its input and output attached.
pub struct Attached {
    /// The program's standard input. Shut it down to end the program.
    pub stdin: Pin<Box<dyn AsyncWrite + Send>>,
    /// The program's standard output.
    pub stdout: Pin<Box<dyn AsyncRead + Send>>,
}

/// The signal with which a node terminates a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kill {
    /// SIGTERM to the main process, which may save its data first.
    Term,
    /// SIGKILL, which leaves no time to save.
    Kill,
}

/// The pods whose processes a scenario may kill or freeze.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signalled {
    /// Those that run a Redis or a Sentinel.
    Servers,
    /// Those of the applications too.
    Everything,
}

/// An instruction that overrides a container's restart policy.
///
/// It applies at once to a container that has exited, and otherwise after the next exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Order {
    /// Stay stopped, without a host name or an IP address, until the next order.
    Stop,
    /// Start once, without a back-off.
    Start,
    /// Like `Start`, but discard the files that the container wrote outside its volumes.
    Recreate,
    /// Announce that the pod is about to be deleted, as by `docker compose down`. The next pod of
    /// the same Compose service then gets this pod's address. No service starts again until all
    /// pods with this order are gone.
    Remove,
}

/// The waits that a target may shorten if it implements the kubelet itself. Each field says whether
/// that wait is shortened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Skip {
    /// The kubelets' clock jumps to the next probe that may make a container ready.
    pub probe_delays: bool,
    /// The same clock jumps to the restart of a container that has crashed.
    pub back_offs: bool,
    /// A readiness probe with a short period runs less often while it passes: only once per
    /// `failureThreshold` periods.
    pub repeated_probes: bool,
}

impl Skip {
    pub const ALL: Self = Self { probe_delays: true, back_offs: true, repeated_probes: true };
}

/// The result of [`Target::apply`]: how the running objects differ from the manifests.
///
/// For example, if a container's image is not available, a stand-in may run in its place. That is a
/// program of this machine, such as its own `redis-server`.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// Containers that are not started, because neither their image nor a stand-in is available.
    pub without_program: Vec<WithoutProgram>,
    /// Containers in which a fixture, an example program of this crate, replaces the image.
    pub fixtures: Vec<Fixture>,
    /// Images that were pulled from a registry, so all their files are present. For other images
    /// only the main program is known.
    pub pulled: BTreeSet<String>,
    /// Images that are replaced by a program of this machine.
    pub stand_ins: BTreeSet<String>,
    /// The Redis images among those whose stand-in has a later major version than their tag.
    #[doc(hidden)]
    pub newer_stand_ins: BTreeSet<String>,
    /// Sentences for the report. There is one for each object or field that the target accepts but
    /// ignores, such as a ServiceMonitor without its CRD. The texts of some entries of `assumed`
    /// are repeated here.
    pub remarks: Vec<String>,
    /// The differences between the running deployment and the manifests.
    pub assumed: Vec<Assumption>,
    /// The objects that the target accepts although they have no effect there.
    #[doc(hidden)]
    pub inactive: Vec<InactiveObject>,
}

impl Applied {
    /// Records an assumption: a difference between the running deployment and the manifests. Also
    /// adds its text to the remarks that reports show.
    pub fn add_reported_assumption(&mut self, assumption: Assumption) {
        self.remarks.push(assumption.text.clone());
        self.assumed.push(assumption);
    }

    /// If another Redis version runs in place of this image, returns the sentence that says so.
    pub fn other_version(&self, image: &str) -> Option<&String> {
        self.assumed
            .iter()
            .find(|assumption| {
                assumption.kind == AssumptionKind::OtherVersion && assumption.subject == image
            })
            .map(|assumption| &assumption.text)
    }

    /// Whether the Redis that runs in place of `image` may be newer than the one in the image.
    ///
    /// That is so if it is known to be another version. It is also so for a stand-in of an image
    /// with a digest: `redis:7` means the latest 7.x, but `redis:7@sha256:…` may be pinned to 7.0,
    /// while the stand-in is 7.4.
    pub fn may_run_later_version(&self, image: &str) -> bool {
        let has_digest = image.contains('@');
        self.other_version(image).is_some() || (has_digest && self.stand_ins.contains(image))
    }

    /// Returns the entry for a container that was not started, because it has neither an image nor
    /// a stand-in. Returns `None` for any other container.
    #[must_use]
    pub fn left_out(&self, owner: &ObjectKey, container: &str) -> Option<&WithoutProgram> {
        self.without_program
            .iter()
            .find(|entry| entry.owner == *owner && entry.container == container)
    }
}

/// A container in which a fixture, an example program of this crate, replaces the image.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fixture {
    /// The object whose pod template has the container.
    pub owner: ObjectKey,
    /// The fixture's name, such as `dispatcher`.
    pub program: String,
}

/// A container that cannot run, because neither its image nor a stand-in is available.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WithoutProgram {
    /// The object whose pod template has the container.
    pub owner: ObjectKey,
    /// The container's name.
    pub container: String,
    /// The container's image.
    pub image: String,
    /// Why the pull failed, and what to do about it. `None` if no registry was asked.
    pub reason: Option<String>,
}

/// An environment that runs one manifest set: a dedicated cluster, or dedicated namespaces on a
/// shared cluster.
///
/// Objects are passed and returned as the API server's JSON, including their status, so steps read
/// the same fields on every target.
#[async_trait]
pub trait Target: Send + Sync {
    /// Returns the target's name. Use it only in reports.
    fn name(&self) -> &'static str;

    /// Checks that the target has this capability right now. The answer comes from a probe, not
    /// from the target's name.
    ///
    /// Fails with [`TargetError::Unsupported`] if the capability is missing. Any other error means
    /// that the check was inconclusive.
    async fn capability(&self, capability: Capability) -> Result<(), TargetError>;

    /// Applies all objects with server-side apply. Controllers then reconcile them in the
    /// background.
    async fn apply(&self, objects: &[Object]) -> Result<Applied, TargetError>;

    /// Returns the live object with its status, or `None` if it does not exist.
    async fn get(&self, key: &ObjectKey) -> Result<Option<Value>, TargetError>;

    /// Lists the live objects of a kind (`Pod`, `Event`, `EndpointSlice` …) in one namespace, or in
    /// all.
    ///
    /// A list of nodes has only those that run the deployment under test. Nodes reserved for the
    /// control plane or for clients are left out.
    async fn list(&self, kind: &str, namespace: Option<&str>) -> Result<Vec<Value>, TargetError>;

    /// Returns a counter that changes whenever any live object does. Waits use it to wake up.
    fn changes(&self) -> watch::Receiver<u64>;

    /// Deletes an object like `kubectl delete`, and returns once the deletion is accepted.
    ///
    /// `grace` overrides the object's grace period; 0 means `--force`. A forced deletion kills a
    /// pod's frozen containers at once, so that clients see a crash and not a hang.
    async fn delete(&self, key: &ObjectKey, grace: Option<Duration>) -> Result<(), TargetError>;

    /// Requests the eviction of a pod once, and returns when it is accepted. Fails with
    /// [`TargetError::Kept`] while a PodDisruptionBudget blocks it.
    async fn evict(&self, pod: &ObjectKey) -> Result<(), TargetError>;

    /// Applies a JSON merge patch, or refuses it as an API server would.
    async fn patch(&self, key: &ObjectKey, patch: &Value) -> Result<Value, TargetError>;

    /// Runs a command in a container and waits for it to exit.
    async fn exec(
        &self,
        container: &ContainerRef,
        command: &[&str],
        stdin: &[u8],
    ) -> Result<ExecOutput, TargetError>;

    /// Starts a command in a container and attaches to its input and output.
    async fn attach(
        &self,
        container: &ContainerRef,
        command: &[&str],
    ) -> Result<Attached, TargetError>;

    /// Returns the standard output and error of the container's current or `previous` instance.
    async fn logs(&self, container: &ContainerRef, previous: bool) -> Result<Vec<u8>, TargetError>;

    /// Streams the log of the running instance from its start, like `kubectl logs -f`.
    ///
    /// The stream ends with the instance's last line, even if the pod is deleted meanwhile. Fails
    /// with [`TargetError::Missing`] if the container is not running.
    async fn follow_logs(
        &self,
        container: &ContainerRef,
    ) -> Result<Pin<Box<dyn AsyncRead + Send>>, TargetError> {
        let reason = format!("it cannot stream the log of {container}");
        Err(Unsupported { capability: Capability::Field("follow-logs".into()), reason }.into())
    }

    /// Identifies the container's current main process.
    async fn process(&self, container: &ContainerRef) -> Result<Process, TargetError>;

    /// Announces, before anything is applied, that [`Self::kill`] or [`Self::freeze`] may follow. A
    /// target without access to its nodes must prepare the pods for that.
    fn prepare_for_signals(&self, _signalled: Signalled) {}

    /// Sends the signal to the container's main process.
    async fn kill(&self, container: &ContainerRef, signal: Kill) -> Result<(), TargetError>;

    /// Overrides the restart policy that decides whether the container starts again. Sends no
    /// signal.
    async fn order(&self, _container: &ContainerRef, _order: Order) -> Result<(), TargetError> {
        let reason =
            "a kubelet restarts every container that ends; use the target local or docker".into();
        let capability = Capability::Field("stopped containers".into());
        Err(Unsupported { capability, reason }.into())
    }

    /// Stops every process of the container (SIGSTOP); its sockets stay open.
    async fn freeze(&self, container: &ContainerRef) -> Result<(), TargetError>;

    /// Whether the container's main process exists and is stopped.
    async fn is_frozen(&self, container: &ContainerRef) -> Result<bool, TargetError>;

    /// Resumes a frozen container.
    async fn thaw(&self, container: &ContainerRef) -> Result<(), TargetError>;

    /// Silently drops packets on these links, for both established and new connections. A link is
    /// the traffic from one pod to another, and `loss` says whether all packets are dropped or only
    /// some.
    ///
    /// The rule is tied to the IP addresses that the pods have now. Traffic from their nodes,
    /// including probes, still arrives.
    async fn cut(&self, links: &[Link], _loss: Loss) -> Result<(), TargetError> {
        Err(partition_unsupported(links).into())
    }

    /// Stops dropping packets on these links. A link that is not cut is left alone.
    async fn heal(&self, links: &[Link]) -> Result<(), TargetError> {
        Err(partition_unsupported(links).into())
    }

    /// Powers a node off. Its processes die, and the control plane notices some time later.
    async fn stop_node(&self, node: &str) -> Result<(), TargetError> {
        Err(node_faults_unsupported(node).into())
    }

    /// Powers a node on again. Its pods' containers restart with the data that survived on its
    /// disks.
    async fn start_node(&self, node: &str) -> Result<(), TargetError> {
        Err(node_faults_unsupported(node).into())
    }

    /// Stops everything at once, keeps only volumes, and starts again.
    async fn restart_everything(&self) -> Result<(), TargetError>;

    /// Returns the container of a ready client pod in the namespace. A client pod is one that the
    /// run adds to reach Redis from inside the cluster. The first call creates it.
    ///
    /// The container has this program at `/usr/local/bin/redis-conformance`.
    async fn client(&self, namespace: &str) -> Result<ContainerRef, TargetError>;

    /// Starts another client pod, with the names in `container` and only these labels, so that
    /// network policies treat it as an application. The caller deletes it.
    async fn client_with_labels(
        &self,
        container: &ContainerRef,
        _labels: &Value,
    ) -> Result<(), TargetError> {
        let reason = format!("it cannot start {container}");
        Err(Unsupported { capability: Capability::NetworkPolicies, reason }.into())
    }

    /// Translates a host name from the manifests to the name that a client pod must use on this
    /// target, where namespaces may have been renamed.
    fn host(&self, name: &str) -> String {
        name.to_owned()
    }

    /// Returns the fields of a pod that the target does not carry out.
    fn ignored_fields(&self) -> &'static [IgnoredField] {
        &[]
    }

    /// Shortens these waits from now on, if the target implements the kubelet itself.
    fn skip_waits(&self, _skip: Skip) {}

    /// Returns the time at which a real cluster would have reported the pod ready, if skipped waits
    /// made it ready earlier.
    fn skipped_until(&self, _pod: &ObjectKey) -> Option<std::time::Instant> {
        None
    }

    /// Makes all future volumes root-owned and writable only by root, like a fresh block device.
    async fn new_volumes_belong_to_root(&self) -> Result<(), TargetError> {
        let reason = "its storage makes directories that everybody may write".into();
        Err(Unsupported { capability: Capability::RootOwnedVolumes, reason }.into())
    }

    /// Returns something that a container tried and this machine refused, although a cluster would
    /// allow it. An example is a change to another user, on a machine that can run processes under
    /// only one. The result of the scenario then says nothing about the manifests.
    async fn limit_hit(&self) -> Option<Unsupported> {
        None
    }

    /// Returns the addresses to which our clients may write. `None` if pods have a network of their
    /// own, without other servers.
    async fn own_addresses(&self) -> Result<Option<OwnAddresses>, TargetError> {
        Ok(None)
    }

    /// Notes a server outside of [`Self::own_addresses`] that a client was sent to.
    fn note_foreign_server(&self, _server: ForeignServer) {}

    /// Returns the differences that come from keeping the run from other servers, such as a blocked
    /// connection. It looks at the pods that can affect this verdict, and remembers what earlier
    /// calls have seen.
    async fn network_assumptions(
        &self,
        _verdict: ProposedVerdict,
    ) -> Result<Vec<Assumption>, TargetError> {
        Ok(Vec::new())
    }

    /// Returns how long a pod without a node may have to wait until an autoscaler adds one.
    fn new_node_timeout(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether network policies may apply to a new pod only some seconds after its start, as those
    /// of k3s do.
    fn has_late_policies(&self) -> bool {
        false
    }

    /// Returns the volumes that an image declares; `None` if the real image is not available.
    async fn image_volumes(&self, _image: &str) -> Option<Vec<std::path::PathBuf>> {
        None
    }

    /// Returns how many bytes of data fit into both the free memory and the free disk space.
    /// Unsupported if the nodes are not on this machine.
    async fn room(&self) -> Result<u64, TargetError> {
        Err(capacity::fill_unsupported())
    }

    /// Makes sure that a container which exceeds its memory limit is killed, and fails if the
    /// target cannot do that. It is enough if the target notices the excess only by polling.
    async fn enforce_memory_limits(&self) -> Result<(), TargetError> {
        self.capability(Capability::MemoryLimit).await
    }

    /// Gives each future volume its own file system, whose size can be changed. That file system is
    /// in memory, and its files would count against the container's memory limit, so those limits
    /// are lifted.
    async fn make_volumes_resizable(&self) -> Result<(), TargetError> {
        Err(capacity::volume_size_unsupported())
    }

    /// Returns the resizable volume that holds this directory of a running container.
    async fn volume(
        &self,
        _container: &ContainerRef,
        _directory: &str,
    ) -> Result<Box<dyn Volume>, TargetError> {
        Err(capacity::volume_size_unsupported())
    }

    /// Prepares a simulated power loss: starts to watch which data the pod's processes sync on the
    /// volume that holds this directory. When they have all exited, the data that they did not sync
    /// is dropped.
    async fn watch_disk(
        &self,
        _container: &ContainerRef,
        _directory: &str,
    ) -> Result<watch::Receiver<Disk>, TargetError> {
        let reason = "a killed process keeps its node's page cache".into();
        Err(Unsupported { capability: Capability::PowerLoss, reason }.into())
    }

    /// Returns the command line that opens a shell in the running container from the user's own
    /// terminal.
    async fn shell(&self, container: &ContainerRef) -> Result<String, TargetError> {
        let reason = format!("no terminal reaches {container} from outside");
        Err(Unsupported { capability: Capability::Shell, reason }.into())
    }

    /// Tears everything down and waits until it is gone.
    async fn down(&self) -> Result<(), TargetError>;
}

fn partition_unsupported(links: &[Link]) -> Unsupported {
    let links: Vec<String> = links.iter().map(ToString::to_string).collect();
    Unsupported {
        capability: Capability::Partition,
        reason: format!("it has no power over the way from {}", links.join(", ")),
    }
}

fn node_faults_unsupported(node: &str) -> Unsupported {
    Unsupported {
        capability: Capability::NodeFaults,
        reason: format!("it has no power over node {node}"),
    }
}
