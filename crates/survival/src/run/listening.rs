//! Watches whether applications listen to Redis before a fault, and listen again after it.
//!
//! A workload listens if one of its connections waits for a job or has a subscription. This file
//! samples `CLIENT LIST`, and assigns each connection to a workload by the address of its pod.
//!
//! A watched workload is called a listener or a worker. Its `ListeningWorkload` holds the samples
//! from `before` the fault and from `after` the recovery of Redis. Their times count from the start
//! of each of these two phases.

use super::{SurvivalPlan, SurvivalRun, logs};
use crate::{
    Result,
    deployment::{LiveDeployment, POLL_TIMEOUTS},
    fault::{key_of, lasting::LastingFaults},
};
use redis_conformance_base::{wait, wait::Poll};
use redis_conformance_manifest::{Workload, compose::Restart, json};
use redis_conformance_observation::{
    check::listening::STEADY_MS,
    events::Event,
    listening::{
        BLOCKING_POPS, ClientListEntry, ListeningLevel, ListeningRecord, ListeningSample,
        ListeningWorkload, SlowestPodState,
    },
};
use redis_conformance_target::{ContainerRef, Target, pod_belongs_to, status::ContainerStatus};
use redis_conformance_traffic::Answer;
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// How long a worker may take to listen, from its start or from the recovery of Redis.
const LISTEN_TIMEOUT_MS: u64 = 30_000;
/// How long a worker may take to listen if it is visibly still starting.
const SLOW_START_TIMEOUT_MS: u64 = 50_000;
/// The kubelet's longest back-off.
const MAX_BACK_OFF_MS: u64 = 300_000;
/// After the recovery of Redis, a restart of a worker starts its timeout again, up to this many
/// times.
const RESTARTS_WITH_FULL_TIME: usize = 2;
/// Kubernetes' default for `terminationGracePeriodSeconds`.
const DEFAULT_GRACE_S: u64 = 30;
/// The number and the length of the log lines that are kept for each workload.
const LOG_LINES: usize = 5;
const LOG_LINE_CHARS: usize = 200;
/// The error codes that healthy clients get too, such as `NOSCRIPT` before they load a script.
const HARMLESS_ERRORS: [&str; 6] = ["ASK", "BUSYGROUP", "ERR", "LOADING", "MOVED", "NOSCRIPT"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum SamplingPhase {
    BeforeFault,
    AfterFault,
}

/// Why a Redis did not answer a command with text.
pub(super) enum NoAnswer {
    /// An ACL denies the command, or Redis does not know it.
    Refused(String),
    /// No answer came, or it was another error.
    Silent,
}

/// Creates the record of a workload, without samples. `obstacle` says why the workload cannot
/// be watched.
pub fn new_listener(workload: &Workload<'_>, obstacle: Option<String>) -> ListeningWorkload {
    let object = workload.object;
    let grace_s = match object.at(&workload.pod_spec()) {
        Some(pod) => number_or(&pod["terminationGracePeriodSeconds"], DEFAULT_GRACE_S),
        None => DEFAULT_GRACE_S,
    };

    ListeningWorkload {
        workload: [object.kind(), object.namespace(), object.name()].map(str::to_owned),
        restart: Restart::of(object),
        startup_ms: probe_failure_ms(workload, "startupProbe", 0),
        // After a failed liveness probe, the container still gets its grace period.
        liveness_ms: probe_failure_ms(workload, "livenessProbe", grace_s),
        obstacle,
        ..ListeningWorkload::default()
    }
}

/// Returns by when the workload must listen for the first time.
fn start_deadline(listener: &ListeningWorkload) -> u64 {
    // A workload cannot listen before it has started. So the timeout counts from the last
    // sample in which it ran but was not ready yet (`Running`), or from 0 if there is none. It
    // starts at the latest when the startup probe would fail.
    let last_unready = listener
        .before
        .iter()
        .rfind(|sample| sample.pods == SlowestPodState::Running && sample.restarts == 0);
    let started_ms = last_unready.map_or(0, |sample| sample.at_ms.min(listener.startup_ms));

    let is_slow = listener.before.last().is_some_and(is_still_starting);
    let wait_ms = if is_slow { SLOW_START_TIMEOUT_MS } else { LISTEN_TIMEOUT_MS };
    started_ms + wait_ms
}

/// Returns by when the workload must listen again, counted from the recovery of Redis.
/// `wait_ms` is the time that it gets from its last restart, or from when its liveness probe
/// would have restarted it.
fn recovery_deadline(listener: &ListeningWorkload, wait_ms: u64) -> u64 {
    // The times of the first samples that show one more restart than the sample before.
    let restarts_ms: Vec<u64> = listener
        .after
        .windows(2)
        .filter(|pair| pair[1].restarts > pair[0].restarts)
        .map(|pair| pair[1].at_ms)
        .take(RESTARTS_WITH_FULL_TIME)
        .collect();

    // A crashed container that waits for its next start still gets a full timeout after that
    // start. The time of the start is unknown, so allow for the longest back-off.
    let is_backing_off =
        listener.after.last().is_some_and(|sample| sample.pods == SlowestPodState::BackingOff);
    if is_backing_off && restarts_ms.len() < RESTARTS_WITH_FULL_TIME {
        return wait_ms + listener.liveness_ms + MAX_BACK_OFF_MS;
    }

    let counted_from_ms = restarts_ms.last().copied().unwrap_or(listener.liveness_ms);
    counted_from_ms + wait_ms
}

/// Returns the samples of a phase, or `None` if the phase needs no more samples.
fn unfinished_samples(
    listener: &mut ListeningWorkload,
    phase: SamplingPhase,
) -> Option<&mut Vec<ListeningSample>> {
    match phase {
        SamplingPhase::BeforeFault => Some(&mut listener.before),
        SamplingPhase::AfterFault if listener.result_if_final().is_none() => {
            Some(&mut listener.after)
        }
        SamplingPhase::AfterFault => None,
    }
}

/// Returns a sample of the workload's pods and their connections. Also updates the details
/// that are not part of a sample, such as the databases and the last exit code.
fn take_sample(
    listener: &mut ListeningWorkload,
    phase: SamplingPhase,
    at_ms: u64,
    pods: &[Value],
    all_connections: &[ClientListEntry<'_>],
) -> ListeningSample {
    let connections: Vec<&ClientListEntry<'_>> =
        all_connections.iter().filter(|connection| is_from(connection, pods)).collect();

    // A connection that asks for jobs counts only if it is in a database that the workload used
    // before the fault. A client that reconnects without its `SELECT 2` waits in database 0,
    // where its jobs never arrive.
    let job_connections =
        connections.iter().copied().filter(|connection| connection.asks_for_jobs());
    if phase == SamplingPhase::BeforeFault {
        listener.databases.extend(job_connections.clone().map(|connection| connection.database));
    }
    let (consumers, in_wrong_database): (Vec<&ClientListEntry<'_>>, Vec<_>) = job_connections
        .partition(|connection| {
            listener.databases.is_empty() || listener.databases.contains(&connection.database)
        });
    if let Some(connection) = in_wrong_database.first() {
        listener.wrong_database = Some(connection.database);
    }

    // Keep the details with which a report explains why a workload does not listen.
    let statuses = || pods.iter().flat_map(ContainerStatus::long_running);
    listener.last_exit =
        statuses().find_map(|status| status.exit().or(status.last_exit)).map(|exit| exit.code);
    if let Some(reason) = pods.iter().find_map(why_not_running) {
        listener.trouble = Some(reason);
    }
    let commands: BTreeSet<String> =
        connections.iter().map(|connection| connection.command.to_uppercase()).collect();
    listener.commands = commands.into_iter().collect();

    let level = ListeningLevel {
        blocked: consumers.iter().map(|consumer| consumer.level.blocked).sum(),
        subscriptions: connections.iter().map(|connection| connection.level.subscriptions).sum(),
    };
    ListeningSample {
        at_ms,
        level,
        connections: connections.len(),
        popped_s: consumers.iter().filter_map(|consumer| consumer.seconds_since_pop).min(),
        restarts: statuses().map(|status| status.restarts).sum(),
        pods: pods.iter().map(|pod| pod_state(pod, &connections)).min().unwrap_or_default(),
    }
}

/// Returns a number of seconds or a count from a manifest, or `default`. It is capped so that later
/// arithmetic cannot overflow. Any large number would do as the cap, so its unit does not matter.
fn number_or(value: &Value, default: u64) -> u64 {
    value.as_u64().unwrap_or(default).min(MAX_BACK_OFF_MS)
}

/// Returns how long the slowest probe of this kind takes to fail, plus `extra_s`. Returns 0 if no
/// container has such a probe.
fn probe_failure_ms(workload: &Workload<'_>, probe_field: &str, extra_s: u64) -> u64 {
    let probes = workload.containers().filter_map(|container| container.json.get(probe_field));
    let Some(slowest_s) = probes.map(seconds_until_failure).max() else { return 0 };
    ((slowest_s + extra_s) * 1000).min(MAX_BACK_OFF_MS)
}

/// Returns how long a probe takes to fail, with Kubernetes' defaults for the fields it lacks.
fn seconds_until_failure(probe: &Value) -> u64 {
    number_or(&probe["initialDelaySeconds"], 0)
        + number_or(&probe["periodSeconds"], 10) * number_or(&probe["failureThreshold"], 3)
}

/// Whether a workload that is not steady yet is visibly on its way. That is so if it has opened its
/// first listening connections, or if it has a pod that is not ready and has never restarted.
fn is_still_starting(sample: &ListeningSample) -> bool {
    let is_unready = matches!(sample.pods, SlowestPodState::Down | SlowestPodState::Running);
    sample.level.listens() || (is_unready && sample.restarts == 0)
}

fn pod_state(pod: &Value, connections: &[&ClientListEntry<'_>]) -> SlowestPodState {
    if pod["status"]["phase"] != "Running" {
        SlowestPodState::Down
    } else if !ContainerStatus::long_running(pod).all(|status| status.is_running()) {
        SlowestPodState::BackingOff
    } else if connections.iter().any(|connection| has_ip(pod, connection.ip)) {
        SlowestPodState::Connected
    } else if json::holds(pod, "Ready") {
        SlowestPodState::Ready
    } else {
        SlowestPodState::Running
    }
}

/// Whether the connection comes from one of these pods.
fn is_from(connection: &ClientListEntry<'_>, pods: &[Value]) -> bool {
    pods.iter().any(|pod| has_ip(pod, connection.ip))
}

fn has_ip(pod: &Value, ip: &str) -> bool {
    pod["status"]["podIP"] == ip
        || json::list(pod, "/status/podIPs").iter().any(|entry| entry["ip"] == ip)
}

/// Returns why the pod is unschedulable or a container of it is not ready. `None` if neither is so.
fn why_not_running(pod: &Value) -> Option<String> {
    if let Some(scheduled) = json::condition(pod, "PodScheduled")
        && scheduled["status"] == "False"
    {
        return Some(json::text(scheduled, "/message").to_owned());
    }

    let status = ContainerStatus::all(pod).find(|status| !status.ready)?;
    let Some(exit) = status.exit().or(status.last_exit) else {
        return Some(format!("container {} is {}", status.name, status.state));
    };
    let text = format!("container {} exits with code {} {}", status.name, exit.code, exit.message);
    Some(text.trim_end().to_owned())
}

/// Before the first fault, waits until each workload listens steadily or is past its deadline.
pub async fn await_listeners(run: &SurvivalRun, workloads: Vec<ListeningWorkload>) -> Result {
    let of_compose = run.observation().of_compose;
    let mut listening = ListeningRecord { workloads, of_compose, ..ListeningRecord::default() };
    let began_ms = run.deployment.now_ms();

    let result: Result = wait::poll(SAMPLE_INTERVAL, async || {
        listening.other_address =
            sample_listeners(run, &mut listening.workloads, began_ms, SamplingPhase::BeforeFault)
                .await?;
        let deadlines = listening
            .workloads
            .iter()
            .filter(|listener| listener.obstacle.is_none() && !listener.has_settled())
            .map(|listener| (start_deadline(listener), listener));
        Ok(pending_until_last_deadline(run, "to listen", began_ms, deadlines))
    })
    .await;
    result?;

    // Record whether any client has ever waited for a job, with a command such as `BLPOP`.
    let stats = send_to_every_redis(&run.deployment, &run.lasting, &["INFO", "commandstats"])
        .await?
        .unwrap_or_default();
    listening.served_pops =
        BLOCKING_POPS.iter().any(|command| stats.contains(&format!("cmdstat_{command}:")));
    record_listening(run, listening).await
}

/// After Redis has recovered, waits until each workload listens again. Without a `limit`, its
/// probes and restarts extend the time.
pub async fn await_listeners_again(run: &SurvivalRun, limit: Option<Duration>) -> Result {
    let mut listening = run.observation().listening.clone().unwrap_or_default();
    let began_ms = run.deployment.now_ms();
    for listener in &mut listening.workloads {
        listener.after.clear();
    }

    // A worker needs longer after a node is lost, because only a timeout or a keepalive ends
    // its old connection.
    let is_node_lost = run.observation().event == Some(Event::NodeLost);
    let wait_ms = if is_node_lost { 2 * LISTEN_TIMEOUT_MS } else { LISTEN_TIMEOUT_MS };
    let limit_ms = limit.and_then(|limit| u64::try_from(limit.as_millis()).ok());
    // A worker must listen for `STEADY_MS` before that counts, so each deadline allows for it.
    let deadline_of = |listener: &ListeningWorkload| {
        limit_ms.unwrap_or_else(|| recovery_deadline(listener, wait_ms)) + STEADY_MS
    };
    let errors_at_recovery = error_counts(&run.deployment, &run.lasting).await?;

    let result: Result = wait::poll(SAMPLE_INTERVAL, async || {
        sample_listeners(run, &mut listening.workloads, began_ms, SamplingPhase::AfterFault)
            .await?;
        let undecided = listening.workloads.iter().filter(|listener| {
            listening.result_if_untestable(listener).is_none()
                && listener.result_if_final().is_none()
        });
        let deadlines = undecided.map(|listener| (deadline_of(listener), listener));
        Ok(pending_until_last_deadline(run, "to listen again", began_ms, deadlines))
    })
    .await;
    result?;

    listening.errors =
        application_errors(error_counts(&run.deployment, &run.lasting).await?, &errors_at_recovery);
    record_listening(run, listening).await
}

/// Decides whether a polling loop goes on. `deadlines` has an entry for each workload that is
/// still awaited, counted from `began_ms`. Returns `Poll::Ready` if there is none, or if all
/// have passed.
fn pending_until_last_deadline<'l>(
    run: &SurvivalRun,
    goal: &str,
    began_ms: u64,
    deadlines: impl Iterator<Item = (u64, &'l ListeningWorkload)>,
) -> Poll<()> {
    let Some((deadline_ms, listener)) = deadlines.max_by_key(|(ms, _)| *ms) else {
        return Poll::Ready(());
    };

    let until_ms = began_ms + deadline_ms;
    if run.deployment.now_ms() >= until_ms {
        return Poll::Ready(());
    }
    run.keep_waiting(format!("{} {goal}", listener.key().name), until_ms)
}

/// Adds one sample to each listener.
///
/// Also returns the address of any other client that listens, apart from Sentinels. Such a
/// client may be a worker that the run could not assign to its workload.
async fn sample_listeners(
    run: &SurvivalRun,
    listeners: &mut [ListeningWorkload],
    began_ms: u64,
    phase: SamplingPhase,
) -> Result<Option<String>> {
    let client_list =
        match send_to_every_redis(&run.deployment, &run.lasting, &["CLIENT", "LIST"]).await? {
            Ok(client_list) => client_list,
            Err(NoAnswer::Silent) => {
                // The list of servers may be out of date. Refresh it for the next sample.
                run.poll().await?;
                return Ok(None);
            }
            Err(NoAnswer::Refused(reply)) => {
                let obstacle = format!("Redis refuses CLIENT LIST: {reply}");
                for listener in listeners {
                    listener.obstacle.get_or_insert_with(|| obstacle.clone());
                }
                return Ok(None);
            }
        };
    let at_ms = run.deployment.now_ms() - began_ms;

    // Each listener takes its own pods and connections out of these lists.
    let mut connections: Vec<_> = client_list.lines().filter_map(ClientListEntry::parse).collect();
    let mut pods = run.target().list("Pod", None).await?;
    for listener in listeners {
        let key = listener.key();
        let own_pods: Vec<Value> = pods.extract_if(.., |pod| pod_belongs_to(pod, &key)).collect();
        if unfinished_samples(listener, phase).is_some() {
            let sample = take_sample(listener, phase, at_ms, &own_pods, &connections);
            // `take_sample` also updates the last exit code, which may decide the result. The
            // sample is then not needed any more.
            if let Some(samples) = unfinished_samples(listener, phase) {
                samples.push(sample);
            }
        }
        connections.retain(|connection| !is_from(connection, &own_pods));
    }

    let view = run.view();
    let is_sentinel = |ip: &str| view.sentinels().any(|(member, _)| member.ip == ip);
    let unknown = connections
        .iter()
        .find(|connection| connection.level.listens() && !is_sentinel(connection.ip));
    Ok(unknown.map(|connection| connection.ip.to_owned()))
}

/// Sends the command to every Redis that no unhealed fault affects, and concatenates the
/// replies. The outer error is a failure of the test itself. The inner one says why a Redis did
/// not answer.
pub(super) async fn send_to_every_redis(
    deployment: &LiveDeployment,
    lasting: &LastingFaults,
    command: &[&str],
) -> Result<std::result::Result<String, NoAnswer>> {
    let view = deployment.view();
    let mut text = String::new();

    for (member, _) in view.redis().filter(|(member, _)| !lasting.affects(member)) {
        let endpoint = deployment.endpoint(member)?;
        let request = deployment.client.command_within(&endpoint, command, POLL_TIMEOUTS);
        // `watched` passes reports of this wait to `drop`, so the progress display omits it.
        let reply = wait::watched(drop, request).await?;
        match (reply.text(), reply.answer) {
            (Some(lines), _) => text.push_str(&lines),
            (_, Answer::Refused(error))
                if error.starts_with("NOPERM") || error.starts_with("ERR unknown") =>
            {
                return Ok(Err(NoAnswer::Refused(error)));
            }
            _ => return Ok(Err(NoAnswer::Silent)),
        }
    }
    Ok(if text.is_empty() { Err(NoAnswer::Silent) } else { Ok(text) })
}

/// Returns how often Redis has replied with each error code. Empty before Redis 6.2, and where
/// `INFO` is denied.
async fn error_counts(
    deployment: &LiveDeployment,
    lasting: &LastingFaults,
) -> Result<BTreeMap<String, u64>> {
    let info = send_to_every_redis(deployment, lasting, &["INFO", "errorstats"])
        .await?
        .unwrap_or_default();
    let entries =
        info.lines().filter_map(|line| line.strip_prefix("errorstat_")?.split_once(":count="));

    let mut counts = BTreeMap::<String, u64>::new();
    for (code, count) in entries {
        *counts.entry(code.to_owned()).or_default() += count.parse::<u64>().unwrap_or(0);
    }
    Ok(counts)
}

/// Adds the end of each workload's log, and stores the result in the observation.
async fn record_listening(run: &SurvivalRun, mut listening: ListeningRecord) -> Result {
    let pods = run.target().list("Pod", None).await?;
    for listener in &mut listening.workloads {
        let key = listener.key();
        let own_pods = pods.iter().filter(|pod| pod_belongs_to(pod, &key));
        // `false` sorts first, so a pod that does not run is preferred.
        if let Some(pod) = own_pods.min_by_key(|pod| why_not_running(pod).is_none()) {
            listener.log = redacted_log_tail(&run.plan, run.target(), pod).await;
        }
    }

    run.recorder.edit().listening = Some(listening);
    Ok(())
}

/// Returns the end of the log of the container that is not ready, or else of the first one. It
/// includes the run before a restart.
async fn redacted_log_tail(plan: &SurvivalPlan, target: &dyn Target, pod: &Value) -> Vec<String> {
    let first_name = json::text(pod, "/spec/containers/0/name");
    let status = ContainerStatus::all(pod)
        .find(|status| !status.ready)
        .unwrap_or_else(|| ContainerStatus::for_container(pod, first_name));
    let key = key_of(pod);
    let container =
        ContainerRef { namespace: key.namespace, pod: key.name, container: status.name.to_owned() };

    let mut lines = Vec::new();
    if status.restarts > 0 {
        lines.extend(logs::read_previous(target, &container).await.lines);
    }
    lines.extend(logs::read_current(target, &container).await.lines);

    // An image may have passwords that no manifest has, and log them as in `PASSWORD=…` or in a
    // URL. The whole log is kept in the evidence folder, so the redactor must learn the
    // passwords from all its lines. `Redactor::object` is called for that effect alone.
    let settings: Vec<&str> = lines
        .iter()
        .flat_map(|line| line.split(' '))
        .filter(|word| word.contains('=') || word.contains("://"))
        .collect();
    plan.redactor.object(&Value::from(settings.join("\n")));

    last_distinct_lines(&lines)
        .into_iter()
        .map(|line| plan.redactor.redact_source(line).chars().take(LOG_LINE_CHARS).collect())
        .collect()
}

/// Returns how often Redis has answered the applications with each error code that is not harmless.
///
/// Redis counts the errors of all clients together, and until the recovery the run's own clients
/// got errors too. So the counts from that moment, `at_recovery`, are subtracted.
fn application_errors(
    mut counts: BTreeMap<String, u64>,
    at_recovery: &BTreeMap<String, u64>,
) -> BTreeMap<String, u64> {
    for (code, count) in &mut counts {
        // The run's own clients never get `NOGROUP`, so all of those are the applications'.
        if code != "NOGROUP" {
            *count = count.saturating_sub(at_recovery.get(code).copied().unwrap_or(0));
        }
    }

    counts.retain(|code, count| *count > 0 && !HARMLESS_ERRORS.contains(&code.as_str()));
    counts
}

/// Returns the last [`LOG_LINES`] distinct lines that are not empty, oldest first.
fn last_distinct_lines(lines: &[String]) -> Vec<&String> {
    let mut seen = BTreeSet::new();
    let mut tail: Vec<&String> = lines
        .iter()
        .rev()
        .filter(|line| !line.is_empty() && seen.insert(*line))
        .take(LOG_LINES)
        .collect();
    tail.reverse();
    tail
}
