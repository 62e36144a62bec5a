//! Supports a Redis that an operator creates from a custom resource.
//!
//! It finds the manifests that install the operator and those that the resource needs. It also
//! turns the live objects that the operator has created back into manifests.

use crate::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Roles, Workload, is_built_in,
    object::{json, json::text, pointer},
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The JSON pointer to the annotation that marks an object as created by an operator. The
/// annotation holds `KIND/NAME` of the custom resource. A run waits for such an object instead of
/// applying it.
const OWNING_RESOURCE_POINTER: &str = "/metadata/annotations/redis-conformance.io~1made-for";
pub const CRD: &str = "CustomResourceDefinition";

/// The kinds that a workload or custom resource may refer to by name.
const REFERENCED_KINDS: [&str; 4] =
    ["Secret", "ConfigMap", "PersistentVolumeClaim", "ServiceAccount"];

const REDIS_PORT: u16 = 6379;

impl Object {
    /// Returns the custom resource for which an operator creates this object.
    #[doc(hidden)]
    pub fn owning_custom_resource(&self) -> Option<ObjectKey> {
        let (kind, name) = self.str_at(OWNING_RESOURCE_POINTER)?.split_once('/')?;
        Some(ObjectKey { kind: kind.into(), namespace: self.namespace().into(), name: name.into() })
    }

    /// Whether this object is a CustomResourceDefinition in the resource's API group.
    #[doc(hidden)]
    pub fn is_crd_for_group_of(&self, resource: &Self) -> bool {
        self.kind() == CRD && self.str_at("/spec/group") == Some(resource.group())
    }
}

/// Returns the Secrets, ConfigMaps, claims and ServiceAccounts whose name is anywhere in the spec
/// of an object. Any string counts, because the fields of a custom resource are not known.
pub fn referenced_objects<'o>(
    object: &'o Object,
    objects: &'o [Object],
) -> impl Iterator<Item = &'o Object> {
    let mut names = Vec::new();
    json::every_text(&object.json["spec"], &mut names);
    objects.iter().filter(move |other| {
        REFERENCED_KINDS.contains(&other.kind())
            && other.namespace() == object.namespace()
            && names.contains(&other.name())
    })
}

/// Returns the objects that install the operator of a resource: the definitions of its API group,
/// the operator's workloads, and the objects and permissions that those need.
pub fn installation(resource: &Object, objects: &[Object]) -> Vec<Object> {
    let workloads = operator_workloads(resource, objects);

    let mut parts: Vec<&Object> =
        objects.iter().filter(|object| object.is_crd_for_group_of(resource)).collect();
    for workload in &workloads {
        parts.extend(referenced_objects(workload.object, objects));
        parts.extend(bound_roles(workload, objects));
        parts.extend(role_bindings(workload, objects));
    }
    parts.extend(workloads.iter().map(|workload| workload.object));

    let mut seen = BTreeSet::new();
    parts.into_iter().filter(|object| seen.insert(object.key())).cloned().collect()
}

/// Returns the long-running workloads (not Jobs or CronJobs) that have permissions for the
/// resource's API group.
fn operator_workloads<'o>(resource: &Object, objects: &'o [Object]) -> Vec<Workload<'o>> {
    let mut workloads: Vec<Workload<'o>> =
        objects.iter().filter_map(Workload::of).filter(Workload::lasts).collect();
    workloads.retain(|workload| !role_bindings(workload, objects).is_empty());

    // A role with `apiGroups: ["*"]` does not name the group, so the check below would drop its
    // operator. The check is skipped if there is only one candidate, and it is called an operator.
    let is_sole_operator =
        matches!(&workloads[..], [sole] if sole.object.name().contains("operator"));
    if !is_sole_operator {
        workloads.retain(|workload| has_rule_for_group(workload, resource.group(), objects));
    }
    workloads
}

/// Whether a role of the workload has a rule that names this API group.
fn has_rule_for_group(workload: &Workload<'_>, group: &str, objects: &[Object]) -> bool {
    bound_roles(workload, objects)
        .into_iter()
        .flat_map(|role| json::list(&role.json, "/rules"))
        .flat_map(|rule| json::list(rule, "/apiGroups"))
        .any(|listed| listed == group)
}

/// Returns the RoleBindings and ClusterRoleBindings of the workload's ServiceAccount.
fn role_bindings<'o>(workload: &Workload<'_>, objects: &'o [Object]) -> Vec<&'o Object> {
    let account_pointer = format!("{}/serviceAccountName", workload.pod_spec());
    let account = workload.object.str_at(&account_pointer).unwrap_or("default");
    objects
        .iter()
        .filter(|object| object.kind().ends_with("RoleBinding") && has_subject(object, account))
        .collect()
}

fn has_subject(binding: &Object, name: &str) -> bool {
    json::list(&binding.json, "/subjects").iter().any(|subject| subject["name"] == name)
}

/// Returns the Roles and ClusterRoles that are bound to the workload's ServiceAccount.
fn bound_roles<'o>(workload: &Workload<'_>, objects: &'o [Object]) -> Vec<&'o Object> {
    let mut roles = Vec::new();
    for binding in role_bindings(workload, objects) {
        let kind = text(&binding.json, "/roleRef/kind");
        let name = text(&binding.json, "/roleRef/name");
        if let Some(role) = objects.iter().find(|role| role.kind() == kind && role.name() == name) {
            roles.push(role);
        }
    }
    roles
}

/// Turns the live objects that a resource owns into manifests, also if it owns them through other
/// custom resources among `live_objects`. Each gets the file and line of the resource as its
/// location.
pub fn export(resource: &Object, live_objects: &[Value]) -> Vec<Object> {
    let (built_in, mut custom): (Vec<&Value>, Vec<&Value>) = live_objects
        .iter()
        .filter(|live| live["metadata"]["namespace"] == resource.namespace())
        .partition(|live| is_built_in(text(live, "/apiVersion")));

    let mut owners = vec![&resource.json];
    while let Some(position) = custom.iter().position(|live| is_owned_by_any(live, &owners)) {
        owners.push(custom.swap_remove(position));
    }
    let owned = built_in.into_iter().filter(|live| is_owned_by_any(live, &owners));

    let mut set = ManifestSet::of(owned.map(|live| to_manifest(live, resource)).collect());
    remove_moving_labels_from_selectors(&mut set);
    mark_unknown_servers_as_redis(&mut set);
    set.objects
}

fn is_owned_by_any(live: &Value, owners: &[&Value]) -> bool {
    json::list(live, "/metadata/ownerReferences").iter().any(|reference| {
        owners.iter().any(|owner| {
            reference["kind"] == owner["kind"] && reference["name"] == owner["metadata"]["name"]
        })
    })
}

/// Returns the kinds of the custom resources that own a live object.
pub fn custom_owner_kinds(live: &Value) -> impl Iterator<Item = &str> {
    json::list(live, "/metadata/ownerReferences")
        .iter()
        .filter(|reference| !is_built_in(text(reference, "/apiVersion")))
        .map(|reference| text(reference, "/kind"))
}

/// Copies a live object without the fields that the cluster has filled in.
fn to_manifest(live: &Value, resource: &Object) -> Object {
    let mut manifest = live.clone();
    manifest["metadata"] = json!({
        "name": live["metadata"]["name"],
        "namespace": resource.namespace(),
        "labels": json::labels(live),
    });
    let owner = format!("{}/{}", resource.kind(), resource.name());
    pointer::set(&mut manifest, OWNING_RESOURCE_POINTER, owner.into());

    for field_pointer in ["/status", "/spec/clusterIPs", "/spec/volumeName"] {
        pointer::remove(&mut manifest, field_pointer);
    }
    let is_headless = live["spec"]["clusterIP"] == "None";
    if !is_headless {
        pointer::remove(&mut manifest, "/spec/clusterIP");
    }

    // The empty pointer stands for the whole object, so all its fields get this location.
    let place = resource.place_of("/kind");
    Object::written(manifest, [(String::new(), place.clone())].into(), place)
}

/// Reduces the selectors of Services to the labels that a pod template has.
///
/// An operator may put a label such as `role: master` on a running pod, and move it after a
/// failover. No template has that label, so in the manifests the Service would seem to select
/// nothing. Only the live Service shows which pods it selects.
fn remove_moving_labels_from_selectors(set: &mut ManifestSet) {
    let template_labels: Vec<(String, Value)> =
        set.workloads().flat_map(|workload| workload.labels().clone()).collect();

    for service in set.objects.iter_mut().filter(|object| object.kind() == "Service") {
        if let Some(Value::Object(selector)) = service.json.pointer_mut("/spec/selector") {
            selector.retain(|key, value| template_labels.contains(&(key.clone(), value.clone())));
        }
    }
}

/// Makes an unknown server that listens on the port of Redis, such as Dragonfly, count as a Redis.
///
/// For that, its command in the exported manifest is replaced with `redis-server`. That manifest is
/// never applied, and the settings are read from the running server.
fn mark_unknown_servers_as_redis(set: &mut ManifestSet) {
    let known_servers: Vec<ObjectKey> = Roles::from_index(&ObjectIndex::new(set))
        .servers()
        .map(|server| server.id.workload.clone())
        .collect();

    for object in &mut set.objects {
        if object.kind() != "StatefulSet" || known_servers.contains(&object.key()) {
            continue;
        }
        let Some(container_pointer) = container_on_redis_port(object) else { continue };

        pointer::set(
            &mut object.json,
            &format!("{container_pointer}/command"),
            json!(["redis-server"]),
        );
        pointer::remove(&mut object.json, &format!("{container_pointer}/args"));
    }
}

/// Returns the JSON pointer to the first container, other than an init container, that declares the
/// port of Redis.
fn container_on_redis_port(object: &Object) -> Option<String> {
    let mut containers = Workload::of(object)?.containers();
    let server =
        containers.find(|container| !container.init && container.ports().contains(&REDIS_PORT))?;
    Some(server.pointer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn objects(text: &str) -> Vec<Object> {
        ManifestSet::parse(text, "a.yaml").expect("manifests").objects
    }

    fn resource() -> Object {
        objects(include_str!("../../../../fixtures/operator/redis.yaml")).remove(0)
    }

    #[test]
    fn another_controller_is_not_installed() {
        let own = include_str!("../../../../fixtures/operator/operator.yaml");
        let all = objects(&format!("{own}---\n{}", own.replace("redis", "other")));
        let keys = |objects: &[Object]| objects.iter().map(Object::key).collect::<BTreeSet<_>>();
        assert_eq!(keys(&installation(&resource(), &all)), keys(&objects(own)));
    }

    #[test]
    fn a_workload_is_found_through_a_chain_of_custom_resources() {
        let live = |version: &str, kind: &str, name: &str, owner: [&str; 2]| {
            let owners = json!([{ "kind": owner[0], "name": owner[1] }]);
            let metadata = json!({ "name": name, "namespace": "shop", "ownerReferences": owners });
            json!({ "apiVersion": version, "kind": kind, "metadata": metadata })
        };
        let all = [
            live("apps/v1", "StatefulSet", "ours", ["Member", "a"]),
            live("v1", "PersistentVolumeClaim", "data-ours-0", ["StatefulSet", "ours"]),
            live("redis.example.org/v1", "Member", "a", ["Shard", "a"]),
            live("redis.example.org/v1", "Shard", "a", ["RedisPair", "baskets"]),
            live("apps/v1", "StatefulSet", "theirs", ["Member", "b"]),
            live("redis.example.org/v1", "Member", "b", ["Member", "b"]),
        ];
        let exported = export(&resource(), &all);
        assert_eq!(exported.iter().map(Object::name).collect::<Vec<_>>(), ["ours"]);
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
        let set = ManifestSet::of(export(
            &resource(),
            &[workload("baskets"), workload("other"), service],
        ));
        let found: Vec<_> = Roles::of(&set)
            .servers()
            .map(|server| (server.services.len(), server.id.place.line))
            .collect();
        assert_eq!(
            (found, set.objects[0].owning_custom_resource()),
            (vec![(1, 2)], Some(resource().key()))
        );
    }
}
