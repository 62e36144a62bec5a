//! Chooses the manifest files for the system that `init` adds to the config file.
//!
//! A folder of plain manifests may hold alternative setups of Redis. The choice keeps the files
//! that the user's documents apply and those of their applications, and leaves out the
//! alternatives and scaffolds.

use super::{DiscoveredRedis, choice::is_scaffold, links::ManifestLinks};
use redis_conformance_base::text;
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectIndex, Roles,
    guard::canonical_path,
    inventory::{CandidateKind, is_example},
    is_kustomization_file, normalize_path, relative,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The values of the keys `manifests` and `with` of a system in the config file.
pub(super) struct SystemManifests {
    pub(super) paths: Vec<PathBuf>,
    /// Files outside `paths` that define objects which the Redis needs.
    pub(super) with: Vec<PathBuf>,
}

impl SystemManifests {
    /// Returns the manifests of the deployment of `redis`.
    ///
    /// If those are a kustomization or chart with plain manifests beside it, only the files that
    /// Redis or its clients need are kept of the latter.
    pub(super) fn of_deployment(redis: &DiscoveredRedis<'_>) -> Self {
        let deployment = redis.deployment;
        let candidate = &deployment.candidate;
        let whole = Self { paths: redis.paths(), with: candidate.supporting_files.clone() };
        let Some((folder, plain_files)) = candidate.rendered_folder_and_plain_files() else {
            return whole;
        };
        // A plain file may declare a release of that folder, and hold its values.
        let Ok((set, releases)) = &deployment.loaded else { return whole };
        if !releases.declared.is_empty() {
            return whole;
        }

        let file_of = |object: &Object| canonical_path(&object.place.file);
        let scaffolds: BTreeSet<PathBuf> =
            set.objects.iter().filter(|object| is_scaffold(object)).map(file_of).collect();
        let needed: BTreeSet<PathBuf> =
            ObjectIndex::new(set).relevant(&deployment.roles).map(file_of).collect();
        let with = plain_files.iter().filter(|file| {
            let file = canonical_path(file);
            needed.contains(&file) && !scaffolds.contains(&file)
        });
        Self {
            paths: vec![normalize_path(folder)],
            with: with.map(|file| normalize_path(file)).collect(),
        }
    }

    /// Returns the ways to name the manifests of `redis`, the best first: as the whole deployment,
    /// or as a list of chosen files.
    ///
    /// The whole deployment comes first if all its files are chosen. The list is still offered
    /// then, because a folder with a file that is no manifest cannot be read as a whole.
    pub(super) fn choices(redis: &DiscoveredRedis<'_>, links: &ManifestLinks) -> Vec<Self> {
        let whole = Self::of_deployment(redis);
        let Some(deployment_files) = plain_files(redis) else { return vec![whole] };

        let chosen = choose(&redis.workload_file(), &deployment_files, links);
        let are_all_chosen = deployment_files == chosen.iter().cloned().collect();
        let current_folder = canonical_path(Path::new("."));
        let file_list = Self {
            paths: chosen.iter().map(|file| relative(&current_folder, file)).collect(),
            with: Vec::new(),
        };
        if are_all_chosen { vec![whole, file_list] } else { vec![file_list, whole] }
    }

    /// Adds the objects in the files of `with` to `set`, which was loaded from `paths`.
    pub(super) fn add_supporting_objects(
        &self,
        redis: &DiscoveredRedis<'_>,
        set: &mut ManifestSet,
    ) {
        let Ok((whole_set, _)) = &redis.deployment.loaded else { return };
        let files: BTreeSet<PathBuf> = self.with.iter().map(|file| canonical_path(file)).collect();
        for object in &whole_set.objects {
            let is_supporting = files.contains(&canonical_path(&object.place.file));
            if is_supporting && set.get(&object.key()).is_none() {
                set.objects.push(object.clone());
            }
        }
    }
}

/// Returns the files that define the objects of the deployment. `None` unless all are plain
/// manifests, which need no rendering.
fn plain_files(redis: &DiscoveredRedis<'_>) -> Option<BTreeSet<PathBuf>> {
    let (manifest_set, releases) = redis.deployment.loaded.as_ref().ok()?;
    if redis.deployment.candidate.kind != CandidateKind::Manifests || !releases.declared.is_empty()
    {
        return None;
    }
    let files: BTreeSet<PathBuf> =
        manifest_set.objects.iter().map(|object| canonical_path(&object.place.file)).collect();
    let are_all_plain = files.iter().all(|file| ManifestFile::read(file).is_some());
    are_all_plain.then_some(files)
}

/// Chooses the files of a system. If two files define one object differently, the one that the
/// documents apply or name wins.
///
/// `links` has the files that the user's documents mention (`named`), and those that their
/// `kubectl` commands apply (`applied`).
fn choose(
    redis_file: &Path,
    deployment_files: &BTreeSet<PathBuf>,
    links: &ManifestLinks,
) -> Vec<PathBuf> {
    let current_folder = canonical_path(Path::new("."));
    let is_applied = |file: &Path| links.applied.iter().any(|applied| applied == file);
    let documents_apply_redis = is_applied(redis_file);

    // If two candidates conflict, the earlier one is chosen.
    let mut candidates = vec![redis_file];
    if documents_apply_redis {
        candidates.extend(links.applied.iter().map(PathBuf::as_path));
    }
    let named = links.named.iter().filter(|file| !is_example(&current_folder, file));
    candidates.extend(named.chain(deployment_files).map(PathBuf::as_path));
    candidates.retain(|file| file.starts_with(&current_folder) || deployment_files.contains(*file));

    let mut chosen: Vec<ManifestFile> = Vec::new();
    for file in candidates.into_iter().filter_map(ManifestFile::read) {
        // If the documents apply `redis.yaml`, then a `redis-ha.yaml` beside it that they do not
        // apply is an alternative setup. If they do not say what to apply, each Redis and Sentinel
        // of the deployment belongs to the setup.
        let is_part_of_setup = if documents_apply_redis {
            is_applied(&file.path)
        } else {
            deployment_files.contains(&file.path)
        };
        let is_alternative_setup = file.has_servers && !is_part_of_setup;
        let is_other_scaffold = file.path != redis_file && file.objects.iter().any(is_scaffold);
        if is_alternative_setup || is_other_scaffold {
            continue;
        }

        let has_conflict = chosen.iter().any(|other| other.conflicts_with(&file));
        if !has_conflict {
            chosen.push(file);
        }
    }
    chosen.into_iter().map(|file| file.path).collect()
}

struct ManifestFile {
    path: PathBuf,
    objects: Vec<Object>,
    /// Whether it defines a Redis or a Sentinel.
    has_servers: bool,
}

impl ManifestFile {
    /// Parses the file. Returns `None` for a kustomization, and for anything but a file with
    /// Kubernetes objects.
    fn read(path: &Path) -> Option<Self> {
        if !path.is_file() || is_kustomization_file(path) {
            return None;
        }

        let text = text::read_searchable(path);
        let set = ManifestSet::parse(&text, path).ok()?;
        if set.objects.is_empty() {
            return None;
        }

        let has_servers = Roles::of(&set).servers().next().is_some();
        Some(Self { path: path.to_owned(), objects: set.objects, has_servers })
    }

    /// Whether both are the same file, or define one object differently. Objects of the kind
    /// `Namespace` may differ.
    fn conflicts_with(&self, other: &Self) -> bool {
        let differs = |own: &Object| {
            other.objects.iter().any(|theirs| theirs.key() == own.key() && theirs.json != own.json)
        };
        self.path == other.path
            || self.objects.iter().filter(|object| object.kind() != "Namespace").any(differs)
    }
}
