//! Rule: a Redis that serves as a cache has no eviction policy, so it refuses writes when it is
//! full.

use crate::{Category, CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{
    Edit,
    applications::{Use, UseOrigin},
};
use redis_conformance_verdicts::finding::Finding;

pub(crate) const RULE: CauseRule = CauseRule {
    id: "cache-without-eviction",
    title: "A full cache refuses writes",
    category: Category::CacheNeed,
    explanation: "By default a Redis at its `maxmemory` answers writes with `OOM`. A cache should \
                  drop old keys instead.",
    fix: "Set `maxmemory-policy allkeys-lru`.",
    predict,
    bad_and_good_example: Some([
        "application: {CACHE_URL: 'redis://redis'}\nredis.conf: maxmemory 1gb",
        "application: {CACHE_URL: 'redis://redis'}\nredis.conf: |\n  maxmemory 1gb\n  \
         maxmemory-policy allkeys-lru",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Predicts this from the manifests alone, for a cache that has a `maxmemory`.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let refuses_writes_when_full = facts.redis.maxmemory().flatten().is_some()
        && facts.known_setting_or("maxmemory-policy", "noeviction") == Some("noeviction");
    if !refuses_writes_when_full || facts.usage.kind() != Some(Use::Cache) {
        return Vec::new();
    }

    let why = "a full cache would refuse writes: its maxmemory-policy is noeviction";
    let policy_line = ManifestFacts::place_of_setting(&facts.redis.server, "maxmemory-policy");
    vec![facts.blame_setting("maxmemory", why).at(policy_line)]
}

/// Turns on eviction, unless that might delete data that a client needs.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let is_cache_only_by_name =
        facts.usage.purpose.as_ref().is_some_and(|purpose| purpose.origin == UseOrigin::Name);
    // Even if the user has stated that this Redis is a cache, a client may keep jobs in it.
    if facts.usage.needs_data() || is_cache_only_by_name {
        return None;
    }
    facts.set_redis_setting("maxmemory-policy", "allkeys-lru")
}
