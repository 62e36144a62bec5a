//! Finds the clients of which no run can show that they log in with a first or changed password,
//! because the files do not show their address or their password.
//!
//! Each becomes a [`PredictedLoss`].

use super::routes::ComparedRedis;
use crate::gate::loss::PredictedLoss;
use redis_conformance_manifest::{
    Object,
    applications::AppConnection,
    compose::STAND_IN_PASSWORD,
    roles::{Redis, Variable},
};
use redis_conformance_verdicts::finding::Severity;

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
        let fix = "Supply the value with `--with FILE`. Or give the client the password, and then \
                   accept this finding.";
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
    let variables = own_variables(connection, redis);
    let has_same_source =
        |variable: &Variable| variable.source.is_some() && variable.source == password.source;
    if variables.iter().any(has_same_source) {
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

/// Returns the variables that the client names itself. `envFrom` does not count, because it imports
/// a new entry that the client knows nothing about.
fn own_variables(connection: &AppConnection, redis: &ComparedRedis<'_>) -> Vec<Variable> {
    let view = &redis.pair.new;
    let Some(client) = view.workload(&connection.workload) else { return Vec::new() };

    let mut own = Vec::new();
    for container in client.containers() {
        let is_named = |variable: &&Variable| {
            container.items("env").any(|(_, entry)| entry["name"] == variable.name)
        };
        own.extend(view.index.environment(&container).iter().filter(is_named).cloned());
    }
    own
}
