//! Asks git which files it ignores. Outside a repository, and without git, there are none.

use super::guard::real;
use std::{
    collections::HashSet,
    ffi::OsStr,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The ignored files and folders below `top`; none if `top` itself is ignored.
pub(in crate::manifest) fn ignored_below(top: &Path) -> HashSet<PathBuf> {
    let output = run(top, &["ls-files", "--others", "--ignored", "--exclude-standard", "--directory", "-z"].map(OsStr::new));
    let paths = output.split(|byte| *byte == 0).filter(|path| !path.is_empty());
    let ignored: HashSet<PathBuf> = paths.map(|path| top.join(OsStr::from_bytes(path))).collect();
    if ignored.contains(top) { HashSet::new() } else { ignored }
}

/// Whether git would ignore a file, which need not exist; never if `folder` itself is ignored.
pub(in crate::manifest) fn ignores(folder: &Path, file: &Path) -> bool {
    let is_ignored = |path: &Path| !run(folder, &["check-ignore".as_ref(), "--".as_ref(), path.as_os_str()]).is_empty();
    is_ignored(file) && !is_ignored(&real(folder))
}

fn run(folder: &Path, arguments: &[&OsStr]) -> Vec<u8> {
    if !real(folder).ancestors().any(|above| above.join(".git").exists()) {
        return Vec::new();
    }
    let mut git = Command::new("git");
    // A hook sets these for another folder.
    for variable in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        git.env_remove(variable);
    }
    // The files may come from a stranger, with a config of git among them.
    git.args(["-c", "core.fsmonitor=false", "-c", "safe.bareRepository=explicit"]).args(arguments);
    git.current_dir(folder).stdin(Stdio::null()).output().map(|output| output.stdout).unwrap_or_default()
}
