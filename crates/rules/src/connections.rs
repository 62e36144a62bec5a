//! The rules about the connections of applications to Redis.
//!
//! The manifests can predict each fault, and a run tries each connection. This file combines the
//! prediction and the attempts into a draft. The rules share that code, so their constants hold
//! only texts, and take empty defaults for all other fields.

use crate::{
    Category, CauseRule, ManifestFacts, causes::clients_cannot_connect, draft::FindingDraft,
    explanation::Explanation,
};
use redis_conformance_manifest::{
    FactSource, Place,
    applications::{
        AppConnection, ClientLogin, ConnectionFault, ConnectionFaultKind, Dial, NEEDLESS_PASSWORD,
        Via,
    },
    compose::is_loopback,
    is_kustomization_file, json, network_policy,
};
use redis_conformance_observation::observation::{
    ConnectionAttempt, ConnectionOutcome, EventObservation,
};

const SWITCHED_OFF: CauseRule = CauseRule {
    id: "client-switched-off",
    title: "An application has its use of Redis switched off",
    category: Category::Client,
    explanation: "An application has the address of a Redis and a switch that keeps it from \
                  connecting. No other client in the manifests reaches that Redis.",
    fix: "Turn the switch on, or remove the Redis if nothing else uses it.",
    bad_and_good_example: Some([
        "application: {REDIS_HOST: redis, REDIS_ENABLED: 'false'}",
        "application: {REDIS_HOST: redis, REDIS_ENABLED: 'true'}",
    ]),
    ..CauseRule::FALLBACK
};

const URL_INVALID: CauseRule = CauseRule {
    id: "client-url-invalid",
    title: "An application has an invalid Redis URL",
    category: Category::Client,
    explanation: "Most client libraries refuse such a URL, or take a part of the password for the \
                  host.",
    fix: "Write `redis://user:password@host:port/database`, with the password percent-encoded.",
    bad_and_good_example: Some([
        "application: {REDIS_URL: 'redis://redis:tcp'}",
        "application: {REDIS_URL: 'redis://redis:6379'}",
    ]),
    ..CauseRule::FALLBACK
};

pub(super) const HOST_NOT_FOUND: CauseRule = CauseRule {
    id: "client-host-not-found",
    title: "An application's address leads to no Redis",
    category: Category::Client,
    explanation: "The host of an application leads to no Redis. It is a warning if other \
                  applications reach the Redis of these manifests, because the Service may be \
                  deployed from elsewhere.",
    fix: "Give the application the name of a Service that selects Redis.",
    bad_and_good_example: Some([
        "application: {REDIS_HOST: redis-master}",
        "application: {REDIS_HOST: redis.example.org}",
    ]),
    ..CauseRule::FALLBACK
};

const WRONG_PORT: CauseRule = CauseRule {
    id: "client-wrong-port",
    title: "An application connects to the wrong port",
    category: Category::Client,
    explanation: "An application connects to the port of the Service. In Docker Compose it \
                  connects to the port of the container, not to the published one.",
    fix: "Give the application a port that leads to Redis.",
    bad_and_good_example: Some([
        "application: {REDIS_URL: 'redis://redis:6380'}",
        "application: {REDIS_URL: 'redis://redis:6379'}",
    ]),
    ..CauseRule::FALLBACK
};

const TLS_MISMATCH: CauseRule = CauseRule {
    id: "client-tls-mismatch",
    title: "An application and Redis disagree about TLS",
    category: Category::Client,
    explanation: "A port of Redis speaks either TLS or plain text.",
    fix: "Use `rediss://` for the `tls-port` of Redis, and `redis://` for its `port`.",
    bad_and_good_example: Some([
        "application: {REDIS_URL: 'rediss://redis'}",
        "application: {REDIS_URL: 'redis://redis'}",
    ]),
    ..CauseRule::FALLBACK
};

const BLOCKED: CauseRule = CauseRule {
    id: "client-blocked",
    title: "The network keeps an application from Redis",
    category: Category::Client,
    explanation: "A NetworkPolicy drops what it does not admit. In Docker Compose, services reach \
                  each other only on a common network.",
    fix: "Admit the application in the policy, or put both services on one network.",
    bad_and_good_example: Some([
        "application: {REDIS_HOST: redis}\npolicy: {ingress: [{from: [{podSelector: {matchLabels: \
         {tier: backend}}}]}]}",
        "application: {REDIS_HOST: redis}\npolicy: {ingress: [{from: [{podSelector: {}}]}]}",
    ]),
    ..CauseRule::FALLBACK
};

const CANNOT_LOG_IN: CauseRule = CauseRule {
    id: redis_conformance_verdicts::rule_ids::CLIENT_CANNOT_LOG_IN,
    title: "An application cannot log in to Redis",
    category: Category::Client,
    explanation: "Redis answers the application with `NOAUTH` or `WRONGPASS`.",
    fix: "Give the application the user and password of Redis, from the same Secret or variable.",
    bad_and_good_example: Some([
        "application: {REDIS_URL: 'redis://redis'}\nredis.conf: requirepass example",
        "application: {REDIS_URL: 'redis://:example@redis'}\nredis.conf: requirepass example",
    ]),
    ..CauseRule::FALLBACK
};

const WRONG_DATABASE: CauseRule = CauseRule {
    id: "client-wrong-database",
    title: "An application selects a database that does not exist",
    category: Category::Client,
    explanation: "Redis has the databases 0 to 15, unless `databases` sets another number. A \
                  Redis Cluster has only database 0.",
    fix: "Give the application a database that Redis has, or raise `databases`.",
    bad_and_good_example: Some([
        "application: {REDIS_URL: 'redis://redis/16'}",
        "application: {REDIS_URL: 'redis://redis/15'}",
    ]),
    ..CauseRule::FALLBACK
};

const ACL_USER_LOST: CauseRule = CauseRule {
    id: "acl-user-lost",
    title: "An ACL user exists only in the running process",
    explanation: "`ACL SETUSER` changes only the running process. Neither the append-only file \
                  nor a snapshot holds users, and replicas do not get them.",
    fix: "Define the user where each Redis reads it at its start: a line `user NAME …` with the \
          rules of its `ACL SETUSER`. Put it into the ACL file if Redis has one, and otherwise \
          into the config file. Keep that file in a Secret.",
    bad_and_good_example: Some([
        "application: {REDIS_URL: 'redis://shop:example@redis'}\njob: redis-cli -h redis ACL \
         SETUSER shop on",
        "application: {REDIS_URL: 'redis://shop:example@redis'}\njob: redis-cli -h redis ACL \
         SETUSER shop on\nredis.conf: user shop on >example ~* +@all",
    ]),
    ..CauseRule::FALLBACK
};

const REACHES_REPLICA: CauseRule = CauseRule {
    id: "client-reaches-replica",
    title: "An application can reach a replica, which refuses writes",
    category: Category::Client,
    explanation: "A replica answers writes with `READONLY`. After a failover the old master is a \
                  replica, so its name is no address for writing.",
    fix: "Let the application find the master through the Sentinels, or through a proxy that \
          follows it.",
    bad_and_good_example: Some([
        "application: {REDIS_HOST: redis-0.redis}\nservice: {clusterIP: None}\nsentinel.conf: \
         sentinel monitor m 10.0.0.1 6379 2",
        "application: {REDIS_SENTINELS: 'redis-0.redis:26379'}\nservice: {clusterIP: \
         None}\nsentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
    ]),
    ..CauseRule::FALLBACK
};

pub(super) const RULES: &[CauseRule] = &[
    SWITCHED_OFF,
    URL_INVALID,
    HOST_NOT_FOUND,
    WRONG_PORT,
    TLS_MISMATCH,
    BLOCKED,
    CANNOT_LOG_IN,
    WRONG_DATABASE,
    ACL_USER_LOST,
    REACHES_REPLICA,
];

/// Returns the rule for a kind of fault. `None` stands for a failure without a known cause.
fn rule_for(kind: Option<ConnectionFaultKind>) -> &'static CauseRule {
    match kind {
        Some(ConnectionFaultKind::SwitchedOff) => &SWITCHED_OFF,
        Some(ConnectionFaultKind::Url) => &URL_INVALID,
        Some(ConnectionFaultKind::Host) => &HOST_NOT_FOUND,
        Some(ConnectionFaultKind::Port) => &WRONG_PORT,
        Some(ConnectionFaultKind::Tls) => &TLS_MISMATCH,
        Some(ConnectionFaultKind::Blocked) => &BLOCKED,
        Some(ConnectionFaultKind::Login) => &CANNOT_LOG_IN,
        Some(ConnectionFaultKind::Database) => &WRONG_DATABASE,
        Some(ConnectionFaultKind::UserLost) => &ACL_USER_LOST,
        Some(ConnectionFaultKind::Replica) => &REACHES_REPLICA,
        None => &clients_cannot_connect::RULE,
    }
}

/// Returns a draft for each connection that failed in the observation. Without an observation,
/// returns one for each connection that would fail.
pub(super) fn drafts(
    facts: &ManifestFacts<'_>,
    observation: Option<&EventObservation>,
) -> Vec<FindingDraft> {
    let mut failures = Vec::new();
    let mut plugin_policy_drafts = Vec::new();
    for (index, connection) in facts.usage.connections.iter().enumerate() {
        // A connection is outdated if an upgrade has not restarted the client or Redis, which then
        // still has its old settings. The module `not_restarted` reports that.
        if connection.outdated.is_some() || has_unreadable_port(facts, connection) {
            continue;
        }

        let failure = match observation {
            Some(observation) => draft_from_run(facts, connection, index, observation),
            None => predicted_failure(facts, connection),
        };
        if let Some(mut draft) = failure {
            if let Some(advice) = exact_fix(facts, connection, &draft)
                && let Some(fix) = &mut draft.finding.fix
            {
                fix.text = advice;
            }
            if draft.is_from_rule(&WRONG_PORT)
                && let Some((place, mismatch)) = misnamed_target_port(facts, connection)
            {
                let finding = &mut draft.finding;
                finding.title = Some("A Service does not lead to the port of Redis".to_owned());
                finding.text = format!("{} {mismatch}", finding.text);
                finding.place = Some(place);
            }
            failures.push(draft);
        }

        if let Some(draft) = plugin_policy_draft(facts, connection, observation) {
            plugin_policy_drafts.push(draft);
        }
    }

    failures.extend(plugin_policy_drafts);
    failures
}

/// Returns the draft for the connection with this index, from the run's attempts to use it.
fn draft_from_run(
    facts: &ManifestFacts<'_>,
    connection: &AppConnection,
    index: usize,
    observation: &EventObservation,
) -> Option<FindingDraft> {
    let attempts: Vec<&ConnectionAttempt> =
        observation.connections.iter().filter(|attempt| attempt.connection == index).collect();

    let mut draft = match attempts.iter().find(|attempt| attempt.result.fails()) {
        // `Faulty` is no real attempt: the run skipped a connection that the manifests show to
        // fail.
        Some(attempt) if attempt.result == ConnectionOutcome::Faulty => {
            predicted_failure(facts, connection)?
        }
        Some(attempt) => observed_failure(facts, connection, attempt, observation)?,
        None if prediction_stands(connection, &attempts, observation) => {
            predicted_failure(facts, connection)?
        }
        None => return None,
    };
    draft.finding.events = Vec::from_iter(observation.event);
    Some(draft)
}

/// Whether the predicted fault is reported although none of the attempts failed.
fn prediction_stands(
    connection: &AppConnection,
    attempts: &[&ConnectionAttempt],
    observation: &EventObservation,
) -> bool {
    if attempts.is_empty() {
        return false;
    }

    // A client that writes to `redis-0` fails once that pod is a replica. A working attempt does
    // not refute this, because `redis-0` may have become the master again after the event.
    if connection.fault.as_ref().is_some_and(|fault| fault.kind == ConnectionFaultKind::Replica) {
        return true;
    }

    // If the run never tried the connection, the prediction is all that is known. It is left out
    // if the deployment was unhealthy, because that has a finding of its own.
    let was_healthy = observation.before.problems.is_empty();
    was_healthy && attempts.iter().all(|attempt| attempt.result == ConnectionOutcome::NotTried)
}

/// Whether the connection's port may only seem wrong, because the API server cannot read the
/// Service of Redis. That is an error of its own.
fn has_unreadable_port(facts: &ManifestFacts<'_>, connection: &AppConnection) -> bool {
    let Some(fault) = &connection.fault else { return false };
    let Some(dial) = &connection.dial else { return false };

    // The misfits of an object are its violations of the API server's schema.
    let is_about_port_of_redis =
        fault.kind == ConnectionFaultKind::Port && dial.server == facts.redis.server.id.workload;
    is_about_port_of_redis
        && facts.objects.get(&dial.service).is_some_and(|service| !service.misfits().is_empty())
}

/// Returns a draft if a network plugin's own kind of policy, such as a CiliumNetworkPolicy, may
/// block the connection. A run says nothing about such a connection, because it does not enforce
/// that policy.
fn plugin_policy_draft(
    facts: &ManifestFacts<'_>,
    connection: &AppConnection,
    observation: Option<&EventObservation>,
) -> Option<FindingDraft> {
    let policy = connection.plugin_policy.as_ref()?;
    let remedy = "Check that the policy admits the application. If it does, let a rule name its \
                  pods by their labels. `verify --with FILE` can supply such a copy.";
    let source = FactSource::left_to_plugin(&policy.title, remedy);

    let why = format!(
        "{}: the files do not show that {} admits it",
        opening_clause(connection, "may not reach"),
        policy.title
    );
    let explanation = Explanation { why, ..Explanation::default() }
        .at(policy.place.clone())
        .predicted()
        .mark_as_failure(source);

    let mut draft =
        connection_draft(facts, connection, Some(ConnectionFaultKind::Blocked), explanation);
    draft.finding.events = Vec::from_iter(observation.and_then(|observation| observation.event));
    Some(draft)
}

/// Returns advice that fits these manifests, or `None` to keep the rule's general advice.
fn exact_fix(
    facts: &ManifestFacts<'_>,
    connection: &AppConnection,
    draft: &FindingDraft,
) -> Option<String> {
    if draft.is_from_rule(&BLOCKED) {
        Some(fix_for_blocked(facts, connection))
    } else if draft.is_from_rule(&WRONG_PORT) {
        fix_for_port(facts, connection)
    } else if draft.is_from_rule(&HOST_NOT_FOUND) {
        fix_for_host(facts, connection)
    } else {
        None
    }
}

fn fix_for_blocked(facts: &ManifestFacts<'_>, connection: &AppConnection) -> String {
    if connection.fault.as_ref().is_some_and(|fault| is_added_label(facts, &fault.place)) {
        network_policy::FIX_FOR_ADDED_LABEL.into()
    } else {
        facts.platform(&facts.redis.server).words.admit_client.into()
    }
}

/// Advises changing the Service, if it selects the Redis under test but does not lead to its port.
fn fix_for_port(facts: &ManifestFacts<'_>, connection: &AppConnection) -> Option<String> {
    let server = &facts.redis.server;
    let dial = connection.dial.as_ref()?;
    if !facts.platform(server).has_services || !facts.sentinels().is_empty() {
        return None;
    }

    let leads_to_port = server.services.iter().any(|service| service.key == dial.service);
    let selects_server = dial.server == server.id.workload;
    // `port 0` turns off the plain-text port, so there is no port to advise.
    if leads_to_port || !selects_server || server.port == 0 {
        return None;
    }
    Some(format!("Set the `targetPort` of Service {} to {}.", dial.service.name, server.port))
}

/// If the Service is at fault and its `targetPort` is a name, returns that line, and a sentence
/// with the name that the port of Redis has instead.
fn misnamed_target_port(
    facts: &ManifestFacts<'_>,
    connection: &AppConnection,
) -> Option<(Place, String)> {
    // There is advice for the Service only if the Service is at fault.
    fix_for_port(facts, connection)?;

    let dial = connection.dial.as_ref()?;
    let (_, port) = dial.hosts.first()?;
    let service = facts.objects.get(&dial.service)?;
    let (at, entry) = service.items_at("/spec/ports").find(|(_, entry)| entry["port"] == *port)?;
    let target = entry["targetPort"].as_str()?;

    let server = &facts.redis.server;
    let container = facts.container(server)?;
    let mut ports = json::list(container.json, "/ports").iter();
    let declared = ports.find(|declared| declared["containerPort"] == server.port);
    let naming = match declared.and_then(|declared| declared["name"].as_str()) {
        Some(name) => format!("is named \"{name}\""),
        None => "has no name".to_owned(),
    };
    let mismatch = format!(
        "The `targetPort` is \"{target}\", but port {} of the container {naming}.",
        server.port
    );
    Some((service.place_of(&format!("{at}/targetPort")), mismatch))
}

fn fix_for_host(facts: &ManifestFacts<'_>, connection: &AppConnection) -> Option<String> {
    let fault = connection.fault.as_ref()?;

    // Advise the host of this Redis only if the client evidently means it: the files prove the
    // fault, or the host is `localhost`. Any other host may be a Redis that other files deploy.
    let means_this_redis = fault.source == FactSource::Written
        || connection.address.split(':').next().is_some_and(is_loopback);
    if means_this_redis && let Some(host) = host_of_only_redis(facts, connection) {
        return Some(format!("Use the host `{host}`."));
    }

    if !facts.platform(&facts.redis.server).has_services {
        return Some("Use the name of a Redis service as the host.".into());
    }
    None
}

/// Whether this line of a kustomization adds a label to a selector of a policy.
fn is_added_label(facts: &ManifestFacts<'_>, place: &Place) -> bool {
    let mut fields =
        facts.objects.manifests.of_kind("NetworkPolicy").flat_map(|policy| &policy.places);
    is_kustomization_file(&place.file)
        && fields.any(|(pointer, origin)| origin == place && pointer.contains("/matchLabels/"))
}

/// Returns the host by which this client would reach the Redis under test. `None` unless that is a
/// single pod and the only server of its namespace: a Service of several pods may lead to replicas.
fn host_of_only_redis(facts: &ManifestFacts<'_>, connection: &AppConnection) -> Option<String> {
    let server = &facts.redis.server;
    let namespace = &server.id.workload.namespace;
    let has_other_server = facts
        .roles
        .servers()
        .any(|other| other.id.workload.namespace == *namespace && other.id != server.id);
    if facts.pod_count() != 1 || has_other_server {
        return None;
    }
    if !facts.platform(server).has_services {
        return Some(facts.redis_workload()?.written_name().to_owned());
    }

    // Prefer a Service that is not headless.
    let service = server.services.iter().min_by_key(|service| service.headless)?;
    let name = &service.key.name;
    if connection.workload.namespace != *namespace {
        return Some(format!("{name}.{namespace}"));
    }

    // If the client already uses this name, the Service is wrong, and the advice would be useless.
    if connection.address.split(['.', ':']).next() == Some(name.as_str()) {
        return None;
    }
    Some(name.clone())
}

/// Returns the draft for the fault that the manifests show, or `None` if they show none.
fn predicted_failure(
    facts: &ManifestFacts<'_>,
    connection: &AppConnection,
) -> Option<FindingDraft> {
    let ConnectionFault { kind, why, place, source } = connection.fault.as_ref()?;
    let (verb, when) = match kind {
        ConnectionFaultKind::SwitchedOff => ("does not use", ""),
        ConnectionFaultKind::UserLost => ("would lose", " at a restart"),
        ConnectionFaultKind::Replica => ("would lose", " at a failover"),
        _ => ("cannot use", ""),
    };
    let why = format!("{}{when}: {why}", opening_clause(connection, verb));

    let explanation = Explanation { why, ..Explanation::default() }.at(place.clone()).predicted();
    // Only a connection that fails from the start is a failure. The other faults are risks.
    let explanation = match kind {
        ConnectionFaultKind::SwitchedOff => explanation.with_fact_source(source.clone()),
        _ if kind.needs_restart_or_failover() => explanation,
        _ => explanation.mark_as_failure(source.clone()),
    };
    Some(connection_draft(facts, connection, Some(*kind), explanation))
}

/// Returns the draft for a failed attempt. It names the predicted fault if that fits the failure.
fn observed_failure(
    facts: &ManifestFacts<'_>,
    connection: &AppConnection,
    attempt: &ConnectionAttempt,
    observation: &EventObservation,
) -> Option<FindingDraft> {
    let dial = connection.dial.as_ref()?;
    if attempt.result == ConnectionOutcome::ReadOnly && is_reported_for_service(dial, observation) {
        return None;
    }

    let has_user = matches!(dial.login, ClientLogin::Given { user: Some(_), .. });
    let has_worked_as_this_user = has_ever_worked(connection, dial, attempt, observation);
    let observed = ObservedFault::from_attempt(attempt, has_user && has_worked_as_this_user);
    let predicted = connection.fault.as_ref();
    let known_cause = predicted.filter(|fault| observed.is_explained_by(fault));

    // The attempt may fail on a guess before it comes to a fault that the files prove. For example,
    // Redis refuses a password that was only inferred, while the URL names a database that does
    // not exist. Report the proven fault then.
    if known_cause.is_none()
        && !attempt.after_event
        && predicted.is_some_and(|fault| connection.sources.prove(fault))
    {
        return predicted_failure(facts, connection);
    }

    // A predicted cause is only as certain as its source in the manifests. A refused login after
    // an upgrade is the exception: if the upgrade gives a working client another user, it is no
    // guess that the client sends that user.
    let worked_before_upgrade = !connection.old_logins.is_empty();
    let has_new_user = has_user && !has_worked_as_this_user && worked_before_upgrade;
    let source = match known_cause {
        Some(fault) if has_new_user && fault.kind == ConnectionFaultKind::Login => {
            attempt_source(attempt)
        }
        Some(fault) => fault.source.clone(),
        None => attempt_source(attempt),
    };

    let (kind, cause, place) = match known_cause {
        Some(fault) => (Some(fault.kind), fault.why.as_str(), &fault.place),
        None => (observed.kind, observed.why, &connection.place),
    };
    let when = if attempt.after_event { " after the event" } else { "" };
    let why = format!("{}{when}: {cause}", opening_clause(connection, "cannot use"));
    let explanation = Explanation { why, ..Explanation::default() }
        .at(place.clone())
        .quote(attempt.reason.as_deref())
        .mark_as_failure(source);
    Some(connection_draft(facts, connection, kind, explanation))
}

/// Whether the client reached Redis as this user before an upgrade, or in another attempt.
fn has_ever_worked(
    connection: &AppConnection,
    dial: &Dial,
    attempt: &ConnectionAttempt,
    observation: &EventObservation,
) -> bool {
    let mut attempts =
        observation.connections.iter().filter(|other| other.connection == attempt.connection);
    connection.old_logins.iter().any(|old| old.user() == dial.login.user())
        || attempts.any(|other| other.result == ConnectionOutcome::Works)
}

/// Returns how the failure of an attempt is known. That a needless password makes the application
/// fail is a guess about its client library.
pub(super) fn attempt_source(attempt: &ConnectionAttempt) -> FactSource {
    if attempt.result == ConnectionOutcome::NeedlessPassword {
        let [_cause, assumption] = NEEDLESS_PASSWORD;
        FactSource::inferred(assumption)
    } else {
        FactSource::Observed
    }
}

/// The fault that a failed attempt suggests by itself.
struct ObservedFault {
    /// `None` if the attempt does not show the cause.
    kind: Option<ConnectionFaultKind>,
    why: &'static str,
}

impl ObservedFault {
    /// `had_working_user` says whether the client logs in as an ACL user that once worked.
    fn from_attempt(attempt: &ConnectionAttempt, had_working_user: bool) -> Self {
        let error = attempt.reason.as_deref().unwrap_or_default();
        let (kind, why) = match attempt.result {
            ConnectionOutcome::ReadOnly if attempt.after_event => (
                Some(ConnectionFaultKind::Replica),
                "it stays with the old master, which is a replica",
            ),
            ConnectionOutcome::ReadOnly => {
                (Some(ConnectionFaultKind::Replica), "its address leads to a replica")
            }
            ConnectionOutcome::LoginRefused if had_working_user => {
                (Some(ConnectionFaultKind::UserLost), "Redis no longer has its ACL user")
            }
            ConnectionOutcome::LoginRefused => {
                (Some(ConnectionFaultKind::Login), "Redis refuses its login")
            }
            ConnectionOutcome::NeedlessPassword => {
                let [cause, _assumption] = NEEDLESS_PASSWORD;
                (Some(ConnectionFaultKind::Login), cause)
            }
            ConnectionOutcome::Unresolved => {
                (Some(ConnectionFaultKind::Host), "its host has no address")
            }
            _ if error.contains("DB index") || error.contains("SELECT is not allowed") => {
                (Some(ConnectionFaultKind::Database), "Redis does not have its database")
            }
            _ => (None, "Redis is running, and this connection fails"),
        };
        Self { kind, why }
    }

    /// Whether the fault in the manifests is the cause of what the run saw.
    ///
    /// A fault before the login, such as a wrong port, explains any failure. A later one must be of
    /// the kind that the run saw. A `Replica` fault never counts, because it only predicts what
    /// will happen at a failover.
    fn is_explained_by(&self, fault: &ConnectionFault) -> bool {
        // The kinds are ordered as a connecting client runs into them.
        let strikes_before_login = fault.kind < ConnectionFaultKind::Login;
        let is_same_kind = self.kind == Some(fault.kind);
        strikes_before_login || (is_same_kind && fault.kind != ConnectionFaultKind::Replica)
    }
}

/// Whether the rule `service-selects-replicas` already reports that the Service leads to a replica.
fn is_reported_for_service(dial: &Dial, observation: &EventObservation) -> bool {
    // A sample records the run's test writes through a Service. `read_only` counts the refusals.
    let service = &dial.service.name;
    let has_read_only_sample = observation
        .services
        .iter()
        .filter(|sample| sample.service == *service)
        .any(|sample| sample.read_only > 0 && sample.application.is_some());
    if has_read_only_sample {
        return true;
    }

    // The run's own clients are stranded if they did not switch to the new master. That rule
    // covers the application too if it uses the same Service as they do.
    let clients_missed_failover = observation.faults.iter().any(|fault| fault.stranded.is_some());
    dial.via == Via::Service
        && clients_missed_failover
        && observation.route.service() == Some(&dial.service.name)
}

/// Returns the start of a finding's text: `Deployment shop/web cannot use redis:6379 (REDIS_URL)`.
fn opening_clause(connection: &AppConnection, verb: &str) -> String {
    let address = if connection.address.is_empty() { "its URL" } else { &connection.address };
    format!("{} {verb} {address} ({})", connection.describe_clients(), connection.setting)
}

/// Makes a draft that blames the client's workload, under the rule for this kind of fault.
fn connection_draft(
    facts: &ManifestFacts<'_>,
    connection: &AppConnection,
    kind: Option<ConnectionFaultKind>,
    mut explanation: Explanation,
) -> FindingDraft {
    // `Explanation::quote` also copies the error to the evidence. Only the quote is kept here.
    explanation.evidence.clear();
    explanation.subject = connection.workload.to_string();
    explanation.sources.extend(connection.sources.relevant_to(kind).cloned());
    FindingDraft::new(
        rule_for(kind),
        explanation.only_hint_if(connection.is_assumed),
        facts.words(),
    )
}
