//! Groups the paths of a command line. Plain manifests that need each other are one deployment, as
//! with `kubectl apply -f A -f B`.

use super::{CandidateKind, DeploymentCandidate, projects};
use crate::{
    LoadOptions, ManifestSet, Object, ObjectIndex, ObjectKey, Roles,
    object::{files, json::every_text},
    redis::untested,
    render::{plan::plain_files, release::may_declare_release},
    roles::has_words,
};
use redis_conformance_base::root::Under as _;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// A file or a folder of plain manifests that the user named.
struct NamedPath {
    path: PathBuf,
    is_folder: bool,
    set: ManifestSet,
    roles: Roles,
    /// The keys of its objects, except for namespaces.
    keys: BTreeSet<ObjectKey>,
}

impl NamedPath {
    /// Returns `None` if the path holds anything but plain manifests. Also returns `None` if it
    /// cannot be read: it is then loaded alone, which reports the error.
    fn read(path: &Path, options: &LoadOptions) -> Option<Self> {
        let root = options.root();
        if DeploymentCandidate::from_path(path, options).kind != CandidateKind::Manifests {
            return None;
        }

        let mut set = ManifestSet::default();
        for file in plain_files(path, root)? {
            let text =
                files::read_text(&file, root).ok().filter(|text| !may_declare_release(text))?;
            set.add_file_text(&text, &files::normalize_path(&file)).ok()?;
        }
        let count_with_duplicates = set.objects.len();
        set.finalize();

        // `finalize` removes duplicates. A folder that defines an object twice may hold
        // alternatives, such as `dev/redis.yaml` and `prod/redis.yaml`, and is not one deployment.
        let is_folder = path.under(root).is_dir();
        let has_alternatives = is_folder && set.objects.len() < count_with_duplicates;
        if count_with_duplicates == 0 || has_alternatives {
            return None;
        }

        let needs_operator = !untested::needing_controllers(&set).is_empty();
        if needs_operator {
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

    fn has_master(&self) -> bool {
        self.roles.redis.iter().any(|redis| !redis.replicates)
    }

    /// Whether both paths define the same object.
    fn overlaps(&self, other: &Self) -> bool {
        !self.keys.is_disjoint(&other.keys)
    }

    /// Whether the two paths are alternative versions of one server, or of one configuration. For
    /// example, `redis-dev.yaml` and `redis-prod.yaml` both define the StatefulSet `redis`.
    fn is_alternative_to(&self, other: &Self) -> bool {
        if self.path == other.path || self.has_redis() != other.has_redis() {
            return false;
        }

        // If either has a Redis or a Sentinel, any common object makes them alternatives. Otherwise
        // only a common ConfigMap or Secret does.
        let has_server = self.roles.servers().chain(other.roles.servers()).next().is_some();
        self.keys
            .intersection(&other.keys)
            .any(|key| has_server || ["ConfigMap", "Secret"].contains(&key.kind.as_str()))
    }

    /// Whether a replica of this path may follow a Redis of the other path. That is so if its
    /// command or its variables mention a Service of that Redis.
    fn may_replicate_from(&self, other: &Self) -> bool {
        let mut texts = Vec::new();
        for replica in self.roles.redis.iter().filter(|redis| redis.replicates) {
            let id = &replica.server.id;
            let Some(workload) = self.set.get(&id.workload) else { continue };
            let Some(container) = workload.at(&id.pointer) else { continue };
            for field in ["command", "args", "env"] {
                every_text(&container[field], &mut texts);
            }
        }

        let mut services = other.roles.servers().flat_map(|server| &server.services);
        services.any(|service| texts.iter().any(|text| has_words(text, &service.key.name)))
    }
}

/// Groups the paths, so that each group is one deployment.
pub(super) fn groups(paths: &[PathBuf], options: &LoadOptions) -> Vec<Vec<PathBuf>> {
    let mut groups = projects::group_arguments(paths, options.root());
    if groups.len() < 2 {
        return groups;
    }

    let named_paths: Vec<NamedPath> =
        paths.iter().filter_map(|path| NamedPath::read(path, options)).collect();
    let joined: Vec<Vec<PathBuf>> = combinations(&named_paths)
        .into_iter()
        .map(dependent_paths)
        .filter(|group| group.len() > 1)
        .collect();

    // A path that is in a joined group no longer forms a group of its own.
    groups.retain(|group| !joined.iter().flatten().any(|path| group.contains(path)));
    groups.extend(joined);
    groups
}

/// Returns the combinations of paths that can be applied together: one for each path that has an
/// alternative. If no path has one, the only combination has all paths.
///
/// For `config.yaml dev.yaml prod.yaml`, where the last two define the same Redis, these are
/// `config.yaml dev.yaml` and `config.yaml prod.yaml`.
fn combinations(named_paths: &[NamedPath]) -> Vec<Vec<&NamedPath>> {
    let mut combinations = Vec::new();
    for path in named_paths {
        if named_paths.iter().any(|other| path.is_alternative_to(other)) {
            combinations.push(combination_with(path, named_paths));
        }
    }
    if !combinations.is_empty() {
        return combinations;
    }

    // The last path gives the deployment its name, so sort the one with the master to the end. But
    // keep the user's order if an object is defined twice, because the order then matters.
    let mut paths: Vec<&NamedPath> = named_paths.iter().collect();
    if !any_overlap(&paths) {
        paths.sort_by_key(|path| (path.has_redis(), path.has_master()));
    }
    vec![paths]
}

/// Returns the paths that can be applied beside `main`, followed by `main` itself, because the last
/// path names a deployment.
fn combination_with<'n>(main: &'n NamedPath, named_paths: &'n [NamedPath]) -> Vec<&'n NamedPath> {
    let mut combination = vec![main];
    for other in named_paths {
        if combination.iter().all(|member| member.path != other.path && !member.overlaps(other)) {
            combination.push(other);
        }
    }
    // Move `main` from the front to the end.
    combination.rotate_left(1);
    combination
}

fn any_overlap(paths: &[&NamedPath]) -> bool {
    for (index, path) in paths.iter().enumerate() {
        if paths[..index].iter().any(|earlier| path.overlaps(earlier)) {
            return true;
        }
    }
    false
}

/// Returns those of the paths that form one deployment. The result is empty if they have no Redis,
/// or if each path is complete by itself.
fn dependent_paths(mut paths: Vec<&NamedPath>) -> Vec<PathBuf> {
    let objects = paths.iter().flat_map(|named| named.set.objects.clone()).collect();
    let mut set = ManifestSet::of(objects);
    set.finalize();
    let index = ObjectIndex::new(&set);
    let roles = Roles::from_index(&index);
    if roles.redis.is_empty() {
        return Vec::new();
    }

    // A file that Redis does not need stays in the group, because a shell pattern such as `*.yaml`
    // names such files too. Such a folder is left out: the user named it expecting a Redis, and
    // should learn that it has none.
    let needed: BTreeSet<ObjectKey> = index.relevant(&roles).map(Object::key).collect();
    paths.retain(|named| {
        let is_unrelated_folder = named.is_folder && named.keys.is_disjoint(&needed);
        !is_unrelated_folder
    });

    let replication_sets = replication_sets(&index, &roles);
    if paths.iter().all(|named| is_self_contained(named, &paths, &replication_sets)) {
        return Vec::new();
    }

    paths.into_iter().map(|named| named.path.clone()).collect()
}

/// Returns the groups of Redis workloads that belong together, such as a master and its replicas.
fn replication_sets(index: &ObjectIndex<'_>, roles: &Roles) -> Vec<BTreeSet<ObjectKey>> {
    let workload = |position: usize| roles.redis[position].server.id.workload.clone();
    roles
        .replication_sets(index)
        .into_iter()
        .map(|set| set.into_iter().map(workload).collect())
        .collect()
}

/// Whether a path has a Redis that needs nothing from the other paths.
fn is_self_contained(
    named: &NamedPath,
    all_paths: &[&NamedPath],
    replication_sets: &[BTreeSet<ObjectKey>],
) -> bool {
    // For example, the path has the master, and another path has its replicas.
    let has_part_of_a_set = replication_sets
        .iter()
        .any(|set| !set.is_disjoint(&named.keys) && !set.is_subset(&named.keys));
    if !named.has_redis() || has_part_of_a_set {
        return false;
    }

    let missing = ObjectIndex::new(&named.set).missing(&named.roles);
    all_paths
        .iter()
        .filter(|other| other.path != named.path)
        .all(|other| missing.is_disjoint(&other.keys) && !named.may_replicate_from(other))
}
