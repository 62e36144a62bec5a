//! Rule: the master answers `NOREPLICAS`, because `min-replicas-to-write` is too high.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{Edit, FactSource};
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "too-few-replicas-to-write",
    title: "The master refuses writes for lack of replicas",
    explanation: "A master refuses writes while it has fewer replicas in sync than \
                  `min-replicas-to-write`.",
    fix: "Lower `min-replicas-to-write`, or run more replicas.",
    confirm,
    check,
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: min-replicas-to-write 3",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: min-replicas-to-write 1",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains writes that got `NOREPLICAS`.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let reply = context.write_error_with_code("NOREPLICAS")?;
    let message = "the master refuses writes: it has fewer replicas than min-replicas-to-write";
    let place = context.place_of_setting("min-replicas-to-write");
    Some(context.explain(message).at(place).quote(reply).with_member_states(context.view()))
}

/// Warns if the master requires more replicas than exist, or than remain after a failover.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let default = "0";
    let required: u64 = facts.known_setting_or("min-replicas-to-write", default)?.parse().ok()?;
    if required == 0 {
        return None;
    }

    let replicas = facts.replica_count()?;
    if required > replicas {
        let message = format!(
            "the master would refuse all writes: min-replicas-to-write is {required} and there \
             are {replicas} replicas"
        );
        return Some(
            facts
                .blame_setting("min-replicas-to-write", message)
                .mark_as_failure(least_certain_source(facts)),
        );
    }

    if required == replicas && facts.is_watched_by_sentinels() {
        let message = format!(
            "after a failover the master would refuse all writes until the old one returns: \
             min-replicas-to-write is {required} of {replicas} replicas"
        );
        return Some(facts.blame_setting("min-replicas-to-write", message));
    }
    None
}

/// Returns the least certain of the facts behind the finding: the number of pods, their settings,
/// and that one of them is the master.
fn least_certain_source(facts: &ManifestFacts<'_>) -> FactSource {
    // The setting has no effect if all pods are replicas of a master in other files.
    let has_no_replicaof = facts.known_setting_or("replicaof", "") == Some("");
    let master_source = FactSource::written_if(
        has_no_replicaof,
        facts.words().fill("one of these {pod}s is the master"),
    );

    // Of two sources, the greater one is the less certain.
    facts.scale_source(&facts.redis.server).max(facts.settings_source()).max(master_source)
}

/// Lowers `min-replicas-to-write` to one less than the number of replicas.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    // With 0, a master that is cut off would keep taking writes.
    let new_minimum = facts.replica_count()?.checked_sub(1)?;
    if new_minimum == 0 {
        return None;
    }
    facts.set_redis_setting("min-replicas-to-write", &new_minimum.to_string())
}
