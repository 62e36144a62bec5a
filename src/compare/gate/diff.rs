//! The files that a change alters, from the top of the repository.

use super::version::Version;
use crate::manifest::{
    LoadOptions, ManifestSet, Object, inputs::InputGraph, is_manifest_name, meaning, relative,
};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

pub(super) struct Diff {
    /// What changes of a submodule is its folder.
    changed: BTreeSet<PathBuf>,
    /// Those that differ in more than comments and layout.
    pub(super) edited: BTreeSet<PathBuf>,
    /// The objects that are written in them and differ, in both versions, and the claims and
    /// namespaces that they no longer lead to.
    pub(super) objects: Vec<Object>,
}

impl Diff {
    pub(super) fn of(changed: &[PathBuf], versions: &[Version; 2], options: &LoadOptions) -> Self {
        let is_edited = |path: &&PathBuf| {
            let [before, after] =
                versions.each_ref().map(|version| meaning(&version.top.join(path)));
            before != after || before.is_none()
        };
        let edited: BTreeSet<PathBuf> = changed.iter().filter(is_edited).cloned().collect();
        let [before, after] = versions.each_ref().map(|version| {
            edited.iter().flat_map(|file| objects_in(version, file)).collect::<Vec<_>>()
        });
        let (old, new) =
            (reached(&versions[0], &edited, options), reached(&versions[1], &edited, options));
        let dropped = old
            .difference(&new)
            .filter(|file| !edited.contains(*file))
            .flat_map(|file| objects_in(&versions[0], file));
        let dropped =
            dropped.filter(|object| matches!(object.kind(), "PersistentVolumeClaim" | "Namespace"));
        let objects: Vec<Object> = differing(&before, &after).cloned().chain(dropped).collect();
        Self { changed: changed.iter().cloned().collect(), edited, objects }
    }

    pub(super) fn changes(&self, file: &Path) -> bool {
        file.ancestors().any(|above| self.changed.contains(above))
    }

    pub(super) fn edits(&self, file: &Path) -> bool {
        file.ancestors().any(|above| self.edited.contains(above))
    }
}

/// The objects as a file writes them; none if it is no manifest.
pub(super) fn objects_in(version: &Version, file: &Path) -> Vec<Object> {
    let text =
        if is_manifest_name(file) { fs::read_to_string(version.top.join(file)).ok() } else { None };
    text.and_then(|text| ManifestSet::parse(&text, file).ok())
        .map(|set| set.objects)
        .unwrap_or_default()
}

/// The files that the kustomizations and releases in these files lead to.
fn reached(
    version: &Version,
    files: &BTreeSet<PathBuf>,
    options: &LoadOptions,
) -> BTreeSet<PathBuf> {
    let roots: Vec<PathBuf> = files
        .iter()
        .filter(|file| is_manifest_name(file))
        .map(|file| relative(&version.folder, &version.top.join(file)))
        .collect();
    let inputs =
        InputGraph::within(&version.top, options.rooted_at(&version.folder)).inputs(&roots);
    inputs.files.iter().filter_map(|file| version.in_repository(file)).collect()
}

/// The objects that only one side has in this form.
pub(super) fn differing<'o>(
    before: &'o [Object],
    after: &'o [Object],
) -> impl Iterator<Item = &'o Object> {
    [(before, after), (after, before)].into_iter().flat_map(|(own, other)| {
        let known: BTreeSet<String> = other.iter().map(Object::hash).collect();
        own.iter().filter(move |object| !known.contains(&object.hash()))
    })
}

/// Whether one of the sources is the file, holds it, or is within it.
pub(super) fn reads(sources: &BTreeSet<PathBuf>, file: &Path) -> bool {
    file.ancestors().any(|above| sources.contains(above))
        || sources.range(file.to_owned()..).next().is_some_and(|below| below.starts_with(file))
}
