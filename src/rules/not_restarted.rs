//! An upgrade gives new settings to one workload, and leaves another one running with the old ones.

use crate::{
    manifest::{
        Source,
        applications::{Connection, FaultKind, NEEDLESS_PASSWORD, Outdated},
    },
    rules::{Facts, Rule, draft::Draft, explanation::Explanation},
    survival::{
        Event,
        observation::{Attempt, Observation, Reach, Upgrade},
    },
    verdicts::rule_ids::WORKLOAD_NOT_RESTARTED,
};

pub(super) const RULE: Rule = Rule {
    id: WORKLOAD_NOT_RESTARTED,
    title: "The change does not restart a workload that it affects",
    explanation: "A container reads its variables once, at its start. A changed Secret or \
                  ConfigMap restarts no pod, so a new setting has no effect, and Redis and its \
                  clients can end up with different passwords. A chart makes a new random \
                  password at each upgrade, unless it looks the old one up.",
    fix: "Restart Redis and its clients together: put a checksum of the Secret or ConfigMap into \
          the annotations of each pod template. If a chart generates the password, set a fixed \
          one or keep it with `lookup`.",
    ..Rule::UNKNOWN
};

pub(super) fn drafts(facts: &Facts<'_>, observation: &Observation) -> Vec<Draft> {
    let Some(upgrade) = &observation.upgrade else { return Vec::new() };
    let failed = observation.connections.iter().filter(|attempt| attempt.result.fails());
    let failed: Vec<_> = failed
        .filter_map(|attempt| Some((facts.usage.connections.get(attempt.connection)?, attempt)))
        .collect();
    // No restart helps a client that also fails with the new settings on both ends.
    let fails_anyway = |client: &String| {
        failed.iter().any(|(other, _)| other.outdated.is_none() && other.clients.contains(client))
    };
    let clients =
        failed.iter().filter(|(connection, _)| !connection.clients.iter().all(fails_anyway));
    let clients = clients
        .filter_map(|(connection, attempt)| of_connection(facts, upgrade, connection, attempt));
    let servers = upgrade.with_old_password.iter().filter_map(|workload| {
        let server =
            facts.roles.servers().find(|server| server.id.workload.to_string() == *workload)?;
        let why = format!(
            "{workload} is not restarted and would keep the old password, while the rest of this \
             Redis gets the new one"
        );
        Some(Explanation::new(server, why).predicted().fails(Source::Written))
    });
    clients
        .chain(servers)
        .map(|explanation| Draft::new(&RULE, explanation.of_event(Event::Upgrade)))
        .collect()
}

fn of_connection(
    facts: &Facts<'_>,
    upgrade: &Upgrade,
    connection: &Connection,
    attempt: &Attempt,
) -> Option<Explanation> {
    let (client, redis) = (connection.client(), &facts.redis.server.id.workload);
    let is_login = matches!(attempt.result, Reach::LoginRefused | Reach::NeedlessPassword);
    let mut explanation = match connection.outdated? {
        Outdated::Client => {
            let kept = if is_login {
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
                "{client} is not restarted and keeps the old {kept}, so it cannot use {redis} \
                 after {when}"
            );
            Explanation { subject: connection.workload.to_string(), why, ..Explanation::default() }
                .at(connection.place.clone())
        }
        Outdated::Redis => {
            let kept = if is_login { "password" } else { "settings" };
            let why = format!(
                "{redis} is not restarted and keeps the old {kept}, so the new pods of {client} \
                 cannot use it"
            );
            Explanation::new(&facts.redis.server, why)
        }
    };
    explanation.quote.clone_from(&attempt.reason);
    explanation
        .sources
        .extend(connection.sources.of(is_login.then_some(FaultKind::Login)).cloned());
    Some(explanation.fails(if attempt.result == Reach::NeedlessPassword {
        Source::inferred(NEEDLESS_PASSWORD[1])
    } else {
        Source::Observed
    }))
}
