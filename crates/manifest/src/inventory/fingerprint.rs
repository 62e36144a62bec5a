//! Computes a digest of the Redis that a deployment renders.
//!
//! Overlays with equal digests give the same Redis, so only one of them needs to be tested.

use crate::{
    Object, ObjectIndex, Roles, Untested, applications::ApplicationAnalysis, object::json::map,
};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeSet, HashSet};

/// Hashes the objects that Redis needs, and the faults of its clients.
///
/// The clients themselves are left out. So are the namespace and the labels that an overlay gives
/// to all objects.
pub(super) fn fingerprint(index: &ObjectIndex<'_>, roles: &Roles, untested: &[Untested]) -> String {
    let objects = objects_without_clients(index, roles);
    let common_labels = common_labels(&objects);
    let namespace = sole_namespace(roles);

    let mut texts = BTreeSet::new();
    for object in &objects {
        texts.insert(normalized_text(object, &common_labels, namespace));
    }
    texts.extend(untested.iter().map(|entry| entry.fingerprint.clone()));

    for connection in ApplicationAnalysis::analyze(index, roles).connections {
        if let Some(fault) = &connection.fault {
            texts.insert(format!("{} {}", fault.kind as u8, connection.place));
        }
        if connection.plugin_policy.is_some() {
            texts.insert(connection.place.to_string());
        }
    }

    hex::encode(Sha256::digest(texts.into_iter().collect::<String>()))
}

/// Returns the objects that Redis needs, without the workloads that are only clients. Jobs stay.
fn objects_without_clients<'i>(index: &'i ObjectIndex<'_>, roles: &'i Roles) -> Vec<&'i Object> {
    let servers: HashSet<_> = roles.servers().map(|server| &server.id.workload).collect();
    let clients: HashSet<_> = roles
        .clients
        .iter()
        .map(|client| &client.id.workload)
        .filter(|key| !servers.contains(key))
        .collect();

    let is_client = |object: &Object| clients.contains(&object.key()) && object.kind() != "Job";
    index.relevant(roles).filter(|object| !is_client(object)).collect()
}

/// Returns the labels that all objects have, with the same value.
fn common_labels<'o>(objects: &[&'o Object]) -> Vec<(&'o String, &'o Value)> {
    let Some(&first) = objects.first() else { return Vec::new() };

    let mut common = Vec::new();
    for (name, value) in map(&first.json, "/metadata/labels") {
        if objects.iter().all(|object| object.json["metadata"]["labels"][name] == *value) {
            common.push((name, value));
        }
    }
    common
}

/// Returns the namespace of the servers, if they are all in the same one.
fn sole_namespace(roles: &Roles) -> Option<&str> {
    let mut namespaces = roles.servers().map(|server| server.id.workload.namespace.as_str());
    let first = namespaces.next()?;
    namespaces.all(|namespace| namespace == first).then_some(first)
}

/// Returns the JSON of an object without these labels, and without mentions of this namespace.
fn normalized_text(
    object: &Object,
    labels: &[(&String, &Value)],
    namespace: Option<&str>,
) -> String {
    let mut json = object.json.clone();
    remove_labels(&mut json, labels);

    let Some(namespace) = namespace else { return json.to_string() };
    if object.kind() == "Namespace" {
        return json["metadata"]["labels"].to_string();
    }
    json.to_string()
        .replace(&format!(r#""namespace":"{namespace}""#), "")
        .replace(&format!(".{namespace}."), "..")
}

/// Removes these labels from all label maps and selectors, at any depth.
fn remove_labels(json: &mut Value, labels: &[(&String, &Value)]) {
    match json {
        Value::Array(items) => {
            for item in items {
                remove_labels(item, labels);
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                let holds_labels = ["labels", "matchLabels", "selector"].contains(&key.as_str());
                if holds_labels && let Some(own_labels) = field.as_object_mut() {
                    own_labels.retain(|name, value| !labels.contains(&(name, value)));
                }
                remove_labels(field, labels);
            }
        }
        _ => {}
    }
}
