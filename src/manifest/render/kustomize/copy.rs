//! Copies the files of a build that kustomize cannot take from the user's folder as they are.

use super::{Build, RENDERED_CHARTS, secrets};
use crate::{
    base::{
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        ManifestSet,
        object::{files, json::list, pointer},
        render::{kustomization::Kustomization, origin::PARENT},
    },
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Component, Path, PathBuf},
};

/// Fields whose entries name further files.
const PLUGINS: [&str; 3] = ["/generators", "/transformers", "/validators"];

pub(super) fn reads_outside(kustomization: &Kustomization) -> bool {
    kustomization.references().iter().any(|path| {
        path.under(&kustomization.root).is_file()
            && !path.starts_with(files::normal(&kustomization.folder))
    })
}

/// Copies the files below `root`, under their absolute paths and with their charts rendered.
/// Returns the copy of `target`.
pub(super) fn write(
    root: &Path,
    target: &Path,
    build: &Build,
    charts: &BTreeMap<PathBuf, ManifestSet>,
) -> io::Result<PathBuf> {
    let (copy, all) = (
        Mirror(root),
        Kustomization::read_all_from(target, build.edited.as_ref(), Root::CURRENT)
            .map_err(io::Error::other)?,
    );
    for kustomization in &all {
        named_files(kustomization, &build.trust)?
            .iter()
            .try_for_each(|file| copy.write(file, fs::read(file)?))?;
    }
    for mut kustomization in all {
        secrets::take_out(&mut kustomization);
        let Kustomization { folder, mut object, .. } = kustomization;
        if build.is_unrestricted {
            copy.take_in(&mut object.json, &folder, &build.trust)?;
        }
        if let Some(set) = charts.get(&folder) {
            object
                .json
                .as_object_mut()
                .into_iter()
                .for_each(|fields| fields.retain(|field, _| !field.starts_with("helm")));
            append(&mut object.json, "/resources", RENDERED_CHARTS);
            copy.write(&folder.join(RENDERED_CHARTS), set.to_yaml().map_err(io::Error::other)?)?;
        }
        if folder == target {
            append(&mut object.json, "/buildMetadata", "originAnnotations");
        }
        copy.write(
            &files::kustomization_in(&folder, Root::CURRENT)
                .unwrap_or_else(|| folder.join("kustomization.yaml")),
            object.json.to_string(),
        )?;
    }
    Ok(copy.path(target))
}

fn append(kustomization: &mut Value, at: &str, entry: &str) {
    let entries = list(kustomization, at).iter().cloned().chain([json!(entry)]).collect();
    pointer::set(kustomization, at, entries);
}

fn named_files(kustomization: &Kustomization, trust: &Trust) -> io::Result<Vec<PathBuf>> {
    let Kustomization { folder, object, .. } = kustomization;
    let mut paths = kustomization.references();
    for way in PLUGINS.iter().flat_map(|at| list(&object.json, at)).filter_map(Value::as_str) {
        let own = files::normal(&folder.join(way));
        paths.extend(
            files::walk(if own.is_dir() { &own } else { folder }, Root::CURRENT)
                .map_err(io::Error::other)?
                .files,
        );
    }
    // Kustomize reads no other file without `take_in`, and any word may happen to be a path.
    let is_read = |path: &PathBuf| {
        if path.starts_with(folder) {
            trust.admits_path(path)
        } else {
            files::is_manifest_name(path) && trust.is_inside(path)
        }
    };
    Ok(paths.into_iter().filter(|path| path.is_file() && is_read(path)).collect())
}

/// A folder that stands for `/`.
struct Mirror<'r>(&'r Path);

impl Mirror<'_> {
    fn path(&self, original: &Path) -> PathBuf {
        self.0
            .components()
            .chain(original.components().filter(|part| matches!(part, Component::Normal(_))))
            .collect()
    }

    fn write(&self, original: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
        fs::create_dir_all(self.path(original).with_file_name(""))?;
        fs::write(self.path(original), content)
    }

    /// Moves the files that a kustomization names outside its folder into it. Kustomize keeps its
    /// restriction, so it reads nothing else.
    fn take_in(&self, value: &mut Value, folder: &Path, trust: &Trust) -> io::Result<()> {
        match value {
            Value::Array(items) => {
                items.iter_mut().try_for_each(|item| self.take_in(item, folder, trust))
            }
            Value::Object(fields) => fields
                .iter_mut()
                .filter(|(key, _)| *key != "literals")
                .try_for_each(|(_, field)| self.take_in(field, folder, trust)),
            Value::String(word) => {
                let (key, way) = word.split_at(word.find('=').map_or(0, |sign| sign + 1));
                let (file, inside) = (folder.join(way), way.replace("..", PARENT));
                if way.contains("../") && file.is_file() && trust.admits_path(&file) {
                    self.write(&folder.join(&inside), fs::read(file)?)?;
                    *word = format!("{key}{inside}");
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
