//! Versions of a folder as git keeps them; it changes no file, index or branch of the repository.

use crate::manifest::normal;
use std::{
    ffi::OsStr,
    fmt, fs, io,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    process::{Command, Output},
};

/// The name of the index, which git takes from here.
const INDEX: &str = "GIT_INDEX_FILE";
/// What git says of a submodule and of a symbolic link instead of permissions.
const SUBMODULE: &str = "160000";
const LINK: &str = "120000";

/// Git does not give a version.
#[derive(Debug, thiserror::Error)]
pub enum VersionError {
    /// There is no git.
    #[error("git cannot be started; install it")]
    NoGit(#[source] io::Error),
    /// The folder is in no repository, or not in one that this user may read.
    #[error("the current folder is in no git repository that can be read: {0}")]
    NoRepository(String),
    /// No commit has that name here.
    #[error(
        "this repository has no commit {0}\nIf it is a shallow clone, get the history first: `git \
         fetch --unshallow origin BRANCH`. In GitHub Actions, give `actions/checkout` the option \
         `fetch-depth: 0`."
    )]
    Unknown(String),
    /// Git refused something else.
    #[error("git {doing} failed: {words}")]
    Refused {
        /// The subcommand.
        doing: String,
        /// Its words.
        words: String,
    },
    /// A version cannot be written to a folder of its own.
    #[error("the files of a version cannot be written")]
    Unwritable(#[from] io::Error),
}

/// A repository, seen from a folder in it.
#[derive(Clone, Debug)]
pub struct Repository {
    pub(crate) top: PathBuf,
    /// The way from there to the folder.
    pub below: PathBuf,
    /// It is in another one, of which a hook's variables speak.
    is_submodule: bool,
}

impl Repository {
    /// The repository that a folder is in.
    ///
    /// # Errors
    /// There is none, or no git.
    pub fn of(folder: &Path) -> Result<Self, VersionError> {
        let mut command = Command::new("git");
        command.arg("-C").arg(folder).args(["rev-parse", "--show-toplevel", "--show-prefix"]);
        let output = command.output().map_err(VersionError::NoGit)?;
        if !output.status.success() {
            return Err(VersionError::NoRepository(words(&output)));
        }
        let mut lines = output.stdout.split(|byte| *byte == b'\n').map(path);
        Ok(Self {
            top: lines.next().unwrap_or_default(),
            below: lines.next().unwrap_or_default(),
            is_submodule: false,
        })
    }

    fn git(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("git");
        // Names as they are, and no question that nobody answers.
        command
            .arg("-C")
            .arg(&self.top)
            .args(["-c", "core.quotePath=false"])
            .args(arguments)
            .env("GIT_TERMINAL_PROMPT", "0");
        if self.is_submodule {
            for name in ["GIT_DIR", "GIT_WORK_TREE", INDEX] {
                command.env_remove(name);
            }
        }
        command
    }

    fn answer(&self, arguments: &[&str]) -> Result<Vec<u8>, VersionError> {
        done(&mut self.git(arguments))
    }

    /// The commit of that name.
    ///
    /// # Errors
    /// There is none here.
    pub fn commit(&self, name: &str) -> Result<String, VersionError> {
        let found = self.answer(&[
            "rev-parse",
            "--verify",
            "--quiet",
            "--end-of-options",
            &format!("{name}^{{commit}}"),
        ]);
        found.map(|id| text(&id)).map_err(|_| VersionError::Unknown(name.to_owned()))
    }

    /// Where two commits part; `None` where that is unknown, as in a shallow clone.
    #[must_use]
    pub fn fork(&self, one: &str, other: &str) -> Option<String> {
        self.answer(&["merge-base", one, other])
            .ok()
            .map(|id| text(&id))
            .filter(|id| !id.is_empty())
    }

    /// What `git commit` would commit.
    ///
    /// # Errors
    /// Some of it is still in conflict.
    pub fn staged(&self) -> Result<String, VersionError> {
        self.answer(&["write-tree"]).map(|id| text(&id))
    }

    /// How many files that git knows have changes that are not committed.
    ///
    /// # Errors
    /// Git does not say.
    pub fn uncommitted(&self) -> Result<usize, VersionError> {
        Ok(names(&self.answer(&["diff", "--name-only", "-z", "HEAD"])?).count())
    }

    /// The files that differ between two versions; a moved one is there with both names.
    ///
    /// # Errors
    /// Git does not say.
    pub fn changed(&self, from: &str, to: &str) -> Result<Vec<PathBuf>, VersionError> {
        Ok(names(&self.answer(&["diff", "--name-only", "--no-renames", "-z", from, to])?)
            .map(path)
            .collect())
    }

    /// The files of this name that git knows, in any folder.
    pub(crate) fn files_named(&self, name: &str) -> Result<Vec<PathBuf>, VersionError> {
        Ok(names(&self.answer(&["ls-files", "-z", "--", &format!(":(glob)**/{name}")])?)
            .map(path)
            .collect())
    }

    /// Whether nothing was ever committed.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.commit("HEAD").is_err()
    }

    /// A version without any file.
    ///
    /// # Errors
    /// Git does not say.
    pub fn nothing(&self) -> Result<String, VersionError> {
        self.answer(&["hash-object", "-t", "tree", "/dev/null"]).map(|id| text(&id))
    }

    /// Writes the files of a version into an empty folder, and gives what is left out.
    ///
    /// # Errors
    /// Git refuses, or the files cannot be written.
    pub fn write(&self, version: &str, folder: &Path) -> Result<Vec<LeftOut>, VersionError> {
        fs::create_dir_all(folder)?;
        let index = tempfile::Builder::new().prefix("redis-conformance-index").tempdir()?;
        let index = index.path().join("index");
        done(self.git(&["read-tree", "--end-of-options", version]).env(INDEX, &index))?;
        let mut prefix = folder.as_os_str().to_owned();
        prefix.push("/");
        done(
            self.git(&["checkout-index", "--all", "--force"])
                .arg("--prefix")
                .arg(&prefix)
                .env(INDEX, &index),
        )?;
        let mut left_out = Vec::new();
        for entry in names(&done(self.git(&["ls-files", "--stage", "-z"]).env(INDEX, &index))?) {
            // `MODE ID STAGE<tab>PATH`
            let mut parts = entry.splitn(2, |byte| *byte == b'\t');
            let (about, name) =
                (text(parts.next().unwrap_or_default()), path(parts.next().unwrap_or_default()));
            let there = folder.join(&name);
            match about.split_once(' ') {
                Some((SUBMODULE, rest)) => {
                    let id = rest.split(' ').next().unwrap_or_default();
                    let module = Self {
                        top: self.top.join(&name),
                        below: PathBuf::new(),
                        is_submodule: true,
                    };
                    if module.top.join(".git").exists() && module.commit(id).is_ok() {
                        let inner = module.write(id, &there)?;
                        left_out.extend(inner.into_iter().map(|left_out| LeftOut {
                            path: name.join(&left_out.path),
                            ..left_out
                        }));
                    } else {
                        left_out.push(LeftOut {
                            path: name,
                            why: "is a submodule that is not here: get it by `git submodule \
                                  update --init`",
                        });
                    }
                }
                // The files of this machine are no part of the version.
                Some((LINK, _)) if leads_out(&there, folder)? => {
                    fs::remove_file(&there)?;
                    left_out.push(LeftOut {
                        path: name,
                        why: "is a link that leads out of the repository, and was not followed",
                    });
                }
                _ => {}
            }
        }
        Ok(left_out)
    }
}

/// Whether a link leads out of the folder. One that leads nowhere now may do so where the run
/// happens.
fn leads_out(link: &Path, folder: &Path) -> io::Result<bool> {
    let target = link.canonicalize().or_else(|_| {
        let beside = link.parent().unwrap_or(folder).canonicalize()?;
        Ok::<_, io::Error>(normal(&beside.join(fs::read_link(link)?)))
    });
    Ok(link.is_symlink() && !target?.starts_with(folder.canonicalize()?))
}

/// Something of a version that is not in its folder.
#[derive(Clone, Debug)]
pub struct LeftOut {
    /// What, from the top of the repository.
    pub path: PathBuf,
    why: &'static str,
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.path.display(), self.why)
    }
}

fn done(command: &mut Command) -> Result<Vec<u8>, VersionError> {
    let output = command.output().map_err(VersionError::NoGit)?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let doing = command.get_args().nth(4).unwrap_or_default().to_string_lossy().into_owned();
    Err(VersionError::Refused { doing, words: words(&output) })
}

fn words(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("fatal: ").to_owned()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

fn path(bytes: &[u8]) -> PathBuf {
    OsStr::from_bytes(bytes).into()
}

/// What stands between the zeros.
fn names(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split(|byte| *byte == 0).filter(|name| !name.is_empty())
}
