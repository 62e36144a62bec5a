//! Reads the versions of a repository with `git`. A version is a commit or a tree, named by its id.
//!
//! No file, index or branch of the repository is changed.

use redis_conformance_manifest::normalize_path;
use std::{
    ffi::OsStr,
    fmt, fs, io,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    process::{Command, Output},
};

/// The environment variable from which git takes the path of its index.
const INDEX_VARIABLE: &str = "GIT_INDEX_FILE";
/// The file mode that git lists for a submodule.
const SUBMODULE_MODE: &str = "160000";
/// The file mode that git lists for a symbolic link.
const LINK_MODE: &str = "120000";
/// The index of the subcommand, such as `diff`, among the arguments of a git command.
/// [`Repository::git`] puts the four arguments `-C FOLDER -c OPTION` before it.
const SUBCOMMAND_POSITION: usize = 4;

/// Why a version could not be read from git.
#[derive(Debug, thiserror::Error)]
pub enum VersionError {
    /// The program `git` cannot be started.
    #[error("git cannot be started; install it")]
    NoGit(#[source] io::Error),
    /// The folder is in no repository, or not in one that this user may read.
    #[error("the current folder is in no git repository that can be read: {0}")]
    NoRepository(String),
    /// The repository has no commit of this name.
    #[error(
        "this repository has no commit {0}\nIf it is a shallow clone, get the history first: `git \
         fetch --unshallow origin BRANCH`. In GitHub Actions, give `actions/checkout` the option \
         `fetch-depth: 0`."
    )]
    Unknown(String),
    /// A git command failed for another reason.
    #[error("git {doing} failed: {words}")]
    Refused {
        /// The subcommand.
        doing: String,
        /// Git's error message.
        words: String,
    },
    /// A version cannot be written to a folder of its own.
    #[error("the files of a version cannot be written")]
    Unwritable(#[from] io::Error),
}

/// A git repository, and the folder in it from which it was opened.
#[derive(Clone, Debug)]
pub struct Repository {
    /// The top folder of the working tree.
    pub(crate) top: PathBuf,
    /// The folder from which the repository was opened, relative to its top.
    pub below: PathBuf,
    /// Whether this is a submodule of the repository that was opened. In a git hook, `GIT_DIR` and
    /// similar variables describe the outer repository, so commands for a submodule must not
    /// inherit them.
    is_submodule: bool,
}

impl Repository {
    /// Opens the repository that contains `folder`.
    ///
    /// # Errors
    /// The folder is in no repository, or git cannot be started.
    pub fn of(folder: &Path) -> Result<Self, VersionError> {
        let mut command = Command::new("git");
        command.arg("-C").arg(folder).args(["rev-parse", "--show-toplevel", "--show-prefix"]);
        let output = command.output().map_err(VersionError::NoGit)?;
        if !output.status.success() {
            return Err(VersionError::NoRepository(error_message(&output)));
        }

        let mut lines = output.stdout.split(|byte| *byte == b'\n').map(to_path);
        Ok(Self {
            top: lines.next().unwrap_or_default(),
            below: lines.next().unwrap_or_default(),
            is_submodule: false,
        })
    }

    /// Builds a git command that prints file names unquoted and never prompts for input.
    fn git(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("git");
        command
            .arg("-C")
            .arg(&self.top)
            .args(["-c", "core.quotePath=false"])
            .args(arguments)
            .env("GIT_TERMINAL_PROMPT", "0");
        if self.is_submodule {
            for name in ["GIT_DIR", "GIT_WORK_TREE", INDEX_VARIABLE] {
                command.env_remove(name);
            }
        }
        command
    }

    /// Runs git and returns its standard output.
    fn run_git(&self, arguments: &[&str]) -> Result<Vec<u8>, VersionError> {
        run(&mut self.git(arguments))
    }

    /// Returns the id of the commit that `name` refers to.
    ///
    /// # Errors
    /// The repository has no such commit.
    pub fn commit(&self, name: &str) -> Result<String, VersionError> {
        let revision = format!("{name}^{{commit}}");
        let id = self
            .run_git(&["rev-parse", "--verify", "--quiet", "--end-of-options", &revision])
            .map_err(|_| VersionError::Unknown(name.to_owned()))?;
        Ok(trimmed_text(&id))
    }

    /// Returns the merge base of two commits, or `None` if it is unknown, as in a shallow clone.
    #[must_use]
    pub fn fork(&self, one: &str, other: &str) -> Option<String> {
        let output = self.run_git(&["merge-base", one, other]).ok()?;
        let merge_base = trimmed_text(&output);
        if merge_base.is_empty() { None } else { Some(merge_base) }
    }

    /// Returns the id of the tree that `git commit` would commit.
    ///
    /// # Errors
    /// The index has an unresolved conflict.
    pub fn staged(&self) -> Result<String, VersionError> {
        self.run_git(&["write-tree"]).map(|id| trimmed_text(&id))
    }

    /// Returns the tracked files that have uncommitted changes. A moved file is listed under both
    /// names.
    pub(crate) fn uncommitted(&self) -> Result<Vec<PathBuf>, VersionError> {
        let output = self.run_git(&["diff", "--name-only", "--no-renames", "-z", "HEAD", "--"])?;
        Ok(split_at_nul(&output).map(to_path).collect())
    }

    /// Returns the files that git neither tracks nor ignores.
    pub(crate) fn untracked(&self) -> Result<Vec<PathBuf>, VersionError> {
        let output = self.run_git(&["ls-files", "--others", "--exclude-standard", "-z"])?;
        Ok(split_at_nul(&output).map(to_path).collect())
    }

    /// Returns the topmost folders that have no tracked file and are not ignored.
    pub(crate) fn untracked_folders(&self) -> Result<Vec<PathBuf>, VersionError> {
        let output =
            self.run_git(&["ls-files", "--others", "--exclude-standard", "--directory", "-z"])?;
        Ok(split_at_nul(&output).filter(|entry| entry.ends_with(b"/")).map(to_path).collect())
    }

    /// Returns the files that differ between two versions. A moved file is listed under both names.
    ///
    /// # Errors
    /// Git fails.
    pub fn changed(&self, from: &str, to: &str) -> Result<Vec<PathBuf>, VersionError> {
        let output = self.run_git(&["diff", "--name-only", "--no-renames", "-z", from, to])?;
        Ok(split_at_nul(&output).map(to_path).collect())
    }

    /// Returns the tracked files of this name, in any folder.
    pub(crate) fn files_named(&self, name: &str) -> Result<Vec<PathBuf>, VersionError> {
        let output = self.run_git(&["ls-files", "-z", "--", &format!(":(glob)**/{name}")])?;
        Ok(split_at_nul(&output).map(to_path).collect())
    }

    /// Whether the repository has no commit yet.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.commit("HEAD").is_err()
    }

    /// Returns the id of the empty tree, a version without any file.
    ///
    /// # Errors
    /// Git fails.
    pub fn nothing(&self) -> Result<String, VersionError> {
        self.run_git(&["hash-object", "-t", "tree", "/dev/null"]).map(|id| trimmed_text(&id))
    }

    /// Writes the files of a version into an empty folder. Returns the submodules and links that
    /// had to be left out.
    ///
    /// # Errors
    /// Git fails, or the files cannot be written.
    pub fn write(&self, version: &str, folder: &Path) -> Result<Vec<LeftOut>, VersionError> {
        fs::create_dir_all(folder)?;

        // Git writes files from an index. A temporary one is used, so that what the user has
        // staged stays as it is.
        let index_folder = tempfile::Builder::new().prefix("redis-conformance-index").tempdir()?;
        let index = index_folder.path().join("index");
        self.check_out(version, folder, &index)?;

        let entries = run(self.git(&["ls-files", "--stage", "-z"]).env(INDEX_VARIABLE, &index))?;
        let mut left_out = Vec::new();
        for entry in split_at_nul(&entries) {
            // Each entry has the form `MODE ID STAGE<tab>PATH`.
            let mut parts = entry.splitn(2, |byte| *byte == b'\t');
            let attributes = trimmed_text(parts.next().unwrap_or_default());
            let path = to_path(parts.next().unwrap_or_default());
            let copy = folder.join(&path);

            match attributes.split_once(' ') {
                Some((SUBMODULE_MODE, id_and_stage)) => {
                    let id = id_and_stage.split(' ').next().unwrap_or_default();
                    left_out.extend(self.write_submodule(path, id, &copy)?);
                }
                // Such a link would show files of this machine, which are no part of the version.
                Some((LINK_MODE, _)) if is_link_to_outside(&copy, folder)? => {
                    fs::remove_file(&copy)?;
                    left_out.push(LeftOut {
                        path,
                        is_submodule: false,
                        reason: "is a link that leads out of the repository, and was not followed",
                    });
                }
                _ => {}
            }
        }
        Ok(left_out)
    }

    /// Reads a version into the file `index`, and writes its files from there into `folder`.
    fn check_out(&self, version: &str, folder: &Path, index: &Path) -> Result<(), VersionError> {
        run(self.git(&["read-tree", "--end-of-options", version]).env(INDEX_VARIABLE, index))?;

        let mut prefix = folder.as_os_str().to_owned();
        prefix.push("/");
        let mut checkout = self.git(&["checkout-index", "--all", "--force"]);
        checkout.arg("--prefix").arg(&prefix).env(INDEX_VARIABLE, index);
        run(&mut checkout)?;
        Ok(())
    }

    /// Writes the commit `id` of the submodule at `path` into `folder`. Returns the files that were
    /// left out, or the submodule itself if this clone does not have that commit.
    fn write_submodule(
        &self,
        path: PathBuf,
        id: &str,
        folder: &Path,
    ) -> Result<Vec<LeftOut>, VersionError> {
        let submodule =
            Self { top: self.top.join(&path), below: PathBuf::new(), is_submodule: true };
        let has_commit = submodule.top.join(".git").exists() && submodule.commit(id).is_ok();
        if !has_commit {
            let reason = "is a submodule that is not here: get it by `git submodule update --init`";
            return Ok(vec![LeftOut { path, is_submodule: true, reason }]);
        }

        let mut left_out = submodule.write(id, folder)?;
        for entry in &mut left_out {
            entry.path = path.join(&entry.path);
        }
        Ok(left_out)
    }
}

/// Whether `link` is a symbolic link to a path outside `folder`. A dangling link counts too,
/// because its target may exist where the run happens.
fn is_link_to_outside(link: &Path, folder: &Path) -> io::Result<bool> {
    if !link.is_symlink() {
        return Ok(false);
    }

    let target = match link.canonicalize() {
        Ok(target) => target,
        // The link dangles, so its target is worked out from its text.
        Err(_) => {
            let parent = link.parent().unwrap_or(folder).canonicalize()?;
            normalize_path(&parent.join(fs::read_link(link)?))
        }
    };
    Ok(!target.starts_with(folder.canonicalize()?))
}

/// A submodule or link of a version that [`Repository::write`] has left out.
#[derive(Clone, Debug)]
pub struct LeftOut {
    /// Its path, relative to the top of the repository.
    pub path: PathBuf,
    pub(crate) is_submodule: bool,
    /// The end of a sentence that begins with the path.
    reason: &'static str,
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.path.display(), self.reason)
    }
}

/// Runs a command that [`Repository::git`] has built, and returns its standard output.
fn run(command: &mut Command) -> Result<Vec<u8>, VersionError> {
    let output = command.output().map_err(VersionError::NoGit)?;
    if output.status.success() {
        return Ok(output.stdout);
    }

    let subcommand = command.get_args().nth(SUBCOMMAND_POSITION).unwrap_or_default();
    Err(VersionError::Refused {
        doing: subcommand.to_string_lossy().into_owned(),
        words: error_message(&output),
    })
}

fn error_message(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("fatal: ").to_owned()
}

fn trimmed_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

fn to_path(bytes: &[u8]) -> PathBuf {
    OsStr::from_bytes(bytes).into()
}

/// Splits the output of a git command with `-z` into its entries.
fn split_at_nul(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split(|byte| *byte == 0).filter(|entry| !entry.is_empty())
}
