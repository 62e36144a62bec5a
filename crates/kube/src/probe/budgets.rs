//! Probes whether the cluster enforces PodDisruptionBudgets.
//!
//! The probe starts a canary, a helper pod that does nothing. It protects that pod with a budget,
//! and requests its eviction as a dry run.

use super::{ProbeVerdict, failure_message};
use crate::{
    cluster::{Cluster, EnforcementCheck},
    error::{cluster_failure, is_blocked_by_budget},
};
use redis_conformance_base::wait::Look;
use redis_conformance_images::PAUSE;
use redis_conformance_manifest::json;
use redis_conformance_target::TargetError;
use serde_json::{Value, json};

impl Cluster {
    /// Returns whether the cluster enforces PodDisruptionBudgets. The probe runs once per run.
    pub(crate) async fn check_disruption_budgets(&self) -> EnforcementCheck {
        self.disruption_budget_check
            .get_or_init(|| async { self.probe_budget().await.map_err(failure_message) })
            .await
            .clone()
    }

    /// Runs the probe. The outer error means that the probe itself failed, and the inner one that
    /// the budget was not enforced.
    async fn probe_budget(&self) -> Result<ProbeVerdict, TargetError> {
        // With the argument `PAUSE`, the pod only waits until it is stopped.
        let canary = self.start_canary("redis-conformance-kept", &[PAUSE]).await?;
        let budget = json!({
            "apiVersion": "policy/v1",
            "kind": "PodDisruptionBudget",
            "spec": { "minAvailable": 1, "selector": canary.selector() },
        });

        // Until the controller has processed the budget, the API server refuses every eviction.
        let waiting_for = "the disruption controller to reckon with a budget";
        let verdict =
            match canary.create_owned_object(budget, waiting_for, poll_budget_observed).await {
                Ok(()) => judge(canary.evict_dry_run().await),
                Err(error) => Err(error),
            };

        canary.delete().await;
        verdict
    }
}

/// Checks whether the disruption controller has seen the budget and its one healthy pod.
fn poll_budget_observed(budget: &Value) -> Look<()> {
    let is_observed = json::number(budget, "/status/observedGeneration")
        >= json::number(budget, "/metadata/generation");
    let status = &budget["status"];
    if is_observed && json::number(status, "/currentHealthy") == Some(1) {
        Look::Ready(())
    } else {
        Look::NotYet(status.to_string())
    }
}

/// Derives the verdict from the response to the eviction, which the budget must block.
fn judge(eviction: kube::Result<()>) -> Result<ProbeVerdict, TargetError> {
    match eviction {
        Ok(()) => Ok(Err("a pod may be evicted that a budget keeps".into())),
        Err(kube::Error::Api(status)) if is_blocked_by_budget(&status) => Ok(Ok(())),
        Err(error) => Err(cluster_failure("asking for the eviction of a pod of ours", error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_counts_once_its_controller_has_seen_it_and_its_pod() {
        let is_ready = |status: Value| {
            matches!(
                poll_budget_observed(&json!({ "metadata": { "generation": 1 }, "status": status })),
                Look::Ready(())
            )
        };
        assert!(!is_ready(json!({})));
        assert!(!is_ready(json!({ "observedGeneration": 1, "currentHealthy": 0 })));
        assert!(!is_ready(json!({ "observedGeneration": 0, "currentHealthy": 1 })));
        assert!(is_ready(json!({ "observedGeneration": 1, "currentHealthy": 1 })));
    }

    #[test]
    fn a_budget_is_carried_out_where_it_keeps_the_pod_and_another_refusal_shows_nothing() {
        let refusal = |cause: Value| {
            let status = json!({ "status": "Failure", "code": 429, "reason": "TooManyRequests", "details": { "causes": [cause] } });
            kube::Error::Api(Box::new(serde_json::from_value(status).expect("a status")))
        };
        let kept = refusal(
            json!({ "reason": "DisruptionBudget", "message": "needs 1 healthy pods and has 1 currently" }),
        );
        assert_eq!(judge(Err(kept)).expect("an answer"), Ok(()));
        assert!(judge(Ok(())).expect("an answer").is_err());
        assert!(judge(Err(refusal(json!({ "message": "slow down" })))).is_err());
    }
}
