//! The master answers `NOREPLICAS`.

use crate::{
    manifest::{Edit, Source},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    verdicts::finding::Finding,
};
use std::cmp::Ordering;

pub(super) const RULE: Rule = Rule {
    id: "too-few-replicas-to-write",
    title: "The master refuses writes for lack of replicas",
    explanation: "A master refuses writes while it has fewer replicas in sync than \
                  `min-replicas-to-write`.",
    fix: "Lower `min-replicas-to-write`, or run more replicas.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: min-replicas-to-write 3",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: min-replicas-to-write 1",
    ]),
    repair: Some(repair),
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
    let wanted: u64 =
        facts.known("min-replicas-to-write", "0")?.parse().ok().filter(|wanted| *wanted > 0)?;
    let replicas = facts.replicas()?;
    let why = match wanted.cmp(&replicas) {
        Ordering::Greater => {
            format!(
                "the master would refuse all writes: min-replicas-to-write is {wanted} and there \
                 are {replicas} replicas"
            )
        }
        Ordering::Equal if facts.is_watched() => {
            format!(
                "after a failover the master would refuse all writes until the old one returns: \
                 min-replicas-to-write is {wanted} of {replicas} replicas"
            )
        }
        _ => return None,
    };
    let explanation = facts.warn_of("min-replicas-to-write", why);
    // The setting has no effect on pods that are all replicas, of a master in other files.
    let has_master = Source::written_if(
        facts.known("replicaof", "") == Some(""),
        "one of these pods is the master",
    );
    let source = facts.scale_source(&facts.redis.server).max(facts.start_source()).max(has_master);
    Some(if wanted > replicas { explanation.fails(source) } else { explanation })
}

/// Only while one replica is still required: without any, a master that is cut off would take
/// writes.
fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let wanted = facts.replicas()?.checked_sub(1).filter(|wanted| *wanted > 0)?;
    facts.configure("min-replicas-to-write", &wanted.to_string())
}
