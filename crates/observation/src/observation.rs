//! The *observation*: everything that one run recorded while it injected an event, such as
//! `pod-deleted`. It is plain data, so a saved observation can be checked again without a cluster.
//!
//! An *open login* is a way to use a password-protected Redis without its password.

use super::{
    listening::ListeningRecord,
    persistence::PersistenceSetup,
    result::Rollback,
    view::{HealthProblem, HealthView, Member, RedisTopology},
};
use crate::{
    capacity::Capacity,
    events::{Event, FilledResource},
};
use redis_conformance_manifest::{ManifestSet, Place, Vocabulary};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Range,
};

/// The version of `observation.json`. A file without one has version 1.
///
/// The type holds no number. It is always written as the current version, and reading it fails if
/// the file has a newer one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "u64", into = "u64")]
pub struct SchemaVersion;

impl SchemaVersion {
    /// Adding a field does not raise the version.
    const CURRENT: u64 = 1;
}

impl From<SchemaVersion> for u64 {
    fn from(_: SchemaVersion) -> Self {
        SchemaVersion::CURRENT
    }
}

impl TryFrom<u64> for SchemaVersion {
    type Error = String;

    fn try_from(version: u64) -> Result<Self, String> {
        if version > Self::CURRENT {
            return Err(format!(
                "this version reads observations up to schema {}: update redis-conformance to \
                 read schema {version}",
                Self::CURRENT
            ));
        }
        Ok(Self)
    }
}

/// The record of one event. Times are milliseconds since the run began.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct EventObservation {
    /// Written first, so that a newer file is refused before a changed field fails to parse.
    pub schema: SchemaVersion,
    /// `None` if no event was injected.
    pub event: Option<Event>,
    /// Whether texts about the run use the words of Docker Compose.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub of_compose: bool,
    /// Why the event could not happen to this deployment.
    pub skipped: Option<String>,
    /// The workload under test: `StatefulSet shop/redis`.
    pub workload: String,
    pub topology: RedisTopology,
    /// The custom resource, if an operator runs the workload: `RedisFailover shop/redis`.
    pub operator: Option<String>,
    /// The images that really ran. Any other image may have been replaced by a stand-in.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub pulled: BTreeSet<String>,
    /// The images that are known to have been replaced by a stand-in.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub stand_ins: BTreeSet<String>,
    /// Whether the run formed the Redis Cluster itself, because nothing in the manifests does.
    pub formed_cluster: bool,
    /// The name and log of a Job or Compose service that should have formed the Redis Cluster.
    pub failed_job: Option<(String, ContainerLog)>,
    /// The exit code of `failed_job`, if it has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_job_exit: Option<i32>,
    /// Whether `failed_job` ended because it could not install a package.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub failed_job_cannot_install: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub early_starts: Vec<EarlyStart>,
    /// The *set-ups* that ran a second time, such as `Deployment default/join`. A set-up is a
    /// workload that forms the Redis Cluster. `docker compose up` starts it again even if the nodes
    /// have come back with their slots, and it may then reset them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rerun_setups: Vec<String>,
    /// The workloads that should have joined the tested Redis Cluster, but have not. If the
    /// manifests spread a Cluster over several workloads, only one is tested and the others share
    /// its result. That result does not hold for the workloads listed here.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outside_cluster: Vec<String>,
    pub route: ClientRoute,
    /// The deployment before the event.
    pub before: SettledState,
    /// The deployment at the end.
    pub after: Option<SettledState>,
    /// The views in which roles changed, since the event began.
    pub views: Vec<HealthView>,
    pub faults: Vec<InjectedFault>,
    pub shards: Vec<ShardRecord>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub applications: Vec<ApplicationRecord>,
    /// Whether the client of Redis wrote only for comparison with the applications. No step then
    /// forbids the loss of its writes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub redis_client_is_reference: bool,
    pub services: Vec<ServiceSample>,
    /// The applications' connections, before the event and after it.
    pub connections: Vec<ConnectionAttempt>,
    /// The logins that worked without the password before the event.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub open_logins: Vec<OpenLogin>,
    /// The end of each log, oldest container first. Includes deleted pods.
    pub logs: Vec<ContainerLog>,
    /// Kubernetes events of type `Warning`, and `Killing` events.
    pub warnings: Vec<Warning>,
    pub crashes: Vec<CrashRecord>,
    /// The probes that fail because their server refuses their login.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refused_probes: Vec<RefusedProbe>,
    /// Sentinels, replicas and proxies that did not run: workload, container and the image that is
    /// not available.
    pub left_out: Vec<(String, String, String)>,
    /// Why the rollout did not finish.
    pub stuck_rollout: Option<String>,
    /// Whether all old pods still run although the rollout is stuck. There is then nothing to
    /// recover from.
    pub old_pods_serve: bool,
    /// Names the faults that were not injected because an earlier fault ended badly, such as
    /// `the second crash`.
    pub faults_left_out: Option<String>,
    /// Evidence that the machine stalled after the event began.
    pub stall: Option<String>,
    /// When Kubernetes would have put the new Redis behind its Service. This is set only if the run
    /// saved time by skipping the delays of probes. Clients then reconnect too early, so the outage
    /// is counted up to this time instead.
    pub skipped_until_ms: Option<u64>,
    pub upgrade: Option<Upgrade>,
    /// The measurements of an event that takes Redis to a limit, such as `memory-full`.
    pub capacity: Option<Capacity>,
    /// Whether the watched applications waited for jobs and messages, before the fault and after
    /// it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listening: Option<ListeningRecord>,
}

impl EventObservation {
    pub fn words(&self) -> &'static Vocabulary {
        Vocabulary::new(self.of_compose)
    }

    /// Whether the event applied new manifests over old ones.
    pub fn is_upgrade(&self) -> bool {
        self.event.is_some_and(Event::changes_manifests)
    }

    /// Whether the last wait for recovery ended without problems; `None` if there was no such wait.
    pub fn has_recovered(&self) -> Option<bool> {
        self.after.as_ref().map(|after| after.problems.is_empty())
    }

    /// Returns the open logins that the manifests under test cause. After an upgrade, these are
    /// only the logins that the old manifests did not have.
    pub fn own_open_logins(&self) -> &[OpenLogin] {
        if !self.is_upgrade() {
            return &self.open_logins;
        }
        self.upgrade.as_ref().map_or(&[], |upgrade| &upgrade.open_logins)
    }

    /// Whether the event is one that fills this resource, such as the memory or the volume.
    pub fn event_fills(&self, resource: FilledResource) -> bool {
        self.event.is_some_and(|event| event.traits().fills == Some(resource))
    }

    /// Returns the state of the deployment just before this fault began.
    pub fn view_before(&self, fault: &InjectedFault) -> Option<&HealthView> {
        // A poll that begins in the same millisecond as the fault may already see its effect. So
        // such a view is used only if there is no earlier one.
        self.views
            .iter()
            .rfind(|view| view.at_ms < fault.at_ms)
            .or_else(|| self.views.iter().find(|view| view.at_ms == fault.at_ms))
    }

    /// Counts the Sentinels of `view` that name the Redis of this pod as master. The pod keeps
    /// every name and address that it had, also after it is gone.
    pub fn votes_for_pod(&self, pod: &str, view: &HealthView) -> usize {
        let sightings: Vec<&Member> = (self.views.iter().chain([&self.before.view, view]))
            .flat_map(|view| &view.members)
            .filter(|member| member.pod == pod)
            .collect();
        view.monitors()
            .filter(|(_, monitor)| sightings.iter().any(|member| monitor.points_to(member)))
            .count()
    }

    /// Sets the event by which lost data is judged, unless an earlier event already excuses a loss.
    ///
    /// A scenario may inject several events. Suppose that the data is on an emptyDir, and that the
    /// pod is deleted before a container is killed. The data should survive the kill, but not the
    /// deletion. So `pod-deleted` stays, or else the kill would be blamed for the loss.
    pub fn set_event(&mut self, event: Event) {
        let earlier_may_lose_data = self.event.is_some_and(|earlier| {
            self.shards.iter().any(|shard| shard.persistence.guarantee(earlier).is_none())
        });
        if !earlier_may_lose_data {
            self.event = Some(event);
        }
    }
}

/// How clients connect to Redis. It is serialized as the text that reports show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum ClientRoute {
    /// No client was started.
    #[default]
    None,
    Service(String),
    /// The name of the proxy's Service.
    Proxy(String),
    Sentinels,
    Cluster,
    Pods,
}

impl ClientRoute {
    /// Returns the name of the Service, if clients reach Redis through one without a proxy.
    pub fn service(&self) -> Option<&str> {
        if let Self::Service(name) = self { Some(name) } else { None }
    }

    /// Describes the route in the words and names of these manifests.
    pub fn describe(&self, set: &ManifestSet) -> String {
        let Vocabulary { service, pod, .. } = set.words();
        match self {
            Self::None => String::new(),
            Self::Service(name) => format!("{service} {}", set.written_name(name)),
            Self::Proxy(name) => format!("the proxy behind {service} {}", set.written_name(name)),
            Self::Sentinels => "the Sentinels".into(),
            Self::Cluster => "the cluster's redirects".into(),
            Self::Pods => format!("the {pod}'s address"),
        }
    }
}

impl fmt::Display for ClientRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe(&ManifestSet::default()))
    }
}

impl From<ClientRoute> for String {
    fn from(route: ClientRoute) -> Self {
        route.to_string()
    }
}

impl From<String> for ClientRoute {
    fn from(text: String) -> Self {
        // This reverses `Display`: it finds the route that prints as `text`. If the text names a
        // Service, the name is its last word.
        let name = text.rsplit(' ').next().unwrap_or_default();
        let candidates = [
            Self::Service(name.into()),
            Self::Proxy(name.into()),
            Self::Sentinels,
            Self::Cluster,
            Self::Pods,
        ];
        candidates.into_iter().find(|route| route.to_string() == text).unwrap_or_default()
    }
}

/// The part of an observation that only the event `upgrade` records.
///
/// The observation's `before` and `shards` describe the old manifests, and `after` the new ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Upgrade {
    pub refused: Vec<RefusedUpdate>,
    /// The workloads that only the test restarted. Applying the new manifests would have left their
    /// pods running, for example because only a ConfigMap changed.
    pub restarted: Vec<String>,
    /// The workloads in `restarted` that would keep the old password in a real upgrade, while
    /// another workload of the deployment gets the new one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub with_old_password: Vec<String>,
    /// The old and the new image of Redis.
    pub images: [String; 2],
    /// The version that ran both before and after the upgrade, such as `Redis 7.0.15`. It is set
    /// only if the images differ, but a local program ran in the place of one that could not be
    /// pulled.
    pub one_program: Option<String>,
    /// The settings and storage of each new master.
    pub shards: Vec<ShardRecord>,
    pub rollback: Option<Rollback>,
    /// Why the tool that deploys the manifests would delete the old PersistentVolumeClaim during
    /// this upgrade. The run keeps that claim, so it skips the rollback, which would prove nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claim_deletion: Option<String>,
    /// The open logins that the old manifests did not have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub open_logins: Vec<OpenLogin>,
}

/// An update that the API server refused.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RefusedUpdate {
    /// `StatefulSet shop/redis`.
    pub object: String,
    /// The immutable field: `spec.serviceName`. `None` if that is not the only reason for the
    /// refusal.
    pub field: Option<String>,
    /// The location in the manifests.
    pub place: Place,
    pub reason: String,
    /// Whether the user's cluster may accept the update after all. The test uses local storage
    /// classes, which may refuse what the user's own classes allow.
    pub depends_on_cluster: bool,
}

/// The state of a deployment at the end of a wait for it to become healthy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SettledState {
    pub view: HealthView,
    /// Empty if the deployment became healthy. Problems from before the event are not repeated
    /// after it.
    pub problems: Vec<HealthProblem>,
    pub waited_ms: u64,
}

/// One fault of Redis, as [`FaultLog::faults`](crate::log::FaultLog::faults) finds it. The event
/// `failover` injects up to four, and every other event one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct InjectedFault {
    pub at_ms: u64,
    /// A description, such as `redis-0 is frozen`.
    pub what: String,
    /// The Redis and Sentinel pods that the fault hit.
    pub pods: Vec<String>,
    /// The master of the first shard when the fault began.
    pub master: String,
    /// The result of waiting for a new master, if the run kept the old one down.
    pub election: Option<Election>,
    /// Whether Redis was down until the run restored the node or the pod.
    pub waits: bool,
    /// The problem that clients still had after a replica took over, if they did not switch to it.
    pub stranded: Option<HealthProblem>,
    /// Whether Redis still ran at the end of the grace period after SIGTERM.
    pub outlived_grace: bool,
    /// The fault was meant to be a crash, but the target could only stop the pod gracefully.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_graceful: bool,
    /// The pod and name of each container that ran until the end of its grace period.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub overdue: Vec<(String, String)>,
    /// The pods in which a runbook's script stopped or restarted a container. A pod is listed once
    /// for each time that this happened.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stops: Vec<String>,
}

/// The result of waiting for a new master while the old one was down.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Election {
    /// The pod that became master; `None` if no replica was promoted.
    pub promoted: Option<String>,
    /// The deployment at the end of the wait, with the old master still down.
    pub view: HealthView,
}

/// An attempt to use a password-protected Redis without its password. The attempt either succeeded
/// or got no answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OpenLogin {
    pub workload: String,
    pub container: String,
    /// The ACL user that takes any password; `None` if the client did not log in.
    pub user: Option<String>,
    /// Whether `requirepass` is set. If not, only ACL users have passwords.
    pub has_requirepass: bool,
    /// Why the attempt has no result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unanswered: Option<String>,
}

impl OpenLogin {
    /// Whether both logins get in the same way. The workload is ignored, as it may have been
    /// renamed.
    pub fn is_same_way_in(&self, other: &Self) -> bool {
        self.user == other.user && self.has_requirepass == other.has_requirepass
    }
}

/// The settings of one master, and the record of the writes to it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ShardRecord {
    /// The master's pod before the event.
    pub pod: String,
    pub persistence: PersistenceSetup,
    /// `CONFIG GET *` before the event, without credentials. If `CONFIG` is not available, a few
    /// settings of the manifests.
    pub config: BTreeMap<String, String>,
    /// `config_file` of `INFO`: empty if Redis read no file, `None` if `INFO` is not available.
    pub config_file: Option<String>,
    /// `Redis 7.0.15`, `Valkey 8.1.0`.
    pub version: Option<String>,
    /// The files below the data directory, as relative paths. `None` if the container cannot list
    /// them.
    pub files_before: Option<Vec<String>>,
    pub files_after: Option<Vec<String>>,
    /// Writes acknowledged before the event.
    pub acknowledged: usize,
    /// `None` if no master could be read after the event.
    pub read_back: Option<ReadBack>,
    /// The writes of the client that kept writing, in order.
    pub writes: Vec<WriteStreak>,
}

impl ShardRecord {
    pub fn snapshot_path(&self) -> String {
        let [snapshot, ..] = self.data_files();
        format!("{}/{snapshot}", self.persistence.directory)
    }

    /// Returns the names of the snapshot, of the folder of append-only files, and of the
    /// append-only file before Redis 7.
    pub fn data_files(&self) -> [&str; 3] {
        [
            self.file_name("dbfilename", "dump.rdb"),
            self.file_name("appenddirname", "appendonlydir"),
            self.file_name("appendfilename", "appendonly.aof"),
        ]
    }

    /// Returns the value of a setting that names a file, or `default` if it is missing or empty.
    fn file_name(&self, setting: &str, default: &'static str) -> &str {
        match self.config.get(setting) {
            Some(name) if !name.is_empty() => name.as_str(),
            _ => default,
        }
    }
}

/// The result of reading back the writes that were made before the event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReadBack {
    /// The master that was read.
    pub pod: String,
    /// Writes that are missing or changed.
    pub lost: usize,
    /// The counts and the first difference, in one sentence.
    pub summary: String,
}

/// The requests of one client to an application.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ApplicationRecord {
    /// The name of the application's Service.
    pub service: String,
    pub writes: Vec<WriteStreak>,
    /// Whether some requests still failed at the end, even if the very last one succeeded.
    pub keeps_failing: bool,
}

/// Consecutive writes with the same outcome from the same Redis.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WriteStreak {
    pub from_ms: u64,
    pub until_ms: u64,
    pub count: usize,
    pub outcome: WriteOutcome,
    /// The `run_id` of the Redis that answered.
    pub server: Option<String>,
    /// The periods in which one write waited for its acknowledgement, and no other write got one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<Range<u64>>,
}

/// The outcome of a write that a client sent during the event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WriteOutcome {
    Acknowledged,
    /// Acknowledged, and missing at the end.
    Lost,
    /// Refused or not answered, with the last error.
    Failed(String),
}

/// Writes over new connections to a Service of a replicated Redis, while the deployment was
/// healthy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceSample {
    /// The Service's name.
    pub service: String,
    /// The workload that has no other address to write to: `Deployment shop/worker`.
    pub application: Option<String>,
    pub after_fault: bool,
    pub connections: usize,
    /// The connections that got `READONLY`.
    pub read_only: usize,
}

/// One attempt to connect to Redis with an application's settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConnectionAttempt {
    /// An index into the list of the applications' connections to this Redis.
    pub connection: usize,
    /// The workloads that use this connection.
    pub clients: Vec<String>,
    /// The setting that defines the connection, such as `REDIS_URL`.
    pub setting: String,
    pub address: String,
    /// Whether the connection belongs to a set-up, which is a workload that only forms the Redis
    /// Cluster.
    #[serde(skip)]
    pub is_of_setup: bool,
    /// Whether the run passes only if it tries the connection.
    #[serde(skip)]
    pub is_required: bool,
    pub after_event: bool,
    pub result: ConnectionOutcome,
    /// The error, or what is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The outcome of a connection attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ConnectionOutcome {
    Works,
    /// The address is outside the manifests.
    External,
    NotTried,
    /// The manifests show that the connection fails, so it was not tried.
    Faulty,
    /// The host name has no address.
    Unresolved,
    /// Redis gave no answer, or was still loading its data.
    Unreachable,
    /// Redis asked for a password, or rejected the one that was sent.
    LoginRefused,
    /// The client sends a password to a Redis that has none.
    NeedlessPassword,
    /// A replica answered the write with `READONLY`.
    ReadOnly,
    /// The attempt failed with any other error.
    Refused,
}

impl ConnectionOutcome {
    pub fn fails(self) -> bool {
        !matches!(self, Self::Works | Self::External | Self::NotTried)
    }
}

/// The end of the log of one run of a container.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerLog {
    pub pod: String,
    pub container: String,
    /// This run of the container began before the event.
    pub before_event: bool,
    /// As printed, with Redis' time stamps.
    pub lines: Vec<String>,
}

impl ContainerLog {
    /// Returns the last line that is an error of `redis-cli` or of a shell.
    pub fn last_error(&self) -> Option<&str> {
        const ERROR_MARKERS: [&str; 5] = ["ERR", "Could not", "Invalid", "NOAUTH", "not found"];

        self.lines
            .iter()
            .map(String::as_str)
            .rfind(|line| ERROR_MARKERS.iter().any(|marker| line.contains(marker)))
    }

    /// Whether the log ends with a failure of `apt-get` or `apk`.
    pub fn ends_with_failed_install(&self) -> bool {
        let Some(line) = self.lines.last() else { return false };
        let is_from_apt = line.starts_with("E: ");
        let is_from_apk = line.contains("required by: world[");
        is_from_apt || is_from_apk || matches!(missing_command(line), Some("apt-get" | "apk"))
    }

    /// Whether a shell reported a missing program.
    pub(crate) fn lacks_program(&self) -> bool {
        // If a script's command is broken over two lines without a `\`, the shell runs the second
        // line by itself and reports `redis-1:6379: not found`. Such an address, or an option, is
        // no missing program.
        let is_program = |name: &str| !name.contains(':') && !name.starts_with('-');
        self.lines.iter().filter_map(|line| missing_command(line)).any(is_program)
    }
}

/// Returns the name in a shell's `NAME: not found` or `NAME: command not found`.
fn missing_command(line: &str) -> Option<&str> {
    let message_start = line.strip_suffix("not found")?;
    let up_to_name = message_start.trim_end_matches("command ").trim_end_matches([' ', ':']);
    up_to_name.rsplit(' ').next()
}

/// A workload that failed when it started together with Redis, and worked when it started
/// afterwards.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EarlyStart {
    pub workload: String,
    /// The log of the start that failed.
    pub log: ContainerLog,
    /// One file, chart or kustomization has both this workload and Redis, so the user cannot apply
    /// the workload later.
    pub is_applied_with_redis: bool,
}

/// A Kubernetes event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Warning {
    /// The name of the pod, claim or workload.
    pub object: String,
    /// The container of that pod, if the event names one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    pub reason: String,
    pub message: String,
}

impl Warning {
    /// Returns `liveness` or `startup` if the event says that the kubelet restarts this container
    /// because of that probe.
    pub fn killing_probe(&self, container: &str) -> Option<&'static str> {
        ["liveness", "startup"]
            .into_iter()
            .find(|probe| self.message.contains(&format!(" {container} failed {probe} probe")))
    }
}

/// A probe that cannot pass, because it does not log in to its server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RefusedProbe {
    pub pod: String,
    pub container: String,
    /// The field of the container, such as `startupProbe`.
    pub field: String,
}

/// A container that cannot start, with the line of the manifests that its log points to.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CrashRecord {
    pub pod: String,
    /// The Redis or Sentinel container that is affected.
    pub container: String,
    /// `Sentinel does not start: …`, with the end of the log.
    pub text: String,
    pub place: Option<Place>,
}

#[cfg(test)]
mod tests {
    use super::{EventObservation, HealthView, InjectedFault};
    use serde_json::{Value, json};

    #[test]
    fn a_poll_in_the_millisecond_of_a_fault_is_not_the_view_before_it() {
        let views = [10, 40, 70].map(|at_ms| HealthView { at_ms, ..HealthView::default() });
        let observation = EventObservation { views: views.into(), ..EventObservation::default() };
        let fault = InjectedFault { at_ms: 40, ..InjectedFault::default() };

        assert_eq!(observation.view_before(&fault).map(|view| view.at_ms), Some(10));
    }

    /// The paths of the values of `old` that `new` lacks.
    fn lost(path: &str, old: &Value, new: &Value) -> Vec<String> {
        match old {
            Value::Object(fields) => fields
                .iter()
                .flat_map(|(name, old)| lost(&format!("{path}/{name}"), old, new))
                .collect(),
            Value::Array(items) if !items.is_empty() => items
                .iter()
                .enumerate()
                .flat_map(|(at, old)| lost(&format!("{path}/{at}"), old, new))
                .collect(),
            _ => Vec::from_iter((new.pointer(path) != Some(old)).then(|| path.to_owned())),
        }
    }

    #[test]
    fn a_released_file_without_a_version_opens_and_keeps_every_field() {
        let released: Value =
            serde_json::from_str(include_str!("../../../tests/stable/observation.json"))
                .expect("JSON");
        let observation: EventObservation =
            serde_json::from_value(released.clone()).expect("an observation");
        assert_eq!(
            (released.get("schema"), lost("", &released, &json!(observation))),
            (None, Vec::new())
        );
    }

    #[test]
    fn a_master_keeps_its_votes_after_its_pod_is_gone() {
        let json = redis_conformance_testing::read(
            "fixtures/survival/observations/control-sentinel.failover.json",
        );
        let observation: EventObservation = serde_json::from_str(&json).expect("an observation");
        let master = &observation.shards[0].pod;
        let mut view = observation.before.view.clone();
        view.members.retain(|member| member.pod != *master);

        let (replica, _) = view.replicas().next().expect("a replica");
        assert_eq!(observation.votes_for_pod(master, &view), view.monitors().count());
        assert_ne!(observation.votes_for_pod(master, &view), 0);
        assert_eq!(observation.votes_for_pod(&replica.pod, &view), 0);
    }

    #[test]
    fn a_file_begins_with_its_version_and_opens_again() {
        let text = serde_json::to_string(&EventObservation::default()).expect("JSON");
        assert!(text.starts_with(r#"{"schema":1,"#), "{text}");
        assert_eq!(
            serde_json::from_str::<EventObservation>(&text).expect("an observation"),
            EventObservation::default()
        );
    }

    #[test]
    fn a_newer_file_is_refused_with_the_remedy() {
        let error =
            serde_json::from_str::<EventObservation>(r#"{"schema": 2, "event": "a-later-event"}"#)
                .expect_err("newer")
                .to_string();
        assert!(
            error.contains("up to schema 1: update redis-conformance to read schema 2"),
            "{error}"
        );
    }
}
