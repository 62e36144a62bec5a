//! Admission control: refuses objects and updates with the messages of the real API server.
//!
//! The rules for a single object are in `crates/manifest/src/object/refusal/`, and those for updates are
//! in `change`. The other modules enforce the policies of a namespace.

mod change;
pub(super) mod limit_range;
pub(super) mod pod_security;
pub(super) mod quota;

use super::{json::text, store::ApiRefusal};
pub(super) use change::check as check_change;
use redis_conformance_images::CLIENT_IMAGE;
use redis_conformance_manifest as manifest;
use redis_conformance_manifest::{Object, Place};
use serde_json::Value;

/// Refuses an object that lacks a required field or contradicts itself.
pub(super) fn check_new(object: &Value) -> Result<(), ApiRefusal> {
    let refusals = Object::made(object.clone(), Place::default()).refusals_of_our_server();
    match refusals.into_iter().next() {
        Some(refusal) => Err(ApiRefusal::Invalid(refusal)),
        None => Ok(()),
    }
}

/// Whether the pod is one of the test clients that this program starts. They are not under test, so
/// the limits of a namespace neither stop nor count them.
pub(super) fn is_client_pod(pod: &Value) -> bool {
    text(pod, "/spec/containers/0/image") == CLIENT_IMAGE
}

/// Builds a refusal of one field, such as `Deployment.apps "redis" is invalid: spec.replicas: …`.
#[track_caller]
pub(super) fn invalid(object: &Value, pointer: &str, message: impl AsRef<str>) -> ApiRefusal {
    let object = Object::made(object.clone(), Place::default());
    ApiRefusal::Invalid(manifest::Refusal::of(&object, pointer, message.as_ref()))
}

/// Builds a refusal of the whole object, such as `pods "redis-0" is forbidden: …`.
#[track_caller]
pub(super) fn forbidden(object: &Value, message: impl AsRef<str>) -> ApiRefusal {
    let reason = format!(
        "{} {:?} is forbidden: {}",
        qualified_resource(object),
        text(object, "/metadata/name"),
        message.as_ref()
    );
    manifest::Refusal::note_site(&reason);
    ApiRefusal::Forbidden(reason)
}

/// Returns the object's resource type with its API group, such as `pods` or `statefulsets.apps`.
pub(super) fn qualified_resource(object: &Value) -> String {
    let kind = text(object, "/kind").to_lowercase();
    let plural = match kind.strip_suffix('y') {
        Some(stem) => format!("{stem}ies"),
        None if kind.ends_with("ss") => format!("{kind}es"),
        None => format!("{kind}s"),
    };
    match text(object, "/apiVersion").split_once('/') {
        Some((group, _)) => format!("{plural}.{group}"),
        None => plural,
    }
}
