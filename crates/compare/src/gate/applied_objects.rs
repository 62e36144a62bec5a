//! Tracks which release applies each object of a deployment, to predict what a change deletes.
//!
//! Tools such as Flux and Argo CD delete an object when its release no longer has it, and can do so
//! even if another release creates it again.

use super::{
    side::{ComparedSide, RenderedDeployment},
    version::VersionCheckout,
};
use redis_conformance_base::{root::Under as _, text};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey, ObjectRemoval, OwnedObjects, OwningRelease, ReleaseSummary,
    Releases, is_manifest_name,
};
use std::{
    collections::{BTreeSet, HashMap},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The kinds of objects whose deletion deletes data.
const DATA_HOLDERS: [&str; 2] = ["PersistentVolumeClaim", "Namespace"];

/// The objects that one version of a deployment puts into a cluster, and their releases.
pub(super) struct AppliedObjects {
    rendered: Arc<ManifestSet>,
    /// The index of each object in `set`.
    positions: HashMap<ObjectKey, usize>,
    /// The PersistentVolumeClaims and Namespaces in folders that are applied but were not rendered.
    /// They are parsed straight from their files.
    unrendered_objects: HashMap<ObjectKey, Object>,
    /// The objects of each rendered release.
    objects_by_release: Vec<OwnedObjects>,
    /// Every release that this version declares, whether it was rendered or not.
    declared: Vec<DeclaredRelease>,
}

struct DeclaredRelease {
    summary: ReleaseSummary,
    /// The files that the release applies. Empty unless it applies a folder.
    files: BTreeSet<PathBuf>,
}

impl DeclaredRelease {
    /// Whether this release applies the declaration of the `other`, and not the other way round.
    fn is_parent_of(&self, other: &Self) -> bool {
        self.files.contains(&*other.summary.file) && !other.files.contains(&*self.summary.file)
    }
}

impl AppliedObjects {
    pub(super) fn new(side: &mut ComparedSide<'_>, rendered: &RenderedDeployment) -> Self {
        let RenderedDeployment { subject: deployment, manifests: set } = rendered;
        let releases = deployment.releases();
        let owned = releases.map_or_default(|releases| releases.owned.clone());

        let mut declared = Vec::new();
        for summary in releases.into_iter().flat_map(|releases| &releases.declared) {
            let files = if summary.is_folder {
                side.input_graph.release_inputs(summary).files
            } else {
                BTreeSet::new()
            };
            declared.push(DeclaredRelease { summary: summary.clone(), files });
        }

        let mut unrendered_files: BTreeSet<PathBuf> =
            releases.into_iter().flat_map(Releases::skipped_files).collect();
        unrendered_files.extend(files_of_unrendered(&declared, &owned, set));
        let unrendered_objects = unrendered_files
            .iter()
            .flat_map(|file| data_holders_in(file, side.version))
            .map(|object| (object.key(), object))
            .collect();

        let positions =
            set.objects.iter().enumerate().map(|(index, object)| (object.key(), index)).collect();
        Self {
            rendered: Arc::clone(set),
            positions,
            unrendered_objects,
            objects_by_release: owned,
            declared,
        }
    }

    /// Finds an object, whether it was rendered or not.
    ///
    /// Manifests often omit the namespace, so a key may not match exactly. A key without a
    /// namespace also finds a rendered object in `default`. An unrendered object in `default`
    /// matches a key with any namespace, because its file may simply name none.
    pub(super) fn find(&self, key: &ObjectKey) -> Option<&Object> {
        if let Some(position) = self.positions.get(key) {
            return Some(&self.rendered.objects[*position]);
        }

        let in_default = ObjectKey { namespace: "default".into(), ..key.clone() };
        if key.namespace.is_empty()
            && let Some(position) = self.positions.get(&in_default)
        {
            return Some(&self.rendered.objects[*position]);
        }
        self.unrendered_objects.get(key).or_else(|| self.unrendered_objects.get(&in_default))
    }

    /// Returns the PersistentVolumeClaims and Namespaces, whether they were rendered or not.
    pub(super) fn data_holders(&self) -> impl Iterator<Item = &Object> {
        let rendered = self.rendered.objects.iter().filter(|object| holds_data(object));
        rendered.chain(self.unrendered_objects.values())
    }

    /// Returns the releases that apply an object directly.
    ///
    /// If no release has rendered the object, its file decides. When a release applies the folder
    /// `apps`, which declares another release for `apps/redis`, both include the files of
    /// `apps/redis`. Only the inner release then counts as their owner.
    fn owners(&self, object: &Object) -> Vec<&OwningRelease> {
        let key = object.key();
        let by_rendering: Vec<&OwningRelease> = self
            .objects_by_release
            .iter()
            .filter(|owned| owned.has(&key))
            .map(|owned| &owned.owner)
            .collect();
        if !by_rendering.is_empty() {
            return by_rendering;
        }

        let file = &*object.place.file;
        let with_file: Vec<&DeclaredRelease> =
            self.declared.iter().filter(|release| release.files.contains(file)).collect();
        let mut innermost = Vec::new();
        for &release in &with_file {
            if !with_file.iter().any(|other| release.is_parent_of(other)) {
                innermost.push(&release.summary.owner);
            }
        }
        innermost
    }

    /// Returns the owners of an object, the owners of their declarations, and so on.
    pub(super) fn releases_of(&self, object: &Object) -> BTreeSet<&OwningRelease> {
        let mut releases = BTreeSet::new();
        let mut pending = self.owners(object);
        while let Some(owner) = pending.pop() {
            if releases.insert(owner)
                && let Some(declaration) = self.find(&owner.key)
            {
                pending.extend(self.owners(declaration));
            }
        }
        releases
    }

    /// Returns why the change from this version to `after` deletes the object `old`, or `None` if
    /// it stays.
    ///
    /// `new` is the same object in `after`, if that version has it. Even then the object may be
    /// deleted and created again, which counts as a removal.
    pub(super) fn removal(
        &self,
        after: &Self,
        old: &Object,
        new: Option<&Object>,
    ) -> Option<ObjectRemoval> {
        new.and_then(|new| new.recreation(old))
            .or_else(|| self.removal_by_owner(after, old, new, &mut BTreeSet::new()))
    }

    /// Returns why one of its releases deletes the object. `visited` has the declarations that were
    /// followed already.
    fn removal_by_owner(
        &self,
        after: &Self,
        old: &Object,
        new: Option<&Object>,
        visited: &mut BTreeSet<ObjectKey>,
    ) -> Option<ObjectRemoval> {
        let old_owners = self.owners(old);
        let new_owners = new.map_or_default(|new| after.owners(new));
        if old_owners.is_empty() {
            // No release applied the object before. It is removed if it is gone, or if it was a
            // plain manifest and now comes from the chart of a release. It stays if a new release
            // merely begins to apply its folder.
            let is_removed = new.is_none_or(|new| {
                let has_moved_into_chart = new.is_of_chart() && !old.is_of_chart();
                has_moved_into_chart && !new_owners.is_empty()
            });
            return if is_removed { old.removal_without_owner() } else { None };
        }

        let mut removals = Vec::new();
        for owner in old_owners {
            let successor = after.same_release(owner);
            let declaration_removal = successor.and_then(|successor| {
                self.removal_of_declaration(after, owner, successor, visited)
            });
            // The release drops the object if it is no longer among the object's owners.
            let is_dropped =
                !new_owners.iter().any(|new_owner| new_owner.is_same_declaration(owner));
            removals.extend(owner.removal_of_object(
                old,
                successor,
                is_dropped,
                declaration_removal,
            ));
        }

        // Some removals happen only with certain versions of the tool. Prefer one that happens with
        // all: it has no `kept_by_versions`, and so sorts first.
        removals.into_iter().min_by_key(|removal| removal.kept_by_versions.is_some())
    }

    /// Finds the release of this version that is the same as an `owner` of the other version.
    fn same_release(&self, owner: &OwningRelease) -> Option<&OwningRelease> {
        let owners = || self.declared.iter().map(|release| &release.summary.owner);
        let equal = owners().find(|candidate| *candidate == owner);
        equal.or_else(|| owners().find(|candidate| candidate.is_same_declaration(owner)))
    }

    /// Returns why the change deletes the declaration of a release that both versions have. For
    /// example, a `HelmRelease` moves from one parent release to another, and the old parent
    /// deletes it.
    ///
    /// `owner` is the release in this version, and `successor` is the same release in `after`.
    fn removal_of_declaration(
        &self,
        after: &Self,
        owner: &OwningRelease,
        successor: &OwningRelease,
        visited: &mut BTreeSet<ObjectKey>,
    ) -> Option<ObjectRemoval> {
        let old = self.find(&owner.key)?;
        // A release may apply its own declaration, which would make this recursion endless.
        if !visited.insert(owner.key.clone()) {
            return None;
        }

        let new = after.find(&successor.key)?;
        self.removal_by_owner(after, old, Some(new), visited)
    }
}

/// Returns the files of each declared release that was not rendered. A release counts as rendered
/// if it is in `owned`, or if an object of `set` comes from one of its files.
fn files_of_unrendered(
    declared: &[DeclaredRelease],
    owned: &[OwnedObjects],
    set: &ManifestSet,
) -> Vec<PathBuf> {
    let rendered_files: BTreeSet<&PathBuf> =
        set.objects.iter().map(|object| &*object.place.file).collect();

    let mut files = Vec::new();
    for release in declared {
        let is_rendered =
            owned.iter().any(|owned| owned.owner.is_same_declaration(&release.summary.owner))
                || release.files.iter().any(|file| rendered_files.contains(file));
        if !is_rendered {
            files.extend(release.files.iter().cloned());
        }
    }
    files
}

/// Parses a file, and returns its PersistentVolumeClaims and Namespaces.
fn data_holders_in(file: &Path, version: &VersionCheckout) -> Vec<Object> {
    if !is_manifest_name(file) || !version.trust.is_inside_repository(file) {
        return Vec::new();
    }

    // A file that cannot be read is reported when its folder is rendered.
    let text = text::read_searchable(&file.under(version.working_folder_as_root()));
    if !DATA_HOLDERS.iter().any(|kind| text.contains(kind)) {
        return Vec::new();
    }
    let Ok(set) = ManifestSet::parse(&text, file) else { return Vec::new() };
    set.objects.into_iter().filter(holds_data).collect()
}

fn holds_data(object: &Object) -> bool {
    DATA_HOLDERS.contains(&object.kind())
}
