//! Keeps a workload from replacing its pods, by a scheduler that does not exist. It changes no
//! node, so other scenarios run beside it.

use super::{Deletion, FaultError, PROOF, delete_pod, key_of};
use crate::{
    base::wait::{Look, Until},
    manifest::{ObjectKey, json},
    targets::{Target, TargetError, is_of},
};
use serde_json::{Value, json};

const NO_SCHEDULER: &str = "redis-conformance-stopped";

/// A workload whose new pods get no node, and what it had before.
pub(crate) struct Suspension {
    workload: ObjectKey,
    /// The patch that lets the workload roll out again.
    resume: Value,
    /// The StatefulSet or ReplicaSet that creates the pods.
    controller: ObjectKey,
    scheduler: Value,
}

/// Whether the pod only takes the place of a stopped one. It never runs.
pub(crate) fn is_placeholder(pod: &Value) -> bool {
    pod["spec"]["schedulerName"] == NO_SCHEDULER
}

/// Whether [`suspend_replacement`] works for this workload.
pub(crate) fn can_suspend(workload: &ObjectKey) -> bool {
    matches!(workload.kind.as_str(), "StatefulSet" | "Deployment")
}

/// From now on, new pods of this pod's workload stay pending. Running pods are left alone. `None`
/// if that is so already.
pub(crate) async fn suspend_replacement(
    target: &dyn Target,
    workload: &ObjectKey,
    pod: &Value,
) -> Result<Option<Suspension>, FaultError> {
    let owner = json::controller(pod)
        .ok_or_else(|| TargetError::Missing(format!("controller of {}", key_of(pod))))?;
    let controller = ObjectKey {
        kind: json::text(owner, "/kind").into(),
        name: json::text(owner, "/name").into(),
        ..workload.clone()
    };
    let template = live(target, &controller).await?["spec"]["template"].take();
    if is_placeholder(&template) {
        return Ok(None);
    }
    // The changed template must not start a rollout.
    let spec = live(target, workload).await?["spec"].take();
    let (pause, resume) = if workload.kind == "Deployment" {
        (json!({ "paused": true }), json!({ "paused": spec["paused"] }))
    } else {
        (
            json!({ "updateStrategy": { "type": "OnDelete", "rollingUpdate": null } }),
            json!({ "updateStrategy": spec["updateStrategy"] }),
        )
    };
    change_spec(target, workload, &pause).await?;
    change_spec(target, &controller, &with_scheduler(&NO_SCHEDULER.into())).await?;
    Ok(Some(Suspension {
        workload: workload.clone(),
        resume,
        controller,
        scheduler: template["spec"]["schedulerName"].clone(),
    }))
}

/// Gives the workload its template back. The proof is that no placeholder is left.
pub(crate) async fn resume_replacement(
    target: &dyn Target,
    suspension: &Suspension,
) -> Result<(), FaultError> {
    let Suspension { workload, resume, controller, scheduler } = suspension;
    change_spec(target, controller, &with_scheduler(scheduler)).await?;
    let poll = || async {
        let pods = target.list("Pod", Some(&workload.namespace)).await?;
        let Some(pod) = pods.iter().find(|pod| is_of(pod, workload) && is_placeholder(pod)) else {
            return Ok(Look::Ready(()));
        };
        delete_pod(target, pod, Deletion::ByForce).await?;
        Ok(Look::NotYet(format!("{} was pending", key_of(pod))))
    };
    Until::within(PROOF)
        .on(target.changes())
        .met::<_, FaultError, _>(format!("{workload} to replace its stopped pods"), poll)
        .await?;
    // Not earlier: a rollout would delete the placeholders too, and we might then delete their
    // successors.
    change_spec(target, workload, resume).await
}

fn with_scheduler(name: &Value) -> Value {
    json!({ "template": { "spec": { "schedulerName": name } } })
}

async fn live(target: &dyn Target, key: &ObjectKey) -> Result<Value, TargetError> {
    target.get(key).await?.ok_or_else(|| TargetError::Missing(key.to_string()))
}

/// Patches the `spec` and waits until the object's controller has seen it. Until then it creates
/// pods from the old one.
async fn change_spec(target: &dyn Target, key: &ObjectKey, spec: &Value) -> Result<(), FaultError> {
    let generation =
        target.patch(key, &json!({ "spec": spec })).await?["metadata"]["generation"].as_u64();
    let poll = || async {
        let observed = live(target, key).await?["status"]["observedGeneration"].as_u64();
        Ok(if observed >= generation {
            Look::Ready(())
        } else {
            Look::NotYet(format!("it is at generation {}", observed.unwrap_or(0)))
        })
    };
    Until::within(PROOF)
        .on(target.changes())
        .met(format!("the controller of {key} to see its change"), poll)
        .await
}
