//! Rule: a PodDisruptionBudget allows no eviction.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{Object, Workload, selector};

pub(super) const RULE: CauseRule = CauseRule {
    id: "budget-blocks-drain",
    title: "A PodDisruptionBudget allows no eviction",
    explanation: "A node with such a pod cannot be drained. Cluster upgrades wait, or kill the \
                  pod after their timeout.",
    fix: "Set `maxUnavailable: 1`.",
    check,
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nbudget: {minAvailable: 3}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nbudget: {minAvailable: 2}",
    ]),
    ..CauseRule::FALLBACK
};

/// Reports the first budget that selects the pods of Redis and lets none of them be evicted.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let mut budgets = facts.redis.budgets.iter().filter_map(|key| facts.objects.get(key));
    let budget = budgets.find(|budget| allows_no_eviction(facts, budget))?;

    let why = "a drain would never finish: the budget allows no eviction";
    Some(facts.blame_redis(why).blame_object(budget, "/spec"))
}

/// Returns how many pods the budget selects. `None` if that is not known.
pub(super) fn count_selected_pods<'a>(
    facts: &ManifestFacts<'a>,
    budget: &'a Object,
) -> Option<u64> {
    let candidates = facts.objects.selectable_workloads(budget);
    let selected_workloads = candidates
        .iter()
        .filter(|workload| selector::matches(&budget.json["spec"]["selector"], workload.labels()));
    selected_workloads.map(Workload::replicas).sum()
}

/// Whether the budget needs every pod that it selects. `false` if their number is not known.
fn allows_no_eviction<'a>(facts: &ManifestFacts<'a>, budget: &'a Object) -> bool {
    let spec = &budget.json["spec"];
    let Some(pod_count) = count_selected_pods(facts, budget) else { return false };

    let needs_all = spec["minAvailable"] == "100%"
        || spec["minAvailable"].as_u64().is_some_and(|minimum| minimum >= pod_count);
    let spares_none = spec["maxUnavailable"] == 0 || spec["maxUnavailable"] == "0%";
    needs_all || spares_none
}
