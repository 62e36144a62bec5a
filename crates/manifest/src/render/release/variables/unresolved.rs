//! Keeps a Redis from being tested with a reference to a Flux variable, such as `${NAME}`, in place
//! of its value.
//!
//! The references that could not be substituted are collected here. A server (a Redis or a
//! Sentinel) that depends on one gets an "obstacle": a recorded reason why it cannot run.

use super::{Unknown, expression::split_name};
use crate::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Place, Roles,
    object::{json, pointer},
};
use redis_conformance_base::products::mentions_redis;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

/// The JSON pointer to an annotation that holds a hash of a workload's unknown values, so that the
/// object differs whenever they do.
const VERSION_ANNOTATION: &str = "/metadata/annotations/redis-conformance.io~1unknown-values";

/// The Flux variables of a manifest set that did not get a value.
#[derive(Debug, Default)]
pub(crate) struct UnresolvedVariables {
    /// The references that stayed in the objects, as they are written, each with why its value is
    /// unknown.
    references: BTreeMap<String, Unknown>,
    /// The variables that have neither a value nor a default, each with its first use. Flux
    /// replaces them with an empty text.
    pub(crate) unset: BTreeMap<String, Place>,
}

/// The reason why a workload cannot run with its unresolved references.
struct VariableObstacle {
    place: Place,
    reason: String,
    /// A hash that changes with the unknown values.
    version: String,
}

/// One occurrence of an unresolved reference.
struct ReferenceUse<'u> {
    place: Place,
    reference: &'u str,
    unknown: &'u Unknown,
}

/// A string somewhere in an object.
struct StringField<'o> {
    object: &'o Object,
    /// The JSON pointer to the string.
    pointer: String,
    text: &'o str,
}

impl UnresolvedVariables {
    pub(super) fn insert(&mut self, reference: &str, unknown: Unknown) {
        self.references.insert(reference.to_owned(), unknown);
    }

    pub(crate) fn append(&mut self, other: &mut Self) {
        self.references.append(&mut other.references);
        self.unset.append(&mut other.unset);
    }

    /// Gives an obstacle to each server whose workload, configuration or claim has an unresolved
    /// reference.
    pub(crate) fn add_obstacles(&self, manifests: &mut ManifestSet) {
        if self.references.is_empty() {
            return;
        }

        let mut obstacles = self.obstacles_by_workload(manifests);
        for object in &mut manifests.objects {
            if let Some(obstacle) = obstacles.remove(&object.key()) {
                object.set_obstacle(obstacle.place, obstacle.reason);
                pointer::set(&mut object.json, VERSION_ANNOTATION, obstacle.version.into());
            }
        }
    }

    fn obstacles_by_workload(
        &self,
        manifests: &ManifestSet,
    ) -> BTreeMap<ObjectKey, VariableObstacle> {
        let index = ObjectIndex::new(manifests);
        let roles = Roles::from_index(&index);

        let mut obstacles = BTreeMap::new();
        for server in roles.servers() {
            if let Some(workload) = index.get(&server.id.workload)
                && let Some(obstacle) = self.obstacle(workload, &index)
            {
                obstacles.insert(workload.key(), obstacle);
            }
        }
        obstacles
    }

    /// Returns the obstacle for a workload's first unresolved reference, or `None` if it depends on
    /// none.
    fn obstacle(&self, workload: &Object, index: &ObjectIndex<'_>) -> Option<VariableObstacle> {
        let uses = self.uses_by(workload, index);
        let first = uses.first()?;

        // Only the name is shown, because the default in `${NAME:=default}` may be a password.
        let (name, _) = split_name(first.reference.split("${").nth(1)?);
        let reason =
            format!("the Flux variable {name} cannot be substituted: {}", first.unknown.reason);

        let versions: String = uses.iter().map(|used| used.unknown.version.as_str()).collect();
        let version = hex::encode(Sha256::digest(versions));
        Some(VariableObstacle { place: first.place.clone(), reason, version })
    }

    /// Returns the unresolved references that matter to a workload, in itself and in the objects
    /// that it names.
    fn uses_by(&self, workload: &Object, index: &ObjectIndex<'_>) -> Vec<ReferenceUse<'_>> {
        let mut fields = string_fields(workload);
        for object in objects_named_by(workload, index) {
            fields.extend(string_fields(object));
        }

        let mut uses = Vec::new();
        for field in &fields {
            if !field.text.contains("${") || is_unread_variable(field, &fields) {
                continue;
            }
            for (reference, unknown) in &self.references {
                if field.text.contains(reference.as_str()) {
                    let place = field.object.place_of(&field.pointer);
                    uses.push(ReferenceUse { place, reference, unknown });
                }
            }
        }
        uses
    }
}

/// Returns the ConfigMaps, Secrets and claims whose name is anywhere in the spec of a workload.
fn objects_named_by<'s>(workload: &Object, index: &ObjectIndex<'s>) -> Vec<&'s Object> {
    let mut names = Vec::new();
    json::every_text(&workload.json["spec"], &mut names);

    let mut objects = Vec::new();
    for name in names {
        for kind in ["ConfigMap", "Secret", "PersistentVolumeClaim"] {
            if let Some(object) = index.named(kind, workload.namespace(), name) {
                objects.push(object);
            }
        }
    }
    objects
}

/// Whether a field is the value of an environment variable that nothing reads. A variable such as
/// `TZ` decides nothing unless a command or a script has its name.
fn is_unread_variable(field: &StringField<'_>, all_fields: &[StringField<'_>]) -> bool {
    let Some(name) = field.variable_name() else { return false };
    let is_read = mentions_redis(name)
        || all_fields
            .iter()
            .any(|other| !other.pointer.contains("/env/") && other.text.contains(name));
    !is_read
}

impl StringField<'_> {
    /// Returns the name of the environment variable whose value this field is, if it is one.
    fn variable_name(&self) -> Option<&str> {
        let entry = self.pointer.strip_suffix("/value").filter(|entry| entry.contains("/env/"))?;
        self.object.str_at(&format!("{entry}/name"))
    }
}

/// Returns all strings of an object, except those in annotations.
fn string_fields(object: &Object) -> Vec<StringField<'_>> {
    let mut fields = Vec::new();
    let mut pending = vec![(String::new(), &object.json)];
    while let Some((json_pointer, value)) = pending.pop() {
        for (key, child) in json::map(value, "") {
            if key != "annotations" {
                pending.push((pointer::join(&json_pointer, key), child));
            }
        }
        for (index, item) in json::list(value, "").iter().enumerate() {
            pending.push((pointer::item(&json_pointer, index), item));
        }
        if let Some(text) = value.as_str() {
            fields.push(StringField { object, pointer: json_pointer, text });
        }
    }
    fields
}
