//! Rule: an operator makes the old master the master again, without the data.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::{
    view::{HealthView, Member},
    wordings::Logged,
};

pub(super) const RULE: CauseRule = CauseRule {
    id: "operator-restores-empty-master",
    title: "The operator makes the old master the master again, without the data",
    explanation: "After a failover the old master must rejoin as a replica. If the operator makes \
                  it master again, the Redis that had taken over copies its empty or outdated \
                  data set.",
    fix: "Upgrade the operator or report this to its maintainers. A volume and `appendonly yes` \
          limit the loss.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains lost writes, if a replica took over and later followed the old master's pod again.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let observation = context.observation;
    let resource = observation.operator.as_ref()?;
    let old_pod = &context.shard_with_lost_writes()?.pod;
    let before = &observation.before.view;

    // First a replica takes over. In a later view it follows the old master's pod again.
    let mut views = context.views_since_event();
    let successor = views.find_map(|view| promoted_replica(before, view))?;
    let view_after_return = views.find(|view| follows_pod(view, successor, old_pod))?;

    // The Sentinels, or a later fault of the successor, may have moved the master back.
    let has_sentinels = before.sentinels().next().is_some();
    let successor_was_hit = observation
        .faults
        .iter()
        .any(|fault| fault.at_ms < view_after_return.at_ms && fault.pods.contains(&successor.pod));
    if has_sentinels || successor_was_hit {
        return None;
    }

    let successor_logs = observation.logs.iter().filter(|log| log.pod == successor.pod);
    let last_resync = successor_logs.rev().find_map(|log| log.find(Logged::FullResync));
    let why = format!(
        "the operator of {resource} made {old_pod} master again, which came back empty or \
         outdated and wiped {}",
        successor.pod
    );
    Some(context.explain(why).quote(last_resync).with_member_states(view_after_return))
}

/// Returns a master of `view` whose process was a replica in the view `before`.
fn promoted_replica<'v>(before: &HealthView, view: &'v HealthView) -> Option<&'v Member> {
    let mut masters = view.masters().map(|(member, _)| member);
    masters.find(|master| before.replicas().any(|(replica, _)| replica.run_id == master.run_id))
}

/// Whether the process of `member` is a replica of the master in this pod.
fn follows_pod(view: &HealthView, member: &Member, master_pod: &str) -> bool {
    view.masters()
        .filter(|(master, _)| master.pod == master_pod)
        .flat_map(|(master, _)| view.replicas_of(master))
        .any(|(replica, _)| replica.run_id == member.run_id)
}
