//! Keeps a Redis from being tested with a reference to a Flux variable in the place of its value.

use super::Unknown;
use crate::{
    base::products::mentions_redis,
    manifest::{
        Index, ManifestSet, Object, Place, Roles,
        object::{json, pointer},
    },
};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

/// The annotation that changes with the unknown values of a workload.
const VERSION: &str = "/metadata/annotations/redis-conformance.io~1unknown-values";

#[derive(Debug, Default)]
pub(in crate::manifest) struct Unresolved {
    /// The references that stayed in the objects.
    references: BTreeMap<String, Unknown>,
    /// The variables that became empty, each with its first use.
    pub(in crate::manifest) unset: BTreeMap<String, Place>,
}

impl Unresolved {
    pub(super) fn insert(&mut self, reference: &str, unknown: Unknown) {
        self.references.insert(reference.to_owned(), unknown);
    }

    pub(in crate::manifest) fn append(&mut self, other: &mut Self) {
        self.references.append(&mut other.references);
        self.unset.append(&mut other.unset);
    }

    /// Gives an obstacle to each server whose workload, configuration or claim has such a
    /// reference.
    pub(in crate::manifest) fn mark(&self, set: &mut ManifestSet) {
        if self.references.is_empty() {
            return;
        }
        let index = Index::of(set);
        let obstacle = |workload: &Object| {
            let found = self.used_by(workload, &index);
            let (place, reference, unknown) = found.first()?;
            // A default may be a password.
            let name = reference
                .split("${")
                .nth(1)?
                .split(|c: char| !c.is_alphanumeric() && c != '_')
                .next()?;
            let version = Sha256::digest(
                found.iter().map(|(.., unknown)| unknown.version.as_str()).collect::<String>(),
            );
            let reason =
                format!("the Flux variable {name} cannot be substituted: {}", unknown.reason);
            Some((workload.key(), (place.clone(), reason, format!("{version:x}"))))
        };
        let mut obstacles: BTreeMap<_, _> = Roles::of_index(&index)
            .servers()
            .filter_map(|one| obstacle(index.get(&one.id.workload)?))
            .collect();
        for object in &mut set.objects {
            if let Some((place, reason, version)) = obstacles.remove(&object.key()) {
                object.set_obstacle(place, reason);
                pointer::set(&mut object.json, VERSION, version.into());
            }
        }
    }

    fn used_by(&self, workload: &Object, index: &Index<'_>) -> Vec<(Place, &str, &Unknown)> {
        let mut names = Vec::new();
        json::every_text(&workload.json["spec"], &mut names);
        let kinds = ["ConfigMap", "Secret", "PersistentVolumeClaim"];
        let named = names
            .iter()
            .flat_map(|name| kinds.map(|kind| index.named(kind, workload.namespace(), name)))
            .flatten();
        let all: Vec<_> = [workload].into_iter().chain(named).flat_map(texts).collect();
        // A variable such as `TZ` decides nothing unless a command or script reads it.
        let is_read = |name: &str| {
            mentions_redis(name)
                || all.iter().any(|(_, at, text)| !at.contains("/env/") && text.contains(name))
        };
        let decides = |object: &Object, at: &str| {
            let entry = at.strip_suffix("/value").filter(|entry| entry.contains("/env/"));
            entry.and_then(|entry| object.str_at(&format!("{entry}/name"))).is_none_or(is_read)
        };
        let deciding =
            all.iter().filter(|(object, at, text)| text.contains("${") && decides(object, at));
        let found = deciding.flat_map(|(object, at, text)| {
            let within = self.references.iter().filter(|(reference, _)| text.contains(*reference));
            within.map(|(reference, unknown)| (object.place_of(at), reference.as_str(), unknown))
        });
        found.collect()
    }
}

/// The texts of an object with their pointers, except annotations.
fn texts(object: &Object) -> Vec<(&Object, String, &str)> {
    let (mut open, mut found): (Vec<(String, &Value)>, _) =
        (vec![(String::new(), &object.json)], Vec::new());
    while let Some((at, value)) = open.pop() {
        let fields = json::map(value, "").iter().filter(|(key, _)| *key != "annotations");
        open.extend(fields.map(|(key, value)| (pointer::join(&at, key), value)));
        open.extend(
            json::list(value, "")
                .iter()
                .enumerate()
                .map(|(index, item)| (pointer::item(&at, index), item)),
        );
        found.extend(value.as_str().map(|text| (object, at, text)));
    }
    found
}
