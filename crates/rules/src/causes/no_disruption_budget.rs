//! Rule: no PodDisruptionBudget protects a replicated Redis.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};

pub(crate) const RULE: CauseRule = CauseRule {
    id: "no-disruption-budget",
    title: "No PodDisruptionBudget protects a replicated Redis",
    explanation: "A cluster upgrade drains several nodes at a time. Without a budget it may evict \
                  the master with its replicas.",
    fix: "Add a PodDisruptionBudget with `maxUnavailable: 1`.",
    check,
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nbudget: {maxUnavailable: 1}",
    ]),
    ..CauseRule::FALLBACK
};

/// Reports the missing budget in the manifests. It is only a hint unless the data is known to be
/// needed.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let has_budget = !facts.redis.budgets.is_empty();
    if !facts.is_replicated() || has_budget || facts.is_cluster_without_replicas() {
        return None;
    }

    let has_required_anti_affinity = facts
        .field_value("affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution")
        .is_some();
    let drains = if has_required_anti_affinity { "drains of several nodes" } else { "a drain" };
    let why = format!("{drains} may evict all pods at once: no PodDisruptionBudget selects them");
    Some(facts.blame_redis(why).only_hint_if(!facts.usage.needs_data()))
}
