//! Lists the files of a repository that may deploy something.

use crate::manifest::{
    ManifestError,
    concern::{is_of_tools, mentions_redis},
    files::{self, Tree},
};
use std::{
    collections::HashSet,
    ffi::OsStr,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// Folders with other people's code, with input for tests, or with manifests that are no longer deployed.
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

/// The tree, and those of its files that git ignores. Ignored folders are not entered; hidden ones only in the root of a repository.
pub(super) fn walk(top: &Path, is_root: bool) -> Result<(Tree, HashSet<PathBuf>), ManifestError> {
    let ignored = ignored_by_git(top);
    let tree = files::walk_into(top, |path, is_folder| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if !is_folder {
            // A link to a Redis that is not there is an error.
            return !is_of_tools(&name) && (mentions_redis(&name) || path.exists());
        }
        // Containers write their data as other users.
        let is_closed = || name.contains("data") && path.read_dir().is_err();
        !(is_of_tools(&name) || FOREIGN.contains(&&*name) || name.starts_with('.') && !is_root || ignored.contains(path) || is_closed())
    })?;
    Ok((tree, ignored))
}

/// Nothing outside a repository, without git, or if `top` itself is ignored.
fn ignored_by_git(top: &Path) -> HashSet<PathBuf> {
    let mut git = Command::new("git");
    // A hook sets these for another folder.
    for variable in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        git.env_remove(variable);
    }
    // The files may come from a stranger, with a config of git among them.
    git.args(["-c", "core.fsmonitor=false", "-c", "safe.bareRepository=explicit"]);
    git.args(["ls-files", "--others", "--ignored", "--exclude-standard", "--directory", "-z"]);
    let output = git.current_dir(top).stdin(Stdio::null()).output().map(|output| output.stdout).unwrap_or_default();
    let paths = output.split(|byte| *byte == 0).filter(|path| !path.is_empty());
    let ignored: HashSet<PathBuf> = paths.map(|path| top.join(OsStr::from_bytes(path))).collect();
    if ignored.contains(top) { HashSet::new() } else { ignored }
}
