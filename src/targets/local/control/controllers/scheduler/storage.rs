//! The claims of a pod as the scheduler sees them: which nodes their volumes allow, and which are
//! still to be made.

use super::super::{
    super::{
        json::{self, key_of, list, text},
        pods,
    },
    Context, claims,
    claims::SELECTED_NODE,
    node_selector::volume_is_for,
};
use serde_json::{Value, json};
use std::sync::Arc;

/// The pod's claims, or what stands in the way before any node is looked at.
pub(super) fn claims(context: &Context<'_>, pod: &Value) -> Result<Vec<Arc<Value>>, String> {
    let namespace = text(pod, "/metadata/namespace");
    let mut found = Vec::new();
    for volume in list(pod, "/spec/volumes") {
        let Some(name) = pods::claim_name(pod, volume) else { continue };
        if json::has(volume, "/ephemeral") {
            make_ephemeral(context, pod, volume, &name);
        }
        let Some(claim) = context.store.get(&key_of("PersistentVolumeClaim", namespace, &name))
        else {
            return Err(format!("persistentvolumeclaim {name:?} not found."));
        };
        if json::has(&claim, "/metadata/deletionTimestamp") {
            return Err(format!("persistentvolumeclaim {name:?} is being deleted."));
        }
        if list(&claim, "/spec/accessModes").iter().any(|mode| mode == "ReadWriteOncePod")
            && taken(context, pod, &name)
        {
            return Err("node has pod using PersistentVolumeClaim with the same name and \
                        ReadWriteOncePod access mode."
                .into());
        }
        if claim["status"]["phase"] != "Bound" && !claims::waits_for_consumer(context, &claim) {
            return Err("pod has unbound immediate PersistentVolumeClaims.".into());
        }
        found.push(claim);
    }
    Ok(found)
}

/// Why the claims' volumes cannot be used on the node.
pub(super) fn filter(context: &Context<'_>, claims: &[Arc<Value>], node: &Value) -> Option<String> {
    claims.iter().find_map(|claim| {
        if claim["status"]["phase"] == "Bound" {
            let volume = context.store.get(&key_of(
                "PersistentVolume",
                "",
                text(claim, "/spec/volumeName"),
            ))?;
            let fits = volume_is_for(&volume, node);
            return (!fits).then(|| "node(s) didn't match PersistentVolume's node affinity".into());
        }
        let selected = text(claim, SELECTED_NODE);
        if !selected.is_empty() && selected != text(node, "/metadata/name") {
            return Some("node(s) didn't match PersistentVolume's node affinity".into());
        }
        (!claims::can_be_made(context, claim, node))
            .then(|| "node(s) didn't find available persistent volumes to bind".into())
    })
}

/// Asks for the volumes that are made for their first consumer; whether all are there.
pub(super) fn reserve(context: &Context<'_>, pod: &Value, node: &str) -> bool {
    // One that has gone since the node was chosen: the pod waits for it, and gets an event in the
    // next round.
    let Ok(claims) = claims(context, pod) else { return false };
    let mut all = true;
    for claim in claims.iter().filter(|claim| claim["status"]["phase"] != "Bound") {
        all = false;
        if text(claim, SELECTED_NODE).is_empty() {
            context.update(claim, |claim| json::set(claim, SELECTED_NODE, node.into()));
        }
    }
    all
}

/// Where the volumes of a pod without a node are made.
pub(super) struct Promise {
    pub(super) node: String,
    /// All of them are there.
    pub(super) is_kept: bool,
}

/// The node that was chosen for a pod which is not there yet.
pub(super) fn promised(context: &Context<'_>, pod: &Value) -> Option<Promise> {
    if !text(pod, "/spec/nodeName").is_empty() {
        return None;
    }
    let claims: Vec<Arc<Value>> = list(pod, "/spec/volumes")
        .iter()
        .filter_map(|volume| pods::claim_name(pod, volume))
        .filter_map(|name| {
            context.store.get(&key_of(
                "PersistentVolumeClaim",
                text(pod, "/metadata/namespace"),
                &name,
            ))
        })
        .collect();
    let node = claims
        .iter()
        .map(|claim| text(claim, SELECTED_NODE))
        .find(|node| !node.is_empty())?
        .to_owned();
    Some(Promise { node, is_kept: claims.iter().all(|claim| claim["status"]["phase"] == "Bound") })
}

/// Makes the claim of an `ephemeral` volume, which lives with its pod.
fn make_ephemeral(context: &Context<'_>, pod: &Value, volume: &Value, name: &str) {
    let template = &volume["ephemeral"]["volumeClaimTemplate"];
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": { "name": name, "namespace": pod["metadata"]["namespace"], "ownerReferences": json::owner_reference(pod),
            "labels": template["metadata"]["labels"] },
        "spec": template["spec"]
    });
    // It is there already at every look but the first.
    drop(claims::admit(context.store, claim));
}

fn taken(context: &Context<'_>, pod: &Value, claim: &str) -> bool {
    context.store.list("Pod", Some(text(pod, "/metadata/namespace"))).iter().any(|other| {
        other["metadata"]["uid"] != pod["metadata"]["uid"]
            && !pods::is_finished(other)
            && !text(other, "/spec/nodeName").is_empty()
            && list(other, "/spec/volumes")
                .iter()
                .any(|volume| text(volume, "/persistentVolumeClaim/claimName") == claim)
    })
}
