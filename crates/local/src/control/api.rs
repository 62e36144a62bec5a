//! Creates and updates the objects of the cluster that this tool imitates on this machine. As a
//! real API server does, it merges them, fills in defaults and runs admission. The tests in the
//! module `differential` compare the results with those of a real API server.

use super::{
    addresses, admission,
    controllers::admit_claim,
    json::{self, key_of, text},
    merge, pods,
    store::{ApiRefusal, ClusterStore},
};
use redis_conformance_manifest::{ObjectKey, defaults, kinds::is_cluster_scoped};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

/// The fields of `metadata` that an update cannot change.
const READ_ONLY_METADATA: [&str; 7] = [
    "uid",
    "creationTimestamp",
    "resourceVersion",
    "generation",
    "deletionTimestamp",
    "name",
    "namespace",
];

/// Creates or updates one object by server-side apply. `lost_node_toleration` is how long pods
/// tolerate an unreachable node.
pub(super) fn server_side_apply(
    store: &ClusterStore,
    manifest: &Value,
    lost_node_toleration: Duration,
) -> Result<Arc<Value>, ApiRefusal> {
    let mut manifest = manifest.clone();
    drop_nulls(&mut manifest);

    let is_namespaced = !is_cluster_scoped(text(&manifest, "/kind"));
    if let Some(metadata) = manifest["metadata"].as_object_mut() {
        if !is_namespaced {
            metadata.shift_remove("namespace");
        } else if !metadata.contains_key("namespace") {
            metadata.insert("namespace".into(), "default".into());
        }
    }
    let key = json::key(&manifest);
    if is_namespaced {
        check_namespace(store, &key, &manifest)?;
    }

    let stored = match store.get(&key) {
        Some(live) => {
            // The manifest of the previous apply shows which fields this one has removed.
            let merged = merge::apply(&live, &store.last_applied(&key), &manifest);
            update(store, &live, merged, lost_node_toleration)?
        }
        None => create(store, manifest.clone(), lost_node_toleration)?,
    };
    store.set_last_applied(key, manifest);
    Ok(stored)
}

/// Refuses an object whose namespace is missing, and a new object in a terminating namespace.
fn check_namespace(
    store: &ClusterStore,
    key: &ObjectKey,
    manifest: &Value,
) -> Result<(), ApiRefusal> {
    let Some(namespace) = store.get(&key_of("Namespace", "", &key.namespace)) else {
        return Err(ApiRefusal::Forbidden(format!("namespaces {:?} not found", key.namespace)));
    };

    let is_terminating = json::has(&namespace, "/metadata/deletionTimestamp");
    if is_terminating && store.get(key).is_none() {
        let message = format!(
            "unable to create new content in namespace {} because it is being terminated",
            key.namespace
        );
        return Err(admission::forbidden(manifest, message));
    }
    Ok(())
}

fn create(
    store: &ClusterStore,
    mut object: Value,
    lost_node_toleration: Duration,
) -> Result<Arc<Value>, ApiRefusal> {
    // These kinds have their own defaults and checks.
    match text(&object, "/kind") {
        "Namespace" => return add_namespace(store, object),
        "Pod" => return pods::create(store, object, lost_node_toleration),
        "PersistentVolumeClaim" => return admit_claim(store, object),
        _ => {}
    }

    defaults::fill(&mut object);
    admission::check_new(&object)?;
    if object["kind"] == "Service" {
        addresses::assign(store, &mut object)?;
    }
    admission::quota::check(store, &object)?;
    store.create(object)
}

/// Creates a namespace with the ServiceAccount and the ConfigMap that every namespace has.
pub(super) fn add_namespace(
    store: &ClusterStore,
    mut namespace: Value,
) -> Result<Arc<Value>, ApiRefusal> {
    defaults::fill(&mut namespace);
    let name = text(&namespace, "/metadata/name").to_owned();
    let created = store.create(namespace)?;

    store.create(json!({
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": { "namespace": name, "name": "default" }
    }))?;
    store.create(json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": { "namespace": name, "name": "kube-root-ca.crt" },
        "data": { "ca.crt": "" }
    }))?;
    Ok(created)
}

/// Replaces `live`, the stored object, with `updated`, if admission allows the change.
pub(super) fn update(
    store: &ClusterStore,
    live: &Value,
    mut updated: Value,
    lost_node_toleration: Duration,
) -> Result<Arc<Value>, ApiRefusal> {
    let key = json::key(live);
    for field in READ_ONLY_METADATA {
        updated["metadata"][field] = live["metadata"][field].clone();
    }
    // A field that `live` lacks, such as `deletionTimestamp`, was copied as null.
    if let Some(metadata) = updated["metadata"].as_object_mut() {
        metadata.retain(|_, value| !value.is_null());
    }

    defaults::fill(&mut updated);
    match key.kind.as_str() {
        "Service" => addresses::carry_over(live, &mut updated),
        "Pod" => pods::tolerate_lost_nodes(&mut updated, lost_node_toleration),
        _ => {}
    }

    // The updated object must also pass the checks for a new one.
    admission::check_new(&updated)?;
    admission::check_change(live, &updated, store)?;
    if key.kind == "PersistentVolumeClaim" && updated["spec"] != live["spec"] {
        admission::limit_range::check(store, &updated)?;
    }
    if key.kind == "Service" {
        addresses::assign(store, &mut updated)?;
    }
    // A pod is checked against the quotas only when it is created.
    if key.kind != "Pod" {
        admission::quota::check(store, &updated)?;
    }

    store
        .update_if_same_uid(&key, &live["metadata"]["uid"], |object| *object = updated)
        .ok_or(ApiRefusal::NotFound(key))
}

/// Removes all null fields, because null means the same as absent.
///
/// A volume written as `emptyDir:` with no value loses that field too. `defaults::fill` puts it
/// back later, because a volume with only a name is an emptyDir.
fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            for field in fields.values_mut() {
                drop_nulls(field);
            }
        }
        Value::Array(entries) => {
            for entry in entries {
                drop_nulls(entry);
            }
        }
        _ => {}
    }
}
