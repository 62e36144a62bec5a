//! Finds the virtual environments of Python that a script may use, and the installations that they
//! link to.

use std::{
    fs,
    io::Read as _,
    path::{Path, PathBuf},
};

/// The folders that a script needs at their own paths: an environment has absolute paths in its
/// links and scripts.
///
/// An environment counts if the script's first line names it, or if it is the script's `folder` or
/// lies directly in that.
pub(super) fn folders_for(script: &Path, folder: Option<&Path>) -> Vec<PathBuf> {
    let Some(interpreter) = interpreter_of(script) else { return Vec::new() };
    let mut candidates: Vec<PathBuf> =
        interpreter.ancestors().nth(2).into_iter().chain(folder).map(Path::to_owned).collect();
    candidates.extend(
        folder
            .and_then(|folder| fs::read_dir(folder).ok())
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path()),
    );

    let mut folders = Vec::new();
    for environment in candidates
        .into_iter()
        .filter(|path| path.is_absolute() && path.join("pyvenv.cfg").is_file())
    {
        folders.extend(installations(&environment));
        folders.push(environment);
    }
    folders
}

/// `None` for a program that is no script.
fn interpreter_of(script: &Path) -> Option<PathBuf> {
    let mut start = Vec::new();
    fs::File::open(script).ok()?.take(256).read_to_end(&mut start).ok()?;
    let line = String::from_utf8_lossy(start.strip_prefix(b"#!")?);
    line.split_whitespace().next().map(PathBuf::from)
}

/// The installation of Python, under each path through which the environment's links lead.
fn installations(environment: &Path) -> Vec<PathBuf> {
    /// As in Linux.
    const MOST_LINKS: usize = 40;

    let follow = |link: &PathBuf| Some(link.with_file_name("").join(fs::read_link(link).ok()?));
    let chain =
        std::iter::successors(Some(environment.join("bin/python")), follow).take(MOST_LINKS);
    chain
        .filter_map(|python| Some(python.ancestors().nth(2)?.to_owned()))
        .filter(|prefix| has_standard_library(prefix))
        .collect()
}

/// Keeps a link in a repository from showing any other folder of this machine to a container.
fn has_standard_library(prefix: &Path) -> bool {
    fs::read_dir(prefix.join("lib"))
        .into_iter()
        .flatten()
        .flatten()
        .any(|entry| entry.path().join("os.py").is_file())
}
