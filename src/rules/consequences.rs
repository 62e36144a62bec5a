//! Decides which symptoms only follow from another one.

use crate::{
    rules::{
        Rule,
        causes::{self, last_error},
        context::Context,
    },
    survival::{
        result::SymptomKind,
        view::{Member, ProblemKind as Kind},
        wordings::Logged,
    },
};
use std::collections::BTreeSet;

/// Sorts causes before their consequences.
pub(super) fn order(context: &Context<'_>) -> (bool, u8) {
    let rank = match context.problem().map(|problem| problem.kind) {
        Some(Kind::Crash | Kind::Protected | Kind::Unschedulable) => 0,
        Some(Kind::NotReady) if !context.member().is_some_and(Member::answers) => 1,
        Some(Kind::MissingPod) if !waits_for_a_pod(context) => 2,
        None if context.is_not_promoted() => 3,
        Some(Kind::NoMaster | Kind::SeveralMasters | Kind::ClusterSplit) => 4,
        Some(Kind::ReplicaNotSynced | Kind::SentinelWithoutMaster) => 5,
        Some(Kind::RefusesWrites) => 6,
        Some(Kind::NotReady) => 7,
        Some(Kind::MissingPod) => 8,
        None if matches!(context.symptom.kind, SymptomKind::Limit(_)) => 10,
        _ => 9,
    };
    (!matches!(context.symptom.kind, SymptomKind::Unhealthy(_)), rank)
}

/// A StatefulSet creates no further pod while one is not ready.
fn waits_for_a_pod(context: &Context<'_>) -> bool {
    let workload = &context.server().id.workload;
    workload.kind == "StatefulSet"
        && context.view().members.iter().any(|member| {
            member.workload == workload.to_string()
                && (!member.ready || member.blocked_sidecar.is_some())
        })
}

/// Whether this replica cannot connect to the master that the Sentinel in its pod monitors.
fn cannot_reach_the_monitored(replica: &Context<'_>) -> bool {
    let Some(member) = replica.member().filter(|_| replica.is(&[Kind::ReplicaNotSynced])) else {
        return false;
    };
    let master =
        member.redis().filter(|redis| !redis.link_up).and_then(|redis| redis.follows.as_ref());
    replica
        .view()
        .monitors()
        .any(|(sentinel, monitor)| sentinel.pod == member.pod && master == Some(&monitor.host))
        && last_error(replica).is_some_and(|line| !Logged::LoginRefused.is_in(line))
}

/// Whether several Sentinels knew a replica but no other Sentinel before the event, and needed no
/// other vote to fail over.
fn sentinels_act_alone(root: &Context<'_>) -> bool {
    let alone = root.view().monitors().filter(|(_, monitor)| {
        monitor.quorum == 1
            && monitor.other_sentinels == 0
            && !monitor.reachable_replicas.is_empty()
    });
    matches!(root.symptom.kind, SymptomKind::Unhealthy(_))
        && root.is(&[Kind::SentinelWithoutPeers, Kind::SentinelWithoutMaster])
        && alone.map(|(member, _)| &member.pod).collect::<BTreeSet<_>>().len() > 1
}

/// Whether failovers that contradict each other explain the symptom, of which this rule confirms a
/// cause if it is taken alone.
fn is_of_rival_failovers(effect: &Context<'_>, rule: Option<&Rule>) -> bool {
    let roles = [
        Kind::NoMaster,
        Kind::SeveralMasters,
        Kind::ReplicaNotSynced,
        Kind::RefusesWrites,
        Kind::SentinelWithoutMaster,
        Kind::ClientsFail,
    ];
    let view = effect.view();
    let has_wrong_roles = match effect.symptom.kind {
        SymptomKind::NotRecovered(_) if effect.is(&roles) => {
            view.masters().count() != 1
                || view.monitors().any(|(_, monitor)| view.names_a_replica(monitor))
        }
        SymptomKind::LostInFlight { two_masters, .. } => two_masters,
        SymptomKind::Lost { .. } => false,
        _ => return false,
    };
    // At an upgrade, the Sentinels were those of the old manifests.
    !effect.observation.is_upgrade()
        && rule.is_none_or(|rule| has_wrong_roles && causes::OF_ROLES.contains(&rule.id))
}

/// Whether `root`, which sorts earlier, explains `effect`. `rule` confirms a cause of `effect`
/// alone.
pub(super) fn follows(effect: &Context<'_>, root: &Context<'_>, rule: Option<&Rule>) -> bool {
    let Some(cause) = root.problem() else {
        return root.is_not_promoted() && effect.is(&[Kind::NoMaster]);
    };
    if sentinels_act_alone(root) && is_of_rival_failovers(effect, rule) {
        return true;
    }
    let of_sentinel =
        root.facts.roles.sentinels.iter().any(|sentinel| sentinel.server.id == root.server().id);
    let (redis_down, sentinel_down) =
        (root.is_down() && !of_sentinel, root.is_down() && of_sentinel);
    let Some(problem) = effect.problem() else {
        return match effect.symptom.kind {
            SymptomKind::NotPromoted { .. } => {
                matches!(root.symptom.kind, SymptomKind::Unhealthy(_))
                    && (root.is_down()
                        || root.is(&[
                            Kind::ReplicaNotSynced,
                            Kind::SentinelWithoutMaster,
                            Kind::SentinelWithoutPeers,
                        ]))
            }
            SymptomKind::LostInFlight { two_masters, .. } => {
                two_masters && cause.kind == Kind::SeveralMasters
            }
            SymptomKind::StuckRollout => cause.kind <= Kind::NotReady,
            _ => false,
        };
    };
    if order(effect).0 != order(root).0 {
        return false;
    }
    // A pod that is not ready has no name, so nobody finds it.
    let hides_pod = cause.kind == Kind::Crash
        && root.member().is_some_and(|member| member.answers() && member.blocked_sidecar.is_some());
    let no_single_master = hides_pod
        || root.is(&[Kind::NoMaster, Kind::SeveralMasters, Kind::ClusterSplit])
        || redis_down && effect.view().masters().next().is_none();
    let holds_up_redis =
        sentinel_down && waits_for_a_pod(root) && cause.workload == problem.workload;
    let lacks_replica = redis_down || holds_up_redis || cause.kind == Kind::ReplicaNotSynced;
    match problem.kind {
        Kind::Crash
        | Kind::Protected
        | Kind::Unschedulable
        | Kind::SeveralMasters
        | Kind::SentinelTilt => false,
        Kind::MissingPod => {
            cause.workload == problem.workload
                && cause.kind <= Kind::NotReady
                && waits_for_a_pod(effect)
        }
        Kind::NotReady => cause.pod == problem.pod,
        Kind::NoMaster | Kind::ClusterSplit => redis_down,
        Kind::ReplicaNotSynced => no_single_master,
        Kind::SentinelWithoutMaster => {
            no_single_master || cause.pod == problem.pod && cannot_reach_the_monitored(root)
        }
        Kind::RefusesWrites => {
            (no_single_master || lacks_replica)
                && effect.refusal("NOREPLICAS").or_else(|| effect.refusal("CLUSTERDOWN")).is_some()
        }
        Kind::SentinelWithoutPeers => {
            no_single_master
                || lacks_replica
                || sentinel_down
                || cause.kind == Kind::SentinelWithoutMaster
        }
        Kind::ClientsFail => {
            effect.refusal("READONLY").is_none()
                && (cause.kind <= Kind::ClusterSplit || cause.kind == Kind::SentinelWithoutMaster)
        }
    }
}
