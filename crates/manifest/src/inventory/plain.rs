//! Groups the plain manifests of a directory tree into candidates.
//!
//! Plain manifests have no kustomization or chart that says which files belong together. A folder
//! becomes one candidate if its files can be applied together. Otherwise each file with a Redis
//! becomes a candidate, together with the other files that this Redis needs.
//!
//! Throughout, `top` is the folder at which the search began, and `folder` is the one being
//! grouped.

use super::{CandidateKind, DeploymentCandidate, rendered::RenderedPaths};
use crate::{
    LoadOptions, ManifestError, ManifestSet, Object, ObjectIndex, ObjectKey, Roles, Workload,
    object::{files, index::service_selects},
    redis::{redis_content::is_about_redis, untested},
    render::{
        mapped_images::mark_redis_containers,
        plan::{RenderPlan, hints_at_redis},
        sources::find_releases,
    },
};
use redis_conformance_base::products::{mentions_any_server, mentions_redis};
use std::{
    cell::{LazyCell, OnceCell},
    collections::{BTreeMap, BTreeSet, HashMap},
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// Words in the paths of files that are not applied with the others.
const EXAMPLE_WORDS: [&str; 9] =
    ["example", "examples", "sample", "samples", "docs", "test", "tests", "e2e", "fixtures"];

/// Kinds that the files of two different Redis deployments in one folder may both define.
const SHAREABLE_KINDS: [&str; 4] = ["ConfigMap", "Secret", "Service", "PersistentVolumeClaim"];

/// The part that a file contributes to a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileContent {
    /// No Redis and no release, but perhaps objects that a Redis needs.
    Supporting,
    /// Replicas or Sentinels, which belong to a master.
    Followers,
    /// Releases of Flux, Argo CD or helmfile.
    Releases,
    /// A Redis, or something that may be one.
    Redis,
}

/// A file of plain manifests.
pub(super) struct PlainFile {
    pub(super) path: PathBuf,
    /// The objects as they are written.
    objects: Result<ManifestSet, BrokenFile>,
    /// Computed on demand, because most files of a folder that is one deployment never need it.
    analysis: OnceLock<FileAnalysis>,
    options: LoadOptions,
}

/// A file that cannot be read or parsed.
struct BrokenFile {
    /// Empty if the file cannot be read at all.
    text: String,
    reason: String,
}

/// The content of a file, and the objects that it lacks.
struct FileAnalysis {
    content: FileContent,
    /// The objects that the file's Redis needs and that the file does not define.
    missing: BTreeSet<ObjectKey>,
}

impl FileAnalysis {
    /// Returns a cell that is already filled, for a file whose content is clear without analysis.
    fn known(content: FileContent) -> OnceLock<Self> {
        Self { content, missing: BTreeSet::new() }.into()
    }
}

impl PlainFile {
    /// Parses a file, given the result of reading it. Returns `None` if it is not a manifest.
    pub(super) fn parse(
        path: &Path,
        text: Result<String, ManifestError>,
        options: &LoadOptions,
    ) -> Option<Self> {
        let text = match text {
            Ok(text) => text,
            Err(error @ ManifestError::NotText { .. }) => {
                return Some(Self::undecodable(path, &error, options));
            }
            Err(error) => return Some(Self::unread(path, &error, options)),
        };

        // Most YAML files without these words are no manifests. One about Redis is still parsed.
        let has_keyword = ["kind", "Kind", "apiVersion"].iter().any(|word| text.contains(word));
        if !has_keyword && !is_about_redis(path, &text) {
            return None;
        }

        let mut set = ManifestSet::default();
        if let Err(error) = set.add_file_text(&text, &files::normalize_path(path)) {
            return Some(Self::broken(path, text, &error, options));
        }

        // Only a file that hints at a Redis needs an analysis, which is made on first use.
        let analysis = if hints_at_redis(&text) {
            OnceLock::new()
        } else {
            FileAnalysis::known(FileContent::Supporting)
        };
        Some(Self { path: path.to_owned(), objects: Ok(set), analysis, options: options.clone() })
    }

    /// Returns a file without objects for one that is too large, or that cannot be opened.
    fn unread(path: &Path, error: &ManifestError, options: &LoadOptions) -> Self {
        match files::read_excerpt(path, options.root()) {
            Ok(excerpt) => Self::broken(path, excerpt, error, options),
            Err(error) => Self::broken(path, String::new(), &error, options),
        }
    }

    /// Returns a file without objects for one in a wrong encoding. It counts as a Redis if it would
    /// have a Redis or a release once it is saved as UTF-8.
    fn undecodable(path: &Path, error: &ManifestError, options: &LoadOptions) -> Self {
        let text = match files::read_searchable(path, options.root()) {
            Ok(text) => text,
            Err(error) => return Self::broken(path, String::new(), &error, options),
        };

        let saved_again = Self::parse(path, Ok(text.clone()), options);
        let may_have_redis =
            mentions_any_server(&text) && saved_again.is_some_and(|file| !file.is_supporting());
        let mut file = Self::broken(path, text, error, options);
        if may_have_redis {
            file.analysis = FileAnalysis::known(FileContent::Redis);
        }
        file
    }

    /// Returns a file without objects, and guesses from its name and text whether it has a Redis.
    fn broken(path: &Path, text: String, error: &ManifestError, options: &LoadOptions) -> Self {
        // A file that we may not read could hold anything. The name counts only if there is no text
        // to go by.
        let is_unreadable = matches!(error, ManifestError::Unreadable { .. });
        let is_named_redis = text.is_empty()
            && mentions_redis(&path.file_name().unwrap_or_default().to_string_lossy());
        let may_have_redis = is_unreadable || is_named_redis || is_about_redis(path, &text);
        let content = if may_have_redis { FileContent::Redis } else { FileContent::Supporting };

        Self {
            path: path.to_owned(),
            objects: Err(BrokenFile { text, reason: error.to_string() }),
            analysis: FileAnalysis::known(content),
            options: options.clone(),
        }
    }

    pub(super) fn for_helmfile(path: &Path, options: &LoadOptions) -> Self {
        Self {
            path: path.to_owned(),
            objects: Ok(ManifestSet::default()),
            analysis: FileAnalysis::known(FileContent::Releases),
            options: options.clone(),
        }
    }

    fn analysis(&self) -> &FileAnalysis {
        self.analysis.get_or_init(|| self.analyze())
    }

    fn content(&self) -> FileContent {
        self.analysis().content
    }

    fn analyze(&self) -> FileAnalysis {
        let has_operator = self
            .objects
            .as_ref()
            .is_ok_and(|written| !untested::needing_controllers(written).is_empty());
        let mut set = combined_set([self]);
        mark_redis_containers(&mut set, &self.options.redis_images);
        let index = ObjectIndex::new(&set);
        let roles = Roles::from_index(&index);

        let has_master = roles.redis.iter().any(|redis| !redis.replicates);
        let may_have_master =
            has_operator || has_master || !untested::unknown_servers(&index, &roles).is_empty();
        let content = if may_have_master {
            FileContent::Redis
        } else if roles.servers().next().is_some() {
            FileContent::Followers
        } else if find_releases(&set.objects, &[], &self.options).is_empty() {
            FileContent::Supporting
        } else {
            FileContent::Releases
        };

        let missing = match content {
            FileContent::Redis | FileContent::Followers => index.missing(&roles),
            FileContent::Releases | FileContent::Supporting => BTreeSet::new(),
        };
        FileAnalysis { content, missing }
    }

    /// Whether the file looks like a patch: it has workloads, and all of them are incomplete.
    pub(super) fn is_patch(&self) -> bool {
        let Ok(set) = &self.objects else { return false };
        set.workloads().next().is_some()
            && set.workloads().all(is_incomplete)
            && untested::needing_controllers(set).is_empty()
    }

    pub(super) fn has_redis(&self) -> bool {
        matches!(self.content(), FileContent::Redis | FileContent::Followers)
    }

    /// Whether the file has no Redis, Sentinel or release, so that it can only add objects to the
    /// deployment of another file.
    pub(super) fn is_supporting(&self) -> bool {
        self.content() == FileContent::Supporting
    }

    /// Whether the file can be the main file of a deployment: it has a master or a release.
    fn is_main(&self) -> bool {
        matches!(self.content(), FileContent::Redis | FileContent::Releases)
    }

    /// Returns the path and the objects, or `None` if the file is broken.
    pub(super) fn into_parsed(self) -> Option<(PathBuf, ManifestSet)> {
        Some((self.path, self.objects.ok()?))
    }

    /// Returns the objects as they are written. A broken file has none.
    fn written_objects(&self) -> &[Object] {
        match &self.objects {
            Ok(set) => &set.objects,
            Err(_) => &[],
        }
    }

    /// Returns the keys of the objects, except for namespaces.
    fn keys(&self) -> impl Iterator<Item = ObjectKey> {
        self.written_objects()
            .iter()
            .filter(|object| object.kind() != "Namespace")
            .map(key_with_namespace)
    }

    fn defines_any(&self, keys: &BTreeSet<ObjectKey>) -> bool {
        self.keys().any(|key| keys.contains(&key))
    }

    fn is_in_same_folder(&self, other: &Self) -> bool {
        self.path.parent() == other.path.parent()
    }
}

/// Whether a workload is too incomplete to be applied, as in a patch that only sets the number of
/// replicas. It then lacks its selector, and also the labels of its pods or all its images.
fn is_incomplete(workload: Workload<'_>) -> bool {
    let lacks_selector = workload.object.at("/spec/selector").is_none();
    let lacks_labels = workload.object.api_version() == "apps/v1" && workload.labels().is_empty();
    let lacks_images = workload.containers().all(|container| container.json["image"].is_null());
    lacks_selector && (lacks_labels || lacks_images)
}

/// Returns the key of an object, with the default namespace if it names none.
fn key_with_namespace(object: &Object) -> ObjectKey {
    let mut key = object.key();
    if key.namespace.is_empty() {
        key.namespace = "default".into();
    }
    key
}

/// Returns one finalized set with copies of the files' objects, without the locations of their
/// fields.
fn combined_set<'f>(files: impl IntoIterator<Item = &'f PlainFile>) -> ManifestSet {
    let objects = files
        .into_iter()
        .flat_map(PlainFile::written_objects)
        .map(|object| Object::made(object.json.clone(), object.place.clone()))
        .collect();

    let mut set = ManifestSet::of(objects);
    set.finalize();
    set
}

/// Whether the path of a file below `top` marks it as an example, a test or documentation.
pub fn is_example(top: &Path, file: &Path) -> bool {
    let below = file.strip_prefix(top).unwrap_or(file).to_string_lossy().to_lowercase();
    below.split(['/', '.', '-', '_']).any(|word| EXAMPLE_WORDS.contains(&word))
}

/// Removes the broken files that no Redis needs, and returns the error of each. A broken file stays
/// if it may have a Redis, or seems to define an object that a Redis lacks.
pub(super) fn remove_unrelated(files: &mut Vec<PlainFile>) -> Vec<String> {
    if !files.iter().any(|file| file.objects.is_err() && file.is_supporting()) {
        return Vec::new();
    }

    let needed: BTreeSet<ObjectKey> = files::parallel_map(files, PlainFile::analysis)
        .into_iter()
        .flat_map(|analysis| &analysis.missing)
        .cloned()
        .collect();
    files
        .extract_if(.., |file| is_broken_and_unneeded(file, &needed))
        .filter_map(|file| file.objects.err())
        .map(|broken| broken.reason)
        .collect()
}

fn is_broken_and_unneeded(file: &PlainFile, needed: &BTreeSet<ObjectKey>) -> bool {
    let Err(broken) = &file.objects else { return false };
    file.is_supporting() && !needed.iter().any(|key| seems_to_define(&broken.text, key))
}

/// Whether a text that cannot be parsed has the kind and the name of an object.
fn seems_to_define(text: &str, key: &ObjectKey) -> bool {
    let has_field =
        |field: &str| text.lines().any(|line| line.replace(['"', '\''], "").contains(field));
    has_field(&format!("kind: {}", key.kind)) && has_field(&format!("name: {}", key.name))
}

/// Whether all Redis servers and releases are in a single file or subfolder of `top`.
pub(super) fn is_redis_in_one_entry(top: &Path, files: &[PlainFile]) -> bool {
    let entries: BTreeSet<PathBuf> = files
        .iter()
        .filter(|file| !file.is_supporting())
        .filter_map(|file| entry_containing(top, file))
        .collect();
    entries.len() == 1
}

/// Returns the entry of `folder` that is the file or contains it. Returns `None` if the file is not
/// below the folder.
fn entry_containing(folder: &Path, file: &PlainFile) -> Option<PathBuf> {
    let name = file.path.strip_prefix(folder).ok()?.iter().next()?;
    Some(folder.join(name))
}

/// Groups files into candidates. The files must be sorted by path. `may_be_whole` allows `top`
/// itself to be one candidate.
pub(super) fn candidates(
    top: &Path,
    files: &[PlainFile],
    rendered: &RenderedPaths<'_>,
    may_be_whole: bool,
) -> Vec<DeploymentCandidate> {
    let mut grouping = Grouping {
        top,
        rendered,
        top_may_be_one_candidate: may_be_whole,
        all_files: files,
        definitions: OnceCell::new(),
        candidates: Vec::new(),
    };
    grouping.group_folder(top, files);
    grouping.candidates
}

/// The state of [`candidates`] while it descends into the tree.
struct Grouping<'a> {
    top: &'a Path,
    rendered: &'a RenderedPaths<'a>,
    top_may_be_one_candidate: bool,
    all_files: &'a [PlainFile],
    /// The cache of [`Self::files_defining`].
    definitions: OnceCell<HashMap<ObjectKey, Vec<&'a PlainFile>>>,
    candidates: Vec<DeploymentCandidate>,
}

impl<'a> Grouping<'a> {
    /// Returns the files without a Redis or a release that define an object.
    fn files_defining(&self, key: &ObjectKey) -> &[&'a PlainFile] {
        let definitions = self.definitions.get_or_init(|| definitions_by_key(self.all_files));
        definitions.get(key).map_or(&[], Vec::as_slice)
    }

    /// Makes one candidate of a folder if its files belong together. Otherwise groups its own files
    /// and each subfolder separately. `files` are all files below the folder.
    fn group_folder(&mut self, folder: &Path, files: &'a [PlainFile]) {
        if files.iter().all(PlainFile::is_supporting) {
            return;
        }

        let mut direct_files: Vec<&'a PlainFile> = Vec::new();
        let mut subfolders: Vec<&'a [PlainFile]> = Vec::new();
        // The files are sorted, so each chunk is one direct file or all files of one subfolder.
        let entries = files.chunk_by(|left, right| {
            entry_containing(folder, left) == entry_containing(folder, right)
        });
        for entry in entries {
            if entry[0].path.parent() == Some(folder) {
                direct_files.extend(entry);
            } else {
                subfolders.push(entry);
            }
        }

        let may_be_one = if folder == self.top {
            self.top_may_be_one_candidate
        } else {
            looks_like_one_deployment(&direct_files, &subfolders)
        };
        let has_hidden_folder = files.iter().any(|file| is_in_hidden_folder(folder, file));
        let applied = applied_files(folder, files);
        // A folder with a chart or a kustomization below it is not plain.
        let is_plain_folder = may_be_one && !has_hidden_folder && self.rendered.is_plain(folder);
        if is_plain_folder && !are_alternatives(&applied) {
            self.add_candidates(folder, &applied, &[]);
            return;
        }

        if folder == self.top {
            // The code below needs the analysis of every file. Compute them in parallel now; each
            // file caches its own.
            files::parallel_map(files, PlainFile::analysis);
        }
        self.group_files(&direct_files);
        for subfolder_files in subfolders {
            let subfolder = entry_containing(folder, &subfolder_files[0]).unwrap_or_default();
            self.group_folder(&subfolder, subfolder_files);
        }
    }

    /// Makes a candidate of each file of one folder that has a Redis or a release, together with
    /// the files beside it that it needs.
    fn group_files(&mut self, files: &[&'a PlainFile]) {
        let (main_files, mut others): (Vec<&PlainFile>, Vec<&PlainFile>) =
            files.iter().copied().partition(|file| file.is_main());
        // Replicas or Sentinels without a master to join form a candidate of their own.
        let lone_followers: Vec<&PlainFile> =
            others.extract_if(.., |file| is_lone_follower(file, &main_files)).collect();

        let masters = masters_of_followers(&main_files, &others);

        // The files that already belong to a candidate, and must not start another one.
        let mut taken: BTreeSet<&Path> = BTreeSet::new();
        for &file in main_files.iter().chain(&lone_followers) {
            let is_new = taken.insert(&file.path);
            if !is_new {
                continue;
            }

            // Collect the files that may join this one. Lone followers may join each other, such as
            // replicas and their Sentinels. A file with only releases takes none.
            let mut neighbors: Vec<&PlainFile> = Vec::new();
            if file.content() == FileContent::Followers {
                let followers = lone_followers.iter().copied();
                neighbors.extend(followers.filter(|other| !taken.contains(other.path.as_path())));
            }
            if file.has_redis() {
                let is_free = |other: &&PlainFile| {
                    masters.get(other.path.as_path()).is_none_or(|it| it.contains(&*file.path))
                };
                neighbors.extend(others.iter().copied().filter(is_free));
            }

            let needed = needed_files(file, without_redefinitions(file, neighbors));
            taken.extend(needed.iter().map(|other| other.path.as_path()));
            self.add_candidates(&file.path, &[file], &needed);
        }

        // These are followers that no master has taken.
        for file in others {
            if file.has_redis() && !taken.contains(file.path.as_path()) {
                self.add_candidates(&file.path, &[file], &[]);
            }
        }
    }

    /// Adds the candidate at `path`. It consists of `own_files`, `files_beside`, and files from
    /// elsewhere (providers) that define the objects which it still lacks.
    ///
    /// Each environment may have its own version of such an object. For example, `redis.yaml` needs
    /// a ConfigMap that both `dev/config.yaml` and `prod/config.yaml` define. Then there is one
    /// candidate for each version.
    fn add_candidates(
        &mut self,
        path: &Path,
        own_files: &[&PlainFile],
        files_beside: &[&PlainFile],
    ) {
        let providers = self.providers_of_missing(path, own_files, files_beside);
        let Some(versions) = providers.iter().find(|files| files.len() > 1) else {
            self.candidates.push(build_candidate(path, own_files, files_beside, &providers, None));
            return;
        };

        for &version in versions {
            self.candidates.push(build_candidate(
                path,
                own_files,
                files_beside,
                &providers,
                Some(version),
            ));
        }
    }

    /// Returns, for each object that the files lack, the files nearest to `path` that define it.
    fn providers_of_missing(
        &self,
        path: &Path,
        own_files: &[&PlainFile],
        files_beside: &[&PlainFile],
    ) -> Vec<Vec<&'a PlainFile>> {
        // If the candidate already has every file of the tree, no other file can add an object.
        if own_files.len() >= self.all_files.len() {
            return Vec::new();
        }

        let defined: BTreeSet<ObjectKey> =
            own_files.iter().chain(files_beside).flat_map(|file| file.keys()).collect();
        own_files
            .iter()
            .chain(files_beside)
            .flat_map(|file| &file.analysis().missing)
            .filter(|key| !defined.contains(key))
            .map(|key| self.nearest_providers(key, path, &defined))
            .collect()
    }

    /// Returns the files nearest to `path` that define `key`. Examples do not count, nor do files
    /// that would redefine an object that is already `defined`.
    fn nearest_providers(
        &self,
        key: &ObjectKey,
        path: &Path,
        defined: &BTreeSet<ObjectKey>,
    ) -> Vec<&'a PlainFile> {
        let mut providers = self.files_defining(key).to_vec();
        providers.retain(|file| !is_example(self.top, &file.path) && !file.defines_any(defined));

        let longest_common_prefix =
            providers.iter().map(|file| common_prefix_len(&file.path, path)).max();
        providers.retain(|file| Some(common_prefix_len(&file.path, path)) == longest_common_prefix);
        providers
    }
}

/// Indexes the files without a Redis or a release by the objects that they define.
fn definitions_by_key(files: &[PlainFile]) -> HashMap<ObjectKey, Vec<&PlainFile>> {
    let mut definitions: HashMap<ObjectKey, Vec<&PlainFile>> = HashMap::new();
    for file in files.iter().filter(|file| file.is_supporting()) {
        for key in file.keys() {
            definitions.entry(key).or_default().push(file);
        }
    }
    definitions
}

/// Counts the leading components that two paths share.
fn common_prefix_len(left: &Path, right: &Path) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}

/// Whether a folder has a main file of its own, or at most one subfolder with main files.
fn looks_like_one_deployment(direct_files: &[&PlainFile], subfolders: &[&[PlainFile]]) -> bool {
    // If all files are in one subfolder, such as `deploy/redis`, the candidate should be that
    // subfolder, which makes the better name.
    if direct_files.is_empty() && subfolders.len() == 1 {
        return false;
    }
    if direct_files.iter().any(|file| file.is_main()) {
        return true;
    }
    subfolders.iter().filter(|files| files.iter().any(PlainFile::is_main)).count() <= 1
}

/// Whether the name of a folder between `folder` and the file starts with a dot.
fn is_in_hidden_folder(folder: &Path, file: &PlainFile) -> bool {
    let Some(parent) = file.path.parent() else { return false };
    let Ok(below) = parent.strip_prefix(folder) else { return false };
    below.iter().any(|name| name.to_string_lossy().starts_with('.'))
}

/// Returns the files that are applied if `folder` is one deployment. Examples in its subfolders are
/// left out, unless an example has a Redis or a release.
fn applied_files<'f>(folder: &Path, files: &'f [PlainFile]) -> Vec<&'f PlainFile> {
    let has_redis_in_examples =
        files.iter().any(|file| is_example(folder, &file.path) && !file.is_supporting());
    if has_redis_in_examples {
        return files.iter().collect();
    }

    files
        .iter()
        .filter(|file| file.path.parent() == Some(folder) || !is_example(folder, &file.path))
        .collect()
}

/// Whether a file has replicas or Sentinels that cannot join the main files of its folder: there is
/// no master, or the file is an alternative to a main file.
fn is_lone_follower(file: &PlainFile, main_files: &[&PlainFile]) -> bool {
    if file.content() != FileContent::Followers {
        return false;
    }

    let has_master =
        main_files.iter().any(|main| main.content() == FileContent::Redis && main.objects.is_ok());
    !has_master || main_files.iter().any(|&main| are_alternatives(&[main, file]))
}

/// Returns the main files that each file of replicas or Sentinels follows, if there is a choice and
/// it follows any. `others` may hold the Services by which they name their master.
fn masters_of_followers<'f>(
    main_files: &[&'f PlainFile],
    others: &[&'f PlainFile],
) -> BTreeMap<&'f Path, BTreeSet<&'f Path>> {
    let mut masters: BTreeMap<&Path, BTreeSet<&Path>> = BTreeMap::new();
    if main_files.len() < 2 {
        return masters;
    }

    for &file in others.iter().filter(|file| file.content() == FileContent::Followers) {
        for &main in main_files.iter().filter(|main| follows(file, main, others)) {
            masters.entry(&file.path).or_default().insert(&main.path);
        }
    }
    masters
}

fn follows(followers: &PlainFile, main: &PlainFile, others: &[&PlainFile]) -> bool {
    let supporting = others.iter().copied().filter(|other| other.is_supporting()).collect();
    let files = without_redefinitions(main, supporting);
    let roles = Roles::of(&combined_set(files.into_iter().chain([followers, main])));

    let servers_in = |file: &PlainFile| {
        let path = files::normalize_path(&file.path);
        roles.servers().filter(move |server| *server.id.place.file == path)
    };
    servers_in(followers).any(|follower| servers_in(main).any(|it| follower.names_as_master(it)))
}

/// Whether one of the Services in `services` selects the pods of a workload in `file`.
fn has_service_for(services: &PlainFile, file: &PlainFile) -> bool {
    let mut services = services.written_objects().iter().filter(|it| it.kind() == "Service");
    services.any(|service| {
        let mut workloads = file.written_objects().iter().filter_map(Workload::of);
        workloads.any(|workload| service_selects(service, &workload))
    })
}

/// Keeps the neighbors that redefine no object of `file`, and none of an earlier neighbor. Those
/// with a Service of `file` count as the earliest.
fn without_redefinitions<'f>(
    file: &PlainFile,
    mut neighbors: Vec<&'f PlainFile>,
) -> Vec<&'f PlainFile> {
    neighbors.sort_by_cached_key(|neighbor| !has_service_for(neighbor, file));
    let mut defined: BTreeSet<ObjectKey> = file.keys().collect();
    let mut kept = Vec::new();
    for neighbor in neighbors {
        if !neighbor.defines_any(&defined) {
            defined.extend(neighbor.keys());
            kept.push(neighbor);
        }
    }
    kept
}

/// Keeps the neighbors that define an object which the Redis of `file` needs.
fn needed_files<'f>(file: &PlainFile, mut neighbors: Vec<&'f PlainFile>) -> Vec<&'f PlainFile> {
    let set = combined_set(neighbors.iter().copied().chain([file]));
    let index = ObjectIndex::new(&set);
    let roles = Roles::from_index(&index);
    if roles.servers().next().is_none() {
        return Vec::new();
    }

    // These are the files that define the objects which Redis needs.
    let used: BTreeSet<&Path> =
        index.relevant(&roles).map(|object| object.place.file.as_path()).collect();
    neighbors.retain(|neighbor| used.contains(files::normalize_path(&neighbor.path).as_path()));
    neighbors
}

/// Builds one candidate for [`Grouping::add_candidates`]. `version` is the file that was chosen
/// among several which define one object. That file then names the candidate.
fn build_candidate(
    path: &Path,
    own_files: &[&PlainFile],
    files_beside: &[&PlainFile],
    providers: &[Vec<&PlainFile>],
    version: Option<&PlainFile>,
) -> DeploymentCandidate {
    let mut supporting_paths: BTreeSet<PathBuf> =
        files_beside.iter().map(|file| file.path.clone()).collect();
    for files in providers {
        if let Some(provider) = pick_provider(files, version) {
            supporting_paths.insert(provider.path.clone());
        }
    }

    let files = own_files
        .iter()
        .map(|file| file.path.clone())
        .chain(supporting_paths.iter().cloned())
        .collect();
    let plan = RenderPlan { files, ..RenderPlan::default() };

    // The candidates of all versions share `path`, so it cannot tell them apart. Swap the roles:
    // the version's file names the candidate, and `path` becomes a supporting file.
    let mut name = path;
    if let Some(version) = version {
        supporting_paths.remove(&version.path);
        supporting_paths.insert(path.to_owned());
        name = &version.path;
    }
    DeploymentCandidate {
        supporting_files: supporting_paths.into_iter().collect(),
        plan: Some(plan),
        ..DeploymentCandidate::new(CandidateKind::Manifests, name)
    }
}

/// Picks one of the files that define an object: the chosen `version`, or else a file in the folder
/// of that version, or else the first.
fn pick_provider<'f>(
    providers: &[&'f PlainFile],
    version: Option<&PlainFile>,
) -> Option<&'f PlainFile> {
    let Some(version) = version else { return providers.first().copied() };
    let itself = providers.iter().find(|file| file.path == version.path);
    let sibling = providers.iter().find(|file| file.is_in_same_folder(version));
    itself.or(sibling).or(providers.first()).copied()
}

/// Whether the files cannot be applied together, because two of them are versions of the same
/// thing.
///
/// Two files in one folder conflict if both have a Redis or a release and define the same object,
/// as `redis-dev.yaml` and `redis-prod.yaml` do. They may still share the [`SHAREABLE_KINDS`].
///
/// Two files in different folders conflict more easily: if they define the same object, and either
/// has a Redis or a release, or some Redis needs that object.
fn are_alternatives(files: &[&PlainFile]) -> bool {
    let needed = LazyCell::new(|| {
        files.iter().flat_map(|file| &file.analysis().missing).collect::<BTreeSet<_>>()
    });

    let mut first_definitions: HashMap<ObjectKey, &PlainFile> = HashMap::new();
    for &file in files {
        for key in file.keys() {
            let Some(&first) = first_definitions.get(&key) else {
                first_definitions.insert(key, file);
                continue;
            };
            if first.path == file.path {
                continue;
            }

            let files_with_redis =
                [first, file].iter().filter(|file| !file.is_supporting()).count();
            let is_conflict = if first.is_in_same_folder(file) {
                files_with_redis == 2 && !SHAREABLE_KINDS.contains(&key.kind.as_str())
            } else {
                files_with_redis > 0 || needed.contains(&key)
            };
            if is_conflict {
                return true;
            }
        }
    }
    false
}
