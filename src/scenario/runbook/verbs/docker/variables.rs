//! Finds the variables that a block sets for `docker compose up`. The scenario has read its project
//! without them.

use super::super::Call;
use crate::{
    base::{assumption::Assumption, root::Under as _},
    manifest::{Object, is_manifest_name},
};
use std::{collections::BTreeSet, env, fs};

/// Bash and the run set these in every block.
const OF_EVERY_BLOCK: [&str; 9] = [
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

/// A record for each such variable that the files of these services name.
pub(super) fn unread(call: &Call, services: &[Object]) -> Vec<Assumption> {
    let files = text_of_files(call, services);
    let words: BTreeSet<&str> =
        files.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').collect();

    let mut records = Vec::new();
    for (name, value) in &call.variables {
        if !words.contains(name.as_str()) || OF_EVERY_BLOCK.contains(&name.as_str()) {
            continue;
        }
        let at_start = call.scope.variables.get(name).cloned().or_else(|| env::var(name).ok());
        if at_start.as_ref() != Some(value) {
            let why = "was not used: `up` starts the services as the scenario read them; apply a \
                       variant instead";
            records.push(Assumption::not_asked(format!("the variable {name}"), why));
        }
    }
    records
}

fn text_of_files(call: &Call, services: &[Object]) -> String {
    let trust = &call.scope.options.trust;
    let places =
        services.iter().flat_map(|service| service.places.values().chain([&service.place]));
    let files: BTreeSet<_> = places.map(|place| &place.file).collect();
    let readable =
        files.into_iter().filter(|file| is_manifest_name(file) && trust.admits_path(file));
    readable
        .filter_map(|file| fs::read_to_string(file.under(trust.root())).ok())
        .collect::<Vec<_>>()
        .join("\n")
}
