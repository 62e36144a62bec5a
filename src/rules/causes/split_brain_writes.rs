//! The old master takes writes after a replica was promoted.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{result::SymptomKind, view::Topology},
    verdict::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "split-brain-writes",
    explanation: "A master that is cut off keeps acknowledging writes, and drops them when it rejoins as a replica.",
    fix: "Set `min-replicas-to-write 1`, and `min-replicas-max-lag` to the seconds of writes that you can lose.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: min-replicas-to-write 1",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let shard = context.shard().filter(|_| matches!(context.symptom.kind, SymptomKind::LostInFlight { two_masters: true, .. }))?;
    context.observation.before.view.replicas().next()?;
    let why = "two masters took writes at the same time (split brain)";
    let minimum =
        shard.config.get("min-replicas-to-write").map(String::as_str).or_else(|| context.server().config.value("min-replicas-to-write"));
    Some(if context.observation.topology == Topology::Cluster {
        context.explain(why).at(context.setting("cluster-node-timeout")).fix("Lower `cluster-node-timeout`, or confirm writes with `WAIT`.")
    } else if minimum.is_some_and(|minimum| minimum != "0") {
        context
            .explain(why)
            .at(context.setting("min-replicas-max-lag").or_else(|| context.setting("min-replicas-to-write")))
            .fix("Shorten the window with a small, positive `min-replicas-max-lag`, or confirm writes with `WAIT`.")
    } else {
        advise(
            context.facts,
            context.explain(format!("{why}, and min-replicas-to-write is 0")).at(context.setting("min-replicas-to-write")),
        )
    })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_unguarded = !facts.sentinels().is_empty() && facts.known("min-replicas-to-write", "0")? == "0";
    let why = "a master that is cut off would keep taking writes and drop them later: min-replicas-to-write is 0";
    is_unguarded.then(|| advise(facts, facts.warn_of("min-replicas-to-write", why)))
}

/// With one replica, the new master would refuse all writes after a failover.
fn advise(facts: &Facts<'_>, explanation: Explanation) -> Explanation {
    if facts.replicas() == Some(1) { explanation.fix("Add a second replica. Then set `min-replicas-to-write 1`.") } else { explanation }
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    facts.configure("min-replicas-to-write", "1").filter(|_| facts.replicas() != Some(1))
}
