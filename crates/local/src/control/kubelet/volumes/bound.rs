//! Emulates the bind mounts of Compose services, for the kubelet of the local target.
//!
//! A Compose file is translated to Kubernetes objects, so a bind-mounted file or folder arrives
//! here as a ConfigMap with an annotation that holds its path on the host. The services get one
//! writable copy of it, which outlives their containers as the original would.

use super::{
    super::super::{
        super::runtime::{Mount, storage},
        json::{key_of, list, text},
        store::ClusterStore,
    },
    content::{DEFAULT_FILE_MODE, file_for_each_key, mode_or},
};
use redis_conformance_manifest::compose::BOUND_PATH_ANNOTATION;
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown},
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

/// The content of each file of a bind mount, by its name.
type BoundFiles = BTreeMap<String, Vec<u8>>;

/// Held while a copy is filled, so that no container starts on an incomplete copy.
static FILL_LOCK: Mutex<()> = Mutex::new(());

/// Redirects the bind mounts of a main container from their ConfigMaps to the copies. `owner` is
/// the UID and GID of the container's process.
pub(in super::super) fn mount_copies(
    store: &ClusterStore,
    cluster_name: &str,
    pod: &Value,
    container: &Value,
    owner: (u32, u32),
    mounts: &mut [Mount],
) -> io::Result<()> {
    if list(pod, "/spec/initContainers").contains(container) {
        return Ok(());
    }

    for volume_mount in list(container, "/volumeMounts") {
        let target = Path::new(text(volume_mount, "/mountPath"));
        if let Some(mount) = mounts.iter_mut().find(|mount| mount.target == target) {
            redirect_to_copy(store, cluster_name, pod, volume_mount, owner, mount)?;
        }
    }
    Ok(())
}

/// Points `mount` at the copy if `volume_mount` stands for a bind mount. Otherwise does nothing.
fn redirect_to_copy(
    store: &ClusterStore,
    cluster_name: &str,
    pod: &Value,
    volume_mount: &Value,
    owner: (u32, u32),
    mount: &mut Mount,
) -> io::Result<()> {
    let namespace = text(pod, "/metadata/namespace");
    let volumes = list(pod, "/spec/volumes");
    let Some(volume) = volumes.iter().find(|volume| volume["name"] == volume_mount["name"]) else {
        return Ok(());
    };
    let key = key_of("ConfigMap", namespace, text(volume, "/configMap/name"));
    let Some(config_map) = store.get(&key) else { return Ok(()) };
    let Some(host_path) = config_map["metadata"]["annotations"][BOUND_PATH_ANNOTATION].as_str()
    else {
        return Ok(());
    };
    let files = file_for_each_key(&config_map, /* is_secret */ false, DEFAULT_FILE_MODE);
    let files: BoundFiles = files.into_iter().map(|file| (file.path, file.bytes)).collect();

    // A bind mount of one file has a `subPath`.
    let single_file = volume_mount["subPath"].as_str();
    let has_unsafe_name = files.keys().any(|name| name.contains('/') || name == "..");
    let is_file_missing = single_file.is_some_and(|name| !files.contains_key(name));
    if has_unsafe_name || is_file_missing {
        return Ok(());
    }

    // The content is part of the ID, so an edit gives a new copy. A single file gets a folder of
    // its own that is never mounted, so no container can replace the file with a symlink.
    let mut hasher = DefaultHasher::new();
    (namespace, host_path, single_file, &files).hash(&mut hasher);
    let folder = ensure_copy(cluster_name, hasher.finish(), &files, &volume["configMap"])?;

    mount.read_only = volume_mount["readOnly"] == true;
    if !mount.read_only {
        assign_owner(&folder, &files, owner)?;
    }
    mount.source = match single_file {
        Some(name) => folder.join(name),
        None => folder,
    };
    Ok(())
}

/// Returns the folder of the copy with this ID. Only the first call creates and fills it.
/// `source` is the `configMap` field of the volume.
fn ensure_copy(
    cluster_name: &str,
    id: u64,
    files: &BoundFiles,
    source: &Value,
) -> io::Result<PathBuf> {
    let _filling = FILL_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    let folder =
        storage::directory(&format!("{cluster_name}/bound"), 0o755)?.join(format!("{id:x}"));
    if folder.exists() {
        return Ok(folder);
    }

    fs::create_dir(&folder)?;
    fs::set_permissions(&folder, Permissions::from_mode(0o755))?;
    for (name, content) in files {
        let file = folder.join(name);
        fs::write(&file, content)?;
        fs::set_permissions(&file, Permissions::from_mode(file_mode(source, name) & 0o777))?;
    }
    Ok(folder)
}

/// Returns the mode that a volume's `configMap` field gives to the file with this key.
fn file_mode(source: &Value, key: &str) -> u32 {
    let default_mode = mode_or(source, "/defaultMode", DEFAULT_FILE_MODE);
    let item = list(source, "/items").iter().find(|item| item["key"] == key);
    item.map_or(default_mode, |item| mode_or(item, "/mode", default_mode))
}

/// Gives a copy to the first non-root user that mounts it writable, on the assumption that this
/// user owns the path on the host. Symlinks are not followed.
fn assign_owner(folder: &Path, files: &BoundFiles, (uid, gid): (u32, u32)) -> io::Result<()> {
    if uid == 0 || fs::metadata(folder)?.uid() != 0 {
        return Ok(());
    }

    for name in files.keys() {
        let file = folder.join(name);
        if file.symlink_metadata().is_ok() {
            lchown(file, Some(uid), Some(gid))?;
        }
    }
    lchown(folder, Some(uid), Some(gid))
}
