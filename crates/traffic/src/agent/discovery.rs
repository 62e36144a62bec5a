//! Finds the master through Sentinels or cluster redirects, and connects to it. This is part of the
//! agent.
//!
//! Several servers are asked concurrently, so that one that is gone causes no wait. Nothing here
//! sends a write. A parameter named `login` is an address that supplies the credentials and the TLS
//! settings; its host and port are replaced for each server.

use super::{
    connection::{ExchangeError, RedisConnection, UNRESOLVED, is_unavailable},
    identity::open_identified,
    wire::{Limits, MasterRoute, RedisAddress, Value},
};
use futures::{StreamExt as _, stream::FuturesUnordered};
use redis_conformance_base::wait::pause;
use std::{
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};
use tokio::{
    net::lookup_host,
    time::{Instant, timeout_at},
};

/// The delay before the next server is asked. A healthy server has answered by then, so the others
/// are usually not asked at all. That spares them load while they may be busy with a failover.
const HEAD_START: Duration = Duration::from_millis(10);
/// The same delay with TLS, where each attempt costs a handshake.
const HEAD_START_OVER_TLS: Duration = Duration::from_millis(100);
/// More redirects than this mean that the cluster nodes disagree.
const MAX_REDIRECTS: usize = 4;

/// Connects to the server that the address leads to. If the address names Sentinels, they are asked
/// first, and the server that they report must confirm that it is a master.
pub(super) async fn connect(
    address: &RedisAddress,
    limits: Limits,
) -> Result<RedisConnection, ExchangeError> {
    match &address.route {
        None => open_identified(address, limits).await,
        Some(MasterRoute::Sentinels { master, at: sentinels, login }) => {
            let (host, port) = find_master(master, sentinels, login, limits).await?;
            let master_address = announced_address(address, &host, port);
            let mut connection = open_identified(&master_address, limits).await?;
            ensure_master(&mut connection).await?;
            Ok(connection)
        }
        Some(MasterRoute::Cluster { seeds, key }) => {
            let connect_to_owner = |seed| follow_redirects(seed, key, limits);
            ask_until_one_succeeds(seeds, address, limits, connect_to_owner)
                .await
                .map_err(ExchangeError::NotSent)
        }
    }
}

/// Starts the attempts shortly after each other. Returns the first success, or else all distinct
/// errors as one message.
async fn race<T>(
    mut attempts: Vec<impl Future<Output = Result<T, String>>>,
    login: &RedisAddress,
    limits: Limits,
) -> Result<T, String> {
    // Begin with a random server. A Sentinel that is cut off from the others keeps reporting the
    // old master, so a client that always asked it first would never find the new one.
    let first_index = random_index(attempts.len());
    attempts.rotate_left(first_index);

    let head_start = if login.tls.is_some() { HEAD_START_OVER_TLS } else { HEAD_START };
    let mut running = FuturesUnordered::new();
    let mut delay = Duration::ZERO;
    for attempt in attempts {
        running.push(start_after(delay, attempt));
        delay += head_start;
    }

    let all_head_starts = delay;
    let mut errors = Vec::new();
    let mut deadline = Instant::now() + all_head_starts + limits.total_timeout();
    while let Ok(Some(result)) = timeout_at(deadline, running.next()).await {
        match result {
            Ok(success) => return Ok(success),
            Err(error) if errors.contains(&error) => {}
            // A node has answered that the cluster is down. That error explains most, so it goes
            // first. The remaining nodes get only a short time: the cluster may recover while the
            // client waits for a dead node, and the measured outage would then be too long.
            Err(error) if error.starts_with("CLUSTERDOWN") => {
                let short_wait = limits.connect_timeout() / 10;
                deadline = deadline.min(Instant::now() + all_head_starts + short_wait);
                errors.insert(0, error);
            }
            Err(error) => errors.push(error),
        }
    }
    Err(if errors.is_empty() { "no server answered".into() } else { errors.join("; ") })
}

/// Returns a random index below `length`, or 0 if `length` is 0.
fn random_index(length: usize) -> usize {
    // Each `RandomState` has other random keys, so the hash of any value serves as a random number.
    let random = RandomState::new().hash_one(length);
    usize::try_from(random % (length.max(1) as u64)).unwrap_or_default()
}

async fn start_after<F: Future>(delay: Duration, attempt: F) -> F::Output {
    if !delay.is_zero() {
        pause(delay).await;
    }
    attempt.await
}

/// Calls `ask` for these hosts until one call succeeds. A host name may have several addresses, as
/// that of a headless Service does. So there are two races: one among the hosts, and within each
/// host one among its addresses.
async fn ask_until_one_succeeds<T, F>(
    hosts: &[(String, u16)],
    login: &RedisAddress,
    limits: Limits,
    ask: impl Fn(RedisAddress) -> F,
) -> Result<T, String>
where
    F: Future<Output = Result<T, String>>,
{
    let ask = &ask;
    let mut attempts_by_host = Vec::new();
    for (host, port) in hosts {
        attempts_by_host.push(async move {
            let addresses = resolve(login.with_server(host, *port), limits)
                .await
                .map_err(|error| format!("{host}:{port}: {UNRESOLVED}: {error}"))?;
            let attempts: Vec<F> = addresses.into_iter().map(ask).collect();
            race(attempts, login, limits).await
        });
    }
    race(attempts_by_host, login, limits).await
}

/// Returns one address for each IP address of the host. The server's certificate is still checked
/// against the host's name, not against the IP address.
async fn resolve(mut address: RedisAddress, limits: Limits) -> std::io::Result<Vec<RedisAddress>> {
    if let Some(tls) = &mut address.tls {
        tls.trust.name.get_or_insert_with(|| address.host.clone());
    }

    let deadline = Instant::now() + limits.connect_timeout();
    let peers = timeout_at(deadline, lookup_host((address.host.clone(), address.port))).await??;
    Ok(peers.map(|peer| address.with_server(&peer.ip().to_string(), peer.port())).collect())
}

/// Returns the address of a server that a Sentinel or a cluster node reported, with the credentials
/// of `login`. The server's certificate must be valid for the reported host.
fn announced_address(login: &RedisAddress, host: &str, port: u16) -> RedisAddress {
    let mut address = login.with_server(host, port);
    if let Some(tls) = &mut address.tls {
        // `login` may still have the name of the server that was asked. Without a name, the
        // certificate is checked against `host`.
        tls.trust.name = None;
    }
    address
}

/// Returns the master's host and port, from the first Sentinel that knows them.
async fn find_master(
    master_name: &str,
    sentinels: &[(String, u16)],
    login: &RedisAddress,
    limits: Limits,
) -> Result<(String, u16), ExchangeError> {
    let asking = ask_until_one_succeeds(sentinels, login, limits, |sentinel| async move {
        let master = ask_sentinel(&sentinel, master_name, limits).await;
        master.map_err(|reason| format!("{}:{} {reason}", sentinel.host, sentinel.port))
    });
    asking.await.map_err(|reason| {
        ExchangeError::NotSent(format!("no Sentinel names the master {master_name}: {reason}"))
    })
}

/// Asks one Sentinel for the master's host and port.
async fn ask_sentinel(
    sentinel: &RedisAddress,
    master_name: &str,
    limits: Limits,
) -> Result<(String, u16), String> {
    let mut connection = open_identified(sentinel, limits).await?;
    let reply = connection.command(&["SENTINEL", "get-master-addr-by-name", master_name]).await?;
    parse_host_and_port(&reply).ok_or_else(|| reply.to_json().to_string())
}

fn parse_host_and_port(reply: &Value) -> Option<(String, u16)> {
    let [host, port] = reply.array()? else { return None };
    Some((host.text()?, port.text()?.parse().ok()?))
}

/// Fails unless the server is a master. A Sentinel may report a server that is not yet, or no
/// longer, a master.
async fn ensure_master(connection: &mut RedisConnection) -> Result<(), ExchangeError> {
    let mut reply = connection.command(&["ROLE"]).await;
    if reply.as_ref().is_ok_and(is_unavailable) {
        reply = connection.command(&["INFO", "replication"]).await;
    }

    let reason = match reply {
        Ok(Value::Array(role)) if is_master_role(&role) => return Ok(()),
        Ok(Value::Bytes(info)) if info.text().contains("role:master") => return Ok(()),
        Ok(Value::Bytes(_)) => "it is a replica".to_owned(),
        // Neither command is available. A replica will still answer the write with READONLY.
        Ok(reply) if is_unavailable(&reply) => return Ok(()),
        Ok(reply) => reply.to_json().to_string(),
        Err(error) => String::from(error),
    };
    Err(ExchangeError::NotSent(format!(
        "{} is not the master that the Sentinels call it: {reason}",
        connection.peer
    )))
}

fn is_master_role(role_reply: &[Value]) -> bool {
    role_reply.first().and_then(Value::text).as_deref() == Some("master")
}

/// Connects to the cluster node that owns the key, by following `MOVED` errors from `node`.
async fn follow_redirects(
    mut node: RedisAddress,
    key: &str,
    limits: Limits,
) -> Result<RedisConnection, String> {
    for _ in 0..=MAX_REDIRECTS {
        let mut connection = open_identified(&node, limits).await?;
        let Value::Error(error) = connection.command(&["GET", key]).await? else {
            return Ok(connection);
        };
        // Only the owner of the key's slot gives these errors: `WRONGTYPE` if the key is not a
        // string, and `ASK` while the slot moves to another node.
        if error.starts_with("WRONGTYPE") || error.starts_with("ASK") {
            return Ok(connection);
        }

        let (host, port) = parse_redirect(&error).ok_or(error)?;
        // An empty host, as in `MOVED 3999 :6380`, means the host that answered.
        node = if host.is_empty() {
            node.with_server(&node.host, port)
        } else {
            announced_address(&node, &host, port)
        };
    }

    Err(format!(
        "MOVED more than {MAX_REDIRECTS} times: the nodes disagree on the owner of the slot"
    ))
}

/// Returns the host and port in an error such as `MOVED 3999 10.0.0.1:6379`, or `None` if the error
/// is not a redirect.
fn parse_redirect(message: &str) -> Option<(String, u16)> {
    // The `redis` crate can parse a redirect, so the message is turned back into a RESP error for
    // it.
    let error = redis::parse_redis_value(format!("-{message}\r\n").as_bytes())
        .and_then(redis::Value::extract_error)
        .err()?;
    let (node, _slot) = error.redirect_node()?;
    let (host, port) = node.rsplit_once(':')?;
    Some((host.to_owned(), port.parse().ok()?))
}
