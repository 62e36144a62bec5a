//! Who is master, as Sentinels say: the way of Redis' guide for clients, only that nobody is waited for long before the next one is asked.

use super::{
    connection::{Connection, Lost},
    wire::{Address, Limits, Sentinels, Value},
};
use crate::wait::pause;
use futures::{StreamExt as _, stream::FuturesUnordered};
use std::{
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

/// The next one is asked so much later: a Sentinel that is well has answered by then, and the others have their time for a failover.
const HEAD_START: Duration = Duration::from_millis(10);
/// The same over TLS, where each question costs a handshake.
const HEAD_START_OVER_TLS: Duration = Duration::from_millis(100);

/// Host and port of the master, by the first Sentinel that knows one: those that are gone hold nobody up. Any of them may be the first that
/// is asked, since one that is cut off from the others goes on naming an old master.
pub(super) async fn master(sentinels: &Sentinels, limits: Limits) -> Result<(String, u16), Lost> {
    let (all, head_start) = (sentinels.at.len(), if sentinels.tls.is_some() { HEAD_START_OVER_TLS } else { HEAD_START });
    let first = usize::try_from(RandomState::new().hash_one(all) % (all.max(1) as u64)).unwrap_or_default();
    let in_turn = sentinels.at.iter().cycle().skip(first).take(all).zip(0..);
    let mut asked: FuturesUnordered<_> = in_turn
        .map(|(at, turn)| async move {
            if turn > 0 {
                pause(head_start * turn).await;
            }
            named_by(sentinels, at, limits).await
        })
        .collect();
    let mut silent = Vec::new();
    while let Some(answer) = asked.next().await {
        match answer {
            Ok(master) => return Ok(master),
            Err(why) => silent.push(why),
        }
    }
    // Nothing was sent to any Redis.
    Err(Lost::NotSent(format!("no Sentinel names the master {}: {}", sentinels.master, silent.join("; "))))
}

async fn named_by(sentinels: &Sentinels, (host, port): &(String, u16), limits: Limits) -> Result<(String, u16), String> {
    let (password, tls) = (sentinels.password.clone(), sentinels.tls.clone());
    let address = Address { host: host.clone(), port: *port, db: 0, username: None, password, tls, sentinels: None };
    let told = |answer: &dyn std::fmt::Display| format!("{host}:{port} {answer}");
    // Boxed, since a connection may ask Sentinels, and this is one.
    let mut connection = Box::pin(Connection::open(&address, limits)).await.map_err(|lost| told(&String::from(lost)))?;
    let answer =
        connection.command(&["SENTINEL", "get-master-addr-by-name", &sentinels.master]).await.map_err(|lost| told(&String::from(lost)))?;
    let named = match answer.array() {
        Some([host, port]) => host.text().zip(port.text().and_then(|port| port.parse().ok())),
        _ => None,
    };
    named.ok_or_else(|| told(&answer.to_json()))
}

/// A Sentinel may name a master that is none yet, or none any more.
pub(super) async fn is_master(connection: &mut Connection) -> Result<(), Lost> {
    match connection.command(&["ROLE"]).await {
        Ok(Value::Array(role)) if role.first().and_then(Value::text).as_deref() == Some("master") => Ok(()),
        other => Err(Lost::NotSent(format!(
            "{} is not the master that the Sentinels call it: {}",
            connection.peer,
            other.map_or_else(String::from, |role| role.to_json().to_string())
        ))),
    }
}
