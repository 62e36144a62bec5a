//! Decides which symptoms only follow from another one.
//!
//! One fault often shows as several symptoms: a Redis that crash-loops also leaves its replicas
//! without a master. Only the *root* symptom gets a finding, and its *effects* become evidence.
//!
//! Some symptoms are *health problems*, such as a pod that is not ready, and `problem()` returns
//! them. The others are *outcomes* of the event, such as lost writes or a failover that did not
//! happen.

use crate::{CauseRule, causes, causes::last_replication_error, context::SymptomContext};
use redis_conformance_observation::{
    result::SymptomKind,
    view::{HealthProblem, Member, MonitoredMaster, ProblemKind as Kind},
    wordings::Logged,
};
use std::collections::BTreeSet;

/// The problems that can follow when several Sentinels each fail over on their own.
const ROLE_PROBLEMS: [Kind; 6] = [
    Kind::NoMaster,
    Kind::SeveralMasters,
    Kind::ReplicaNotSynced,
    Kind::RefusesWrites,
    Kind::SentinelWithoutMaster,
    Kind::ClientsFail,
];

/// The place of a symptom in a chain of causes. A symptom can only explain those that sort after
/// it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SymptomRank {
    /// The server crash-loops, is in protected mode, or has no node.
    CannotRun,
    NotAnswering,
    MissingPod,
    NotPromoted,
    NoSingleMaster,
    NoLinkToMaster,
    RefusesWrites,
    AnswersButNotReady,
    /// A StatefulSet has not created the pod, because an earlier one is not ready.
    WaitsForEarlierPod,
    Other,
    /// A limit in the manifests, such as the size of a claim, is too tight for a full data set.
    Limit,
}

/// Returns a key that sorts causes before their consequences. Symptoms from before the event come
/// first.
pub(super) fn sort_key(context: &SymptomContext<'_>) -> (bool, SymptomRank) {
    let rank = match context.problem().map(|problem| problem.kind) {
        Some(Kind::Crash | Kind::Protected | Kind::Unschedulable) => SymptomRank::CannotRun,
        Some(Kind::NotReady) if context.affected_member().is_some_and(Member::answers) => {
            SymptomRank::AnswersButNotReady
        }
        Some(Kind::NotReady) => SymptomRank::NotAnswering,
        Some(Kind::MissingPod) if stateful_set_is_blocked(context) => {
            SymptomRank::WaitsForEarlierPod
        }
        Some(Kind::MissingPod) => SymptomRank::MissingPod,
        Some(Kind::NoMaster | Kind::SeveralMasters | Kind::ClusterSplit) => {
            SymptomRank::NoSingleMaster
        }
        Some(Kind::ReplicaNotSynced | Kind::SentinelWithoutMaster) => SymptomRank::NoLinkToMaster,
        Some(Kind::RefusesWrites) => SymptomRank::RefusesWrites,
        None if context.is_not_promoted() => SymptomRank::NotPromoted,
        None if matches!(context.symptom.kind, SymptomKind::Limit(_)) => SymptomRank::Limit,
        _ => SymptomRank::Other,
    };
    let is_after_event = !context.is_before_event();
    (is_after_event, rank)
}

/// Whether `effect` follows from `root`, which sorts earlier. `own_rule` is the rule that would
/// explain `effect` as a symptom of its own, if there is one.
pub(super) fn follows(
    effect: &SymptomContext<'_>,
    root: &SymptomContext<'_>,
    own_rule: Option<&CauseRule>,
) -> bool {
    let Some(root_problem) = root.problem() else {
        // Only one outcome explains another symptom: without a promotion there is no master.
        return root.is_not_promoted() && effect.has_problem(&[Kind::NoMaster]);
    };
    if sentinels_act_alone(root) && follows_from_rival_failovers(effect, own_rule) {
        return true;
    }

    match effect.problem() {
        Some(problem) => {
            effect.is_before_event() == root.is_before_event()
                && problem_follows(effect, problem, root, root_problem)
        }
        None => outcome_follows(effect, root, root_problem),
    }
}

/// Whether a symptom that is no health problem, such as lost writes, follows from `root_problem`.
fn outcome_follows(
    effect: &SymptomContext<'_>,
    root: &SymptomContext<'_>,
    root_problem: &HealthProblem,
) -> bool {
    match effect.symptom.kind {
        SymptomKind::NotPromoted { .. } => {
            let prevents_failover = root.has_problem(&[
                Kind::ReplicaNotSynced,
                Kind::SentinelWithoutMaster,
                Kind::SentinelWithoutPeers,
            ]);
            root.is_before_event() && (root.is_down() || prevents_failover)
        }
        SymptomKind::LostInFlight { two_masters, .. } => {
            two_masters && root_problem.kind == Kind::SeveralMasters
        }
        SymptomKind::StuckRollout => is_missing_or_not_serving(root_problem),
        _ => false,
    }
}

/// Whether the problem is a pod that is missing or does not serve. Those kinds sort first.
fn is_missing_or_not_serving(problem: &HealthProblem) -> bool {
    problem.kind <= Kind::NotReady
}

/// Whether the effect's health `problem` follows from `root_problem`.
fn problem_follows(
    effect: &SymptomContext<'_>,
    problem: &HealthProblem,
    root: &SymptomContext<'_>,
    root_problem: &HealthProblem,
) -> bool {
    let sentinels = &root.facts.roles.sentinels;
    let root_is_sentinel = sentinels.iter().any(|sentinel| sentinel.server.id == root.server().id);
    let redis_down = root.is_down() && !root_is_sentinel;
    let sentinel_down = root.is_down() && root_is_sentinel;
    let same_workload = root_problem.workload == problem.workload;
    let same_pod = root_problem.pod == problem.pod;

    // If a sidecar such as the exporter crashes, Redis still answers, but its pod is not ready. The
    // pod then has no DNS name, so the other servers cannot find it.
    let sidecar_hides_pod = root_problem.kind == Kind::Crash
        && root
            .affected_member()
            .is_some_and(|member| member.answers() && member.blocked_sidecar.is_some());
    let master_down = redis_down && effect.view().masters().next().is_none();
    let no_single_master = sidecar_hides_pod
        || master_down
        || root.has_problem(&[Kind::NoMaster, Kind::SeveralMasters, Kind::ClusterSplit]);

    // A broken Sentinel keeps its pod from being ready, so the StatefulSet creates no replica.
    let sentinel_delays_redis = sentinel_down && stateful_set_is_blocked(root) && same_workload;
    let lacks_replica =
        redis_down || sentinel_delays_redis || root_problem.kind == Kind::ReplicaNotSynced;
    let lacks_master_or_replica = no_single_master || lacks_replica;

    // Each arm says which root problems explain an effect of that kind.
    match problem.kind {
        // These always have a cause of their own.
        Kind::Crash
        | Kind::Protected
        | Kind::Unschedulable
        | Kind::SeveralMasters
        | Kind::SentinelTilt => false,
        Kind::MissingPod => {
            same_workload
                && is_missing_or_not_serving(root_problem)
                && stateful_set_is_blocked(effect)
        }
        Kind::NotReady => same_pod,
        Kind::NoMaster | Kind::ClusterSplit => redis_down,
        Kind::ReplicaNotSynced => no_single_master,
        Kind::SentinelWithoutMaster => {
            no_single_master || (same_pod && cannot_reach_monitored_master(root))
        }
        Kind::RefusesWrites => {
            lacks_master_or_replica
                && (effect.write_error_with_code("NOREPLICAS").is_some()
                    || effect.write_error_with_code("CLUSTERDOWN").is_some())
        }
        Kind::SentinelWithoutPeers => {
            lacks_master_or_replica
                || sentinel_down
                || root_problem.kind == Kind::SentinelWithoutMaster
        }
        Kind::ClientsFail => {
            // `READONLY` shows that the clients' address leads to a replica, a cause of its own.
            let reaches_replica = effect.write_error_with_code("READONLY").is_some();
            // The kinds up to `ClusterSplit` are the problems of pods and of masters.
            let has_no_usable_master = root_problem.kind <= Kind::ClusterSplit
                || root_problem.kind == Kind::SentinelWithoutMaster;
            !reaches_replica && has_no_usable_master
        }
    }
}

/// Whether the server's workload is a StatefulSet with a pod that is not ready. It then creates no
/// further pod.
fn stateful_set_is_blocked(context: &SymptomContext<'_>) -> bool {
    let workload = &context.server().id.workload;
    if workload.kind != "StatefulSet" {
        return false;
    }

    let members = &context.view().members;
    members
        .iter()
        .filter(|member| member.workload == workload.to_string())
        .any(|member| !member.ready || member.blocked_sidecar.is_some())
}

/// Whether this replica cannot connect to the master that the Sentinel in its pod monitors.
fn cannot_reach_monitored_master(replica: &SymptomContext<'_>) -> bool {
    if !replica.has_problem(&[Kind::ReplicaNotSynced]) {
        return false;
    }
    let Some(member) = replica.affected_member() else { return false };

    let unreachable_master =
        member.redis().filter(|redis| !redis.link_up).and_then(|redis| redis.follows.as_ref());
    let is_monitored = replica
        .view()
        .monitors()
        .filter(|(sentinel, _)| sentinel.pod == member.pod)
        .any(|(_, monitor)| unreachable_master == Some(&monitor.host));
    // A refused login shows that the replica did reach its master.
    is_monitored
        && last_replication_error(replica).is_some_and(|line| !Logged::LoginRefused.is_in(line))
}

/// Whether, before the event, several Sentinels could each fail over on their own.
fn sentinels_act_alone(root: &SymptomContext<'_>) -> bool {
    if !root.is_before_event()
        || !root.has_problem(&[Kind::SentinelWithoutPeers, Kind::SentinelWithoutMaster])
    {
        return false;
    }

    let lone_pods: BTreeSet<_> = root
        .view()
        .monitors()
        .filter(|(_, monitor)| can_fail_over_alone(monitor))
        .map(|(sentinel, _)| &sentinel.pod)
        .collect();
    lone_pods.len() > 1
}

/// Whether a Sentinel knows a replica but no other Sentinel, and needs no other vote.
fn can_fail_over_alone(monitor: &MonitoredMaster) -> bool {
    monitor.quorum == 1 && monitor.other_sentinels == 0 && !monitor.reachable_replicas.is_empty()
}

/// Whether failovers that contradict each other explain the symptom. That can happen if each
/// Sentinel promotes a replica on its own. `own_rule` is the rule that would explain the symptom
/// otherwise.
fn follows_from_rival_failovers(effect: &SymptomContext<'_>, own_rule: Option<&CauseRule>) -> bool {
    // In an upgrade, the Sentinels before the event were those of the old manifests. They do not
    // explain what happens with the new ones.
    if effect.observation.is_upgrade() {
        return false;
    }

    let view = effect.view();
    let shows_wrong_roles = match effect.symptom.kind {
        SymptomKind::NotRecovered(_) if effect.has_problem(&ROLE_PROBLEMS) => {
            view.masters().count() != 1
                || view.monitors().any(|(_, monitor)| view.reports_replica_as_master(monitor))
        }
        SymptomKind::LostInFlight { two_masters, .. } => two_masters,
        // Rival failovers can lose earlier writes, but such a loss says nothing about the roles.
        SymptomKind::Lost { .. } => false,
        // They cannot cause any other symptom.
        _ => return false,
    };

    // A symptom that no rule explains is put down to the failovers. One that has a rule keeps its
    // own finding, unless that rule would only report the wrong roles again.
    match own_rule {
        Some(rule) => shows_wrong_roles && causes::WRONG_ROLE_RULE_IDS.contains(&rule.id),
        None => true,
    }
}
