//! Writes the key `start` for the system (a named deployment) that `init` adds to the config file.
//!
//! The key lists the workloads that run beside Redis. `init` lists only those that set Redis up.

use redis_conformance_manifest::{ManifestSet, Object, Roles};
use serde_json::Value;

/// The maximum number of other workloads that the comment suggests.
const MAX_SUGGESTIONS: usize = 10;

/// Returns the YAML lines of the key, with a comment that suggests other workloads to start.
pub(super) fn yaml_lines(manifest_set: &ManifestSet, roles: &Roles) -> String {
    let started: Vec<String> = manifest_set.redis_setup_jobs(roles).into_iter().map(name).collect();
    let others: Vec<String> = manifest_set
        .non_redis_workloads(roles)
        .into_iter()
        .map(name)
        .filter(|name| !started.contains(name))
        .take(MAX_SUGGESTIONS)
        .collect();
    let examples = if others.is_empty() {
        String::new()
    } else {
        format!("    # Add what a scenario needs, such as: {}\n", Value::from(others))
    };
    format!(
        "    # What starts beside Redis.\n{examples}    \
         start: {}\n",
        Value::from(started)
    )
}

/// Returns the name of a workload in `start`: its Compose service, or else `Kind/name`.
fn name(object: &Object) -> String {
    if object.platform().starts_by_name {
        object.written_name().to_owned()
    } else {
        format!("{}/{}", object.kind(), object.name())
    }
}
