//! Rule: Redis requests less memory than it is meant to use.

use crate::{Category, CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::Quantity;
use redis_conformance_observation::capacity::format_size;

pub(super) const RULE: CauseRule = CauseRule {
    id: "memory-request-below-maxmemory",
    title: "Redis requests less memory than it is meant to use",
    category: Category::DataRisk,
    explanation: "The scheduler reserves only the request. The kubelet evicts the pods first that \
                  use more than they request.",
    fix: "Request at least `maxmemory`.",
    check,
    bad_and_good_example: Some([
        "redis.conf: maxmemory 1gb\ncontainer: {resources: {requests: {memory: 128Mi}}}",
        "redis.conf: maxmemory 1gb\ncontainer: {resources: {requests: {memory: 1536Mi}}}",
    ]),
    ..CauseRule::FALLBACK
};

/// Compares the container's memory request in the manifests with `maxmemory`, if both are known.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    const REQUEST_FIELD: &str = "resources/requests/memory";
    let request_bytes = Quantity::of(facts.field_value(REQUEST_FIELD)?).ok()?.units();
    let maxmemory_bytes = facts.redis.maxmemory().flatten()?;
    if request_bytes >= maxmemory_bytes {
        return None;
    }

    let why = format!(
        "a node under memory pressure would evict a full Redis early: it requests {} and \
         maxmemory is {}",
        format_size(request_bytes),
        format_size(maxmemory_bytes)
    );
    Some(facts.blame_field(REQUEST_FIELD, why))
}
