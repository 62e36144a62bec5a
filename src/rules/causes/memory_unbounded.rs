//! Nothing limits the memory of Redis.

use crate::{
    manifest::{Edit, applications::Use},
    rules::{Category, CauseRule, ManifestFacts, explanation::Explanation},
    survival::{Event, events::Fills, observation::EventObservation},
    verdicts::finding::Finding,
};

pub(in crate::rules) const RULE: CauseRule = CauseRule {
    id: "memory-unbounded",
    title: "Nothing limits the memory of Redis",
    category: Category::CacheNeed,
    explanation: "Without `maxmemory` and a memory limit, Redis grows until its node runs out of \
                  memory and kills it or its neighbours.",
    fix: "Set `maxmemory`, and a memory limit of twice that.",
    predict,
    inspect,
    check,
    example: Some(["container: {resources: {}}", "redis.conf: maxmemory 1gb"]),
    sketch: Some(sketch),
    ..CauseRule::UNKNOWN
};

const WHY: &str = "Redis may fill its node: it has neither maxmemory nor a memory limit";

fn inspect(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Vec<Explanation> {
    let Some(capacity) = &observation.capacity else { return Vec::new() };
    let has_limit = capacity.maxmemory_bytes.is_some() || capacity.memory_limit_bytes.is_some();
    if has_limit || !observation.filled(Fills::Memory) {
        return Vec::new();
    }
    vec![facts.warn_at_setting("maxmemory", WHY).predicted().for_event(Event::MemoryFull)]
}

/// A cache grows without end, so `verify` reports it too, and not only `check`.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    if facts.usage.kind() != Some(Use::Cache) {
        return Vec::new();
    }
    let Some(explanation) = check(facts) else { return Vec::new() };
    vec![explanation.fix("Set `maxmemory` and `maxmemory-policy allkeys-lru`.")]
}

/// Returns edits that follow the advice for a cache, with an invented size.
fn sketch(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    if facts.usage.kind() != Some(Use::Cache) {
        return None;
    }
    let mut edits = facts.configure("maxmemory", "16mb")?;
    edits.extend(facts.configure("maxmemory-policy", "allkeys-lru")?);
    Some(edits)
}

fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let has_limit = facts.redis.maxmemory()?.is_some()
        || facts.redis.memory_limit(facts.set).is_some()
        || !facts.set.of_kind("LimitRange", &server.id.workload.namespace).is_empty();
    if has_limit {
        return None;
    }

    let is_deliberate =
        server.config.value("maxmemory") == Some("0") && !facts.usage.is_written_cache();
    Some(
        facts
            .warn_at_setting("maxmemory", WHY)
            .hint_if(is_deliberate || !is_expected_to_fill(facts)),
    )
}

/// Whether Redis is expected to fill up: a client uses it as a cache, or it has an eviction policy.
pub(super) fn is_expected_to_fill(facts: &ManifestFacts<'_>) -> bool {
    let policy = facts.known_setting("maxmemory-policy", "noeviction");
    facts.usage.is_written_cache() || policy.is_some_and(|policy| policy != "noeviction")
}
