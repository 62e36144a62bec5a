//! Copies a repository into a scratch folder, without the bulk of its build outputs and history.
//!
//! A folder with tracked files or with the manifests is always copied. Any other folder, such as
//! `node_modules` or `.git`, is copied whole only if it is small. If it is large, its copy gets the
//! files that fit and the subfolders that have few files, and a stand-in for each other entry.
//!
//! Where the run can mount, the stand-in is a link to the original, which a block can only read.
//! Elsewhere a block could write through such a link, so the entry is left out.

use super::{Scratch, SizeBudget};
use redis_conformance_base::root::OWN_FOLDER;
use redis_conformance_manifest::{normalize_path, tracked_files};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

/// The size up to which a file or an untracked folder is copied.
pub(super) const SMALL: SizeBudget = SizeBudget { files: 2000, bytes: 32 << 20 };

/// The folders that are copied whatever their size.
enum RequiredFolders {
    All,
    Only(BTreeSet<PathBuf>),
}

impl RequiredFolders {
    fn of(root: &Path, manifests: &Path, all_roots: &[PathBuf]) -> Self {
        // `gate` and the target `docker` work in an export, which has no history and only the files
        // that matter.
        let is_export = root.join(".git").is_dir() && !root.join(".git/objects").exists();
        if is_export {
            return Self::All;
        }

        let tracked = tracked_files(root);
        let parents = tracked.iter().filter_map(|file| file.parent());
        // One root may be inside another, and no stand-in may lie on the way to its copy.
        let roots = all_roots.iter().map(PathBuf::as_path);
        let innermost: BTreeSet<&Path> = parents.chain(roots).chain([manifests]).collect();
        Self::Only(innermost.into_iter().flat_map(Path::ancestors).map(Path::to_owned).collect())
    }

    fn contains(&self, folder: &Path) -> bool {
        match self {
            Self::All => true,
            Self::Only(folders) => folders.contains(folder),
        }
    }
}

/// The copying of one repository.
pub(super) struct RepositoryCopy<'a> {
    scratch: &'a Scratch,
    root: &'a Path,
    required: RequiredFolders,
    too_large: Vec<PathBuf>,
}

impl<'a> RepositoryCopy<'a> {
    /// Copies the repository at `root`. Returns the paths that were too large, relative to `root`.
    pub(super) fn make(
        scratch: &'a Scratch,
        root: &'a Path,
        manifests: &Path,
    ) -> io::Result<Vec<PathBuf>> {
        let required = RequiredFolders::of(root, manifests, &scratch.roots);
        let mut copy = Self { scratch, root, required, too_large: Vec::new() };
        let top = scratch.copy_of(root);
        copy.copy_required_folder(root, &top)?;

        // In a linked work tree, `.git` is a file that leads git to the user's own history.
        let git_file = top.join(".git");
        if scratch.mounting.is_none() && git_file.is_file() {
            fs::remove_file(git_file)?;
        }
        Ok(copy.too_large)
    }

    fn copy_required_folder(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        for (from, to) in self.create_and_list(from, to)? {
            if from.is_symlink() {
                self.copy_link_or_its_target(&from, &to)?;
            } else if from.is_dir() && self.required.contains(&from) {
                self.copy_required_folder(&from, &to)?;
            } else {
                self.copy_if_small(&from, &to)?;
            }
        }
        Ok(())
    }

    /// A link that leaves the repository, as from `backups` to another disk, is replaced by a copy
    /// of its target. A block can then write to it.
    fn copy_link_or_its_target(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let leaves_repository = !link_target(from)?.starts_with(self.root);
        if leaves_repository && let Ok(target) = from.canonicalize() {
            return self.copy_if_small(&target, to);
        }
        self.copy_link(from, to)
    }

    fn copy_link(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let target = link_target(from)?;
        if !target.starts_with(self.root) {
            let is_read_only = self.scratch.mounting.is_some();
            return if is_read_only {
                symlink(target, to)
            } else {
                self.leave_too_large(&target, to)
            };
        }

        let written = from.read_link()?;
        let keeps_its_meaning = written.is_relative() && self.scratch.copy_of(from) == to;
        symlink(if keeps_its_meaning { written } else { self.scratch.copy_of(&target) }, to)
    }

    fn copy_if_small(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let mut budget = SMALL;
        if budget.take(from) {
            self.copy_whole(from, to)
        } else if from.is_dir() {
            self.copy_large_folder(from, to, &mut budget)
        } else {
            self.leave_too_large(from, to)
        }
    }

    fn copy_whole(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        if from.is_symlink() {
            return self.copy_link(from, to);
        }
        if !from.is_dir() {
            return copy_file(from, to);
        }
        for (from, to) in self.create_and_list(from, to)? {
            self.copy_whole(&from, &to)?;
        }
        Ok(())
    }

    /// Copies the files that fit into `budget`, those of the folder itself first.
    fn copy_large_folder(
        &mut self,
        from: &Path,
        to: &Path,
        budget: &mut SizeBudget,
    ) -> io::Result<()> {
        let mut subfolders = Vec::new();
        for (from, to) in self.create_and_list(from, to)? {
            if from.is_dir() && !from.is_symlink() {
                subfolders.push((from, to));
            } else if from.is_symlink() || budget.take(&from) {
                self.copy_whole(&from, &to)?;
            } else {
                self.leave_too_large(&from, &to)?;
            }
        }

        // A stand-in costs about as much as a small file, so their number is limited too.
        let mut entries = SMALL;
        for (from, to) in subfolders {
            if entries.take_entries(&from) {
                self.copy_large_folder(&from, &to, budget)?;
            } else {
                self.leave_too_large(&from, &to)?;
            }
        }
        Ok(())
    }

    fn leave_too_large(&mut self, original: &Path, to: &Path) -> io::Result<()> {
        let top = self.scratch.copy_of(self.root);
        self.too_large.extend(to.strip_prefix(top).ok().map(Path::to_owned));
        if self.scratch.mounting.is_some() {
            return symlink(original, to);
        }
        if original.is_dir() { fs::create_dir(to) } else { Ok(()) }
    }

    /// Creates the folder `to`. Returns the source and the destination of each entry to copy.
    fn create_and_list(&self, from: &Path, to: &Path) -> io::Result<Vec<(PathBuf, PathBuf)>> {
        fs::create_dir_all(to)?;
        let mut pairs = Vec::new();
        for entry in unless_unreadable(fs::read_dir(from))?.into_iter().flatten() {
            let entry = entry?;
            let path = entry.path();
            // The scratch folder is in the repository if `TMPDIR` is.
            let is_ours = path.ends_with(OWN_FOLDER) || path == self.scratch.folder;
            if !is_ours && !self.is_other_root(&path) {
                pairs.push((path, to.join(entry.file_name())));
            }
        }
        Ok(pairs)
    }

    /// Whether the folder gets a copy of its own.
    fn is_other_root(&self, folder: &Path) -> bool {
        folder != self.root && self.scratch.roots.iter().any(|root| root == folder)
    }
}

/// Returns the absolute path that is written in a link. It may be another link.
fn link_target(link: &Path) -> io::Result<PathBuf> {
    Ok(normalize_path(&link.with_file_name(link.read_link()?)))
}

/// Copies a regular file with its mode and its age, which a script that deletes old backups reads.
/// Does nothing for a socket, a pipe or a device.
pub(super) fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    let copy = || {
        let metadata = fs::metadata(from)?;
        if metadata.is_file() {
            fs::copy(from, to)?;
            File::open(to)?.set_modified(metadata.modified()?)?;
        }
        Ok(())
    };
    unless_unreadable(copy()).map(drop)
}

/// Returns `None` for a file that has just been deleted or that belongs to another user, as the
/// data of a container may. A block could not read it in the repository either.
pub(super) fn unless_unreadable<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}
