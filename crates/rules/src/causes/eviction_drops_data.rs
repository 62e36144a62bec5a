//! Rule: a full Redis evicts keys that are meant to be kept.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{Edit, applications::Use};
use redis_conformance_observation::{
    capacity::{WhenFull, format_size},
    events::Event,
};
use redis_conformance_verdicts::{finding::Finding, rule_ids::EVICTION_DROPS_DATA};

pub(super) const RULE: CauseRule = CauseRule {
    id: EVICTION_DROPS_DATA,
    title: "A full Redis evicts keys that are meant to be kept",
    category: Category::Eviction,
    explanation: "With an `allkeys` policy a full Redis deletes any key, also streams and queues. \
                  With a `volatile` one it deletes keys that expire, such as locks and sessions. \
                  That suits a cache, but not a queue or a store.",
    fix: "Set `maxmemory-policy noeviction`, so that a full Redis refuses writes.",
    predict,
    confirm,
    bad_and_good_example: Some([
        "redis.conf: |\n  maxmemory 1gb\n  maxmemory-policy allkeys-lru",
        "redis.conf: |\n  maxmemory 1gb\n  maxmemory-policy noeviction",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains writes that were lost when a test run filled the memory, if Redis evicted keys.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let shard = context.shard_with_lost_writes()?;
    let measurements = context.observation.capacity.as_ref()?;
    let maxmemory = measurements.maxmemory_bytes?;
    if measurements.when_full != Some(WhenFull::Evicts) {
        return None;
    }

    let policy = shard.config.get("maxmemory-policy").map_or("allkeys", String::as_str);
    let why = format!(
        "Redis evicts keys at its maxmemory of {}: the policy is {policy}",
        format_size(maxmemory)
    );
    let place = context.facts.place_of_setting_or_mention(context.server(), "maxmemory-policy");
    Some(context.explain(why).at(place))
}

/// Predicts the eviction from the manifests alone, if they show that the data is meant to be kept.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let Some(policy) = evicting_policy(facts) else { return Vec::new() };
    // The rule `cache-and-queue-share-redis` reports this case.
    if is_cache_and_queue(facts) {
        return Vec::new();
    }

    // If no client is known to need the data, only an append-only file on a volume that outlives
    // the pod shows that it is meant to be kept.
    let redis = facts.redis;
    let persists = redis.server.config.is_on("appendonly", /* default */ false)
        && redis.data.volume.outlives_the_pod();
    let why = if facts.usage.needs_data() {
        format!("a full Redis would evict data that its clients need: the policy is {policy}")
    } else if persists && policy.starts_with("allkeys") {
        format!("a full Redis would evict data that it persists: the policy is {policy}")
    } else {
        return Vec::new();
    };
    vec![facts.blame_setting("maxmemory-policy", why).for_event(Event::MemoryFull)]
}

/// Returns the `maxmemory-policy`, if Redis has a `maxmemory` and evicts keys when it reaches it.
pub(super) fn evicting_policy<'a>(facts: &ManifestFacts<'a>) -> Option<&'a str> {
    let has_maxmemory = facts.redis.maxmemory().flatten().is_some();
    let policy = facts.known_setting_or("maxmemory-policy", "noeviction")?;
    let evicts = has_maxmemory && !policy.eq_ignore_ascii_case("noeviction");
    evicts.then_some(policy)
}

fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    facts.set_redis_setting("maxmemory-policy", "noeviction")
}

/// Whether clients use this Redis both as a queue and as a cache.
pub(super) fn is_cache_and_queue(facts: &ManifestFacts<'_>) -> bool {
    facts.usage.kind() == Some(Use::Queue) && facts.usage.cache_evidence.is_some()
}
