//! Compares a kustomize `secretGenerator` with the other definitions of the same Secret.
//!
//! The result shows whether the generator can replace them without losing or changing a value.

use super::kustomization::Kustomization;
use crate::{
    Object,
    object::{
        files,
        json::{list, map, text},
    },
};
use redis_conformance_base::{redact::placeholder::is_placeholder, root::BaseFolder};
use serde_json::Value;
use std::{collections::BTreeMap, path::Path};

/// The values of a Secret, by key.
type Entries = BTreeMap<String, String>;

/// Whether a generator has every key and value of the other definitions; `None` if that is unknown.
pub(super) fn has_all_values(
    generator: &Value,
    folder: &Path,
    kustomizations: &[Kustomization],
    objects: &[Object],
    root: &BaseFolder,
) -> Option<bool> {
    let name = text(generator, "/name");
    let own_entries = generator_entries(generator, folder, root)?;
    // The user will fill in one of the two definitions, and we cannot know which.
    if own_entries.values().any(|value| is_placeholder(value.trim())) {
        return None;
    }

    let mut other_definitions = Vec::new();
    for object in objects {
        if object.kind() == "Secret" && object.name() == name {
            other_definitions.push(secret_entries(object)?);
        }
    }
    for kustomization in kustomizations {
        if kustomization.patches().iter().any(|patch| patch.may_touch("Secret", name)) {
            return None;
        }
        for other in list(&kustomization.object.json, "/secretGenerator") {
            if other["name"] == name && !std::ptr::eq(other, generator) {
                other_definitions.push(generator_entries(other, &kustomization.folder, root)?);
            }
        }
    }
    if other_definitions.is_empty() {
        return None;
    }

    Some(other_definitions.iter().flatten().all(|(key, value)| own_entries.get(key) == Some(value)))
}

/// Returns the decoded entries of a Secret, or `None` if a value is not text.
fn secret_entries(secret: &Object) -> Option<Entries> {
    let text_entries = secret.entries();
    let keys = map(&secret.json, "/data").keys().chain(map(&secret.json, "/stringData").keys());

    let mut entries = Entries::new();
    for key in keys {
        let (value, _pointer) = text_entries.get(key)?;
        entries.insert(key.clone(), value.clone());
    }
    Some(entries)
}

/// Returns the entries that a generator produces, or `None` if a value cannot be read.
fn generator_entries(generator: &Value, folder: &Path, root: &BaseFolder) -> Option<Entries> {
    let mut entries = Entries::new();
    for literal in list(generator, "/literals") {
        let (key, value) = literal.as_str()?.split_once('=')?;
        let unquoted = ['"', '\'']
            .into_iter()
            .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
        entries.insert(key.to_owned(), unquoted.unwrap_or(value).to_owned());
    }

    for file in list(generator, "/files") {
        let file = file.as_str()?;
        let file_name = file.rsplit('/').next()?;
        let (key, path) = file.split_once('=').unwrap_or((file_name, file));
        let bytes = files::read_bytes(&folder.join(path), root).ok()?;
        entries.insert(key.to_owned(), String::from_utf8(bytes).ok()?);
    }

    for env_file in list(generator, "/envs").iter().chain(generator.get("env")) {
        let content = files::read_text(&folder.join(env_file.as_str()?), root).ok()?;
        for line in content.lines().map(str::trim_start) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let (key, value) = line.split_once('=')?;
            entries.insert(key.to_owned(), value.to_owned());
        }
    }
    Some(entries)
}
