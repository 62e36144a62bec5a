//! Works out from one poll which Redis is master, and which problems keep the deployment from being
//! healthy.
//!
//! The result of a poll is a `HealthView`. The types are defined in `view`.

use super::view::{
    ClusterNode, HealthProblem, HealthView, Member, MemberState, MonitoredMaster, ProblemKind,
    RedisStatus, RedisTopology,
};
use redis_conformance_manifest::Vocabulary;
use std::collections::BTreeSet;

/// The number of hash slots of a Redis Cluster.
pub const SLOTS: usize = 16384;

/// The shape that the deployment has when it is healthy.
#[derive(Clone, Debug, Default)]
pub struct HealthExpectations {
    /// For each Redis or Sentinel container: its workload, its name, and how many pods it should
    /// have.
    pub pods: Vec<(String, String, usize)>,
    /// The number of masters; `None` until the deployment has started.
    pub masters: Option<usize>,
    /// Whether the readiness probe passes on masters only, which keeps replicas out of the Service.
    pub has_unready_replicas_by_design: bool,
    /// The replicas that the manifests make follow another replica. Each pair has the workload of
    /// the follower, and the workload that it follows.
    pub chained_replicas: Vec<(String, String)>,
    /// Whether problems are described in the words of Docker Compose.
    pub of_compose: bool,
}

impl HealthExpectations {
    /// Whether `replica` follows another replica, as the manifests intend: C follows B, which
    /// follows the master A. Sentinels discover only the master's direct replicas, so it is no
    /// problem that they miss C.
    fn is_chained(&self, replica: &Member, master: &Member) -> bool {
        let followed_host =
            replica.redis().and_then(|redis| redis.follows.as_deref()).unwrap_or_default();
        // `follows` is the host that the replica copies from. If that is the master, the chain no
        // longer exists, whatever the manifests say.
        if master.is_reached_by(followed_host) {
            return false;
        }

        self.chained_replicas.iter().any(|(follower, followed)| {
            *follower == replica.workload && *followed != master.workload
        })
    }
}

impl ProblemKind {
    /// Whether a pod is not up, as opposed to running servers that disagree.
    pub fn is_pod_problem(self) -> bool {
        // The kinds are ordered, and those about pods come first.
        self <= Self::NotReady
    }
}

impl HealthProblem {
    pub fn new(kind: ProblemKind, member: &Member, text: String) -> Self {
        Self {
            kind,
            workload: member.workload.clone(),
            pod: member.pod.clone(),
            container: member.container.clone(),
            text,
        }
    }
}

impl RedisStatus {
    /// Whether this replica is linked to `master`. The link's status alone is not enough, because
    /// the link to a master that vanished counts as up until `repl-timeout`.
    pub fn is_synced_with(&self, master: &Self) -> bool {
        self.link_up && self.replication_id == master.replication_id
    }

    fn slot_count(&self) -> usize {
        let Some(node) = self.myself() else { return 0 };
        node.slots.iter().map(|(first, last)| usize::from(last - first) + 1).sum()
    }
}

impl ClusterNode {
    fn is_up(&self) -> bool {
        const DOWN_FLAGS: [&str; 5] = ["fail", "fail?", "handshake", "noaddr", "disconnected"];
        !self.flags.split(',').any(|flag| DOWN_FLAGS.contains(&flag))
    }

    fn is_replica(&self) -> bool {
        self.flags.contains("slave")
    }
}

impl MonitoredMaster {
    /// Whether this Sentinel and those that it reaches have enough votes for a failover.
    pub(crate) fn has_majority(&self) -> bool {
        self.reachable_sentinels.len() as u64 + 1 >= self.votes_needed()
    }

    /// Whether this Sentinel fails to reach the replica. Sentinels list replicas by their `run_id`,
    /// so the answer is `false` if the replica's is unknown.
    fn misses_replica(&self, replica: &Member) -> bool {
        replica.run_id.as_ref().is_some_and(|id| !self.reachable_replicas.contains(id))
    }
}

/// Returns the time that this many attempts at an election may take. A Sentinel first tries after
/// `down-after-milliseconds`, and then again each time that twice `failover-timeout` has passed.
pub fn election_ms(down_after_ms: u64, failover_timeout_ms: u64, attempts: u64) -> u64 {
    down_after_ms + 2 * failover_timeout_ms * (attempts - 1)
}

/// The sort key for competing masters. Higher is better, and earlier fields matter more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MasterRank {
    sentinel_votes: usize,
    accepts_writes: bool,
    synced_replicas: usize,
    is_not_terminating: bool,
    is_ready: bool,
}

// The roles of the members.
impl HealthView {
    pub fn topology(&self) -> RedisTopology {
        if self.redis().any(|(_, redis)| !redis.cluster.is_empty()) {
            RedisTopology::Cluster
        } else if self.members.iter().any(|member| member.is_sentinel) {
            RedisTopology::Sentinel
        } else if self.replicas().next().is_some() {
            RedisTopology::Replicated
        } else if self.masters().count() > 1 {
            RedisTopology::Independent
        } else {
            RedisTopology::Standalone
        }
    }

    /// Returns how many Sentinels name this Redis as master.
    pub fn votes(&self, member: &Member) -> usize {
        self.monitors().filter(|(_, monitor)| monitor.points_to(member)).count()
    }

    /// Returns the replicas that are in sync with this master.
    pub fn replicas_of<'v>(
        &'v self,
        master: &'v Member,
    ) -> impl Iterator<Item = (&'v Member, &'v RedisStatus)> {
        self.replicas().filter(|(_, replica)| {
            master.redis().is_some_and(|master| replica.is_synced_with(master))
        })
    }

    /// Returns the master, or the master of `slot` if one is given. If there are several, it
    /// returns the one that ranks highest.
    pub fn master(&self, slot: Option<u16>) -> Option<&Member> {
        self.masters()
            .filter(|(_, redis)| slot.is_none_or(|slot| redis.owns(slot)))
            .max_by_key(|(member, redis)| self.master_rank(member, redis))
            .map(|(member, _)| member)
    }

    fn master_rank(&self, member: &Member, redis: &RedisStatus) -> MasterRank {
        MasterRank {
            sentinel_votes: self.votes(member),
            accepts_writes: redis.refuses.is_none(),
            synced_replicas: self.replicas_of(member).count(),
            is_not_terminating: !member.terminating,
            is_ready: member.ready,
        }
    }

    /// Returns the masters that have taken over from the master in `old_pod`.
    pub fn successors<'v>(&'v self, old_pod: &'v str) -> impl Iterator<Item = &'v Member> {
        self.masters()
            .map(|(member, _)| member)
            .filter(move |member| member.pod != old_pod && self.is_elected(member))
    }

    /// Whether most of the Sentinels that answer name this master. Always true without Sentinels.
    fn is_elected(&self, master: &Member) -> bool {
        self.topology() != RedisTopology::Sentinel
            || self.votes(master) > self.sentinels().count() / 2
    }

    /// Whether the master is ready while all its replicas are unready, although they are linked to
    /// it and belong to the same workload. This shows a readiness probe that is meant to pass on
    /// masters only.
    pub fn has_only_master_ready(&self) -> bool {
        let Some(master) = self.master(None) else { return false };
        if !master.ready || self.replicas().next().is_none() {
            return false;
        }

        self.replicas().all(|(replica, redis)| {
            replica.workload == master.workload && !replica.ready && redis.link_up
        })
    }

    /// Whether more masters accept writes than there are shards.
    pub(crate) fn has_two_masters(&self, shard_count: usize) -> bool {
        self.masters().filter(|(_, redis)| redis.refuses.is_none()).count() > shard_count
    }

    /// Returns the report of a Sentinel that is replacing its master, and has the votes and a
    /// replica to do so.
    pub fn pending_election(&self) -> Option<&MonitoredMaster> {
        self.monitors()
            .map(|(_, monitor)| monitor)
            .find(|monitor| self.can_complete_failover(monitor))
    }

    fn can_complete_failover(&self, monitor: &MonitoredMaster) -> bool {
        // `o_down` means that a quorum of Sentinels agrees that the master is down.
        let is_failing_over =
            monitor.flags.contains("o_down") || monitor.flags.contains("failover_in_progress");
        is_failing_over
            && monitor.has_majority()
            && monitor.reachable_replicas.iter().any(|run_id| self.is_promotable(run_id))
    }

    fn is_promotable(&self, run_id: &str) -> bool {
        self.redis().any(|(member, redis)| {
            member.run_id.as_deref() == Some(run_id) && !redis.never_promoted
        })
    }
}

// The health of the deployment.
impl HealthView {
    /// Returns all problems, the most basic first. A healthy deployment has all pods ready, one
    /// writable master per shard, and all replicas in sync.
    pub fn problems(&self, expected: &HealthExpectations) -> Vec<HealthProblem> {
        let mut problems: Vec<HealthProblem> =
            self.members.iter().filter_map(|member| self.pod_problem(member, expected)).collect();
        problems.extend(self.missing_pods(expected));

        let any_redis_answers = self.redis().next().is_some();
        if any_redis_answers {
            problems.extend(self.write_refusals());
            problems.extend(self.master_count_problem(expected));
            for (member, redis) in self.redis() {
                problems.extend(self.link_problem(member, redis));
            }
            problems.extend(self.sentinel_problems(expected));
        }

        problems.sort_by_key(|problem| problem.kind);
        problems
    }

    /// Returns why this member is not up; `None` if it is.
    fn pod_problem(&self, member: &Member, expected: &HealthExpectations) -> Option<HealthProblem> {
        if member.terminating {
            let text = format!("{} is terminating", member.pod);
            return Some(HealthProblem::new(ProblemKind::NotReady, member, text));
        }

        let kind = match &member.state {
            MemberState::Crashing(_) | MemberState::Broken(_) => ProblemKind::Crash,
            MemberState::Protected => ProblemKind::Protected,
            MemberState::Unschedulable(_) => ProblemKind::Unschedulable,
            MemberState::Silent(_) | MemberState::Unscheduled => ProblemKind::NotReady,
            MemberState::Redis(_) | MemberState::Sentinel(_) => {
                return self.readiness_problem(member, expected);
            }
        };
        Some(HealthProblem::new(kind, member, member.to_string()))
    }

    /// Returns a problem if this member answers, but its pod is not ready although it should be.
    fn readiness_problem(
        &self,
        member: &Member,
        expected: &HealthExpectations,
    ) -> Option<HealthProblem> {
        if member.ready {
            return None;
        }

        let is_unready_by_design = expected.has_unready_replicas_by_design
            && self.replicas().any(|(replica, redis)| replica.uid == member.uid && redis.link_up);
        if is_unready_by_design {
            return None;
        }
        Some(HealthProblem::new(
            ProblemKind::NotReady,
            member,
            format!("{} is not ready", member.pod),
        ))
    }

    fn missing_pods(&self, expected: &HealthExpectations) -> Vec<HealthProblem> {
        let mut problems = Vec::new();
        for (workload, container, wanted) in &expected.pods {
            let uids: BTreeSet<&String> = self
                .members
                .iter()
                .filter(|member| member.workload == *workload && member.container == *container)
                .map(|member| &member.uid)
                .collect();

            if uids.len() < *wanted {
                let pod = Vocabulary::new(expected.of_compose).pod;
                problems.push(HealthProblem {
                    kind: ProblemKind::MissingPod,
                    workload: workload.clone(),
                    pod: String::new(),
                    container: container.clone(),
                    text: format!("{workload} has {} of {wanted} {pod}s", uids.len()),
                });
            }
        }
        problems
    }

    fn write_refusals(&self) -> Vec<HealthProblem> {
        self.masters()
            .filter(|(_, redis)| redis.refuses.is_some())
            .map(|(member, _)| {
                HealthProblem::new(ProblemKind::RefusesWrites, member, member.to_string())
            })
            .collect()
    }

    /// Returns a problem if there are too few or too many masters. In a Redis Cluster, it counts
    /// the masters' slots instead.
    fn master_count_problem(&self, expected: &HealthExpectations) -> Option<HealthProblem> {
        let master_pods: Vec<&str> =
            self.masters().map(|(member, _)| member.pod.as_str()).collect();
        let monitored_names: BTreeSet<&String> =
            self.monitors().map(|(_, monitor)| &monitor.name).collect();
        // `actual` and `wanted` count slots in a Redis Cluster, and masters otherwise.
        let topology = self.topology();
        let (actual, wanted) = match topology {
            RedisTopology::Cluster => {
                let slots: usize = self.masters().map(|(_, redis)| redis.slot_count()).sum();
                (slots, SLOTS)
            }
            // Each name that the Sentinels monitor should have one master.
            RedisTopology::Sentinel => (master_pods.len(), monitored_names.len().max(1)),
            // Until the expected number is known, any number but 0 is accepted.
            _ => (master_pods.len(), expected.masters.unwrap_or(master_pods.len()).max(1)),
        };
        if actual == wanted {
            return None;
        }

        if actual < wanted {
            let text = if topology == RedisTopology::Cluster {
                format!("{} slots have no master", wanted - actual)
            } else {
                format!("a master is missing: {self}")
            };
            // No pod is to blame, so the problem's pod and workload stay empty.
            let no_member = Member::default();
            return Some(HealthProblem::new(ProblemKind::NoMaster, &no_member, text));
        }

        // Blame a master other than the one that ranks highest.
        let (extra_master, _) =
            self.masters().find(|(member, _)| Some(*member) != self.master(None))?;
        let text = format!("there are {} masters: {}", master_pods.len(), master_pods.join(", "));
        Some(HealthProblem::new(ProblemKind::SeveralMasters, extra_master, text))
    }

    /// Returns a problem if this Redis has a wrong picture of another cluster node, or is a replica
    /// that is not in sync.
    fn link_problem(&self, member: &Member, redis: &RedisStatus) -> Option<HealthProblem> {
        for (other, _) in self.redis() {
            if let Some(text) = self.cluster_disagreement(member, redis, other) {
                return Some(HealthProblem::new(ProblemKind::ClusterSplit, member, text));
            }
        }

        let host = redis.follows.as_ref()?;
        if !self.is_unsynced_replica(redis) {
            return None;
        }
        let text = format!("{} is not in sync with its master {host}", member.pod);
        Some(HealthProblem::new(ProblemKind::ReplicaNotSynced, member, text))
    }

    /// Describes how `member`'s entry for `other` in `CLUSTER NODES` differs from what `other` says
    /// about itself. Returns `None` if they agree, or if `other` is not a cluster node.
    ///
    /// Agreement matters for a failover. Masters vote only for a node that they already know as a
    /// replica, and that knows the epoch and slots of its master.
    fn cluster_disagreement(
        &self,
        member: &Member,
        redis: &RedisStatus,
        other: &Member,
    ) -> Option<String> {
        let other_redis = other.redis()?;
        let actual = other_redis.myself()?;
        let Some(listed) = redis.cluster.iter().find(|node| node.id == actual.id) else {
            return Some(format!("{} does not know {} as a cluster node", member.pod, other.pod));
        };

        let describe_entry =
            || format!("{} lists {} at {} as {}", member.pod, other.pod, listed.ip, listed.flags);
        if !listed.is_up() {
            return Some(describe_entry());
        }

        // Cluster nodes learn about each other through gossip messages, and a replica that keeps
        // trying to sync is late with those. Its failing sync is the real problem. `link_problem`
        // reports that, so the outdated entry is ignored here.
        if self.is_unsynced_replica(redis) || self.is_unsynced_replica(other_redis) {
            return None;
        }

        let is_outdated = listed.epoch != actual.epoch || listed.slots != actual.slots;
        let other_owns_slots = !actual.slots.is_empty();
        if is_outdated && other_owns_slots {
            return Some(format!(
                "{} has outdated slots or an outdated epoch of {}",
                member.pod, other.pod
            ));
        }

        let has_wrong_role = listed.is_replica() != actual.is_replica();
        has_wrong_role.then(describe_entry)
    }

    fn is_unsynced_replica(&self, redis: &RedisStatus) -> bool {
        redis.follows.is_some() && !self.masters().any(|(_, master)| redis.is_synced_with(master))
    }

    fn sentinel_problems(&self, expected: &HealthExpectations) -> Vec<HealthProblem> {
        let mut problems = Vec::new();
        for (member, sentinel) in self.sentinels() {
            if sentinel.tilt {
                let text = format!("{} is in TILT mode", sentinel_name(member));
                problems.push(HealthProblem::new(ProblemKind::SentinelTilt, member, text));
            }
            if sentinel.monitors.is_empty() {
                let text = member.to_string();
                problems.push(HealthProblem::new(ProblemKind::SentinelWithoutMaster, member, text));
            }
            for monitor in &sentinel.monitors {
                problems.extend(self.monitor_problem(member, monitor, expected));
            }
        }
        problems
    }

    /// Returns a problem if a Sentinel does not see a healthy master, all of that master's
    /// replicas, and all other Sentinels.
    fn monitor_problem(
        &self,
        sentinel: &Member,
        monitor: &MonitoredMaster,
        expected: &HealthExpectations,
    ) -> Option<HealthProblem> {
        // A Sentinel that doubts the master adds flags, as in `s_down,master`.
        let healthy_master = self
            .masters()
            .find(|(master, _)| monitor.points_to(master) && monitor.flags == "master");
        let Some((master, _)) = healthy_master else {
            let text = sentinel.to_string();
            return Some(HealthProblem::new(ProblemKind::SentinelWithoutMaster, sentinel, text));
        };

        let name = sentinel_name(sentinel);
        for (replica, _) in self.replicas_of(master) {
            if monitor.misses_replica(replica) && !expected.is_chained(replica, master) {
                let text = format!("{name} does not reach the replica {}", replica.pod);
                return Some(HealthProblem::new(ProblemKind::SentinelWithoutPeers, sentinel, text));
            }
        }

        let reached_count = monitor.reachable_sentinels.len();
        let other_count = self.sentinels().count() - 1;
        if reached_count < other_count {
            let text = format!("{name} reaches {reached_count} of {other_count} other Sentinels");
            return Some(HealthProblem::new(ProblemKind::SentinelWithoutPeers, sentinel, text));
        }
        None
    }
}

fn sentinel_name(sentinel: &Member) -> String {
    format!("the Sentinel of {}", sentinel.pod)
}

#[cfg(test)]
mod tests {
    use super::{HealthExpectations, HealthView, ProblemKind};
    use serde_json::json;

    #[rstest::rstest]
    #[case::in_sync(true, ProblemKind::ClusterSplit)]
    #[case::not_in_sync(false, ProblemKind::ReplicaNotSynced)]
    fn an_outdated_role_splits_a_cluster_only_once_the_replica_is_in_sync(
        #[case] link_up: bool,
        #[case] expected: ProblemKind,
    ) {
        let nodes = |a: &str, b: &str| json!([{"id": "a", "flags": a, "slots": [[0, 16383]]}, {"id": "b", "flags": b}]);
        let members = json!([
            {"pod": "a", "state": {"redis": {"cluster": nodes("myself,master", "master")}}},
            {"pod": "b", "state": {"redis": {"cluster": nodes("master", "myself,slave"), "follows": "a", "link_up": link_up}}},
        ]);
        let view: HealthView =
            serde_json::from_value(json!({"at_ms": 0, "members": members})).expect("a view");
        let kinds: Vec<_> = view
            .redis()
            .filter_map(|(member, redis)| Some(view.link_problem(member, redis)?.kind))
            .collect();
        assert_eq!(kinds, [expected]);
    }

    #[rstest::rstest]
    #[case::a_declared_chain(Some(("c", "b")), "b", 0)]
    #[case::it_follows_the_old_master(None, "b", 1)]
    #[case::the_chain_of_another(Some(("d", "b")), "b", 1)]
    #[case::the_followed_replica_was_promoted(Some(("c", "a")), "b", 1)]
    #[case::it_follows_the_master_by_now(Some(("c", "b")), "a", 1)]
    #[case::by_its_container_name(Some(("c", "b")), "Primary", 1)]
    #[case::by_an_alias_on_a_network(Some(("c", "b")), "cache.shop_default", 1)]
    #[case::another_name_is_no_alias(Some(("c", "b")), "cache-2", 0)]
    fn a_sentinel_may_miss_only_a_replica_that_the_manifests_chain(
        #[case] chain: Option<(&str, &str)>,
        #[case] followed: &str,
        #[case] problems: usize,
    ) {
        let monitor = json!({"run_id": "a", "flags": "master", "reachable_replicas": ["b"]});
        let members = json!([
            {"pod": "a-x1", "workload": "a", "services": ["a", "primary", "cache"], "run_id": "a", "state": {"redis": {}}},
            {"pod": "b", "workload": "b", "run_id": "b", "state": {"redis": {"follows": "a", "link_up": true}}},
            {"pod": "c", "workload": "c", "run_id": "c", "state": {"redis": {"follows": followed, "link_up": true}}},
            {"pod": "s", "is_sentinel": true, "state": {"sentinel": {"monitors": [monitor]}}},
        ]);
        let view: HealthView =
            serde_json::from_value(json!({"at_ms": 0, "members": members})).expect("a view");
        let chained = chain
            .into_iter()
            .map(|(replica, followed)| (replica.to_owned(), followed.to_owned()))
            .collect();
        assert_eq!(
            view.sentinel_problems(&HealthExpectations {
                chained_replicas: chained,
                ..HealthExpectations::default()
            })
            .len(),
            problems
        );
    }
}
