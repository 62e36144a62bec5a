//! The garbage collector: deletes objects whose owners are gone, and empties and removes
//! namespaces that are being deleted.

use super::{
    super::{
        deletion,
        json::{self, key_of, list, text},
    },
    ControllerContext, DEFAULT_GRACE_PERIOD,
};
use serde_json::Value;
use std::collections::BTreeSet;

pub(super) fn reconcile(context: &ControllerContext<'_>) {
    let objects = context.store.all();
    let uids: BTreeSet<&str> = objects.iter().map(|object| text(object, "/metadata/uid")).collect();
    let terminating_namespaces: BTreeSet<&str> = objects
        .iter()
        .filter(|object| object["kind"] == "Namespace" && is_being_deleted(object))
        .map(|namespace| text(namespace, "/metadata/name"))
        .collect();

    for object in objects.iter().filter(|object| !is_being_deleted(object)) {
        let namespace = text(object, "/metadata/namespace");
        if is_orphaned(object, &uids) || terminating_namespaces.contains(namespace) {
            deletion::delete(context.store, object, DEFAULT_GRACE_PERIOD);
        }
    }

    for namespace in terminating_namespaces {
        let is_empty =
            objects.iter().all(|object| text(object, "/metadata/namespace") != namespace);
        if is_empty {
            context.store.remove(&key_of("Namespace", "", namespace));
        }
    }
}

fn is_being_deleted(object: &Value) -> bool {
    json::has(object, "/metadata/deletionTimestamp")
}

/// Whether the object has owner references, and none of the owners exists.
fn is_orphaned(object: &Value, existing_uids: &BTreeSet<&str>) -> bool {
    let owners = list(object, "/metadata/ownerReferences");
    !owners.is_empty() && !owners.iter().any(|owner| existing_uids.contains(text(owner, "/uid")))
}
