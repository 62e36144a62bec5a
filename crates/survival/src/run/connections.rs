//! Tests whether the applications in the manifests could connect to Redis.
//!
//! No application is started. A test client uses the address and the login of each connection
//! instead. Where network policies apply, that client runs in a pod with the application's labels.
//!
//! An `AppConnection` is a connection that the manifests give an application. Its `Dial` holds the
//! parameters with which the test client repeats it. Each attempt is added to the observation.
//! Attempts are made before and after the event.

use super::{SurvivalPlan, SurvivalRun, objects};
use crate::{Result, deadline::Timeouts, deployment::LiveDeployment};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use redis_conformance_base::{capability::Capability, wait, wait::Poll};
use redis_conformance_manifest::{
    ObjectKey,
    applications::{AppConnection, ClientLogin, ConnectionFaultKind, Dial, Outdated, Via},
};
use redis_conformance_observation::{
    observation::{ConnectionAttempt, ConnectionOutcome, EventObservation},
    view::HealthView,
};
use redis_conformance_target::{ContainerRef, TargetError};
use redis_conformance_traffic::{
    Answer, Client, Endpoint, Limits, NOBODYS, is_unresolved, was_not_sent,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The timeouts of one attempt. A network policy drops packets, so a connection that is not open in
/// time counts as blocked.
const CONNECTION_LIMITS: Limits = Limits { connect_ms: 1500, answer_ms: 3000 };
/// For how long a result is retried that may only be due to a slow start. For example, a Helm hook
/// may still be creating users, or a network plugin may not know a new pod yet.
const SETTLING_MS: u64 = 3000;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of client pods that start, or of connections that are tried, at once.
const MAX_CONCURRENT: usize = 32;
/// The number of connections made to a Service with several pods. With one replica beside the
/// master, the replica is missed once in a million runs.
const SERVICE_SAMPLES: usize = 20;
/// Errors of a Redis that has accepted the connection and the login.
const ERRORS_AFTER_LOGIN: [&str; 8] =
    ["NOPERM", "MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN", "OOM", "MISCONF", "NOREPLICAS"];

/// Identifies the client pods that network policies treat alike, so that one test pod can stand in
/// for all of them. It holds their namespace, and for each selector in the policies whether it
/// matches their labels.
///
/// `Dial::pod` holds the class of a connection. It is `None` if no policy affects the connection.
type PolicyClass = (String, Vec<bool>);

/// A pod with an application's labels, and the test client that runs in it.
struct LabelledClient {
    pod: ObjectKey,
    client: Client,
}

/// A connection for which an attempt is to be recorded.
struct SelectedConnection<'c> {
    /// The position in the list of all connections.
    index: usize,
    connection: &'c AppConnection,
    plan: DialPlan<'c>,
}

/// Whether and how a connection is tried.
enum DialPlan<'c> {
    /// There is one endpoint for each host that the application may use.
    Try { dial: &'c Dial, endpoints: Vec<Endpoint> },
    /// The manifests show how to connect, but that cannot be tried here, for this reason.
    Impossible(&'static str),
    /// The manifests do not give enough to try the connection.
    NoDial,
}

/// The result of trying a connection.
struct DialOutcome {
    result: ConnectionOutcome,
    /// The error, or why the connection was not tried.
    reason: Option<String>,
}

impl DialOutcome {
    fn new(result: ConnectionOutcome) -> Self {
        Self { result, reason: None }
    }

    fn not_tried(reason: &str) -> Self {
        Self { result: ConnectionOutcome::NotTried, reason: Some(reason.to_owned()) }
    }

    fn from_answer(answer: &Answer) -> Self {
        let (Answer::Refused(error) | Answer::Unknown(error)) = answer else {
            return Self::new(ConnectionOutcome::Works);
        };
        let mentions = |texts: &[&str]| texts.iter().any(|text| error.contains(text));
        let failed_after_login = ERRORS_AFTER_LOGIN.iter().any(|code| error.starts_with(code));
        let is_unanswered = was_not_sent(error) || matches!(answer, Answer::Unknown(_));

        let result = if mentions(&["without any password configured", "no password is set"]) {
            ConnectionOutcome::NeedlessPassword
        } else if mentions(&["NOAUTH", "WRONGPASS", "invalid password"]) {
            ConnectionOutcome::LoginRefused
        } else if error.starts_with("READONLY") {
            ConnectionOutcome::ReadOnly
        } else if failed_after_login && !error.contains("'select'") {
            // The connection and the login worked, and only the test's own write was refused, for
            // example by an ACL that limits the keys. A refused `SELECT` is different, because the
            // application needs that command too.
            return Self::new(ConnectionOutcome::Works);
        } else if is_unresolved(error) {
            ConnectionOutcome::Unresolved
        } else if is_unanswered || error.starts_with("LOADING") {
            ConnectionOutcome::Unreachable
        } else {
            ConnectionOutcome::Refused
        };
        Self { result, reason: Some(error.clone()) }
    }
}

/// Tries each connection that has not failed yet, and records the attempts. Leaves out those
/// that exist only during an upgrade, between a client with new settings and a Redis with old
/// ones.
pub async fn try_all(run: &SurvivalRun) -> Result {
    let is_selected = |connection: &AppConnection| connection.outdated != Some(Outdated::Redis);
    try_selected(run, &run.plan.usage.connections, is_selected).await
}

/// Records an attempt for each selected connection that has not failed yet.
pub(super) async fn try_selected(
    run: &SurvivalRun,
    connections: &[AppConnection],
    is_selected: fn(&AppConnection) -> bool,
) -> Result {
    let selected = select_connections(run, connections, is_selected).await?;

    // A Job may create the ACL user of a connection, so wait for all Jobs first.
    if selected.iter().any(|selected| logs_in_as_named_user(&selected.plan)) {
        objects::await_jobs(run, |_any_job| true).await?;
    }
    let clients = start_labelled_clients(&run.deployment, &selected).await?;

    let began_ms = run.deployment.now_ms();
    let after_event = run.has_faults();
    let attempts = stream::iter(&selected).map(async |selected| {
        let outcome = connection_outcome(run, selected, &clients, began_ms).await?;
        Result::Ok(redacted_attempt(&run.plan, selected, outcome, after_event))
    });
    let attempts: Vec<ConnectionAttempt> = attempts.buffered(MAX_CONCURRENT).try_collect().await?;
    run.recorder.edit().connections.extend(attempts);

    for client in clients.values() {
        run.target().delete(&client.pod, Some(Duration::ZERO)).await?;
    }
    Ok(())
}

/// Returns the selected connections, each with a plan to try it. Leaves out those that have
/// failed before, and those that lead to another deployment.
async fn select_connections<'c>(
    run: &SurvivalRun,
    connections: &'c [AppConnection],
    is_selected: fn(&AppConnection) -> bool,
) -> Result<Vec<SelectedConnection<'c>>> {
    let failed_indexes: Vec<usize> = run
        .observation()
        .connections
        .iter()
        .filter(|attempt| attempt.result.fails())
        .map(|attempt| attempt.connection)
        .collect();

    let mut selected = Vec::new();
    for (index, connection) in connections.iter().enumerate() {
        if !is_selected(connection) || failed_indexes.contains(&index) {
            continue;
        }
        let plan = match &connection.dial {
            Some(dial) if asks_for_another_master(&run.plan, &run.deployment, dial) => continue,
            Some(dial) => plan_dial(run, dial).await?,
            None => DialPlan::NoDial,
        };
        selected.push(SelectedConnection { index, connection, plan });
    }
    Ok(selected)
}

/// Whether the connection goes through Sentinels to a master that is not under test. For
/// example, the same Sentinels monitor `cache` and `queue`, this run tests `cache`, and the
/// client asks for `queue`.
///
/// A name that no Sentinel monitors does not count. That is a mistake, which the attempt should
/// show.
fn asks_for_another_master(plan: &SurvivalPlan, deployment: &LiveDeployment, dial: &Dial) -> bool {
    let Via::Sentinels { master: Some(name), .. } = &dial.via else { return false };
    let is_under_test = deployment.monitored_names.contains(name);
    let mut monitors = plan.roles.sentinels.iter().flat_map(|sentinel| &sentinel.monitors);
    !is_under_test && monitors.any(|monitor| monitor.name == *name)
}

/// Builds the endpoints that the application would use, or finds why they cannot be tried.
async fn plan_dial<'c>(run: &SurvivalRun, dial: &'c Dial) -> Result<DialPlan<'c>> {
    let view = run.view();
    if let Some(reason) = obstacle_to_dial(run, dial, &view).await? {
        return Ok(DialPlan::Impossible(reason));
    }

    // Start from the endpoint that the test itself uses, which has its TLS settings. Then put
    // in the application's login, database and hosts.
    let test_endpoint = run.deployment.endpoint(&run.master())?;
    let mut redis_endpoint = with_login(test_endpoint, &dial.login).database(dial.database);
    if !dial.tls {
        redis_endpoint.tls = None;
    } else if redis_endpoint.tls.is_none() {
        return Ok(DialPlan::Impossible(
            "it uses TLS, and the test client reaches this Redis without it; give Redis a \
             `tls-port` and `port 0`",
        ));
    }

    if let Via::Sentinels { master, login: sentinel_login } = &dial.via {
        let Some((sentinel, monitor)) = view.monitors().next() else {
            return Ok(DialPlan::Impossible("no Sentinel answers; see their logs in the evidence"));
        };
        let sentinel = with_login(run.deployment.endpoint(sentinel)?, sentinel_login);
        let master_name = master.as_ref().unwrap_or(&monitor.name);
        let endpoint = redis_endpoint.via_sentinels(master_name, &sentinel, dial.hosts.clone());
        return Ok(DialPlan::Try { dial, endpoints: vec![endpoint] });
    }

    if dial.via == Via::Proxy {
        // Some proxies close the connection at `INFO`. Renaming the command to an empty name
        // keeps the test client from sending it.
        redis_endpoint.renamed.insert("INFO".into(), "".into());
    }
    let endpoints = dial.hosts.iter().map(|(host, port)| redis_endpoint.at(host, *port)).collect();
    Ok(DialPlan::Try { dial, endpoints })
}

/// Returns why the deployment or the target allows no meaningful attempt, if that is so.
async fn obstacle_to_dial(
    run: &SurvivalRun,
    dial: &Dial,
    view: &HealthView,
) -> Result<Option<&'static str>> {
    let has_blocked_sidecar = view.members.iter().any(|member| member.blocked_sidecar.is_some());
    if has_recorded_problems(&run.observation()) {
        return Ok(Some("the deployment is not healthy; fix that first"));
    }
    if has_blocked_sidecar {
        return Ok(Some("a sidecar of Redis does not run; fix it, or supply its image"));
    }

    let server = run.plan.set.get(&dial.server);
    let can_server_run = server.is_some_and(|server| run.plan.can_run(server));
    if !can_server_run {
        return Ok(Some("an image of the workload behind its Service is not available; supply it"));
    }

    let depends_on_policies = dial.pod.is_some();
    if !depends_on_policies {
        return Ok(None);
    }
    match run.target().capability(Capability::NetworkPolicies).await {
        Ok(()) => Ok(None),
        Err(TargetError::Unsupported(_)) => {
            Ok(Some("this target does not enforce network policies; use one that does"))
        }
        Err(error) => Err(error.into()),
    }
}

/// Whether the deployment was unhealthy before the event, or has not recovered from it.
fn has_recorded_problems(observation: &EventObservation) -> bool {
    !observation.before.problems.is_empty() || observation.has_recovered() == Some(false)
}

/// Starts one client pod for each policy class among the connections that will be tried.
async fn start_labelled_clients(
    deployment: &LiveDeployment,
    selected: &[SelectedConnection<'_>],
) -> Result<BTreeMap<PolicyClass, LabelledClient>> {
    // Any connection of a class can supply the labels for its pod.
    let mut representatives: BTreeMap<PolicyClass, &AppConnection> = BTreeMap::new();
    for SelectedConnection { connection, plan, .. } in selected {
        if let DialPlan::Try { dial, .. } = plan
            && let Some(class) = &dial.pod
        {
            representatives.insert(class.clone(), *connection);
        }
    }

    let numbered = stream::iter(representatives.into_iter().enumerate());
    let starting = numbered.map(async |(number, (class, connection))| {
        let client = start_labelled_client(deployment, connection, number).await?;
        Result::Ok((class, client))
    });
    starting.buffered(MAX_CONCURRENT).try_collect().await
}

/// Starts a client pod with the labels of the connection's workload. `number` makes its name
/// unique.
async fn start_labelled_client(
    deployment: &LiveDeployment,
    connection: &AppConnection,
    number: usize,
) -> Result<LabelledClient> {
    let mut container = ContainerRef::of_client(&connection.workload.namespace);
    container.pod = format!("{}-{}-{number}", container.pod, deployment.now_ms());
    deployment.target.client_with_labels(&container, &connection.labels.clone().into()).await?;
    let client = Client::within(Arc::clone(&deployment.target), &container).await?;

    let pod = ObjectKey { kind: "Pod".into(), namespace: container.namespace, name: container.pod };
    Ok(LabelledClient { pod, client })
}

/// Tries the connection if that is possible, and otherwise says why it was not tried.
async fn connection_outcome(
    run: &SurvivalRun,
    selected: &SelectedConnection<'_>,
    clients: &BTreeMap<PolicyClass, LabelledClient>,
    began_ms: u64,
) -> Result<DialOutcome> {
    let connection = selected.connection;
    match &selected.plan {
        DialPlan::Try { dial, endpoints } => {
            let client: &Client = match &dial.pod {
                Some(class) => &clients[class].client,
                None => run.deployment.client.as_ref(),
            };
            try_connection(run, client, connection, dial, endpoints, began_ms).await
        }
        // The connection leads to a Redis outside the manifests.
        _ if connection.is_external => Ok(DialOutcome::new(ConnectionOutcome::External)),
        DialPlan::Impossible(reason) => Ok(DialOutcome::not_tried(reason)),
        // The manifests alone show that the connection cannot work.
        DialPlan::NoDial if connection.fault.is_some() => {
            Ok(DialOutcome::new(ConnectionOutcome::Faulty))
        }
        DialPlan::NoDial => Ok(DialOutcome::new(ConnectionOutcome::NotTried)),
    }
}

/// Builds the entry for the observation, without the secrets that its texts may contain.
fn redacted_attempt(
    plan: &SurvivalPlan,
    selected: &SelectedConnection<'_>,
    outcome: DialOutcome,
    after_event: bool,
) -> ConnectionAttempt {
    let connection = selected.connection;
    let redactor = &plan.redactor;
    // `unknown` says why the manifests do not show whether the connection works.
    let reason = outcome.reason.or_else(|| connection.unknown.clone());
    ConnectionAttempt {
        connection: selected.index,
        clients: connection.clients.clone(),
        setting: connection.setting.clone(),
        address: redactor.text(&connection.address),
        is_of_setup: connection.is_cluster_setup,
        is_required: connection.must_be_tried(),
        after_event,
        result: outcome.result,
        reason: reason.map(|reason| redactor.text(&reason)),
    }
}

/// Tries the connection, and retries while the result may be due to the delay of a Service, a
/// network policy or a hook.
async fn try_connection(
    run: &SurvivalRun,
    client: &Client,
    connection: &AppConnection,
    dial: &Dial,
    endpoints: &[Endpoint],
    began_ms: u64,
) -> Result<DialOutcome> {
    // `fault` is a failure that the manifests alone predict. One that would show only after a
    // restart or a failover does not count here.
    let predicted_fault = connection
        .fault
        .as_ref()
        .map(|fault| fault.kind)
        .filter(|kind| !kind.needs_restart_or_failover());

    let outcome = wait::poll(RETRY_INTERVAL, async || {
        let outcome = try_endpoints(run, client, dial, endpoints).await?;
        let until_ms =
            began_ms + retry_window_ms(&run.timeouts, outcome.result, predicted_fault, dial);
        if run.deployment.now_ms() >= until_ms {
            return Result::Ok(Poll::Ready(outcome));
        }
        Ok(run.keep_waiting(format!("{} to connect", connection.describe_clients()), until_ms))
    })
    .await?;

    match inconclusive_reason(&run.plan, outcome.result, predicted_fault, dial) {
        Some(reason) => Ok(DialOutcome::not_tried(reason)),
        None => Ok(outcome),
    }
}

/// Returns for how long after the start of the attempts a connection with this result is
/// retried.
fn retry_window_ms(
    timeouts: &Timeouts,
    result: ConnectionOutcome,
    predicted_fault: Option<ConnectionFaultKind>,
    dial: &Dial,
) -> u64 {
    match result {
        // The network plugin may not enforce the policy for the new pod yet.
        ConnectionOutcome::Works if predicted_fault == Some(ConnectionFaultKind::Blocked) => {
            SETTLING_MS
        }
        // Waiting changes neither of these.
        ConnectionOutcome::Works | ConnectionOutcome::NeedlessPassword => 0,
        // The manifests predict a failure, and it has happened.
        _ if predicted_fault.is_some() => 0,
        // A hook may still be creating the user.
        ConnectionOutcome::LoginRefused => SETTLING_MS,
        // A Service may still lead to a replica for a moment.
        ConnectionOutcome::ReadOnly if dial.via != Via::Proxy => SETTLING_MS,
        // Any other failure gets as long as a pod needs to become ready.
        _ => timeouts.margin_ms + timeouts.probes_ms,
    }
}

/// Returns a reason if the failure may be due to the test, and not to the manifests.
fn inconclusive_reason(
    plan: &SurvivalPlan,
    result: ConnectionOutcome,
    predicted_fault: Option<ConnectionFaultKind>,
    dial: &Dial,
) -> Option<&'static str> {
    let has_unrunnable_job = plan.set.of_kind("Job").any(|job| !plan.can_run(job));
    match result {
        ConnectionOutcome::LoginRefused | ConnectionOutcome::NeedlessPassword
            if dial.login == ClientLogin::TestCredentials =>
        {
            Some("the login of the test does not work there; supply its own by --with FILE")
        }
        ConnectionOutcome::LoginRefused if has_unrunnable_job && predicted_fault.is_none() => {
            Some("a Job that may create its user cannot run here; supply its image")
        }
        ConnectionOutcome::Unresolved if dial.pod.is_some() && predicted_fault.is_none() => {
            Some("its policies do not let it reach the DNS server of this target; use kind")
        }
        _ => None,
    }
}

/// Tries each endpoint until one works, which is enough for a client with several hosts. If
/// none works, returns the failure of the first.
async fn try_endpoints(
    run: &SurvivalRun,
    client: &Client,
    dial: &Dial,
    endpoints: &[Endpoint],
) -> Result<DialOutcome> {
    let prefix = run.deployment.server(&run.master())?.access.key_prefix();
    // `NOBODYS` is the name of a key that never exists.
    let missing_key = format!("{prefix}{NOBODYS}");

    // A Service picks a pod for each new connection. If it may also pick a replica, one
    // successful write proves little.
    let writes_to_one_service = dial.writes && dial.via == Via::Service && endpoints.len() == 1;
    let may_reach_replica = writes_to_one_service && run.view().replicas().next().is_some();
    let samples = if may_reach_replica { SERVICE_SAMPLES } else { 1 };

    let mut first_failure = None;
    for endpoint in endpoints {
        let outcome = sample_endpoint(client, endpoint, &missing_key, samples).await?;
        // The test always writes. `READONLY` is no failure for an application that only reads.
        let is_reader_at_replica = outcome.result == ConnectionOutcome::ReadOnly && !dial.writes;
        if outcome.result == ConnectionOutcome::Works || is_reader_at_replica {
            return Ok(DialOutcome::new(ConnectionOutcome::Works));
        }
        first_failure.get_or_insert(outcome);
    }
    Ok(first_failure.unwrap_or(DialOutcome::new(ConnectionOutcome::NotTried)))
}

/// Sends a harmless write over `samples` new connections. Returns the first failure, if any.
async fn sample_endpoint(
    client: &Client,
    endpoint: &Endpoint,
    key: &str,
    samples: usize,
) -> Result<DialOutcome> {
    for _ in 0..samples {
        // With XX, a write to a missing key changes nothing.
        let reply =
            client.command_within(endpoint, &["SET", key, "", "XX"], CONNECTION_LIMITS).await?;
        let outcome = DialOutcome::from_answer(&reply.answer);
        if outcome.result != ConnectionOutcome::Works {
            return Ok(outcome);
        }
    }
    Ok(DialOutcome::new(ConnectionOutcome::Works))
}

fn logs_in_as_named_user(plan: &DialPlan<'_>) -> bool {
    let DialPlan::Try { dial, .. } = plan else { return false };
    matches!(dial.login, ClientLogin::Given { user: Some(_), .. })
}

/// Replaces the test's own user and password in the endpoint with those of the application.
fn with_login(endpoint: Endpoint, login: &ClientLogin) -> Endpoint {
    match login {
        ClientLogin::TestCredentials => endpoint,
        ClientLogin::Anonymous => Endpoint { username: None, password: None, ..endpoint },
        ClientLogin::Given { user, password } => Endpoint {
            username: user.clone(),
            password: Some(password.as_str().into()),
            ..endpoint
        },
    }
}
