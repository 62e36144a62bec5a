//! Predicts that the Prometheus exporter for Redis exits because its password file holds a bare
//! password. The file must be a JSON map of addresses to passwords.
//!
//! It reads only the manifests, through [`ManifestFacts`]. The [`Explanation`] that it returns
//! becomes a finding.

use crate::{ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{
    Container, FactSource, Workload, compose::STAND_IN_PASSWORD, roles::ContainerId,
};

/// The first major and minor version that is known to need the map. Early versions ignore the file,
/// or read a bare password from it.
const JSON_SINCE: [u32; 2] = [1, 20];

/// Explains the first exporter of the Redis under test that has a bare password in its file.
pub(super) fn explain_bare_password_file(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    facts
        .roles
        .exporters
        .iter()
        .filter(|exporter| may_export_tested_redis(facts, &exporter.id))
        .find_map(|exporter| explain(facts, &exporter.id))
}

/// Whether an exporter runs in the pods of the Redis under test, or in a workload without Redis in
/// the same namespace.
fn may_export_tested_redis(facts: &ManifestFacts<'_>, id: &ContainerId) -> bool {
    let tested = &facts.redis.server.id.workload;
    if id.workload.namespace != tested.namespace {
        return false;
    }
    id.workload == *tested
        || facts.roles.redis.iter().all(|redis| redis.server.id.workload != id.workload)
}

fn explain(facts: &ManifestFacts<'_>, id: &ContainerId) -> Option<Explanation> {
    if !needs_json(id) {
        return None;
    }

    let object = facts.objects.get(&id.workload)?;
    let container =
        Workload::of(object)?.containers().find(|container| container.pointer == id.pointer)?;
    let path = password_file(facts, &container)?;
    let file =
        facts.objects.mounted_files(&container).into_iter().find(|file| file.path == path)?;

    let content = file.content.trim();
    // `STAND_IN_PASSWORD` replaces a password that the Compose files leave unset.
    let is_placeholder = content.is_empty() || content == STAND_IN_PASSWORD;
    let may_be_json_or_template = content.contains(['{', '$', '<', '[']);
    if is_placeholder || may_be_json_or_template {
        return None;
    }

    let why = format!(
        "the exporter {} would not start: its password file {path} is no JSON map of addresses to \
         passwords",
        id.name
    );
    let explanation = facts
        .blame_redis(why)
        .blame_object(object, &id.pointer)
        .fix("Give the exporter `REDIS_PASSWORD` instead of a password file.");
    // An exporter in the pod of Redis makes this a failure, and not only a warning.
    let keeps_redis_unready = id.workload == facts.redis.server.id.workload;
    Some(if keeps_redis_unready {
        explanation.mark_as_failure(FactSource::Written)
    } else {
        explanation
    })
}

/// Whether the image is known to need the map. A tag without a version counts as recent.
fn needs_json(id: &ContainerId) -> bool {
    let tag = id.image.tag.as_deref().unwrap_or_default();
    let version: Vec<u32> = tag
        .trim_start_matches('v')
        .split(['.', '-'])
        .map_while(|number| number.parse().ok())
        .collect();
    id.image.repository.ends_with("oliver006/redis_exporter")
        && (version.is_empty() || version[..] >= JSON_SINCE[..])
}

/// Returns the path of the password file that the exporter reads. It reads none if it has a
/// password, which a script or `envFrom` may give it.
fn password_file(facts: &ManifestFacts<'_>, container: &Container<'_>) -> Option<String> {
    let environment = facts.objects.environment(container);
    let variable = |name: &str| environment.iter().find(|variable| variable.name == name);
    let arguments: Vec<&str> = container
        .items("args")
        .filter_map(|(_, argument)| argument.as_str())
        .flat_map(|argument| argument.splitn(2, '='))
        .collect();

    let has_hidden_settings =
        ["command", "envFrom"].iter().any(|field| container.items(field).next().is_some());
    let has_password =
        variable("REDIS_PASSWORD").is_some() || flag_value(&arguments, "redis.password").is_some();
    if has_hidden_settings || has_password {
        return None;
    }

    match flag_value(&arguments, "redis.password-file") {
        Some(path) => Some(path.to_owned()),
        None => variable("REDIS_PASSWORD_FILE")?.value.clone(),
    }
}

/// Returns the argument after the flag with this name.
fn flag_value<'a>(arguments: &[&'a str], name: &str) -> Option<&'a str> {
    let index = arguments.iter().position(|argument| argument.trim_start_matches('-') == name)?;
    arguments.get(index + 1).copied()
}
