//! Nothing limits the memory of Redis.

use crate::{
    manifest::{Edit, applications::Use},
    rules::{Category, Facts, Rule, explanation::Explanation},
    survival::{Event, events::Fills, observation::Observation},
    verdicts::finding::Finding,
};

pub(in crate::rules) const RULE: Rule = Rule {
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
    ..Rule::UNKNOWN
};

const WHY: &str = "Redis may fill its node: it has neither maxmemory nor a memory limit";

fn inspect(facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let is_unbounded = observation.filled(Fills::Memory)
        && observation.capacity.as_ref().is_some_and(|capacity| {
            capacity.maxmemory_bytes.or(capacity.memory_limit_bytes).is_none()
        });
    Vec::from_iter(
        is_unbounded
            .then(|| facts.warn_of("maxmemory", WHY).predicted().of_event(Event::MemoryFull)),
    )
}

/// A cache grows for ever, so `verify` reports it too.
fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let explanation = check(facts).filter(|_| facts.usage.kind() == Some(Use::Cache));
    Vec::from_iter(
        explanation.map(|explanation| {
            explanation.fix("Set `maxmemory` and `maxmemory-policy allkeys-lru`.")
        }),
    )
}

/// The advice for a cache.
fn sketch(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    (facts.usage.kind() == Some(Use::Cache)).then_some(())?;
    Some(
        [
            facts.configure("maxmemory", "16mb")?,
            facts.configure("maxmemory-policy", "allkeys-lru")?,
        ]
        .concat(),
    )
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_unbounded = facts.redis.maxmemory()?.is_none()
        && facts.redis.memory_limit(facts.set).is_none()
        && facts.set.of_kind("LimitRange", &facts.redis.server.id.workload.namespace).is_empty();
    let is_chosen = facts.redis.server.config.value("maxmemory") == Some("0")
        && !facts.usage.is_written_cache();
    is_unbounded.then(|| facts.warn_of("maxmemory", WHY).hint_if(is_chosen || !grows(facts)))
}

/// Whether something shows that Redis is expected to fill up: a client that caches there, or an
/// eviction policy.
pub(super) fn grows(facts: &Facts<'_>) -> bool {
    facts.usage.is_written_cache()
        || facts
            .known("maxmemory-policy", "noeviction")
            .is_some_and(|policy| policy != "noeviction")
}
