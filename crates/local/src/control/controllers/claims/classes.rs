//! Looks up the StorageClass of a claim, and its capabilities.

use super::super::{
    super::{
        json::{key_of, text},
        options::DISK,
        store::ClusterStore,
    },
    ControllerContext,
};
use serde_json::Value;
use std::sync::Arc;

/// The provisioner of a class whose volumes must all be created by hand.
pub(in super::super) const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

const DEFAULT_ANNOTATION: &str =
    "/metadata/annotations/storageclass.kubernetes.io~1is-default-class";
const BETA_DEFAULT_ANNOTATION: &str =
    "/metadata/annotations/storageclass.beta.kubernetes.io~1is-default-class";

/// Returns the class that a claim names, or `None` if the name is missing, empty or unknown.
pub(super) fn for_claim(store: &ClusterStore, claim: &Value) -> Option<Arc<Value>> {
    store.get(&key_of("StorageClass", "", text(claim, "/spec/storageClassName")))
}

/// Returns the class for claims that name none: the newest of those marked as default.
pub(super) fn default_class(store: &ClusterStore) -> Option<Arc<Value>> {
    store
        .list("StorageClass", None)
        .into_iter()
        .filter(|class| {
            text(class, DEFAULT_ANNOTATION) == "true"
                || text(class, BETA_DEFAULT_ANNOTATION) == "true"
        })
        .max_by_key(|class| text(class, "/metadata/creationTimestamp").to_owned())
}

/// Whether the claim's volume is chosen or provisioned only once a pod needs it.
pub(in super::super) fn waits_for_consumer(context: &ControllerContext<'_>, claim: &Value) -> bool {
    for_claim(context.store, claim)
        .is_some_and(|class| class["volumeBindingMode"] == "WaitForFirstConsumer")
}

/// Whether volumes of the class are really expanded. Only the provisioner that imitates a cloud
/// disk does that, and only if the class has the parameter `resizer`.
pub(super) fn has_resizer(class: &Value) -> bool {
    class["provisioner"] == DISK && class["parameters"]["resizer"] == "true"
}
