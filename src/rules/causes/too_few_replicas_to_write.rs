//! The master answers `NOREPLICAS`.

use crate::rules::{Facts, Rule, context::Context, explanation::Explanation};

pub(super) const RULE: Rule = Rule {
    id: "too-few-replicas-to-write",
    explanation: "A master refuses writes while it has fewer replicas in sync than `min-replicas-to-write`.",
    fix: "Lower `min-replicas-to-write`, or run more replicas.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: min-replicas-to-write 3",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: min-replicas-to-write 2",
    ]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let reply = context.refusal("NOREPLICAS")?;
    Some(
        context
            .explain("the master refuses writes: it has fewer replicas than min-replicas-to-write")
            .at(context.setting("min-replicas-to-write"))
            .quote(reply)
            .roles(context.view()),
    )
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let wanted: u64 = facts.known("min-replicas-to-write", "0")?.parse().ok()?;
    let near = facts.roles.redis.iter().filter(|redis| redis.server.id.workload.namespace == facts.redis.server.id.workload.namespace);
    let replicas = near.map(|redis| redis.server.replicas).sum::<Option<u64>>()?.saturating_sub(1);
    let why = format!("the master would refuse all writes: min-replicas-to-write is {wanted} and there are {replicas} replicas");
    (wanted > replicas).then(|| facts.warn_of("min-replicas-to-write", why))
}
