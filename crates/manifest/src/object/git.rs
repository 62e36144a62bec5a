//! Asks git which files it ignores, and which commit some files come from.
//!
//! Outside a repository, or if git is not installed, nothing is ignored and there is no commit.

use super::{files::is_manifest_name, guard::canonical_path};
use redis_conformance_base::root::{BaseFolder, Under as _};
use std::{
    collections::{BTreeSet, HashSet},
    ffi::OsStr,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// An entry of `git status --porcelain` has two status letters and a space before the path.
const STATUS_PREFIX_LENGTH: usize = 3;

/// The commit that some files come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GitRevision {
    pub commit: String,
    /// Whether a file differs from the commit or is not in it, or a manifest beside the files was
    /// deleted.
    pub has_changes: bool,
}

impl GitRevision {
    /// Returns the revision of `files` in the repository that contains `path`. Files outside that
    /// repository do not count. Returns `None` if it tracks none of the files, or git fails.
    pub fn for_files(path: &Path, files: &BTreeSet<PathBuf>) -> Option<Self> {
        let path = canonical_path(path);
        let repository = repository_root(&path)?;
        let files: BTreeSet<PathBuf> = files
            .iter()
            .map(|file| canonical_path(file))
            .filter(|file| file.starts_with(repository) && file.is_file())
            .collect();
        let query = GitQuery {
            repository,
            config_options: options_to_disable_filters(repository)?,
            folders: files.iter().filter_map(|file| file.parent()).collect(),
        };

        let tracked = query.tracked_files();
        if files.is_disjoint(&tracked) {
            return None;
        }

        let status = query.list(
            "status --porcelain --branch --untracked-files=no --no-renames \
             --ignore-submodules=dirty",
        );
        // The first entry names the branch. Without it git has failed, which must not pass for "no
        // changes".
        let (_branch, changes) = status.split_first()?;

        let commit = head_commit(repository)?;
        let has_changes = !files.is_subset(&tracked)
            || changes.iter().any(|change| affects_files(change, repository, &files));
        Some(Self { commit, has_changes })
    }
}

/// Runs git commands that list paths, limited to some folders of a repository.
struct GitQuery<'a> {
    repository: &'a Path,
    /// The `-c` options for each command.
    config_options: Vec<String>,
    folders: BTreeSet<&'a Path>,
}

impl GitQuery<'_> {
    fn tracked_files(&self) -> BTreeSet<PathBuf> {
        let names = self.list("ls-files --recurse-submodules");
        names.iter().map(|name| self.repository.join(OsStr::from_bytes(name))).collect()
    }

    /// Runs a git subcommand, whose words are separated by spaces, on the folders. Returns the
    /// NUL-separated entries of its output.
    fn list(&self, command: &str) -> Vec<Vec<u8>> {
        let mut arguments: Vec<&OsStr> = self.config_options.iter().map(OsStr::new).collect();
        arguments.extend(["--literal-pathspecs", "--no-optional-locks"].map(OsStr::new));
        arguments.extend(command.split(' ').map(OsStr::new));
        arguments.extend(["-z", "--"].map(OsStr::new));
        arguments.extend(self.folders.iter().map(|folder| folder.as_os_str()));

        let output = run_git(self.repository, &arguments);
        split_at_nul(&output).map(<[u8]>::to_vec).collect()
    }
}

/// Returns the `-c` options that clear each content filter in the repository's config. A filter is
/// a command, which `git status` would run. Returns `None` if a filter has a name that `-c` cannot
/// express.
fn options_to_disable_filters(repository: &Path) -> Option<Vec<String>> {
    let arguments = ["config", "-z", "--name-only", "--get-regexp", r"^filter\."].map(OsStr::new);
    let keys = String::from_utf8(run_git(repository, &arguments)).ok()?;
    if keys.contains('=') {
        return None;
    }
    Some(keys.split_terminator('\0').flat_map(|key| ["-c".to_owned(), format!("{key}=")]).collect())
}

fn head_commit(repository: &Path) -> Option<String> {
    let arguments = ["rev-parse", "--verify", "--quiet", "HEAD"].map(OsStr::new);
    let output = String::from_utf8(run_git(repository, &arguments)).ok()?;
    let commit = output.trim();
    if commit.is_empty() { None } else { Some(commit.to_owned()) }
}

/// Whether an entry of `git status` is about one of the files, or about a deleted manifest.
fn affects_files(entry: &[u8], repository: &Path, files: &BTreeSet<PathBuf>) -> bool {
    let Some((status, name)) = entry.split_at_checked(STATUS_PREFIX_LENGTH) else { return false };
    let changed_path = repository.join(OsStr::from_bytes(name));

    let is_deleted_manifest = status.contains(&b'D') && is_manifest_name(&changed_path);
    is_deleted_manifest || files.iter().any(|file| file.starts_with(&changed_path))
}

/// Returns the files below `top` that git tracks, with those of submodules.
pub fn tracked_files(top: &Path) -> Vec<PathBuf> {
    let output = run_git(top, &["ls-files", "--recurse-submodules", "-z"].map(OsStr::new));
    split_at_nul(&output).map(|path| top.join(OsStr::from_bytes(path))).collect()
}

/// Returns the files and folders below `top` that git ignores; none if `top` itself is ignored.
pub(crate) fn ignored_below(top: &Path, root: &BaseFolder) -> HashSet<PathBuf> {
    let arguments =
        ["ls-files", "--others", "--ignored", "--exclude-standard", "--directory", "-z"];
    let output = run_git(&top.under(root), &arguments.map(OsStr::new));

    let ignored: HashSet<PathBuf> =
        split_at_nul(&output).map(|path| top.join(OsStr::from_bytes(path))).collect();
    if ignored.contains(top) { HashSet::new() } else { ignored }
}

/// Returns those of the files of a repository that git ignores. Returns `None` if git fails.
pub(crate) fn ignored_among(repository: &Path, files: &[&Path]) -> Option<HashSet<PathBuf>> {
    let command = "--literal-pathspecs ls-files --others --ignored --exclude-standard -z --";
    let mut arguments: Vec<&OsStr> = command.split(' ').map(OsStr::new).collect();
    arguments.extend(files.iter().map(|file| file.as_os_str()));

    let output = git_command(repository, &arguments).output().ok()?;
    let names = split_at_nul(&output.stdout).map(|name| repository.join(OsStr::from_bytes(name)));
    output.status.success().then(|| names.collect())
}

pub(crate) fn check_ignore(folder: &Path, path: &Path) -> bool {
    let arguments = [OsStr::new("check-ignore"), OsStr::new("--"), path.as_os_str()];
    !run_git(folder, &arguments).is_empty()
}

pub(crate) fn repository_root(path: &Path) -> Option<&Path> {
    path.ancestors().find(|folder| folder.join(".git").exists())
}

/// Splits the output of a command with `-z` into its entries.
fn split_at_nul(output: &[u8]) -> impl Iterator<Item = &[u8]> {
    output.split(|byte| *byte == 0).filter(|entry| !entry.is_empty())
}

/// Runs git in `folder` and returns its standard output. That is empty outside a repository, or if
/// git cannot be started.
fn run_git(folder: &Path, arguments: &[&OsStr]) -> Vec<u8> {
    if repository_root(&canonical_path(folder)).is_none() {
        return Vec::new();
    }
    git_command(folder, arguments).output().map_or_default(|output| output.stdout)
}

fn git_command(folder: &Path, arguments: &[&OsStr]) -> Command {
    let mut git = Command::new("git");
    // If this program runs inside a git hook, these variables point to another folder.
    for variable in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        git.env_remove(variable);
    }
    // The files may be untrusted, and may include a git config.
    git.args(["-c", "core.fsmonitor=false", "-c", "safe.bareRepository=explicit"]);
    git.args(arguments).current_dir(folder).stdin(Stdio::null());
    git
}
