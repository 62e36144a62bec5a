//! Keeps a connection to the Redis master for the cache client, the example application of the
//! built-in system `aikernel`.
//!
//! The master is found by trying all servers of the connection string at once. If a command fails
//! or times out, the connection is dropped, and a background task connects again.

use super::connection_string::Servers;
use anyhow::{Context as _, anyhow, bail};
use redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionInfo, FromRedisValue, IntoConnectionInfo as _,
    RedisConnectionInfo, aio::MultiplexedConnection,
};
use redis_conformance_plan::example_server::{error_with_causes, ticker};
use serde::Serialize;
use serde_json::json;
use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::timeout};

/// The time between two attempts to connect.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Deleting this key is a harmless write, which tests whether a server is the master. Replicas
/// refuse it, and so do masters that currently accept no writes.
const UNUSED_KEY: &str = "nobody:has:this:key";

/// The error of a command while Redis cannot be used. The reason is logged once, not returned to
/// every caller.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RedisUnavailable;

/// The connection to the current master, shared by all requests.
pub(crate) struct MasterConnection {
    servers: Arc<Servers>,
    state: Mutex<MasterState>,
}

#[derive(Default)]
struct MasterState {
    /// `None` while the client is disconnected.
    live: Option<LiveConnection>,
    attempt_statistics: ConnectionAttempts,
}

#[derive(Clone)]
struct LiveConnection {
    connection: MultiplexedConnection,
    /// When the connection was opened. This also distinguishes it from the next connection.
    opened_at: Instant,
}

/// Statistics about the attempts to connect, as `GET /redis` reports them.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct ConnectionAttempts {
    /// The number of attempts since the client started.
    attempts: u32,
    /// The number of attempts after which the client began to serve requests without Redis, or 0 if
    /// it never did. It still keeps trying to connect.
    gave_up_after: u32,
    /// The duration of the last failed attempt.
    last_failure_ms: Option<u128>,
    /// The error of the last failed attempt.
    reason: Option<String>,
}

impl MasterConnection {
    /// Creates the shared connection in the disconnected state. [`Self::stay_connected`] connects
    /// it.
    pub(crate) fn new(servers: Servers) -> Self {
        Self { servers: Arc::new(servers), state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, MasterState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the current statistics about the attempts to connect.
    pub(crate) fn connection_attempts(&self) -> ConnectionAttempts {
        self.state().attempt_statistics.clone()
    }

    /// Returns the age of the current connection, or `None` while disconnected.
    pub(crate) fn connected_for(&self) -> Option<Duration> {
        self.state().live.as_ref().map(|live| live.opened_at.elapsed())
    }

    /// Sends a command to the master.
    ///
    /// The client only sends valid commands. So any error means that Redis is gone, hangs or is no
    /// longer the master, and the connection is dropped.
    pub(crate) async fn query<T: FromRedisValue>(
        &self,
        command: &Cmd,
    ) -> Result<T, RedisUnavailable> {
        let Some(mut used_connection) = self.state().live.clone() else {
            return Err(RedisUnavailable);
        };
        let error = match command.query_async(&mut used_connection.connection).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };

        // Several commands may fail on the same connection, and it may have been replaced already.
        let mut state = self.state();
        let is_current =
            state.live.as_ref().is_some_and(|live| live.opened_at == used_connection.opened_at);
        if is_current {
            state.live = None;
            eprintln!("{}", json!({ "redis": "lost", "reason": error.to_string() }));
        }
        Err(RedisUnavailable)
    }

    /// Connects, and connects again whenever the connection was dropped.
    ///
    /// Returns only if the first `ConnectRetry` attempts all fail and `AbortOnConnectFail` is set.
    /// Both are settings of the client.
    pub(crate) async fn stay_connected(&self) -> anyhow::Error {
        let mut tick = ticker(RETRY_INTERVAL);
        let mut has_connected = false;
        loop {
            tick.tick().await;
            if self.state().live.is_some() {
                continue;
            }

            let began = Instant::now();
            let result = find_master(&self.servers).await;
            let mut state = self.state();
            state.attempt_statistics.attempts += 1;
            let attempts = state.attempt_statistics.attempts;

            let error = match result {
                Ok(connection) => {
                    has_connected = true;
                    state.live = Some(LiveConnection { connection, opened_at: Instant::now() });
                    println!("{}", json!({ "redis": "found", "attempts": attempts }));
                    continue;
                }
                Err(error) => error,
            };
            state.attempt_statistics.last_failure_ms = Some(began.elapsed().as_millis());
            state.attempt_statistics.reason = Some(error_with_causes(&error));

            let startup_has_failed = !has_connected && attempts == self.servers.connect_retry;
            if startup_has_failed {
                if self.servers.abort_on_connect_fail {
                    return error;
                }
                state.attempt_statistics.gave_up_after = attempts;
                let reason = error_with_causes(&error);
                println!("{}", json!({ "redis": "away", "attempts": attempts, "reason": reason }));
            }
        }
    }
}

/// Tries all servers at once, and returns the first connection to the master.
async fn find_master(servers: &Arc<Servers>) -> anyhow::Result<MultiplexedConnection> {
    let mut attempts = JoinSet::new();
    for (host, port) in servers.at.clone() {
        let servers = Arc::clone(servers);
        attempts.spawn(async move { try_server(&servers, &host, port).await });
    }

    let mut reasons = Vec::new();
    while let Some(attempt) = attempts.join_next().await {
        match attempt? {
            Ok(connection) => return Ok(connection),
            Err(error) => reasons.push(error_with_causes(&error)),
        }
    }
    bail!(reasons.join("; "))
}

/// Tries to reach the master through one server of the connection string.
async fn try_server(
    servers: &Servers,
    host: &str,
    port: u16,
) -> anyhow::Result<MultiplexedConnection> {
    let connect_timeout = Duration::from_millis(servers.connect_timeout);
    // With the option `serviceName`, the servers are Sentinels that know the master by this name.
    let result = match &servers.service_name {
        Some(master_name) => {
            timeout(connect_timeout, connect_via_sentinel(servers, host, port, master_name)).await
        }
        None => timeout(connect_timeout, connect_if_writable(servers, host, port)).await,
    };
    result
        .unwrap_or_else(|_| Err(anyhow!("no connection within {connect_timeout:?}")))
        .with_context(|| format!("{host}:{port}"))
}

/// Asks a Sentinel for the address of the master, and connects to that address.
async fn connect_via_sentinel(
    servers: &Servers,
    host: &str,
    port: u16,
    master_name: &str,
) -> anyhow::Result<MultiplexedConnection> {
    let mut sentinel = connect(servers, host, port, RedisConnectionInfo::default()).await?;
    let address: Option<(String, u16)> = redis::cmd("SENTINEL")
        .arg("get-master-addr-by-name")
        .arg(master_name)
        .query_async(&mut sentinel)
        .await?;

    let (master_host, master_port) =
        address.with_context(|| format!("it knows no master {master_name}"))?;
    connect_if_writable(servers, &master_host, master_port)
        .await
        .with_context(|| format!("it names {master_host}:{master_port}"))
}

/// Connects to a Redis, and fails unless it accepts writes.
async fn connect_if_writable(
    servers: &Servers,
    host: &str,
    port: u16,
) -> anyhow::Result<MultiplexedConnection> {
    let login = match &servers.password {
        Some(password) => RedisConnectionInfo::default().set_password(password),
        None => RedisConnectionInfo::default(),
    };
    let mut connection = connect(servers, host, port, login).await?;
    redis::cmd("UNLINK").arg(UNUSED_KEY).query_async::<()>(&mut connection).await?;
    Ok(connection)
}

async fn connect(
    servers: &Servers,
    host: &str,
    port: u16,
    login: RedisConnectionInfo,
) -> anyhow::Result<MultiplexedConnection> {
    let server: ConnectionInfo = (host, port).into_connection_info()?.set_redis_settings(login);
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(Some(Duration::from_millis(servers.connect_timeout)))
        .set_response_timeout(Some(Duration::from_millis(servers.sync_timeout)));
    Ok(Client::open(server)?.get_multiplexed_async_connection_with_config(&config).await?)
}
