//! Samples `CLIENT LIST` before and after a fault, and assigns each connection to a workload by the
//! address of its pod.

use super::{Run, logs};
use crate::{
    base::{wait, wait::Poll},
    manifest::{Workload, json},
    survival::{
        Event, Result,
        check::listening::STEADY_MS,
        deployment::LIMITS,
        listening::{BLOCKING_POPS, Connection, Level, Listener, Listening, Pods, Sample},
        traffic::Answer,
    },
    targets::{ContainerRef, is_of, status::ContainerStatus},
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const EVERY: Duration = Duration::from_millis(250);
/// How long a worker may take to listen, from its start or from the recovery of Redis.
const LISTEN_MS: u64 = 30_000;
/// The same for one that is visibly still starting.
const SLOW_START_MS: u64 = 50_000;
/// The kubelet's longest back-off.
const BACK_OFF_MS: u64 = 300_000;
const LOG_LINES: usize = 5;
/// Errors that healthy clients get.
const HARMLESS: [&str; 6] = ["ASK", "BUSYGROUP", "ERR", "LOADING", "MOVED", "NOSCRIPT"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    BeforeFault,
    AfterFault,
}

/// Why a Redis gave no text.
pub(super) enum NoAnswer {
    Refused(String),
    Silent,
}

impl Listener {
    pub(crate) fn of(workload: &Workload<'_>, obstacle: Option<String>) -> Self {
        let (object, or) = (workload.object, |value: &Value, default| {
            value.as_u64().unwrap_or(default).min(BACK_OFF_MS)
        });
        let grace = object
            .at(&workload.pod_spec())
            .map_or(30, |pod| or(&pod["terminationGracePeriodSeconds"], 30));
        let probe_ms = |name: &str, more: u64| {
            let probes = workload.containers().filter_map(|container| container.json.get(name));
            let seconds = probes.map(|probe| {
                or(&probe["initialDelaySeconds"], 0)
                    + or(&probe["periodSeconds"], 10) * or(&probe["failureThreshold"], 3)
            });
            seconds.max().map_or(0, |seconds| (seconds + more) * 1000).min(BACK_OFF_MS)
        };
        Self {
            workload: [object.kind(), object.namespace(), object.name()].map(str::to_owned),
            restart: object.restart(),
            startup_ms: probe_ms("startupProbe", 0),
            liveness_ms: probe_ms("livenessProbe", grace),
            obstacle,
            ..Self::default()
        }
    }

    /// When the wait for its start ends.
    fn start_deadline(&self) -> u64 {
        let is_starting = |end: &Sample| {
            end.level.listens()
                || matches!(end.pods, Pods::Down | Pods::Running) && end.restarts == 0
        };
        let unready =
            self.before.iter().rfind(|sample| sample.pods == Pods::Running && sample.restarts == 0);
        let started_ms = unready.map_or(0, |sample| sample.at_ms.min(self.startup_ms));
        started_ms
            + if self.before.last().is_some_and(is_starting) { SLOW_START_MS } else { LISTEN_MS }
    }

    /// By when it must listen again. Its first two starts after the recovery each get the whole
    /// time.
    fn deadline(&self, wait_ms: u64) -> u64 {
        let starts = self
            .after
            .windows(2)
            .filter(|pair| pair[1].restarts > pair[0].restarts)
            .map(|pair| pair[1].at_ms);
        let (starts, end) =
            (Vec::from_iter(starts.take(2)), self.after.last().copied().unwrap_or_default());
        if starts.len() < 2 && end.pods == Pods::BackingOff {
            return wait_ms + self.liveness_ms + BACK_OFF_MS;
        }
        starts.last().unwrap_or(&self.liveness_ms) + wait_ms
    }

    /// The samples of a phase; `None` if it needs no more.
    fn series(&mut self, phase: Phase) -> Option<&mut Vec<Sample>> {
        match phase {
            Phase::BeforeFault => Some(&mut self.before),
            Phase::AfterFault => self.final_result().is_none().then_some(&mut self.after),
        }
    }

    fn sample(
        &mut self,
        phase: Phase,
        at_ms: u64,
        pods: &[Value],
        connections: &[Connection<'_>],
    ) -> Sample {
        let own = || {
            connections
                .iter()
                .filter(|connection| pods.iter().any(|pod| has_ip(pod, connection.ip)))
        };
        if phase == Phase::BeforeFault {
            self.databases.extend(own().filter(|one| one.asks_for_jobs()).map(|one| one.database));
        }
        let is_usual = |one: &&Connection<'_>| {
            self.databases.is_empty() || self.databases.contains(&one.database)
        };
        let (asking, astray): (Vec<&Connection<'_>>, Vec<_>) =
            own().filter(|one| one.asks_for_jobs()).partition(is_usual);
        self.wrong_database = astray.first().map(|one| one.database).or(self.wrong_database);

        let statuses = || pods.iter().flat_map(ContainerStatus::lasting);
        self.last_exit =
            statuses().find_map(|status| status.exit().or(status.last_exit)).map(|exit| exit.code);
        self.trouble = pods.iter().find_map(trouble).or(self.trouble.take());
        self.commands = own()
            .map(|connection| connection.command.to_uppercase())
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect();
        let state = |pod: &Value| match pod["status"]["phase"].as_str() {
            Some("Running") if !ContainerStatus::lasting(pod).all(|status| status.is_running()) => {
                Pods::BackingOff
            }
            Some("Running") if own().any(|connection| has_ip(pod, connection.ip)) => {
                Pods::Connected
            }
            Some("Running") if json::holds(pod, "Ready") => Pods::Ready,
            Some("Running") => Pods::Running,
            _ => Pods::Down,
        };
        Sample {
            at_ms,
            level: Level {
                blocked: asking.iter().map(|one| one.level.blocked).sum(),
                subscriptions: own().map(|one| one.level.subscriptions).sum(),
            },
            connections: own().count(),
            popped_s: asking.iter().filter_map(|connection| connection.popped_s).min(),
            restarts: statuses().map(|status| status.restarts).sum(),
            pods: pods.iter().map(state).min().unwrap_or_default(),
        }
    }
}

fn has_ip(pod: &Value, ip: &str) -> bool {
    pod["status"]["podIP"] == ip
        || json::list(pod, "/status/podIPs").iter().any(|entry| entry["ip"] == ip)
}

/// Why the pod does not run.
fn trouble(pod: &Value) -> Option<String> {
    if let Some(refused) =
        json::condition(pod, "PodScheduled").filter(|scheduled| scheduled["status"] == "False")
    {
        return Some(json::text(refused, "/message").to_owned());
    }
    let status = ContainerStatus::all(pod).find(|status| !status.ready)?;
    Some(match status.exit().or(status.last_exit) {
        Some(exit) => {
            format!("container {} exits with code {} {}", status.name, exit.code, exit.message)
                .trim_end()
                .to_owned()
        }
        None => format!("container {} is {}", status.name, status.state),
    })
}

impl Run {
    /// Before the first fault, waits until each workload listens steadily or has had its time.
    pub(crate) async fn await_listeners(&self, workloads: Vec<Listener>) -> Result {
        let (mut listening, began) =
            (Listening { workloads, ..Listening::default() }, self.deployment.now_ms());
        let waited: Result = wait::poll(EVERY, async || {
            listening.other_address =
                self.sample(&mut listening.workloads, began, Phase::BeforeFault).await?;
            let open = listening
                .workloads
                .iter()
                .filter(|one| one.obstacle.is_none() && !one.has_settled());
            Ok(self.pending("to listen", began, open.map(|one| (one.start_deadline(), one))))
        })
        .await;
        waited?;
        let calls = self.ask_all(&["INFO", "commandstats"]).await?.unwrap_or_default();
        listening.served_pops =
            BLOCKING_POPS.iter().any(|command| calls.contains(&format!("cmdstat_{command}:")));
        self.keep_listening(listening).await
    }

    /// After Redis has recovered, waits until each workload listens again. Without a `limit`, its
    /// probes and restarts extend the time.
    pub(crate) async fn await_listeners_again(&self, limit: Option<Duration>) -> Result {
        let (mut listening, began) = (
            self.observation.borrow().listening.clone().unwrap_or_default(),
            self.deployment.now_ms(),
        );
        listening.workloads.iter_mut().for_each(|one| one.after.clear());
        // Only a timeout or a keepalive ends a connection to a lost node.
        let wait_ms = if self.observation.borrow().event == Some(Event::NodeLost) {
            2 * LISTEN_MS
        } else {
            LISTEN_MS
        };
        let limit_ms = limit.and_then(|limit| u64::try_from(limit.as_millis()).ok());
        let earlier = self.error_counts().await?;
        let waited: Result = wait::poll(EVERY, async || {
            self.sample(&mut listening.workloads, began, Phase::AfterFault).await?;
            let open = listening
                .workloads
                .iter()
                .filter(|one| listening.untestable(one).is_none() && one.final_result().is_none());
            let deadlines = open
                .map(|one| (limit_ms.unwrap_or_else(|| one.deadline(wait_ms)) + STEADY_MS, one));
            Ok(self.pending("to listen again", began, deadlines))
        })
        .await;
        waited?;
        listening.errors = self.error_counts().await?;
        // Until the recovery, the run's own clients got errors too, but never this one.
        for (code, count) in listening.errors.iter_mut().filter(|(code, _)| *code != "NOGROUP") {
            *count = count.saturating_sub(earlier.get(code).copied().unwrap_or(0));
        }
        listening.errors.retain(|code, count| *count > 0 && !HARMLESS.contains(&code.as_str()));
        self.keep_listening(listening).await
    }

    /// Ready when the last of these deadlines has passed.
    fn pending<'l>(
        &self,
        what: &str,
        began: u64,
        deadlines: impl Iterator<Item = (u64, &'l Listener)>,
    ) -> Poll<()> {
        match deadlines
            .max_by_key(|(ms, _)| *ms)
            .filter(|(ms, _)| self.deployment.now_ms() < began + ms)
        {
            Some((ms, listener)) => {
                self.awaiting(format!("{} {what}", listener.key().name), began + ms)
            }
            None => Poll::Ready(()),
        }
    }

    /// Adds one sample to a series of each workload. Returns an address that listens and is neither
    /// theirs nor that of a server.
    async fn sample(
        &self,
        all: &mut [Listener],
        began: u64,
        phase: Phase,
    ) -> Result<Option<String>> {
        let list = match self.ask_all(&["CLIENT", "LIST"]).await? {
            Ok(list) => list,
            Err(NoAnswer::Silent) => return self.poll().await.map(|_| None),
            Err(NoAnswer::Refused(why)) => {
                all.iter_mut().for_each(|one| {
                    one.obstacle =
                        one.obstacle.take().or(Some(format!("Redis refuses CLIENT LIST: {why}")));
                });
                return Ok(None);
            }
        };
        let (at_ms, mut connections) = (
            self.deployment.now_ms() - began,
            Vec::from_iter(list.lines().filter_map(Connection::parse)),
        );
        let mut pods = self.target().list("Pod", None).await?;
        for listener in all {
            let key = listener.key();
            let own: Vec<Value> = pods.extract_if(.., |pod| is_of(pod, &key)).collect();
            if listener.series(phase).is_some() {
                let sample = listener.sample(phase, at_ms, &own, &connections);
                listener.series(phase).into_iter().for_each(|series| series.push(sample));
            }
            connections.retain(|connection| !own.iter().any(|pod| has_ip(pod, connection.ip)));
        }
        let view = self.view();
        connections.retain(|connection| {
            connection.level.listens()
                && view.sentinels().all(|(member, _)| member.ip != connection.ip)
        });
        Ok(connections.first().map(|connection| connection.ip.to_owned()))
    }

    /// The replies of every Redis that no fault holds, one after the other.
    pub(super) async fn ask_all(
        &self,
        command: &[&str],
    ) -> Result<std::result::Result<String, NoAnswer>> {
        let (view, mut text) = (self.view(), String::new());
        for (member, _) in view.redis().filter(|(member, _)| !self.is_held(member)) {
            let endpoint = self.deployment.endpoint(member)?;
            let reply = wait::watched(
                drop,
                self.deployment.client.command_within(&endpoint, command, LIMITS),
            )
            .await?;
            match (reply.text(), reply.answer) {
                (Some(lines), _) => text.push_str(&lines),
                (_, Answer::Refused(why))
                    if why.starts_with("NOPERM") || why.starts_with("ERR unknown") =>
                {
                    return Ok(Err(NoAnswer::Refused(why)));
                }
                _ => return Ok(Err(NoAnswer::Silent)),
            }
        }
        Ok(if text.is_empty() { Err(NoAnswer::Silent) } else { Ok(text) })
    }

    /// Empty before Redis 6.2, and where `INFO` is denied.
    async fn error_counts(&self) -> Result<BTreeMap<String, u64>> {
        let (info, mut counts) =
            (self.ask_all(&["INFO", "errorstats"]).await?.unwrap_or_default(), BTreeMap::new());
        for (code, count) in
            info.lines().filter_map(|line| line.strip_prefix("errorstat_")?.split_once(":count="))
        {
            *counts.entry(code.to_owned()).or_default() += count.parse::<u64>().unwrap_or(0);
        }
        Ok(counts)
    }

    /// Adds the logs, and makes it a part of the observation.
    async fn keep_listening(&self, mut listening: Listening) -> Result {
        let pods = self.target().list("Pod", None).await?;
        for listener in &mut listening.workloads {
            if let Some(pod) = pods
                .iter()
                .filter(|pod| is_of(pod, &listener.key()))
                .min_by_key(|pod| trouble(pod).is_none())
            {
                listener.log = self.last_lines(pod).await;
            }
        }
        self.observation.borrow_mut().listening = Some(listening);
        Ok(())
    }

    /// The end of the log of the container that is not ready, or else of the main one. It includes
    /// the run before a restart.
    async fn last_lines(&self, pod: &Value) -> Vec<String> {
        let main = || ContainerStatus::of(pod, json::text(pod, "/spec/containers/0/name"));
        let (status, key) = (
            ContainerStatus::all(pod).find(|status| !status.ready).unwrap_or_else(main),
            crate::survival::fault::key_of(pod),
        );
        let container = ContainerRef {
            namespace: key.namespace,
            pod: key.name,
            container: status.name.to_owned(),
        };
        let mut lines = Vec::new();
        for previous in
            [true, false].into_iter().filter(|previous| !previous || status.restarts > 0)
        {
            lines.extend(logs::read(self.target(), &container, previous).await.lines);
        }
        // An image may have passwords that no manifest has. The whole log goes to the evidence.
        let settings = lines
            .iter()
            .flat_map(|line| line.split(' '))
            .filter(|word| word.contains('=') || word.contains("://"));
        self.plan.redactor.object(&Value::from(Vec::from_iter(settings).join("\n")));
        let mut seen = BTreeSet::new();
        let last = Vec::from_iter(
            lines
                .iter()
                .rev()
                .filter(|line| !line.is_empty() && seen.insert(*line))
                .take(LOG_LINES),
        );
        last.iter()
            .rev()
            .map(|line| self.plan.redactor.source(line).chars().take(200).collect())
            .collect()
    }
}
