//! Applies objects as `kubectl apply` does, which goes on when the API server refuses one.

use super::{Applied, Target, TargetError};
use crate::manifest::{Object, ObjectKey, Place};
use serde_json::{Value, json};

/// An object that the API server refused.
pub(crate) struct Refusal {
    pub(crate) key: ObjectKey,
    pub(crate) place: Place,
    pub(crate) reason: String,
}

pub(crate) async fn apply_accepted(
    target: &dyn Target,
    mut objects: Vec<Object>,
) -> Result<(Applied, Vec<Refusal>), TargetError> {
    let mut refusals = Vec::new();
    loop {
        match target.apply(&objects).await {
            Err(TargetError::Refused { key, place, reason })
                if objects.iter().any(|object| object.key() == key) =>
            {
                objects.retain(|object| object.key() != key);
                refusals.push(Refusal { key, place, reason });
            }
            applied => return Ok((applied?, refusals)),
        }
    }
}

/// The patch that removes a live workload's `rollingUpdate` where `kubectl apply` would.
/// Server-side apply leaves that default in place, and then refuses the new strategy.
pub(crate) fn strategy_patch(live: &Value, new: &Value) -> Option<Value> {
    let field = if new["kind"] == "Deployment" { "strategy" } else { "updateStrategy" };
    let (old, new) = (&live["spec"][field], &new["spec"][field]);
    let is_removed = new.get("rollingUpdate").map_or(new["type"] == "Recreate", Value::is_null);
    let is_other = new["type"] == "Recreate" || new["type"] == "OnDelete";
    (is_removed && is_other && !old["rollingUpdate"].is_null())
        .then(|| json!({ "spec": { field: { "type": new["type"], "rollingUpdate": null } } }))
}
