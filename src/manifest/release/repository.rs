//! Finds the paths and objects that a declaration names elsewhere in its git repository.

use super::ChartOptions;
use crate::{
    manifest::{Object, Place, concern::is_of_tools, files, json::list, pointer, yaml},
    trust,
};
use serde_json::json;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

/// The kinds that a Flux release refers to.
const KINDS: [&str; 6] = ["HelmRepository", "OCIRepository", "GitRepository", "HelmChart", "ConfigMap", "Secret"];

/// The objects of these kinds in each repository, by the current folder and its top, because their places are relative.
type Index = BTreeMap<(PathBuf, PathBuf), Arc<Vec<Object>>>;
static INDEX: Mutex<Index> = Mutex::new(BTreeMap::new());

/// The folders above a file up to the top of its repository, the top last.
fn folders_above(file: &Path) -> Vec<PathBuf> {
    let depth = file.canonicalize().map_or(0, |whole| whole.components().count());
    let above = |folder: &PathBuf| (!folder.join(".git").exists()).then(|| files::normal(&folder.join("..")));
    std::iter::successors(file.parent().map(files::normal), above).take(depth.saturating_sub(1)).collect()
}

/// The path that a file names from the top of its repository, or else from a folder between.
pub(super) fn path(from: &Path, name: &str) -> Option<PathBuf> {
    let mut folders = folders_above(from);
    if folders.last().is_some_and(|top| top.join(".git").exists()) {
        folders.reverse();
    }
    folders.iter().map(|folder| files::normal(&folder.join(name.trim_start_matches('/')))).find(|path| Path::new(".").join(path).exists())
}

/// Refuses a git revision that this working tree is unlikely to be: a tag with a version, or a commit.
pub(super) fn check_revision(revision: &str) -> Result<(), String> {
    let is_commit = revision.len() >= 7 && revision.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_commit || revision.as_bytes().windows(3).any(|text| text[0].is_ascii_digit() && text[1] == b'.') {
        return Err(format!("it is pinned to the revision {revision}, which may differ from this tree; check that out and test its chart"));
    }
    Ok(())
}

fn read(paths: &[PathBuf]) -> Vec<Object> {
    let texts = paths.iter().filter_map(|file| Some((file, files::read_text(file).ok()?)));
    let texts = texts.filter(|(_, text)| KINDS.iter().any(|kind| text.contains(kind)) || text.contains("Generator:"));
    let objects = texts.flat_map(|(file, text)| yaml::documents(&text, &Arc::new(files::normal(file))));
    objects.flat_map(|object| [generated(&object), vec![object]].concat()).filter(|object| KINDS.contains(&object.kind())).collect()
}

/// The ConfigMaps and Secrets that a kustomization makes from files.
fn generated(kustomization: &Object) -> Vec<Object> {
    let mut all = Vec::new();
    for (field, kind) in [("/configMapGenerator", "ConfigMap"), ("/secretGenerator", "Secret")] {
        for (at, entry) in kustomization.items_at(field) {
            let mut object = Object::made(json!({"kind": kind, "metadata": {"name": entry["name"]}}), kustomization.place_of(&at));
            for word in list(entry, "/files").iter().filter_map(|word| word.as_str()) {
                let (key, name) = word.split_once('=').unwrap_or((word.rsplit('/').next().unwrap_or(word), word));
                let (at, file) = (pointer::join("/stringData", key), files::normal(&kustomization.place.file.with_file_name(name)));
                if let Some(text) = trust::is_inside(&file).then(|| files::read_text(&file).ok()).flatten() {
                    pointer::set(&mut object.json, &at, text.into());
                    object.places.insert(at, Place::of_file(file));
                }
            }
            all.push(object);
        }
    }
    all
}

fn files_at(path: &Path) -> Vec<PathBuf> {
    let tree = files::walk_into(&Path::new(".").join(path), |path, is_folder| {
        !is_folder || !path.file_name().is_some_and(|name| is_of_tools(&name.to_string_lossy()) || name == "node_modules")
    });
    tree.map_or_else(|_| vec![path.to_owned()], |tree| tree.files)
}

/// The object that `from` refers to: in `--with`, in its own set, or else the nearest one in the repository.
///
/// # Errors
/// Several that differ are equally near.
pub(super) fn object(set: &[Object], from: &Object, kind: &str, namespace: &str, name: &str) -> Result<Option<Object>, String> {
    let nearest = |objects: &[Object]| {
        // A kustomization may add the namespace.
        let has_namespace = |object: &Object| namespace.is_empty() || ["", namespace].contains(&object.namespace());
        let nearness = |object: &Object| object.place.file.iter().zip(from.place.file.iter()).take_while(|(a, b)| a == b).count();
        let all: Vec<&Object> =
            objects.iter().filter(|object| object.kind() == kind && object.name() == name && has_namespace(object)).collect();
        let Some(best) = all.iter().max_by_key(|object| nearness(object)) else { return Ok(None) };
        let differs = |other: &Object| ["spec", "data", "stringData"].iter().any(|field| other.json[field] != best.json[field]);
        match all.iter().find(|other| nearness(other) == nearness(best) && differs(other)) {
            Some(other) => Err(format!("{kind} {name} is at {} and at {}; name the right file with --with", other.place, best.place)),
            None => Ok(Some((*best).clone())),
        }
    };
    let with: Vec<PathBuf> = ChartOptions::current().with.iter().flat_map(|path| files_at(path)).collect();
    for objects in [&read(&with), set] {
        if let Some(found) = nearest(objects)? {
            return Ok(Some(found));
        }
    }
    let Some(top) = folders_above(&from.place.file).pop().filter(|top| top.join(".git").exists()) else { return Ok(None) };
    let mut index = INDEX.lock().unwrap_or_else(PoisonError::into_inner);
    let key = (std::env::current_dir().unwrap_or_default(), top);
    nearest(index.entry(key).or_insert_with_key(|(_, top)| Arc::new(read(&files_at(top)))))
}
