//! The objects that one version of a deployment puts into a cluster, each with the release that
//! applies it.

use super::side::{Rendered, Side};
use crate::{
    base::root::Under as _,
    manifest::{
        Listed, ManifestSet, Object, ObjectKey, Owned, Owner, Releases, Removal, is_manifest_name,
    },
};
use std::{
    collections::{BTreeSet, HashMap},
    fs,
    path::PathBuf,
    sync::Arc,
};

/// Deleting one of these deletes data.
const HOLDERS: [&str; 2] = ["PersistentVolumeClaim", "Namespace"];

pub(super) struct Stock {
    set: Arc<ManifestSet>,
    positions: HashMap<ObjectKey, usize>,
    /// The claims and namespaces of the folders that are applied and not rendered, as they are
    /// written.
    written: HashMap<ObjectKey, Object>,
    owned: Vec<Owned>,
    /// Each with its files, if it applies a folder.
    declared: Vec<(Listed, BTreeSet<PathBuf>)>,
}

impl Stock {
    pub(super) fn of(side: &mut Side<'_>, Rendered { subject, set }: &Rendered) -> Self {
        let releases = subject.releases();
        let owned = releases.map(|all| all.owned.clone()).unwrap_or_default();
        let with_files = |one: &Listed| {
            (
                one.clone(),
                if one.is_folder { side.graph.of_release(one).files } else { BTreeSet::new() },
            )
        };
        let declared: Vec<(Listed, BTreeSet<PathBuf>)> =
            releases.into_iter().flat_map(|all| &all.declared).map(with_files).collect();
        let read: BTreeSet<&PathBuf> =
            set.objects.iter().map(|object| &*object.place.file).collect();
        let mut unread: BTreeSet<PathBuf> =
            releases.into_iter().flat_map(Releases::skipped_files).collect();
        for (release, files) in &declared {
            if !owned.iter().any(|one| one.owner.is(&release.owner))
                && !files.iter().any(|file| read.contains(file))
            {
                unread.extend(files.iter().cloned());
            }
        }
        // A file that cannot be read is reported when its folder is rendered.
        let objects_in = |file: &PathBuf| {
            let text = fs::read_to_string(file.under(side.version.root()))
                .ok()
                .filter(|text| HOLDERS.iter().any(|kind| text.contains(kind)))?;
            Some(ManifestSet::parse(&text, file).ok()?.objects)
        };
        let files = unread
            .iter()
            .filter(|file| is_manifest_name(file) && side.version.trust.is_inside(file));
        let written = files
            .filter_map(objects_in)
            .flatten()
            .filter(|object| HOLDERS.contains(&object.kind()));
        Self {
            set: Arc::clone(set),
            positions: set
                .objects
                .iter()
                .enumerate()
                .map(|(position, object)| (object.key(), position))
                .collect(),
            written: written.map(|object| (object.key(), object)).collect(),
            owned,
            declared,
        }
    }

    /// An object that is only written, or a declaration, may lack its namespace.
    pub(super) fn find(&self, key: &ObjectKey) -> Option<&Object> {
        let in_default = ObjectKey { namespace: "default".into(), ..key.clone() };
        let position = self
            .positions
            .get(key)
            .or_else(|| self.positions.get(&in_default).filter(|_| key.namespace.is_empty()));
        position
            .map(|position| &self.set.objects[*position])
            .or_else(|| self.written.get(key))
            .or_else(|| self.written.get(&in_default))
    }

    /// Its claims and namespaces.
    pub(super) fn holders(&self) -> impl Iterator<Item = &Object> {
        self.set
            .objects
            .iter()
            .filter(|object| HOLDERS.contains(&object.kind()))
            .chain(self.written.values())
    }

    /// The releases that apply an object. If none has rendered it, those are the innermost ones
    /// that have its file.
    fn owners(&self, object: &Object) -> Vec<&Owner> {
        let key = object.key();
        let rendering: Vec<&Owner> =
            self.owned.iter().filter(|one| one.has(&key)).map(|one| &one.owner).collect();
        if !rendering.is_empty() {
            return rendering;
        }
        let having: Vec<&(Listed, BTreeSet<PathBuf>)> =
            self.declared.iter().filter(|(_, files)| files.contains(&*object.place.file)).collect();
        let is_above_another = |release: &Listed, files: &BTreeSet<PathBuf>| {
            having
                .iter()
                .any(|(other, its)| files.contains(&*other.file) && !its.contains(&*release.file))
        };
        having
            .iter()
            .copied()
            .filter(|(release, files)| !is_above_another(release, files))
            .map(|(release, _)| &release.owner)
            .collect()
    }

    /// The owners of an object, the owners of their declarations, and so on.
    pub(super) fn releases_of(&self, object: &Object) -> BTreeSet<&Owner> {
        let (mut all, mut open) = (BTreeSet::new(), self.owners(object));
        while let Some(owner) = open.pop() {
            if all.insert(owner) {
                open.extend(
                    self.find(&owner.key)
                        .into_iter()
                        .flat_map(|declaration| self.owners(declaration)),
                );
            }
        }
        all
    }

    /// Why the change to `after` deletes an object of this version, even if it then creates it
    /// again.
    pub(super) fn removal(
        &self,
        after: &Self,
        old: &Object,
        new: Option<&Object>,
    ) -> Option<Removal> {
        new.and_then(|new| new.recreation(old))
            .or_else(|| self.removal_by_owner(after, old, new, &mut BTreeSet::new()))
    }

    fn removal_by_owner(
        &self,
        after: &Self,
        old: &Object,
        new: Option<&Object>,
        seen: &mut BTreeSet<ObjectKey>,
    ) -> Option<Removal> {
        let (owners, owners_now) =
            (self.owners(old), new.map(|new| after.owners(new)).unwrap_or_default());
        if owners.is_empty() {
            // The files of a folder that gets its first declaration stay where they are. The
            // release of a chart takes objects out of them.
            let has_left = new.is_none_or(|new| {
                new.is_of_chart() && !old.is_of_chart() && !owners_now.is_empty()
            });
            return old.removal_without_owner().filter(|_| has_left);
        }
        let by = |owner: &Owner| {
            let all = || after.declared.iter().map(|(release, _)| &release.owner);
            let now = all().find(|now| *now == owner).or_else(|| all().find(|now| now.is(owner)));
            let above = now.zip(self.find(&owner.key)).filter(|_| seen.insert(owner.key.clone()));
            let of_declaration = above.and_then(|(now, declaration)| {
                self.removal_by_owner(after, declaration, Some(after.find(&now.key)?), seen)
            });
            owner.deletes(old, now, !owners_now.iter().any(|now| now.is(owner)), of_declaration)
        };
        owners.into_iter().filter_map(by).min_by_key(|removal| removal.unless.is_some())
    }
}
