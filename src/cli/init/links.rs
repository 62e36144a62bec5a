//! Finds the manifests that a document links or names.

use crate::{
    manifest::{guard::real, is_manifest_name},
    plan::spec::Markdown,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The folders and manifests that exist.
pub(super) struct Links(BTreeSet<PathBuf>);

impl Links {
    /// A path counts from the folder of its document, or else from the current one.
    pub(super) fn of<'m>(documents: impl IntoIterator<Item = &'m Markdown>) -> Self {
        let mut paths = BTreeSet::new();
        for document in documents {
            let texts = document.sections.iter().map(|section| &section.body).chain([&document.preamble]);
            for word in texts.flat_map(|text| text.split(|letter: char| !letter.is_alphanumeric() && !"/._-".contains(letter))) {
                let word = word.trim_start_matches('/').trim_end_matches('.');
                let is_file = is_manifest_name(Path::new(word));
                if is_file || word.contains('/') {
                    let candidates = [document.path.with_file_name(word), word.into()];
                    paths
                        .extend(candidates.iter().find(|path| if is_file { path.is_file() } else { path.is_dir() }).map(|path| real(path)));
                }
            }
        }
        Self(paths)
    }

    /// How many of them are one of these paths, or lie below or above one. The current folder holds all, so it says nothing.
    pub(super) fn count(&self, paths: &[PathBuf]) -> usize {
        let here = real(Path::new("."));
        let paths: Vec<PathBuf> = paths.iter().map(|path| real(path)).collect();
        let leads_to = |link: &Path, path: &Path| link.starts_with(path) && path != here || path.starts_with(link);
        self.0.iter().filter(|link| paths.iter().any(|path| leads_to(link, path))).count()
    }
}
