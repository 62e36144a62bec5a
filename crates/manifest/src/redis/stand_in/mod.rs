//! Creates stand-ins for the things that manifests expect from their own cluster, so that they can
//! start on another one.
//!
//! Such things are Secrets, storage classes, node labels or NFS shares that no file describes. This
//! module only edits the manifest set and explains each edit in a remark. It does not talk to a
//! cluster and applies nothing.

pub(crate) mod certificates;
pub(crate) mod configuration;
mod exported;
mod fs_group;
mod named;
mod nodes;
pub(crate) mod provisioners;
pub(crate) mod references;
pub(crate) mod secret_generators;
pub(crate) mod storage;
pub(crate) mod typos;
pub(crate) mod values;
mod volumes;
mod words;
mod x509;

use crate::{
    ManifestSet, Object, ObjectKey, Place, Remark, RemarkKind, object::objects::is_built_in,
};
use serde_json::Value;
use std::collections::BTreeMap;

/// The provisioner of kind and k3s. Its volumes are world-writable directories on a node.
pub const LOCAL_PATH: &str = "rancher.io/local-path";

/// The provisioner of volumes that behave like cloud disks: each is a file system of its own, is
/// owned by root, and has `fsGroup` applied. Only the local target has it.
///
/// Its parameters are `mode` (octal), `shared: "true"` (the volume follows its pod to any node) and
/// `resizer: "true"` (the volume can be expanded).
pub const DISK: &str = "redis-conformance.local/disk";

/// The parts of a cluster that manifests may refer to.
#[derive(Clone, Copy, Debug)]
pub struct Surroundings<'a> {
    /// The live Node objects.
    pub nodes: &'a [Value],
    /// The live StorageClass objects.
    pub classes: &'a [Value],
    /// Whether the cluster has the [`DISK`] provisioner, whose volumes behave like cloud disks.
    pub has_disks: bool,
}

/// A manifest set that can start, with remarks on what was created or changed for that.
#[derive(Clone, Debug)]
pub struct Completed {
    /// The set with its stand-ins.
    pub set: ManifestSet,
    /// One sentence for each thing that was created, was changed or is in doubt.
    pub remarks: Vec<String>,
}

/// Like [`Completed`], with the kind of each remark.
pub struct CompletedSet {
    pub set: ManifestSet,
    pub remarks: Vec<Remark>,
}

/// Creates the objects that the set refers to but does not contain, and changes the parts that only
/// another cluster could run.
///
/// Everything else stays as it is, and completing a set again changes nothing. References that look
/// like typing errors are left alone.
#[must_use]
pub fn complete(set: &ManifestSet, surroundings: &Surroundings<'_>) -> Completed {
    let CompletedSet { set, remarks } = complete_set(set, surroundings);
    Completed { set, remarks: remarks.into_iter().map(|remark| remark.text).collect() }
}

/// Like [`complete`], with the kind of each remark.
pub fn complete_set(set: &ManifestSet, surroundings: &Surroundings<'_>) -> CompletedSet {
    let mut draft = StandInDraft::new(set.clone(), surroundings);
    // This turns file shares into claims, so it must come before the storage classes are created.
    volumes::replace_external_volumes(&mut draft);
    exported::remove_exported_fields(&mut draft);
    named::convert_replication_controllers(&mut draft);
    storage::adapt_claims_and_classes(&mut draft);
    nodes::relax_scheduling(&mut draft);
    configuration::create_secrets_and_config_maps(&mut draft);
    named::create_named_objects(&mut draft);
    fs_group::remark_on_missing_fs_group(&mut draft);

    // Remove the custom resources, such as an ExternalSecret. They were needed only to know what
    // their operators would create. One stays if an object of the set belongs to it, because then
    // its operator runs.
    let with_running_operator: Vec<ObjectKey> =
        draft.set.objects.iter().filter_map(Object::owning_custom_resource).collect();
    draft.set.objects.retain(|object| {
        is_built_in(object.api_version()) || with_running_operator.contains(&object.key())
    });

    CompletedSet { set: draft.set, remarks: draft.remarks }
}

/// A manifest set that is being completed.
struct StandInDraft<'a> {
    set: ManifestSet,
    /// The position of each object in the set.
    index: BTreeMap<ObjectKey, usize>,
    surroundings: &'a Surroundings<'a>,
    remarks: Vec<Remark>,
}

impl<'a> StandInDraft<'a> {
    fn new(set: ManifestSet, surroundings: &'a Surroundings<'a>) -> Self {
        let mut draft = Self { set, index: BTreeMap::new(), surroundings, remarks: Vec::new() };
        draft.reindex();
        draft
    }

    /// Rebuilds the index, after objects were removed or their keys changed.
    fn reindex(&mut self) {
        let objects = self.set.objects.iter().enumerate();
        self.index = objects.map(|(position, object)| (object.key(), position)).collect();
    }

    fn get(&self, key: &ObjectKey) -> Option<&Object> {
        self.index.get(key).map(|position| &self.set.objects[*position])
    }

    fn has(&self, kind: &str, namespace: &str, name: &str) -> bool {
        self.index.contains_key(&object_key(kind, namespace, name))
    }

    /// Returns the names of the objects of a kind in a namespace.
    fn names(&self, kind: &str, namespace: &str) -> impl Iterator<Item = &str> {
        // The index is sorted by kind, namespace and name, and the empty name sorts first.
        let first = object_key(kind, namespace, "");
        self.index
            .range(first.clone()..)
            .map(|(key, _)| key)
            .take_while(move |key| key.kind == first.kind && key.namespace == first.namespace)
            .map(|key| key.name.as_str())
    }

    /// Adds an object that is in no file. Messages about it will point to `place`, which should be
    /// the reference to it.
    fn add_object(&mut self, json: Value, place: Place) {
        let object = Object::made(json, place);
        self.index.insert(object.key(), self.set.objects.len());
        self.set.objects.push(object);
    }

    /// Checks whether the name of a missing object looks like a typing error for that of an
    /// existing one. If so, it adds a remark and returns true. The caller must then create no
    /// stand-in, so that the pod fails as it would in production.
    fn report_typing_error(
        &mut self,
        kind: &str,
        namespace: &str,
        name: &str,
        place: &Place,
    ) -> bool {
        let similar = self.names(kind, namespace).find(|other| typos::is_typo_of(name, other));
        let Some(intended) = similar.map(ToOwned::to_owned) else { return false };

        self.add_remark(typing_error_remark(kind, name, &intended, place));
        true
    }

    fn add_remark(&mut self, remark: impl Into<Remark>) {
        self.remarks.push(remark.into());
    }

    /// Adds a note on a change. `subject` is the same in each variant of the manifests that needs it.
    fn add_note(&mut self, subject: impl Into<String>, text: String) {
        self.add_remark(Remark::from(text).about(subject));
    }

    /// Adds a remark on an object that was created because no file has it.
    fn add_invention(&mut self, key: &ObjectKey, text: String) {
        self.add_remark(RemarkKind::Invented(key.kind.clone()).remark(text).about(key.to_string()));
    }
}

fn typing_error_remark(kind: &str, name: &str, intended: &str, place: &Place) -> Remark {
    RemarkKind::Deviation.remark(format!(
        "{} asks for {kind} {name}, which is in no file; {intended} is: a typing error?",
        format_places([place])
    ))
}

fn object_key(kind: &str, namespace: &str, name: &str) -> ObjectKey {
    ObjectKey { kind: kind.to_owned(), namespace: namespace.to_owned(), name: name.to_owned() }
}

/// Formats the first location and the number of other lines, as in `redis.yaml:24 and 2 more`.
fn format_places<'p>(places: impl IntoIterator<Item = &'p Place>) -> String {
    let mut lines: Vec<String> = Vec::new();
    for place in places {
        // Column 0 is not printed, so locations in the same line become equal.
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
