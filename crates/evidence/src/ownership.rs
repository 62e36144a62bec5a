//! Tells what runs have made in the folder of `--evidence` from the files of the user. A run hides,
//! replaces and removes only the former.

use regex::Regex;
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::LazyLock,
};

/// Marks a folder as a run's, and holds the run's id. It is locked while the run lives.
pub(super) const LOCK_FILE: &str = ".run";
/// The link to the newest run.
pub(super) const LATEST: &str = "latest";
pub(super) const GITIGNORE: &str = ".gitignore";
/// The usual endings of the files of `--report`.
const REPORT_ENDINGS: [&str; 7] = ["html", "json", "md", "ndjson", "sarif", "txt", "xml"];

static RUN_ID: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"^\d{8}-\d{6}-[0-9a-f]{4}$").expect("a constant expression"));

/// Returns the paths beside the runs' folders that a run must leave alone: `latest` if it is the
/// user's, and `.gitignore` if it exists or `root` has any file of the user.
pub fn paths_of_user(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut others = Vec::new();
    for entry in fs::read_dir(root)? {
        let path = entry?.path();
        if !is_of_a_run(&path) && !is_awaited_report(&path) {
            others.push(path);
        }
    }

    if others.is_empty() {
        return Ok(others);
    }
    others.retain(|path| path.ends_with(LATEST));
    others.push(root.join(GITIGNORE));
    Ok(others)
}

/// Whether the path may be a file of `--report`, which is empty from a run's start to its end.
fn is_awaited_report(path: &Path) -> bool {
    let ending = path.extension().and_then(|ending| ending.to_str());
    ending.is_some_and(|ending| REPORT_ENDINGS.contains(&ending))
        && path.symlink_metadata().is_ok_and(|file| file.is_file() && file.len() == 0)
}

/// Whether the path is the folder of a run that has begun. Other programs use the name `.run` too.
pub(super) fn is_run_folder(path: &Path) -> bool {
    let is_its_name = |id: String| path.file_name().is_some_and(|name| *name == *id);
    !path.is_symlink() && fs::read_to_string(path.join(LOCK_FILE)).is_ok_and(is_its_name)
}

/// Whether the path is a run's folder, or the link `latest` to one. The name alone decides for a
/// folder that is only reserved, or that was removed.
fn is_of_a_run(path: &Path) -> bool {
    let folder = match fs::read_link(path) {
        Ok(target) if path.ends_with(LATEST) && target.iter().count() == 1 => {
            path.with_file_name(target)
        }
        _ => path.to_owned(),
    };
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    RUN_ID.is_match(&name) || is_run_folder(&folder)
}
