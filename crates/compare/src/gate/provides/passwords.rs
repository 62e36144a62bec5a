//! Finds the clients of which no run can show that they log in with a first or changed password,
//! because the files do not show their address or their password.
//!
//! Each becomes a [`PredictedLoss`].

use super::routes::ComparedRedis;
use crate::gate::loss::PredictedLoss;
use redis_conformance_manifest::{
    Container, Object, ObjectIndex, ObjectKey, Workload,
    applications::AppConnection,
    compose::STAND_IN_PASSWORD,
    roles::{MountedFile, Password, Redis, Variable},
};
use redis_conformance_verdicts::finding::Severity;
use std::collections::HashMap;

pub(super) fn losses(redis: &ComparedRedis<'_>) -> Vec<PredictedLoss> {
    let Some(edit) = describe_password_edit(redis.old, redis.new) else { return Vec::new() };
    let index = &redis.pair.new.index;
    let workload = index.get(&redis.new.server.id.workload);
    let Some(redis_name) = workload.map(Object::report_name) else { return Vec::new() };
    let workloads: HashMap<String, Workload<'_>> =
        index.manifests.workloads().map(|client| (client.object.report_name(), client)).collect();

    let mut losses = Vec::new();
    for connection in &redis.pair.new.state.applications.connections {
        // Clients that share a connection need not share their variables and mounts.
        let mut untested = Vec::new();
        for client in connection.clients.iter().filter_map(|name| workloads.get(name)) {
            untested
                .extend(describe_gap(connection, *client, redis).map(|gap| (client.object, gap)));
        }
        let Some((first, gap)) = untested.first() else { continue };

        let names = Vec::from_iter(untested.iter().map(|(client, _)| client.report_name()));
        let text = format!(
            "{redis_name} gets {edit}. {gap} in {}, so nothing shows that it can still log in.",
            names.join(", ")
        );
        let fix = "Give the client the password of Redis in a variable of its own, or the path of \
                   its file. If it has the password already, accept this finding.";
        let key = first.key();
        let place = if key == connection.workload { &connection.place } else { &first.place };
        losses.push(PredictedLoss::new(
            "not-tested",
            Severity::Untested,
            &key,
            place.clone(),
            text,
            fix,
        ));
    }
    losses
}

/// Returns `None` unless clients may need another password after the change.
fn describe_password_edit(old: &Redis, new: &Redis) -> Option<&'static str> {
    let new_password = new.password.as_ref()?;
    let Some(old_password) = &old.password else { return Some("its first password") };
    let has_real_value = real_value(old_password).or(real_value(new_password)).is_some();
    let differs = match (&old_password.value, &new_password.value) {
        (Some(old_value), Some(new_value)) if has_real_value => old_value != new_value,
        _ => old_password.source != new_password.source,
    };
    differs.then_some("another password")
}

/// Every password that is in no file has the same stand-in, so that value shows nothing.
fn real_value(password: &Password) -> Option<&str> {
    password.value.as_deref().filter(|value| *value != STAND_IN_PASSWORD)
}

/// Says what the files lack for a run to log in as the client does. `None` if they lack nothing, or
/// if the client gets the password of Redis.
fn describe_gap(
    connection: &AppConnection,
    client: Workload<'_>,
    redis: &ComparedRedis<'_>,
) -> Option<String> {
    let password = redis.new.password.as_ref()?;
    let index = &redis.pair.new.index;
    let containers = Vec::from_iter(client.containers());
    let variables: Vec<Variable> =
        containers.iter().flat_map(|container| own_variables(container, index)).collect();
    let has_same_source =
        |variable: &Variable| variable.source.is_some() && variable.source == password.source;
    if variables.iter().any(has_same_source)
        || containers.iter().any(|container| reads_password_file(container, password, index))
    {
        return None;
    }
    if has_unknown_address(connection) {
        return Some(format!("No file holds the value of {}", connection.setting));
    }

    let value = real_value(password);
    let has_same_value =
        |variable: &Variable| value.is_some() && variable.value.as_deref() == value;
    let is_untested = connection.has_untested_login_to(&redis.new.server.id.workload)
        && !variables.iter().any(has_same_value);
    is_untested.then(|| format!("No file shows the password for {}", connection.setting))
}

/// Whether the address is in no file, or has a placeholder for its host.
fn has_unknown_address(connection: &AppConnection) -> bool {
    let address = &connection.address;
    let is_open = address.is_empty() || address.contains(['$', '{', '<']);
    is_open && connection.dial.is_none() && connection.unknown.is_some()
}

/// Whether the container names a mounted file with the password. The mount alone does not count,
/// because the client may know nothing about that file.
fn reads_password_file(
    container: &Container<'_>,
    password: &Password,
    index: &ObjectIndex<'_>,
) -> bool {
    let files = index.mounted_files(container);
    let paths = container.named_paths(&index.environment(container), &files);
    paths.iter().any(|path| holds_password(container, &files, path, password))
}

fn holds_password(
    container: &Container<'_>,
    files: &[MountedFile],
    path: &str,
    password: &Password,
) -> bool {
    let source = container.source_of_file(path);
    let content = files.iter().find(|file| file.path == path).map(|file| file.content.trim());
    match (content, real_value(password)) {
        (Some(content), Some(value)) => content == value.trim(),
        // Each Compose service has its own copy of a secret, with the secret's name as the key.
        (Some(STAND_IN_PASSWORD), None) if container.workload.object.is_of_compose() => {
            key_of(source.as_ref()) == key_of(password.source.as_ref())
        }
        _ => source.is_some() && source == password.source,
    }
}

fn key_of(source: Option<&(ObjectKey, String)>) -> Option<&str> {
    source.map(|(_holder, key)| key.as_str())
}

/// Returns the variables that the container names itself. `envFrom` does not count, because it
/// imports a new entry that the client knows nothing about.
fn own_variables(container: &Container<'_>, index: &ObjectIndex<'_>) -> Vec<Variable> {
    let is_named = |variable: &&Variable| {
        container.items("env").any(|(_, entry)| entry["name"] == variable.name)
    };
    index.environment(container).iter().filter(is_named).cloned().collect()
}
