//! Finds the edits of the working tree that are not committed, and that `gate` therefore does not
//! test.
//!
//! They are listed like those of any change, with `HEAD` as their base. If one would need a test,
//! the gate cannot pass.

use super::{
    request::GateRequest,
    version::{VersionCheckout, copy_files},
};
use crate::versions::{Repository, VersionError};
use redis_conformance_base::{root::BaseFolder, text};
use redis_conformance_manifest::{
    RedisContent, compose::is_compose_file, is_kustomization_file, normalize_path,
};
use redis_conformance_plan::spec::is_feature;
use redis_conformance_verdicts::change::{AccountedEdit, Changes, EditState};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// How many files the reason names.
const MAX_NAMED_FILES: usize = 3;
/// The comment with which `helm template` begins each object.
const HELM_MARK: &str = "# Source: ";

/// Returns the edited files, relative to the top of the repository. `subfolder` is the folder from
/// which the paths of the request begin.
pub(super) fn files(
    repository: &Repository,
    request: &GateRequest<'_>,
    subfolder: &Path,
) -> Result<Vec<PathBuf>, VersionError> {
    // Both versions get such a file of `--with` or `--values` from the working tree.
    let given: Vec<PathBuf> = request
        .selection
        .shared_files()
        .map(|file| normalize_path(&subfolder.join(file)))
        .collect();
    let mut files = new_files(repository)?;
    files.retain(|file| !given.contains(file));

    files.extend(repository.uncommitted()?);
    files.sort();
    files.dedup();
    Ok(files)
}

/// Returns the untracked files that may be meant for a commit: YAML and features beside tracked
/// files, and each new folder with a deployment or a feature. A CI job leaves many others in its
/// checkout, such as reports and caches.
fn new_files(repository: &Repository) -> Result<Vec<PathBuf>, VersionError> {
    let mut others = repository.untracked()?;
    let folders = repository.untracked_folders()?;
    others.retain(|file| !is_output_of_helm(&repository.top.join(file)));

    let mut files = Vec::new();
    for folder in folders {
        let inside: Vec<PathBuf> =
            others.extract_if(.., |file| file.starts_with(&folder)).collect();
        let is_hidden =
            folder.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'));
        if !is_hidden && inside.iter().any(|file| is_entry_point(&repository.top, file)) {
            files.extend(inside);
        }
    }

    files.extend(others.into_iter().filter(|file| is_yaml(file) || is_feature(file)));
    Ok(files)
}

/// Whether `helm template` has written the file.
fn is_output_of_helm(file: &Path) -> bool {
    is_yaml(file) && text::read_searchable(file).lines().any(|line| line.starts_with(HELM_MARK))
}

/// Whether a file below `top` is a feature, holds a Redis, or makes its folder a kustomization,
/// chart or Compose project.
fn is_entry_point(top: &Path, file: &Path) -> bool {
    if is_feature(file) || is_kustomization_file(file) || file.ends_with("Chart.yaml") {
        return true;
    }
    if !is_yaml(file) {
        return false;
    }
    is_compose_file(&top.join(file), BaseFolder::CURRENT)
        || !RedisContent::read(top, file).parts.is_empty()
}

fn is_yaml(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "yaml" || extension == "yml")
}

/// Gives a copy of `HEAD` the working tree's version of these files.
pub(super) fn apply(
    files: &[PathBuf],
    repository: &Repository,
    version: &VersionCheckout,
) -> io::Result<()> {
    for file in files {
        let copy = version.repository_top.join(file);
        if copy.is_symlink() || copy.is_file() {
            fs::remove_file(&copy)?;
        } else if copy.is_dir() {
            fs::remove_dir_all(&copy)?;
        }
        copy_files(&repository.top.join(file), &copy)?;
    }
    Ok(())
}

/// Returns the entry that keeps the gate from passing. `listed` has the edits of these files that
/// are without effect.
pub(super) fn untested_edit(files: &[PathBuf], listed: &Changes) -> AccountedEdit {
    let mut names: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
    // The files without effect come last.
    names.sort_by_key(|name| listed.edits.iter().any(|edit| edit.subject.as_ref() == Some(name)));
    if names.len() > MAX_NAMED_FILES {
        names.truncate(MAX_NAMED_FILES);
        names.push("…".to_owned());
    }

    let reason = format!(
        "the working tree has edits that need a test and are not committed ({}); commit them, \
         stage them and add --staged, or let git ignore them if they are generated",
        names.join(", ")
    );
    AccountedEdit { system: None, subject: None, state: EditState::NotTested { reason } }
}
