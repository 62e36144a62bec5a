//! Namespaces, service accounts and priority classes, which are only there to be named, and kinds
//! that run as another one.

use super::{Draft, spots};
use crate::manifest::{
    Place, Workload,
    object::{json::text, pointer},
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Makes what is named and in no file.
pub(super) fn complete(draft: &mut Draft<'_>) {
    // A runtime is installed on nodes, and no object brings it along.
    let mut runtimes: BTreeMap<String, Vec<Place>> = BTreeMap::new();
    let mut wanted: Vec<(&str, String, String, Place)> = Vec::new();
    for object in &mut draft.set.objects {
        let namespace = object.namespace().to_owned();
        if !namespace.is_empty() {
            let place = object.place_of("/metadata/namespace");
            wanted.push(("Namespace", String::new(), namespace.clone(), place));
        }
        let Some(spec) = Workload::of(object).map(|workload| workload.pod_spec()) else { continue };
        for (field, kind) in [
            ("serviceAccountName", "ServiceAccount"),
            ("serviceAccount", "ServiceAccount"),
            ("priorityClassName", "PriorityClass"),
        ] {
            let at = format!("{spec}/{field}");
            let name = text(&object.json, &at).to_owned();
            let namespace =
                if kind == "ServiceAccount" { namespace.clone() } else { String::new() };
            wanted.push((kind, namespace, name, object.place_of(&at)));
        }
        let at = format!("{spec}/runtimeClassName");
        if let Some(Value::String(name)) = object.at(&at).cloned() {
            runtimes.entry(name).or_default().push(object.place_of(&at));
            pointer::remove(&mut object.json, &at);
        }
    }
    for (kind, namespace, name, place) in wanted {
        if name.is_empty() || is_everywhere(kind, &name) || draft.has(kind, &namespace, &name) {
            continue;
        }
        let mut json = json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": name } });
        match kind {
            "ServiceAccount" => json["metadata"]["namespace"] = namespace.into(),
            "PriorityClass" => {
                json["apiVersion"] = "scheduling.k8s.io/v1".into();
                json["value"] = 0.into();
            }
            _ => {}
        }
        draft.make(json, place.clone());
        let made =
            draft.set.objects.last().map(|object| object.key().to_string()).unwrap_or_default();
        draft.remark(format!("{made} is in no file ({}): made for this run", spots([&place])));
    }
    for (name, places) in runtimes {
        let remark = format!(
            "RuntimeClass {name} ({}) needs nodes with that runtime: the usual one runs in its \
             place",
            spots(&places)
        );
        draft.remark(remark);
    }
}

/// Whether each cluster has it from the beginning.
fn is_everywhere(kind: &str, name: &str) -> bool {
    match kind {
        "Namespace" => name == "default" || name.starts_with("kube-"),
        "ServiceAccount" => name == "default",
        _ => name.starts_with("system-"),
    }
}

/// Makes a ReplicaSet of each ReplicationController, its forerunner: the same but for its selector.
pub(super) fn run_replication_controllers(draft: &mut Draft<'_>) {
    let mut remarks = Vec::new();
    for object in
        draft.set.objects.iter_mut().filter(|object| object.kind() == "ReplicationController")
    {
        remarks.push(format!("{} ({}) runs as a ReplicaSet", object.key(), spots([&object.place])));
        let labels = object.at("/spec/template/metadata/labels").cloned().unwrap_or_default();
        let selector = object
            .at("/spec/selector")
            .filter(|selector| !selector.is_null())
            .cloned()
            .unwrap_or(labels);
        object.json["apiVersion"] = "apps/v1".into();
        object.json["kind"] = "ReplicaSet".into();
        pointer::set(&mut object.json, "/spec/selector", json!({ "matchLabels": selector }));
    }
    if !remarks.is_empty() {
        draft.remarks.append(&mut remarks);
        draft.reindex();
    }
}
