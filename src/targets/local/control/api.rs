//! The API server's creations and updates: merge, defaults, admission. `differential` compares them
//! with the real server's.

use super::{
    addresses, admission,
    controllers::admit_claim,
    json::{self, key_of, text},
    merge, pods,
    store::{Refusal, Store},
};
use crate::manifest::{defaults, kinds::is_cluster_scoped};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

/// Server-side apply of one object. `toleration` is how long pods bear an unreachable node.
pub(super) fn put(
    store: &Store,
    given: &Value,
    toleration: Duration,
) -> Result<Arc<Value>, Refusal> {
    let mut given = given.clone();
    drop_nulls(&mut given);
    let is_namespaced = !is_cluster_scoped(text(&given, "/kind"));
    if let Some(metadata) = given["metadata"].as_object_mut() {
        if !is_namespaced {
            metadata.shift_remove("namespace");
        } else if !metadata.contains_key("namespace") {
            metadata.insert("namespace".into(), "default".into());
        }
    }
    let key = json::key(&given);
    if is_namespaced {
        let Some(namespace) = store.get(&key_of("Namespace", "", &key.namespace)) else {
            return Err(Refusal::Forbidden(format!("namespaces {:?} not found", key.namespace)));
        };
        if json::has(&namespace, "/metadata/deletionTimestamp") && store.get(&key).is_none() {
            let words = format!(
                "unable to create new content in namespace {} because it is being terminated",
                key.namespace
            );
            return Err(admission::forbidden(&given, words));
        }
    }
    let put = match store.get(&key) {
        Some(live) => {
            change(store, &live, merge::apply(&live, &store.applied(&key), &given), toleration)
        }
        None => create(store, given.clone(), toleration),
    }?;
    store.set_applied(key, given);
    Ok(put)
}

fn create(store: &Store, mut object: Value, toleration: Duration) -> Result<Arc<Value>, Refusal> {
    match text(&object, "/kind") {
        "Namespace" => return add_namespace(store, object),
        "Pod" => return pods::create(store, object, toleration),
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

/// Makes a namespace with what is in every one.
pub(super) fn add_namespace(store: &Store, mut namespace: Value) -> Result<Arc<Value>, Refusal> {
    defaults::fill(&mut namespace);
    let name = text(&namespace, "/metadata/name").to_owned();
    let created = store.create(namespace)?;
    for object in [
        json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "namespace": name, "name": "default" } }),
        json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "namespace": name, "name": "kube-root-ca.crt" }, "data": { "ca.crt": "" } }),
    ] {
        store.create(object)?;
    }
    Ok(created)
}

/// Replaces a live object by its changed form, if that may be.
pub(super) fn change(
    store: &Store,
    live: &Value,
    mut changed: Value,
    toleration: Duration,
) -> Result<Arc<Value>, Refusal> {
    let key = json::key(live);
    for field in [
        "uid",
        "creationTimestamp",
        "resourceVersion",
        "generation",
        "deletionTimestamp",
        "name",
        "namespace",
    ] {
        changed["metadata"][field] = live["metadata"][field].clone();
    }
    if let Some(metadata) = changed["metadata"].as_object_mut() {
        metadata.retain(|_, value| !value.is_null());
    }
    defaults::fill(&mut changed);
    match key.kind.as_str() {
        "Service" => addresses::carry_over(live, &mut changed),
        "Pod" => pods::tolerate_lost_nodes(&mut changed, toleration),
        _ => {}
    }
    admission::check_new(&changed)?;
    admission::check_change(live, &changed, store)?;
    if key.kind == "PersistentVolumeClaim" && changed["spec"] != live["spec"] {
        admission::limit_range::check(store, &changed)?;
    }
    if key.kind == "Service" {
        addresses::assign(store, &mut changed)?;
    }
    if key.kind != "Pod" {
        admission::quota::check(store, &changed)?;
    }
    store
        .update_uid(&key, &live["metadata"]["uid"], |object| *object = changed)
        .ok_or(Refusal::NotFound(key))
}

/// A field without a value is a field that is not there; only what may be empty (`emptyDir:`) is
/// filled in later.
fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(drop_nulls);
        }
        Value::Array(entries) => entries.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}
