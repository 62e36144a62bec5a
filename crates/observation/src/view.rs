//! The state of a deployment at one moment: its Redis and Sentinel containers, and their replies.
//!
//! A deployment here is a group of Redis and Sentinel containers that belong together. Each poll
//! produces one *view*, and each container in it is called a *member*. Views are plain data, and
//! are saved as part of the observation.

use redis_conformance_manifest::ClusterHost;
use serde::{Deserialize, Serialize};
use std::fmt;

/// How the Redis servers of a deployment relate to each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RedisTopology {
    #[default]
    Standalone,
    /// Several masters that do not know each other.
    Independent,
    /// A master with replicas, but without Sentinels or cluster mode to promote one.
    Replicated,
    Sentinel,
    Cluster,
}

/// The result of polling all members once.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HealthView {
    /// When the poll began.
    pub at_ms: u64,
    pub members: Vec<Member>,
}

/// A Redis or Sentinel container of a pod.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    /// The workload that owns the pod, such as `StatefulSet shop/redis`.
    pub workload: String,
    /// The `kind` of that workload.
    pub workload_kind: String,
    pub namespace: String,
    pub pod: String,
    /// The uid of the pod. A pod that replaces it can have the same name, but has another uid.
    pub uid: String,
    pub container: String,
    pub is_sentinel: bool,
    pub node: String,
    pub ip: String,
    /// The names of the Services that lead to this member. For a Compose service, each of its host
    /// names counts as a Service: its name, its `container_name` and its aliases.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// The Services that lead to this pod and to no other.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub own_services: Vec<OwnService>,
    /// Whether the pod is ready. It also counts as ready if only a sidecar, such as a metrics
    /// exporter, keeps it from being ready.
    pub ready: bool,
    /// Whether the healthcheck of a Compose container fails. The member still counts as ready,
    /// because Docker keeps sending clients to it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unhealthy: bool,
    /// The name of another container of the pod that cannot start. If there are several, this names
    /// one that crashes rather than one whose image is missing.
    pub blocked_sidecar: Option<String>,
    /// The running init container that this container waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaited_init_container: Option<String>,
    /// Whether the master Service selects this pod. That is the Service through which a Kubernetes
    /// operator sends clients to the current master. `None` if clients use no such Service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_selected: Option<bool>,
    pub terminating: bool,
    /// The total number of restarts of this container and of the pod's init containers.
    pub restarts: u64,
    /// Reason and exit code of the container's last run: `OOMKilled`, 137.
    pub last_exit: Option<(String, i32)>,
    /// The details of each container of the pod that has restarted, including sidecars.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restarted: Vec<Restarted>,
    /// The id of the server process, which changes at each restart. `None` if it is not known.
    pub run_id: Option<String>,
    pub state: MemberState,
}

/// A Service by which peers can know one pod, whatever address the pod has.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct OwnService {
    pub name: String,
    pub namespace: String,
    /// Empty for a headless Service.
    pub cluster_ips: Vec<String>,
}

impl OwnService {
    fn has_address(&self, host: &str) -> bool {
        let lower_case = host.to_ascii_lowercase();
        match ClusterHost::new(&lower_case).labels[..] {
            [name] if name == self.name => true,
            [name, namespace] => name == self.name && namespace == self.namespace,
            _ => self.cluster_ips.iter().any(|ip| ip == host),
        }
    }
}

/// A container that has restarted at least once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Restarted {
    pub container: String,
    pub count: u64,
    /// Reason and exit code.
    pub last_exit: (String, i32),
}

/// A member's own report, or the reason why it gave none.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberState {
    /// The server does not answer: it is starting, loading, frozen or unreachable.
    Silent(String),
    /// The scheduler has neither placed nor refused the pod.
    Unscheduled,
    /// The scheduler has refused the pod with this message.
    Unschedulable(String),
    /// The container crash-loops. It may still start once another pod is up.
    Crashing(String),
    /// The kubelet cannot run the container.
    Broken(String),
    /// The server is in protected mode and refuses other hosts.
    Protected,
    Redis(RedisStatus),
    Sentinel(SentinelStatus),
}

impl Default for MemberState {
    fn default() -> Self {
        Self::Silent(String::new())
    }
}

/// The role and replication state that a running Redis reports.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RedisStatus {
    /// The host of its master; `None` for a master.
    pub follows: Option<String>,
    /// Whether a replica is connected to its master (`master_link_status`).
    pub link_up: bool,
    /// Seconds since a replica last heard from its master.
    pub idle_s: u64,
    /// Whether `replica-priority` is 0, so that this replica is never promoted.
    pub never_promoted: bool,
    /// A master and the replicas that are in sync with it share this id.
    pub replication_id: String,
    /// The position in the replication stream (`master_repl_offset`).
    pub offset: u64,
    /// Keys in database 0.
    pub keys: u64,
    /// A master's answer to a write, if it is an error: `NOREPLICAS …`, `MISCONF …`,
    /// `CLUSTERDOWN …`.
    pub refuses: Option<String>,
    /// `CLUSTER NODES`; empty outside cluster mode.
    pub cluster: Vec<ClusterNode>,
}

/// A line of `CLUSTER NODES`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterNode {
    pub id: String,
    pub ip: String,
    /// The node's flags, such as `myself,master` or `master,fail?`.
    pub flags: String,
    /// The config epoch. The line of a replica shows the epoch of its master.
    pub epoch: u64,
    /// The node's hash slots, as ranges that include both ends.
    pub slots: Vec<(u16, u16)>,
}

/// The state that a running Sentinel reports.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SentinelStatus {
    /// Whether the Sentinel is in TILT mode, in which it distrusts its clock and takes no action.
    pub tilt: bool,
    /// The Sentinel's report on each master that it monitors.
    pub monitors: Vec<MonitoredMaster>,
}

/// A master as one Sentinel sees it: an entry of `SENTINEL MASTERS`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MonitoredMaster {
    pub name: String,
    pub host: String,
    pub run_id: String,
    /// The flags, such as `master`, or `s_down,o_down,master` for a master that is down.
    pub flags: String,
    pub quorum: u64,
    pub epoch: u64,
    pub down_after_ms: u64,
    pub failover_timeout_ms: u64,
    /// The number of other Sentinels that this Sentinel knows, dead ones included.
    pub other_sentinels: u64,
    /// The number of replicas that this Sentinel knows, dead ones included.
    pub replicas: u64,
    /// The id of each other Sentinel that this Sentinel reaches.
    pub reachable_sentinels: Vec<String>,
    /// The `run_id` of each replica that this Sentinel reaches.
    pub reachable_replicas: Vec<String>,
    /// The longest time since a reply to a ping, over the master and all reachable replicas and
    /// Sentinels.
    #[serde(skip)]
    pub longest_silence_ms: u64,
}

/// A reason why a deployment is not healthy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HealthProblem {
    pub kind: ProblemKind,
    /// `workload`, `pod` and `container` name the affected member. Each is empty if the problem
    /// concerns no particular one, as `pod` is for a missing pod.
    pub workload: String,
    pub pod: String,
    pub container: String,
    /// A description: `redis-1 is not in sync with its master redis-0.peers`.
    pub text: String,
}

/// The kinds of problems, the most basic first. Other code compares them by this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProblemKind {
    /// A container crash-loops or cannot run. `EventObservation::crashes` has the details.
    Crash,
    Protected,
    Unschedulable,
    /// A workload has fewer pods than it asks for.
    MissingPod,
    /// A container does not answer or is not ready.
    NotReady,
    NoMaster,
    SeveralMasters,
    /// A master answers writes with an error.
    RefusesWrites,
    /// A cluster node cannot reach another one, or does not know it.
    ClusterSplit,
    ReplicaNotSynced,
    /// A Sentinel names no master, a wrong one, or one that it cannot reach.
    SentinelWithoutMaster,
    /// A Sentinel does not reach all replicas or all other Sentinels.
    SentinelWithoutPeers,
    SentinelTilt,
    /// Redis is healthy, but clients cannot write through the address that they use.
    ClientsFail,
}

impl HealthView {
    /// Returns the `kind` of a workload that has a member in this view.
    pub(crate) fn kind_of(&self, workload: &str) -> Option<&str> {
        let member = self.members.iter().find(|member| member.workload == workload)?;
        Some(&member.workload_kind)
    }

    /// Returns each Redis that answers.
    pub fn redis(&self) -> impl Iterator<Item = (&Member, &RedisStatus)> {
        self.members.iter().filter_map(|member| Some((member, member.redis()?)))
    }

    /// Returns each Redis that reports itself as master. A cluster node counts only if it has
    /// slots.
    pub fn masters(&self) -> impl Iterator<Item = (&Member, &RedisStatus)> {
        self.redis().filter(|(_, redis)| {
            let is_standalone_or_has_slots =
                redis.myself().is_none_or(|node| !node.slots.is_empty());
            redis.follows.is_none() && is_standalone_or_has_slots
        })
    }

    pub fn replicas(&self) -> impl Iterator<Item = (&Member, &RedisStatus)> {
        self.redis().filter(|(_, redis)| redis.follows.is_some())
    }

    /// Returns a member that an operator's master Service gets wrong: a ready replica that the
    /// Service selects, or else a master if the Service selects none.
    pub fn wrongly_selected_member(&self) -> Option<&Member> {
        let selected_replica =
            self.replicas().find(|(member, _)| member.ready && member.is_selected == Some(true));
        if let Some((replica, _)) = selected_replica {
            return Some(replica);
        }

        let selects_no_master = self.masters().all(|(member, _)| member.is_selected == Some(false));
        if selects_no_master { self.masters().next().map(|(master, _)| master) } else { None }
    }

    /// Returns each Sentinel that answers.
    pub fn sentinels(&self) -> impl Iterator<Item = (&Member, &SentinelStatus)> {
        self.members.iter().filter_map(|member| match &member.state {
            MemberState::Sentinel(sentinel) => Some((member, sentinel)),
            _ => None,
        })
    }

    /// Returns each Sentinel's report on each master that it monitors.
    pub fn monitors(&self) -> impl Iterator<Item = (&Member, &MonitoredMaster)> {
        self.sentinels().flat_map(|(member, sentinel)| {
            sentinel.monitors.iter().map(move |monitor| (member, monitor))
        })
    }

    /// Whether the master that a Sentinel reports is a replica.
    pub fn reports_replica_as_master(&self, monitor: &MonitoredMaster) -> bool {
        self.replicas().any(|(replica, _)| monitor.points_to(replica))
    }
}

impl Member {
    /// Whether the pod is not ready, and one of its containers has restarted.
    ///
    /// This also finds a crash-looping sidecar in the moment after a restart. The sidecar runs
    /// then, so `blocked_sidecar` does not name it.
    pub fn is_unready_after_restart(&self) -> bool {
        !self.ready && !self.restarted.is_empty()
    }

    pub fn redis(&self) -> Option<&RedisStatus> {
        if let MemberState::Redis(redis) = &self.state { Some(redis) } else { None }
    }

    pub fn answers(&self) -> bool {
        matches!(self.state, MemberState::Redis(_) | MemberState::Sentinel(_))
    }

    /// Says what the operator's master Service gets wrong about this member, as in
    /// `selects the replica redis-1`. The member must come from
    /// [`HealthView::wrongly_selected_member`].
    pub fn describe_misselection(&self) -> String {
        let wrong_selection = if self.is_selected == Some(true) {
            "selects the replica"
        } else {
            "does not select the master"
        };
        format!("{wrong_selection} {}", self.pod)
    }

    /// Whether this is the same container as `old`, and it has restarted since.
    pub fn is_restart_of(&self, old: &Self) -> bool {
        self.uid == old.uid && self.container == old.container && self.restarts > old.restarts
    }

    /// Whether the host means this member and no other: it is the pod's address or DNS name, or the
    /// name or address of a Service of its own. The member need not answer, or still exist.
    pub fn has_own_address(&self, host: &str) -> bool {
        if host.is_empty() {
            return false;
        }
        let is_of_pod = host == self.ip || host.split('.').next() == Some(&self.pod);
        is_of_pod || self.own_services.iter().any(|service| service.has_address(host))
    }

    /// Whether the host is any of this member's names: its address, its DNS name, or one of its
    /// Services. A Service may lead to other pods too.
    pub(super) fn is_reached_by(&self, host: &str) -> bool {
        let first_label = host.split('.').next().unwrap_or_default();
        self.has_own_address(host)
            || self.services.iter().any(|name| name.eq_ignore_ascii_case(first_label))
    }
}

impl RedisStatus {
    /// Returns this server's own line of `CLUSTER NODES`; `None` outside cluster mode.
    pub fn myself(&self) -> Option<&ClusterNode> {
        self.cluster.iter().find(|node| node.flags.contains("myself"))
    }

    pub fn owns(&self, slot: u16) -> bool {
        self.myself().is_some_and(|node| {
            node.slots.iter().any(|(first, last)| (*first..=*last).contains(&slot))
        })
    }
}

impl MonitoredMaster {
    /// Whether the Sentinel reports this member as the master.
    pub fn points_to(&self, member: &Member) -> bool {
        if member.is_sentinel {
            return false;
        }
        member.has_own_address(&self.host) || member.run_id.as_ref() == Some(&self.run_id)
    }

    /// Whether the master's address is a loopback address, which means a different server in every
    /// pod.
    pub fn is_on_loopback(&self) -> bool {
        matches!(self.host.as_str(), "127.0.0.1" | "localhost" | "::1")
    }

    /// Returns the number of votes that this Sentinel needs to lead a failover: the quorum, but at
    /// least a majority of all Sentinels that it knows, itself included.
    pub fn votes_needed(&self) -> u64 {
        let majority = self.other_sentinels.div_ceil(2) + 1;
        self.quorum.max(majority)
    }
}

/// Describes the member's state, as in `redis-1 follows redis-0.peers`.
impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.is_sentinel { "the Sentinel of " } else { "" };
        write!(f, "{prefix}{} ", self.pod)?;
        match &self.state {
            MemberState::Silent(reason) => write!(f, "does not answer ({reason})"),
            MemberState::Unscheduled => f.write_str("does not answer (it is not scheduled)"),
            MemberState::Unschedulable(reason) => write!(f, "has no node to run on: {reason}"),
            MemberState::Crashing(reason) | MemberState::Broken(reason) => {
                write!(f, "does not start: {reason}")
            }
            MemberState::Protected => f.write_str("is in protected mode"),
            MemberState::Redis(RedisStatus { follows: Some(host), link_up: true, .. }) => {
                write!(f, "follows {host}")
            }
            MemberState::Redis(RedisStatus { follows: Some(host), .. }) => {
                write!(f, "does not reach its master {host}")
            }
            MemberState::Redis(RedisStatus { refuses: Some(error), .. }) => {
                write!(f, "is master and refuses writes: {error}")
            }
            MemberState::Redis(_) => f.write_str("is master"),
            MemberState::Sentinel(sentinel) if sentinel.monitors.is_empty() => {
                f.write_str("monitors no master")
            }
            MemberState::Sentinel(sentinel) => {
                let masters: Vec<String> = sentinel
                    .monitors
                    .iter()
                    .map(|monitor| format!("{} ({})", monitor.host, monitor.flags))
                    .collect();
                write!(f, "names {}", masters.join(", "))
            }
        }
    }
}

impl fmt::Display for HealthView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members: Vec<String> = self.members.iter().map(ToString::to_string).collect();
        f.write_str(&members.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::{Member, OwnService};

    #[rstest::rstest]
    #[case("10.1.0.7", true)]
    #[case("redis-0.peers.shop.svc.cluster.local", true)]
    #[case("10.96.0.20", true)]
    #[case("announce-0", true)]
    #[case("Announce-0.shop", true)]
    #[case("announce-0.shop.svc.cluster.local", true)]
    #[case::a_service_of_all_pods("peers", false)]
    #[case::another_namespace("announce-0.staging.svc.cluster.local", false)]
    #[case::outside_the_cluster("announce-0.shop.example.org", false)]
    #[case("10.96.0.21", false)]
    #[case("", false)]
    fn a_silent_member_is_known_by_its_pod_and_by_a_service_of_its_own(
        #[case] host: &str,
        #[case] expected: bool,
    ) {
        let own = OwnService {
            name: "announce-0".into(),
            namespace: "shop".into(),
            cluster_ips: vec!["10.96.0.20".into()],
        };
        let member = Member {
            pod: "redis-0".into(),
            ip: "10.1.0.7".into(),
            services: vec!["peers".into()],
            own_services: vec![own],
            ..Member::default()
        };
        assert_eq!(member.has_own_address(host), expected);
    }
}
