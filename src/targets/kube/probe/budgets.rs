//! Whether disruption budgets keep pods: the eviction of a canary that one keeps is asked for, as a
//! dry run.

use super::unclear;
use crate::{
    base::wait::Look,
    manifest::json,
    targets::{
        TargetError,
        image::PAUSE,
        kube::{
            cluster::{Cluster, Tried},
            error::{broken, is_of_a_budget},
        },
    },
};
use serde_json::{Value, json};

impl Cluster {
    /// Tries it, once a run.
    pub(in crate::targets::kube) async fn budgets(&self) -> Tried {
        self.budgets
            .get_or_init(|| async { self.try_budget().await.map_err(unclear) })
            .await
            .clone()
    }

    async fn try_budget(&self) -> Result<Result<(), String>, TargetError> {
        let canary = self.canary("redis-conformance-kept", &[PAUSE]).await?;
        let budget = json!({
            "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "spec": { "minAvailable": 1, "selector": canary.selector() },
        });
        // Until then the API server refuses every eviction, whatever becomes of the budget.
        let tried = match canary
            .under(budget, "the disruption controller to reckon with a budget", is_reckoned)
            .await
        {
            Ok(()) => judge(canary.would_be_evicted().await),
            Err(error) => Err(error),
        };
        canary.end().await;
        tried
    }
}

/// Whether the controller has seen the budget and the one healthy pod that it is for.
fn is_reckoned(budget: &Value) -> Look<()> {
    let seen = json::number(budget, "/status/observedGeneration")
        >= json::number(budget, "/metadata/generation");
    let status = &budget["status"];
    if seen && json::number(status, "/currentHealthy") == Some(1) {
        Look::Ready(())
    } else {
        Look::NotYet(status.to_string())
    }
}

fn judge(evicted: kube::Result<()>) -> Result<Result<(), String>, TargetError> {
    match evicted {
        Ok(()) => Ok(Err("a pod may be evicted that a budget keeps".into())),
        Err(kube::Error::Api(status)) if is_of_a_budget(&status) => Ok(Ok(())),
        Err(error) => Err(broken("asking for the eviction of a pod of ours", error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_counts_once_its_controller_has_seen_it_and_its_pod() {
        let is_ready = |status: Value| {
            matches!(
                is_reckoned(&json!({ "metadata": { "generation": 1 }, "status": status })),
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
