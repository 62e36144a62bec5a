//! Decides whether a live pod belongs to a workload.

use redis_conformance_manifest::{ObjectKey, json};
use serde_json::Value;

/// Whether the live pod was created for the workload.
///
/// The pod's owner reference decides, because a pod of another workload may have the same labels or
/// a similar name. A pod without an owner is matched by its name.
pub fn pod_belongs_to(pod: &Value, workload: &ObjectKey) -> bool {
    if pod["metadata"]["namespace"] != workload.namespace.as_str() {
        return false;
    }

    let Some(owner) = json::list(pod, "/metadata/ownerReferences").first() else {
        return json::text(pod, "/metadata/name") == workload.name;
    };
    let owner_kind = owner["kind"].as_str().unwrap_or_default();
    let owner_name = owner["name"].as_str().unwrap_or_default();

    // Deployments and CronJobs own their pods indirectly.
    match workload.kind.as_str() {
        "Deployment" => owner_kind == "ReplicaSet" && is_generated_name(owner_name, workload),
        "CronJob" => owner_kind == "Job" && is_generated_name(owner_name, workload),
        kind => owner_kind == kind && owner_name == workload.name,
    }
}

/// Whether `name` is the workload's name followed by one generated suffix, as in `redis-5d4f8c`.
fn is_generated_name(name: &str, workload: &ObjectKey) -> bool {
    let prefix = format!("{}-", workload.name);
    name.strip_prefix(&prefix).is_some_and(|suffix| !suffix.is_empty() && !suffix.contains('-'))
}
