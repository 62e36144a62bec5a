//! A digest of what an overlay makes of its Redis.

use crate::manifest::{
    Index, Object, Roles, Untested, applications::Applications, object::json::map,
};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeSet, HashSet};

/// A hash of what Redis needs, without its clients but for their faults, and without the namespace
/// and the labels that an overlay gives to everything.
pub(super) fn fingerprint(index: &Index<'_>, roles: &Roles, untested: &[Untested]) -> String {
    let servers: HashSet<_> = roles.servers().map(|server| &server.id.workload).collect();
    let clients: HashSet<_> = roles
        .clients
        .iter()
        .map(|client| &client.id.workload)
        .filter(|key| !servers.contains(key))
        .collect();
    let is_client = |object: &Object| clients.contains(&object.key()) && object.kind() != "Job";
    let objects: Vec<&Object> = index.relevant(roles).filter(|object| !is_client(object)).collect();
    let first = objects.first().map(|object| map(&object.json, "/metadata/labels"));
    let is_common = |(name, value): &(&String, &Value)| {
        objects.iter().all(|object| object.json["metadata"]["labels"][name] == **value)
    };
    let common: Vec<(&String, &Value)> = first.into_iter().flatten().filter(is_common).collect();
    let namespaces: BTreeSet<&str> = servers.iter().map(|key| key.namespace.as_str()).collect();
    let text = |object: &&Object| {
        let mut json = object.json.clone();
        remove_labels(&mut json, &common);
        let Some(namespace) = namespaces.first().filter(|_| namespaces.len() == 1) else {
            return json.to_string();
        };
        if object.kind() == "Namespace" {
            return json["metadata"]["labels"].to_string();
        }
        json.to_string()
            .replace(&format!(r#""namespace":"{namespace}""#), "")
            .replace(&format!(".{namespace}."), "..")
    };
    let texts = objects.iter().map(text).chain(untested.iter().map(|one| one.fingerprint.clone()));
    let connections = Applications::of(index, roles).connections;
    let faults = connections.iter().filter_map(|connection| {
        Some(format!("{:?}{}", connection.fault.as_ref()?.kind, connection.place))
    });
    let undecided = connections
        .iter()
        .filter(|connection| connection.plugin_policy.is_some())
        .map(|connection| connection.place.to_string());
    let texts: BTreeSet<String> = texts.chain(faults).chain(undecided).collect();
    format!("{:x}", Sha256::digest(texts.into_iter().collect::<String>()))
}

fn remove_labels(json: &mut Value, labels: &[(&String, &Value)]) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(|item| remove_labels(item, labels)),
        Value::Object(fields) => {
            for (key, value) in fields {
                if let Some(own) = value
                    .as_object_mut()
                    .filter(|_| ["labels", "matchLabels", "selector"].contains(&key.as_str()))
                {
                    own.retain(|name, value| !labels.contains(&(name, value)));
                }
                remove_labels(value, labels);
            }
        }
        _ => {}
    }
}
