//! Finds the manifests that a document links or names.

use crate::{
    base::root::Root,
    manifest::{guard::real, is_manifest_name},
    plan::spec::Markdown,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The folders and manifests that exist.
pub(super) struct Links {
    pub(super) named: BTreeSet<PathBuf>,
    /// The manifests that commands of kubectl apply, in their order.
    pub(super) applied: Vec<PathBuf>,
}

impl Links {
    /// A path counts from the folder of its document, or else from the current one.
    pub(super) fn of<'m>(documents: impl IntoIterator<Item = &'m Markdown>) -> Self {
        let mut paths = BTreeSet::new();
        let mut applied = Vec::new();
        for document in documents {
            let texts =
                document.sections.iter().map(|section| &section.body).chain([&document.preamble]);
            applied.extend(
                texts
                    .clone()
                    .flat_map(|text| applied_paths(text))
                    .flat_map(|path| files_of(document, &path)),
            );
            for word in texts.flat_map(|text| {
                text.split(|letter: char| !letter.is_alphanumeric() && !"/._-".contains(letter))
            }) {
                let word = word.trim_start_matches('/').trim_end_matches('.');
                let is_file = is_manifest_name(Path::new(word));
                if is_file || word.contains('/') {
                    let candidates = [document.path.with_file_name(word), word.into()];
                    paths.extend(
                        candidates
                            .iter()
                            .find(|path| if is_file { path.is_file() } else { path.is_dir() })
                            .map(|path| real(path)),
                    );
                }
            }
        }
        Self { named: paths, applied }
    }

    /// How many of them are one of these paths, or lie below or above one. The current folder holds
    /// all, so it says nothing.
    pub(super) fn count(&self, paths: &[PathBuf]) -> usize {
        let here = real(Path::new("."));
        let paths: Vec<PathBuf> = paths.iter().map(|path| real(path)).collect();
        let leads_to = |link: &Path, path: &Path| {
            link.starts_with(path) && path != here || path.starts_with(link)
        };
        self.named.iter().filter(|link| paths.iter().any(|path| leads_to(link, path))).count()
    }
}

/// The arguments of `-f` in each `kubectl apply` or `kubectl create` of a text.
fn applied_paths(text: &str) -> Vec<String> {
    let mut paths = Vec::new();
    for command in text.replace("\\\n", " ").split(['\n', '`', ';', '&', '|']) {
        let command = command.split('#').next().unwrap_or_default();
        let words: Vec<&str> =
            command.split([' ', '\t', '\r', '=']).filter(|word| !word.is_empty()).collect();
        if !words.contains(&"kubectl")
            || !words.iter().any(|word| ["apply", "create"].contains(word))
        {
            continue;
        }
        for pair in words.windows(2).filter(|pair| ["-f", "--filename"].contains(&pair[0])) {
            paths.extend(pair[1].trim_matches(['"', '\'']).split(',').map(str::to_owned));
        }
    }
    paths
}

/// The file, or the manifests directly in the folder.
fn files_of(document: &Markdown, path: &str) -> Vec<PathBuf> {
    let candidates = [document.path.with_file_name(path), path.into()];
    let Some(path) = candidates.iter().find(|path| path.exists()).map(|path| real(path)) else {
        return Vec::new();
    };
    let Ok(entries) = Root::CURRENT.entries(&path) else { return vec![path] };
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
