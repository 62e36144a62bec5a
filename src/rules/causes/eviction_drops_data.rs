//! A full Redis evicts keys that have no expiry.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{Event, WhenFull, capacity::size},
    verdict::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "eviction-drops-data",
    explanation: "With an `allkeys` policy a full Redis deletes any key, also streams and queues. That suits a cache, but not a store.",
    fix: "Set `maxmemory-policy noeviction`, so that a full Redis refuses writes. With `volatile-lru` it evicts only keys that expire.",
    predict,
    confirm,
    example: Some([
        "redis.conf: |\n  maxmemory 1gb\n  maxmemory-policy allkeys-lru",
        "redis.conf: |\n  maxmemory 1gb\n  maxmemory-policy volatile-lru",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (shard, capacity) = (context.shard()?, context.observation.capacity.as_ref()?);
    let maxmemory = capacity.maxmemory_bytes.filter(|_| capacity.when_full == Some(WhenFull::Evicts))?;
    let policy = shard.config.get("maxmemory-policy").map_or("allkeys", String::as_str);
    let explanation = context.explain(format!("Redis evicts keys at its maxmemory of {}: the policy is {policy}", size(maxmemory)));
    Some(explanation.at(context.facts.setting_or_mention(context.server(), "maxmemory-policy")))
}

/// Only an append-only file on a lasting volume shows that the data is meant to be kept.
fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let (redis, server) = (facts.redis, &facts.redis.server);
    let is_store =
        server.config.is_on("appendonly", false) && redis.data.volume.outlives_the_pod() && redis.maxmemory().flatten().is_some();
    let policy = server.config.value("maxmemory-policy").filter(|policy| is_store && policy.starts_with("allkeys"));
    let why = policy.map(|policy| format!("a full Redis would evict data that it persists: the policy is {policy}"));
    Vec::from_iter(why.map(|why| facts.warn_of("maxmemory-policy", why).of_event(Event::MemoryFull)))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    facts.configure("maxmemory-policy", "noeviction")
}
