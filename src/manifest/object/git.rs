//! Asks git which files it ignores, and which commit holds them. Outside a repository, and without
//! git, there are none.

use super::{files::is_manifest_name, guard::real};
use crate::base::root::{Root, Under as _};
use std::{
    collections::{BTreeSet, HashSet},
    ffi::OsStr,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The commit that some files come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Revision {
    pub(crate) commit: String,
    /// A file differs from the commit or is not in it, or a manifest beside them was deleted.
    pub(crate) has_changes: bool,
}

impl Revision {
    /// Of the repository that `path` is in, if it tracks any of the files. Files outside it do not
    /// count.
    pub(crate) fn of(path: &Path, files: &BTreeSet<PathBuf>) -> Option<Self> {
        let path = real(path);
        let top = path.ancestors().find(|above| above.join(".git").exists())?;
        let files: BTreeSet<PathBuf> = files
            .iter()
            .map(|file| real(file))
            .filter(|file| file.starts_with(top) && file.is_file())
            .collect();
        let folders: BTreeSet<&Path> = files.iter().filter_map(|file| file.parent()).collect();
        // `git status` would run the filters that the repository's config names.
        let filters = run(
            top,
            &["config", "-z", "--name-only", "--get-regexp", r"^filter\."].map(OsStr::new),
        );
        let filters = String::from_utf8(filters).ok().filter(|keys| !keys.contains('='))?;
        let cleared: Vec<String> = filters
            .split_terminator('\0')
            .flat_map(|key| ["-c".to_owned(), format!("{key}=")])
            .collect();
        let list = |command: &str| -> Vec<Vec<u8>> {
            let options = cleared
                .iter()
                .map(String::as_str)
                .chain(["--literal-pathspecs", "--no-optional-locks"])
                .chain(command.split(' '))
                .chain(["-z", "--"]);
            let arguments: Vec<&OsStr> = options
                .map(OsStr::new)
                .chain(folders.iter().map(|folder| folder.as_os_str()))
                .collect();
            run(top, &arguments)
                .split(|byte| *byte == 0)
                .filter(|entry| !entry.is_empty())
                .map(<[u8]>::to_vec)
                .collect()
        };
        let tracked: BTreeSet<PathBuf> = list("ls-files --recurse-submodules")
            .iter()
            .map(|name| top.join(OsStr::from_bytes(name)))
            .collect();
        if files.is_disjoint(&tracked) {
            return None;
        }
        // The first entry names the branch. Without it git has failed, which must not pass for "no
        // changes".
        let status = list(
            "status --porcelain --branch --untracked-files=no --no-renames \
             --ignore-submodules=dirty",
        );
        let (_branch, changes) = status.split_first()?;
        let concerns_files = |change: &Vec<u8>| {
            let Some((state, name)) = change.split_at_checked(3) else { return false };
            let changed = top.join(OsStr::from_bytes(name));
            files.iter().any(|file| file.starts_with(&changed))
                || state.contains(&b'D') && is_manifest_name(&changed)
        };
        let commit = String::from_utf8(run(
            top,
            &["rev-parse", "--verify", "--quiet", "HEAD"].map(OsStr::new),
        ))
        .ok()?
        .trim()
        .to_owned();
        (!commit.is_empty()).then(|| Self {
            commit,
            has_changes: !files.is_subset(&tracked) || changes.iter().any(concerns_files),
        })
    }
}

/// The ignored files and folders below `top`; none if `top` itself is ignored.
pub(in crate::manifest) fn ignored_below(top: &Path, root: &Root) -> HashSet<PathBuf> {
    let output = run(
        &top.under(root),
        &["ls-files", "--others", "--ignored", "--exclude-standard", "--directory", "-z"]
            .map(OsStr::new),
    );
    let paths = output.split(|byte| *byte == 0).filter(|path| !path.is_empty());
    let ignored: HashSet<PathBuf> = paths.map(|path| top.join(OsStr::from_bytes(path))).collect();
    if ignored.contains(top) { HashSet::new() } else { ignored }
}

/// Whether git would ignore a file, which need not exist; never if `folder` itself is ignored.
pub(in crate::manifest) fn ignores(folder: &Path, file: &Path) -> bool {
    let is_ignored = |path: &Path| {
        !run(folder, &["check-ignore".as_ref(), "--".as_ref(), path.as_os_str()]).is_empty()
    };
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
    git.current_dir(folder)
        .stdin(Stdio::null())
        .output()
        .map(|output| output.stdout)
        .unwrap_or_default()
}
