//! Makes the mount point of a volume that lies inside a read-only one, where the container cannot
//! make it.

use crate::{manifest::compose, targets::local::runtime::Mount};
use serde_json::Value;
use std::{
    fs, io,
    path::{Component, Path},
};

/// The kubelet makes folders in volumes such as ConfigMaps. Docker makes files too, in any bound
/// folder. `mounts` are sorted by depth.
pub(in super::super) fn make_mount_points(pod: &Value, mounts: &[Mount]) -> io::Result<()> {
    let is_of_compose = pod["metadata"]["labels"][compose::SERVICE].is_string();
    for (index, inner) in mounts.iter().enumerate() {
        let Some(outer) =
            mounts[..index].iter().rfind(|outer| inner.target.starts_with(&outer.target))
        else {
            continue;
        };
        let is_folder = inner.source.is_dir();
        let is_made = is_of_compose || is_folder && outer.source.join("..data").is_symlink();
        if is_made && outer.read_only && outer.source.is_dir() {
            make_below(
                &outer.source,
                inner.target.strip_prefix(&outer.target).map_err(io::Error::other)?,
                is_folder,
            )?;
        }
    }
    Ok(())
}

/// It follows no link, because one in a volume may lead anywhere on this machine.
fn make_below(volume: &Path, relative: &Path, is_folder: bool) -> io::Result<()> {
    let mount_point = volume.join(relative);
    let mut path = volume.to_owned();
    for component in relative.components() {
        path.push(component);
        if !matches!(component, Component::Normal(_)) || path.is_symlink() {
            break;
        }
        let made = if is_folder || path != mount_point {
            fs::create_dir(&path)
        } else {
            fs::File::create_new(&path).map(drop)
        };
        if let Err(error) = made
            && error.kind() != io::ErrorKind::AlreadyExists
        {
            return Err(error);
        }
    }
    Ok(())
}
