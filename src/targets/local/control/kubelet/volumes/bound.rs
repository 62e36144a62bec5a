//! Gives Compose services one writable copy of each bound file or folder. It outlives their
//! containers, as the original does.

use super::super::super::{
    super::runtime::{Mount, storage},
    json::{key_of, list, text},
    store::Store,
};
use crate::manifest::compose::BOUND_PATH;
use serde_json::{Map, Value};
use std::{
    fs::{self, Permissions},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown},
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

/// No container may start on a copy that is still being filled.
static FILLING: Mutex<()> = Mutex::new(());

/// Puts the copies in place of the ConfigMaps that a main container mounts.
pub(in super::super) fn mount_copies(
    store: &Store,
    cluster: &str,
    pod: &Value,
    container: &Value,
    owner: (u32, u32),
    mounts: &mut [Mount],
) -> io::Result<()> {
    if list(pod, "/spec/initContainers").contains(container) {
        return Ok(());
    }

    let namespace = text(pod, "/metadata/namespace");
    for entry in list(container, "/volumeMounts") {
        let Some(volume) =
            list(pod, "/spec/volumes").iter().find(|volume| volume["name"] == entry["name"])
        else {
            continue;
        };
        let Some(object) =
            store.get(&key_of("ConfigMap", namespace, text(volume, "/configMap/name")))
        else {
            continue;
        };
        let Some((path, files)) =
            object["metadata"]["annotations"][BOUND_PATH].as_str().zip(object["data"].as_object())
        else {
            continue;
        };
        let Some(mount) =
            mounts.iter_mut().find(|mount| mount.target == Path::new(text(entry, "/mountPath")))
        else {
            continue;
        };
        let single = entry["subPath"].as_str();
        if files.keys().any(|name| name.contains('/') || name == "..")
            || single.is_some_and(|name| !files.contains_key(name))
        {
            continue;
        }

        // An edit gives a new copy. The folder of a single file is never mounted, so no container
        // can put a link in the file's place.
        let mut hasher = DefaultHasher::new();
        (namespace, path, single, object["data"].to_string()).hash(&mut hasher);
        let mode = volume["configMap"]["defaultMode"]
            .as_u64()
            .and_then(|mode| u32::try_from(mode).ok())
            .unwrap_or(0o644);
        let folder = copy(cluster, hasher.finish(), files, mode)?;

        mount.read_only = entry["readOnly"] == true;
        if !mount.read_only {
            give(&folder, files, owner)?;
        }
        mount.source = single.map_or_else(|| folder.clone(), |name| folder.join(name));
    }
    Ok(())
}

/// The folder with these files. Only the first call fills it.
fn copy(cluster: &str, id: u64, files: &Map<String, Value>, mode: u32) -> io::Result<PathBuf> {
    let _filling = FILLING.lock().unwrap_or_else(PoisonError::into_inner);
    let folder = storage::directory(&format!("{cluster}/bound"), 0o755)?.join(format!("{id:x}"));
    if folder.exists() {
        return Ok(folder);
    }

    fs::create_dir(&folder)?;
    fs::set_permissions(&folder, Permissions::from_mode(0o755))?;
    for (name, content) in files {
        let file = folder.join(name);
        fs::write(&file, content.as_str().unwrap_or_default())?;
        fs::set_permissions(&file, Permissions::from_mode(mode & 0o777))?;
    }
    Ok(folder)
}

/// A path of the host is taken to belong to the first user other than root that may write to it. It
/// follows no link.
fn give(folder: &Path, files: &Map<String, Value>, (user, group): (u32, u32)) -> io::Result<()> {
    if user == 0 || fs::metadata(folder)?.uid() != 0 {
        return Ok(());
    }
    for file in
        files.keys().map(|name| folder.join(name)).filter(|file| file.symlink_metadata().is_ok())
    {
        lchown(file, Some(user), Some(group))?;
    }
    lchown(folder, Some(user), Some(group))
}
