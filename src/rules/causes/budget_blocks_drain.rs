//! A PodDisruptionBudget allows no eviction.

use crate::{
    manifest::{Workload, selector},
    rules::{Facts, Rule, explanation::Explanation},
};

pub(super) const RULE: Rule = Rule {
    id: "budget-blocks-drain",
    title: "A PodDisruptionBudget allows no eviction",
    explanation: "A node with such a pod cannot be drained. Cluster upgrades wait, or kill the \
                  pod after their timeout.",
    fix: "Set `maxUnavailable: 1`.",
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nbudget: {minAvailable: 3}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nbudget: {minAvailable: 2}",
    ]),
    ..Rule::UNKNOWN
};

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    facts.redis.budgets.iter().filter_map(|key| facts.set.get(key)).find_map(|budget| {
        let (spec, selects) = (&budget.json["spec"], |labels| {
            selector::matches(&budget.json["spec"]["selector"], labels)
        });
        let selected =
            facts.set.candidates(budget).iter().filter(|workload| selects(workload.labels()));
        let pods = selected.map(Workload::replicas).sum::<Option<u64>>()?;
        let needs_all = spec["minAvailable"] == "100%"
            || spec["minAvailable"].as_u64().is_some_and(|least| least >= pods);
        let blocks = needs_all || spec["maxUnavailable"] == 0 || spec["maxUnavailable"] == "0%";
        blocks.then(|| {
            facts
                .warn("a drain would never finish: the budget allows no eviction")
                .about(budget, "/spec")
        })
    })
}
