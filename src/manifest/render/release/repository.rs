//! Finds the paths and objects that a declaration names elsewhere in its git repository.

use crate::{
    base::{
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        LoadOptions, Object, Place,
        object::{
            files,
            json::{list, text},
            pointer, yaml,
        },
        redis::concern::is_of_tools,
    },
};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

/// The kinds that a Flux release refers to.
const KINDS: [&str; 6] =
    ["HelmRepository", "OCIRepository", "GitRepository", "HelmChart", "ConfigMap", "Secret"];
const SUBSTITUTE_FROM: &str = "/spec/postBuild/substituteFrom";

/// The objects of these kinds or with that field in each repository, by the current folder, its top
/// and whether it is confined. Their places are relative.
type Index = BTreeMap<(PathBuf, PathBuf, bool), Arc<Vec<Object>>>;
static INDEX: Mutex<Index> = Mutex::new(BTreeMap::new());

/// The folders above a file up to the top of its repository, the top last.
pub(super) fn folders_above(file: &Path, root: &Root) -> Vec<PathBuf> {
    let depth = file.under(root).canonicalize().map_or(0, |whole| whole.components().count());
    let above = |folder: &PathBuf| {
        (!folder.join(".git").under(root).exists()).then(|| files::normal(&folder.join("..")))
    };
    std::iter::successors(file.parent().map(files::normal), above)
        .take(depth.saturating_sub(1))
        .collect()
}

/// The path that a file names from the top of its repository, or else from a folder between.
pub(super) fn path(from: &Path, name: &str, root: &Root) -> Option<PathBuf> {
    let mut folders = folders_above(from, root);
    if folders.last().is_some_and(|top| top.join(".git").under(root).exists()) {
        folders.reverse();
    }
    folders
        .iter()
        .map(|folder| files::normal(&folder.join(name.trim_start_matches('/'))))
        .find(|path| Path::new(".").join(path).under(root).exists())
}

/// Refuses a git revision that this working tree is unlikely to be: a tag with a version, or a
/// commit.
pub(super) fn check_revision(revision: &str) -> Result<(), String> {
    let is_commit = revision.len() >= 7 && revision.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_commit
        || revision.as_bytes().windows(3).any(|text| text[0].is_ascii_digit() && text[1] == b'.')
    {
        return Err(format!(
            "it is pinned to the revision {revision}, which may differ from this tree; check that \
             out and test it there"
        ));
    }
    Ok(())
}

fn read(paths: &[PathBuf], trust: &Trust) -> Vec<Object> {
    let texts =
        paths.iter().filter_map(|file| Some((file, files::read_text(file, trust.root()).ok()?)));
    let texts = texts.filter(|(_, text)| {
        KINDS.iter().any(|kind| text.contains(kind)) || text.contains("Generator:")
    });
    let objects =
        texts.flat_map(|(file, text)| yaml::documents(&text, &Arc::new(files::normal(file))));
    objects
        .flat_map(|object| [generated(&object, trust), vec![object]].concat())
        .filter(|object| KINDS.contains(&object.kind()) || object.at(SUBSTITUTE_FROM).is_some())
        .collect()
}

/// The ConfigMaps and Secrets that a kustomization generates.
fn generated(kustomization: &Object, trust: &Trust) -> Vec<Object> {
    let mut all = Vec::new();
    for (field, kind) in [("/configMapGenerator", "ConfigMap"), ("/secretGenerator", "Secret")] {
        for (at, entry) in kustomization.items_at(field) {
            let mut object = Object::made(
                json!({"kind": kind, "metadata": {"name": entry["name"]}}),
                kustomization.place_of(&at),
            );
            for (key, value, place) in generated_entries(kustomization, &at, trust) {
                let at = pointer::join("/stringData", &key);
                pointer::set(&mut object.json, &at, value.into());
                object.places.insert(at, place);
            }
            all.push(object);
        }
    }
    all
}

/// The keys of a generator with their values.
fn generated_entries(
    kustomization: &Object,
    at: &str,
    trust: &Trust,
) -> Vec<(String, String, Place)> {
    let words = |field: &str| {
        kustomization.items_at(&format!("{at}/{field}")).filter_map(|(_, word)| word.as_str())
    };
    let read = |name: &str| {
        let file = files::normal(&kustomization.place.file.with_file_name(name));
        Some((
            trust.is_inside(&file).then(|| files::read_text(&file, trust.root()).ok())??,
            Place::of_file(file),
        ))
    };
    let mut all = Vec::new();
    for (text, place) in words("envs").filter_map(read) {
        let pairs = text
            .lines()
            .map(str::trim_start)
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| line.split_once('='));
        all.extend(pairs.map(|(key, value)| (key.into(), value.into(), place.clone())));
    }
    for (key, value) in words("literals").filter_map(|word| word.split_once('=')) {
        let unquoted = ['"', '\'']
            .into_iter()
            .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
        all.push((key.into(), unquoted.unwrap_or(value).into(), kustomization.place_of(at)));
    }
    for word in words("files") {
        let (key, name) =
            word.split_once('=').unwrap_or((word.rsplit('/').next().unwrap_or(word), word));
        all.extend(read(name).map(|(text, place)| (key.into(), text, place)));
    }
    all
}

fn files_at(path: &Path, root: &Root) -> Vec<PathBuf> {
    let tree = files::walk_into(&Path::new(".").join(path), root, |path, is_folder| {
        !is_folder
            || !path
                .file_name()
                .is_some_and(|name| is_of_tools(&name.to_string_lossy()) || name == "node_modules")
    });
    tree.map_or_else(|_| vec![path.to_owned()], |tree| tree.files)
}

/// The object that `from` refers to: in `--with`, in one of the sets, or else the nearest one in
/// the repository.
///
/// # Errors
/// Several that differ are equally near.
pub(super) fn object(
    sets: &[&[Object]],
    from: &Object,
    kind: &str,
    namespace: &str,
    name: &str,
    options: &LoadOptions,
) -> Result<Option<Object>, String> {
    let nearest = |objects: &[Object]| {
        // A kustomization may add the namespace.
        let has_namespace =
            |object: &Object| namespace.is_empty() || ["", namespace].contains(&object.namespace());
        let nearness = |object: &Object| {
            object.place.file.iter().zip(from.place.file.iter()).take_while(|(a, b)| a == b).count()
        };
        let all: Vec<&Object> = objects
            .iter()
            .filter(|object| {
                object.kind() == kind && object.name() == name && has_namespace(object)
            })
            .collect();
        let Some(best) = all.iter().max_by_key(|object| nearness(object)) else { return Ok(None) };
        let differs = |other: &Object| {
            ["spec", "data", "stringData"].iter().any(|field| other.json[field] != best.json[field])
        };
        match all.iter().find(|other| nearness(other) == nearness(best) && differs(other)) {
            Some(other) => Err(format!(
                "{kind} {name} is at {} and at {}; name the right file with --with",
                other.place, best.place
            )),
            None => Ok(Some((*best).clone())),
        }
    };
    let with: Vec<PathBuf> =
        options.charts.with.iter().flat_map(|path| files_at(path, options.root())).collect();
    for objects in [&read(&with, &options.trust)[..]].iter().chain(sets) {
        if let Some(found) = nearest(objects)? {
            return Ok(Some(found));
        }
    }
    nearest(&index_around(&from.place.file, &options.trust))
}

/// The files of the repository that define an object from which any Flux Kustomization takes
/// variables.
pub(in crate::manifest) fn files_with_variables(from: &Path, trust: &Trust) -> BTreeSet<PathBuf> {
    let index = index_around(from, trust);
    let references = index.iter().flat_map(|object| list(&object.json, SUBSTITUTE_FROM));
    let named: BTreeSet<_> =
        references.map(|reference| (text(reference, "/kind"), text(reference, "/name"))).collect();
    index
        .iter()
        .filter(|object| named.contains(&(object.kind(), object.name())))
        .map(|object| object.place.file.to_path_buf())
        .collect()
}

/// Empty outside a repository.
fn index_around(file: &Path, trust: &Trust) -> Arc<Vec<Object>> {
    let root = trust.root();
    let Some(top) =
        folders_above(file, root).pop().filter(|top| top.join(".git").under(root).exists())
    else {
        return Arc::default();
    };
    let mut index = INDEX.lock().unwrap_or_else(PoisonError::into_inner);
    // What was read with full trust may hold files from outside.
    let key = (root.folder().unwrap_or_default(), top, trust.is_confined());
    Arc::clone(
        index
            .entry(key)
            .or_insert_with_key(|(_, top, _)| Arc::new(read(&files_at(top, root), trust))),
    )
}
