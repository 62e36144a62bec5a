//! Asks running containers what their manifests leave open: on which port Redis listens, which password it takes, which masters Sentinel watches.

use crate::{
    fault::key_of,
    manifest::{
        json::{condition, holds},
        roles::{Monitor, Password, Sentinel},
    },
    steps::{
        Failure, Step, World,
        stage::{
            live::{is_ending, is_of},
            workload::Redis,
        },
    },
    survival::login::listening_port,
    target::{ContainerRef, Target, hopeless},
    traffic::{Answer, Client, Endpoint, Limits, Secret},
    wait::{Look, Until},
};
use serde_json::Value;
use std::{
    cell::Cell,
    sync::Arc,
    time::{Duration, Instant},
};

/// A pod that is ready, or has no node, and has told nothing for so long tells nothing.
const SILENT: Duration = Duration::from_secs(20);
/// As long as one question waits.
const ASKED: Limits = Limits { connect_ms: 1000, answer_ms: 2000 };

impl World {
    /// Fills in what only running containers know, for as long as they may take to start; where the manifests tell everything nobody is asked.
    pub(in crate::steps) async fn ask_what_is_open(&mut self, limit: Duration) -> Step {
        self.log_in_to_sentinels().await?;
        let (redis, known) = (self.stage.redis()?, self.stage.roles()?);
        let silent: Vec<usize> = (0..known.sentinels.len()).filter(|index| known.sentinels[*index].monitors.is_empty()).collect();
        if redis.unknown_address().is_none() && silent.is_empty() {
            return Ok(());
        }
        let (set, client, target) = (self.stage.set()?, self.client().await?, self.stage.target().await?);
        let mut roles = known.as_ref().clone();
        let tls = self.stage.trusted(redis.role.server.entrance().1).await?;
        let service = Endpoint { host: redis.service_address().unwrap_or_default().0, tls, ..Endpoint::default() };
        if redis.unknown_address().is_some()
            && let Some(role) = roles.redis.iter_mut().find(|role| role.server.id == redis.role.server.id)
        {
            let mut passwords = self.stage.passwords_in_pod(&role.server.id)?;
            passwords.extend(role.password.clone());
            for password in passwords.iter().filter_map(|password| password.value.as_deref()) {
                self.stage.evidence().secret(password);
            }
            let since = Cell::new(None::<Instant>);
            let asked = Until::within(limit).on(target.changes()).met::<_, Failure, _>(
                "an answer from Redis, to learn its port and password",
                || async {
                    let pods = redis.pods(target.as_ref()).await?;
                    // Why it does not start is told by whoever waits for it.
                    if pods.iter().any(|pod| hopeless(pod, &redis.container, 1).is_some()) {
                        return Ok(Look::Ready(None));
                    }
                    if let Some(found) = address(&redis, &service, &pods, &passwords, target.as_ref(), &client).await? {
                        return Ok(Look::Ready(Some(found)));
                    }
                    if pods.iter().any(is_settled) {
                        since.set(since.get().or_else(|| Some(Instant::now())));
                    }
                    let tells_nothing = since.get().is_some_and(|since| since.elapsed() > SILENT);
                    Ok(if tells_nothing { Look::Ready(None) } else { Look::NotYet("no container of Redis answers".into()) })
                },
            );
            if let Ok(Some((port, password))) = asked.await.inspect_err(|failure| tracing::debug!(?failure, "the address stays open")) {
                if role.server.tls.as_ref().is_none_or(|tls| tls.port != port) {
                    role.server.listens_on(port, &set);
                }
                role.password = password;
            }
        }
        for index in silent {
            let sentinel = &mut roles.sentinels[index];
            sentinel.monitors = watched(sentinel, self.stage.sentinel_password.as_ref(), target.as_ref(), &client).await?;
        }
        self.stage.keep_roles(Arc::new(roles));
        Ok(())
    }
}

/// Whether a pod is ready, or will not be for want of a node.
fn is_settled(pod: &Value) -> bool {
    holds(pod, "Ready") || condition(pod, "PodScheduled").is_some_and(|scheduled| scheduled["status"] == "False")
}

/// The port and the password of the first Redis that answers.
async fn address(
    redis: &Redis,
    service: &Endpoint,
    pods: &[Value],
    passwords: &[Password],
    target: &dyn Target,
    client: &Client,
) -> Step<Option<(u16, Option<Password>)>> {
    for pod in pods.iter().filter(|pod| !is_ending(pod)) {
        let Some(mut endpoint) = listening(pod, &redis.container_in(pod), false, target).await? else { continue };
        if redis.role.server.tls.as_ref().is_some_and(|tls| tls.port == endpoint.port) {
            match redis.in_pod(service, pod) {
                Some(secure) if redis.role.password.as_ref().is_none_or(|password| password.value.is_none()) => endpoint = secure,
                _ => return Ok(Some((endpoint.port, redis.role.password.clone()))),
            }
        }
        let reason = match client.command_within(&endpoint, &["PING"], ASKED).await?.answer {
            Answer::Value(_) => return Ok(Some((endpoint.port, None))),
            Answer::Refused(reason) if ["NOAUTH", "DENIED", "NOPERM"].iter().any(|word| reason.starts_with(word)) => reason,
            // It starts, or ends.
            Answer::Refused(_) | Answer::Unknown(_) => continue,
        };
        for password in passwords.iter().filter(|_| reason.starts_with("NOAUTH")) {
            let secret = password.value.clone().map(Secret::from);
            if client.command_within(&Endpoint { password: secret, ..endpoint.clone() }, &["PING"], ASKED).await?.is_pong() {
                return Ok(Some((endpoint.port, Some(password.clone()))));
            }
        }
        // Whoever connects says what it wants.
        return Ok(Some((endpoint.port, None)));
    }
    Ok(None)
}

/// The masters that a Sentinel watches; none where it does not answer.
async fn watched(sentinel: &Sentinel, password: Option<&Secret>, target: &dyn Target, client: &Client) -> Step<Vec<Monitor>> {
    let workload = &sentinel.server.id.workload;
    let pods = target.list("Pod", Some(&workload.namespace)).await?;
    for pod in pods.iter().filter(|pod| is_of(pod, workload) && !is_ending(pod)) {
        let key = key_of(pod);
        let container = ContainerRef { namespace: key.namespace, pod: key.name, container: sentinel.server.id.name.clone() };
        let Some(endpoint) = listening(pod, &container, true, target).await? else { continue };
        let endpoint = Endpoint { password: password.cloned(), ..endpoint };
        if let Answer::Value(value) = client.command_within(&endpoint, &["SENTINEL", "MASTERS"], ASKED).await?.answer {
            return Ok(value.to_json().as_array().into_iter().flatten().filter_map(|master| monitor(sentinel, master)).collect());
        }
    }
    Ok(Vec::new())
}

/// One entry of `SENTINEL MASTERS`: names and values in turn.
fn monitor(sentinel: &Sentinel, master: &Value) -> Option<Monitor> {
    let words: Vec<&str> = master.as_array()?.iter().filter_map(Value::as_str).collect();
    let told = |name: &str| words.chunks_exact(2).find(|pair| pair[0] == name).map(|pair| pair[1]);
    Some(Monitor {
        name: told("name")?.to_owned(),
        host: told("ip")?.to_owned(),
        port: told("port")?.parse().ok(),
        quorum: told("quorum")?.parse().ok(),
        down_after: told("down-after-milliseconds")?.parse().ok()?,
        failover_timeout: told("failover-timeout")?.parse().ok()?,
        place: sentinel.server.id.place.clone(),
    })
}

/// Where the server of a container listens, by the title of its process; `None` where none runs.
async fn listening(pod: &Value, container: &ContainerRef, is_sentinel: bool, target: &dyn Target) -> Step<Option<Endpoint>> {
    let Some(host) = pod["status"]["podIP"].as_str() else { return Ok(None) };
    Ok(listening_port(target, container, is_sentinel).await.map(|port| Endpoint::new(host, port)))
}
