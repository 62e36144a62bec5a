//! Predicts that an exporter exits on its password file, which must be a JSON map.

use crate::{
    manifest::{Container, Source, Workload, compose::STAND_IN_PASSWORD, roles::ContainerId},
    rules::{Facts, explanation::Explanation},
};

/// Early versions ignore the file, or read a bare password from it. This one is known to need the
/// map.
const JSON_SINCE: [u32; 2] = [1, 20];

pub(super) fn bare_password_file(facts: &Facts<'_>) -> Option<Explanation> {
    let own = &facts.redis.server.id.workload;
    let has_no_redis = |id: &ContainerId| {
        facts.roles.redis.iter().all(|redis| redis.server.id.workload != id.workload)
    };
    let near = facts
        .roles
        .exporters
        .iter()
        .map(|exporter| &exporter.id)
        .filter(|id| id.workload.namespace == own.namespace);
    near.filter(|id| id.workload == *own || has_no_redis(id)).find_map(|id| explain(facts, id))
}

fn explain(facts: &Facts<'_>, id: &ContainerId) -> Option<Explanation> {
    let object = facts.set.get(&id.workload).filter(|_| needs_json(id))?;
    let container =
        Workload::of(object)?.containers().find(|container| container.pointer == id.pointer)?;
    let path = password_file(facts, &container)?;
    let file = facts.set.mounted_files(&container).into_iter().find(|file| file.path == path)?;

    let content = file.content.trim();
    let may_become_json = content.is_empty()
        || content == STAND_IN_PASSWORD
        || content.contains(['{', '$', '<', '[']);
    if may_become_json {
        return None;
    }

    let why = format!(
        "the exporter {} would not start: its password file {path} is no JSON map of addresses to \
         passwords",
        id.name
    );
    let explanation = facts
        .warn(why)
        .about(object, &id.pointer)
        .fix("Give the exporter `REDIS_PASSWORD` instead of a password file.");
    let keeps_redis_unready = id.workload == facts.redis.server.id.workload;
    Some(if keeps_redis_unready { explanation.fails(Source::Written) } else { explanation })
}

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

/// The file that the exporter reads. It reads none if it has a password, which a script or
/// `envFrom` may give it.
fn password_file(facts: &Facts<'_>, container: &Container<'_>) -> Option<String> {
    let environment = facts.set.environment(container);
    let variable = |name: &str| environment.iter().find(|variable| variable.name == name);
    let words: Vec<&str> = container
        .items("args")
        .filter_map(|(_, word)| word.as_str())
        .flat_map(|word| word.splitn(2, '='))
        .collect();
    let flag =
        |name: &str| words.iter().skip_while(|word| word.trim_start_matches('-') != name).nth(1);

    let has_hidden_settings =
        ["command", "envFrom"].iter().any(|field| container.items(field).next().is_some());
    if has_hidden_settings
        || variable("REDIS_PASSWORD").is_some()
        || flag("redis.password").is_some()
    {
        return None;
    }
    match flag("redis.password-file") {
        Some(path) => Some((*path).to_owned()),
        None => variable("REDIS_PASSWORD_FILE")?.value.clone(),
    }
}
