//! Containers that can write to the volumes of kind and not to a cloud's disk, which belongs to
//! root.

use super::{DISK, Draft, key, provisioners, provisioners::Storage, spots};
use crate::manifest::{
    Container, Object, Roles, Workload,
    object::json::{has, list, text},
    redis::roles::Volume,
};
use serde_json::Value;

/// Remarks on each Redis that does not start as root, keeps its data on a claim and has no
/// `fsGroup`.
pub(super) fn check(draft: &mut Draft<'_>) {
    // Who is who is a long story; few sets have a candidate.
    if !draft
        .set
        .workloads()
        .any(|workload| workload.containers().any(|container| user(&container).is_some()))
    {
        return;
    }
    for redis in Roles::of(&draft.set).redis {
        // Compose has neither a cloud's disks nor `fsGroup`.
        let Some(object) =
            draft.get(&redis.server.id.workload).filter(|object| !object.is_of_compose())
        else {
            continue;
        };
        let Some(workload) = Workload::of(object) else { continue };
        let Some(container) =
            workload.containers().find(|container| container.pointer == redis.server.id.pointer)
        else {
            continue;
        };
        let Some((user, at)) = user(&container) else { continue };
        let class = match &redis.data.volume {
            Volume::Claim { object, .. } => object
                .as_ref()
                .and_then(|key| draft.get(key))
                .and_then(|claim| claim.str_at("/spec/storageClassName")),
            Volume::Template { name } => workload
                .claim_template(name)
                .and_then(|(_, template)| template.pointer("/spec/storageClassName"))
                .and_then(Value::as_str),
            _ => continue,
        };
        if class.is_some_and(|class| serves_all(draft, class))
            || workload.containers().any(|container| gives_rights(&container))
        {
            continue;
        }
        let place = spots([&object.place_of(&at)]);
        draft.remark(format!(
            "{} runs Redis as user {user} without fsGroup ({place}): it can write to kind's \
             volumes and not to a cloud's disk, which belongs to root; set fsGroup: {user} in the \
             pod's securityContext",
            redis.server.id.workload
        ));
    }
}

/// The user other than root as whom a container starts in a pod without `fsGroup`, and the pointer
/// to where that is written.
fn user(container: &Container<'_>) -> Option<(u64, String)> {
    let (object, pod) = (container.workload.object, container.workload.pod_spec());
    if has(&object.json, &format!("{pod}/securityContext/fsGroup")) {
        return None;
    }
    let written =
        [&container.pointer, &pod].into_iter().map(|at| format!("{at}/securityContext/runAsUser"));
    let written = written.filter_map(|at| Some((object.at(&at)?.as_u64()?, at))).next();
    // Bitnami's images name a user of their own.
    let of_image = || {
        container
            .image()
            .repository
            .starts_with("bitnami")
            .then(|| (1001, format!("{}/image", container.pointer)))
    };
    written.or_else(of_image).filter(|(user, _)| *user != 0)
}

/// Whether everybody may write to the volumes of a class, wherever it is.
fn serves_all(draft: &Draft<'_>, class: &str) -> bool {
    let described = |class: &Object| match text(&class.json, "/provisioner") {
        DISK => class.str_at("/parameters/mode") == Some("0777"),
        other => provisioners::of_provisioner(other) == Some(Storage::Network),
    };
    draft.get(&key("StorageClass", "", class)).is_some_and(described)
}

/// Whether a container that runs first opens the volume to others, as charts with
/// `volumePermissions` do.
fn gives_rights(container: &Container<'_>) -> bool {
    let words = ["/command", "/args"]
        .into_iter()
        .flat_map(|field| list(container.json, field))
        .filter_map(Value::as_str);
    container.init && words.into_iter().any(|word| word.contains("chown") || word.contains("chmod"))
}
