//! Finds the paths and objects that the declaration of a release, such as a Flux `HelmRelease`,
//! names elsewhere in its git repository.
//!
//! Flux and Argo CD take paths from the top of the repository. A Flux release also refers to
//! sources, ConfigMaps and Secrets by name, and these may be defined in any file.

use crate::{
    LoadOptions, Object, Place,
    object::{
        files,
        json::{list, text},
        pointer, yaml,
    },
    redis::redis_content::is_tool_file,
};
use redis_conformance_base::{
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

/// The kinds that a Flux release refers to.
const REFERABLE_KINDS: [&str; 6] =
    ["HelmRepository", "OCIRepository", "GitRepository", "HelmChart", "ConfigMap", "Secret"];
/// The field in which a Flux Kustomization names the sources of its variables.
const SUBSTITUTE_FROM: &str = "/spec/postBuild/substituteFrom";
/// The length of an abbreviated commit hash.
const MIN_COMMIT_LENGTH: usize = 7;

/// Caches the result of [`read_objects`] for all files of each repository.
static REPOSITORY_OBJECTS: Mutex<BTreeMap<RepositoryKey, Arc<Vec<Object>>>> =
    Mutex::new(BTreeMap::new());

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RepositoryKey {
    /// The locations of the objects are relative to this folder.
    current_folder: PathBuf,
    /// The top folder of the repository, which has `.git`.
    top: PathBuf,
    /// Whether reading was limited to the repository. Otherwise the objects may hold files from
    /// outside it, so the two cases must not share an entry.
    is_confined: bool,
}

/// Returns the folders above a file, from its own up to the top of its repository. Outside a
/// repository they go up to the root of the file system.
pub(super) fn folders_above(file: &Path, base_folder: &BaseFolder) -> Vec<PathBuf> {
    // A relative path can grow by `..` for ever, so the depth of the real path limits the walk.
    let depth = file.under(base_folder).canonicalize().map_or(0, |real| real.components().count());
    let own_folder = file.parent().map(files::normalize_path);
    std::iter::successors(own_folder, |folder| parent_in_repository(folder, base_folder))
        .take(depth.saturating_sub(1))
        .collect()
}

fn parent_in_repository(folder: &Path, base_folder: &BaseFolder) -> Option<PathBuf> {
    if is_repository_top(folder, base_folder) {
        None
    } else {
        Some(files::normalize_path(&folder.join("..")))
    }
}

fn is_repository_top(folder: &Path, base_folder: &BaseFolder) -> bool {
    folder.join(".git").under(base_folder).exists()
}

/// Resolves a path that the file `from` names. `None` if it does not exist.
///
/// It is tried from the top of the repository first, and then from each folder on the way to the
/// file. Outside a repository, the folder of the file comes first.
pub(super) fn resolve_path(from: &Path, name: &str, base_folder: &BaseFolder) -> Option<PathBuf> {
    let mut folders = folders_above(from, base_folder);
    if folders.last().is_some_and(|top| is_repository_top(top, base_folder)) {
        folders.reverse();
    }
    folders
        .iter()
        .map(|folder| files::normalize_path(&folder.join(name.trim_start_matches('/'))))
        .find(|path| Path::new(".").join(path).under(base_folder).exists())
}

/// Refuses a git revision that is unlikely to be this working tree: a commit, or a tag with a
/// version.
pub(super) fn check_revision(revision: &str) -> Result<(), String> {
    let bytes = revision.as_bytes();
    let is_commit = bytes.len() >= MIN_COMMIT_LENGTH && bytes.iter().all(u8::is_ascii_hexdigit);
    // A digit before a dot, as in `v1.2`.
    let has_version =
        bytes.windows(3).any(|window| matches!(window, [digit, b'.', _] if digit.is_ascii_digit()));

    if is_commit || has_version {
        return Err(format!(
            "it is pinned to the revision {revision}, which may differ from this tree; check that \
             out and test it there"
        ));
    }
    Ok(())
}

/// Reads the objects that a release may refer to, and those that take variables from other objects.
/// Files that cannot be read are skipped.
fn read_objects(paths: &[PathBuf], trust: &Trust) -> Vec<Object> {
    let mut objects = Vec::new();
    for file in paths {
        let Ok(text) = files::read_searchable(file, trust.root()) else { continue };
        // `Generator:` is the end of `configMapGenerator:` and `secretGenerator:`.
        let is_worth_parsing =
            REFERABLE_KINDS.iter().any(|kind| text.contains(kind)) || text.contains("Generator:");
        if !is_worth_parsing {
            continue;
        }

        for document in yaml::documents(&text, &Arc::new(files::normalize_path(file))) {
            objects.extend(generated_objects(&document, trust));
            if REFERABLE_KINDS.contains(&document.kind()) || document.at(SUBSTITUTE_FROM).is_some()
            {
                objects.push(document);
            }
        }
    }
    objects
}

/// Returns the ConfigMaps and Secrets that a kustomization generates.
fn generated_objects(kustomization: &Object, trust: &Trust) -> Vec<Object> {
    let mut objects = Vec::new();
    for (field, kind) in [("/configMapGenerator", "ConfigMap"), ("/secretGenerator", "Secret")] {
        for (generator_pointer, generator) in kustomization.items_at(field) {
            let mut object = Object::written(
                json!({"kind": kind, "metadata": {"name": generator["name"]}}),
                BTreeMap::new(),
                kustomization.place_of(&generator_pointer),
            );
            for entry in generator_entries(kustomization, &generator_pointer, trust) {
                let entry_pointer = pointer::join("/stringData", &entry.key);
                pointer::set(&mut object.json, &entry_pointer, entry.value.into());
                object.places.insert(entry_pointer, entry.place);
            }
            objects.push(object);
        }
    }
    objects
}

/// One key of a generated ConfigMap or Secret.
struct GeneratorDataEntry {
    key: String,
    value: String,
    place: Place,
}

impl GeneratorDataEntry {
    fn new(key: &str, value: &str, place: Place) -> Self {
        Self { key: key.into(), value: value.into(), place }
    }
}

/// Returns the keys of the generator at `generator_pointer`: those of its `envs`, `literals` and
/// `files`.
fn generator_entries(
    kustomization: &Object,
    generator_pointer: &str,
    trust: &Trust,
) -> Vec<GeneratorDataEntry> {
    let mut entries = Vec::new();

    for name in strings_at(kustomization, &format!("{generator_pointer}/envs")) {
        let Some((text, place)) = read_beside(kustomization, name, trust) else { continue };
        let lines = text.lines().map(str::trim_start).filter(|line| !line.starts_with('#'));
        for (key, value) in lines.filter_map(|line| line.split_once('=')) {
            entries.push(GeneratorDataEntry::new(key, value, place.clone()));
        }
    }

    for literal in strings_at(kustomization, &format!("{generator_pointer}/literals")) {
        let Some((key, value)) = literal.split_once('=') else { continue };
        entries.push(GeneratorDataEntry::new(
            key,
            unquote(value),
            kustomization.place_of(generator_pointer),
        ));
    }

    // An item is `key=path`, or a path whose file name is the key.
    for item in strings_at(kustomization, &format!("{generator_pointer}/files")) {
        let file_name = item.rsplit('/').next().unwrap_or(item);
        let (key, name) = item.split_once('=').unwrap_or((file_name, item));
        if let Some((text, place)) = read_beside(kustomization, name, trust) {
            entries.push(GeneratorDataEntry::new(key, &text, place));
        }
    }
    entries
}

fn strings_at<'o>(object: &'o Object, list_pointer: &str) -> Vec<&'o str> {
    object.items_at(list_pointer).filter_map(|(_, item)| item.as_str()).collect()
}

/// Returns the text and the location of a file that a kustomization names. `None` if the file is
/// outside the trusted folders or cannot be read.
fn read_beside(kustomization: &Object, name: &str, trust: &Trust) -> Option<(String, Place)> {
    let file = files::normalize_path(&kustomization.place.file.with_file_name(name));
    if !trust.is_inside_repository(&file) {
        return None;
    }
    let text = files::read_searchable(&file, trust.root()).ok()?;
    Some((text, Place::of_file(file)))
}

fn unquote(value: &str) -> &str {
    ['"', '\'']
        .into_iter()
        .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote))
        .unwrap_or(value)
}

/// Returns the manifest files below a folder, or the path itself if it cannot be walked.
fn files_at(path: &Path, base_folder: &BaseFolder) -> Vec<PathBuf> {
    let tree = files::walk_filtered(&Path::new(".").join(path), base_folder, |entry, is_folder| {
        !is_folder || !is_tool_folder(entry)
    });
    tree.map_or_else(|_| vec![path.to_owned()], |tree| tree.files)
}

fn is_tool_folder(folder: &Path) -> bool {
    let Some(name) = folder.file_name() else { return false };
    is_tool_file(&name.to_string_lossy()) || name == "node_modules"
}

/// Finds the object that `from` refers to. It is searched in the files of `--with`, then in each of
/// the `sets`, and then in the whole repository.
///
/// # Errors
/// Several matching objects differ and are equally near to `from`.
pub(super) fn find_object(
    sets: &[&[Object]],
    from: &Object,
    kind: &str,
    namespace: &str,
    name: &str,
    options: &LoadOptions,
) -> Result<Option<Object>, String> {
    let reference = FluxReference { from, kind, namespace, name };

    let with_files: Vec<PathBuf> =
        options.charts.with.iter().flat_map(|path| files_at(path, options.root())).collect();
    if let Some(object) = reference.nearest_in(&read_objects(&with_files, &options.trust))? {
        return Ok(Some(object));
    }

    for objects in sets {
        if let Some(object) = reference.nearest_in(objects)? {
            return Ok(Some(object));
        }
    }

    reference.nearest_in(&repository_objects(&from.place.file, &options.trust))
}

/// A reference by which the object `from` names another object.
struct FluxReference<'q> {
    from: &'q Object,
    kind: &'q str,
    /// Empty for any namespace.
    namespace: &'q str,
    name: &'q str,
}

impl FluxReference<'_> {
    /// Returns the matching object whose file is nearest to that of `from`. Fails if an equally
    /// near one has other content.
    fn nearest_in(&self, objects: &[Object]) -> Result<Option<Object>, String> {
        let candidates: Vec<&Object> =
            objects.iter().filter(|object| self.matches(object)).collect();
        let Some(best) = candidates.iter().copied().max_by_key(|object| self.nearness(object))
        else {
            return Ok(None);
        };

        for other in candidates {
            if self.nearness(other) == self.nearness(best) && content_differs(other, best) {
                return Err(format!(
                    "{} {} is at {} and at {}; name the right file with --with",
                    self.kind, self.name, other.place, best.place
                ));
            }
        }
        Ok(Some(best.clone()))
    }

    fn matches(&self, object: &Object) -> bool {
        // An object without a namespace may get one from a kustomization.
        let may_be_in_namespace = self.namespace.is_empty()
            || object.namespace().is_empty()
            || object.namespace() == self.namespace;
        object.kind() == self.kind && object.name() == self.name && may_be_in_namespace
    }

    /// Counts the leading path components that the files of `object` and `from` share.
    fn nearness(&self, object: &Object) -> usize {
        let components = object.place.file.iter().zip(self.from.place.file.iter());
        components.take_while(|(left, right)| left == right).count()
    }
}

fn content_differs(left: &Object, right: &Object) -> bool {
    ["spec", "data", "stringData"].iter().any(|field| left.json[field] != right.json[field])
}

/// Returns the files of the repository that define an object from which any Flux Kustomization
/// takes variables.
pub(crate) fn files_with_variables(from: &Path, trust: &Trust) -> BTreeSet<PathBuf> {
    let objects = repository_objects(from, trust);
    let references = objects.iter().flat_map(|object| list(&object.json, SUBSTITUTE_FROM));
    let kinds_and_names: BTreeSet<_> =
        references.map(|reference| (text(reference, "/kind"), text(reference, "/name"))).collect();

    objects
        .iter()
        .filter(|object| kinds_and_names.contains(&(object.kind(), object.name())))
        .map(|object| object.place.file.to_path_buf())
        .collect()
}

/// Returns the cached objects of the repository that has this file. Empty outside a repository.
fn repository_objects(file: &Path, trust: &Trust) -> Arc<Vec<Object>> {
    let base_folder = trust.root();
    let Some(top) =
        folders_above(file, base_folder).pop().filter(|top| is_repository_top(top, base_folder))
    else {
        return Arc::default();
    };

    let mut cache = REPOSITORY_OBJECTS.lock().unwrap_or_else(PoisonError::into_inner);
    let key = RepositoryKey {
        current_folder: base_folder.folder().unwrap_or_default(),
        top,
        is_confined: trust.is_confined(),
    };
    let objects = cache
        .entry(key)
        .or_insert_with_key(|key| Arc::new(read_objects(&files_at(&key.top, base_folder), trust)));
    Arc::clone(objects)
}
