//! Makes the ConfigMaps that a kustomization generates from files, if their names get no hash.
//!
//! This is part of the fast path that reads a simple kustomization without starting kustomize. A
//! result of `None` always means that the case is not simple, so kustomize is needed.

use super::{has_only_fields, metadata};
use crate::{
    Object, Place,
    object::{files, pointer},
    render::kustomization::Kustomization,
};
use redis_conformance_base::root::BaseFolder;
use serde_json::{Value, json};
use std::path::Path;

/// Returns a ConfigMap for each entry of `configMapGenerator`.
pub(super) fn config_maps(kustomization: &Kustomization) -> Option<Vec<Object>> {
    let generators = kustomization.object.items_at("/configMapGenerator");
    generators
        .map(|(generator_pointer, generator)| {
            generate(kustomization, &generator_pointer, generator)
        })
        .collect()
}

/// Makes the ConfigMap of one generator, which is at `generator_pointer` in the kustomization.
fn generate(
    kustomization: &Kustomization,
    generator_pointer: &str,
    generator: &Value,
) -> Option<Object> {
    let name = generator["name"].as_str()?;
    if name.is_empty() || !has_only_fields(generator, &["name", "files", "options"]) {
        return None;
    }

    let document = &kustomization.object;
    let json = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}});
    let name_place = document.place_of(&format!("{generator_pointer}/name"));
    let places = [("/metadata/name".to_owned(), name_place)].into();
    let mut config_map = Object::written(json, places, document.place_of(generator_pointer));
    apply_options(document, generator_pointer, &mut config_map)?;

    let entries = generator["files"].as_array()?;
    if entries.is_empty() {
        return None;
    }
    for entry in entries {
        add_file(&kustomization.folder, entry.as_str()?, &mut config_map, &kustomization.root)?;
    }
    Some(config_map)
}

/// Applies `generatorOptions`, and then the generator's own options. These override the former, but
/// cannot turn the hash suffix on again.
fn apply_options(
    document: &Object,
    generator_pointer: &str,
    config_map: &mut Object,
) -> Option<()> {
    let mut is_hash_disabled = false;
    for options_pointer in ["/generatorOptions".to_owned(), format!("{generator_pointer}/options")]
    {
        let Some(options) = document.at(&options_pointer) else { continue };
        for (field, value) in options.as_object()? {
            match field.as_str() {
                "disableNameSuffixHash" => is_hash_disabled |= value.as_bool()?,
                "labels" | "annotations" => {
                    metadata::add(
                        document,
                        &format!("{options_pointer}/{field}"),
                        field,
                        config_map,
                    )?;
                }
                _ => return None,
            }
        }
    }
    is_hash_disabled.then_some(())
}

/// Adds the content of a file to a ConfigMap. `entry` is `PATH` or `KEY=PATH`.
fn add_file(folder: &Path, entry: &str, config_map: &mut Object, root: &BaseFolder) -> Option<()> {
    let file_name = entry.rsplit('/').next()?;
    let (key, relative_path) = entry.split_once('=').unwrap_or((file_name, entry));

    let data_pointer = pointer::join("/data", key);
    let is_duplicate = config_map.at(&data_pointer).is_some();
    if !is_plain_key(key) || is_duplicate {
        return None;
    }

    let path = files::normalize_path(&folder.join(relative_path));
    let is_plain_path = !relative_path.contains('=') && !relative_path.contains("..");
    if !is_plain_path || !root.canonicalize(&path).starts_with(root.canonicalize(folder)) {
        return None;
    }

    // Kustomize takes the bytes as they are. It puts those that are not UTF-8 in `binaryData`.
    let text = String::from_utf8(files::read_bytes(&path, root).ok()?).ok()?;

    pointer::set(&mut config_map.json, &data_pointer, text.into());
    config_map.places.insert(data_pointer, Place::of_file(path));
    Some(())
}

fn is_plain_key(key: &str) -> bool {
    key.starts_with(char::is_alphabetic)
        && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}
