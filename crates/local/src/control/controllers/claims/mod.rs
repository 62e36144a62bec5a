//! The PersistentVolume controller: binds each claim to an existing volume or to one that its class
//! provisions, and reclaims the volumes of deleted claims.

mod classes;
mod provision;

use super::{
    super::{
        admission, deletion,
        events::{self, EventType},
        json::{self, key_of, list, text},
        pods,
        store::{ApiRefusal, ClusterStore},
    },
    ControllerContext, DEFAULT_GRACE_PERIOD,
    node_selector::volume_allows_node,
};
pub(super) use classes::waits_for_consumer;
use redis_conformance_manifest::{Quantity, defaults, selector};
use serde_json::{Value, json};
use std::sync::Arc;

/// The JSON pointer to the annotation of a claim that names the node of its first consumer: the
/// first pod that uses it.
pub(super) const SELECTED_NODE: &str = "/metadata/annotations/volume.kubernetes.io~1selected-node";

const EVENT_SOURCE: &str = "persistentvolume-controller";

/// Validates and stores a new claim, with its defaults. A claim that names no class gets the
/// default class.
pub(in super::super) fn admit(
    store: &ClusterStore,
    mut claim: Value,
) -> Result<Arc<Value>, ApiRefusal> {
    defaults::fill(&mut claim);
    admission::check_new(&claim)?;
    admission::limit_range::check(store, &claim)?;

    // A claim that was built from a template without labels has `labels: null`.
    if claim["metadata"]["labels"].is_null()
        && let Some(metadata) = claim["metadata"].as_object_mut()
    {
        metadata.remove("labels");
    }
    if !json::has(&claim, "/spec/storageClassName")
        && let Some(class) = classes::default_class(store)
    {
        claim["spec"]["storageClassName"] = class["metadata"]["name"].clone();
    }

    admission::quota::check(store, &claim)?;
    store.create(claim)
}

pub(super) fn reconcile(context: &ControllerContext<'_>) {
    for claim in context.store.list("PersistentVolumeClaim", None) {
        if json::has(&claim, "/metadata/deletionTimestamp") {
            // A deleted claim stays until no pod uses it.
            if !is_in_use(context, &claim) {
                context.store.remove(&json::key(&claim));
            }
        } else if claim["status"]["phase"] == "Bound" {
            expand_if_requested(context, &claim);
        } else {
            sync_unbound_claim(context, &claim);
        }
    }

    for volume in context.store.list("PersistentVolume", None) {
        sync_volume(context, &volume);
    }
}

/// Whether a scheduled pod uses the claim. A pod that has completed counts too.
fn is_in_use(context: &ControllerContext<'_>, claim: &Value) -> bool {
    let claim_name = text(claim, "/metadata/name");
    let pods = context.store.list("Pod", Some(text(claim, "/metadata/namespace")));
    pods.iter().any(|pod| !text(pod, "/spec/nodeName").is_empty() && uses_claim(pod, claim_name))
}

fn uses_claim(pod: &Value, claim_name: &str) -> bool {
    list(pod, "/spec/volumes")
        .iter()
        .filter_map(|volume| pods::claim_name(pod, volume))
        .any(|name| name == claim_name)
}

/// Binds the claim to an existing or a new volume, or records an event that says why it must wait.
fn sync_unbound_claim(context: &ControllerContext<'_>, claim: &Value) {
    // A claim that was created before there was a default class gets that class now. It is bound
    // the next time that this controller runs.
    if !json::has(claim, "/spec/storageClassName")
        && let Some(class) = classes::default_class(context.store)
    {
        context.update(claim, |claim| {
            claim["spec"]["storageClassName"] = class["metadata"]["name"].clone();
        });
        return;
    }

    // The scheduler selects a node when it places the first pod that uses the claim. Until then
    // the name is empty.
    let selected_node = text(claim, SELECTED_NODE);
    if waits_for_consumer(context, claim) && selected_node.is_empty() {
        let message = "waiting for first consumer to be created before binding";
        record_event(context, claim, EventType::Normal, "WaitForFirstConsumer", message);
        return;
    }

    let node = context.store.get(&key_of("Node", "", selected_node));
    if let Some(volume) = find_volume(context, claim, node.as_deref()) {
        bind_volume(context, claim, &volume);
        return;
    }

    let class_name = text(claim, "/spec/storageClassName");
    match classes::for_claim(context.store, claim) {
        Some(class) => provision::provision(context, claim, &class, selected_node),
        None if class_name.is_empty() => {
            let message =
                "no persistent volumes available for this claim and no storage class is set";
            record_event(context, claim, EventType::Normal, "FailedBinding", message);
        }
        None => {
            let message = format!("storageclass.storage.k8s.io {class_name:?} not found");
            record_event(context, claim, EventType::Warning, "ProvisioningFailed", &message);
        }
    }
}

/// Returns the smallest free volume that fits the claim and, if one is given, the node. A volume
/// that is reserved for this claim comes before all others.
fn find_volume(
    context: &ControllerContext<'_>,
    claim: &Value,
    node: Option<&Value>,
) -> Option<Arc<Value>> {
    let requested = quantity_at(claim, "/spec/resources/requests/storage")?;
    let volumes = context.store.list("PersistentVolume", None);
    volumes
        .into_iter()
        .filter(|volume| is_free_for(volume, claim) && matches_spec(volume, claim))
        .filter(|volume| capacity(volume) >= requested)
        .filter(|volume| node.is_none_or(|node| volume_allows_node(volume, node)))
        .min_by_key(|volume| {
            // `false` sorts first, so a volume that is reserved for this claim wins.
            let is_unreserved = volume["spec"]["claimRef"].is_null();
            (is_unreserved, capacity(volume))
        })
}

/// Whether the volume is neither released nor reserved for another claim.
fn is_free_for(volume: &Value, claim: &Value) -> bool {
    if volume["status"]["phase"] == "Released" {
        return false;
    }
    let reference = &volume["spec"]["claimRef"];
    if reference.is_null() {
        return true;
    }

    // A volume can be reserved by name alone. A `uid` ties it to one claim, and not to a later
    // claim of the same name.
    let metadata = &claim["metadata"];
    let has_same_name =
        reference["name"] == metadata["name"] && reference["namespace"] == metadata["namespace"];
    has_same_name && (reference["uid"].is_null() || reference["uid"] == metadata["uid"])
}

/// Whether the volume has the name, class, modes and labels that the claim asks for.
fn matches_spec(volume: &Value, claim: &Value) -> bool {
    let requested_name = text(claim, "/spec/volumeName");
    let name_fits = requested_name.is_empty() || requested_name == text(volume, "/metadata/name");
    let class_fits =
        text(volume, "/spec/storageClassName") == text(claim, "/spec/storageClassName");

    let offered_modes = list(volume, "/spec/accessModes");
    let modes_fit = volume["spec"]["volumeMode"] == claim["spec"]["volumeMode"]
        && list(claim, "/spec/accessModes").iter().all(|mode| offered_modes.contains(mode));

    let label_selector = &claim["spec"]["selector"];
    let labels_fit =
        label_selector.is_null() || selector::matches(label_selector, json::labels(volume));

    name_fits && class_fits && modes_fit && labels_fit
}

fn capacity(volume: &Value) -> Quantity {
    quantity_at(volume, "/spec/capacity/storage").unwrap_or_default()
}

/// Returns the quantity at a JSON pointer, or `None` if it is missing or malformed.
fn quantity_at(object: &Value, pointer: &str) -> Option<Quantity> {
    object.pointer(pointer).and_then(|value| Quantity::of(value).ok())
}

/// Whether the claim can get a volume on the node, either an existing or a provisioned one.
pub(super) fn can_get_volume(context: &ControllerContext<'_>, claim: &Value, node: &Value) -> bool {
    find_volume(context, claim, Some(node)).is_some()
        || classes::for_claim(context.store, claim)
            .is_some_and(|class| class["provisioner"] != classes::NO_PROVISIONER)
}

/// Binds the claim and the volume to each other.
fn bind_volume(context: &ControllerContext<'_>, claim: &Value, volume: &Value) {
    context.update(volume, |volume| {
        volume["spec"]["claimRef"] = json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "name": claim["metadata"]["name"],
            "namespace": claim["metadata"]["namespace"],
            "uid": claim["metadata"]["uid"]
        });
        volume["status"] = json!({ "phase": "Bound" });
    });

    context.update(claim, |claim| {
        claim["spec"]["volumeName"] = volume["metadata"]["name"].clone();
        claim["status"] = json!({
            "phase": "Bound",
            "accessModes": volume["spec"]["accessModes"],
            "capacity": volume["spec"]["capacity"]
        });
        json::set(claim, "/metadata/annotations/pv.kubernetes.io~1bind-completed", "yes".into());
    });
}

/// Expands the volume of a claim that requests more than it has, if its class has a resizer.
/// Admission has already checked that the claim may request more.
fn expand_if_requested(context: &ControllerContext<'_>, claim: &Value) {
    let request = &claim["spec"]["resources"]["requests"]["storage"];
    let current = quantity_at(claim, "/status/capacity/storage").unwrap_or_default();
    if Quantity::of(request).unwrap_or_default() <= current {
        return;
    }

    let class = classes::for_claim(context.store, claim);
    let has_resizer = class.is_some_and(|class| classes::has_resizer(&class));
    if !has_resizer {
        let message = "waiting for an external controller to expand this PVC";
        record_event(context, claim, EventType::Normal, "ExternalExpanding", message);
        return;
    }

    let volume_key = key_of("PersistentVolume", "", text(claim, "/spec/volumeName"));
    if let Some(volume) = context.store.get(&volume_key) {
        context.update(&volume, |volume| volume["spec"]["capacity"]["storage"] = request.clone());
    }
    context.update(claim, |claim| claim["status"]["capacity"]["storage"] = request.clone());
    let message = "MountVolume.NodeExpandVolume succeeded for volume";
    record_event(context, claim, EventType::Normal, "FileSystemResizeSuccessful", message);
}

/// Removes a deleted volume, marks an unbound one as available, and applies the reclaim policy to
/// one whose claim is gone.
fn sync_volume(context: &ControllerContext<'_>, volume: &Value) {
    if json::has(volume, "/metadata/deletionTimestamp") {
        context.store.remove(&json::key(volume));
        return;
    }

    let reference = &volume["spec"]["claimRef"];
    // Binding adds the claim's `uid`. A `claimRef` without one only reserves the volume.
    if reference.is_null() || reference["uid"].is_null() {
        set_phase(context, volume, "Available");
        return;
    }

    let claim_key =
        key_of("PersistentVolumeClaim", text(reference, "/namespace"), text(reference, "/name"));
    let claim = context.store.get(&claim_key);
    let claim_still_exists =
        claim.is_some_and(|claim| claim["metadata"]["uid"] == reference["uid"]);
    if claim_still_exists {
        return;
    }

    if volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete" {
        deletion::delete(context.store, volume, DEFAULT_GRACE_PERIOD);
    } else {
        set_phase(context, volume, "Released");
    }
}

fn set_phase(context: &ControllerContext<'_>, volume: &Value, phase: &str) {
    context.update(volume, |volume| volume["status"]["phase"] = phase.into());
}

fn record_event(
    context: &ControllerContext<'_>,
    claim: &Value,
    level: EventType,
    reason: &str,
    message: &str,
) {
    events::record_event_once(context.store, claim, level, reason, message, EVENT_SOURCE);
}
