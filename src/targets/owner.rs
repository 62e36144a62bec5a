//! Finds the workload that a live pod belongs to.

use crate::manifest::ObjectKey;
use serde_json::Value;

/// Whether the live pod was made for the workload, by its owner: a neighbour may have the same
/// labels, or a name that begins alike. A pod that names no owner is known by its name.
pub(crate) fn is_of(pod: &Value, workload: &ObjectKey) -> bool {
    let hashed = |name: &str| {
        name.strip_prefix(&format!("{}-", workload.name))
            .is_some_and(|rest| !rest.is_empty() && !rest.contains('-'))
    };
    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
    if pod["metadata"]["namespace"] != workload.namespace.as_str() {
        return false;
    }
    let Some(owner) =
        pod["metadata"]["ownerReferences"].as_array().and_then(|owners| owners.first())
    else {
        return name == workload.name;
    };
    let (kind, owner) =
        (owner["kind"].as_str().unwrap_or_default(), owner["name"].as_str().unwrap_or_default());
    match workload.kind.as_str() {
        "Deployment" => kind == "ReplicaSet" && hashed(owner),
        "CronJob" => kind == "Job" && hashed(owner),
        of => kind == of && owner == workload.name,
    }
}
