//! Gives what lives outside a team's files a stand-in, so that their manifests start elsewhere; it
//! knows no target and applies nothing.

pub(in crate::manifest) mod certificates;
pub(in crate::manifest) mod configuration;
mod exported;
mod group;
pub(in crate::manifest) mod makers;
mod named;
pub(in crate::manifest) mod nearly;
mod nodes;
pub(in crate::manifest) mod provisioners;
pub(in crate::manifest) mod references;
mod storage;
pub(in crate::manifest) mod values;
mod volumes;
mod words;
mod x509;

use crate::manifest::{ManifestSet, Object, ObjectKey, Place, object::objects::is_built_in};
use serde_json::Value;
use std::collections::BTreeMap;

/// The provisioner of kind and k3s: directories of a node, writable for everybody.
pub const LOCAL_PATH: &str = "rancher.io/local-path";
/// The provisioner of disks that behave as a cloud's do: file systems of their own, owned by root,
/// to which `fsGroup` is applied. Only the local target has it. Parameters: `mode` (octal),
/// `shared: "true"` (follows the pod to any node), `resizer: "true"` (expands).
pub const DISK: &str = "redis-conformance.local/disk";

/// What a cluster has that manifests may name.
#[derive(Clone, Copy, Debug)]
pub struct Surroundings<'a> {
    /// The live Node objects.
    pub nodes: &'a [Value],
    /// The live StorageClass objects.
    pub classes: &'a [Value],
    /// New volumes can behave as a cloud's disks do ([`DISK`]).
    pub has_disks: bool,
}

/// A set that can start, and what had to be made or changed for that.
#[derive(Clone, Debug)]
pub struct Completed {
    /// The set with its stand-ins.
    pub set: ManifestSet,
    /// One sentence for each thing that was made, changed or is in doubt.
    pub remarks: Vec<String>,
}

/// Makes what the containers of a set ask for and no file holds, and changes what only another
/// cluster could carry out.
///
/// What needs nothing stays as it is, and a completed set needs nothing more. References that look
/// like typing errors are left alone.
#[must_use]
pub fn complete(set: &ManifestSet, surroundings: &Surroundings<'_>) -> Completed {
    let mut draft = Draft::new(set.clone(), surroundings);
    volumes::replace(&mut draft);
    exported::clean(&mut draft);
    named::run_replication_controllers(&mut draft);
    storage::complete(&mut draft);
    nodes::complete(&mut draft);
    configuration::complete(&mut draft);
    named::complete(&mut draft);
    group::check(&mut draft);
    // Of an operator's objects only what it would make was of use, unless that operator runs.
    let operated: Vec<ObjectKey> = draft.set.objects.iter().filter_map(Object::made_for).collect();
    draft
        .set
        .objects
        .retain(|object| is_built_in(object.api_version()) || operated.contains(&object.key()));
    Completed { set: draft.set, remarks: draft.remarks }
}

/// A set on its way, with its objects by key.
struct Draft<'a> {
    set: ManifestSet,
    index: BTreeMap<ObjectKey, usize>,
    surroundings: &'a Surroundings<'a>,
    remarks: Vec<String>,
}

impl<'a> Draft<'a> {
    fn new(set: ManifestSet, surroundings: &'a Surroundings<'a>) -> Self {
        let mut draft = Self { set, index: BTreeMap::new(), surroundings, remarks: Vec::new() };
        draft.reindex();
        draft
    }

    fn reindex(&mut self) {
        self.index = self
            .set
            .objects
            .iter()
            .enumerate()
            .map(|(index, object)| (object.key(), index))
            .collect();
    }

    fn get(&self, key: &ObjectKey) -> Option<&Object> {
        self.index.get(key).map(|index| &self.set.objects[*index])
    }

    fn has(&self, kind: &str, namespace: &str, name: &str) -> bool {
        self.index.contains_key(&key(kind, namespace, name))
    }

    /// The names of the objects of a kind in a namespace.
    fn names(&self, kind: &str, namespace: &str) -> impl Iterator<Item = &str> {
        let from = key(kind, namespace, "");
        let same = (from.kind.clone(), from.namespace.clone());
        self.index
            .range(from..)
            .map(|(key, _)| key)
            .take_while(move |key| key.kind == same.0 && key.namespace == same.1)
            .map(|key| key.name.as_str())
    }

    /// Adds an object that no file holds; what is said of it points to the place that asks for it.
    fn make(&mut self, json: Value, place: Place) {
        let object = Object::made(json, place);
        self.index.insert(object.key(), self.set.objects.len());
        self.set.objects.push(object);
    }

    /// Whether a name that no object has looks like a slip for that of another one, which is then
    /// said: the pod fails as it would elsewhere.
    fn is_typing_error(&mut self, kind: &str, namespace: &str, name: &str, place: &Place) -> bool {
        let Some(meant) = self
            .names(kind, namespace)
            .find(|other| nearly::is_nearly(name, other))
            .map(ToOwned::to_owned)
        else {
            return false;
        };
        self.remark(format!(
            "{} asks for {kind} {name}, which is in no file; {meant} is: a typing error?",
            spots([place])
        ));
        true
    }

    fn remark(&mut self, words: impl Into<String>) {
        self.remarks.push(words.into());
    }
}

fn key(kind: &str, namespace: &str, name: &str) -> ObjectKey {
    ObjectKey { kind: kind.to_owned(), namespace: namespace.to_owned(), name: name.to_owned() }
}

/// `redis.yaml:24`, and how many more places there are.
fn spots<'p>(places: impl IntoIterator<Item = &'p Place>) -> String {
    let mut lines: Vec<String> = Vec::new();
    for place in places {
        let line = Place { column: 0, ..place.clone() }.to_string();
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    match lines.as_slice() {
        [] => String::new(),
        [only] => only.clone(),
        [first, more @ ..] => format!("{first} and {} more", more.len()),
    }
}

#[cfg(test)]
mod tests;
