//! Finds the servers that form one set with the Redis of the new feature, and the times that their
//! manifests allow.

use super::recognize::ExampleTopology;
use redis_conformance_manifest::{
    ManifestSet, ObjectIndex, ObjectKey, Roles, Workload,
    compose::Restart,
    roles::{Redis, Sentinel, Server},
};
use redis_conformance_scenario::steps::stage::live::allowed_start_duration;
use redis_conformance_survival::run::{cluster_has_replicas, peers};
use serde_json::Value;
use std::collections::BTreeSet;

/// The default of `terminationGracePeriodSeconds`.
const DEFAULT_GRACE_SECONDS: u64 = 30;
/// The default of Sentinel's `down-after-milliseconds`.
const DEFAULT_DOWN_AFTER_MS: u64 = 30_000;
/// The default of `cluster-node-timeout`.
const DEFAULT_NODE_TIMEOUT_MS: u64 = 15_000;
/// The time for what no setting bounds in a restart: scheduling, back-offs, DNS and the first sync.
const RESTART_MARGIN_SECONDS: u64 = 60;
/// The time for the election of a Cluster.
const ELECTION_MARGIN_SECONDS: u64 = 15;
/// The pods that a DaemonSet is taken to have.
const DAEMON_PODS: u64 = 3;

/// A Redis with its replicas or the other nodes of its Cluster, and its Sentinels.
pub(super) struct Members<'m> {
    set: &'m ManifestSet,
    pub(super) redis: &'m Redis,
    /// Includes `redis`.
    servers: Vec<&'m Redis>,
    sentinels: Vec<&'m Sentinel>,
}

impl<'m> Members<'m> {
    pub(super) fn of(set: &'m ManifestSet, roles: &'m Roles, redis: &'m Redis) -> Self {
        // The peers are all servers that may belong to it. Only a run can tell which of them do.
        let peers = peers(roles, redis);
        let is_peer = |server: &Server| peers.iter().any(|(peer, _)| peer.id == server.id);

        let mut servers = Vec::new();
        for positions in roles.replication_sets(&ObjectIndex::new(set)) {
            let group: Vec<&Redis> = positions.iter().map(|index| &roles.redis[*index]).collect();
            let is_own = group.iter().any(|member| member.server.id == redis.server.id);
            let may_follow = |member: &&Redis| is_peer(&member.server) && is_stray_replica(member);
            if is_own || group.iter().all(may_follow) {
                servers.extend(group);
            }
        }

        let mut sentinels = Vec::new();
        for sentinel in roles.sentinels.iter().filter(|sentinel| is_peer(&sentinel.server)) {
            let watches_own = servers.iter().any(|member| watches(sentinel, member));
            let watches_any = roles.redis.iter().any(|other| watches(sentinel, other));
            if watches_own || !watches_any {
                sentinels.push(sentinel);
            }
        }
        Self { set, redis, servers, sentinels }
    }

    pub(super) fn workload(&self) -> Option<Workload<'m>> {
        self.set.get(&self.redis.server.id.workload).and_then(Workload::of)
    }

    pub(super) fn topology(&self) -> ExampleTopology {
        ExampleTopology {
            has_replicas: self.redis_pods() > 1,
            has_sentinels: !self.sentinels.is_empty(),
            is_cluster: self.redis.is_cluster(),
            restarts_in_place: self.set.platform().restarts_in_place,
            lacks_kubectl: !self.set.platform().has_written_objects,
        }
    }

    /// Whether it is a Compose service that Docker does not start again after a crash.
    pub(super) fn stays_down_after_crash(&self) -> bool {
        let lifecycle = self.workload().and_then(|workload| workload.object.compose_lifecycle());
        lifecycle.is_some_and(|lifecycle| lifecycle.restart == Restart::Never)
    }

    fn redis_pods(&self) -> u64 {
        self.servers.iter().map(|redis| pod_count(&redis.server)).sum()
    }

    pub(super) fn sentinel_pods(&self) -> u64 {
        self.sentinels.iter().map(|sentinel| pod_count(&sentinel.server)).sum()
    }

    /// Whether a master has a replica that could take over.
    pub(super) fn has_replica(&self) -> bool {
        let pods = usize::try_from(self.redis_pods()).unwrap_or(usize::MAX);
        if self.redis.is_cluster() { cluster_has_replicas(self.set, pods) } else { pods > 1 }
    }

    /// Returns the whole minutes in which all pods can stop, start and agree on a master.
    pub(super) fn recovery_minutes(&self) -> u64 {
        let redis = self.servers.iter().map(|redis| &redis.server);
        let sentinels = self.sentinels.iter().map(|sentinel| &sentinel.server);
        let keys: BTreeSet<&ObjectKey> =
            redis.chain(sentinels).map(|server| &server.id.workload).collect();
        let workloads: Vec<Workload<'_>> =
            keys.into_iter().filter_map(|key| Workload::of(self.set.get(key)?)).collect();

        let stop_seconds = workloads.iter().map(grace_seconds).max().unwrap_or(0);
        // A workload may wait for another one, as replicas do for their master.
        let start_seconds: u64 =
            workloads.iter().map(|workload| allowed_start_duration(workload).as_secs()).sum();
        let detection_seconds = self.failure_detection_ms().div_ceil(1000);
        (stop_seconds + start_seconds + detection_seconds + RESTART_MARGIN_SECONDS).div_ceil(60)
    }

    /// Returns the seconds in which a Cluster replaces a master. Its nodes may notice the loss only
    /// after one and a half node timeouts, and must then agree on it.
    pub(super) fn cluster_failover_seconds(&self) -> u64 {
        2 * self.failure_detection_ms().div_ceil(1000) + ELECTION_MARGIN_SECONDS
    }

    /// Returns how long a master may be silent before it counts as down; 0 if nothing watches it.
    fn failure_detection_ms(&self) -> u64 {
        if self.redis.is_cluster() {
            let timeout = self.redis.server.config.value("cluster-node-timeout");
            return timeout.and_then(|ms| ms.parse().ok()).unwrap_or(DEFAULT_NODE_TIMEOUT_MS);
        }
        self.sentinels.iter().map(|sentinel| down_after_ms(sentinel)).max().unwrap_or(0)
    }
}

/// Whether it is a replica whose master the manifests do not show. The pods of a StatefulSet
/// usually choose their master among themselves.
fn is_stray_replica(redis: &Redis) -> bool {
    redis.replicates && redis.server.id.workload.kind != "StatefulSet"
}

fn watches(sentinel: &Sentinel, redis: &Redis) -> bool {
    let is_in_its_pod = sentinel.server.id.workload == redis.server.id.workload;
    is_in_its_pod || sentinel.server.names_as_master(&redis.server)
}

fn pod_count(server: &Server) -> u64 {
    server.replicas.unwrap_or(DAEMON_PODS)
}

fn grace_seconds(workload: &Workload<'_>) -> u64 {
    let pointer = format!("{}/terminationGracePeriodSeconds", workload.pod_spec());
    workload.object.at(&pointer).and_then(Value::as_u64).unwrap_or(DEFAULT_GRACE_SECONDS)
}

fn down_after_ms(sentinel: &Sentinel) -> u64 {
    let stated = sentinel.monitors.iter().map(|monitor| monitor.down_after).max();
    stated.unwrap_or(DEFAULT_DOWN_AFTER_MS)
}
