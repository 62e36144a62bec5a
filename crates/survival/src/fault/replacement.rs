//! Keeps a workload from replacing its pods, so that a stopped pod stays away until the test lets
//! it return.
//!
//! The pod template is given the name of a scheduler that does not exist, so every new pod stays
//! pending. Such a pod is called a placeholder here. No node is changed, so other scenarios can run
//! at the same time.
//!
//! The waits use [`Until::met`], which repeats a poll until it returns [`Look::Ready`], or fails
//! after a timeout.

use super::{Deletion, FaultError, PROOF_TIMEOUT, delete_pod, key_of};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::{ObjectKey, json};
use redis_conformance_target::{Target, TargetError, pod_belongs_to};
use serde_json::{Value, json};

/// The name of the scheduler that does not exist.
const NO_SCHEDULER: &str = "redis-conformance-stopped";

/// A workload whose new pods are not scheduled, with the settings that undo this.
pub(crate) struct Suspension {
    workload: ObjectKey,
    /// The patch of the workload's `spec` that allows rollouts again.
    resume_patch: Value,
    /// The StatefulSet or ReplicaSet that creates the pods.
    controller: ObjectKey,
    /// The `schedulerName` that the controller's template had before.
    original_scheduler: Value,
}

/// Whether the pod only takes the place of a stopped one. Such a pod never runs. Given a pod
/// template, returns whether the template creates such pods.
pub(crate) fn is_placeholder(pod: &Value) -> bool {
    pod["spec"]["schedulerName"] == NO_SCHEDULER
}

/// Whether [`suspend_replacement`] works for this workload.
pub(crate) fn can_suspend(workload: &ObjectKey) -> bool {
    matches!(workload.kind.as_str(), "StatefulSet" | "Deployment")
}

/// Makes new pods of this pod's workload stay pending. Running pods are left alone. Returns `None`
/// if replacement is already suspended.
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
    let template = get_existing(target, &controller).await?["spec"]["template"].take();
    if is_placeholder(&template) {
        return Ok(None);
    }

    // The changed template must not start a rollout.
    let resume_patch = pause_rollouts(target, workload).await?;
    patch_spec(target, &controller, &scheduler_patch(&NO_SCHEDULER.into())).await?;

    Ok(Some(Suspension {
        workload: workload.clone(),
        resume_patch,
        controller,
        original_scheduler: template["spec"]["schedulerName"].clone(),
    }))
}

/// Keeps the workload from rolling out a changed template. Returns the patch that undoes this.
async fn pause_rollouts(target: &dyn Target, workload: &ObjectKey) -> Result<Value, FaultError> {
    let spec = get_existing(target, workload).await?["spec"].take();

    if workload.kind == "Deployment" {
        patch_spec(target, workload, &json!({ "paused": true })).await?;
        Ok(json!({ "paused": spec["paused"] }))
    } else {
        let on_delete = json!({ "updateStrategy": { "type": "OnDelete", "rollingUpdate": null } });
        patch_spec(target, workload, &on_delete).await?;
        Ok(json!({ "updateStrategy": spec["updateStrategy"] }))
    }
}

/// Restores the workload's template, and deletes its placeholders until none is left.
pub(crate) async fn resume_replacement(
    target: &dyn Target,
    suspension: &Suspension,
) -> Result<(), FaultError> {
    let Suspension { workload, resume_patch, controller, original_scheduler } = suspension;
    patch_spec(target, controller, &scheduler_patch(original_scheduler)).await?;

    let awaited = format!("{workload} to replace its stopped pods");
    let poll = || delete_next_placeholder(target, workload);
    Until::within(PROOF_TIMEOUT).on(target.changes()).met(awaited, poll).await?;

    // Rollouts resume last. A rollout would delete the placeholders too, and the loop above might
    // then delete the real pods that replace them.
    patch_spec(target, workload, resume_patch).await
}

/// Deletes one placeholder of the workload. Returns `Ready` if there was none.
async fn delete_next_placeholder(
    target: &dyn Target,
    workload: &ObjectKey,
) -> Result<Look<()>, FaultError> {
    let pods = target.list("Pod", Some(&workload.namespace)).await?;
    let Some(pod) = pods.iter().find(|pod| pod_belongs_to(pod, workload) && is_placeholder(pod))
    else {
        return Ok(Look::Ready(()));
    };

    delete_pod(target, pod, Deletion::ByForce).await?;
    Ok(Look::NotYet(format!("{} was pending", key_of(pod))))
}

fn scheduler_patch(scheduler_name: &Value) -> Value {
    json!({ "template": { "spec": { "schedulerName": scheduler_name } } })
}

async fn get_existing(target: &dyn Target, key: &ObjectKey) -> Result<Value, TargetError> {
    target.get(key).await?.ok_or_else(|| TargetError::Missing(key.to_string()))
}

/// Patches the object's `spec` and waits until its controller has seen the change. Until then the
/// controller creates pods from the old `spec`.
async fn patch_spec(
    target: &dyn Target,
    key: &ObjectKey,
    spec_patch: &Value,
) -> Result<(), FaultError> {
    let patched = target.patch(key, &json!({ "spec": spec_patch })).await?;
    let generation = patched["metadata"]["generation"].as_u64();

    let awaited = format!("the controller of {key} to see its change");
    let poll = || poll_observed_generation(target, key, generation);
    Until::within(PROOF_TIMEOUT).on(target.changes()).met(awaited, poll).await
}

/// Returns `Ready` if the object's controller has seen this `generation` or a later one.
async fn poll_observed_generation(
    target: &dyn Target,
    key: &ObjectKey,
    generation: Option<u64>,
) -> Result<Look<()>, FaultError> {
    let observed = get_existing(target, key).await?["status"]["observedGeneration"].as_u64();
    if observed >= generation {
        return Ok(Look::Ready(()));
    }
    Ok(Look::NotYet(format!("it is at generation {}", observed.unwrap_or(0))))
}
