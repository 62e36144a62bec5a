//! Deletes objects as the API server does: a pod after its grace period, a claim when no pod uses
//! it, and other objects at once.

use super::{
    clock,
    json::{self, list},
    pods,
    store::ClusterStore,
};
use serde_json::{Value, json};

/// Removes the object, or marks it as terminating if cleanup must happen first. `grace_seconds`
/// overrides the grace period of a pod.
pub(super) fn delete(store: &ClusterStore, object: &Value, grace_seconds: Option<u64>) {
    let kind = object["kind"].as_str().unwrap_or_default();
    let has_finalizers = !list(object, "/metadata/finalizers").is_empty();

    if kind == "Pod" {
        pods::delete(store, object, grace_seconds);
    } else if kind == "Namespace" || has_finalizers {
        store.update_if_same_uid(&json::key(object), &object["metadata"]["uid"], mark_terminating);
    } else {
        store.remove(&json::key(object));
    }
}

fn mark_terminating(object: &mut Value) {
    if json::has(object, "/metadata/deletionTimestamp") {
        return;
    }
    object["metadata"]["deletionTimestamp"] = clock::now();
    if object["kind"] == "Namespace" {
        object["status"] = json!({ "phase": "Terminating" });
    }
}
