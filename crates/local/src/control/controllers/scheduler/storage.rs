//! The scheduler's checks of a pod's claims: which nodes their volumes allow, and which volumes
//! still have to be provisioned.

use super::super::{
    super::{
        json::{self, key_of, list, text},
        pods,
    },
    ControllerContext, claims,
    claims::SELECTED_NODE,
    node_selector::volume_allows_node,
};
use serde_json::{Value, json};
use std::sync::Arc;

const VOLUME_AFFINITY_CONFLICT: &str = "node(s) didn't match PersistentVolume's node affinity";

/// Returns the pod's claims, or the reason why they keep the pod off every node. Creates the
/// claims of `ephemeral` volumes on the way.
pub(super) fn create_and_check_claims(
    context: &ControllerContext<'_>,
    pod: &Value,
) -> Result<Vec<Arc<Value>>, String> {
    let mut pod_claims = Vec::new();
    for volume in list(pod, "/spec/volumes") {
        let Some(name) = pods::claim_name(pod, volume) else { continue };
        if json::has(volume, "/ephemeral") {
            create_ephemeral_claim(context, pod, volume, &name);
        }
        pod_claims.push(usable_claim(context, pod, &name)?);
    }
    Ok(pod_claims)
}

/// Returns the claim of this name, or the reason why the pod cannot use it.
fn usable_claim(
    context: &ControllerContext<'_>,
    pod: &Value,
    name: &str,
) -> Result<Arc<Value>, String> {
    let Some(claim) = get_claim(context, pod, name) else {
        return Err(format!("persistentvolumeclaim {name:?} not found."));
    };
    if json::has(&claim, "/metadata/deletionTimestamp") {
        return Err(format!("persistentvolumeclaim {name:?} is being deleted."));
    }

    let modes = list(&claim, "/spec/accessModes");
    let is_exclusive = modes.iter().any(|mode| mode == "ReadWriteOncePod");
    if is_exclusive && is_used_by_another_pod(context, pod, name) {
        let reason = "node has pod using PersistentVolumeClaim with the same name and \
                      ReadWriteOncePod access mode.";
        return Err(reason.into());
    }

    // A claim of a class with `WaitForFirstConsumer` is bound once its pod has a node. Any other
    // claim must be bound before that.
    if !is_bound(&claim) && !claims::waits_for_consumer(context, &claim) {
        return Err("pod has unbound immediate PersistentVolumeClaims.".into());
    }
    Ok(claim)
}

/// Returns the reason why one of the claims cannot be used on the node, or `None` if all can.
pub(super) fn rejection_reason(
    context: &ControllerContext<'_>,
    claims: &[Arc<Value>],
    node: &Value,
) -> Option<String> {
    claims.iter().find_map(|claim| node_conflict(context, claim, node)).map(str::to_owned)
}

fn node_conflict(
    context: &ControllerContext<'_>,
    claim: &Value,
    node: &Value,
) -> Option<&'static str> {
    if is_bound(claim) {
        let volume_key = key_of("PersistentVolume", "", text(claim, "/spec/volumeName"));
        let volume = context.store.get(&volume_key)?;
        return if volume_allows_node(&volume, node) {
            None
        } else {
            Some(VOLUME_AFFINITY_CONFLICT)
        };
    }

    // An unbound claim may already have a node, on which its volume is being provisioned.
    let selected_node = text(claim, SELECTED_NODE);
    if !selected_node.is_empty() && selected_node != text(node, "/metadata/name") {
        return Some(VOLUME_AFFINITY_CONFLICT);
    }
    if !claims::can_get_volume(context, claim, node) {
        return Some("node(s) didn't find available persistent volumes to bind");
    }
    None
}

/// Annotates the pod's unbound claims with the chosen node, so that they get their volumes.
/// Returns whether all claims are already bound.
pub(super) fn reserve(context: &ControllerContext<'_>, pod: &Value, node_name: &str) -> bool {
    // If a claim has gone since the node was chosen, the pod waits for it and gets an event in the
    // next round.
    let Ok(pod_claims) = create_and_check_claims(context, pod) else { return false };

    for claim in &pod_claims {
        if !is_bound(claim) && text(claim, SELECTED_NODE).is_empty() {
            context.update(claim, |claim| json::set(claim, SELECTED_NODE, node_name.into()));
        }
    }
    pod_claims.iter().all(|claim| is_bound(claim))
}

/// The node for which the volumes of an unscheduled pod are provisioned.
pub(super) struct NodeReservation {
    pub(super) node: String,
    /// Whether all claims of the pod are bound.
    pub(super) claims_are_bound: bool,
}

/// Returns the node that was chosen for the pod's claims. Returns `None` if none was chosen, or if
/// the pod is already scheduled.
pub(super) fn node_reservation(
    context: &ControllerContext<'_>,
    pod: &Value,
) -> Option<NodeReservation> {
    if !text(pod, "/spec/nodeName").is_empty() {
        return None;
    }

    let pod_claims: Vec<Arc<Value>> = list(pod, "/spec/volumes")
        .iter()
        .filter_map(|volume| pods::claim_name(pod, volume))
        .filter_map(|name| get_claim(context, pod, &name))
        .collect();
    let node =
        pod_claims.iter().map(|claim| text(claim, SELECTED_NODE)).find(|node| !node.is_empty())?;
    Some(NodeReservation {
        node: node.to_owned(),
        claims_are_bound: pod_claims.iter().all(|claim| is_bound(claim)),
    })
}

/// Creates the claim of an `ephemeral` volume. The pod owns it, so it is deleted with the pod.
fn create_ephemeral_claim(
    context: &ControllerContext<'_>,
    pod: &Value,
    volume: &Value,
    name: &str,
) {
    let template = &volume["ephemeral"]["volumeClaimTemplate"];
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": name,
            "namespace": pod["metadata"]["namespace"],
            "ownerReferences": json::owner_reference(pod),
            "labels": template["metadata"]["labels"]
        },
        "spec": template["spec"]
    });
    // Ignore the error: the claim already exists on every call but the first.
    drop(claims::admit(context.store, claim));
}

/// Whether another pod that is scheduled and has not finished uses the claim.
fn is_used_by_another_pod(context: &ControllerContext<'_>, pod: &Value, claim_name: &str) -> bool {
    let namespace_pods = context.store.list("Pod", Some(text(pod, "/metadata/namespace")));
    namespace_pods
        .iter()
        .filter(|other| other["metadata"]["uid"] != pod["metadata"]["uid"])
        .filter(|other| !pods::is_finished(other) && !text(other, "/spec/nodeName").is_empty())
        .flat_map(|other| list(other, "/spec/volumes"))
        .any(|volume| text(volume, "/persistentVolumeClaim/claimName") == claim_name)
}

fn get_claim(context: &ControllerContext<'_>, pod: &Value, name: &str) -> Option<Arc<Value>> {
    context.store.get(&key_of("PersistentVolumeClaim", text(pod, "/metadata/namespace"), name))
}

fn is_bound(claim: &Value) -> bool {
    claim["status"]["phase"] == "Bound"
}
