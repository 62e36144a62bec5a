//! One Redis that evicts serves as a cache and as a queue.

use super::eviction_drops_data::{evicting_policy, is_shared};
use crate::rules::{Category, Facts, Rule, explanation::Explanation};

pub(super) const RULE: Rule = Rule {
    id: "cache-and-queue-share-redis",
    title: "One Redis that evicts serves as a cache and as a queue",
    category: Category::Eviction,
    explanation: "The eviction policy holds for all databases of a Redis. When the cache has \
                  filled it, it evicts jobs and locks too.",
    fix: "Give the queue a Redis of its own, with `maxmemory-policy noeviction`.",
    predict,
    example: Some([
        "application: {CACHE_URL: 'redis://redis/0', CELERY_BROKER_URL: \
         'redis://redis/1'}\nredis.conf: |\n  maxmemory 1gb\n  maxmemory-policy allkeys-lru",
        "application: {CACHE_URL: 'redis://redis/0', CELERY_BROKER_URL: \
         'amqp://rabbit'}\nredis.conf: |\n  maxmemory 1gb\n  maxmemory-policy allkeys-lru",
    ]),
    ..Rule::UNKNOWN
};

fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let policy = evicting_policy(facts).filter(|_| is_shared(facts));
    let explain = |policy| Explanation {
        evidence: Vec::from_iter(
            facts.usage.cache.as_ref().map(|cache| format!("Redis is used as {cache}")),
        ),
        ..facts.warn_of(
            "maxmemory-policy",
            format!(
                "a cache that fills this Redis would evict the jobs of its queue: the policy is \
                 {policy}"
            ),
        )
    };
    Vec::from_iter(policy.map(explain))
}
