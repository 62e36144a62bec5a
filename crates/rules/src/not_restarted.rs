//! The rule for an upgrade that gives new settings to one workload, and leaves another one running
//! with the old settings.
//!
//! It reads the observation of a run that upgraded from older manifests, and returns drafts. So
//! [`RULE`] holds only texts, and takes empty defaults for its other fields.

use crate::{
    CauseRule, ManifestFacts, connections::attempt_source, draft::FindingDraft,
    explanation::Explanation,
};
use redis_conformance_manifest::{
    FactSource,
    applications::{AppConnection, ConnectionFaultKind, Outdated},
};
use redis_conformance_observation::{
    events::Event,
    observation::{ConnectionAttempt, ConnectionOutcome, EventObservation, Upgrade},
};
use redis_conformance_verdicts::rule_ids::WORKLOAD_NOT_RESTARTED;

pub(super) const RULE: CauseRule = CauseRule {
    id: WORKLOAD_NOT_RESTARTED,
    title: "The change does not restart a workload that it affects",
    explanation: "A container reads its variables once, at its start. A changed Secret or \
                  ConfigMap restarts no pod, so a new setting has no effect, and Redis and its \
                  clients can end up with different passwords. A chart makes a new random \
                  password at each upgrade, unless it looks the old one up.",
    fix: "Restart Redis and its clients together: put a checksum of the Secret or ConfigMap into \
          the annotations of each {pod} template. If a chart generates the password, set a fixed \
          one or keep it with `lookup`.",
    ..CauseRule::FALLBACK
};

/// Returns a draft for each client and each server that an upgrade leaves with old settings.
pub(super) fn drafts(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
) -> Vec<FindingDraft> {
    let Some(upgrade) = &observation.upgrade else { return Vec::new() };

    let clients = explain_failed_connections(facts, observation, upgrade);
    let servers = upgrade
        .with_old_password
        .iter()
        .filter_map(|workload| explain_old_password(facts, workload));
    clients
        .into_iter()
        .chain(servers)
        .map(|explanation| {
            FindingDraft::new(&RULE, explanation.for_event(Event::Upgrade), facts.words())
        })
        .collect()
}

/// Explains the failed connections that a restart would fix.
fn explain_failed_connections(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
    upgrade: &Upgrade,
) -> Vec<Explanation> {
    let mut failures = Vec::new();
    for attempt in &observation.connections {
        if attempt.result.fails()
            && let Some(connection) = facts.usage.connections.get(attempt.connection)
        {
            failures.push((connection, attempt));
        }
    }

    // No restart helps a client that also fails with the new settings on both ends.
    let failing_anyway: Vec<&String> = failures
        .iter()
        .filter(|(connection, _)| connection.outdated.is_none())
        .flat_map(|(connection, _)| &connection.clients)
        .collect();

    let mut explanations = Vec::new();
    for &(connection, attempt) in &failures {
        let restart_helps =
            connection.clients.iter().any(|client| !failing_anyway.contains(&client));
        if restart_helps {
            explanations.extend(explain_connection(facts, upgrade, connection, attempt));
        }
    }
    explanations
}

/// Blames a Redis or Sentinel workload that keeps the old password.
fn explain_old_password(facts: &ManifestFacts<'_>, workload: &str) -> Option<Explanation> {
    let server = facts.roles.servers().find(|server| server.id.workload.to_string() == workload)?;
    let why = format!(
        "{workload} is not restarted and would keep the old password, while the rest of this \
         Redis gets the new one"
    );
    Some(Explanation::new(server, why).predicted().mark_as_failure(FactSource::Written))
}

/// Blames the end of a connection that was not restarted. `None` if both ends are up to date.
fn explain_connection(
    facts: &ManifestFacts<'_>,
    upgrade: &Upgrade,
    connection: &AppConnection,
    attempt: &ConnectionAttempt,
) -> Option<Explanation> {
    let client = connection.describe_clients();
    let redis = &facts.redis.server.id.workload;
    let is_login_failure = matches!(
        attempt.result,
        ConnectionOutcome::LoginRefused | ConnectionOutcome::NeedlessPassword
    );

    // `outdated` names the end of the connection that still runs with the old settings.
    let mut explanation = match connection.outdated? {
        Outdated::Client => {
            let stale = if is_login_failure {
                "password".to_owned()
            } else {
                format!("settings for {}", connection.address)
            };
            let when = if upgrade.restarted.contains(&redis.to_string()) {
                "the next restart of Redis"
            } else {
                "the upgrade"
            };
            let why = format!(
                "{client} is not restarted and keeps the old {stale}, so it cannot use {redis} \
                 after {when}"
            );
            Explanation { subject: connection.workload.to_string(), why, ..Explanation::default() }
                .at(connection.place.clone())
        }
        Outdated::Redis => {
            let stale = if is_login_failure { "password" } else { "settings" };
            let why = format!(
                "{redis} is not restarted and keeps the old {stale}, so the new {}s of {client} \
                 cannot use it",
                facts.words().pod
            );
            Explanation::new(&facts.redis.server, why)
        }
    };

    let fault_kind = is_login_failure.then_some(ConnectionFaultKind::Login);
    explanation.quote.clone_from(&attempt.reason);
    explanation.sources.extend(connection.sources.relevant_to(fault_kind).cloned());
    Some(explanation.mark_as_failure(attempt_source(attempt)))
}
