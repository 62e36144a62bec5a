//! Simulates a slow client, which sends commands and never reads their replies.
//!
//! The replies stay in the server's output buffer, and so in its memory, until the request is
//! stopped. A second connection watches the size of that buffer. This is part of the agent, and
//! reports its records to a `RecordSink`.

use super::{
    connection::{ExchangeError, RedisConnection},
    discovery::connect,
    output::{OutputClosed, RecordSink},
    wire::{Limits, RecordBody, RedisAddress, Value},
};
use tokio::sync::watch;

/// The size of one reply. It is small compared to the amounts that are requested.
const REPLY_BYTES: usize = 1 << 20;
/// The most that is sent beyond the requested amount. The kernels on both sides buffer some
/// megabytes before the server has to buffer anything.
const MAX_EXTRA_BYTES: u64 = 64 << 20;

/// Makes the server buffer `wanted_bytes` of replies, and keeps them there until it is stopped.
pub(super) async fn run(
    address: &RedisAddress,
    wanted_bytes: u64,
    limits: Limits,
    sink: &RecordSink,
    mut stopped: watch::Receiver<bool>,
) -> Result<(), OutputClosed> {
    let (mut slow_client, mut watcher) = match connect_twice(address, limits).await {
        Ok(connections) => connections,
        Err(error) => return sink.send(RecordBody::Failed { reason: error.into() }).await,
    };

    let mut held_bytes = 0;
    let fill_result =
        fill_output_buffer(&mut slow_client, &mut watcher, wanted_bytes, &mut held_bytes).await;
    let disconnect_reason = match fill_result {
        Ok(()) => None,
        Err(HoldError::Refused(reason)) => return sink.send(RecordBody::Failed { reason }).await,
        Err(HoldError::Disconnected(reason)) => Some(reason),
    };
    sink.send(RecordBody::Held { bytes: held_bytes, broke: disconnect_reason }).await?;

    // This fails only if the sender is dropped, which happens when the whole agent exits.
    let _ = stopped.wait_for(|stopped| *stopped).await;
    Ok(())
}

enum HoldError {
    /// Redis did not give the expected reply to a `CLIENT` command.
    Refused(String),
    /// A connection broke, or Redis closed it.
    Disconnected(String),
}

impl From<ExchangeError> for HoldError {
    fn from(error: ExchangeError) -> Self {
        Self::Disconnected(error.into())
    }
}

async fn connect_twice(
    address: &RedisAddress,
    limits: Limits,
) -> Result<(RedisConnection, RedisConnection), ExchangeError> {
    Ok((connect(address, limits).await?, connect(address, limits).await?))
}

/// Sends commands until the server buffers `wanted_bytes` for `slow_client`. `held_bytes` has the
/// last size that was measured, also after an error.
async fn fill_output_buffer(
    slow_client: &mut RedisConnection,
    watcher: &mut RedisConnection,
    wanted_bytes: u64,
    held_bytes: &mut u64,
) -> Result<(), HoldError> {
    let client_id = match slow_client.command(&["CLIENT", "ID"]).await? {
        Value::Int(id) => id.to_string(),
        other => {
            let reason = format!("CLIENT ID was answered by {}", other.to_json());
            return Err(HoldError::Refused(reason));
        }
    };

    // `ECHO` needs no key, which could be evicted, and no script, whose garbage would also count as
    // memory of the server.
    let mut echo = Vec::new();
    slow_client.encode(&["ECHO", &"x".repeat(REPLY_BYTES)], &mut echo);

    let mut sent_bytes = 0;
    while *held_bytes < wanted_bytes && sent_bytes < wanted_bytes + MAX_EXTRA_BYTES {
        slow_client.send(&echo).await?;
        sent_bytes += REPLY_BYTES as u64;
        *held_bytes = output_buffer_size(watcher, &client_id).await?;
    }
    Ok(())
}

/// Returns the client's `omem` from `CLIENT LIST`.
async fn output_buffer_size(
    watcher: &mut RedisConnection,
    client_id: &str,
) -> Result<u64, HoldError> {
    let client_info = match watcher.command(&["CLIENT", "LIST", "ID", client_id]).await? {
        Value::Bytes(list) => list.text(),
        other => {
            let reason = format!("CLIENT LIST was answered by {}", other.to_json());
            return Err(HoldError::Refused(reason));
        }
    };

    let omem = client_info
        .split_whitespace()
        .find_map(|field| field.strip_prefix("omem="))
        .and_then(|omem| omem.parse().ok());
    omem.ok_or_else(|| HoldError::Disconnected("Redis has closed the connection".into()))
}
