//! Creates the mount point of a volume that is mounted inside a read-only volume, where the
//! container cannot create it. The kubelet of the local target does this before it starts a
//! container.

use crate::runtime::Mount;
use redis_conformance_manifest::compose;
use serde_json::Value;
use std::{
    fs, io,
    path::{Component, Path},
};

/// Creates the mount points that Kubernetes or Docker would create. `mounts` must be sorted by
/// depth.
///
/// The kubelet creates folders in volumes such as ConfigMaps. Docker also creates files, and does
/// so in any bind-mounted folder.
pub(in super::super) fn make_mount_points(pod: &Value, mounts: &[Mount]) -> io::Result<()> {
    let is_compose_service = pod["metadata"]["labels"][compose::SERVICE_LABEL].is_string();
    for (index, inner) in mounts.iter().enumerate() {
        let earlier_mounts = &mounts[..index];
        let enclosing =
            earlier_mounts.iter().rfind(|outer| inner.target.starts_with(&outer.target));
        let Some(outer) = enclosing else { continue };

        let is_folder = inner.source.is_dir();
        let platform_creates_it = is_compose_service || (is_folder && holds_api_files(outer));
        if platform_creates_it && outer.read_only && outer.source.is_dir() {
            let relative = inner.target.strip_prefix(&outer.target).map_err(io::Error::other)?;
            create_mount_point(&outer.source, relative, is_folder)?;
        }
    }
    Ok(())
}

/// Whether the mount is a volume such as a ConfigMap, whose files lie behind a `..data` symlink.
fn holds_api_files(mount: &Mount) -> bool {
    mount.source.join("..data").is_symlink()
}

/// Creates a folder or an empty file in a volume, with its parents. Stops at a symlink, because a
/// symlink in a volume may lead anywhere on this machine.
fn create_mount_point(volume: &Path, relative: &Path, is_folder: bool) -> io::Result<()> {
    let mount_point = volume.join(relative);
    let mut path = volume.to_owned();
    for component in relative.components() {
        path.push(component);
        if !matches!(component, Component::Normal(_)) || path.is_symlink() {
            break;
        }

        let created = if is_folder || path != mount_point {
            fs::create_dir(&path)
        } else {
            fs::File::create_new(&path).map(drop)
        };
        if let Err(error) = created
            && error.kind() != io::ErrorKind::AlreadyExists
        {
            return Err(error);
        }
    }
    Ok(())
}
