//! Makes the ConfigMaps that a kustomization generates from files, if their names get no hash.

use super::{has_only, metadata};
use crate::{
    base::root::{Root, Under as _},
    manifest::{
        Object, Place,
        object::{files, pointer},
        render::kustomization::Kustomization,
    },
};
use serde_json::json;
use std::{fs, path::Path};

/// `None` if kustomize is needed.
pub(super) fn config_maps(kustomization: &Kustomization) -> Option<Vec<Object>> {
    let written = &kustomization.object;
    let entries = written.items_at("/configMapGenerator");
    entries
        .map(|(at, entry)| {
            let name = entry["name"].as_str().filter(|name| {
                !name.is_empty() && has_only(entry, &["name", "files", "options"])
            })?;
            let mut object = Object::made(
                json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}),
                written.place_of(&at),
            );
            object
                .places
                .insert("/metadata/name".to_owned(), written.place_of(&format!("{at}/name")));
            apply_options(written, &at, &mut object)?;
            for file in entry["files"].as_array().filter(|files| !files.is_empty())? {
                add_file(&kustomization.folder, file.as_str()?, &mut object, &kustomization.root)?;
            }
            Some(object)
        })
        .collect()
}

/// The options of an entry override those of all generators, but cannot turn the hash on again.
fn apply_options(written: &Object, entry: &str, object: &mut Object) -> Option<()> {
    let mut keeps_name = false;
    for at in ["/generatorOptions".to_owned(), format!("{entry}/options")] {
        let Some(options) = written.at(&at) else { continue };
        for (field, value) in options.as_object()? {
            match field.as_str() {
                "disableNameSuffixHash" => keeps_name |= value.as_bool()?,
                "labels" | "annotations" => {
                    metadata::add(written, &format!("{at}/{field}"), field, object)?;
                }
                _ => return None,
            }
        }
    }
    keeps_name.then_some(())
}

/// `entry` is `PATH` or `KEY=PATH`.
fn add_file(folder: &Path, entry: &str, object: &mut Object, root: &Root) -> Option<()> {
    let (key, way) = entry.split_once('=').unwrap_or((entry.rsplit('/').next()?, entry));
    let (at, path) = (pointer::join("/data", key), files::normal(&folder.join(way)));
    let is_key = key.starts_with(char::is_alphabetic)
        && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if !is_key
        || way.contains('=')
        || way.contains("..")
        || object.at(&at).is_some()
        || !root.real(&path).starts_with(root.real(folder))
    {
        return None;
    }
    // Kustomize takes the bytes as they are, in any encoding.
    let text = files::read_text(&path, root)
        .ok()
        .filter(|text| fs::read(path.under(root)).is_ok_and(|bytes| bytes == text.as_bytes()))?;
    pointer::set(&mut object.json, &at, text.into());
    object.places.insert(at, Place::of_file(path));
    Some(())
}
