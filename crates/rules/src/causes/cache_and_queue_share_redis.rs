//! Rule: one Redis with an eviction policy serves both as a cache and as a queue.

use super::eviction_drops_data::{evicting_policy, is_cache_and_queue};
use crate::{Category, CauseRule, ManifestFacts, explanation::Explanation};

pub(super) const RULE: CauseRule = CauseRule {
    id: "cache-and-queue-share-redis",
    title: "One Redis that evicts serves as a cache and as a queue",
    category: Category::Eviction,
    explanation: "The eviction policy holds for all databases of a Redis. When the cache has \
                  filled it, it evicts jobs and locks too.",
    fix: "Give the queue a Redis of its own, with `maxmemory-policy noeviction`.",
    predict,
    bad_and_good_example: Some([
        "application: {CACHE_URL: 'redis://redis/0', CELERY_BROKER_URL: \
         'redis://redis/1'}\nredis.conf: |\n  maxmemory 1gb\n  maxmemory-policy allkeys-lru",
        "application: {CACHE_URL: 'redis://redis/0', CELERY_BROKER_URL: \
         'amqp://rabbit'}\nredis.conf: |\n  maxmemory 1gb\n  maxmemory-policy allkeys-lru",
    ]),
    ..CauseRule::FALLBACK
};

/// Predicts the eviction of jobs from the manifests alone: from the settings of Redis, and from how
/// the applications use it.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let Some(policy) = evicting_policy(facts) else { return Vec::new() };
    if !is_cache_and_queue(facts) {
        return Vec::new();
    }

    let why = format!(
        "a cache that fills this Redis would evict the jobs of its queue: the policy is {policy}"
    );
    let mut explanation = facts.blame_setting("maxmemory-policy", why);
    if let Some(cache_evidence) = &facts.usage.cache_evidence {
        explanation.evidence.push(format!("Redis is used as {cache_evidence}"));
    }
    vec![explanation]
}
