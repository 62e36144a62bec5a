//! Finds the environment variables that a code block of a runbook sets for `docker compose up`.
//!
//! The scenario has already read its Compose project without these variables, so they have no
//! effect. The report states that as an assumption.

use super::super::ToolCall;
use redis_conformance_base::{assumption::Assumption, root::Under as _, text};
use redis_conformance_manifest::{Object, is_manifest_name};
use std::{collections::BTreeSet, env};

/// The variables that Bash or this program sets in every block.
const ALWAYS_SET: [&str; 9] = [
    "_",
    "BASH_ENV",
    "DOCKER_CONFIG",
    "DOCKER_HOST",
    "KUBECONFIG",
    "OLDPWD",
    "PATH",
    "PWD",
    "SHLVL",
];

/// Returns an assumption for each variable that the block has set or changed, and that the Compose
/// files of these services mention.
pub(super) fn assumptions_for_ignored(call: &ToolCall, services: &[Object]) -> Vec<Assumption> {
    let compose_text = read_compose_files(call, services);
    let mentioned: BTreeSet<&str> = compose_text
        .split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
        .collect();

    let mut assumptions = Vec::new();
    for (name, value) in &call.variables {
        if !mentioned.contains(name.as_str()) || ALWAYS_SET.contains(&name.as_str()) {
            continue;
        }

        let initial_value = call.scope.variables.get(name).cloned().or_else(|| env::var(name).ok());
        if initial_value.as_ref() != Some(value) {
            let why = "was not used: `up` starts the services as the scenario read them; apply a \
                       variant instead";
            assumptions.push(Assumption::left_out(format!("the variable {name}"), why));
        }
    }
    assumptions
}

/// Returns the joined text of the files that define these services. Skips files that cannot or may
/// not be read.
fn read_compose_files(call: &ToolCall, services: &[Object]) -> String {
    let mut files = BTreeSet::new();
    for service in services {
        files.extend(service.all_places().map(|place| &place.file));
    }

    let trust = &call.scope.options.trust;
    let contents: Vec<String> = files
        .into_iter()
        .filter(|file| is_manifest_name(file) && trust.admits_path(file))
        .map(|file| text::read_searchable(&file.under(trust.root())))
        .collect();
    contents.join("\n")
}
