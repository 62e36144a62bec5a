//! Rule: a replica still follows the old master, which a failover has made a replica itself.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation, start_script};
use redis_conformance_observation::{observation::EventObservation, view::ProblemKind};

pub(super) const RULE: CauseRule = CauseRule {
    id: "replica-follows-old-master",
    title: "A replica follows the old master after a failover",
    explanation: "A pod with a fixed `replicaof` follows the first master after a failover too. \
                  Sentinels learn only of the current master's own replicas, so they can neither \
                  correct nor promote it.",
    fix: start_script::ADVICE,
    confirm,
    repair: Some(start_script::follow_sentinels),
    ..CauseRule::FALLBACK
};

/// Explains Sentinels that miss a replica, if that replica follows a former master.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.has_problem(&[ProblemKind::SentinelWithoutPeers]) {
        return None;
    }

    let view = context.view();
    for (replica, replica_status) in view.replicas() {
        let Some(host) = &replica_status.follows else { continue };
        let Some((followed_replica, _)) =
            view.replicas().find(|(other, _)| other.has_own_address(host))
        else {
            continue;
        };
        if !was_master(context.observation, &followed_replica.pod) {
            continue;
        }

        let server = context.facts.server_of(replica);
        let why = format!(
            "{} follows {}, which is a replica itself, so the Sentinels do not know it",
            replica.pod, followed_replica.pod
        );
        let place = context.facts.line_mentioning(server, &["replicaof", "slaveof"]);
        return Some(Explanation::new(server, why).at(place).with_member_states(view));
    }
    None
}

/// Whether the pod was a master before the event, or when one of the faults began.
fn was_master(observation: &EventObservation, pod: &str) -> bool {
    observation.before.view.masters().any(|(master, _)| master.pod == pod)
        || observation.faults.iter().any(|fault| fault.master == pod)
}
