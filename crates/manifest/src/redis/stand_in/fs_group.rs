//! Warns about a Redis that runs as a non-root user without `fsGroup`.
//!
//! It can write to the volumes of kind, which are world-writable, but not to a cloud disk, which is
//! owned by root.
//!
//! The warning is a remark on the draft.

use super::{
    DISK, StandInDraft, format_places, object_key, provisioners, provisioners::StorageBehavior,
};
use crate::{
    Container, Roles, Workload,
    object::json::{has, list, text},
    redis::roles::{Redis, Volume},
};
use serde_json::Value;

/// The user that Bitnami's images run as.
const BITNAMI_USER: u64 = 1001;

/// The user that a container starts as.
struct ContainerUser {
    id: u64,
    /// The JSON pointer to the field that decides the user.
    pointer: String,
}

/// Adds a remark for each Redis that does not start as root, keeps its data on a claim and has no
/// `fsGroup`.
pub(super) fn remark_on_missing_fs_group(draft: &mut StandInDraft<'_>) {
    // Finding the roles is expensive, and few sets have such a container.
    let has_candidate = draft
        .set
        .workloads()
        .flat_map(|workload| workload.containers())
        .any(|container| user_without_fs_group(&container).is_some());
    if !has_candidate {
        return;
    }

    for redis in Roles::of(&draft.set).redis {
        if let Some(remark) = missing_fs_group_remark(draft, &redis) {
            draft.add_note(format!("fsGroup of {}", redis.server.id.workload), remark);
        }
    }
}

/// Returns the warning for a Redis, or `None` if it does not need an `fsGroup`, or has one.
fn missing_fs_group_remark(draft: &StandInDraft<'_>, redis: &Redis) -> Option<String> {
    let id = &redis.server.id;
    let object = draft.get(&id.workload)?;
    if !object.platform().has_fs_group {
        return None;
    }

    let workload = Workload::of(object)?;
    let container = workload.containers().find(|container| container.pointer == id.pointer)?;
    let ContainerUser { id: user, pointer } = user_without_fs_group(&container)?;

    let class = match &redis.data.volume {
        Volume::Claim { object: claim_key, .. } => claim_key
            .as_ref()
            .and_then(|claim_key| draft.get(claim_key))
            .and_then(|claim| claim.str_at("/spec/storageClassName")),
        Volume::Template { name } => workload
            .claim_template(name)
            .and_then(|(_, template)| template.pointer("/spec/storageClassName"))
            .and_then(Value::as_str),
        _ => return None,
    };
    let can_write = class.is_some_and(|class| is_world_writable(draft, class))
        || workload.containers().any(|container| fixes_permissions(&container));
    if can_write {
        return None;
    }

    let place = format_places([&object.place_of(&pointer)]);
    Some(format!(
        "{} runs Redis as user {user} without fsGroup ({place}): it can write to kind's volumes \
         and not to a cloud's disk, which belongs to root; set fsGroup: {user} in the pod's \
         securityContext",
        id.workload
    ))
}

/// Returns the container's user. Returns `None` if that is root or unknown, or if the pod has an
/// `fsGroup`.
fn user_without_fs_group(container: &Container<'_>) -> Option<ContainerUser> {
    let pod_spec_pointer = container.workload.pod_spec();
    if has(&container.workload.object.json, &format!("{pod_spec_pointer}/securityContext/fsGroup"))
    {
        return None;
    }
    container_user(container, &pod_spec_pointer).filter(|user| user.id != 0)
}

/// Returns the `runAsUser` of the container or of its pod, or else the known user of its image.
fn container_user(container: &Container<'_>, pod_spec_pointer: &str) -> Option<ContainerUser> {
    for parent_pointer in [container.pointer.as_str(), pod_spec_pointer] {
        let pointer = format!("{parent_pointer}/securityContext/runAsUser");
        if let Some(id) = container.workload.object.at(&pointer).and_then(Value::as_u64) {
            return Some(ContainerUser { id, pointer });
        }
    }

    if !container.image().repository.starts_with("bitnami") {
        return None;
    }
    Some(ContainerUser { id: BITNAMI_USER, pointer: format!("{}/image", container.pointer) })
}

/// Whether any user may write to the volumes of this storage class, on any cluster.
fn is_world_writable(draft: &StandInDraft<'_>, class_name: &str) -> bool {
    let Some(class) = draft.get(&object_key("StorageClass", "", class_name)) else { return false };
    match text(&class.json, "/provisioner") {
        DISK => class.str_at("/parameters/mode") == Some("0777"),
        other => provisioners::storage_by_provisioner(other) == Some(StorageBehavior::Network),
    }
}

/// Whether this is an init container that runs `chown` or `chmod`, as in charts with
/// `volumePermissions`.
fn fixes_permissions(container: &Container<'_>) -> bool {
    let mut words = ["/command", "/args"]
        .into_iter()
        .flat_map(|field| list(container.json, field))
        .filter_map(Value::as_str);
    container.init && words.any(|word| word.contains("chown") || word.contains("chmod"))
}
