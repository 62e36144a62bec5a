//! Finds the Python virtual environments that a script may use, and the Python installations that
//! they link to. A container that runs a script of this machine needs these folders mounted.

use std::{
    fs,
    io::Read as _,
    path::{Path, PathBuf},
};

/// How many bytes of a script are searched for the interpreter.
const SHEBANG_LIMIT: u64 = 256;
/// The longest chain of symbolic links that is followed, as in Linux.
const MAX_LINKS: usize = 40;

/// Returns the folders that a container must have at their original paths to run `script`. The
/// paths matter because a virtual environment has absolute paths in its links and scripts.
///
/// `folder` is the folder that is mounted with the script, if any. An environment counts if the
/// script's first line names it, if it is that folder, or if it is directly inside that folder.
pub(super) fn required_folders(script: &Path, folder: Option<&Path>) -> Vec<PathBuf> {
    let Some(interpreter) = interpreter_of(script) else { return Vec::new() };

    let mut candidates = Vec::new();
    if let Some(prefix) = prefix_of(&interpreter) {
        candidates.push(prefix.to_owned());
    }
    if let Some(folder) = folder {
        candidates.push(folder.to_owned());
        if let Ok(entries) = fs::read_dir(folder) {
            candidates.extend(entries.flatten().map(|entry| entry.path()));
        }
    }

    let mut folders = Vec::new();
    for candidate in candidates {
        let is_environment = candidate.is_absolute() && candidate.join("pyvenv.cfg").is_file();
        if is_environment {
            folders.extend(installations(&candidate));
            folders.push(candidate);
        }
    }
    folders
}

/// Returns the interpreter in the `#!` line, or `None` if the program is not a script.
fn interpreter_of(script: &Path) -> Option<PathBuf> {
    let mut start = Vec::new();
    fs::File::open(script).ok()?.take(SHEBANG_LIMIT).read_to_end(&mut start).ok()?;
    let line = String::from_utf8_lossy(start.strip_prefix(b"#!")?);
    line.split_whitespace().next().map(PathBuf::from)
}

/// Returns `PREFIX` for a path such as `PREFIX/bin/python`.
fn prefix_of(interpreter: &Path) -> Option<&Path> {
    interpreter.parent()?.parent()
}

/// Follows the links from the environment's `bin/python`, and returns each Python installation on
/// the way. One installation may appear under several paths.
fn installations(environment: &Path) -> Vec<PathBuf> {
    let mut prefixes = Vec::new();
    let mut python = environment.join("bin/python");
    for _ in 0..MAX_LINKS {
        if let Some(prefix) = prefix_of(&python)
            && has_standard_library(prefix)
        {
            prefixes.push(prefix.to_owned());
        }

        let Ok(link_target) = fs::read_link(&python) else { break };
        // A relative target is relative to the link's directory.
        python = python.with_file_name("").join(link_target);
    }
    prefixes
}

/// Whether `prefix` really holds a Python installation. This check keeps a link in a repository
/// from exposing any other folder of this machine to a container.
fn has_standard_library(prefix: &Path) -> bool {
    let Ok(entries) = fs::read_dir(prefix.join("lib")) else { return false };
    entries.flatten().any(|entry| entry.path().join("os.py").is_file())
}
