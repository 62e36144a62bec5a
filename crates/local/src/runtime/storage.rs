//! Creates and removes the directories that back volumes on the local target, which runs pods as
//! processes on this machine.
//!
//! They are in the temporary directory of the run, so they outlive pods and are removed when the
//! run ends. The *name* of a volume is its path below `volumes/` in that directory.

use super::super::this_node;
use nix::{
    errno::Errno,
    mount::{MntFlags, MsFlags, mount, umount2},
    sys::statvfs::statvfs,
};
use redis_conformance_target::{TargetError, Volume};
use std::{
    fs::{self, DirBuilder, Permissions},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown},
    path::{Component, Path, PathBuf},
};

/// The mode bits that `fsGroup` adds to a directory: setgid, and full access for owner and group.
const FS_GROUP_DIRECTORY_BITS: u32 = 0o2770;
/// The mode bits that `fsGroup` adds to a file: read and write for owner and group.
const FS_GROUP_FILE_BITS: u32 = 0o660;

/// Returns the directory of a volume. The first call creates it, owned by root and with the
/// permissions `mode`: 0755 for a persistent volume, and 0777 for an `emptyDir`.
///
/// # Errors
/// If the name points outside the volumes' directory, or the directory cannot be created.
pub fn directory(name: &str, mode: u32) -> io::Result<PathBuf> {
    let path = volume_path(name)?;
    if !path.exists() {
        // Missing parents get 0755. The volume's own mode is set afterwards, because the umask
        // would clear some of its bits at creation.
        DirBuilder::new().recursive(true).mode(0o755).create(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(mode))?;
    }
    Ok(path)
}

/// Returns the directory of a tmpfs volume, like an `emptyDir` with `medium: Memory`. The first
/// call creates it.
///
/// `size_limit` is its `sizeLimit` in bytes. Data that a container writes there counts as the
/// container's memory.
///
/// # Errors
/// If the name points outside the volumes' directory, or the mount fails.
pub fn memory(name: &str, mode: u32, size_limit: Option<u64>) -> io::Result<PathBuf> {
    let path = volume_path(name)?;
    if !path.exists() {
        // Create the mount point.
        directory(name, mode)?;

        let size_option = match size_limit {
            Some(size_limit) => format!(",size={size_limit}"),
            None => String::new(),
        };
        let options = format!("mode={mode:o}{size_option}");
        mount(
            Some("tmpfs"),
            &path,
            Some("tmpfs"),
            MsFlags::MS_NOSUID | MsFlags::MS_NODEV,
            Some(options.as_str()),
        )?;
    }
    Ok(path)
}

/// The mount point of a volume that [`memory`] created.
pub(crate) struct MemoryVolume(PathBuf);

impl MemoryVolume {
    /// Returns the tmpfs volume that contains `path`, if there is one.
    pub(crate) fn containing(path: &Path) -> Option<Self> {
        let volumes = this_node::run_directory().join("volumes");
        let mount_point = path
            .ancestors()
            .take_while(|ancestor| ancestor.starts_with(&volumes) && *ancestor != volumes)
            .find(|ancestor| is_mount_point(ancestor))?;
        Some(Self(mount_point.to_owned()))
    }
}

/// Whether `path` is on another device than its parent.
fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    path.parent().is_some_and(|parent| device(parent) != device(path))
}

impl Volume for MemoryVolume {
    fn used(&self) -> Result<u64, TargetError> {
        let usage =
            statvfs(&self.0).map_err(|error| TargetError::broken("measuring a volume", error))?;
        Ok((usage.blocks() - usage.blocks_free()) * usage.fragment_size())
    }

    fn resize(&self, bytes: u64) -> Result<(), TargetError> {
        loop {
            // A tmpfs cannot shrink below its content. The size is also at least 1, because 0 would
            // mean no limit.
            let size = bytes.max(self.used()?).max(1);
            let flags = MsFlags::MS_REMOUNT | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
            let options = format!("size={size}");

            match mount(None::<&str>, &self.0, None::<&str>, flags, Some(options.as_str())) {
                // The content has outgrown `size` since it was measured: try again.
                Err(Errno::EINVAL) if self.used()? > size => {}
                result => {
                    return result.map_err(|error| TargetError::broken("resizing a volume", error));
                }
            }
        }
    }
}

/// Removes a directory that holds volumes, such as all those of a pod. It first unmounts the
/// volumes that [`memory`] created below it, because a mount point cannot be deleted.
pub(crate) fn remove_with_mounts(name: &str) -> io::Result<()> {
    let path = volume_path(name)?;
    // If the directory cannot be listed, for example because it is missing, `remove` decides
    // whether that is an error.
    let Ok(entries) = fs::read_dir(&path) else { return remove(name) };

    for entry in entries {
        let entry = entry?;
        if !entry.file_type()?.is_dir() {
            continue;
        }

        let child_name = format!("{name}/{}", entry.file_name().to_string_lossy());
        let is_mount = entry.metadata()?.dev() != fs::metadata(&path)?.dev();
        if is_mount {
            remove(&child_name)?;
        } else {
            remove_with_mounts(&child_name)?;
        }
    }
    remove(name)
}

/// Removes a volume with everything in it, and unmounts it first if it is a tmpfs. A missing volume
/// is not an error.
///
/// # Errors
/// If the name points outside the volumes' directory, or the volume cannot be removed.
pub fn remove(name: &str) -> io::Result<()> {
    let path = volume_path(name)?;
    match umount2(&path, MntFlags::MNT_DETACH) {
        // The errors mean that the path is not a mount point, or does not exist.
        Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => {}
        Err(error) => return Err(error.into()),
    }

    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Gives a whole tree to a group and lets that group write, as the kubelet does for a pod with
/// `securityContext.fsGroup`.
///
/// # Errors
/// If a file cannot be changed, or the group does not exist here.
pub fn give_to_group(path: &Path, gid: u32) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.is_symlink() {
        return Ok(());
    }

    chown(path, None, Some(gid))?;
    let mode = metadata.permissions().mode();
    let added_bits = if metadata.is_dir() { FS_GROUP_DIRECTORY_BITS } else { FS_GROUP_FILE_BITS };
    fs::set_permissions(path, Permissions::from_mode(mode | added_bits))?;

    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            give_to_group(&entry?.path(), gid)?;
        }
    }
    Ok(())
}

/// Returns the path of a volume. Rejects a name that could point outside the volumes' directory.
fn volume_path(name: &str) -> io::Result<PathBuf> {
    let is_valid = !name.is_empty()
        && Path::new(name).components().all(|component| matches!(component, Component::Normal(_)));
    if !is_valid {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{name:?} is no name of a volume"),
        ));
    }
    Ok(this_node::run_directory().join("volumes").join(name))
}
