//! Compares a kustomize generator with the other definitions of its Secret.

use super::kustomization::Kustomization;
use crate::{
    base::{redact::placeholder::is_placeholder, root::Root},
    manifest::{
        Object,
        object::{
            files,
            json::{list, map, text},
        },
    },
};
use serde_json::Value;
use std::{collections::BTreeMap, path::Path};

/// The values of a Secret, by key.
type Entries = BTreeMap<String, String>;

/// Whether a generator has every key and value of the other definitions; `None` if that is unknown.
pub(super) fn has_all_values(
    generator: &Value,
    folder: &Path,
    all: &[Kustomization],
    objects: &[Object],
    root: &Root,
) -> Option<bool> {
    let name = text(generator, "/name");
    let own = generated(generator, folder, root)?;
    // Its owner will fill in one of the two, and we cannot know which.
    if own.values().any(|value| is_placeholder(value.trim())) {
        return None;
    }

    let mut others = Vec::new();
    for secret in objects.iter().filter(|object| object.kind() == "Secret" && object.name() == name)
    {
        others.push(written(secret)?);
    }
    for kustomization in all {
        if kustomization.patches().iter().any(|patch| patch.may_touch("Secret", name)) {
            return None;
        }
        for other in list(&kustomization.object.json, "/secretGenerator") {
            if other["name"] == name && !std::ptr::eq(other, generator) {
                others.push(generated(other, &kustomization.folder, root)?);
            }
        }
    }
    (!others.is_empty())
        .then(|| others.iter().flatten().all(|(key, value)| own.get(key) == Some(value)))
}

/// `None` if a value is no text.
fn written(secret: &Object) -> Option<Entries> {
    let entries = secret.entries();
    let keys = map(&secret.json, "/data").keys().chain(map(&secret.json, "/stringData").keys());
    keys.map(|key| Some((key.clone(), entries.get(key)?.0.clone()))).collect()
}

/// `None` if a value cannot be read.
fn generated(generator: &Value, folder: &Path, root: &Root) -> Option<Entries> {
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
        let (key, path) = file.split_once('=').unwrap_or((file.rsplit('/').next()?, file));
        entries.insert(key.to_owned(), files::read_text(&folder.join(path), root).ok()?);
    }
    for file in list(generator, "/envs").iter().chain(generator.get("env")) {
        let lines = files::read_text(&folder.join(file.as_str()?), root).ok()?;
        for line in lines
            .lines()
            .map(str::trim_start)
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            let (key, value) = line.split_once('=')?;
            entries.insert(key.to_owned(), value.to_owned());
        }
    }
    Some(entries)
}
