//! Finds the private values in env files that git ignores. The user keeps these values out of the
//! repository, so they must stay out of the logs and reports of a run too.

use super::ignore::is_ignored;
use crate::{ManifestSet, Object, object::files};
use redis_conformance_base::{
    products::mentions_redis,
    redact::looks_random,
    root::{BaseFolder, Under as _},
};
use std::{collections::BTreeMap, path::Path};

/// A value of this length counts as private even if it does not look random. Most shorter values
/// are ports, names and switches, which reports need.
const PRIVATE_LENGTH: usize = 16;

/// Returns the values to redact from the git-ignored env files that a set reads.
pub(super) fn private_values(set: &ManifestSet, root: &BaseFolder) -> Vec<String> {
    let mut manifests_by_env_file = BTreeMap::new();
    for object in &set.objects {
        for env_file in env_files(object) {
            manifests_by_env_file.insert(env_file, &object.place.file);
        }
    }

    let mut values = Vec::new();
    for (env_file, manifest) in manifests_by_env_file {
        if !env_file.under(root).is_file() {
            continue;
        }
        // A file that cannot be read gave the set no value.
        let text = files::read_text(env_file, root).unwrap_or_default();
        let private: Vec<&str> = text.lines().flat_map(private_parts).collect();
        if !private.is_empty() && is_ignored(&manifest.with_file_name("."), env_file, root) {
            values.extend(private.into_iter().map(str::to_owned));
        }
    }
    values
}

/// Returns the env files of a Compose service, or of a ConfigMap from a `configMapGenerator`.
fn env_files(object: &Object) -> Vec<&Path> {
    if object.kind() != "ConfigMap" {
        return object.env_files().chain(object.own_env_files()).collect();
    }
    let sources = object.places.values().map(|place| place.file.as_path());
    sources
        .filter(|file| *file != object.place.file.as_path() && !files::is_manifest_name(file))
        .collect()
}

/// Returns the private parts of the value on one line of an env file.
///
/// Programs differ in how they treat quotes, escapes and variables. The value is split at those,
/// because the text between them is the same for all programs.
fn private_parts(line: &str) -> Vec<&str> {
    let line = line.trim().trim_start_matches("export ");
    let Some((name, value)) = line.split_once(['=', ':']) else { return Vec::new() };
    if name.trim_end().contains([' ', '#']) || name.starts_with("COMPOSE_") {
        return Vec::new();
    }

    value
        .split(" #")
        .flat_map(|part| part.split(['"', '\'', '\\', '$', '}']))
        .map(str::trim)
        .filter(|part| is_private(name, part))
        .collect()
}

/// Whether to redact a value. Hosts, paths, options and Redis URLs stay readable, because findings
/// quote them. The passwords inside those are recognised by their syntax.
fn is_private(name: &str, value: &str) -> bool {
    if let Some((scheme, rest)) = value.split_once("://") {
        let has_path_or_login = rest.trim_end_matches('/').contains(['/', '?', '@']);
        return !mentions_redis(scheme) && (has_path_or_login || looks_random(rest));
    }

    let is_host =
        ["HOST", "ADDR", "SENTINEL", "NODES"].iter().any(|word| name.to_uppercase().contains(word));
    let is_path_or_option = value.starts_with(['{', '.', '/']) || value.starts_with("--");
    let is_quoted_by_findings = is_host || is_path_or_option || mentions_redis(value);
    looks_random(value) || (value.len() >= PRIVATE_LENGTH && !is_quoted_by_findings)
}

#[cfg(test)]
mod tests {
    #[rstest::rstest]
    #[case("LICENCE=made-up-for-this-test # ours", &["made-up-for-this-test"])]
    #[case("export PIN = 'madeUp77x'", &["madeUp77x"])]
    #[case("PING=\"${MONITORING_ADDRESS}/ping/madeUp77x\"", &["/ping/madeUp77x"])]
    #[case("REDIS_PING=https://up.example/redis/abc", &["https://up.example/redis/abc"])]
    #[case("CACHE_HOST=sessions.internal.shop", &[])]
    #[case("POLICY=allkeys-lru", &[])]
    #[case("API=http://checkout:8080/", &[])]
    #[case("BROKER=redis://jobs.shop:6379/1", &[])]
    #[case("REDIS_ARGS=--appendonly yes --save 60 1", &[])]
    #[case("# see: the page of the team", &[])]
    fn long_and_random_values_are_private(#[case] line: &str, #[case] expected: &[&str]) {
        assert_eq!(super::private_parts(line), expected);
    }
}
