//! An operator makes the old master the master again, without the data.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::wordings::Logged,
};

pub(super) const RULE: Rule = Rule {
    id: "operator-restores-empty-master",
    title: "The operator makes the old master the master again, without the data",
    explanation: "After a failover the old master must rejoin as a replica. If the operator makes \
                  it master again, the Redis that had taken over copies its empty or outdated \
                  data set.",
    fix: "Upgrade the operator or report this to its maintainers. A volume and `appendonly yes` \
          limit the loss.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let resource = context.observation.operator.as_ref()?;
    let (old, before) = (&context.shard()?.pod, &context.observation.before.view);
    let mut views = context.later_views();
    let successor = views.find_map(|view| {
        view.masters()
            .map(|(member, _)| member)
            .find(|member| before.replicas().any(|(replica, _)| replica.run_id == member.run_id))
    })?;
    let view = views.find(|view| {
        let mut returned = view.masters().filter(|(member, _)| member.pod == *old);
        returned.any(|(master, _)| {
            view.replicas_of(master).any(|(replica, _)| replica.run_id == successor.run_id)
        })
    })?;
    // The Sentinels, or a later fault of the successor, may have moved the master back.
    let was_hit = context
        .observation
        .faults
        .iter()
        .any(|fault| fault.at_ms < view.at_ms && fault.pods.contains(&successor.pod));
    let resync = context
        .observation
        .logs
        .iter()
        .rev()
        .filter(|log| log.pod == successor.pod)
        .find_map(|log| log.find(Logged::FullResync));
    let why = format!(
        "the operator of {resource} made {old} master again, which came back empty or outdated \
         and wiped {}",
        successor.pod
    );
    (!was_hit && before.sentinels().next().is_none())
        .then(|| context.explain(why).quote(resync).roles(view))
}
