//! Makes the volumes that a Redis or Sentinel writes to behave as they do in Docker.
//!
//! `storage` converts the mounts that a Compose file lists. This module runs afterwards, when the
//! data directory of each server is known. It adds the volumes that the file does not list, gives
//! new volumes their owner, and makes folders of the project writable.
//!
//! Each Compose service is a Deployment by then.

use super::{
    SERVICE_LABEL,
    service::{POD_POINTER, append},
    service_mut,
    storage::{MOUNTS_POINTER, add_volume, new_claim},
};
use crate::{
    ManifestSet, Object, Place, Roles, Workload,
    object::{
        json::{list, map, text},
        pointer,
    },
    redis::roles::{Redis, Sentinel, Server, Volume},
};
use redis_conformance_base::image::ImageFamily;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// The name of the volume that stands for a container's own files. A restart keeps those files, and
/// a new container lacks them.
pub const CONTAINER_LAYER: &str = "container-layer";
/// The name of an anonymous volume that the image declares.
const IMAGE_VOLUME: &str = "volume-of-image";
/// The name of the init container that gives a new volume its owner.
const OWNER_INIT_CONTAINER: &str = "new-volume";
/// The user `redis` of the official image.
const REDIS_USER_ID: u64 = 999;

/// If the volume at `/new` is empty, gives it the owner and mode of the directory `$0`. If the
/// image lacks that directory, the script sets `$1` to `/`, which `${1:-$0}` then uses instead.
const COPY_OWNER_SCRIPT: &str = r#"[ -n "$(ls -A /new)" ] || { [ -d "$0" ] || set -- /; chown "$(stat -c %u:%g "${1:-$0}")" /new; chmod "$(stat -c %a "${1:-$0}")" /new; }"#;

/// Mounts a volume at a data directory that the Compose file does not mount. It stands for the
/// volume that the image declares there, or else for the container's own files.
pub(super) fn mount_implicit_volume(
    deployment: &mut Object,
    target: &str,
    is_declared: bool,
    place: &Place,
) {
    let name = if is_declared { IMAGE_VOLUME } else { CONTAINER_LAYER };
    let volume = json!({ "name": name, "emptyDir": {} });
    add_volume(deployment, volume, json!({ "mountPath": target }), place);
}

/// Returns a copy of the set with the volumes that the pulled images really declare, instead of
/// those that their tags suggest. `declared` has the paths of these volumes by image.
pub fn with_image_volumes(
    set: &ManifestSet,
    declared: &BTreeMap<String, Vec<PathBuf>>,
) -> ManifestSet {
    let mut set = set.clone();
    for deployment in set.objects.iter_mut().filter(|object| object.is_of_compose()) {
        let image = deployment.str_at(&format!("{POD_POINTER}/containers/0/image"));
        if let Some(declared_paths) = image.and_then(|image| declared.get(image)) {
            rename_implicit_volume(deployment, declared_paths);
        }
    }
    set
}

/// Renames the volume that [`mount_implicit_volume`] added, according to the paths that the image
/// declares.
fn rename_implicit_volume(deployment: &mut Object, declared_paths: &[PathBuf]) {
    let Some(mount_at) = find_implicit_entry(deployment, MOUNTS_POINTER) else { return };
    let Some(volume_at) = find_implicit_entry(deployment, &format!("{POD_POINTER}/volumes")) else {
        return;
    };

    let data_dir = Path::new(text(&deployment.json, &format!("{mount_at}/mountPath")));
    let is_declared = declared_paths.iter().any(|path| data_dir.starts_with(path));
    let name = if is_declared { IMAGE_VOLUME } else { CONTAINER_LAYER };

    let mut entries = vec![mount_at, volume_at];
    for (container_at, _) in deployment.items_at(&format!("{POD_POINTER}/initContainers")) {
        entries.extend(find_implicit_entry(deployment, &format!("{container_at}/volumeMounts")));
    }
    for at in entries {
        pointer::set(&mut deployment.json, &format!("{at}/name"), name.into());
    }
}

/// Returns the JSON pointer to the entry for the implicit volume in a list of volumes or mounts.
fn find_implicit_entry(deployment: &Object, list_at: &str) -> Option<String> {
    let (at, _) = deployment
        .items_at(list_at)
        .find(|(_, entry)| entry["name"] == IMAGE_VOLUME || entry["name"] == CONTAINER_LAYER)?;
    Some(at)
}

/// Whether this is a Redis of a Compose file that keeps its data in the container itself.
pub fn has_data_in_container(deployment: &Object) -> bool {
    let volumes = list(&deployment.json, &format!("{POD_POINTER}/volumes"));
    deployment.is_of_compose() && volumes.iter().any(|volume| volume["name"] == CONTAINER_LAYER)
}

/// Whether the data directory of a service starts with the owner that it has in the image.
pub fn data_directory_has_image_owner(deployment: &Object) -> bool {
    let init_containers = list(&deployment.json, &format!("{POD_POINTER}/initContainers"));
    deployment.is_of_compose()
        && init_containers.iter().any(|container| container["name"] == OWNER_INIT_CONTAINER)
}

/// Whether a container of a pod or pod template is an init container that was added to prepare a
/// volume. Docker does that work without any tool of the image.
pub fn prepares_volume(pod: &Value, container: &Value) -> bool {
    let is_from_compose = pod["metadata"]["labels"][SERVICE_LABEL].is_string();
    let is_init_container = list(pod, "/spec/initContainers").contains(container);
    let name = text(container, "/name");
    let has_generated_name = name == OWNER_INIT_CONTAINER || name.starts_with("copy-");
    is_from_compose && is_init_container && has_generated_name
}

/// Returns the directory of the image whose owner and mode the init container
/// [`OWNER_INIT_CONTAINER`] copies.
#[cfg(target_os = "linux")]
pub fn directory_of_image(container: &Value) -> Option<&Path> {
    // The command is `sh -c SCRIPT DIRECTORY`.
    container["command"][3].as_str().map(Path::new)
}

/// Whether the owner of a new volume decides if Redis can write to it. That is the case if the
/// service has a `user`, or if it runs as root and `cap_drop` takes away a capability that it
/// needs.
///
/// The start script of the official image runs as root, gives the data directory to the user
/// `redis` (which needs `CHOWN`), and then becomes that user (`SETUID`). `DAC_OVERRIDE` lets root
/// ignore the permissions of files.
fn depends_on_owner(deployment: &Object, redis: &Redis) -> bool {
    let is_granted = |capability: &str| has_capability(deployment, capability);
    let run_as_user = deployment.at(&format!("{POD_POINTER}/securityContext/runAsUser"));
    let user = run_as_user.and_then(Value::as_u64).unwrap_or(0);
    let is_root = user == 0;

    match &redis.data.volume {
        // This claim stands for a folder of the host, which is assumed to belong to the service's
        // `user`. It is only a problem if root switches to `redis` and cannot hand the folder over.
        Volume::Claim { name, .. } if name.starts_with("folder-") => {
            is_root && is_granted("SETUID") && !is_granted("CHOWN")
        }
        Volume::Claim { .. } | Volume::EmptyDir { .. } | Volume::Container if is_root => {
            !is_granted("CHOWN") || !is_granted("DAC_OVERRIDE")
        }
        // The remaining arms are for a service with a `user` other than root.
        Volume::Claim { .. } => true,
        // In the official image, the data directory belongs to the user `redis`.
        Volume::EmptyDir { .. } | Volume::Container => {
            user != REDIS_USER_ID && redis.server.id.image.family() == Some(ImageFamily::Redis)
        }
        _ => false,
    }
}

fn has_capability(deployment: &Object, capability: &str) -> bool {
    let Some(workload) = Workload::of(deployment) else { return false };
    workload.containers().all(|container| container.has_capability(capability))
}

/// Adds an init container that gives a new data volume the owner and mode of the image's directory,
/// as Docker does. Does nothing if the owner does not matter.
pub(super) fn copy_owner_from_image(deployment: &mut Object, redis: &Redis) {
    let data = &redis.data;
    let path = if data.mount_path.is_empty() { &data.dir } else { &data.mount_path };
    let mount = list(&deployment.json, MOUNTS_POINTER)
        .iter()
        .find(|mount| Path::new(text(mount, "/mountPath")) == Path::new(path));
    let Some(mount) = mount else { return };
    if !depends_on_owner(deployment, redis) {
        return;
    }

    let init_container = json!({
        "name": OWNER_INIT_CONTAINER,
        "image": deployment.at(&format!("{}/image", redis.server.id.pointer)),
        "securityContext": { "runAsUser": 0 },
        "command": ["sh", "-c", COPY_OWNER_SCRIPT, path],
        "volumeMounts": [{ "name": mount["name"], "mountPath": "/new" }],
    });
    append(deployment, &format!("{POD_POINTER}/initContainers"), init_container, &data.place);
    // `user` has set an `fsGroup`, which would make the volume writable whatever its owner is.
    pointer::remove(&mut deployment.json, &format!("{POD_POINTER}/securityContext/fsGroup"));
}

/// Handles a Redis that writes into a mounted folder of the project that also has other files, such
/// as `./redis:/data` with a `redis.conf`. That folder has become a ConfigMap, which cannot be
/// written to. This replaces the mount by a claim with copies of the files, and returns the claim,
/// which the caller adds to the set.
pub(super) fn replace_mixed_folder_by_claim(
    set: &mut ManifestSet,
    redis: &Redis,
) -> Option<Object> {
    let data = &redis.data;
    let subfolder = Path::new(&data.dir).strip_prefix(&data.mount_path).ok()?;
    // The init container that copies the files has the claim at `/to`.
    let data_dir_in_claim = format!("/to/{}", subfolder.display());
    let create_data_dir = format!("mkdir -p {}", shlex::try_quote(&data_dir_in_claim).ok()?);
    replace_config_map_by_claim(set, &redis.server, &data.mount, create_data_dir, &data.place)
}

/// Like [`replace_mixed_folder_by_claim`], but for the folder with the config file of a Sentinel,
/// which rewrites that file. Sentinels that share the file are marked as untestable.
pub(super) fn replace_sentinel_folder_by_claim(
    set: &mut ManifestSet,
    sentinel: &Sentinel,
    all_sentinels: &[Sentinel],
) -> Option<Object> {
    let server = &sentinel.server;
    let file = server.config.files.first()?;
    let folder = Path::new(file).parent()?;
    let deployment = set.get(&server.id.workload)?;
    let (mount_at, _) = deployment
        .items_at(MOUNTS_POINTER)
        .find(|(_, mount)| Path::new(text(mount, "/mountPath")) == folder)?;
    let place = deployment.place_of(&mount_at);
    let claim =
        replace_config_map_by_claim(set, server, &mount_at, "chmod -R a+w /to".to_owned(), &place)?;

    let deployment = set.objects.iter_mut().find(|object| object.key() == server.id.workload)?;
    // Record that the container works on a copy of the file.
    service_mut(deployment).mounts.copied_files.insert(file.clone(), place.clone());
    if shares_config_file(sentinel, all_sentinels) {
        let reason = format!(
            "several Sentinels rewrite the bound file {file}, and here each would get a copy; \
             give each a file of its own"
        );
        deployment.set_obstacle(place, reason);
    }
    Some(claim)
}

/// Whether a Sentinel has several containers, or another one is configured by the same file.
fn shares_config_file(sentinel: &Sentinel, all_sentinels: &[Sentinel]) -> bool {
    let file = config_source(sentinel);
    let users_of_file = all_sentinels.iter().filter(|other| config_source(other) == file).count();
    let is_scaled = sentinel.server.replicas.is_some_and(|count| count > 1);
    is_scaled || users_of_file > 1
}

/// Returns the file of the project that has the first `sentinel monitor` line of a Sentinel.
fn config_source(sentinel: &Sentinel) -> Option<&Path> {
    sentinel.monitors.first().map(|monitor| monitor.place.file.as_path())
}

/// Replaces the ConfigMap that is mounted at the JSON pointer `mount_at` by a claim. An init
/// container copies the files from the ConfigMap at `/from` into the claim at `/to`, and then runs
/// `last_command`.
///
/// Returns the claim, or `None` if the mount is not a writable folder of the project.
fn replace_config_map_by_claim(
    set: &mut ManifestSet,
    server: &Server,
    mount_at: &str,
    last_command: String,
    place: &Place,
) -> Option<Object> {
    let volumes_at = format!("{POD_POINTER}/volumes");
    let deployment = set.get(&server.id.workload)?;
    let mount = deployment.at(mount_at).filter(|mount| mount["readOnly"] == false)?;
    let volumes = list(&deployment.json, &volumes_at);
    let volume = volumes.iter().find(|volume| volume["name"] == mount["name"])?;
    let config_map_name = volume["configMap"]["name"].as_str()?;
    let config_map = set.of_kind("ConfigMap").find(|object| object.name() == config_map_name)?;
    let claim_name = format!("folder-{config_map_name}");

    let keys =
        map(&config_map.json, "/data").keys().chain(map(&config_map.json, "/binaryData").keys());
    let mut script: Vec<String> = keys.map(|key| format!("cp /from/{key} /to/{key}")).collect();
    script.push(last_command);
    let init_container = json!({
        "name": "copy-data",
        "image": deployment.at(&format!("{}/image", server.id.pointer)),
        "command": ["sh", "-ec", script.join("\n")],
        "volumeMounts": [
            { "name": mount["name"], "mountPath": "/from" },
            { "name": "data", "mountPath": "/to" },
        ],
    });
    let data_volume =
        json!({ "name": "data", "persistentVolumeClaim": { "claimName": claim_name } });

    let deployment = set.objects.iter_mut().find(|object| object.key() == server.id.workload)?;
    append(deployment, &format!("{POD_POINTER}/initContainers"), init_container, place);
    append(deployment, &volumes_at, data_volume, place);
    pointer::set(&mut deployment.json, &format!("{mount_at}/name"), json!("data"));
    Some(new_claim(&claim_name, place))
}

/// Returns a copy of the set with a claim for each anonymous data volume. `docker compose up`
/// passes such volumes on to the container that it recreates.
pub fn keep_anonymous_volumes(set: &ManifestSet) -> ManifestSet {
    let mut set = set.clone();
    for redis in Roles::of(&set).redis {
        let workload = &redis.server.id.workload;
        let Some(deployment) = set.objects.iter_mut().find(|object| object.key() == *workload)
        else {
            continue;
        };
        if let Some(claim) = replace_anonymous_volume(deployment, &redis) {
            set.objects.push(claim);
            set.finalize();
        }
    }
    set
}

/// Replaces the anonymous volume with the data of Redis by a claim, and returns the claim. Returns
/// `None` if the data is not on an anonymous volume.
fn replace_anonymous_volume(deployment: &mut Object, redis: &Redis) -> Option<Object> {
    if !deployment.is_of_compose() || has_data_in_container(deployment) {
        return None;
    }

    let mount = deployment.at(&redis.data.mount);
    let volume_name = mount.map_or_default(|mount| mount["name"].clone());
    let (volume_at, _) = deployment
        .items_at(&format!("{POD_POINTER}/volumes"))
        .find(|(_, volume)| volume["name"] == volume_name && volume["emptyDir"].is_object())?;

    let claim_name = format!("anonymous-{}-{}", deployment.name(), redis.data.mount_path);
    let claim = new_claim(&claim_name, &deployment.place_of(&volume_at));
    let volume =
        json!({ "name": volume_name, "persistentVolumeClaim": { "claimName": claim.name() } });
    pointer::set(&mut deployment.json, &volume_at, volume);
    Some(claim)
}
