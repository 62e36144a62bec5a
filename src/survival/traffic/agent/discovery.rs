//! Finds a master through Sentinels or cluster redirects, without waiting for servers that are
//! gone. No write is sent here.

use super::{
    connection::{Connection, Lost, UNRESOLVED, is_unavailable},
    wire::{Address, Limits, Route, Value},
};
use crate::base::wait::pause;
use futures::{StreamExt as _, stream::FuturesUnordered};
use std::{
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};
use tokio::{
    net::lookup_host,
    time::{Instant, timeout_at},
};

/// The next server is asked so much later: a healthy one has answered by then, and the others have
/// their time for a failover.
const HEAD_START: Duration = Duration::from_millis(10);
/// The same over TLS, where each question costs a handshake.
const HEAD_START_OVER_TLS: Duration = Duration::from_millis(100);
/// More redirects mean that the nodes disagree.
const MAX_REDIRECTS: usize = 4;

/// Connects to the server that the address leads to. Where Sentinels are named they are asked
/// first, and the server that they name must call itself master.
pub(super) async fn connect(address: &Address, limits: Limits) -> Result<Connection, Lost> {
    match &address.route {
        None => Connection::to(address, limits).await,
        Some(Route::Sentinels { master: name, at, login }) => {
            let (host, port) = master(name, at, login, limits).await?;
            let mut connection = Connection::to(&announced(address, &host, port), limits).await?;
            is_master(&mut connection).await?;
            Ok(connection)
        }
        Some(Route::Cluster { seeds, key }) => owner(key, seeds, address, limits).await,
    }
}

/// The first success, or all errors. The first attempt is chosen at random, because an isolated
/// server keeps naming an old master.
async fn race<T>(
    mut attempts: Vec<impl Future<Output = Result<T, String>>>,
    login: &Address,
    limits: Limits,
) -> Result<T, String> {
    let (all, head_start) =
        (attempts.len(), if login.tls.is_some() { HEAD_START_OVER_TLS } else { HEAD_START });
    attempts.rotate_left(
        usize::try_from(RandomState::new().hash_one(all) % (all.max(1) as u64)).unwrap_or_default(),
    );
    let (mut running, mut delay) = (FuturesUnordered::new(), Duration::ZERO);
    for attempt in attempts {
        running.push(async move {
            if !delay.is_zero() {
                pause(delay).await;
            }
            attempt.await
        });
        delay += head_start;
    }
    let (mut errors, mut deadline) = (Vec::new(), Instant::now() + delay + limits.exchange());
    while let Ok(Some(result)) = timeout_at(deadline, running.next()).await {
        match result {
            Ok(found) => return Ok(found),
            Err(error) if errors.contains(&error) => {}
            // Redis' own error leads the message. Waiting for dead nodes after it would lengthen
            // the measured outage.
            Err(error) if error.starts_with("CLUSTERDOWN") => {
                deadline = deadline.min(Instant::now() + delay + limits.connect() / 10);
                errors.insert(0, error);
            }
            Err(error) => errors.push(error),
        }
    }
    Err(if errors.is_empty() { "no server answered".into() } else { errors.join("; ") })
}

/// Asks these hosts until one has an answer. A headless Service stands for all its addresses.
async fn ask_any<T, F>(
    hosts: &[(String, u16)],
    login: &Address,
    limits: Limits,
    ask: impl Fn(Address) -> F,
) -> Result<T, String>
where
    F: Future<Output = Result<T, String>>,
{
    let (mut attempts, ask) = (Vec::new(), &ask);
    for (host, port) in hosts {
        attempts.push(async move {
            let addresses = resolved(login.at(host, *port), limits)
                .await
                .map_err(|why| format!("{host}:{port}: {UNRESOLVED}: {why}"))?;
            let attempts: Vec<F> = addresses.into_iter().map(ask).collect();
            race(attempts, login, limits).await
        });
    }
    race(attempts, login, limits).await
}

async fn resolved(mut address: Address, limits: Limits) -> std::io::Result<Vec<Address>> {
    if let Some(tls) = &mut address.tls {
        tls.trust.name.get_or_insert_with(|| address.host.clone());
    }
    let found = timeout_at(
        Instant::now() + limits.connect(),
        lookup_host((address.host.clone(), address.port)),
    )
    .await??;
    Ok(found.map(|peer| address.at(&peer.ip().to_string(), peer.port())).collect())
}

/// The login at a server that another one named. Its certificate must be for that name.
fn announced(login: &Address, host: &str, port: u16) -> Address {
    let mut address = login.at(host, port);
    if let Some(tls) = &mut address.tls {
        tls.trust.name = None;
    }
    address
}

/// Host and port of the master, from the first Sentinel that knows one.
async fn master(
    name: &str,
    at: &[(String, u16)],
    login: &Address,
    limits: Limits,
) -> Result<(String, u16), Lost> {
    let named = ask_any(at, login, limits, |sentinel| async move {
        named_by(&sentinel, name, limits)
            .await
            .map_err(|why| format!("{}:{} {why}", sentinel.host, sentinel.port))
    });
    named.await.map_err(|why| Lost::NotSent(format!("no Sentinel names the master {name}: {why}")))
}

async fn named_by(sentinel: &Address, name: &str, limits: Limits) -> Result<(String, u16), String> {
    let answer = Connection::to(sentinel, limits)
        .await?
        .command(&["SENTINEL", "get-master-addr-by-name", name])
        .await?;
    let named = match answer.array() {
        Some([host, port]) => host.text().zip(port.text().and_then(|port| port.parse().ok())),
        _ => None,
    };
    named.ok_or_else(|| answer.to_json().to_string())
}

/// A Sentinel may name a server that is not yet, or no longer, a master.
async fn is_master(connection: &mut Connection) -> Result<(), Lost> {
    let mut reply = connection.command(&["ROLE"]).await;
    if reply.as_ref().is_ok_and(is_unavailable) {
        reply = connection.command(&["INFO", "replication"]).await;
    }
    let seen = match reply {
        Ok(Value::Array(role))
            if role.first().and_then(Value::text).as_deref() == Some("master") =>
        {
            return Ok(());
        }
        Ok(Value::Bytes(info)) if info.text().contains("role:master") => return Ok(()),
        Ok(Value::Bytes(_)) => "it is a replica".to_owned(),
        // A replica will answer the write with READONLY.
        Ok(reply) if is_unavailable(&reply) => return Ok(()),
        other => other.map_or_else(String::from, |role| role.to_json().to_string()),
    };
    Err(Lost::NotSent(format!(
        "{} is not the master that the Sentinels call it: {seen}",
        connection.peer
    )))
}

/// A connection to the cluster node that owns the key.
async fn owner(
    key: &str,
    seeds: &[(String, u16)],
    login: &Address,
    limits: Limits,
) -> Result<Connection, Lost> {
    ask_any(seeds, login, limits, |seed| follow_redirects(seed, key, limits))
        .await
        .map_err(Lost::NotSent)
}

async fn follow_redirects(
    mut node: Address,
    key: &str,
    limits: Limits,
) -> Result<Connection, String> {
    for _ in 0..=MAX_REDIRECTS {
        let mut connection = Connection::to(&node, limits).await?;
        let error = match connection.command(&["GET", key]).await? {
            Value::Error(error) if !error.starts_with("WRONGTYPE") && !error.starts_with("ASK") => {
                error
            }
            _ => return Ok(connection),
        };
        let (host, port) = redirect(&error).ok_or(error)?;
        // An empty host means the host that answered.
        node =
            if host.is_empty() { node.at(&node.host, port) } else { announced(&node, &host, port) };
    }
    Err(format!(
        "MOVED more than {MAX_REDIRECTS} times: the nodes disagree on the owner of the slot"
    ))
}

/// Host and port in `MOVED 3999 10.0.0.1:6379`.
fn redirect(error: &str) -> Option<(String, u16)> {
    let error = redis::parse_redis_value(format!("-{error}\r\n").as_bytes())
        .and_then(redis::Value::extract_error)
        .err()?;
    let (host, port) = error.redirect_node()?.0.rsplit_once(':')?;
    Some((host.to_owned(), port.parse().ok()?))
}
