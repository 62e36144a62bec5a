//! Applies objects to a target (the cluster that a run uses) the way `kubectl apply` does, which
//! continues when the API server refuses one.

use super::{Applied, Target, TargetError};
use redis_conformance_manifest::{Object, ObjectKey, Place};
use serde_json::{Value, json};

/// An object that the API server refused.
pub struct RefusedObject {
    pub key: ObjectKey,
    pub place: Place,
    pub reason: String,
}

/// Applies the objects. If the target refuses one, drops it and tries again with the rest.
///
/// Returns the result of the last attempt and the refused objects.
pub async fn apply_accepted(
    target: &dyn Target,
    mut objects: Vec<Object>,
) -> Result<(Applied, Vec<RefusedObject>), TargetError> {
    let mut refusals = Vec::new();
    loop {
        match target.apply(&objects).await {
            Ok(applied) => return Ok((applied, refusals)),
            Err(TargetError::Refused { key, place, reason })
                if objects.iter().any(|object| object.key() == key) =>
            {
                objects.retain(|object| object.key() != key);
                refusals.push(RefusedObject { key, place, reason });
            }
            Err(error) => return Err(error),
        }
    }
}

/// Returns the patch that removes a live workload's `rollingUpdate`, if `kubectl apply` would
/// remove it when it applies `new`.
///
/// Targets use server-side apply instead. That leaves the defaulted `rollingUpdate` in place, and
/// then refuses a new strategy such as `Recreate`.
pub fn strategy_patch(live: &Value, new: &Value) -> Option<Value> {
    let field = if new["kind"] == "Deployment" { "strategy" } else { "updateStrategy" };
    let live_strategy = &live["spec"][field];
    let new_strategy = &new["spec"][field];
    let new_type = &new_strategy["type"];

    let stops_rolling = new_type == "Recreate" || new_type == "OnDelete";
    if !stops_rolling || live_strategy["rollingUpdate"].is_null() {
        return None;
    }

    let kubectl_removes_it = match new_strategy.get("rollingUpdate") {
        Some(rolling_update) => rolling_update.is_null(),
        None => new_type == "Recreate",
    };
    if !kubectl_removes_it {
        return None;
    }

    Some(json!({ "spec": { field: { "type": new_type, "rollingUpdate": null } } }))
}
