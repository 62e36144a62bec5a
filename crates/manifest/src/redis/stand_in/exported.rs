//! Removes the fields that tie an exported manifest to the cluster that it came from.
//!
//! The output of `kubectl get -o yaml` has values that the cluster assigned, such as the address of
//! a Service or the volume of a claim. Another cluster cannot honor them.

use super::{StandInDraft, format_places};
use crate::{
    Object, Place,
    object::{
        json::{has, text},
        pointer,
    },
};
use serde_json::Value;
use std::collections::BTreeSet;

/// The fields that a cluster assigns, as a kind and a JSON pointer.
const ASSIGNED_FIELDS: &[(&str, &str)] = &[
    ("Service", "/spec/clusterIP"),
    ("Service", "/spec/clusterIPs"),
    ("Service", "/spec/healthCheckNodePort"),
    ("PersistentVolume", "/spec/claimRef/uid"),
    ("PersistentVolume", "/spec/claimRef/resourceVersion"),
    ("Pod", "/spec/nodeName"),
];

/// Fields that are removed without a remark, because `kubectl apply` ignores them.
const IGNORED_FIELDS: &[&str] = &[
    "/metadata/deletionTimestamp",
    "/metadata/deletionGracePeriodSeconds",
    "/metadata/annotations/pv.kubernetes.io~1bind-completed",
    "/metadata/annotations/pv.kubernetes.io~1bound-by-controller",
    "/metadata/annotations/volume.kubernetes.io~1selected-node",
];

struct RemovedField {
    pointer: String,
    place: Place,
}

/// Removes the fields of another cluster, and lists them in one remark.
pub(super) fn remove_exported_fields(draft: &mut StandInDraft<'_>) {
    let volumes: BTreeSet<String> =
        draft.names("PersistentVolume", "").map(ToOwned::to_owned).collect();
    // Only this program's own local cluster has the disk provisioner. Any other cluster may have
    // other users.
    let is_shared_cluster = !draft.surroundings.has_disks;

    let mut removed = Vec::new();
    let mut used_node_ports = BTreeSet::new();
    for object in &mut draft.set.objects {
        let mut fields = assigned_fields(object, &volumes);
        if object.kind() == "Service" {
            fields.extend(doubtful_node_ports(object, is_shared_cluster, &mut used_node_ports));
        }

        for field in fields {
            let place = object.place_of(&field);
            remove_field(object, &field);
            removed.push(RemovedField { pointer: field, place });
        }
        for field in IGNORED_FIELDS {
            if has(&object.json, field) {
                pointer::remove(&mut object.json, field);
            }
        }
    }

    if !removed.is_empty() {
        draft.add_note("exported fields", describe_removed(&removed));
    }
}

/// Returns the pointers to the object's fields that hold a value from another cluster. `volumes`
/// are the names of the PersistentVolumes in the set.
fn assigned_fields(object: &Object, volumes: &BTreeSet<String>) -> Vec<String> {
    let mut fields = Vec::new();
    if object.kind() == "PersistentVolumeClaim"
        && !volumes.contains(text(&object.json, "/spec/volumeName"))
    {
        fields.push("/spec/volumeName".to_owned());
    }
    for (kind, field) in ASSIGNED_FIELDS {
        if *kind == object.kind() {
            fields.push((*field).to_owned());
        }
    }

    fields.retain(|field| object.at(field).is_some_and(has_value));
    fields
}

/// Returns the pointers to the node ports of a Service that may be taken already: by another user
/// of the cluster, or by an earlier Service of the set. An exported Service loses all node ports.
fn doubtful_node_ports(
    service: &Object,
    is_shared_cluster: bool,
    used_ports: &mut BTreeSet<u64>,
) -> Vec<String> {
    let is_exported = service.at("/spec/clusterIP").is_some_and(has_value);

    let mut fields = Vec::new();
    for (port_pointer, port) in service.items_at("/spec/ports") {
        let Some(number @ 1..) = port["nodePort"].as_u64() else { continue };
        let is_duplicate = !used_ports.insert(number);
        if is_duplicate || is_exported || is_shared_cluster {
            fields.push(format!("{port_pointer}/nodePort"));
        }
    }
    fields
}

fn remove_field(object: &mut Object, field: &str) {
    pointer::remove(&mut object.json, field);

    // Without the volume, an empty class would only forbid provisioning a new one.
    if field == "/spec/volumeName" && object.str_at("/spec/storageClassName") == Some("") {
        pointer::remove(&mut object.json, "/spec/storageClassName");
    }
}

fn describe_removed(removed: &[RemovedField]) -> String {
    let mut names: Vec<String> = Vec::new();
    for field in removed {
        let last_segment = field.pointer.rsplit('/').next().unwrap_or_default();
        let name = last_segment.replace("clusterIPs", "clusterIP");
        if !names.contains(&name) {
            names.push(name);
        }
    }

    format!(
        "{}: fields of another cluster, left out ({})",
        names.join(", "),
        format_places(removed.iter().map(|field| &field.place))
    )
}

/// Whether a field is not empty. `None` counts as empty, because a headless Service has no address
/// on purpose.
fn has_value(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::String(text) => !text.is_empty() && text != "None",
        Value::Array(items) => items.iter().any(has_value),
        Value::Object(fields) => fields.values().any(has_value),
        Value::Bool(_) | Value::Number(_) => true,
    }
}
