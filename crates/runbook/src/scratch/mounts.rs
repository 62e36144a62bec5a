//! Makes the mounts under which a block runs: all but its scratch folder is read-only.

use super::temporary::TemporaryFolders;
use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};
pub(super) use system::enter_namespace;
use system::{bind, make_read_only_except};

/// The mounts of one program.
#[derive(Serialize, Deserialize)]
pub(super) struct MountPlan {
    /// The folder that stays writable.
    pub(super) scratch: PathBuf,
    pub(super) temporary_folders: TemporaryFolders,
    pub(super) protections: Protections,
}

/// What a program is kept away from, besides the files outside the scratch folder.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Protections {
    /// The machine's own tools, such as `/usr/bin/kubectl`. This program takes their place.
    pub(crate) replaced_tools: BTreeSet<PathBuf>,
    /// The folders that are read-only although they are in the scratch folder.
    pub(crate) read_only_folders: Vec<PathBuf>,
}

impl MountPlan {
    /// Makes the mounts. This process must have entered a mount namespace of its own.
    pub(super) fn carry_out(&self, tool_executable: &Path) -> anyhow::Result<()> {
        let Self { scratch, temporary_folders, protections } = self;

        for tool in &protections.replaced_tools {
            bind(tool_executable, tool)?;
        }

        // Only a whole mount is read-only or writable, so these folders each get their own.
        bind(scratch, scratch)?;
        for folder in protections.read_only_folders.iter().filter(|folder| folder.is_dir()) {
            bind(folder, folder)?;
        }
        make_read_only_except(scratch).context("cannot make this machine read-only")?;

        for folder in &temporary_folders.shown {
            let result = bind(folder, &temporary_folders.counterpart(folder));
            // Other programs remove their temporary folders at any time.
            if folder.is_dir() {
                result?;
            }
        }
        for folder in &temporary_folders.replaced {
            bind(&temporary_folders.counterpart(folder), folder)?;
        }
        Ok(())
    }
}

#[cfg(target_os = "linux")]
mod system {
    use anyhow::Context as _;
    use nix::{
        errno::Errno,
        mount::{MsFlags, mount},
        sched::{CloneFlags, unshare},
        unistd::{getegid, geteuid},
    };
    use std::{
        collections::BTreeMap,
        ffi::OsString,
        fs,
        os::unix::ffi::OsStringExt as _,
        path::{Path, PathBuf},
    };

    /// `mount` is generic over its optional arguments, so a plain `None` would have no type.
    const NONE: Option<&str> = None;
    /// In a user namespace, a remount must keep these options.
    const LOCKED_OPTIONS: [(&[u8], MsFlags); 3] = [
        (b"nosuid", MsFlags::MS_NOSUID),
        (b"nodev", MsFlags::MS_NODEV),
        (b"noexec", MsFlags::MS_NOEXEC),
    ];

    /// Gives this process mounts of its own. An ordinary user keeps its id, in a user namespace.
    pub(in crate::scratch) fn enter_namespace() -> anyhow::Result<()> {
        if unshare(CloneFlags::CLONE_NEWNS).is_err() {
            let (user, group) = (geteuid(), getegid());
            unshare(CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWNS)?;
            fs::write("/proc/self/setgroups", "deny")?;
            fs::write("/proc/self/uid_map", format!("{user} {user} 1"))?;
            fs::write("/proc/self/gid_map", format!("{group} {group} 1"))?;
        }
        // Otherwise our mounts could reach the rest of the machine, and its new ones the block.
        Ok(mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?)
    }

    pub(super) fn bind(source: &Path, target: &Path) -> anyhow::Result<()> {
        mount(Some(source), target, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)
            .with_context(|| format!("cannot mount {}", target.display()))
    }

    pub(super) fn make_read_only_except(writable: &Path) -> anyhow::Result<()> {
        let mut mounts = locked_options_by_mount_point(&fs::read("/proc/self/mountinfo")?);
        mounts.remove(writable);

        let read_only = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
        for (point, options) in mounts {
            match mount(NONE, &point, NONE, read_only | options, NONE) {
                // Another mount covers this one, so no path of the block leads to it.
                Err(Errno::EINVAL) if point != Path::new("/") => {}
                // It is gone, or closed to this user.
                Err(_) if !point.exists() => {}
                result => result.with_context(|| point.display().to_string())?,
            }
        }
        Ok(())
    }

    /// Parses `/proc/self/mountinfo`. Of several mounts at one point, the last is on top.
    fn locked_options_by_mount_point(mountinfo: &[u8]) -> BTreeMap<PathBuf, MsFlags> {
        let mut mounts = BTreeMap::new();
        for line in mountinfo.split(|byte| *byte == b'\n') {
            let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
            let [_id, _parent, _device, _root, point, options, ..] = fields[..] else { continue };

            let options: Vec<&[u8]> = options.split(|byte| *byte == b',').collect();
            let locked = LOCKED_OPTIONS.iter().filter(|(name, _)| options.contains(name));
            mounts.insert(unescape(point), locked.map(|(_, flag)| *flag).collect());
        }
        mounts
    }

    /// The kernel writes a space, a tab, a line break or a backslash as three octal digits.
    fn unescape(mut field: &[u8]) -> PathBuf {
        let mut path = Vec::new();
        loop {
            let (byte, rest) = match field {
                [b'\\', high, middle, low, rest @ ..] => {
                    (((high & 3) << 6) | ((middle & 7) << 3) | (low & 7), rest)
                }
                [byte, rest @ ..] => (*byte, rest),
                [] => return OsString::from_vec(path).into(),
            };
            path.push(byte);
            field = rest;
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::path::Path;

    pub(in crate::scratch) fn enter_namespace() -> anyhow::Result<()> {
        anyhow::bail!("only Linux has mount namespaces")
    }

    pub(super) fn bind(_source: &Path, _target: &Path) -> anyhow::Result<()> {
        enter_namespace()
    }

    pub(super) fn make_read_only_except(_writable: &Path) -> anyhow::Result<()> {
        enter_namespace()
    }
}
