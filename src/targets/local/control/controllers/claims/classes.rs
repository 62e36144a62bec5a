//! Storage classes: which one a claim means, and what it can do.

use super::super::{
    super::{
        json::{key_of, text},
        options::DISK,
        store::Store,
    },
    Context,
};
use serde_json::Value;
use std::sync::Arc;

/// Volumes are only those that were made by hand.
pub(in super::super) const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

const DEFAULT: &str = "/metadata/annotations/storageclass.kubernetes.io~1is-default-class";
const OLD_DEFAULT: &str = "/metadata/annotations/storageclass.beta.kubernetes.io~1is-default-class";

/// The class that a claim names; `None` where it names none, the empty one, or one that is not
/// there.
pub(super) fn of(store: &Store, claim: &Value) -> Option<Arc<Value>> {
    store.get(&key_of("StorageClass", "", text(claim, "/spec/storageClassName")))
}

/// The class of claims that name none: the youngest of those marked.
pub(super) fn default(store: &Store) -> Option<Arc<Value>> {
    let classes = store.list("StorageClass", None);
    let marked = classes
        .into_iter()
        .filter(|class| text(class, DEFAULT) == "true" || text(class, OLD_DEFAULT) == "true");
    marked.max_by_key(|class| text(class, "/metadata/creationTimestamp").to_owned())
}

/// Whether the claim's volume is chosen or made only once a pod needs it.
pub(in super::super) fn waits_for_consumer(context: &Context<'_>, claim: &Value) -> bool {
    of(context.store, claim)
        .is_some_and(|class| class["volumeBindingMode"] == "WaitForFirstConsumer")
}

/// Whether a provisioner here really expands volumes of the class.
pub(super) fn has_resizer(class: &Value) -> bool {
    class["provisioner"] == DISK && class["parameters"]["resizer"] == "true"
}
