//! Refuses objects and changes in the API server's words: what an object must be stands in
//! `src/manifest/object/refusal/`, what may change in `change`.

mod change;
pub(super) mod limit_range;
pub(super) mod pod_security;
pub(super) mod quota;

use super::{json::text, store::Refusal};
use crate::{
    manifest::{self, Object, Place},
    targets::image::CLIENT_IMAGE,
};
pub(super) use change::check as check_change;
use serde_json::Value;

/// Refuses an object that lacks what it needs or contradicts itself.
pub(super) fn check_new(object: &Value) -> Result<(), Refusal> {
    Object::made(object.clone(), Place::default())
        .refusals()
        .into_iter()
        .next()
        .map_or(Ok(()), |refusal| Err(Refusal::Invalid(refusal)))
}

/// Our client pods are not part of what is tested, so the limits of a namespace neither stop nor
/// count them.
pub(super) fn is_client(pod: &Value) -> bool {
    text(pod, "/spec/containers/0/image") == CLIENT_IMAGE
}

/// `Deployment.apps "redis" is invalid: spec.replicas: …`
#[track_caller]
pub(super) fn invalid(object: &Value, at: &str, words: impl AsRef<str>) -> Refusal {
    Refusal::Invalid(manifest::Refusal::of(
        &Object::made(object.clone(), Place::default()),
        at,
        words.as_ref(),
    ))
}

/// `pods "redis-0" is forbidden: …`
#[track_caller]
pub(super) fn forbidden(object: &Value, words: impl AsRef<str>) -> Refusal {
    let reason = format!(
        "{} {:?} is forbidden: {}",
        resource(object),
        text(object, "/metadata/name"),
        words.as_ref()
    );
    #[cfg(test)]
    manifest::Refusal::note_site(&reason);
    Refusal::Forbidden(reason)
}

/// `pods`, `statefulsets.apps`.
pub(super) fn resource(object: &Value) -> String {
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
