//! Provisions volumes for claims. This cluster has two provisioners: [`LOCAL_PATH`] imitates the
//! local-path provisioner, and [`DISK`] imitates a cloud disk.
//!
//! The parameters `mode` and `shared` of a disk class set the permissions of a volume, and whether
//! every node can use it.

use super::{
    super::{
        super::{
            events::EventType,
            json::{list, text},
            options::{DISK, LOCAL_PATH},
        },
        ControllerContext,
    },
    bind_volume,
    classes::NO_PROVISIONER,
    record_event,
};
use serde_json::{Value, json};

/// Creates a volume for the claim and binds it, or records an event that says why not.
/// `selected_node` is empty if the scheduler has not chosen a node for the claim.
pub(super) fn provision(
    context: &ControllerContext<'_>,
    claim: &Value,
    class: &Value,
    selected_node: &str,
) {
    match text(class, "/provisioner") {
        DISK => create_and_bind(context, claim, class, selected_node),
        LOCAL_PATH => match local_path_error(claim, selected_node) {
            Some(error) => record_failure(context, claim, class, error),
            None => create_and_bind(context, claim, class, selected_node),
        },
        NO_PROVISIONER => {
            let message =
                "no persistent volumes available for this claim and no provisioner is set";
            record_event(context, claim, EventType::Normal, "FailedBinding", message);
        }
        other => {
            let message = format!(
                "Waiting for a volume to be created either by the external provisioner '{other}' \
                 or manually by the system administrator. If volume creation is delayed, please \
                 verify that the provisioner is running and correctly registered."
            );
            record_event(context, claim, EventType::Normal, "ExternalProvisioning", &message);
        }
    }
}

/// Returns the error with which the local-path provisioner rejects the claim, if it does.
fn local_path_error(claim: &Value, selected_node: &str) -> Option<&'static str> {
    if selected_node.is_empty() {
        return Some("configuration error, no node was specified");
    }
    let modes = list(claim, "/spec/accessModes");
    if modes.iter().any(|mode| mode != "ReadWriteOnce" && mode != "ReadWriteOncePod") {
        return Some(
            "NodePath only supports ReadWriteOnce and ReadWriteOncePod (1.22+) access modes",
        );
    }
    None
}

fn create_and_bind(
    context: &ControllerContext<'_>,
    claim: &Value,
    class: &Value,
    selected_node: &str,
) {
    let message = format!(
        "External provisioner is provisioning volume for claim \"{}/{}\"",
        text(claim, "/metadata/namespace"),
        text(claim, "/metadata/name")
    );
    record_event(context, claim, EventType::Normal, "Provisioning", &message);

    let name = format!("pvc-{}", text(claim, "/metadata/uid"));
    match context.store.create(build_volume(&name, claim, class, selected_node)) {
        Ok(volume) => {
            bind_volume(context, claim, &volume);
            let message = format!("Successfully provisioned volume {name}");
            record_event(context, claim, EventType::Normal, "ProvisioningSucceeded", &message);
        }
        Err(refusal) => record_failure(context, claim, class, &refusal.to_string()),
    }
}

fn build_volume(name: &str, claim: &Value, class: &Value, selected_node: &str) -> Value {
    let provisioner = text(class, "/provisioner");
    let mut volume = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {
            "name": name,
            "annotations": { "pv.kubernetes.io/provisioned-by": provisioner }
        },
        "spec": {
            "capacity": { "storage": claim["spec"]["resources"]["requests"]["storage"] },
            "accessModes": claim["spec"]["accessModes"],
            "persistentVolumeReclaimPolicy": class["reclaimPolicy"],
            "storageClassName": text(class, "/metadata/name"),
            "volumeMode": claim["spec"]["volumeMode"]
        },
        "status": { "phase": "Available" }
    });

    if provisioner == DISK {
        // Like a cloud disk, it has its own file system, which root owns and to which `fsGroup`
        // applies.
        let mode = class["parameters"].get("mode").cloned().unwrap_or(json!("0755"));
        volume["spec"]["csi"] = json!({
            "driver": DISK,
            "volumeHandle": name,
            "fsType": "ext4",
            "volumeAttributes": { "mode": mode }
        });
    } else {
        let path = format!(
            "/var/local-path-provisioner/{name}_{}_{}",
            text(claim, "/metadata/namespace"),
            text(claim, "/metadata/name")
        );
        volume["spec"]["hostPath"] = json!({ "path": path, "type": "DirectoryOrCreate" });
    }

    let is_shared = provisioner == DISK && class["parameters"]["shared"] == "true";
    if !is_shared && !selected_node.is_empty() {
        let on_node =
            json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [selected_node] });
        volume["spec"]["nodeAffinity"] =
            json!({ "required": { "nodeSelectorTerms": [{ "matchExpressions": [on_node] }] } });
    }
    volume
}

fn record_failure(context: &ControllerContext<'_>, claim: &Value, class: &Value, error: &str) {
    let class_name = text(class, "/metadata/name");
    let message = format!("failed to provision volume with StorageClass {class_name:?}: {error}");
    record_event(context, claim, EventType::Warning, "ProvisioningFailed", &message);
}
