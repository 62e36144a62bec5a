//! Lists the files of a repository that may deploy something.

use crate::{
    base::{
        products::mentions_redis,
        root::{Root, Under as _},
    },
    manifest::{
        ManifestError,
        object::{files, files::Tree, git},
        redis::concern::is_of_tools,
    },
};
use std::{
    cell::RefCell,
    collections::HashSet,
    path::{Path, PathBuf},
};

/// Folders with other people's code, with input for tests, or with manifests that are no longer
/// deployed.
const FOREIGN: [&str; 11] = [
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

/// Whether a file is in one of those folders.
pub(crate) fn is_foreign(file: &Path) -> bool {
    file.iter().any(|name| FOREIGN.iter().any(|foreign| name == *foreign))
}

/// The Markdown files of a repository, without those that git ignores.
pub(crate) fn markdown_files(top: &Path) -> Result<Vec<PathBuf>, ManifestError> {
    let Walk { tree, ignored, .. } = walk(top, true, Root::CURRENT)?;
    Ok(tree.documents.into_iter().filter(|file| !ignored.contains(file)).collect())
}

pub(super) struct Walk {
    pub(super) tree: Tree,
    /// The files that git ignores.
    pub(super) ignored: HashSet<PathBuf>,
    /// The folders that this user cannot read.
    pub(super) closed: Vec<PathBuf>,
}

/// Ignored folders are not entered; hidden ones only in the root of a repository.
pub(super) fn walk(top: &Path, is_root: bool, root: &Root) -> Result<Walk, ManifestError> {
    let (ignored, closed) = (git::ignored_below(top, root), RefCell::new(Vec::new()));
    let tree = files::walk_into(top, root, |path, is_folder| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if !is_folder {
            // A link to a Redis that is not there is an error.
            return !is_of_tools(&name) && (mentions_redis(&name) || path.under(root).exists());
        }
        let is_closed = || {
            path.under(root)
                .read_dir()
                .inspect_err(|_| closed.borrow_mut().push(path.to_owned()))
                .is_err()
        };
        !(is_of_tools(&name)
            || FOREIGN.contains(&&*name)
            || name.starts_with('.') && !is_root
            || ignored.contains(path)
            || is_closed())
    })?;
    Ok(Walk { tree, ignored, closed: closed.into_inner() })
}
