//! A full cache refuses writes.

use crate::{
    manifest::{
        Edit,
        applications::{Origin, Use},
    },
    rules::{Category, Facts, Rule, explanation::Explanation},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "cache-without-eviction",
    title: "A full cache refuses writes",
    category: Category::CacheNeed,
    explanation: "By default a Redis at its `maxmemory` answers writes with `OOM`. A cache should \
                  drop old keys instead.",
    fix: "Set `maxmemory-policy allkeys-lru`.",
    predict,
    example: Some([
        "application: {CACHE_URL: 'redis://redis'}\nredis.conf: maxmemory 1gb",
        "application: {CACHE_URL: 'redis://redis'}\nredis.conf: |\n  maxmemory 1gb\n  \
         maxmemory-policy allkeys-lru",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let refuses = facts.redis.maxmemory().flatten().is_some()
        && facts.known("maxmemory-policy", "noeviction") == Some("noeviction");
    let explanation = facts.warn_of(
        "maxmemory",
        "a full cache would refuse writes: its maxmemory-policy is noeviction",
    );
    let explanation = explanation.at(Facts::setting(&facts.redis.server, "maxmemory-policy"));
    Vec::from_iter((refuses && facts.usage.kind() == Some(Use::Cache)).then_some(explanation))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    // Whatever use is stated, another client may keep jobs there.
    let is_guessed =
        facts.usage.purpose.as_ref().is_some_and(|purpose| purpose.origin == Origin::Name);
    facts
        .configure("maxmemory-policy", "allkeys-lru")
        .filter(|_| !facts.usage.needs_data() && !is_guessed)
}
