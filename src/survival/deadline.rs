//! Decides from successive views how long a deployment may still take to become healthy, and names
//! what is awaited.

use super::view::{Member, Problem, ProblemKind, State, Topology, View};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A Sentinel asks the master for its replicas every 10 s and announces itself every 2 s.
const DISCOVERY_MS: u64 = 12_000;
/// The default `repl-diskless-sync-delay`.
const FIRST_SYNC_MS: u64 = 5000;
/// Elections that may end in a split vote before the Sentinels count as unable to agree.
const ELECTIONS: u64 = 3;
/// Changes of roles that extend a wait. A deployment that keeps changing has not recovered.
const CHANGES: usize = 30;

/// The times that the manifests and the target impose, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Timeouts {
    /// What the target may add to any step: scheduling, DNS caches, busy cores.
    pub(super) slack: u64,
    /// Delays and periods of one pod's startup and readiness probes.
    pub(super) probes: u64,
    pub(super) grace: u64,
    /// `down-after-milliseconds` or `cluster-node-timeout`; 0 if nothing replaces a master.
    pub(super) detection: u64,
    /// `repl-timeout`.
    pub(super) replication: u64,
    /// `operator-failover` of the config file, if an operator runs this Redis.
    pub(super) operator: Option<u64>,
}

impl Timeouts {
    /// From the end of one pod until the next one is ready.
    pub(super) fn start(&self) -> u64 {
        self.grace + self.probes + 4 * self.slack
    }

    /// How long the name of a pod that has come up may still fail to resolve.
    pub(super) fn dns(&self) -> u64 {
        // CoreDNS caches a missing name for 30 s. Only a target with that much slack has such a
        // cache.
        if self.slack >= 30_000 { 30_000 } else { 1000 }
    }

    /// From the loss of a master until a replica has taken over.
    pub(super) fn election(&self, view: &View) -> u64 {
        let is_left_to_operator =
            !matches!(view.topology(), Topology::Sentinel | Topology::Cluster);
        self.operator.filter(|_| is_left_to_operator).unwrap_or_else(|| self.usual_election(view))
    }

    /// A time that is at least as long as the operator may take.
    pub(super) fn or_operator(&self, usual: u64) -> u64 {
        usual.max(self.operator.unwrap_or(0))
    }

    fn usual_election(&self, view: &View) -> u64 {
        self.slack
            + match view.pending_election() {
                Some(monitor) => super::topology::election_ms(
                    monitor.down_after_ms,
                    monitor.failover_timeout_ms,
                    ELECTIONS,
                ),
                None if view.topology() == Topology::Cluster => 2 * self.detection,
                None => self.detection,
            }
    }

    /// How long running servers may take to solve this problem by themselves.
    fn repair(&self, problem: &Problem, view: &View) -> u64 {
        let usual = self.or_operator(self.usual_election(view))
            + if view.topology() == Topology::Sentinel { DISCOVERY_MS } else { FIRST_SYNC_MS };
        match problem.kind {
            kind if kind.is_of_a_pod() => 0,
            ProblemKind::SentinelTilt => 90_000,
            ProblemKind::ReplicaNotSynced if view.masters().next().is_some() => {
                // Sentinels redirect a replica of the wrong master only after `failover-timeout`.
                let replica = view.replicas().find(|(member, _)| member.pod == problem.pod);
                let redirect = view.monitors().find(|(_, monitor)| {
                    replica.is_some_and(|(member, redis)| {
                        redis.follows.as_ref() != Some(&monitor.host)
                            && member
                                .run_id
                                .as_ref()
                                .is_some_and(|id| monitor.reachable_replicas.contains(id))
                    })
                });
                usual
                    + redirect.map_or(self.replication, |(_, monitor)| monitor.failover_timeout_ms)
            }
            _ => usual,
        }
    }
}

/// The progress that a deployment has made during one wait.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Pod UID, container, and whether it answered and was ready.
    milestones: BTreeSet<(String, String, bool, bool)>,
    /// When a pod last got further than before.
    pub(super) advanced_ms: u64,
    /// The restarts of each container when another one last came up. A crash before that may have
    /// been for want of it.
    restarts: BTreeMap<(String, String), u64>,
    came_up_ms: Option<u64>,
    /// How long the name of a pod that has come up may still fail to resolve.
    dns_ms: u64,
    /// How many more restarts prove a crash loop.
    crashes: u64,
    /// Each Redis' `run_id`, master and replication id.
    roles: Vec<(Option<String>, Option<String>, String)>,
    changes: usize,
    /// When a process or a role last changed.
    pub(super) changed_ms: u64,
    /// The replicas whose login was refused since then.
    pub(super) refused: BTreeSet<String>,
    pub(super) logs_read_ms: u64,
    /// The end of the wait, if a scenario sets it.
    pub(super) limit_ms: Option<u64>,
}

impl Progress {
    /// For the wait after the manifests were applied.
    pub(super) fn at_start(timeouts: &Timeouts) -> Self {
        Self { dns_ms: timeouts.dns(), ..Self::default() }
    }

    /// For the wait after a fault. The fault itself causes one restart.
    pub(super) fn since(before: &View, now_ms: u64) -> Self {
        let mut progress =
            Self { advanced_ms: now_ms, changed_ms: now_ms, crashes: 1, ..Self::default() };
        progress.count_restarts(before);
        progress
    }

    /// Lets the wait last exactly this long, unless a container cannot start.
    pub(super) fn within(self, limit: Option<Duration>) -> Self {
        let end = |limit: Duration| {
            self.advanced_ms.saturating_add(limit.as_millis().try_into().unwrap_or(u64::MAX))
        };
        Self { limit_ms: limit.map(end), ..self }
    }

    fn count_restarts(&mut self, view: &View) {
        self.restarts = view
            .members
            .iter()
            .map(|member| ((member.uid.clone(), member.container.clone()), member.restarts))
            .collect();
    }

    pub(super) fn record(&mut self, view: &View) {
        for member in &view.members {
            if self.milestones.insert((
                member.uid.clone(),
                member.container.clone(),
                member.answers(),
                member.answers() && member.ready,
            )) {
                self.advanced_ms = view.at_ms;
                self.came_up_ms = member.answers().then_some(view.at_ms).or(self.came_up_ms);
            }
        }
        if self.came_up_ms.is_some_and(|came_up_ms| view.at_ms <= came_up_ms + self.dns_ms) {
            self.count_restarts(view);
        }
        let roles: Vec<_> = view
            .redis()
            .map(|(member, redis)| {
                (member.run_id.clone(), redis.follows.clone(), redis.replication_id.clone())
            })
            .collect();
        if roles != self.roles {
            (self.roles, self.changed_ms) = (roles, view.at_ms);
            self.changes += 1;
            self.refused.clear();
        }
    }

    /// Whether processes or roles change without end.
    pub(super) fn is_flapping(&self) -> bool {
        self.changes > CHANGES + self.milestones.len()
    }

    /// Until when this member may take to come up; 0 if waiting does not help.
    pub(super) fn member_deadline(&self, member: &Member, timeouts: &Timeouts) -> u64 {
        let known = self
            .restarts
            .get(&(member.uid.clone(), member.container.clone()))
            .copied()
            .unwrap_or(0);
        self.advanced_ms
            + match &member.state {
                _ if member.terminating => timeouts.start(),
                State::Broken(_) | State::Protected => return 0,
                State::Crashing(_) if member.restarts > known + self.crashes => return 0,
                State::Unschedulable(_) => timeouts.slack / 2,
                // The kubelet doubles its back-off from 10 s.
                State::Crashing(_) | State::Silent(_) | State::Unscheduled => {
                    timeouts.start() + (10_000 << member.restarts.min(5)) - 10_000
                }
                State::Redis(_) | State::Sentinel(_) => {
                    timeouts.probes + timeouts.slack + timeouts.detection + FIRST_SYNC_MS
                }
            }
    }

    /// Whether all servers run, and the master takes no writes while it refuses the login of each
    /// replica.
    fn stays_read_only(&self, view: &View) -> bool {
        let are_all_refused = !self.refused.is_empty()
            && view.replicas().all(|(replica, _)| self.refused.contains(&replica.pod));
        are_all_refused
            && view.masters().any(|(_, master)| master.refuses.is_some())
            && view.members.iter().all(Member::answers)
    }

    /// What is awaited and until when; `None` if no problem can go away any more.
    pub(super) fn awaited(
        &self,
        view: &View,
        problems: &[Problem],
        timeouts: &Timeouts,
    ) -> Option<(String, u64)> {
        let deadline = |problem: &Problem| {
            let member = view
                .members
                .iter()
                .find(|member| member.pod == problem.pod && member.container == problem.container);
            match member {
                Some(member) if problem.kind.is_of_a_pod() => {
                    self.member_deadline(member, timeouts)
                }
                Some(member)
                    if problem.kind == ProblemKind::ReplicaNotSynced
                        && self.refused.contains(&member.pod) =>
                {
                    0
                }
                // A master with `min-replicas-to-write` needs one of them.
                Some(_)
                    if problem.kind == ProblemKind::RefusesWrites
                        && self.refused.len() >= view.replicas().count().max(1) =>
                {
                    0
                }
                // A StatefulSet creates no further pod while one is not ready.
                None if problem.kind == ProblemKind::MissingPod => {
                    let is_held = problems.iter().any(|other| {
                        other.kind < problem.kind && other.workload == problem.workload
                    });
                    if is_held {
                        0
                    } else {
                        self.advanced_ms.max(self.changed_ms) + timeouts.slack / 2 + timeouts.probes
                    }
                }
                _ => self.advanced_ms.max(self.changed_ms) + timeouts.repair(problem, view),
            }
        };
        let limit = |problem: &Problem| match (self.limit_ms, deadline(problem)) {
            (Some(limit_ms), 1..) => limit_ms,
            (_, until) => until,
        };
        if self.limit_ms.is_some()
            && problems
                .iter()
                .any(|problem| problem.kind < ProblemKind::Unschedulable && deadline(problem) == 0)
        {
            return None;
        }
        // Pods whose probes need a write would use up the whole limit.
        if self.limit_ms.is_some()
            && self.stays_read_only(view)
            && view.at_ms > self.advanced_ms + timeouts.probes.min(timeouts.slack)
        {
            return None;
        }
        let (problem, until) = problems
            .iter()
            .map(|problem| (problem, limit(problem)))
            .find(|(_, until)| view.at_ms < *until)?;
        let Problem { pod, workload, .. } = problem;
        let what = match problem.kind {
            ProblemKind::Crash => format!("the kubelet to restart {pod}"),
            ProblemKind::Unschedulable => format!("a node for {pod}"),
            ProblemKind::MissingPod => format!("the pods of {workload}"),
            ProblemKind::Protected | ProblemKind::NotReady => format!("{pod} to be ready"),
            ProblemKind::NoMaster | ProblemKind::SeveralMasters | ProblemKind::RefusesWrites => {
                "one writable master".into()
            }
            ProblemKind::ClusterSplit => "the cluster nodes to reach each other".into(),
            ProblemKind::ReplicaNotSynced => format!("{pod} to sync with its master"),
            ProblemKind::SentinelWithoutMaster => "the Sentinels to name the master".into(),
            ProblemKind::SentinelWithoutPeers => {
                "the Sentinels to discover the replicas and each other".into()
            }
            ProblemKind::SentinelTilt => "the Sentinels to leave TILT mode".into(),
            ProblemKind::ClientsFail => "clients to write".into(),
        };
        (!self.is_flapping()).then_some((what, until))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survival::{topology::Expected, view::Redis};
    use proptest::prelude::*;

    const TIMEOUTS: Timeouts = Timeouts {
        slack: 15_000,
        probes: 2000,
        grace: 30_000,
        detection: 5000,
        replication: 60_000,
        operator: None,
    };

    fn member(pod: &str, state: State, restarts: u64) -> Member {
        Member {
            pod: pod.into(),
            uid: pod.into(),
            ready: true,
            restarts,
            state,
            ..Member::default()
        }
    }

    fn waits(progress: &mut Progress, at_ms: u64, members: Vec<Member>) -> bool {
        let view = View { at_ms, members };
        progress.record(&view);
        progress.awaited(&view, &view.problems(&Expected::default()), &TIMEOUTS).is_some()
    }

    #[test]
    fn a_crash_loop_is_final_once_it_repeats_with_all_other_pods_up() {
        let (mut progress, crashing) =
            (Progress::default(), |restarts| member("b", State::Crashing(String::new()), restarts));
        let master = member("a", State::Redis(Redis::default()), 0);
        assert!(waits(&mut progress, 1000, vec![member("a", State::default(), 0), crashing(2)]));
        assert!(waits(&mut progress, 20_000, vec![master.clone(), crashing(2)]));
        assert!(!waits(&mut progress, 30_000, vec![master, crashing(3)]));
    }

    #[test]
    fn a_limit_replaces_the_deadline_unless_a_container_cannot_start() {
        let limited = |seconds| Progress::default().within(Some(Duration::from_secs(seconds)));
        let pending = || member("a", State::Unschedulable(String::new()), 0);
        assert!(!waits(&mut limited(5), 6000, vec![pending()]));
        let mut progress = limited(600);
        assert!(
            waits(&mut progress, 0, vec![pending()])
                && waits(&mut progress, 500_000, vec![pending()])
        );
        assert!(!waits(
            &mut progress,
            500_000,
            vec![pending(), member("b", State::Broken(String::new()), 0)]
        ));
    }

    #[rstest::rstest]
    fn a_limit_is_not_awaited_for_a_master_that_needs_its_refused_replica(
        #[values(false, true)] needs_replica: bool,
    ) {
        let master = member(
            "a",
            State::Redis(Redis {
                refuses: needs_replica.then(|| "NOREPLICAS".into()),
                ..Redis::default()
            }),
            0,
        );
        let replica =
            member("b", State::Redis(Redis { follows: Some("a".into()), ..Redis::default() }), 0);
        let members = vec![master, Member { ready: false, ..replica }];
        let mut progress = Progress::default().within(Some(Duration::from_secs(600)));
        assert!(waits(&mut progress, 0, members.clone()));

        progress.refused.insert("b".into());
        assert_eq!(waits(&mut progress, 5000, members), !needs_replica);
    }

    #[rstest::rstest]
    #[case(None, 20_000, 25_000)]
    #[case(Some(180_000), 180_000, 185_000)]
    #[case(Some(3000), 3000, 25_000)]
    fn an_operator_has_the_configured_time_to_promote(
        #[case] operator: Option<u64>,
        #[case] election: u64,
        #[case] repair: u64,
    ) {
        let replica =
            member("b", State::Redis(Redis { follows: Some("a".into()), ..Redis::default() }), 0);
        let problem = Problem::of(ProblemKind::NoMaster, &replica, String::new());
        let (timeouts, view) =
            (Timeouts { operator, ..TIMEOUTS }, View { at_ms: 0, members: vec![replica] });
        assert_eq!(
            (timeouts.election(&view), timeouts.repair(&problem, &view)),
            (election, repair)
        );
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn every_wait_ends(cycle in prop::collection::vec(0..4usize, 1..6)) {
            let replica = State::Redis(Redis { follows: Some("a".into()), ..Redis::default() });
            let states = [State::default(), State::Crashing(String::new()), State::Unschedulable(String::new()), replica];
            let mut progress = Progress::default();
            let mut polls = cycle.iter().cycle().zip(0..600);
            prop_assert!(polls.any(|(state, second)| !waits(&mut progress, second * 1000, vec![member("b", states[*state].clone(), 0)])));
        }
    }
}
