//! Rule: no PodDisruptionBudget protects a replicated Redis.

use super::budget_blocks_drain::count_selected_pods;
use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::Object;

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
    let budgets: Vec<&Object> =
        facts.redis.budgets.iter().filter_map(|key| facts.objects.get(key)).collect();
    let has_budget = budgets.iter().any(|budget| !allows_all_evictions(facts, budget));
    if !facts.is_replicated() || has_budget || facts.is_cluster_without_replicas() {
        return None;
    }

    let has_required_anti_affinity = facts
        .field_value("affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution")
        .is_some();
    let drains = if has_required_anti_affinity { "drains of several nodes" } else { "a drain" };
    let harm = format!("{drains} may evict all pods at once");
    let explanation = match budgets.first() {
        Some(budget) => facts
            .blame_redis(format!("{harm}: their budget needs none of them"))
            .at(budget.place_of("/spec"))
            .fix("Give the budget `maxUnavailable: 1`, and no `minAvailable`."),
        None => facts.blame_redis(format!("{harm}: no PodDisruptionBudget selects them")),
    };
    Some(explanation.only_hint_if(!facts.usage.needs_data()))
}

fn allows_all_evictions<'a>(facts: &ManifestFacts<'a>, budget: &'a Object) -> bool {
    let spec = &budget.json["spec"];
    let needs_none = spec["minAvailable"] == 0 || spec["minAvailable"] == "0%";
    let limit_and_count = spec["maxUnavailable"].as_u64().zip(count_selected_pods(facts, budget));
    // The sets of one pod each that make up a replicated Redis may have a budget each.
    let spares_all = limit_and_count.is_some_and(|(limit, count)| count > 1 && limit >= count);
    needs_none || spares_all || spec["maxUnavailable"] == "100%"
}
