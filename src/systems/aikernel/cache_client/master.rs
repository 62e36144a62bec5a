//! The connection to the master: found by asking, given up when it breaks or hangs, and recreated
//! in the background.

use super::connection_string::Servers;
use crate::plan::example_server::{causes, every};
use anyhow::{Context as _, anyhow, bail};
use redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionInfo, FromRedisValue, IntoConnectionInfo as _,
    RedisConnectionInfo, aio::MultiplexedConnection,
};
use serde::Serialize;
use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::timeout};

/// How soon after one attempt to connect the next one begins.
const AGAIN: Duration = Duration::from_millis(100);
/// A deletion that nobody is hurt by: replicas refuse it, and masters that may take no writes.
const PROBE: [&str; 2] = ["UNLINK", "nobody:has:this:key"];

/// Redis cannot be used now; why is reported once, by the task that reconnects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Away;

/// The master, as long as there is one.
pub(crate) struct Master {
    servers: Arc<Servers>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    link: Option<Link>,
    snapshot: Attempts,
}

#[derive(Clone)]
struct Link {
    connection: MultiplexedConnection,
    since: Instant,
}

/// The figures of the attempts to connect.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Attempts {
    /// Attempts to connect since the start.
    attempts: u32,
    /// After how many of them it went on without Redis; 0 where it never had to.
    gave_up_after: u32,
    /// How long the last one took that failed.
    last_failure_ms: Option<u128>,
    /// Why it did.
    reason: Option<String>,
}

impl Master {
    /// Nothing is connected yet.
    pub(crate) fn new(servers: Servers) -> Self {
        Self { servers: Arc::new(servers), state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The figures of the attempts to connect.
    pub(crate) fn snapshot(&self) -> Attempts {
        self.state().snapshot.clone()
    }

    /// For how long it has been the same connection; `None` without one.
    pub(crate) fn connected_for(&self) -> Option<Duration> {
        self.state().link.as_ref().map(|link| link.since.elapsed())
    }

    /// One command. The commands are right, so that whatever goes wrong is a Redis that is gone,
    /// hangs, or is master no more.
    pub(crate) async fn ask<T: FromRedisValue>(&self, command: &Cmd) -> Result<T, Away> {
        let Some(mut link) = self.state().link.clone() else { return Err(Away) };
        match command.query_async(&mut link.connection).await {
            Ok(answer) => Ok(answer),
            Err(error) => {
                let mut state = self.state();
                // Many may have waited for the same answer, and there may be another connection by
                // now.
                if state.link.as_ref().is_some_and(|now| now.since == link.since) {
                    state.link = None;
                    eprintln!(
                        "{}",
                        serde_json::json!({ "redis": "lost", "reason": error.to_string() })
                    );
                }
                Err(Away)
            }
        }
    }

    /// Connects, and does so again whenever the connection was given up. Ends only where the
    /// settings want a client to end that begins without Redis.
    pub(crate) async fn stay_connected(&self) -> anyhow::Error {
        let mut tick = every(AGAIN);
        let mut has_been_there = false;
        loop {
            tick.tick().await;
            if self.state().link.is_some() {
                continue;
            }
            let began = Instant::now();
            let found = find(&self.servers).await;
            let mut state = self.state();
            state.snapshot.attempts += 1;
            match found {
                Ok(connection) => {
                    has_been_there = true;
                    state.link = Some(Link { connection, since: Instant::now() });
                    println!(
                        "{}",
                        serde_json::json!({ "redis": "found", "attempts": state.snapshot.attempts })
                    );
                }
                Err(error) => {
                    state.snapshot.last_failure_ms = Some(began.elapsed().as_millis());
                    state.snapshot.reason = Some(causes(&error));
                    if !has_been_there && state.snapshot.attempts == self.servers.connect_retry {
                        if self.servers.abort_on_connect_fail {
                            return error;
                        }
                        state.snapshot.gave_up_after = state.snapshot.attempts;
                        println!(
                            "{}",
                            serde_json::json!({ "redis": "away", "attempts": state.snapshot.attempts, "reason": causes(&error) })
                        );
                    }
                }
            }
        }
    }
}

/// Asks all servers at once for the master, and takes the first that leads to it.
async fn find(servers: &Arc<Servers>) -> anyhow::Result<MultiplexedConnection> {
    let mut asked = JoinSet::new();
    for (host, port) in servers.at.clone() {
        let servers = Arc::clone(servers);
        asked.spawn(async move {
            let limit = Duration::from_millis(servers.connect_timeout);
            let found = match &servers.service_name {
                Some(name) => timeout(limit, by_sentinel(&servers, &host, port, name)).await,
                None => timeout(limit, master(&servers, &host, port)).await,
            };
            found
                .unwrap_or_else(|_| Err(anyhow!("no connection within {limit:?}")))
                .with_context(|| format!("{host}:{port}"))
        });
    }
    let mut reasons = Vec::new();
    while let Some(found) = asked.join_next().await {
        match found? {
            Ok(connection) => return Ok(connection),
            Err(error) => reasons.push(causes(&error)),
        }
    }
    bail!(reasons.join("; "))
}

/// The master that a Sentinel names.
async fn by_sentinel(
    servers: &Servers,
    host: &str,
    port: u16,
    name: &str,
) -> anyhow::Result<MultiplexedConnection> {
    let mut sentinel = connect(servers, host, port, RedisConnectionInfo::default()).await?;
    let named: Option<(String, u16)> = redis::cmd("SENTINEL")
        .arg("get-master-addr-by-name")
        .arg(name)
        .query_async(&mut sentinel)
        .await?;
    let (host, port) = named.with_context(|| format!("it knows no master {name}"))?;
    master(servers, &host, port).await.with_context(|| format!("it names {host}:{port}"))
}

/// A connection to that server if it takes writes.
async fn master(servers: &Servers, host: &str, port: u16) -> anyhow::Result<MultiplexedConnection> {
    let login = match &servers.password {
        Some(password) => RedisConnectionInfo::default().set_password(password),
        None => RedisConnectionInfo::default(),
    };
    let mut connection = connect(servers, host, port, login).await?;
    redis::cmd(PROBE[0]).arg(PROBE[1]).query_async::<()>(&mut connection).await?;
    Ok(connection)
}

async fn connect(
    servers: &Servers,
    host: &str,
    port: u16,
    login: RedisConnectionInfo,
) -> anyhow::Result<MultiplexedConnection> {
    let server: ConnectionInfo = (host, port).into_connection_info()?.set_redis_settings(login);
    let limit = |milliseconds| Some(Duration::from_millis(milliseconds));
    let config =
        AsyncConnectionConfig::new().set_connection_timeout(limit(servers.connect_timeout));
    let config = config.set_response_timeout(limit(servers.sync_timeout));
    Ok(Client::open(server)?.get_multiplexed_async_connection_with_config(&config).await?)
}
