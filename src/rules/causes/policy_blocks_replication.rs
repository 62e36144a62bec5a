//! A NetworkPolicy keeps the Redis pods from each other.

use crate::{
    manifest::{Object, selector},
    rules::{Facts, Rule, explanation::Explanation},
};
use serde_json::Value;

pub(super) const RULE: Rule = Rule {
    id: "policy-blocks-replication",
    explanation: "A policy that selects the Redis pods drops all traffic that it does not admit, also that of replicas and Sentinels.",
    fix: "Admit the Redis pods themselves on the ports of Redis and Sentinel.",
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\npolicy: {ingress: [{from: [{podSelector: {matchLabels: {app: shop}}}]}]}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\npolicy: {ingress: [{from: [{podSelector: {matchLabels: {app: redis}}}]}]}",
    ]),
    ..Rule::UNKNOWN
};

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (labels, port) = (facts.workload(&facts.redis.server)?.labels(), facts.redis.server.port);
    let is_ingress = |policy: &&Object| policy.json["spec"]["policyTypes"].as_array().is_none_or(|types| types.contains(&"Ingress".into()));
    let policies: Vec<&Object> = facts.redis.policies.iter().filter_map(|key| facts.set.get(key)).filter(is_ingress).collect();
    let any = |list: &Value, fits: &dyn Fn(&Value) -> bool| list.as_array().is_none_or(|items| items.is_empty() || items.iter().any(fits));
    let admits = |rule: &Value| {
        any(&rule["from"], &|peer| peer.get("podSelector").is_none_or(|pods| selector::matches(pods, labels)))
            && any(&rule["ports"], &|entry| {
                entry["port"].as_u64().is_none_or(|number| number == u64::from(port)) || entry.get("endPort").is_some()
            })
    };
    let is_admitted = policies.iter().flat_map(|policy| policy.items_at("/spec/ingress")).any(|(_, rule)| admits(rule));
    let policy = policies.first().filter(|_| facts.is_replicated() && port != 0 && !is_admitted)?;
    Some(facts.warn("the replicas could not reach their master: no NetworkPolicy admits the Redis pods themselves").about(policy, "/spec"))
}
