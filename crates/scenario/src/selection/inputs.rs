//! Lists the files and folders that a run reads for a [`Selection`], the user's choice of what to
//! test, without running it.

use super::Selection;
use redis_conformance_base::{
    root::{BaseFolder, Under as _},
    text,
};
use redis_conformance_manifest as manifest;
use redis_conformance_manifest::{LoadOptions, STANDARD_INPUT, inventory};
use redis_conformance_monitoring::Dashboard;
use redis_conformance_plan::config_file::Config;
use std::path::{Path, PathBuf};

impl Selection {
    /// Returns the files and folders that a run reads for the paths on the command line. A
    /// kustomization comes with the bases that it builds on.
    pub fn input_paths(&self, config: &Config) -> Vec<PathBuf> {
        let root = self.trust.root();
        let options = self.load_options(config);
        let is_whole_repository =
            |path: &PathBuf| self.manifests.is_empty() && path.join(".git").under(root).exists();
        let (repositories, paths): (Vec<PathBuf>, Vec<PathBuf>) =
            self.manifests().partition(is_whole_repository);

        let mut inputs = Vec::new();
        for path in &paths {
            if path.as_path() != Path::new(STANDARD_INPUT) {
                inputs.push(enclosing_tree(path, root));
            }
        }

        let mut related = Vec::new();
        for path in &paths {
            related.extend(sources_outside_tree(path, root, &options));
        }
        for repository in &repositories {
            related.extend(repository_inputs(repository, &options));
        }
        for path in &self.manifests {
            related.extend(neighbouring_files(path, root));
        }
        related.extend(self.last_manifests_path().and_then(Dashboard::file_near));
        inputs.extend(related.into_iter().filter(|path| path.under(root).exists()));

        inputs.extend(self.shared_files().chain(&self.rendered_input).cloned());
        inputs
    }
}

/// Returns the file or folder that holds these manifests together with the files they build on.
fn enclosing_tree(path: &Path, root: &BaseFolder) -> PathBuf {
    // A Compose file refers to other files beside it.
    if has_compose_services(path, root)
        && let Some(folder) = path.parent()
    {
        let folder = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
        return folder.to_path_buf();
    }
    manifest::kustomize_root_under(path, root)
}

/// Whether the path is a file with a top-level `services:` key.
fn has_compose_services(path: &Path, root: &BaseFolder) -> bool {
    text::read_searchable(&path.under(root)).lines().any(|line| line.starts_with("services:"))
}

/// Returns the sources of these manifests that lie outside their own tree. Helm releases can refer
/// to charts and values elsewhere in the repository.
fn sources_outside_tree(path: &Path, root: &BaseFolder, options: &LoadOptions) -> Vec<PathBuf> {
    let tree = manifest::normalize_path(&manifest::kustomize_root_under(path, root));
    let sources = manifest::sources(path, options);
    sources.into_iter().filter(|source| !source.starts_with(&tree)).collect()
}

/// Returns the parts of a repository that a run reads: the sources of its deployments, and the file
/// that marks its root.
fn repository_inputs(repository: &Path, options: &LoadOptions) -> Vec<PathBuf> {
    let mut inputs = Vec::new();
    for candidate in inventory::in_repository(repository, options).unwrap_or_default() {
        inputs.extend(candidate.sources(options));
    }
    inputs.push(repository.join(".git/HEAD"));
    inputs
}

/// Returns the Compose files and templates that may lie in the folders around a system's manifests.
/// The paths need not exist.
fn neighbouring_files(manifests: &Path, root: &BaseFolder) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for folder in manifest::folders_near(manifests, root) {
        if !folder.under(root).is_dir() {
            continue;
        }

        let compose_files = manifest::compose::files_of(&folder, root);
        if !compose_files.is_empty() {
            files.extend(compose_files);
            files.push(folder.join(".env"));
        }
        files.push(folder.join("template/k8s"));
    }
    files
}
