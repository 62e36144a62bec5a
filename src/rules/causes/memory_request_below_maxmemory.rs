//! Redis requests less memory than it is meant to use.

use crate::{
    manifest::Quantity,
    rules::{Category, Facts, Rule, explanation::Explanation},
    survival::capacity::size,
};

pub(super) const RULE: Rule = Rule {
    id: "memory-request-below-maxmemory",
    title: "Redis requests less memory than it is meant to use",
    category: Category::DataRisk,
    explanation: "The scheduler reserves only the request. The kubelet evicts the pods first that \
                  use more than they request.",
    fix: "Request at least `maxmemory`.",
    check,
    example: Some([
        "redis.conf: maxmemory 1gb\ncontainer: {resources: {requests: {memory: 128Mi}}}",
        "redis.conf: maxmemory 1gb\ncontainer: {resources: {requests: {memory: 1536Mi}}}",
    ]),
    ..Rule::UNKNOWN
};

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    const REQUEST_FIELD: &str = "resources/requests/memory";
    let request = Quantity::of(facts.value(REQUEST_FIELD)?).ok()?.units();
    let maxmemory = facts.redis.maxmemory().flatten()?;
    if request >= maxmemory {
        return None;
    }

    let why = format!(
        "a node under memory pressure would evict a full Redis early: it requests {} and \
         maxmemory is {}",
        size(request),
        size(maxmemory)
    );
    Some(facts.warn_at(REQUEST_FIELD, why))
}
