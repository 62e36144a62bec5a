//! Finds the clients of which no run can show that they log in with a first or changed password,
//! because the files do not hold their address.
//!
//! Each becomes a [`PredictedLoss`].

use super::routes::ComparedRedis;
use crate::gate::loss::PredictedLoss;
use redis_conformance_manifest::{Object, applications::AppConnection, roles::Redis};
use redis_conformance_verdicts::finding::Severity;

pub(super) fn losses(redis: &ComparedRedis<'_>) -> Vec<PredictedLoss> {
    let Some(edit) = describe_password_edit(redis.old, redis.new) else { return Vec::new() };
    let workload = redis.pair.new.index.get(&redis.new.server.id.workload);
    let Some(redis_name) = workload.map(Object::report_name) else { return Vec::new() };

    let mut losses = Vec::new();
    for connection in &redis.pair.new.state.applications.connections {
        if !has_unknown_address(connection) || reads_password_of_redis(connection, redis) {
            continue;
        }

        let text = format!(
            "{redis_name} gets {edit}. No file holds the value of {} in {}, so nothing shows that \
             it can still log in.",
            connection.setting,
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

/// Whether the address is in no file, or has a placeholder for its host.
fn has_unknown_address(connection: &AppConnection) -> bool {
    let address = &connection.address;
    let is_open = address.is_empty() || address.contains(['$', '{', '<']);
    is_open && connection.dial.is_none() && connection.unknown.is_some()
}

/// Whether the client names the entry that holds the password of Redis. `envFrom` does not count,
/// because it imports a new entry that the client knows nothing about.
fn reads_password_of_redis(connection: &AppConnection, redis: &ComparedRedis<'_>) -> bool {
    let view = &redis.pair.new;
    let source = redis.new.password.as_ref().and_then(|password| password.source.as_ref());
    let (Some(source), Some(client)) = (source, view.workload(&connection.workload)) else {
        return false;
    };

    for container in client.containers() {
        let variables = view.index.environment(&container);
        for variable in variables.iter().filter(|variable| variable.source.as_ref() == Some(source))
        {
            if container.items("env").any(|(_, entry)| entry["name"] == variable.name) {
                return true;
            }
        }
    }
    false
}
