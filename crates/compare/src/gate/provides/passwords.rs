//! Finds the clients of which no run can show that they log in with a first or changed password,
//! because the files do not show their address or their password.
//!
//! Each becomes a [`PredictedLoss`].

use super::routes::ComparedRedis;
use crate::gate::loss::PredictedLoss;
use redis_conformance_manifest::{
    Object, ObjectIndex, Workload,
    applications::AppConnection,
    compose::STAND_IN_PASSWORD,
    json,
    roles::{Password, Redis, Variable},
};
use redis_conformance_verdicts::finding::Severity;
use std::path::Path;

pub(super) fn losses(redis: &ComparedRedis<'_>) -> Vec<PredictedLoss> {
    let Some(edit) = describe_password_edit(redis.old, redis.new) else { return Vec::new() };
    let workload = redis.pair.new.index.get(&redis.new.server.id.workload);
    let Some(redis_name) = workload.map(Object::report_name) else { return Vec::new() };

    let mut losses = Vec::new();
    for connection in &redis.pair.new.state.applications.connections {
        let Some(gap) = describe_gap(connection, redis) else { continue };
        let text = format!(
            "{redis_name} gets {edit}. {gap} in {}, so nothing shows that it can still log in.",
            connection.clients.join(", ")
        );
        let fix = "Give the client the password of Redis in a variable of its own. If it has the \
                   password already, accept this finding.";
        let place = connection.place.clone();
        losses.push(PredictedLoss::new(
            "not-tested",
            Severity::Untested,
            &connection.workload,
            place,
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
    let differs = match (&old_password.value, &new_password.value) {
        (Some(old_value), Some(new_value)) => old_value != new_value,
        _ => old_password.source != new_password.source,
    };
    differs.then_some("another password")
}

/// Says what the files lack for a run to log in as the client does. `None` if they lack nothing, or
/// if the client gets the password of Redis.
fn describe_gap(connection: &AppConnection, redis: &ComparedRedis<'_>) -> Option<String> {
    let password = redis.new.password.as_ref()?;
    let client = redis.pair.new.workload(&connection.workload);
    let index = &redis.pair.new.index;
    let variables = client.map_or_default(|client| own_variables(client, index));
    let has_same_source =
        |variable: &Variable| variable.source.is_some() && variable.source == password.source;
    if variables.iter().any(has_same_source)
        || client.is_some_and(|client| mounts_password(client, password, index))
    {
        return None;
    }
    if has_unknown_address(connection) {
        return Some(format!("No file holds the value of {}", connection.setting));
    }

    let value = password.value.as_deref().filter(|value| *value != STAND_IN_PASSWORD);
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

/// Whether the client mounts a file with the password, or the Secret that holds it.
fn mounts_password(client: Workload<'_>, password: &Password, index: &ObjectIndex<'_>) -> bool {
    let holder = password.source.as_ref().map(|(holder, _key)| holder.name.as_str());
    let volumes = json::list(&client.object.json, &format!("{}/volumes", client.pod_spec()));
    let mut secrets = volumes.iter().filter_map(|volume| volume["secret"]["secretName"].as_str());
    let mut files = client.containers().flat_map(|container| index.mounted_files(&container));
    let holds_password = |content: &str, path: &str| {
        // Every secret file that is not committed has the stand-in, so only its name tells.
        let has_same_name =
            password.source.as_ref().is_some_and(|(_holder, key)| Path::new(path).ends_with(key));
        password.value.as_deref().map(str::trim) == Some(content)
            && (content != STAND_IN_PASSWORD || has_same_name)
    };
    secrets.any(|name| holder == Some(name))
        || files.any(|file| holds_password(file.content.trim(), &file.path))
}

/// Returns the variables that the client names itself. `envFrom` does not count, because it imports
/// a new entry that the client knows nothing about.
fn own_variables(client: Workload<'_>, index: &ObjectIndex<'_>) -> Vec<Variable> {
    let mut own = Vec::new();
    for container in client.containers() {
        let is_named = |variable: &&Variable| {
            container.items("env").any(|(_, entry)| entry["name"] == variable.name)
        };
        own.extend(index.environment(&container).iter().filter(is_named).cloned());
    }
    own
}
