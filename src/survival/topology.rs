//! Reads the topology from a view: who is master, and what keeps the deployment from being healthy.

use super::view::{Member, Monitor, Problem, ProblemKind, Redis, State, Topology, View};
use std::collections::BTreeSet;

/// The hash slots of a Redis Cluster.
pub(super) const SLOTS: usize = 16384;

/// What a healthy deployment has.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expected {
    /// Workload, container and number of pods.
    pub(crate) pods: Vec<(String, String, usize)>,
    /// `None` until the deployment has started.
    pub(crate) masters: Option<usize>,
    /// The readiness probe passes on masters only, which keeps replicas out of the Service.
    pub(crate) unready_replicas: bool,
    /// The workloads that the manifests attach to a replica, each with the workload of that
    /// replica.
    pub(crate) chained: Vec<(String, String)>,
}

impl Expected {
    /// Whether the manifests put another replica between the two, and it is still there. Sentinels
    /// discover only the master's own replicas.
    fn is_chained(&self, replica: &Member, master: &Member) -> bool {
        let host = replica.redis().and_then(|redis| redis.follows.as_deref()).unwrap_or_default();
        let is_service_of_master = master.workload.rsplit('/').next() == Some(host);
        if master.is_at(host) || is_service_of_master {
            return false;
        }

        self.chained.iter().any(|(workload, followed)| {
            *workload == replica.workload && *followed != master.workload
        })
    }
}

impl ProblemKind {
    /// Whether a pod is not up, as opposed to running servers that disagree.
    pub(crate) fn is_of_a_pod(self) -> bool {
        self <= Self::NotReady
    }
}

impl Problem {
    pub(super) fn of(kind: ProblemKind, member: &Member, text: String) -> Self {
        Self {
            kind,
            workload: member.workload.clone(),
            pod: member.pod.clone(),
            container: member.container.clone(),
            text,
        }
    }
}

impl Redis {
    /// Whether it is linked to this master. The link to a master that vanished counts as up until
    /// `repl-timeout`.
    pub(crate) fn is_synced_with(&self, master: &Self) -> bool {
        self.link_up && self.replication_id == master.replication_id
    }

    fn slots(&self) -> usize {
        self.myself()
            .into_iter()
            .flat_map(|node| &node.slots)
            .map(|(first, last)| usize::from(last - first) + 1)
            .sum()
    }
}

impl Monitor {
    pub(crate) fn has_majority(&self) -> bool {
        self.reachable_sentinels.len() as u64 + 1 >= self.votes_needed()
    }
}

/// The time that this many elections may take. A Sentinel tries again after twice
/// `failover-timeout`.
pub(crate) fn election_ms(down_after_ms: u64, failover_timeout_ms: u64, attempts: u64) -> u64 {
    down_after_ms + 2 * failover_timeout_ms * (attempts - 1)
}

impl View {
    pub(crate) fn topology(&self) -> Topology {
        if self.redis().any(|(_, redis)| !redis.cluster.is_empty()) {
            Topology::Cluster
        } else if self.members.iter().any(|member| member.is_sentinel) {
            Topology::Sentinel
        } else if self.replicas().next().is_some() {
            Topology::Replicated
        } else if self.masters().count() > 1 {
            Topology::Independent
        } else {
            Topology::Standalone
        }
    }

    /// How many Sentinels name this Redis as master.
    pub(crate) fn votes(&self, member: &Member) -> usize {
        self.monitors().filter(|(_, monitor)| monitor.names(member)).count()
    }

    /// The replicas that are in sync with this master.
    pub(crate) fn replicas_of<'v>(
        &'v self,
        master: &'v Member,
    ) -> impl Iterator<Item = (&'v Member, &'v Redis)> {
        self.replicas().filter(|(_, replica)| {
            master.redis().is_some_and(|master| replica.is_synced_with(master))
        })
    }

    /// The master that counts if there are several: the one that most Sentinels name, then the one
    /// that most replicas follow.
    pub(crate) fn master(&self, slot: Option<u16>) -> Option<&Member> {
        let masters = self.masters().filter(|(_, redis)| slot.is_none_or(|slot| redis.owns(slot)));
        let rank = |(member, redis): &(&Member, &Redis)| {
            (
                self.votes(member),
                redis.refuses.is_none(),
                self.replicas_of(member).count(),
                !member.terminating,
                member.ready,
            )
        };
        masters.max_by_key(rank).map(|(member, _)| member)
    }

    /// The masters that have taken over from the pod `old`: most of the Sentinels that answer name
    /// them, if there are Sentinels.
    pub(crate) fn successors<'v>(&'v self, old: &'v str) -> impl Iterator<Item = &'v Member> {
        let is_elected = |member: &Member| {
            self.topology() != Topology::Sentinel
                || self.votes(member) > self.sentinels().count() / 2
        };
        self.masters()
            .map(|(member, _)| member)
            .filter(move |member| member.pod != old && is_elected(member))
    }

    /// Whether one readiness probe passes on the master and on none of its replicas.
    pub(super) fn has_only_master_ready(&self) -> bool {
        self.master(None).is_some_and(|master| {
            let mut replicas = self.replicas().peekable();
            master.ready
                && replicas.peek().is_some()
                && replicas.all(|(member, redis)| {
                    member.workload == master.workload && !member.ready && redis.link_up
                })
        })
    }

    /// Whether more masters accept writes than there are shards.
    pub(crate) fn has_two_masters(&self, shards: usize) -> bool {
        self.masters().filter(|(_, redis)| redis.refuses.is_none()).count() > shards
    }

    /// A Sentinel that is replacing its master and has the votes and a replica to do so.
    pub(super) fn pending_election(&self) -> Option<&Monitor> {
        let is_candidate = |id: &String| {
            self.redis()
                .any(|(member, redis)| member.run_id.as_ref() == Some(id) && !redis.never_promoted)
        };
        self.monitors().map(|(_, monitor)| monitor).find(|monitor| {
            (monitor.flags.contains("o_down") || monitor.flags.contains("failover_in_progress"))
                && monitor.has_majority()
                && monitor.reachable_replicas.iter().any(is_candidate)
        })
    }

    /// What is wrong, the most basic first. A healthy deployment has all pods ready, one writable
    /// master per shard, and all replicas in sync.
    pub(crate) fn problems(&self, expected: &Expected) -> Vec<Problem> {
        let mut problems = self.pod_problems(expected);
        if self.redis().next().is_some() {
            problems.extend(self.master_problems(expected));
            problems.extend(
                self.redis().filter_map(|(member, redis)| self.link_problem(member, redis)),
            );
            problems.extend(self.sentinel_problems(expected));
        }
        problems.sort_by_key(|problem| problem.kind);
        problems
    }

    fn pod_problems(&self, expected: &Expected) -> Vec<Problem> {
        let of_member = |member: &Member| {
            let is_replica = || {
                self.replicas().any(|(replica, redis)| replica.uid == member.uid && redis.link_up)
            };
            let (kind, text) = match &member.state {
                _ if member.terminating => {
                    (ProblemKind::NotReady, format!("{} is terminating", member.pod))
                }
                State::Crashing(_) | State::Broken(_) => (ProblemKind::Crash, member.to_string()),
                State::Protected => (ProblemKind::Protected, member.to_string()),
                State::Unschedulable(_) => (ProblemKind::Unschedulable, member.to_string()),
                State::Silent(_) | State::Unscheduled => {
                    (ProblemKind::NotReady, member.to_string())
                }
                _ if member.ready || expected.unready_replicas && is_replica() => return None,
                _ => (ProblemKind::NotReady, format!("{} is not ready", member.pod)),
            };
            Some(Problem::of(kind, member, text))
        };
        let of_workload = |(workload, container, wanted): &(String, String, usize)| {
            let pods = self
                .members
                .iter()
                .filter(|member| member.workload == *workload && member.container == *container);
            let pods = pods.map(|member| &member.uid).collect::<BTreeSet<_>>().len();
            let owner = Member {
                workload: workload.clone(),
                container: container.clone(),
                ..Member::default()
            };
            (pods < *wanted).then(|| {
                Problem::of(
                    ProblemKind::MissingPod,
                    &owner,
                    format!("{workload} has {pods} of {wanted} pods"),
                )
            })
        };
        self.members
            .iter()
            .filter_map(of_member)
            .chain(expected.pods.iter().filter_map(of_workload))
            .collect()
    }

    fn master_problems(&self, expected: &Expected) -> Vec<Problem> {
        let names: Vec<&str> = self.masters().map(|(member, _)| member.pod.as_str()).collect();
        let monitored =
            self.monitors().map(|(_, monitor)| &monitor.name).collect::<BTreeSet<_>>().len();
        let (found, wanted) = match self.topology() {
            Topology::Cluster => (self.masters().map(|(_, redis)| redis.slots()).sum(), SLOTS),
            Topology::Sentinel => (names.len(), monitored.max(1)),
            _ => (names.len(), expected.masters.unwrap_or(names.len()).max(1)),
        };
        let refusing = self.masters().filter(|(_, redis)| redis.refuses.is_some());
        let mut problems: Vec<_> = refusing
            .map(|(member, _)| Problem::of(ProblemKind::RefusesWrites, member, member.to_string()))
            .collect();
        if found < wanted {
            let text = if wanted == SLOTS {
                format!("{} slots have no master", wanted - found)
            } else {
                format!("a master is missing: {self}")
            };
            problems.push(Problem::of(ProblemKind::NoMaster, &Member::default(), text));
        } else if found > wanted
            && let Some((extra, _)) =
                self.masters().find(|(member, _)| Some(*member) != self.master(None))
        {
            problems.push(Problem::of(
                ProblemKind::SeveralMasters,
                extra,
                format!("there are {} masters: {}", names.len(), names.join(", ")),
            ));
        }
        problems
    }

    fn link_problem(&self, member: &Member, redis: &Redis) -> Option<Problem> {
        let is_up = |flags: &str| {
            !["fail", "fail?", "handshake", "noaddr", "disconnected"]
                .iter()
                .any(|bad| flags.split(',').any(|flag| flag == *bad))
        };
        let is_unsynced = |redis: &Redis| {
            redis.follows.is_some()
                && !self.masters().any(|(_, master)| redis.is_synced_with(master))
        };
        for (other, its_own) in
            self.redis().filter_map(|(other, redis)| Some((other, redis.myself()?)))
        {
            // Masters vote only for a node that they already know as a replica, and that knows the
            // epoch and slots of its master.
            let text = match redis.cluster.iter().find(|node| node.id == its_own.id) {
                // A replica that keeps trying to sync gossips late. Its sync is the problem.
                Some(node)
                    if is_up(&node.flags)
                        && (is_unsynced(redis) || other.redis().is_some_and(is_unsynced)) =>
                {
                    continue;
                }
                Some(node)
                    if is_up(&node.flags)
                        && !its_own.slots.is_empty()
                        && (node.epoch, &node.slots) != (its_own.epoch, &its_own.slots) =>
                {
                    format!(
                        "{} has outdated slots or an outdated epoch of {}",
                        member.pod, other.pod
                    )
                }
                Some(node)
                    if is_up(&node.flags)
                        && node.flags.contains("slave") == its_own.flags.contains("slave") =>
                {
                    continue;
                }
                Some(node) => {
                    format!("{} lists {} at {} as {}", member.pod, other.pod, node.ip, node.flags)
                }
                None => format!("{} does not know {} as a cluster node", member.pod, other.pod),
            };
            return Some(Problem::of(ProblemKind::ClusterSplit, member, text));
        }
        let host = redis.follows.as_ref().filter(|_| is_unsynced(redis))?;
        Some(Problem::of(
            ProblemKind::ReplicaNotSynced,
            member,
            format!("{} is not in sync with its master {host}", member.pod),
        ))
    }

    fn sentinel_problems(&self, expected: &Expected) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (member, sentinel) in self.sentinels() {
            let mut report = |kind, text: String| problems.push(Problem::of(kind, member, text));
            let who = format!("the Sentinel of {}", member.pod);
            if sentinel.tilt {
                report(ProblemKind::SentinelTilt, format!("{who} is in TILT mode"));
            }
            if sentinel.monitors.is_empty() {
                report(ProblemKind::SentinelWithoutMaster, member.to_string());
            }
            for monitor in &sentinel.monitors {
                let Some((master, _)) = self
                    .masters()
                    .find(|(master, _)| monitor.names(master) && monitor.flags == "master")
                else {
                    report(ProblemKind::SentinelWithoutMaster, member.to_string());
                    continue;
                };
                let is_unknown = |replica: &Member| {
                    replica
                        .run_id
                        .as_ref()
                        .is_some_and(|id| !monitor.reachable_replicas.contains(id))
                };
                let (reached, others) =
                    (monitor.reachable_sentinels.len(), self.sentinels().count() - 1);
                if let Some((replica, _)) = self.replicas_of(master).find(|(replica, _)| {
                    is_unknown(replica) && !expected.is_chained(replica, master)
                }) {
                    report(
                        ProblemKind::SentinelWithoutPeers,
                        format!("{who} does not reach the replica {}", replica.pod),
                    );
                } else if reached < others {
                    report(
                        ProblemKind::SentinelWithoutPeers,
                        format!("{who} reaches {reached} of {others} other Sentinels"),
                    );
                }
            }
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::{Expected, ProblemKind, View};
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
        let view: View =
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
    fn a_sentinel_may_miss_only_a_replica_that_the_manifests_chain(
        #[case] chain: Option<(&str, &str)>,
        #[case] followed: &str,
        #[case] problems: usize,
    ) {
        let monitor = json!({"run_id": "a", "flags": "master", "reachable_replicas": ["b"]});
        let members = json!([
            {"pod": "a", "workload": "a", "run_id": "a", "state": {"redis": {}}},
            {"pod": "b", "workload": "b", "run_id": "b", "state": {"redis": {"follows": "a", "link_up": true}}},
            {"pod": "c", "workload": "c", "run_id": "c", "state": {"redis": {"follows": followed, "link_up": true}}},
            {"pod": "s", "is_sentinel": true, "state": {"sentinel": {"monitors": [monitor]}}},
        ]);
        let view: View =
            serde_json::from_value(json!({"at_ms": 0, "members": members})).expect("a view");
        let chained = chain
            .into_iter()
            .map(|(replica, followed)| (replica.to_owned(), followed.to_owned()))
            .collect();
        assert_eq!(
            view.sentinel_problems(&Expected { chained, ..Expected::default() }).len(),
            problems
        );
    }
}
