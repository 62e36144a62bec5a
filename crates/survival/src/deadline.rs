//! Decides how much longer to wait for a deployment to become healthy, and describes the wait.
//!
//! There is no fixed timeout. Each problem gets a deadline that follows from the probes and the
//! Redis settings, and that moves whenever the deployment makes progress. Points in time are
//! milliseconds since the run began.

use redis_conformance_observation::{
    topology::election_ms,
    view::{
        HealthProblem, HealthView, Member, MemberState, MonitoredMaster, ProblemKind, RedisTopology,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long Sentinels take to discover a new server. A Sentinel asks the master for its replicas
/// every 10 s and announces itself every 2 s.
const DISCOVERY_MS: u64 = 12_000;
/// How long a master waits before it starts to sync a replica: the default
/// `repl-diskless-sync-delay`.
pub(super) const FIRST_SYNC_MS: u64 = 5000;
/// How long Sentinels may take to leave TILT mode, in which they start no failover.
const TILT_MS: u64 = 90_000;
/// CoreDNS caches a missing name for 30 s.
const DNS_CACHE_MS: u64 = 30_000;
/// How long a new name may fail to resolve on a target without a DNS cache.
const UNCACHED_DNS_MS: u64 = 1000;
/// The kubelet's first back-off. It doubles with each restart.
const FIRST_BACK_OFF_MS: u64 = 10_000;
const MAX_BACK_OFF_DOUBLINGS: u64 = 5;
/// Elections that may end in a split vote before the Sentinels count as unable to agree.
const MAX_ELECTIONS: u64 = 3;
/// How many changes of roles may extend a wait. A deployment that keeps changing has not recovered.
const MAX_ROLE_CHANGES: usize = 30;
/// The deadline of a problem that waiting does not solve. It is the start of the run, so it has
/// always passed.
const DO_NOT_WAIT: u64 = 0;

/// The delays that the manifests and the target impose, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Timeouts {
    /// The margin for delays that the target may add at any point: scheduling, DNS caches, busy
    /// cores.
    pub(super) margin_ms: u64,
    /// How long an autoscaler may take to add a node; 0 if the target has none.
    pub(super) new_node_ms: u64,
    /// Delays and periods of one pod's startup and readiness probes.
    pub(super) probes_ms: u64,
    /// The termination grace period.
    pub(super) grace_period_ms: u64,
    /// `down-after-milliseconds` or `cluster-node-timeout`; 0 if nothing replaces a master.
    pub(super) failure_detection_ms: u64,
    /// `repl-timeout`.
    pub(super) repl_timeout_ms: u64,
    /// How long an operator may take to replace a master: `operator-failover` in this tool's config
    /// file. `None` if no operator runs this Redis.
    pub(super) operator_failover_ms: Option<u64>,
}

impl Timeouts {
    /// Returns the time from the end of one pod until its replacement is ready.
    pub(super) fn pod_replacement_ms(&self) -> u64 {
        self.grace_period_ms + self.probes_ms + 4 * self.margin_ms
    }

    /// Returns how long the name of a pod that has come up may still fail to resolve.
    pub(super) fn dns_delay_ms(&self) -> u64 {
        // A target with a DNS cache, such as a cluster with CoreDNS, includes that cache's time in
        // its margin. So a margin below that time shows that the target has no cache.
        if self.margin_ms >= DNS_CACHE_MS { DNS_CACHE_MS } else { UNCACHED_DNS_MS }
    }

    /// Returns the time from the loss of a master until a replica has taken over.
    pub(super) fn takeover_ms(&self, view: &HealthView) -> u64 {
        let redis_elects =
            matches!(view.topology(), RedisTopology::Sentinel | RedisTopology::Cluster);
        match self.operator_failover_ms {
            Some(operator_ms) if !redis_elects => operator_ms,
            _ => self.takeover_without_operator_ms(view),
        }
    }

    /// Returns `usual_ms`, or the operator's failover time if that is longer.
    pub(super) fn at_least_operator_failover(&self, usual_ms: u64) -> u64 {
        usual_ms.max(self.operator_failover_ms.unwrap_or(0))
    }

    /// Returns the time from the loss of a master until Sentinels or cluster nodes have replaced
    /// it.
    fn takeover_without_operator_ms(&self, view: &HealthView) -> u64 {
        // An election is pending if a Sentinel has begun a failover and is able to complete it.
        let takeover_ms = match view.pending_election() {
            Some(monitor) => {
                election_ms(monitor.down_after_ms, monitor.failover_timeout_ms, MAX_ELECTIONS)
            }
            None if view.topology() == RedisTopology::Cluster => 2 * self.failure_detection_ms,
            None => self.failure_detection_ms,
        };
        self.margin_ms + takeover_ms
    }

    /// Returns how long running servers may take to solve this problem by themselves.
    fn self_healing_ms(&self, problem: &HealthProblem, view: &HealthView) -> u64 {
        let rejoin_ms =
            if view.topology() == RedisTopology::Sentinel { DISCOVERY_MS } else { FIRST_SYNC_MS };
        let usual_ms =
            self.at_least_operator_failover(self.takeover_without_operator_ms(view)) + rejoin_ms;

        match problem.kind {
            // Running servers can do nothing about a pod that is down.
            kind if kind.is_pod_problem() => 0,
            ProblemKind::SentinelTilt => TILT_MS,
            ProblemKind::ReplicaNotSynced if view.masters().next().is_some() => {
                // Sentinels redirect a replica of the wrong master only after `failover-timeout`.
                match redirecting_monitor(view, &problem.pod) {
                    Some(monitor) => usual_ms + monitor.failover_timeout_ms,
                    None => usual_ms + self.repl_timeout_ms,
                }
            }
            _ => usual_ms,
        }
    }
}

/// Returns the report of a Sentinel that reaches the replica in `pod`, and that names a different
/// master than the replica follows.
fn redirecting_monitor<'v>(view: &'v HealthView, pod: &str) -> Option<&'v MonitoredMaster> {
    let (replica, redis) = view.replicas().find(|(member, _)| member.pod == pod)?;
    let run_id = replica.run_id.as_ref()?;

    view.monitors().map(|(_, monitor)| monitor).find(|monitor| {
        redis.follows.as_ref() != Some(&monitor.host) && monitor.reachable_replicas.contains(run_id)
    })
}

/// Identifies one container of one pod.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MemberKey {
    pod_uid: String,
    container: String,
}

impl MemberKey {
    fn new(member: &Member) -> Self {
        Self { pod_uid: member.uid.clone(), container: member.container.clone() }
    }
}

/// A stage of startup that a member has been seen in: it exists, it answers, or it is ready too.
/// Reaching a new stage counts as progress.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct StartupMilestone {
    member: MemberKey,
    answers: bool,
    is_ready: bool,
}

/// The process and replication role of one Redis. Compared between polls to detect a change.
#[derive(Debug, PartialEq)]
struct RoleFingerprint {
    run_id: Option<String>,
    master: Option<String>,
    replication_id: String,
}

/// The progress that a deployment has made during one wait.
#[derive(Debug, Default)]
pub(super) struct WaitProgress {
    milestones: BTreeSet<StartupMilestone>,
    /// When a member last reached a new milestone.
    pub(super) last_milestone_ms: u64,
    /// When each member was last seen without a node.
    last_unschedulable_ms: BTreeMap<MemberKey, u64>,
    /// For each container, the number of restarts that do not count as a crash loop.
    ///
    /// For example, a Sentinel exits while its master's name does not resolve. So whenever a member
    /// comes up, all restarts until then are excused: the others may only have needed that member.
    excused_restarts: BTreeMap<MemberKey, u64>,
    /// When a member last came up, that is, began to answer or became ready. Unlike
    /// `last_milestone_ms`, this ignores a pod that has only been created.
    came_up_ms: Option<u64>,
    /// How long the name of a pod that has come up may still fail to resolve.
    dns_delay_ms: u64,
    /// How many restarts beyond `excused_restarts` do not yet prove a crash loop.
    tolerated_restarts: u64,
    /// The process and role of each Redis at the last poll.
    roles: Vec<RoleFingerprint>,
    role_changes: usize,
    /// When a process or a role last changed.
    pub(super) last_role_change_ms: u64,
    /// The pods of the replicas whose login the master has refused since the last change of roles.
    pub(super) refused_replicas: BTreeSet<String>,
    /// When the replicas' logs were last searched for refused logins.
    pub(super) logs_read_ms: u64,
    /// When the run last tried the probes of the servers that are not ready.
    pub(super) probes_tried_ms: u64,
    /// The probes that Redis did not refuse, each by the uid of its pod, its container and its field.
    pub(super) admitted_probes: BTreeSet<(String, String, &'static str)>,
    /// Whether a pod cannot become ready, because Redis or a Sentinel keeps refusing its probe.
    pub(super) has_refused_probe: bool,
    /// The end of the wait, if a scenario sets it.
    pub(super) fixed_deadline_ms: Option<u64>,
}

impl WaitProgress {
    /// Begins the first wait, right after the manifests were applied.
    pub(super) fn at_start(timeouts: &Timeouts) -> Self {
        Self { dns_delay_ms: timeouts.dns_delay_ms(), ..Self::default() }
    }

    /// Begins the wait after a fault. The restarts that `before` shows are excused, and one more is
    /// tolerated, because the fault itself causes it.
    pub(super) fn after_fault(before: &HealthView, now_ms: u64) -> Self {
        let mut progress = Self {
            last_milestone_ms: now_ms,
            last_role_change_ms: now_ms,
            tolerated_restarts: 1,
            ..Self::default()
        };
        progress.excuse_restarts(before);
        progress
    }

    /// Replaces the deadlines of all problems by a scenario's time limit, if there is one. The wait
    /// still ends early if a container cannot start.
    pub(super) fn with_time_limit(self, limit: Option<Duration>) -> Self {
        let length_ms = limit.map(|limit| u64::try_from(limit.as_millis()).unwrap_or(u64::MAX));
        // Nothing has been recorded yet, so the last milestone is the start of the wait.
        let start_ms = self.last_milestone_ms;
        let fixed_deadline_ms = length_ms.map(|length_ms| start_ms.saturating_add(length_ms));
        Self { fixed_deadline_ms, ..self }
    }

    /// Updates the progress with the result of a poll.
    pub(super) fn record(&mut self, view: &HealthView) {
        self.record_milestones(view);
        // Until the name of a new member resolves, the containers that need it may still crash.
        let name_may_not_resolve_yet =
            self.came_up_ms.is_some_and(|came_up_ms| view.at_ms <= came_up_ms + self.dns_delay_ms);
        if name_may_not_resolve_yet {
            self.excuse_restarts(view);
        }
        self.record_roles(view);
    }

    fn record_milestones(&mut self, view: &HealthView) {
        for member in &view.members {
            if matches!(member.state, MemberState::Unschedulable(_)) {
                self.last_unschedulable_ms.insert(MemberKey::new(member), view.at_ms);
            }

            let is_new = self.milestones.insert(StartupMilestone {
                member: MemberKey::new(member),
                answers: member.answers(),
                is_ready: member.answers() && member.ready,
            });
            if !is_new {
                continue;
            }

            self.last_milestone_ms = view.at_ms;
            if member.answers() {
                self.came_up_ms = Some(view.at_ms);
            }
        }
    }

    /// Notes the restarts that `view` shows, so that they do not count as a crash loop.
    fn excuse_restarts(&mut self, view: &HealthView) {
        self.excused_restarts =
            view.members.iter().map(|member| (MemberKey::new(member), member.restarts)).collect();
    }

    fn record_roles(&mut self, view: &HealthView) {
        let mut roles = Vec::new();
        for (member, redis) in view.redis() {
            roles.push(RoleFingerprint {
                run_id: member.run_id.clone(),
                master: redis.follows.clone(),
                replication_id: redis.replication_id.clone(),
            });
        }

        if roles != self.roles {
            self.roles = roles;
            self.last_role_change_ms = view.at_ms;
            self.role_changes += 1;
            self.refused_replicas.clear();
        }
    }

    /// Whether processes or roles keep changing. A member that starts changes them too, so each
    /// milestone allows one more change.
    pub(super) fn is_flapping(&self) -> bool {
        self.role_changes > MAX_ROLE_CHANGES + self.milestones.len()
    }

    /// Returns the time by which this member must be up, or [`DO_NOT_WAIT`].
    pub(super) fn member_deadline(&self, member: &Member, timeouts: &Timeouts) -> u64 {
        if member.terminating {
            return self.last_milestone_ms + timeouts.pod_replacement_ms();
        }

        let allowed_ms = match &member.state {
            MemberState::Broken(_) | MemberState::Protected => return DO_NOT_WAIT,
            MemberState::Crashing(_) if self.has_restarted_too_often(member) => return DO_NOT_WAIT,
            MemberState::Unschedulable(_) => timeouts.new_node_ms + timeouts.margin_ms / 2,
            MemberState::Crashing(_) | MemberState::Silent(_) | MemberState::Unscheduled => {
                // This sums the back-offs so far: 10 + 20 + 40 = 70 s after three restarts.
                let doublings = member.restarts.min(MAX_BACK_OFF_DOUBLINGS);
                let total_back_off_ms = (FIRST_BACK_OFF_MS << doublings) - FIRST_BACK_OFF_MS;
                let waited_for_node_ms = self.wait_for_node_ms(member).min(timeouts.new_node_ms);
                waited_for_node_ms + timeouts.pod_replacement_ms() + total_back_off_ms
            }
            // The server answers, so only its readiness is still missing.
            MemberState::Redis(_) | MemberState::Sentinel(_) => {
                timeouts.probes_ms
                    + timeouts.margin_ms
                    + timeouts.failure_detection_ms
                    + FIRST_SYNC_MS
            }
        };
        self.last_milestone_ms + allowed_ms
    }

    /// Returns how long the member has been unschedulable since the last milestone.
    fn wait_for_node_ms(&self, member: &Member) -> u64 {
        let until_ms = self.last_unschedulable_ms.get(&MemberKey::new(member));
        until_ms.map_or(0, |until_ms| until_ms.saturating_sub(self.last_milestone_ms))
    }

    fn has_restarted_too_often(&self, member: &Member) -> bool {
        let excused_count =
            self.excused_restarts.get(&MemberKey::new(member)).copied().unwrap_or(0);
        member.restarts > excused_count + self.tolerated_restarts
    }

    /// Returns a description of what to wait for next, and the deadline for it. Returns `None` if
    /// waiting cannot solve any of the problems.
    pub(super) fn next_wait(
        &self,
        view: &HealthView,
        problems: &[HealthProblem],
        timeouts: &Timeouts,
    ) -> Option<(String, u64)> {
        if self.fixed_deadline_ms.is_some() && self.cannot_recover(view, problems, timeouts) {
            return None;
        }
        if self.is_flapping() || self.has_refused_probe {
            return None;
        }

        for problem in problems {
            let own_deadline = self.problem_deadline(problem, view, problems, timeouts);
            if own_deadline == DO_NOT_WAIT {
                continue;
            }

            let deadline = self.fixed_deadline_ms.unwrap_or(own_deadline);
            if view.at_ms < deadline {
                return Some((describe_wait(problem), deadline));
            }
        }
        None
    }

    /// Whether it is pointless to wait until a scenario's time limit.
    fn cannot_recover(
        &self,
        view: &HealthView,
        problems: &[HealthProblem],
        timeouts: &Timeouts,
    ) -> bool {
        let container_cannot_start = problems
            .iter()
            .filter(|problem| matches!(problem.kind, ProblemKind::Crash | ProblemKind::Protected))
            .any(|problem| self.problem_deadline(problem, view, problems, timeouts) == DO_NOT_WAIT);
        if container_cannot_start {
            return true;
        }

        // A master with `min-replicas-to-write` stays read-only if all its replicas have the wrong
        // password. A pod whose probe needs a write then never becomes ready, and waiting for it
        // would use up the whole limit. So the probes get only a short time.
        let probes_deadline_ms =
            self.last_milestone_ms + timeouts.probes_ms.min(timeouts.margin_ms);
        self.stays_read_only(view) && view.at_ms > probes_deadline_ms
    }

    /// Whether all servers run, and the master takes no writes while it refuses the login of each
    /// replica.
    fn stays_read_only(&self, view: &HealthView) -> bool {
        let are_all_refused = !self.refused_replicas.is_empty()
            && view.replicas().all(|(replica, _)| self.refused_replicas.contains(&replica.pod));
        are_all_refused
            && view.masters().any(|(_, master)| master.refuses.is_some())
            && view.members.iter().all(Member::answers)
    }

    /// Returns the time by which `problem` must be gone, or [`DO_NOT_WAIT`]. `problems` are all
    /// current problems, one of which may block this one.
    fn problem_deadline(
        &self,
        problem: &HealthProblem,
        view: &HealthView,
        problems: &[HealthProblem],
        timeouts: &Timeouts,
    ) -> u64 {
        let last_progress_ms = self.last_milestone_ms.max(self.last_role_change_ms);
        let member = view
            .members
            .iter()
            .find(|member| member.pod == problem.pod && member.container == problem.container);

        match member {
            Some(member) if problem.kind.is_pod_problem() => self.member_deadline(member, timeouts),
            Some(_) if self.is_due_to_refused_login(problem, view) => DO_NOT_WAIT,
            None if problem.kind == ProblemKind::MissingPod => {
                // A StatefulSet does not create `redis-1` while `redis-0` cannot start, so only the
                // problem of `redis-0` is worth a wait. The kinds that sort before `MissingPod` are
                // those of such a pod: it crashes, is in protected mode or is unschedulable.
                let is_blocked = problems
                    .iter()
                    .any(|other| other.kind < problem.kind && other.workload == problem.workload);
                if is_blocked {
                    DO_NOT_WAIT
                } else {
                    last_progress_ms + timeouts.margin_ms / 2 + timeouts.probes_ms
                }
            }
            _ => last_progress_ms + timeouts.self_healing_ms(problem, view),
        }
    }

    /// Whether the problem persists because the master refuses the login of replicas.
    fn is_due_to_refused_login(&self, problem: &HealthProblem, view: &HealthView) -> bool {
        match problem.kind {
            ProblemKind::ReplicaNotSynced => self.refused_replicas.contains(&problem.pod),
            // A master with `min-replicas-to-write` needs at least one replica.
            ProblemKind::RefusesWrites => {
                self.refused_replicas.len() >= view.replicas().count().max(1)
            }
            _ => false,
        }
    }
}

/// Returns the words that follow "waiting for" while this problem lasts.
fn describe_wait(problem: &HealthProblem) -> String {
    let HealthProblem { pod, workload, .. } = problem;
    match problem.kind {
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
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use redis_conformance_observation::{topology::HealthExpectations, view::RedisStatus};

    const TIMEOUTS: Timeouts = Timeouts {
        new_node_ms: 0,
        margin_ms: 15_000,
        probes_ms: 2000,
        grace_period_ms: 30_000,
        failure_detection_ms: 5000,
        repl_timeout_ms: 60_000,
        operator_failover_ms: None,
    };

    fn member(pod: &str, state: MemberState, restarts: u64) -> Member {
        Member {
            pod: pod.into(),
            uid: pod.into(),
            ready: true,
            restarts,
            state,
            ..Member::default()
        }
    }

    fn waits(progress: &mut WaitProgress, at_ms: u64, members: Vec<Member>) -> bool {
        let view = HealthView { at_ms, members };
        progress.record(&view);
        progress
            .next_wait(&view, &view.problems(&HealthExpectations::default()), &TIMEOUTS)
            .is_some()
    }

    #[test]
    fn a_crash_loop_is_final_once_it_repeats_with_all_other_pods_up() {
        let (mut progress, crashing) = (WaitProgress::default(), |restarts| {
            member("b", MemberState::Crashing(String::new()), restarts)
        });
        let master = member("a", MemberState::Redis(RedisStatus::default()), 0);
        assert!(waits(
            &mut progress,
            1000,
            vec![member("a", MemberState::default(), 0), crashing(2)]
        ));
        assert!(waits(&mut progress, 20_000, vec![master.clone(), crashing(2)]));
        assert!(!waits(&mut progress, 30_000, vec![master, crashing(3)]));
    }

    #[test]
    fn a_pod_gets_the_time_of_an_autoscaler_and_then_its_time_to_start() {
        let autoscaled = Timeouts { new_node_ms: 300_000, ..TIMEOUTS };
        let pending = member("a", MemberState::Unschedulable(String::new()), 0);
        let starting = member("a", MemberState::default(), 0);
        let mut progress = WaitProgress::default();
        assert!(progress.member_deadline(&pending, &TIMEOUTS) < 60_000);
        assert!(progress.member_deadline(&pending, &autoscaled) > 300_000);

        let usual_ms = progress.member_deadline(&starting, &TIMEOUTS);
        assert_eq!(progress.member_deadline(&starting, &autoscaled), usual_ms);
        for at_ms in [0, 240_000] {
            waits(&mut progress, at_ms, vec![pending.clone()]);
        }
        assert_eq!(progress.member_deadline(&starting, &autoscaled), 240_000 + usual_ms);
    }

    #[test]
    fn a_limit_replaces_the_deadline_unless_a_container_cannot_start() {
        let limited =
            |seconds| WaitProgress::default().with_time_limit(Some(Duration::from_secs(seconds)));
        let pending = || member("a", MemberState::Unschedulable(String::new()), 0);
        assert!(!waits(&mut limited(5), 6000, vec![pending()]));
        let mut progress = limited(600);
        assert!(
            waits(&mut progress, 0, vec![pending()])
                && waits(&mut progress, 500_000, vec![pending()])
        );
        assert!(!waits(
            &mut progress,
            500_000,
            vec![pending(), member("b", MemberState::Broken(String::new()), 0)]
        ));
    }

    #[rstest::rstest]
    fn a_limit_is_not_awaited_for_a_master_that_needs_its_refused_replica(
        #[values(false, true)] needs_replica: bool,
    ) {
        let master = member(
            "a",
            MemberState::Redis(RedisStatus {
                refuses: needs_replica.then(|| "NOREPLICAS".into()),
                ..RedisStatus::default()
            }),
            0,
        );
        let replica = member(
            "b",
            MemberState::Redis(RedisStatus { follows: Some("a".into()), ..RedisStatus::default() }),
            0,
        );
        let members = vec![master, Member { ready: false, ..replica }];
        let mut progress = WaitProgress::default().with_time_limit(Some(Duration::from_secs(600)));
        assert!(waits(&mut progress, 0, members.clone()));

        progress.refused_replicas.insert("b".into());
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
        let replica = member(
            "b",
            MemberState::Redis(RedisStatus { follows: Some("a".into()), ..RedisStatus::default() }),
            0,
        );
        let problem = HealthProblem::new(ProblemKind::NoMaster, &replica, String::new());
        let (timeouts, view) = (
            Timeouts { operator_failover_ms: operator, ..TIMEOUTS },
            HealthView { at_ms: 0, members: vec![replica] },
        );
        assert_eq!(
            (timeouts.takeover_ms(&view), timeouts.self_healing_ms(&problem, &view)),
            (election, repair)
        );
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn every_wait_ends(cycle in prop::collection::vec(0..4usize, 1..6)) {
            let replica = MemberState::Redis(RedisStatus { follows: Some("a".into()), ..RedisStatus::default() });
            let states = [MemberState::default(), MemberState::Crashing(String::new()), MemberState::Unschedulable(String::new()), replica];
            let mut progress = WaitProgress::default();
            let mut polls = cycle.iter().cycle().zip(0..600);
            prop_assert!(polls.any(|(state, second)| !waits(&mut progress, second * 1000, vec![member("b", states[*state].clone(), 0)])));
        }
    }
}
