//! Keeps the agent from writing to a server that is no pod of the run. This is part of the agent.
//!
//! A server behind a proxy, or at an unknown address, must have the `run_id` of a Redis of the run.

use super::{
    confinement::{Confinement, current, objection},
    connection::{CANNOT_CONNECT, ExchangeError, RedisConnection, info_field},
    wire::{Limits, RedisAddress, TlsVerification, Value},
};
use futures::{StreamExt as _, future::ready, stream::FuturesUnordered};
use redis_conformance_target::{ForeignServer, OwnAddresses};
use std::{collections::BTreeSet, net::SocketAddr};
use tokio::sync::Mutex;

/// The proxies that have led to a Redis of the run. If a later check of one fails, a fault is the
/// likely cause, so it is not reported.
static TRUSTED_BEFORE: Mutex<BTreeSet<SocketAddr>> = Mutex::const_new(BTreeSet::new());

/// Like [`RedisConnection::open`], but fails unless the server belongs to the run.
pub(super) async fn open_identified(
    address: &RedisAddress,
    limits: Limits,
) -> Result<RedisConnection, ExchangeError> {
    let mut connection = RedisConnection::open(address, limits).await?;
    require_own_server(&mut connection, address, limits).await?;
    Ok(connection)
}

/// Fails unless the server at the other end of the connection is a Redis of the run.
async fn require_own_server(
    connection: &mut RedisConnection,
    address: &RedisAddress,
    limits: Limits,
) -> Result<(), ExchangeError> {
    let peer = connection.peer;
    let is_identified = |confinement: &Confinement| confinement.own.identified.contains(&peer.ip());
    let Some(confinement) = current().filter(|confinement| !is_identified(confinement)) else {
        return Ok(());
    };

    // A proxy without a backend must fail as any server that is away.
    let not_sent = |error| ExchangeError::NotSent(String::from(error));
    if let Value::Error(message) = connection.command(&["PING"]).await.map_err(not_sent)?
        && !message.starts_with("NOPERM")
    {
        return Err(ExchangeError::NotSent(message));
    }

    if let Ok(Value::Bytes(info)) = connection.command(&["INFO", "server"]).await
        && is_own_redis(&info.text(), &confinement.own, address, limits).await
    {
        TRUSTED_BEFORE.lock().await.insert(peer);
        return Ok(());
    }
    if objection(is_identified).await.is_none() {
        return Ok(());
    }

    Err(refuse(&confinement, address, peer).await)
}

/// Fails if `peer` is a proxy for Redis that does not lead to a Redis of the run. This is for a
/// connection on which the agent must send nothing, so it asks on another one.
pub(super) async fn require_own_backend(
    address: &RedisAddress,
    peer: SocketAddr,
    limits: Limits,
) -> Result<(), ExchangeError> {
    if let Some(confinement) = current()
        && confinement.own.proxies.contains(&peer.ip())
        && open_identified(address, limits).await.is_err()
    {
        return Err(refuse(&confinement, address, peer).await);
    }
    Ok(())
}

async fn refuse(
    confinement: &Confinement,
    address: &RedisAddress,
    peer: SocketAddr,
) -> ExchangeError {
    let was_trusted = TRUSTED_BEFORE.lock().await.contains(&peer);
    if !was_trusted {
        let server = ForeignServer { host: address.host.clone(), address: peer, was_asked: true };
        confinement.report(server).await;
    }
    ExchangeError::NotSent(format!(
        "{CANNOT_CONNECT} {address:?}: the server behind {peer} is no known pod of the run"
    ))
}

/// Whether a server of the run has the `run_id` of this reply to `INFO server`. If it is the same
/// server, it also has the same port and accepts the same login.
async fn is_own_redis(
    info: &str,
    own: &OwnAddresses,
    login: &RedisAddress,
    limits: Limits,
) -> bool {
    let Some(run_id) = info_field(info, "run_id") else { return false };
    let Some(port) = info_field(info, "tcp_port").and_then(|port| port.parse().ok()) else {
        return false;
    };

    let mut login = login.clone();
    // The route through a proxy disables `INFO`, which the server itself has just answered.
    login.renamed.retain(|_, name| !name.is_empty());
    if let Some(tls) = &mut login.tls {
        tls.verify = TlsVerification::Nothing;
    }

    let run_id_at = |server: RedisAddress| async move {
        RedisConnection::open(&server, limits).await.ok()?.run_id
    };
    let servers = own.identified.iter().map(|ip| login.with_server(&ip.to_string(), port));
    let answers: FuturesUnordered<_> = servers.map(run_id_at).collect();
    answers.any(|answer| ready(answer.as_deref() == Some(run_id))).await
}
