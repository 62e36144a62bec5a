//! Copies the files of a kustomize build into a temporary folder, and edits the kustomizations
//! there.
//!
//! This serves builds that kustomize cannot run on the user's files as they are: those with
//! `helmCharts`, with missing secret files, or with changes or wider file access from Flux or Argo
//! CD.

use super::{KustomizeBuild, RENDERED_CHARTS, secrets};
use crate::{
    ManifestSet,
    object::{files, json::list, pointer},
    render::{kustomization::Kustomization, origin::PARENT_FOLDER_ALIAS},
};
use redis_conformance_base::{
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Component, Path, PathBuf},
};

/// Fields that list plugin configurations, which may name further files.
const PLUGIN_FIELDS: [&str; 3] = ["/generators", "/transformers", "/validators"];

/// Whether a kustomization names a file outside its own folder.
pub(super) fn reads_outside(kustomization: &Kustomization) -> bool {
    let folder = files::normalize_path(&kustomization.folder);
    kustomization
        .references()
        .iter()
        .any(|path| path.under(&kustomization.root).is_file() && !path.starts_with(&folder))
}

/// Copies the files that the kustomization in `target` needs to their absolute paths below
/// `copy_root`. `helmCharts` are replaced with the rendered `charts`. Returns the copy of `target`.
pub(super) fn write(
    copy_root: &Path,
    target: &Path,
    build: &KustomizeBuild,
    charts: &BTreeMap<PathBuf, ManifestSet>,
) -> io::Result<PathBuf> {
    let mirror = Mirror { root: copy_root };
    let kustomizations =
        Kustomization::read_all_from(target, build.edited.as_ref(), BaseFolder::CURRENT)
            .map_err(io::Error::other)?;

    // Copy all files first, so that no copy overwrites a kustomization that is edited below.
    for kustomization in &kustomizations {
        for file in files_to_copy(kustomization, &build.trust)? {
            mirror.write(&file, fs::read(&file)?)?;
        }
    }

    for mut kustomization in kustomizations {
        secrets::remove_missing_files(&mut kustomization);
        let Kustomization { folder, mut object, .. } = kustomization;
        // Flux lets a kustomization read files outside its folder.
        if build.is_unrestricted {
            mirror.move_outside_files_in(&mut object.json, &folder, &build.trust)?;
        }

        // Replace `helmCharts` and `helmGlobals` with a file of the objects that Helm has rendered.
        if let Some(rendered) = charts.get(&folder) {
            if let Some(fields) = object.json.as_object_mut() {
                fields.retain(|field, _| !field.starts_with("helm"));
            }
            append(&mut object.json, "/resources", RENDERED_CHARTS);
            let yaml = rendered.to_yaml().map_err(io::Error::other)?;
            mirror.write(&folder.join(RENDERED_CHARTS), yaml)?;
        }
        // Make kustomize annotate each object with its source file. Only the outermost
        // kustomization can ask for that.
        if folder == target {
            append(&mut object.json, "/buildMetadata", "originAnnotations");
        }

        let file = files::kustomization_in(&folder, BaseFolder::CURRENT)
            .unwrap_or_else(|| folder.join("kustomization.yaml"));
        mirror.write(&file, object.json.to_string())?;
    }
    Ok(mirror.path(target))
}

/// Appends an entry to the list at a pointer, which is created if it is missing.
fn append(kustomization: &mut Value, list_pointer: &str, entry: &str) {
    let mut entries = list(kustomization, list_pointer).to_vec();
    entries.push(json!(entry));
    pointer::set(kustomization, list_pointer, Value::Array(entries));
}

/// Returns the existing files that kustomize may read for a kustomization.
fn files_to_copy(kustomization: &Kustomization, trust: &Trust) -> io::Result<Vec<PathBuf>> {
    let Kustomization { folder, object, .. } = kustomization;
    let mut paths = kustomization.references();

    // A plugin's configuration may name any file, so a whole folder is copied for it.
    let plugins = PLUGIN_FIELDS.iter().flat_map(|field| list(&object.json, field));
    for plugin in plugins.filter_map(Value::as_str) {
        let plugin_path = files::normalize_path(&folder.join(plugin));
        let searched_folder = if plugin_path.is_dir() { &plugin_path } else { folder };
        let listing =
            files::walk(searched_folder, BaseFolder::CURRENT).map_err(io::Error::other)?;
        paths.extend(listing.files);
    }

    Ok(paths
        .into_iter()
        .filter(|path| path.is_file() && may_be_read(path, folder, trust))
        .collect())
}

/// Whether kustomize may read a file for the kustomization in `folder`.
///
/// Outside the folder, only manifests count. Kustomize reads no other file there, and
/// `move_outside_files_in` makes its own copies. Other files are left out because any string of a
/// kustomization is tried as a path: a mount path such as `/etc/hosts` must not cause a copy.
fn may_be_read(file: &Path, folder: &Path, trust: &Trust) -> bool {
    if file.starts_with(folder) {
        trust.admits_path(file)
    } else {
        files::is_manifest_name(file) && trust.is_inside_repository(file)
    }
}

/// A folder that holds copies of files under their absolute paths.
struct Mirror<'r> {
    /// The folder that stands for `/`.
    root: &'r Path,
}

impl Mirror<'_> {
    /// Returns the path of the copy of `original`.
    fn path(&self, original: &Path) -> PathBuf {
        let names = original.components().filter(|part| matches!(part, Component::Normal(_)));
        self.root.components().chain(names).collect()
    }

    fn write(&self, original: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
        let copy = self.path(original);
        fs::create_dir_all(copy.with_file_name(""))?;
        fs::write(copy, content)
    }

    /// Copies the files that a kustomization names outside its folder into that folder, and
    /// rewrites their paths in `value`. For example, `../redis.conf` becomes
    /// `.parent-folder/redis.conf`.
    ///
    /// Kustomize can then keep its rule against reading files outside the folder, so it reads only
    /// those that `trust` admits.
    fn move_outside_files_in(
        &self,
        value: &mut Value,
        folder: &Path,
        trust: &Trust,
    ) -> io::Result<()> {
        match value {
            Value::Array(items) => {
                for item in items {
                    self.move_outside_files_in(item, folder, trust)?;
                }
            }
            Value::Object(fields) => {
                for (key, field) in fields {
                    // A literal such as `dir=../data` is a value, even if it looks like a path.
                    if key != "literals" {
                        self.move_outside_files_in(field, folder, trust)?;
                    }
                }
            }
            Value::String(entry) => {
                // The entry is `PATH` or `KEY=PATH`.
                let path_start = entry.find('=').map_or(0, |sign| sign + 1);
                let (key, path) = entry.split_at(path_start);
                let file = folder.join(path);
                if path.contains("../") && file.is_file() && trust.admits_path(&file) {
                    let path_inside = path.replace("..", PARENT_FOLDER_ALIAS);
                    self.write(&folder.join(&path_inside), fs::read(file)?)?;
                    *entry = format!("{key}{path_inside}");
                }
            }
            _ => {}
        }
        Ok(())
    }
}
