//! A replica follows the first master, which has become a replica itself.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation, start_script},
    survival::view::ProblemKind,
};

pub(super) const RULE: Rule = Rule {
    id: "replica-follows-old-master",
    title: "A replica follows the old master after a failover",
    explanation: "A pod with a fixed `replicaof` follows the first master after a failover too. \
                  Sentinels learn only of the current master's own replicas, so they can neither \
                  correct nor promote it.",
    fix: start_script::ADVICE,
    confirm,
    repair: Some(start_script::follow_sentinels),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::SentinelWithoutPeers])?;
    let view = context.view();
    let (before, faults) = (&context.observation.before.view, &context.observation.faults);
    let was_master = |pod: &str| {
        before.masters().any(|(master, _)| master.pod == pod)
            || faults.iter().any(|fault| fault.master == pod)
    };
    let (member, old) = view.replicas().find_map(|(member, redis)| {
        let (old, _) = view
            .replicas()
            .find(|(other, _)| redis.follows.as_ref().is_some_and(|host| other.is_at(host)))?;
        was_master(&old.pod).then_some((member, old))
    })?;
    let server = context.facts.server_of(member);
    let why = format!(
        "{} follows {}, which is a replica itself, so the Sentinels do not know it",
        member.pod, old.pod
    );
    Some(
        Explanation::new(server, why)
            .at(context.facts.mention(server, &["replicaof", "slaveof"]))
            .roles(view),
    )
}
