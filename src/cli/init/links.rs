//! Finds the manifests that a Markdown document links or names. `init` uses them to tell which
//! deployment the document describes.

use redis_conformance_base::root::BaseFolder;
use redis_conformance_manifest::{guard::canonical_path, is_manifest_name};
use redis_conformance_plan::spec::Markdown;
use redis_conformance_shell::written_commands;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The existing folders and manifests that documents refer to, as canonical paths.
pub(super) struct ManifestLinks {
    /// Every folder and manifest whose path occurs in the text.
    pub(super) named: BTreeSet<PathBuf>,
    /// The manifests that the `kubectl` commands in the text apply, in the order of those commands.
    pub(super) applied: Vec<PathBuf>,
    /// The folders in which the documents lie.
    document_folders: BTreeSet<PathBuf>,
}

impl ManifestLinks {
    /// Collects the paths. Each is relative to its document, or else to the current folder.
    pub(super) fn in_documents<'m>(documents: impl IntoIterator<Item = &'m Markdown>) -> Self {
        let mut named = BTreeSet::new();
        let mut applied = Vec::new();
        let mut document_folders = BTreeSet::new();
        for document in documents {
            document_folders.extend(canonical_path(&document.path).parent().map(Path::to_owned));
            let bodies = document.sections.iter().map(|section| &section.body);
            for text in bodies.chain([&document.preamble]) {
                for path in applied_paths(text) {
                    applied.extend(applied_files(document, &path));
                }
                for word in text.split(ends_path) {
                    named.extend(named_path(document, word));
                }
            }
        }
        Self { named, applied, document_folders }
    }

    /// Counts the named paths that overlap one of `paths`.
    pub(super) fn count(&self, paths: &[PathBuf]) -> usize {
        self.named.iter().filter(|link| overlaps(link, paths)).count()
    }

    /// Whether the folder of a document overlaps one of `paths`. The current folder does not count.
    pub(super) fn is_beside_document(&self, paths: &[PathBuf]) -> bool {
        let current_folder = canonical_path(Path::new("."));
        let mut folders = self.document_folders.iter().filter(|folder| **folder != current_folder);
        folders.any(|folder| overlaps(folder, paths))
    }
}

/// Whether `link` is equal to, below or above one of `paths`. Being below the current folder does
/// not count, because everything is.
fn overlaps(link: &Path, paths: &[PathBuf]) -> bool {
    let current_folder = canonical_path(Path::new("."));
    let mut paths = paths.iter().map(|path| canonical_path(path));
    paths.any(|path| (link.starts_with(&path) && path != current_folder) || path.starts_with(link))
}

/// Whether the character cannot be part of a path in a text.
fn ends_path(letter: char) -> bool {
    !letter.is_alphanumeric() && !"/._-".contains(letter)
}

/// Returns the existing manifest or folder that a word of the document names.
fn named_path(document: &Markdown, word: &str) -> Option<PathBuf> {
    let word = word.trim_start_matches('/').trim_end_matches('.');
    let is_file = is_manifest_name(Path::new(word));
    if !is_file && !word.contains('/') {
        return None;
    }

    let candidates = [document.path.with_file_name(word), word.into()];
    let path =
        candidates.iter().find(|path| if is_file { path.is_file() } else { path.is_dir() })?;
    Some(canonical_path(path))
}

/// The arguments of `-f` in each `kubectl apply` or `kubectl create` of a text.
fn applied_paths(text: &str) -> Vec<String> {
    let mut paths = Vec::new();
    // Prose is no shell, so each line and each code span is read by itself.
    for command in text.replace("\\\n", " ").split(['\n', '`']).flat_map(written_commands) {
        let words: Vec<&str> = command.words.iter().flat_map(|word| word.split('=')).collect();
        let applies = words.iter().any(|word| ["apply", "create"].contains(word));
        if !words.contains(&"kubectl") || !applies {
            continue;
        }

        for pair in words.windows(2).filter(|pair| ["-f", "--filename"].contains(&pair[0])) {
            paths.extend(pair[1].split(',').map(str::to_owned));
        }
    }
    paths
}

/// Resolves an argument of `kubectl apply -f`: returns the file, or the manifests directly in the
/// folder. `path` is relative to the document, or else to the current folder.
fn applied_files(document: &Markdown, path: &str) -> Vec<PathBuf> {
    let candidates = [document.path.with_file_name(path), path.into()];
    let Some(path) = candidates.iter().find(|path| path.exists()).map(|path| canonical_path(path))
    else {
        return Vec::new();
    };
    let Ok(entries) = BaseFolder::CURRENT.entries(&path) else { return vec![path] };
    let mut files: Vec<PathBuf> =
        entries.into_iter().filter(|file| is_manifest_name(file)).collect();
    files.sort();
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("Run `kubectl -n a apply -f a.yaml -f 'b.yaml'`, then `kubectl delete -f c.yaml`.", &["a.yaml", "b.yaml"])]
    #[case("$ kubectl create \\\n  --filename=a.yaml,k8s/ && tail -f log", &["a.yaml", "k8s/"])]
    #[case("# kubectl apply -f a.yaml", &[])]
    fn only_what_kubectl_applies_counts(#[case] text: &str, #[case] expected: &[&str]) {
        assert_eq!(applied_paths(text), expected);
    }
}
