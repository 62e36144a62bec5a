//! Creates the Namespaces, ServiceAccounts and PriorityClasses that only have to exist for pods to
//! start. It also removes RuntimeClasses from pods, and runs ReplicationControllers as ReplicaSets.

use super::{StandInDraft, format_places};
use crate::{
    ManifestSet, Object, Place, Remark, RemarkKind, Workload,
    object::{json::text, pointer},
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The fields of a pod spec that name another object, with the kind of that object.
const POD_FIELDS: [(&str, &str); 3] = [
    ("serviceAccountName", "ServiceAccount"),
    ("serviceAccount", "ServiceAccount"),
    ("priorityClassName", "PriorityClass"),
];

/// A Namespace, ServiceAccount or PriorityClass that a manifest refers to.
struct NamedObject {
    kind: &'static str,
    /// Empty for a kind without a namespace.
    namespace: String,
    name: String,
    /// The location of the reference.
    place: Place,
}

impl NamedObject {
    /// Whether every cluster has this object from the start.
    fn is_predefined(&self) -> bool {
        match self.kind {
            "Namespace" => self.name == "default" || self.name.starts_with("kube-"),
            "ServiceAccount" => self.name == "default",
            _ => self.name.starts_with("system-"),
        }
    }

    fn minimal_manifest(&self) -> Value {
        let mut json =
            json!({ "apiVersion": "v1", "kind": self.kind, "metadata": { "name": self.name } });
        match self.kind {
            "ServiceAccount" => json["metadata"]["namespace"] = self.namespace.as_str().into(),
            "PriorityClass" => {
                json["apiVersion"] = "scheduling.k8s.io/v1".into();
                json["value"] = 0.into();
            }
            _ => {}
        }
        json
    }
}

/// Creates the objects that are named but are in no file, and removes each `runtimeClassName`.
pub(super) fn create_named_objects(draft: &mut StandInDraft<'_>) {
    for named in named_objects(&draft.set) {
        if named.is_predefined() || draft.has(named.kind, &named.namespace, &named.name) {
            continue;
        }

        let location = format_places([&named.place]);
        draft.add_object(named.minimal_manifest(), named.place);
        if let Some(key) = draft.set.objects.last().map(Object::key) {
            draft.add_invention(
                &key,
                format!("{key} is in no file ({location}): made for this run"),
            );
        }
    }

    remove_runtime_classes(draft);
}

fn named_objects(set: &ManifestSet) -> Vec<NamedObject> {
    let mut named = Vec::new();
    for object in &set.objects {
        if !object.namespace().is_empty() {
            named.push(NamedObject {
                kind: "Namespace",
                namespace: String::new(),
                name: object.namespace().to_owned(),
                place: object.place_of("/metadata/namespace"),
            });
        }

        let Some(spec_pointer) = Workload::of(object).map(|workload| workload.pod_spec()) else {
            continue;
        };
        for (field, kind) in POD_FIELDS {
            let field_pointer = format!("{spec_pointer}/{field}");
            let name = text(&object.json, &field_pointer);
            if name.is_empty() {
                continue;
            }

            let namespace = if kind == "ServiceAccount" { object.namespace() } else { "" };
            named.push(NamedObject {
                kind,
                namespace: namespace.to_owned(),
                name: name.to_owned(),
                place: object.place_of(&field_pointer),
            });
        }
    }
    named
}

/// Lets all pods use the default runtime. A runtime is installed on the nodes, so no object can
/// stand in for it.
fn remove_runtime_classes(draft: &mut StandInDraft<'_>) {
    let mut places_by_class: BTreeMap<String, Vec<Place>> = BTreeMap::new();
    for object in &mut draft.set.objects {
        let Some(spec_pointer) = Workload::of(object).map(|workload| workload.pod_spec()) else {
            continue;
        };
        let field_pointer = format!("{spec_pointer}/runtimeClassName");
        if let Some(Value::String(name)) = object.at(&field_pointer).cloned() {
            places_by_class.entry(name).or_default().push(object.place_of(&field_pointer));
            pointer::remove(&mut object.json, &field_pointer);
        }
    }

    for (name, places) in places_by_class {
        draft.add_remark(RemarkKind::Deviation.remark(format!(
            "RuntimeClass {name} ({}) needs nodes with that runtime: the usual one runs in its \
             place",
            format_places(&places)
        )).about(format!("RuntimeClass {name}")));
    }
}

/// Turns each ReplicationController into its successor, a ReplicaSet. They differ only in the form
/// of the selector.
pub(super) fn convert_replication_controllers(draft: &mut StandInDraft<'_>) {
    let mut remarks = Vec::new();
    for object in &mut draft.set.objects {
        if object.kind() != "ReplicationController" {
            continue;
        }
        remarks.push(
            Remark::from(format!(
                "{} ({}) runs as a ReplicaSet",
                object.key(),
                format_places([&object.place])
            ))
            .about(object.key().to_string()),
        );

        let selector = match object.at("/spec/selector") {
            Some(selector) if !selector.is_null() => selector.clone(),
            _ => object.at("/spec/template/metadata/labels").cloned().unwrap_or_default(),
        };
        object.json["apiVersion"] = "apps/v1".into();
        object.json["kind"] = "ReplicaSet".into();
        pointer::set(&mut object.json, "/spec/selector", json!({ "matchLabels": selector }));
    }

    if !remarks.is_empty() {
        draft.remarks.append(&mut remarks);
        draft.reindex();
    }
}
