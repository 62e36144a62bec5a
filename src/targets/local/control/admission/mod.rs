//! Refuses objects and changes in the API server's words: what an object must be stands in `src/manifest/object/refusal/`, what may change in `change`.

mod change;
pub(super) mod limit_range;

use super::store::Refusal;
use crate::manifest::{self, Object, Place};
pub(super) use change::check as check_change;
use serde_json::Value;

/// Refuses an object that lacks what it needs or contradicts itself.
pub(super) fn check_new(object: &Value) -> Result<(), Refusal> {
    Object::made(object.clone(), Place::default()).refusals().into_iter().next().map_or(Ok(()), |refusal| Err(Refusal::Invalid(refusal)))
}

/// `Deployment.apps "redis" is invalid: spec.replicas: …`
pub(super) fn invalid(object: &Value, at: &str, words: impl AsRef<str>) -> Refusal {
    Refusal::Invalid(manifest::Refusal::of(&Object::made(object.clone(), Place::default()), at, words.as_ref()))
}
