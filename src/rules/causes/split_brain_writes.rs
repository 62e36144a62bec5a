//! The old master takes writes after a replica was promoted.

use crate::{
    manifest::Edit,
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::{observation::Observation, result::SymptomKind, view::Topology},
    verdicts::finding::Finding,
};

pub(in crate::rules) const RULE: Rule = Rule {
    id: "split-brain-writes",
    title: "The old master takes writes after a replica was promoted",
    category: Category::DataRisk,
    explanation: "A master that is cut off keeps acknowledging writes, and drops them when it \
                  rejoins as a replica.",
    fix: "Set `min-replicas-to-write 1`, and `min-replicas-max-lag` to the seconds of writes that \
          you can lose.",
    confirm,
    inspect,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: min-replicas-to-write 1",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let shard = context.shard().filter(|_| {
        matches!(context.symptom.kind, SymptomKind::LostInFlight { two_masters: true, .. })
    })?;
    context.observation.before.view.replicas().next()?;
    let why = "two masters took writes at the same time (split brain)";
    let minimum = shard
        .config
        .get("min-replicas-to-write")
        .map(String::as_str)
        .or_else(|| context.server().config.value("min-replicas-to-write"));
    Some(if context.observation.topology == Topology::Cluster {
        context
            .explain(why)
            .at(context.server().config.place_of("cluster-node-timeout"))
            .fix("Lower `cluster-node-timeout`, or confirm writes with `WAIT`.")
    } else if minimum.is_some_and(|minimum| minimum != "0") {
        context
            .explain(why)
            .at(context
                .setting("min-replicas-max-lag")
                .or_else(|| context.setting("min-replicas-to-write")))
            .fix(
                "Shorten the window with a small, positive `min-replicas-max-lag`, or confirm \
                 writes with `WAIT`.",
            )
    } else {
        advise(
            context.facts,
            context
                .explain(format!("{why}, and min-replicas-to-write is 0"))
                .at(context.server().config.place_of("min-replicas-to-write")),
        )
    })
}

/// Whether a client writes to the old master in that time is chance, so a lost write is not needed.
fn inspect(facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let (Some(view), Err(setting)) = (observation.passing_split_brain(), bound(facts, observation))
    else {
        return Vec::new();
    };
    if super::handover_without_pause::lossy_handover(facts, observation).is_some() {
        return Vec::new();
    }
    let why =
        format!("two masters were writable at the same time (split brain), and {setting} is 0");
    vec![Explanation {
        event: observation.event,
        ..advise(facts, about_master(facts, observation, setting, why)).roles(view)
    }]
}

/// The setting that limits how long an old master takes writes. The error is the one that turns the
/// limit off.
pub(super) fn bound(
    facts: &Facts<'_>,
    observation: &Observation,
) -> Result<&'static str, &'static str> {
    let value = |name: &str| {
        let running = observation.shards.first().and_then(|shard| shard.config.get(name));
        running.map(String::as_str).or_else(|| facts.redis.server.config.value(name))
    };
    match (value("min-replicas-to-write"), value("min-replicas-max-lag")) {
        _ if observation.topology == Topology::Cluster => Ok("cluster-node-timeout"),
        (None | Some("0"), _) => Err("min-replicas-to-write"),
        (_, Some("0")) => Err("min-replicas-max-lag"),
        _ => Ok("min-replicas-max-lag"),
    }
}

/// Blames this setting of the first master, as a lost write would.
pub(super) fn about_master(
    facts: &Facts<'_>,
    observation: &Observation,
    setting: &str,
    why: String,
) -> Explanation {
    let server = observation
        .before
        .view
        .masters()
        .next()
        .map_or(&facts.redis.server, |(master, _)| facts.server_of(master));
    Explanation::new(server, why).at(server.place_of_setting(setting))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_unguarded = facts.is_watched() && facts.known("min-replicas-to-write", "0")? == "0";
    let why = "a master that is cut off would keep taking writes and drop them later: \
               min-replicas-to-write is 0";
    is_unguarded.then(|| advise(facts, facts.warn_of("min-replicas-to-write", why)))
}

/// With one replica, the new master would refuse all writes after a failover.
fn advise(facts: &Facts<'_>, explanation: Explanation) -> Explanation {
    if facts.replicas() == Some(1) {
        explanation.fix("Add a second replica. Then set `min-replicas-to-write 1`.")
    } else {
        explanation
    }
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    facts.configure("min-replicas-to-write", "1").filter(|_| facts.replicas() != Some(1))
}
