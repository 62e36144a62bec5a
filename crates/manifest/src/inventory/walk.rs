//! Lists the files of a repository that may deploy something. The search for Redis deployments
//! starts from this list.
//!
//! Paths are relative to a [`BaseFolder`], the current folder or a copy of it. `path.under(root)`
//! gives the path for the operating system.

use crate::{
    ManifestError,
    object::{files, files::FolderListing, git},
    redis::redis_content::is_tool_file,
};
use redis_conformance_base::{
    products::mentions_redis,
    root::{BaseFolder, Under as _},
};
use std::{
    cell::RefCell,
    collections::HashSet,
    path::{Path, PathBuf},
};

/// Folders with third-party code, with test input, or with manifests that are no longer deployed.
const EXCLUDED_FOLDERS: [&str; 11] = [
    "node_modules",
    "site-packages",
    "testdata",
    "_archive",
    "_archived",
    ".archive",
    ".archived",
    ".venv",
    ".terraform",
    ".cache",
    ".history",
];

/// Whether a file is below one of the [`EXCLUDED_FOLDERS`].
pub fn is_in_excluded_folder(file: &Path) -> bool {
    file.iter().any(|name| EXCLUDED_FOLDERS.iter().any(|excluded| name == *excluded))
}

/// Returns the Markdown files of a repository, except those that git ignores.
pub fn markdown_files(top: &Path) -> Result<Vec<PathBuf>, ManifestError> {
    let is_repository_root = true;
    let WalkResult { listing: tree, ignored, .. } =
        walk(top, is_repository_root, BaseFolder::CURRENT)?;
    Ok(tree.markdown_files.into_iter().filter(|file| !ignored.contains(file)).collect())
}

/// The result of [`walk`].
pub(super) struct WalkResult {
    pub(super) listing: FolderListing,
    /// The paths that git ignores. Ignored files are still listed in `tree`.
    pub(super) ignored: HashSet<PathBuf>,
    /// The folders that the current user cannot read.
    pub(super) unreadable_folders: Vec<PathBuf>,
}

/// Lists the files below `top`. Folders that git ignores are not entered, and hidden folders only
/// if `top` is the root of a repository.
pub(super) fn walk(
    top: &Path,
    is_repository_root: bool,
    root: &BaseFolder,
) -> Result<WalkResult, ManifestError> {
    let ignored = git::ignored_below(top, root);
    let unreadable = RefCell::new(Vec::new());

    let tree = files::walk_filtered(top, root, |path, is_folder| {
        if !is_folder {
            return is_wanted_file(path, root);
        }
        if is_skipped_folder(path, is_repository_root) || ignored.contains(path) {
            return false;
        }
        let is_readable = path.under(root).read_dir().is_ok();
        if !is_readable {
            unreadable.borrow_mut().push(path.to_owned());
        }
        is_readable
    })?;

    Ok(WalkResult { listing: tree, ignored, unreadable_folders: unreadable.into_inner() })
}

/// Whether to list a manifest file. Files of development tools are left out.
fn is_wanted_file(file: &Path, root: &BaseFolder) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    if is_tool_file(&name) {
        return false;
    }
    // A broken link is skipped, unless its name mentions Redis. Such a link is kept, so that it is
    // reported as an error.
    mentions_redis(&name) || file.under(root).exists()
}

fn is_skipped_folder(folder: &Path, enter_hidden: bool) -> bool {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    if name.starts_with('.') && !enter_hidden {
        return true;
    }
    is_tool_file(&name) || EXCLUDED_FOLDERS.contains(&&*name)
}
