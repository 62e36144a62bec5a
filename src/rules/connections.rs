//! The rules about the connections of applications. The manifests predict each fault, and a run
//! tries it.

use crate::{
    manifest::{
        Place, Source,
        applications::{Connection, Dial, Fault, FaultKind, Login, NEEDLESS_PASSWORD, Via},
        compose::is_loopback,
        is_kustomization_file, network_policy,
    },
    rules::{
        Category, Facts, Rule, causes::clients_cannot_connect, draft::Draft,
        explanation::Explanation,
    },
    survival::observation::{Attempt, Observation, Reach},
};

const SWITCHED_OFF: Rule = Rule {
    id: "client-switched-off",
    title: "An application has its use of Redis switched off",
    category: Category::Client,
    explanation: "An application has the address of a Redis and a switch that keeps it from \
                  connecting. No other client in the manifests reaches that Redis.",
    fix: "Turn the switch on, or remove the Redis if nothing else uses it.",
    example: Some([
        "application: {REDIS_HOST: redis, REDIS_ENABLED: 'false'}",
        "application: {REDIS_HOST: redis, REDIS_ENABLED: 'true'}",
    ]),
    ..Rule::UNKNOWN
};
const URL_INVALID: Rule = Rule {
    id: "client-url-invalid",
    title: "An application has an invalid Redis URL",
    category: Category::Client,
    explanation: "Most client libraries refuse such a URL, or take a part of the password for the \
                  host.",
    fix: "Write `redis://user:password@host:port/database`, with the password percent-encoded.",
    example: Some([
        "application: {REDIS_URL: 'redis://redis:tcp'}",
        "application: {REDIS_URL: 'redis://redis:6379'}",
    ]),
    ..Rule::UNKNOWN
};
pub(super) const HOST_NOT_FOUND: Rule = Rule {
    id: "client-host-not-found",
    title: "An application's address leads to no Redis",
    category: Category::Client,
    explanation: "The host of an application leads to no Redis. It is a warning if other \
                  applications reach the Redis of these manifests, because the Service may be \
                  deployed from elsewhere.",
    fix: "Give the application the name of a Service that selects Redis.",
    example: Some([
        "application: {REDIS_HOST: redis-master}",
        "application: {REDIS_HOST: redis.example.org}",
    ]),
    ..Rule::UNKNOWN
};
const WRONG_PORT: Rule = Rule {
    id: "client-wrong-port",
    title: "An application connects to the wrong port",
    category: Category::Client,
    explanation: "An application connects to the port of the Service. In Docker Compose it \
                  connects to the port of the container, not to the published one.",
    fix: "Give the application a port that leads to Redis.",
    example: Some([
        "application: {REDIS_URL: 'redis://redis:6380'}",
        "application: {REDIS_URL: 'redis://redis:6379'}",
    ]),
    ..Rule::UNKNOWN
};
const TLS_MISMATCH: Rule = Rule {
    id: "client-tls-mismatch",
    title: "An application and Redis disagree about TLS",
    category: Category::Client,
    explanation: "A port of Redis speaks either TLS or plain text.",
    fix: "Use `rediss://` for the `tls-port` of Redis, and `redis://` for its `port`.",
    example: Some([
        "application: {REDIS_URL: 'rediss://redis'}",
        "application: {REDIS_URL: 'redis://redis'}",
    ]),
    ..Rule::UNKNOWN
};
const BLOCKED: Rule = Rule {
    id: "client-blocked",
    title: "The network keeps an application from Redis",
    category: Category::Client,
    explanation: "A NetworkPolicy drops what it does not admit. In Docker Compose, services reach \
                  each other only on a common network.",
    fix: "Admit the application in the policy, or put both services on one network.",
    example: Some([
        "application: {REDIS_HOST: redis}\npolicy: {ingress: [{from: [{podSelector: {matchLabels: \
         {tier: backend}}}]}]}",
        "application: {REDIS_HOST: redis}\npolicy: {ingress: [{from: [{podSelector: {}}]}]}",
    ]),
    ..Rule::UNKNOWN
};
const CANNOT_LOG_IN: Rule = Rule {
    id: "client-cannot-log-in",
    title: "An application cannot log in to Redis",
    category: Category::Client,
    explanation: "Redis answers the application with `NOAUTH` or `WRONGPASS`.",
    fix: "Give the application the user and password of Redis, from the same Secret or variable.",
    example: Some([
        "application: {REDIS_URL: 'redis://redis'}\nredis.conf: requirepass example",
        "application: {REDIS_URL: 'redis://:example@redis'}\nredis.conf: requirepass example",
    ]),
    ..Rule::UNKNOWN
};
const WRONG_DATABASE: Rule = Rule {
    id: "client-wrong-database",
    title: "An application selects a database that does not exist",
    category: Category::Client,
    explanation: "Redis has the databases 0 to 15, unless `databases` sets another number. A \
                  Redis Cluster has only database 0.",
    fix: "Give the application a database that Redis has, or raise `databases`.",
    example: Some([
        "application: {REDIS_URL: 'redis://redis/16'}",
        "application: {REDIS_URL: 'redis://redis/15'}",
    ]),
    ..Rule::UNKNOWN
};
const ACL_USER_LOST: Rule = Rule {
    id: "acl-user-lost",
    title: "An ACL user exists only in the running process",
    explanation: "`ACL SETUSER` changes only the running process. Neither the append-only file \
                  nor a snapshot holds users, and replicas do not get them.",
    fix: "Define the user where each Redis reads it at its start: a line `user NAME …` with the \
          rules of its `ACL SETUSER`. Put it into the ACL file if Redis has one, and otherwise \
          into the config file. Keep that file in a Secret.",
    example: Some([
        "application: {REDIS_URL: 'redis://shop:example@redis'}\njob: redis-cli -h redis ACL \
         SETUSER shop on",
        "application: {REDIS_URL: 'redis://shop:example@redis'}\njob: redis-cli -h redis ACL \
         SETUSER shop on\nredis.conf: user shop on >example ~* +@all",
    ]),
    ..Rule::UNKNOWN
};
const REACHES_REPLICA: Rule = Rule {
    id: "client-reaches-replica",
    title: "An application can reach a replica, which refuses writes",
    category: Category::Client,
    explanation: "A replica answers writes with `READONLY`. After a failover the old master is a \
                  replica, so its name is no address for writing.",
    fix: "Let the application find the master through the Sentinels, or through a proxy that \
          follows it.",
    example: Some([
        "application: {REDIS_HOST: redis-0.redis}\nservice: {clusterIP: None}\nsentinel.conf: \
         sentinel monitor m 10.0.0.1 6379 2",
        "application: {REDIS_SENTINELS: 'redis-0.redis:26379'}\nservice: {clusterIP: \
         None}\nsentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
    ]),
    ..Rule::UNKNOWN
};
pub(super) const RULES: &[Rule] = &[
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

fn rule(kind: Option<FaultKind>) -> &'static Rule {
    match kind {
        Some(FaultKind::SwitchedOff) => &SWITCHED_OFF,
        Some(FaultKind::Url) => &URL_INVALID,
        Some(FaultKind::Host) => &HOST_NOT_FOUND,
        Some(FaultKind::Port) => &WRONG_PORT,
        Some(FaultKind::Tls) => &TLS_MISMATCH,
        Some(FaultKind::Blocked) => &BLOCKED,
        Some(FaultKind::Login) => &CANNOT_LOG_IN,
        Some(FaultKind::Database) => &WRONG_DATABASE,
        Some(FaultKind::UserLost) => &ACL_USER_LOST,
        Some(FaultKind::Replica) => &REACHES_REPLICA,
        None => &clients_cannot_connect::RULE,
    }
}

/// One finding for each connection that failed in the observation or, without one, that would fail.
pub(super) fn drafts(facts: &Facts<'_>, observation: Option<&Observation>) -> Vec<Draft> {
    let finding = |(index, connection): (usize, &Connection)| {
        let Some(observation) = observation else { return predicted(connection) };
        let attempts =
            || observation.connections.iter().filter(|attempt| attempt.connection == index);
        let finding = match attempts().find(|attempt| attempt.result.fails()) {
            Some(attempt) if attempt.result == Reach::Faulty => predicted(connection),
            Some(attempt) => observed(connection, attempt, observation),
            // The master may be the same pod again.
            None if attempts().next().is_some()
                && connection.fault.as_ref()?.kind == FaultKind::Replica =>
            {
                predicted(connection)
            }
            None if attempts().next().is_some()
                && attempts().all(|attempt| attempt.result == Reach::NotTried) =>
            {
                // An unhealthy deployment has a finding of its own.
                predicted(connection).filter(|_| observation.before.problems.is_empty())
            }
            None => None,
        };
        let mut draft = finding?;
        draft.finding.events = Vec::from_iter(observation.event);
        Some(draft)
    };
    let current = facts.usage.connections.iter().enumerate().filter(|(_, connection)| {
        connection.outdated.is_none() && !has_unreadable_port(facts, connection)
    });
    let advised = |(index, connection): (usize, &Connection)| {
        let mut draft = finding((index, connection))?;
        if let (Some(text), Some(fix)) =
            (exact_fix(facts, connection, &draft), &mut draft.finding.fix)
        {
            fix.text = text;
        }
        Some(draft)
    };
    let undecided =
        current.clone().filter_map(|(_, connection)| left_to_plugin(connection, observation));
    current.filter_map(advised).chain(undecided).collect()
}

/// Whether its port may only seem wrong, because the API server cannot read the Service of Redis.
/// That is an error of its own.
fn has_unreadable_port(facts: &Facts<'_>, connection: &Connection) -> bool {
    let (Some(fault), Some(dial)) = (&connection.fault, &connection.dial) else { return false };
    let is_about_port_of_redis =
        fault.kind == FaultKind::Port && dial.server == facts.redis.server.id.workload;
    is_about_port_of_redis
        && facts.set.get(&dial.service).is_some_and(|service| !service.misfits().is_empty())
}

/// A run says nothing about such a connection: its client passes the policies.
fn left_to_plugin(connection: &Connection, observation: Option<&Observation>) -> Option<Draft> {
    let policy = connection.plugin_policy.as_ref()?;
    let remedy = "Check that the policy admits the application. If it does, let a rule name its \
                  pods by their labels. `verify --with FILE` can supply such a copy.";
    let source = Source::left_to_plugin(&policy.title, remedy);
    let why = format!(
        "{}: the files do not show that {} admits it",
        start(connection, "may not reach"),
        policy.title
    );
    let explanation = Explanation { why, ..Explanation::default() }
        .at(policy.place.clone())
        .predicted()
        .fails(source);
    let mut draft = finding(connection, Some(FaultKind::Blocked), explanation);
    draft.finding.events = Vec::from_iter(observation.and_then(|observation| observation.event));
    Some(draft)
}

/// The advice for these manifests, where the rule's own is for any.
fn exact_fix(facts: &Facts<'_>, connection: &Connection, draft: &Draft) -> Option<String> {
    let is_compose = facts.is_compose(&facts.redis.server);
    if draft.is(&BLOCKED)
        && connection.fault.as_ref().is_some_and(|fault| is_added_label(facts, &fault.place))
    {
        Some(network_policy::FIX_FOR_ADDED_LABEL.into())
    } else if draft.is(&BLOCKED) {
        Some(
            if is_compose {
                "Put both services on one network."
            } else {
                "Admit the application in the policy."
            }
            .into(),
        )
    } else if draft.is(&WRONG_PORT) {
        let (server, service) = (&facts.redis.server, &connection.dial.as_ref()?.service);
        let is_closed = !is_compose
            && facts.sentinels().is_empty()
            && server.services.iter().all(|own| own.key != *service);
        let is_its_own = connection.dial.as_ref()?.server == server.id.workload && server.port != 0;
        (is_closed && is_its_own).then(|| {
            format!("Set the `targetPort` of Service {} to {}.", service.name, server.port)
        })
    } else if draft.is(&HOST_NOT_FOUND) {
        // Any other host may be that of a Redis which other files deploy.
        let is_meant = connection.fault.as_ref()?.source == Source::Written
            || connection.address.split(':').next().is_some_and(is_loopback);
        let named = only_host(facts, connection)
            .filter(|_| is_meant)
            .map(|host| format!("Use the host `{host}`."));
        named.or_else(|| is_compose.then(|| "Use the name of a Redis service as the host.".into()))
    } else {
        None
    }
}

/// Whether this line of a kustomization adds a label to a selector of a policy.
fn is_added_label(facts: &Facts<'_>, place: &Place) -> bool {
    let mut fields = facts.set.all.of_kind("NetworkPolicy").flat_map(|policy| &policy.places);
    is_kustomization_file(&place.file)
        && fields.any(|(pointer, own)| own == place && pointer.contains("/matchLabels/"))
}

/// The host by which this client reaches the only Redis of a namespace. A Service of several pods
/// may lead to replicas.
fn only_host(facts: &Facts<'_>, connection: &Connection) -> Option<String> {
    let (server, namespace) = (&facts.redis.server, &facts.redis.server.id.workload.namespace);
    if facts.pods() != 1
        || facts
            .roles
            .servers()
            .any(|other| other.id.workload.namespace == *namespace && other.id != server.id)
    {
        return None;
    } else if facts.is_compose(server) {
        return Some(facts.object()?.written_name().to_owned());
    }
    let name = &server.services.iter().min_by_key(|service| service.headless)?.key.name;
    let host = if connection.workload.namespace == *namespace {
        name.clone()
    } else {
        format!("{name}.{namespace}")
    };
    // Its host may be right, and the Service wrong.
    (connection.address.split(['.', ':']).next() != Some(name.as_str())
        || connection.workload.namespace != *namespace)
        .then_some(host)
}

fn predicted(connection: &Connection) -> Option<Draft> {
    let Fault { kind, why, place, source } = connection.fault.as_ref()?;
    let (verb, when) = match kind {
        FaultKind::SwitchedOff => ("does not use", ""),
        FaultKind::UserLost => ("would lose", " at a restart"),
        FaultKind::Replica => ("would lose", " at a failover"),
        _ => ("cannot use", ""),
    };
    let explanation = Explanation {
        why: format!("{}{when}: {why}", start(connection, verb)),
        ..Explanation::default()
    };
    let explanation = explanation.at(place.clone()).predicted();
    let explanation = match kind {
        FaultKind::SwitchedOff => explanation.rests_on(source.clone()),
        _ if kind.needs_event() => explanation,
        _ => explanation.fails(source.clone()),
    };
    Some(finding(connection, Some(*kind), explanation))
}

fn observed(
    connection: &Connection,
    attempt: &Attempt,
    observation: &Observation,
) -> Option<Draft> {
    let dial = connection.dial.as_ref()?;
    let worked = connection.old_logins.iter().any(|old| old.user() == dial.login.user())
        || observation
            .connections
            .iter()
            .any(|other| other.connection == attempt.connection && other.result == Reach::Works);
    let has_user = matches!(dial.login, Login::Given { user: Some(_), .. });
    let says = |words| attempt.reason.as_ref().is_some_and(|reason| reason.contains(words));
    let (kind, why) = match attempt.result {
        Reach::ReadOnly if is_reported_for_service(dial, observation) => return None,
        Reach::ReadOnly if attempt.after_event => {
            (Some(FaultKind::Replica), "it stays with the old master, which is a replica")
        }
        Reach::ReadOnly => (Some(FaultKind::Replica), "its address leads to a replica"),
        Reach::LoginRefused if has_user && worked => {
            (Some(FaultKind::UserLost), "Redis no longer has its ACL user")
        }
        Reach::LoginRefused => (Some(FaultKind::Login), "Redis refuses its login"),
        Reach::NeedlessPassword => (Some(FaultKind::Login), NEEDLESS_PASSWORD[0]),
        Reach::Unresolved => (Some(FaultKind::Host), "its host has no address"),
        _ if says("DB index") || says("SELECT is not allowed") => {
            (Some(FaultKind::Database), "Redis does not have its database")
        }
        _ => (None, "Redis is running, and this connection fails"),
    };
    // The manifests show the cause of what the run saw, unless they predict something for later.
    let known = connection.fault.as_ref().filter(|fault| {
        kind == Some(fault.kind) && fault.kind != FaultKind::Replica
            || fault.kind < FaultKind::Login
    });
    // A guess failed before the run came to the fault that the files prove.
    if known.is_none()
        && !attempt.after_event
        && connection.fault.as_ref().is_some_and(|fault| connection.sources.prove(fault))
    {
        return predicted(connection);
    }
    let when = if attempt.after_event { " after the event" } else { "" };
    let why = format!(
        "{}{when}: {}",
        start(connection, "cannot use"),
        known.map_or(why, |fault| &fault.why)
    );
    let explanation = Explanation { why, ..Explanation::default() }
        .at(known.map_or(&connection.place, |fault| &fault.place).clone());
    let seen = if attempt.result == Reach::NeedlessPassword {
        Source::inferred(NEEDLESS_PASSWORD[1])
    } else {
        Source::Observed
    };
    // A change that gives a working client another user means that user to be sent.
    let has_new_user = has_user && !worked && !connection.old_logins.is_empty();
    let source = known
        .filter(|fault| !has_new_user || fault.kind != FaultKind::Login)
        .map_or(seen, |fault| fault.source.clone());
    let explanation = explanation.quote(attempt.reason.as_deref()).fails(source);
    Some(finding(connection, known.map(|fault| fault.kind).or(kind), explanation))
}

/// Whether `service-selects-replicas` says it.
fn is_reported_for_service(dial: &Dial, observation: &Observation) -> bool {
    let is_sampled = observation.services.iter().any(|sample| {
        sample.service == dial.service.name && sample.read_only > 0 && sample.application.is_some()
    });
    is_sampled
        || dial.via == Via::Service
            && observation.faults.iter().any(|fault| fault.stranded.is_some())
            && observation.route.service() == Some(&dial.service.name)
}

/// `Deployment shop/web cannot use redis:6379 (REDIS_URL)`.
fn start(connection: &Connection, verb: &str) -> String {
    let address = if connection.address.is_empty() { "its URL" } else { &connection.address };
    format!("{} {verb} {address} ({})", connection.client(), connection.setting)
}

fn finding(
    connection: &Connection,
    kind: Option<FaultKind>,
    mut explanation: Explanation,
) -> Draft {
    explanation.evidence.clear();
    explanation.subject = connection.workload.to_string();
    explanation.sources.extend(connection.sources.of(kind).cloned());
    Draft::new(rule(kind), explanation.hint_if(connection.is_assumed))
}
