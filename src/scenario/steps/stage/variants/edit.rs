//! Edits the containers of a set: their environment, and the command that starts Redis or Sentinel.

pub(in crate::scenario::steps) use crate::manifest::roles::Runs as Program;
use crate::{
    manifest::{ManifestSet, json, roles::ContainerId},
    scenario::steps::{Failure, Step},
};
use serde_json::{Value, json};

/// A field of the workload that has this container.
pub(super) fn field<'set>(set: &'set mut ManifestSet, id: &ContainerId, pointer: &str) -> Step<&'set mut Value> {
    set.field_mut(id, pointer).ok_or_else(|| Failure::broken(format!("{} has no {pointer}", id.workload)))
}

/// Adds an entry to a list such as `env` or `volumes`, replacing one of the same name.
pub(crate) fn put(list: &mut Value, entry: Value) {
    let mut entries = json::list(list, "").to_vec();
    match entries.iter_mut().find(|known| known["name"] == entry["name"]) {
        Some(known) => *known = entry,
        None => entries.push(entry),
    }
    *list = entries.into();
}

pub(super) fn set_variable(set: &mut ManifestSet, id: &ContainerId, name: &str, value: &str) -> Step {
    put(&mut field(set, id, &id.pointer)?["env"], json!({ "name": name, "value": value }));
    Ok(())
}

pub(in crate::scenario::steps) fn add_options(set: &mut ManifestSet, id: &ContainerId, program: Program, options: &[&str]) -> Step {
    set.add_options(id, program, options).ok_or_else(|| Failure::broken(format!("{} has no {}", id.workload, id.pointer)))
}
