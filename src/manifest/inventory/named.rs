//! Groups the paths of a command line. Plain manifests that need each other are one deployment, as
//! with `kubectl apply -f A -f B`.

use super::{Candidate, Kind, projects};
use crate::{
    base::root::Under as _,
    manifest::{
        Index, LoadOptions, ManifestSet, Object, ObjectKey, Roles,
        object::{files, json::every_text},
        redis::untested,
        render::{plan::plain_files, release::may_declare},
        roles::has_words,
    },
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// A file or a folder of plain manifests.
struct NamedPath {
    path: PathBuf,
    is_folder: bool,
    set: ManifestSet,
    roles: Roles,
    keys: BTreeSet<ObjectKey>,
}

impl NamedPath {
    /// `None` for any other path, and for one that cannot be read: loading it alone reports that.
    fn read(path: &Path, options: &LoadOptions) -> Option<Self> {
        let root = options.root();
        if Candidate::named(path, options).kind != Kind::Manifests {
            return None;
        }

        let mut set = ManifestSet::default();
        for file in plain_files(path, root)? {
            let text = files::read_text(&file, root).ok().filter(|text| !may_declare(text))?;
            set.read_in(&text, &files::normal(&file)).ok()?;
        }
        let written = set.objects.len();
        set.settle();

        let is_folder = path.under(root).is_dir();
        let has_alternatives = is_folder && set.objects.len() < written;
        if written == 0 || has_alternatives || !untested::of_operators(&set).is_empty() {
            return None;
        }
        let keys = set
            .objects
            .iter()
            .filter(|object| object.kind() != "Namespace")
            .map(Object::key)
            .collect();
        Some(Self { path: path.to_owned(), is_folder, roles: Roles::of(&set), set, keys })
    }

    fn has_redis(&self) -> bool {
        !self.roles.redis.is_empty()
    }

    fn overlaps(&self, other: &Self) -> bool {
        !self.keys.is_disjoint(&other.keys)
    }

    /// Whether the two are versions of one server, or of one configuration.
    fn is_rival_of(&self, other: &Self) -> bool {
        if self.path == other.path || self.has_redis() != other.has_redis() {
            return false;
        }
        let has_server = self.roles.servers().chain(other.roles.servers()).next().is_some();
        self.keys
            .intersection(&other.keys)
            .any(|key| has_server || ["ConfigMap", "Secret"].contains(&key.kind.as_str()))
    }

    /// Whether a script of its replicas may look for a Redis of the other path.
    fn may_follow(&self, other: &Self) -> bool {
        let mut texts = Vec::new();
        for redis in self.roles.redis.iter().filter(|redis| redis.replicates) {
            let Some(container) = self
                .set
                .get(&redis.server.id.workload)
                .and_then(|object| object.at(&redis.server.id.pointer))
            else {
                continue;
            };
            for field in ["command", "args", "env"] {
                every_text(&container[field], &mut texts);
            }
        }
        let mut services = other.roles.servers().flat_map(|server| &server.services);
        services.any(|service| texts.iter().any(|text| has_words(text, &service.key.name)))
    }
}

/// The paths of each deployment.
pub(super) fn groups(paths: &[PathBuf], options: &LoadOptions) -> Vec<Vec<PathBuf>> {
    let mut groups = projects::merged(paths, options.root());
    if groups.len() < 2 {
        return groups;
    }

    let named: Vec<NamedPath> =
        paths.iter().filter_map(|path| NamedPath::read(path, options)).collect();
    let joined: Vec<Vec<PathBuf>> =
        alternatives(&named).into_iter().map(joined).filter(|group| group.len() > 1).collect();
    groups.retain(|group| !joined.iter().flatten().any(|path| group.contains(path)));
    groups.extend(joined);
    groups
}

/// For each path that has a rival, the paths that can be applied beside it, and then itself: the
/// last path names a deployment. Without rivals, all paths.
fn alternatives(named: &[NamedPath]) -> Vec<Vec<&NamedPath>> {
    let mut groups = Vec::new();
    for own in named.iter().filter(|own| named.iter().any(|other| own.is_rival_of(other))) {
        let mut group = vec![own];
        for other in named {
            if group.iter().all(|member| member.path != other.path && !member.overlaps(other)) {
                group.push(other);
            }
        }
        group.rotate_left(1);
        groups.push(group);
    }
    if !groups.is_empty() {
        return groups;
    }

    // The order matters only for an object that is defined twice.
    let mut all = Vec::from_iter(named);
    if !any_overlap(&all) {
        all.sort_by_key(|one| {
            (one.has_redis(), one.roles.redis.iter().any(|redis| !redis.replicates))
        });
    }
    vec![all]
}

fn any_overlap(paths: &[&NamedPath]) -> bool {
    paths
        .iter()
        .enumerate()
        .any(|(index, one)| paths[..index].iter().any(|other| one.overlaps(other)))
}

/// Those of the paths that are one deployment; none if each is complete by itself.
fn joined(mut paths: Vec<&NamedPath>) -> Vec<PathBuf> {
    let mut set = ManifestSet {
        objects: paths.iter().flat_map(|one| one.set.objects.clone()).collect(),
        remarks: Vec::new(),
    };
    set.settle();
    let index = Index::of(&set);
    let roles = Roles::of_index(&index);
    if roles.redis.is_empty() {
        return Vec::new();
    }

    // A shell pattern names unrelated files too. An unrelated folder was named for a Redis that it
    // does not have.
    let needed: BTreeSet<ObjectKey> = index.relevant(&roles).map(Object::key).collect();
    paths.retain(|one| !one.is_folder || !one.keys.is_disjoint(&needed));
    let workload = |redis: usize| roles.redis[redis].server.id.workload.clone();
    let sets: Vec<BTreeSet<ObjectKey>> =
        roles.sets(&index).into_iter().map(|set| set.into_iter().map(workload).collect()).collect();
    if paths.iter().all(|one| is_complete(one, &paths, &sets)) {
        return Vec::new();
    }

    paths.into_iter().map(|one| one.path.clone()).collect()
}

fn is_complete(own: &NamedPath, all: &[&NamedPath], sets: &[BTreeSet<ObjectKey>]) -> bool {
    let splits_a_set =
        sets.iter().any(|set| !set.is_disjoint(&own.keys) && !set.is_subset(&own.keys));
    if !own.has_redis() || splits_a_set {
        return false;
    }

    let missing = Index::of(&own.set).missing(&own.roles);
    all.iter()
        .filter(|other| other.path != own.path)
        .all(|other| missing.is_disjoint(&other.keys) && !own.may_follow(other))
}
