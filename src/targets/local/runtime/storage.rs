//! Directories of volumes, on the disk of the run directory; they outlive pods and go with the run.

use super::super::this_node;
use crate::targets::{TargetError, Volume};
use nix::{
    errno::Errno,
    mount::{MntFlags, MsFlags, mount, umount2},
    sys::statvfs::statvfs,
};
use std::{
    fs::{self, DirBuilder, Permissions},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown},
    path::{Component, Path, PathBuf},
};

/// The directory of a volume, made at the first call, owned by root: 0755 is what a provisioner
/// makes, 0777 an `emptyDir`.
///
/// # Errors
/// When the name would lead elsewhere, or the disk refuses.
pub fn directory(name: &str, mode: u32) -> io::Result<PathBuf> {
    let path = place(name)?;
    if !path.exists() {
        DirBuilder::new().recursive(true).mode(0o755).create(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(mode))?;
    }
    Ok(path)
}

/// A volume in memory, as `emptyDir` with `medium: Memory`, made at the first call; `bytes` is its
/// `sizeLimit`. What a container writes there counts as its memory.
///
/// # Errors
/// When the name would lead elsewhere, or the kernel refuses.
pub fn memory(name: &str, mode: u32, bytes: Option<u64>) -> io::Result<PathBuf> {
    let path = place(name)?;
    if !path.exists() {
        directory(name, mode)?;
        let size = bytes.map_or_else(String::new, |bytes| format!(",size={bytes}"));
        let options = format!("mode={mode:o}{size}");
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

/// A volume that [`memory`] made.
pub(in crate::targets::local) struct InMemory(PathBuf);

impl InMemory {
    /// The one that holds this path, if any does.
    pub(in crate::targets::local) fn around(path: &Path) -> Option<Self> {
        let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
        let volumes = this_node::run_directory().join("volumes");
        let mut above =
            path.ancestors().take_while(|above| above.starts_with(&volumes) && *above != volumes);
        above
            .find(|above| above.parent().is_some_and(|parent| device(parent) != device(above)))
            .map(|top| Self(top.to_owned()))
    }
}

impl Volume for InMemory {
    fn used(&self) -> Result<u64, TargetError> {
        let usage =
            statvfs(&self.0).map_err(|error| TargetError::broken("measuring a volume", error))?;
        Ok((usage.blocks() - usage.blocks_free()) * usage.fragment_size())
    }

    fn resize(&self, bytes: u64) -> Result<(), TargetError> {
        loop {
            // A size of 0 means no limit.
            let size = bytes.max(self.used()?).max(1);
            let flags = MsFlags::MS_REMOUNT | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
            match mount(
                None::<&str>,
                &self.0,
                None::<&str>,
                flags,
                Some(format!("size={size}").as_str()),
            ) {
                Err(Errno::EINVAL) if self.used()? > size => {}
                resized => {
                    return resized
                        .map_err(|error| TargetError::broken("resizing a volume", error));
                }
            }
        }
    }
}

/// Removes a directory below which [`memory`] has made volumes.
pub(in crate::targets::local) fn remove_with_mounts(name: &str) -> io::Result<()> {
    let path = place(name)?;
    for entry in fs::read_dir(&path).into_iter().flatten() {
        let entry = entry?;
        let below = format!("{name}/{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            let is_mount = entry.metadata()?.dev() != fs::metadata(&path)?.dev();
            if is_mount { remove(&below) } else { remove_with_mounts(&below) }?;
        }
    }
    remove(name)
}

/// Removes a volume with everything in it; one that is not there is no error.
///
/// # Errors
/// When the name would lead elsewhere, or the disk refuses.
pub fn remove(name: &str) -> io::Result<()> {
    let path = place(name)?;
    match umount2(&path, MntFlags::MNT_DETACH) {
        // It is no mount, or not there.
        Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => {}
        Err(error) => return Err(error.into()),
    }
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Gives a whole tree to a group and lets that group write, as `fsGroup` asks.
///
/// # Errors
/// When the disk refuses, or the group does not exist here.
pub fn give_to_group(path: &Path, gid: u32) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.is_symlink() {
        return Ok(());
    }
    chown(path, None, Some(gid))?;
    let mode = metadata.permissions().mode();
    let wider = if metadata.is_dir() { mode | 0o2770 } else { mode | 0o660 };
    fs::set_permissions(path, Permissions::from_mode(wider))?;
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            give_to_group(&entry?.path(), gid)?;
        }
    }
    Ok(())
}

fn place(name: &str) -> io::Result<PathBuf> {
    let plain = !name.is_empty()
        && Path::new(name).components().all(|component| matches!(component, Component::Normal(_)));
    if !plain {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{name:?} is no name of a volume"),
        ));
    }
    Ok(this_node::run_directory().join("volumes").join(name))
}
