//! Evicts pods as the API server does: a pod is deleted gracefully unless a PodDisruptionBudget
//! forbids it.

use super::{
    controllers::disruption::{DisruptionCounts, budgets_selecting},
    json::text,
    pods,
    store::ClusterStore,
};
use serde_json::Value;

/// Evicts a pod. The error is the API server's message for a blocked eviction.
/// <https://kubernetes.io/docs/concepts/scheduling-eviction/api-eviction/>
pub(super) fn evict(store: &ClusterStore, pod: &Value) -> Result<(), String> {
    // Evicting a pod that is not running disrupts nothing, so no budget applies to it.
    let is_running = pods::is_active(pod) && text(pod, "/status/phase") == "Running";
    let budgets = if is_running { budgets_selecting(store, pod) } else { Vec::new() };
    match &budgets[..] {
        [] => {}
        [budget] => check_budget(store, pod, budget)?,
        _ => {
            return Err("This pod has more than one PodDisruptionBudget, which the eviction \
                        subresource does not support."
                .into());
        }
    }

    let grace_override = None;
    pods::delete(store, pod, grace_override);
    Ok(())
}

/// Fails with the API server's message if the budget forbids the eviction of this pod.
fn check_budget(store: &ClusterStore, pod: &Value, budget: &Value) -> Result<(), String> {
    let budget_status = DisruptionCounts::for_budget(store, budget);
    let desired = budget_status.desired;
    let healthy = budget_status.healthy;

    // A pod that is not ready does not count as healthy, so it may go without an allowed
    // disruption.
    if !pods::is_ready(pod) {
        let always_allows = text(budget, "/spec/unhealthyPodEvictionPolicy") == "AlwaysAllow";
        let budget_is_met = desired > 0 && healthy >= desired;
        if always_allows || budget_is_met {
            return Ok(());
        }
    }
    if budget_status.allowed() > 0 {
        return Ok(());
    }

    let name = text(budget, "/metadata/name");
    Err(format!(
        "Cannot evict pod as it would violate the pod's disruption budget. The disruption budget \
         {name} needs {desired} healthy pods and has {healthy} currently"
    ))
}
