//! Edits the containers of a set of manifests: their environment, and the command that starts Redis
//! or Sentinel.
//!
//! The sibling modules use these edits to derive variants, such as the manifests with a password.
//! If an edit does not find its container or field, it returns [`Failure::broken`], which makes the
//! step inconclusive.

use crate::steps::{Failure, StepResult};
pub(in crate::steps) use redis_conformance_manifest::roles::StartedProgram as Program;
use redis_conformance_manifest::{ManifestSet, roles::ContainerId};
use redis_conformance_plan::mutants::change;
pub use redis_conformance_plan::mutants::change::upsert_by_name;
use serde_json::Value;

/// Returns a field of the workload that has this container. Fails if there is no such field.
pub(super) fn field<'set>(
    set: &'set mut ManifestSet,
    id: &ContainerId,
    pointer: &str,
) -> StepResult<&'set mut Value> {
    set.field_mut(id, pointer)
        .ok_or_else(|| Failure::broken(format!("{} has no {pointer}", id.workload)))
}

/// Sets an environment variable of the container.
pub(super) fn set_variable(
    set: &mut ManifestSet,
    id: &ContainerId,
    name: &str,
    value: &str,
) -> StepResult {
    require_container(change::set_variable(set, id, name, value), id)
}

/// Adds command-line options to the call of `program` in the container.
pub(in crate::steps) fn add_options(
    set: &mut ManifestSet,
    id: &ContainerId,
    program: Program,
    options: &[&str],
) -> StepResult {
    require_container(set.add_options(id, program, options).is_some(), id)
}

/// Fails if an edit did not find its container.
pub(super) fn require_container(is_found: bool, id: &ContainerId) -> StepResult {
    if is_found {
        Ok(())
    } else {
        Err(Failure::broken(format!("{} has no {}", id.workload, id.pointer)))
    }
}
