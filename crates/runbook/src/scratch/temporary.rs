//! Gives the blocks of a scenario their own `/tmp`, because many runbooks put a backup there.
//!
//! The private folder starts with copies of the machine's small files. The machine's subfolders
//! show in it, read-only: the repository, this program or the scratch folder may be among them.

use super::copy::{SMALL, copy_file, unless_unreadable};
use redis_conformance_manifest::guard::canonical_path;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::symlink,
    path::{Component, Path, PathBuf},
};

/// The folders of a machine that every program expects to write to.
const SHARED_FOLDERS: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];

/// Whether a canonical path is in a temporary folder of the machine.
pub(super) fn is_shared(path: &Path) -> bool {
    SHARED_FOLDERS.iter().any(|folder| path.starts_with(canonical_path(Path::new(folder))))
}

/// The private counterparts of the machine's temporary folders.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct TemporaryFolders {
    /// The counterpart of `/tmp` is `tmp` in this folder.
    parent: PathBuf,
    /// The machine's folders that have a counterpart.
    pub(super) replaced: Vec<PathBuf>,
    /// Their subfolders. The counterpart of each is an empty mount point.
    pub(super) shown: BTreeSet<PathBuf>,
}

impl TemporaryFolders {
    pub(super) fn create(parent: PathBuf) -> io::Result<Self> {
        let mut folders = Self { parent, replaced: Vec::new(), shown: BTreeSet::new() };
        for folder in SHARED_FOLDERS.map(Path::new) {
            if folder.is_dir() && !folder.is_symlink() {
                folders.add(folder)?;
            }
        }
        Ok(folders)
    }

    fn add(&mut self, folder: &Path) -> io::Result<()> {
        fs::create_dir_all(self.counterpart(folder))?;
        self.replaced.push(folder.to_owned());

        let mut budget = SMALL;
        for entry in unless_unreadable(fs::read_dir(folder))?.into_iter().flatten() {
            let path = entry?.path();
            let counterpart = self.counterpart(&path);
            if let Ok(target) = path.read_link() {
                symlink(target, counterpart)?;
            } else if path.is_file() && budget.take(&path) {
                copy_file(&path, &counterpart)?;
            } else if path.is_dir() && path.to_str().is_some() {
                // The list reaches the launcher as JSON, which holds only UTF-8.
                fs::create_dir(counterpart)?;
                self.shown.insert(path);
            }
        }
        Ok(())
    }

    /// Returns the private counterpart of an absolute path. A final `/.` stays, because it tells
    /// `cp` to copy the content of a folder.
    pub(super) fn counterpart(&self, path: &Path) -> PathBuf {
        let mut counterpart = self.parent.clone().into_os_string();
        counterpart.push(path);
        counterpart.into()
    }

    /// Returns where a process without the mounts finds what a block has at this absolute path.
    pub(super) fn locate(&self, path: &Path) -> PathBuf {
        let mut below = self.replaced.iter().filter_map(|folder| path.strip_prefix(folder).ok());
        let is_private = below.any(|rest| rest.components().next() != Some(Component::ParentDir));
        let is_shown = path.ancestors().any(|folder| self.shown.contains(folder));
        if is_private && !is_shown { self.counterpart(path) } else { path.to_owned() }
    }
}
