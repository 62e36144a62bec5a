//! Rule: the old master keeps taking writes after a replica was promoted (split brain).

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::Edit;
use redis_conformance_observation::{
    observation::EventObservation, result::SymptomKind, view::RedisTopology,
};
use redis_conformance_verdicts::finding::Finding;

pub(crate) const RULE: CauseRule = CauseRule {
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
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: min-replicas-to-write 1",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Whether the time for which an isolated master takes writes is limited.
pub(super) enum SplitBrainLimit {
    /// The setting with this name limits it.
    SetBy(&'static str),
    /// There is no limit, because the setting with this name is 0.
    DisabledBy(&'static str),
}

/// Explains writes that were lost while a replicated Redis had two masters.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let shard = context.shard_with_lost_writes()?;
    // Writes "in flight" are those that were acknowledged during the event.
    let had_two_masters =
        matches!(context.symptom.kind, SymptomKind::LostInFlight { two_masters: true, .. });
    let has_replicas = context.observation.before.view.replicas().next().is_some();
    if !had_two_masters || !has_replicas {
        return None;
    }

    let why = "two masters took writes at the same time (split brain)";
    let config = &context.server().config;
    if context.observation.topology == RedisTopology::Cluster {
        let fix = "Lower `cluster-node-timeout`, or confirm writes with `WAIT`.";
        return Some(context.explain(why).at(config.place_of("cluster-node-timeout")).fix(fix));
    }

    // Prefer the value in the running master to the one in the manifests.
    let min_replicas = shard
        .config
        .get("min-replicas-to-write")
        .map(String::as_str)
        .or_else(|| config.value("min-replicas-to-write"));
    if min_replicas.is_some_and(|count| count != "0") {
        let place = context
            .place_of_setting("min-replicas-max-lag")
            .or_else(|| context.place_of_setting("min-replicas-to-write"));
        let fix = "Shorten the window with a small, positive `min-replicas-max-lag`, or confirm \
                   writes with `WAIT`.";
        return Some(context.explain(why).at(place).fix(fix));
    }

    let explanation = context
        .explain(format!("{why}, and min-replicas-to-write is 0"))
        .at(config.place_of("min-replicas-to-write"));
    Some(advise_second_replica_if_needed(context.facts, explanation))
}

/// Reports two writable masters without a time limit, even if no write was lost. It is a matter of
/// chance whether a client writes to the old master in that time.
fn inspect(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Vec<Explanation> {
    let Some(view) = observation.temporary_split_brain() else { return Vec::new() };
    let SplitBrainLimit::DisabledBy(setting) = split_brain_limit(facts, observation) else {
        return Vec::new();
    };

    // A terminating pod may ask the Sentinels for a failover while its Redis still takes writes.
    // That also gives two masters for a moment, and has a rule of its own.
    if super::handover_without_pause::explain_lossy_handover(facts, observation).is_some() {
        return Vec::new();
    }

    let why =
        format!("two masters were writable at the same time (split brain), and {setting} is 0");
    let explanation = blame_master_setting(facts, observation, setting, why);
    let explanation = advise_second_replica_if_needed(facts, explanation).with_member_states(view);
    vec![Explanation { event: observation.event, ..explanation }]
}

/// Returns the setting that decides how long an isolated master takes writes.
pub(super) fn split_brain_limit(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
) -> SplitBrainLimit {
    if observation.topology == RedisTopology::Cluster {
        return SplitBrainLimit::SetBy("cluster-node-timeout");
    }

    let min_replicas = effective_value(facts, observation, "min-replicas-to-write");
    let max_lag = effective_value(facts, observation, "min-replicas-max-lag");
    match (min_replicas, max_lag) {
        (None | Some("0"), _) => SplitBrainLimit::DisabledBy("min-replicas-to-write"),
        (_, Some("0")) => SplitBrainLimit::DisabledBy("min-replicas-max-lag"),
        _ => SplitBrainLimit::SetBy("min-replicas-max-lag"),
    }
}

/// Returns a setting's value in the first running master, or else in the manifests.
fn effective_value<'a>(
    facts: &'a ManifestFacts<'_>,
    observation: &'a EventObservation,
    name: &str,
) -> Option<&'a str> {
    let running = observation.shards.first().and_then(|shard| shard.config.get(name));
    running.map(String::as_str).or_else(|| facts.redis.server.config.value(name))
}

/// Blames this setting of the first master. A finding about lost writes points at the same line.
pub(super) fn blame_master_setting(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
    setting: &str,
    why: String,
) -> Explanation {
    let server = match observation.before.view.masters().next() {
        Some((master, _)) => facts.server_of(master),
        None => &facts.redis.server,
    };
    Explanation::new(server, why).at(server.place_of_setting(setting))
}

/// Warns if Sentinels can fail over a master that has no `min-replicas-to-write`.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if !facts.is_watched_by_sentinels()
        || facts.known_setting_or("min-replicas-to-write", "0")? != "0"
    {
        return None;
    }

    let why = "a master that is cut off would keep taking writes and drop them later: \
               min-replicas-to-write is 0";
    Some(advise_second_replica_if_needed(facts, facts.blame_setting("min-replicas-to-write", why)))
}

/// Asks for a second replica if there is only one. With the usual fix alone, the new master would
/// refuse all writes after a failover.
fn advise_second_replica_if_needed(
    facts: &ManifestFacts<'_>,
    explanation: Explanation,
) -> Explanation {
    if facts.replica_count() == Some(1) {
        explanation.fix("Add a second replica. Then set `min-replicas-to-write 1`.")
    } else {
        explanation
    }
}

/// Sets `min-replicas-to-write 1`, unless there is only one replica.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    if facts.replica_count() == Some(1) {
        return None;
    }
    facts.set_redis_setting("min-replicas-to-write", "1")
}
