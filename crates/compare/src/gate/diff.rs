//! Finds the files and Kubernetes objects that a change alters, for `gate`.
//!
//! `versions` always holds two checkouts: the base, and then the change. Paths are relative to the
//! top of the repository.

use super::version::VersionCheckout;
use redis_conformance_base::text;
use redis_conformance_manifest::{
    LoadOptions, ManifestSet, Object, inputs::InputGraph, is_manifest_name, relative,
    significant_content,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The difference between the base and the change.
pub(super) struct Diff {
    /// The files that git lists as changed. For a submodule, it lists only the folder.
    pub(super) changed: BTreeSet<PathBuf>,
    /// The changed files that differ in more than comments and layout.
    pub(super) edited: BTreeSet<PathBuf>,
    /// Both versions of each object that differs in the edited files. Also the claims and
    /// namespaces that these files no longer include.
    pub(super) objects: Vec<Object>,
}

impl Diff {
    /// Compares both versions of the files that git lists as `changed`.
    pub(super) fn between(
        changed: &[PathBuf],
        versions: &[VersionCheckout; 2],
        options: &LoadOptions,
    ) -> Self {
        let edited: BTreeSet<PathBuf> =
            changed.iter().filter(|path| is_edited(versions, path)).cloned().collect();

        let [base, change] = versions;
        let before: Vec<Object> = edited.iter().flat_map(|file| objects_in(base, file)).collect();
        let after: Vec<Object> = edited.iter().flat_map(|file| objects_in(change, file)).collect();
        let mut objects: Vec<Object> = differing(&before, &after).cloned().collect();

        let included_before = included_files(base, &edited, options);
        let included_after = included_files(change, &edited, options);
        for file in included_before.difference(&included_after) {
            if !edited.contains(file) {
                objects.extend(objects_in(base, file).into_iter().filter(is_claim_or_namespace));
            }
        }

        Self { changed: changed.iter().cloned().collect(), edited, objects }
    }

    /// Whether the file, or a submodule that holds it, has changed in any way.
    pub(super) fn changes(&self, file: &Path) -> bool {
        file.ancestors().any(|ancestor| self.changed.contains(ancestor))
    }

    /// Whether the file, or a submodule that holds it, differs in more than comments and layout.
    pub(super) fn edits(&self, file: &Path) -> bool {
        file.ancestors().any(|ancestor| self.edited.contains(ancestor))
    }
}

/// Whether the path differs in more than comments and layout. A changed path that is a file in
/// neither version, such as a submodule, counts as edited.
fn is_edited([base, change]: &[VersionCheckout; 2], path: &Path) -> bool {
    let before = significant_content(&base.repository_top.join(path));
    let after = significant_content(&change.repository_top.join(path));
    before != after || before.is_none()
}

fn is_claim_or_namespace(object: &Object) -> bool {
    matches!(object.kind(), "PersistentVolumeClaim" | "Namespace")
}

/// Returns the objects as they are written in a file, or none if the file is not a manifest.
pub(super) fn objects_in(version: &VersionCheckout, file: &Path) -> Vec<Object> {
    if !is_manifest_name(file) {
        return Vec::new();
    }
    let text = text::read_searchable(&version.repository_top.join(file));
    ManifestSet::parse(&text, file).map_or_default(|set| set.objects)
}

/// Returns the files that the kustomizations and releases in these `files` include.
fn included_files(
    version: &VersionCheckout,
    files: &BTreeSet<PathBuf>,
    options: &LoadOptions,
) -> BTreeSet<PathBuf> {
    let roots: Vec<PathBuf> = files
        .iter()
        .filter(|file| is_manifest_name(file))
        .map(|file| relative(&version.working_folder, &version.repository_top.join(file)))
        .collect();
    let inputs =
        InputGraph::within(&version.repository_top, options.rooted_at(&version.working_folder))
            .inputs(&roots);
    inputs.files.iter().filter_map(|file| version.path_in_repository(file)).collect()
}

/// Returns the objects that only one version has in this form, those of `before` first.
pub(super) fn differing<'o>(
    before: &'o [Object],
    after: &'o [Object],
) -> impl Iterator<Item = &'o Object> {
    missing_from(before, after).chain(missing_from(after, before))
}

/// Returns those `objects` that have no equal among the `others`.
fn missing_from<'o>(objects: &'o [Object], others: &[Object]) -> impl Iterator<Item = &'o Object> {
    let known: BTreeSet<String> = others.iter().map(Object::hash).collect();
    objects.iter().filter(move |object| !known.contains(&object.hash()))
}

/// Whether one of the `sources` is `path`, contains it, or is within it.
pub(super) fn overlaps_path(sources: &BTreeSet<PathBuf>, path: &Path) -> bool {
    if path.ancestors().any(|ancestor| sources.contains(ancestor)) {
        return true;
    }

    // The paths within a folder sort right after it.
    let next_source = sources.range(path.to_owned()..).next();
    next_source.is_some_and(|source| source.starts_with(path))
}
