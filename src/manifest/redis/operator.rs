//! An operator among manifests: the objects that install it, what its resource needs, and the
//! objects that it makes.

use crate::manifest::{
    Index, ManifestSet, Object, ObjectKey, Roles, Workload,
    object::{json, json::text, pointer},
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The annotation of an object that an operator makes, with `KIND/NAME` of its resource. Such an
/// object is awaited, not applied.
const MADE_FOR: &str = "/metadata/annotations/redis-conformance.io~1made-for";
pub(crate) const CRD: &str = "CustomResourceDefinition";

impl Object {
    /// The resource for which an operator makes this object.
    pub(crate) fn made_for(&self) -> Option<ObjectKey> {
        let (kind, name) = self.str_at(MADE_FOR)?.split_once('/')?;
        Some(ObjectKey { kind: kind.into(), namespace: self.namespace().into(), name: name.into() })
    }

    pub(crate) fn defines(&self, resource: &Self) -> bool {
        self.kind() == CRD && self.str_at("/spec/group") == Some(resource.group())
    }
}

/// The Secrets, ConfigMaps, claims and accounts that an object names anywhere. The fields of a
/// custom resource are not known.
pub(crate) fn named_by<'o>(
    object: &'o Object,
    all: &'o [Object],
) -> impl Iterator<Item = &'o Object> {
    let mut names = Vec::new();
    json::every_text(&object.json["spec"], &mut names);
    all.iter().filter(move |other| {
        ["Secret", "ConfigMap", "PersistentVolumeClaim", "ServiceAccount"].contains(&other.kind())
            && other.namespace() == object.namespace()
            && names.contains(&other.name())
    })
}

/// The objects that install the operator of a resource: the definitions of its group, the workloads
/// that may read them, and their rights.
pub(crate) fn installation(resource: &Object, all: &[Object]) -> Vec<Object> {
    let bindings = |workload: &Workload<'_>| {
        let account = workload
            .object
            .str_at(&format!("{}/serviceAccountName", workload.pod_spec()))
            .unwrap_or("default");
        let binds = |binding: &&Object| {
            json::list(&binding.json, "/subjects").iter().any(|subject| subject["name"] == account)
        };
        all.iter()
            .filter(|object| object.kind().ends_with("RoleBinding"))
            .filter(binds)
            .collect::<Vec<_>>()
    };
    let role = |binding: &&Object| {
        all.iter().find(|role| {
            role.kind() == text(&binding.json, "/roleRef/kind")
                && role.name() == text(&binding.json, "/roleRef/name")
        })
    };
    let names_group = |role: &Object| {
        json::list(&role.json, "/rules")
            .iter()
            .flat_map(|rule| json::list(rule, "/apiGroups"))
            .any(|group| group == resource.group())
    };
    let mut workloads: Vec<Workload<'_>> =
        all.iter().filter_map(Workload::of).filter(Workload::lasts).collect();
    workloads.retain(|workload| !bindings(workload).is_empty());
    let serves =
        |workload: &Workload<'_>| bindings(workload).iter().filter_map(role).any(names_group);
    // One that may do everything names no group.
    if !matches!(&workloads[..], [sole] if sole.object.name().contains("operator")) {
        workloads.retain(serves);
    }
    let mut found: Vec<&Object> = all.iter().filter(|object| object.defines(resource)).collect();
    for workload in &workloads {
        found.extend(
            named_by(workload.object, all)
                .chain(bindings(workload).iter().filter_map(role))
                .chain(bindings(workload)),
        );
    }
    found.extend(workloads.iter().map(|workload| workload.object));
    let mut seen = BTreeSet::new();
    found.into_iter().filter(|object| seen.insert(object.key())).cloned().collect()
}

/// The live objects that a resource owns, as manifests at its line.
pub(crate) fn export(resource: &Object, live: &[Value]) -> Vec<Object> {
    let is_owned = |object: &&Value| {
        json::list(object, "/metadata/ownerReferences")
            .iter()
            .any(|owner| owner["kind"] == resource.kind() && owner["name"] == resource.name())
            && object["metadata"]["namespace"] == resource.namespace()
    };
    let manifest = |live: &Value| {
        let mut json = live.clone();
        json["metadata"] = json!({ "name": live["metadata"]["name"], "namespace": resource.namespace(), "labels": json::labels(live) });
        pointer::set(
            &mut json,
            MADE_FOR,
            format!("{}/{}", resource.kind(), resource.name()).into(),
        );
        for at in ["/status", "/spec/clusterIPs", "/spec/volumeName"]
            .into_iter()
            .chain((live["spec"]["clusterIP"] != "None").then_some("/spec/clusterIP"))
        {
            pointer::remove(&mut json, at);
        }
        let place = resource.place_of("/kind");
        Object { json, places: [(String::new(), place.clone())].into(), place }
    };
    let mut set = ManifestSet {
        objects: live.iter().filter(is_owned).map(manifest).collect(),
        remarks: Vec::new(),
    };
    // The operator moves other labels from pod to pod. The live Service says which pods it leads
    // to.
    let labels: Vec<_> = set.workloads().flat_map(|workload| workload.labels().clone()).collect();
    for service in set.objects.iter_mut().filter(|object| object.kind() == "Service") {
        if let Some(selector) =
            service.json.pointer_mut("/spec/selector").and_then(Value::as_object_mut)
        {
            selector.retain(|key, value| {
                labels.iter().any(|label| (&label.0, &label.1) == (key, &*value))
            });
        }
    }
    name_unknown_servers(&mut set);
    set.objects
}

/// Lets a container on the port of Redis, such as Dragonfly, count as one. Its settings are read
/// from the running server.
fn name_unknown_servers(set: &mut ManifestSet) {
    let known: Vec<ObjectKey> = Roles::of_index(&Index::of(set))
        .servers()
        .map(|server| server.id.workload.clone())
        .collect();
    for object in set
        .objects
        .iter_mut()
        .filter(|object| object.kind() == "StatefulSet" && !known.contains(&object.key()))
    {
        let servers = Workload::of(object).into_iter().flat_map(|workload| workload.containers());
        let server = servers
            .filter(|container| !container.init && container.ports().contains(&6379))
            .map(|container| container.pointer)
            .next();
        if let Some(at) = server {
            pointer::set(&mut object.json, &format!("{at}/command"), json!(["redis-server"]));
            pointer::remove(&mut object.json, &format!("{at}/args"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn objects(text: &str) -> Vec<Object> {
        ManifestSet::parse(text, "a.yaml").expect("manifests").objects
    }

    fn resource() -> Object {
        objects(include_str!("../../../fixtures/operator/redis.yaml")).remove(0)
    }

    #[test]
    fn another_controller_is_not_installed() {
        let own = include_str!("../../../fixtures/operator/operator.yaml");
        let all = objects(&format!("{own}---\n{}", own.replace("redis", "other")));
        let keys = |objects: &[Object]| objects.iter().map(Object::key).collect::<BTreeSet<_>>();
        assert_eq!(keys(&installation(&resource(), &all)), keys(&objects(own)));
    }

    #[test]
    fn an_unknown_server_behind_a_moving_label_is_found_at_the_line_of_its_resource() {
        let metadata = |owner| json!({ "name": owner, "namespace": "shop", "ownerReferences": [{ "kind": "RedisPair", "name": owner }] });
        let server = json!({ "name": "server", "image": "docker.dragonflydb.io/dragonflydb/dragonfly", "ports": [{ "containerPort": 6379 }] });
        let template =
            json!({ "metadata": { "labels": { "app": "a" } }, "spec": { "containers": [server] } });
        let workload = |owner| json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata(owner), "spec": { "template": template } });
        let spec =
            json!({ "selector": { "app": "a", "role": "master" }, "ports": [{ "port": 6379 }] });
        let service = json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata("baskets"), "spec": spec });
        let set = ManifestSet {
            objects: export(&resource(), &[workload("baskets"), workload("other"), service]),
            remarks: Vec::new(),
        };
        let found: Vec<_> = Roles::of(&set)
            .servers()
            .map(|server| (server.services.len(), server.id.place.line))
            .collect();
        assert_eq!((found, set.objects[0].made_for()), (vec![(1, 2)], Some(resource().key())));
    }
}
