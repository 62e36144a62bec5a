//! The disruption controller: keeps the status of PodDisruptionBudgets up to date.
//!
//! The status says how many of the selected pods are healthy, and how many may be evicted.

use super::{
    super::{
        json::{self, labels, number, text},
        pods,
        store::ClusterStore,
    },
    ControllerContext,
    rollout::{self, Rounding},
};
use redis_conformance_manifest::selector;
use serde_json::Value;
use std::{collections::BTreeMap, sync::Arc};

pub(super) fn reconcile(context: &ControllerContext<'_>) {
    for budget in context.store.list("PodDisruptionBudget", None) {
        let status = DisruptionCounts::for_budget(context.store, &budget);
        context.update(&budget, |budget| write_status(budget, status));
    }
}

fn write_status(budget: &mut Value, status: DisruptionCounts) {
    let counts = [
        ("expectedPods", status.expected),
        ("currentHealthy", status.healthy),
        ("desiredHealthy", status.desired),
        ("disruptionsAllowed", status.allowed()),
    ];
    for (field, count) in counts {
        json::set(budget, &format!("/status/{field}"), count.into());
    }
    let generation = budget["metadata"]["generation"].clone();
    json::set(budget, "/status/observedGeneration", generation);

    if status.allowed() > 0 {
        json::set_condition(budget, "DisruptionAllowed", "True", "SufficientPods", "");
    } else {
        json::set_condition(budget, "DisruptionAllowed", "False", "InsufficientPods", "");
    }
}

/// The pod counts of a PodDisruptionBudget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) struct DisruptionCounts {
    /// Pods that should exist.
    pub(in super::super) expected: i64,
    /// Pods that are ready and not being deleted.
    pub(in super::super) healthy: i64,
    /// Pods that must stay healthy.
    pub(in super::super) desired: i64,
}

impl DisruptionCounts {
    /// Counts as the disruption controller of Kubernetes does. Percentages are rounded up. See
    /// <https://kubernetes.io/docs/tasks/run-application/configure-pdb/>.
    pub(in super::super) fn for_budget(store: &ClusterStore, budget: &Value) -> Self {
        let selected = selected_pods(store, budget);
        let healthy_pods =
            selected.iter().filter(|pod| pods::is_ready(pod) && !pods::is_terminating(pod));
        let healthy = to_i64(healthy_pods.count());

        // The scale is the number of replicas of the pods' workloads. No pod may be evicted if it
        // is needed but unknown, or if the budget sets neither `maxUnavailable` nor `minAvailable`.
        let scale = total_scale(store, &selected).unwrap_or(0);
        let resolve = |setting: &Value| {
            rollout::resolve_int_or_percent(setting, scale, Rounding::Up).unwrap_or(0)
        };
        let max_unavailable = &budget["spec"]["maxUnavailable"];
        let min_available = &budget["spec"]["minAvailable"];

        if !max_unavailable.is_null() {
            let desired = (scale - resolve(max_unavailable)).max(0);
            Self { expected: scale, healthy, desired }
        } else if min_available.is_number() {
            Self { expected: to_i64(selected.len()), healthy, desired: resolve(min_available) }
        } else if !min_available.is_null() {
            Self { expected: scale, healthy, desired: resolve(min_available) }
        } else {
            Self { expected: 0, healthy, desired: 0 }
        }
    }

    /// Returns how many more pods may be evicted now.
    pub(in super::super) fn allowed(self) -> i64 {
        if self.expected > 0 { (self.healthy - self.desired).max(0) } else { 0 }
    }
}

/// Returns the budgets that select a pod.
pub(in super::super) fn budgets_selecting(store: &ClusterStore, pod: &Value) -> Vec<Arc<Value>> {
    let budgets = store.list("PodDisruptionBudget", Some(text(pod, "/metadata/namespace")));
    budgets
        .into_iter()
        .filter(|budget| selector::matches(&budget["spec"]["selector"], labels(pod)))
        .collect()
}

fn selected_pods(store: &ClusterStore, budget: &Value) -> Vec<Arc<Value>> {
    let pods = store.list("Pod", Some(text(budget, "/metadata/namespace")));
    pods.into_iter()
        .filter(|pod| selector::matches(&budget["spec"]["selector"], labels(pod)))
        .collect()
}

/// Sums the replicas of the workloads that control the pods. A Deployment counts in place of its
/// ReplicaSets. Returns `None` if a pod has no controller, or one without replicas, such as a
/// DaemonSet.
fn total_scale(store: &ClusterStore, selected: &[Arc<Value>]) -> Option<i64> {
    let mut replicas_by_uid = BTreeMap::new();
    for pod in selected {
        let namespace = text(pod, "/metadata/namespace");
        let owner = get_controller(store, namespace, pod)?;
        let workload = get_controller(store, namespace, &owner).unwrap_or(owner);
        if !matches!(text(&workload, "/kind"), "Deployment" | "ReplicaSet" | "StatefulSet") {
            return None;
        }

        let replicas = number(&workload, "/spec/replicas").unwrap_or(1);
        replicas_by_uid.insert(text(&workload, "/metadata/uid").to_owned(), replicas);
    }
    Some(replicas_by_uid.values().sum())
}

fn get_controller(store: &ClusterStore, namespace: &str, object: &Value) -> Option<Arc<Value>> {
    let reference = json::controller(object)?;
    store.get(&json::key_of(text(reference, "/kind"), namespace, text(reference, "/name")))
}

fn to_i64(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case(json!(2), 5, 2)]
    #[case(json!("50%"), 3, 2)]
    #[case(json!("100%"), 3, 3)]
    #[case(json!("0%"), 3, 0)]
    fn a_share_is_rounded_up(#[case] asked: Value, #[case] all: i64, #[case] pods: i64) {
        assert_eq!(rollout::resolve_int_or_percent(&asked, all, Rounding::Up), Some(pods));
    }

    #[test]
    fn nothing_is_allowed_of_what_should_not_be_there() {
        assert_eq!(DisruptionCounts { expected: 3, healthy: 3, desired: 2 }.allowed(), 1);
        assert_eq!(DisruptionCounts { expected: 3, healthy: 1, desired: 2 }.allowed(), 0);
        assert_eq!(DisruptionCounts { expected: 0, healthy: 1, desired: 0 }.allowed(), 0);
    }
}
