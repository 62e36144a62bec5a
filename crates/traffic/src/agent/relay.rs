//! Relays the bytes of a connection between the *driver*, which is the main program, and a Redis
//! server. This is part of the agent. The server's bytes go to the driver as records.
//!
//! The agent sends no commands of its own on that connection, so the driver's client must log in by
//! itself.

use super::{
    confinement,
    connection::{ExchangeError, RedisConnection},
    discovery::connect,
    identity::require_own_backend,
    output::{OutputClosed, RecordSink},
    wire::{Bytes, Limits, RecordBody, RedisAddress},
};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split},
    sync::{Mutex, watch},
};

const BUFFER_BYTES: usize = 32 * 1024;

type SharedWriteHalf = Arc<Mutex<dyn AsyncWrite + Send + Unpin>>;

/// The sending halves of the open connections, by the id of the request that opened each.
#[derive(Clone, Default)]
pub(super) struct Relays(Arc<Mutex<HashMap<u64, SharedWriteHalf>>>);

impl Relays {
    /// Connects, and reports the bytes that the server sends until it closes the connection or the
    /// request is stopped.
    pub(super) async fn run(
        &self,
        request_id: u64,
        address: RedisAddress,
        limits: Limits,
        sink: &RecordSink,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<(), OutputClosed> {
        let connection = match connect_without_handshake(address, limits).await {
            Ok(connection) => connection,
            Err(error) => return sink.send(RecordBody::Failed { reason: error.into() }).await,
        };

        let peer = connection.peer;
        let (mut reader, writer) = split(connection.into_stream().into_inner());
        let writer: SharedWriteHalf = Arc::new(Mutex::new(writer));
        self.0.lock().await.insert(request_id, writer);
        sink.send(RecordBody::Relaying { peer }).await?;

        let mut buffer = vec![0; BUFFER_BYTES];
        let failure = loop {
            let read_result = tokio::select! {
                read_result = reader.read(&mut buffer) => read_result,
                // Being stopped counts as the end of the input.
                _ = stopped.changed() => Ok(0),
            };
            match read_result {
                Ok(0) => break None,
                Ok(length) => {
                    sink.send(RecordBody::Received { bytes: Bytes(buffer[..length].to_vec()) })
                        .await?;
                }
                Err(error) => break Some(format!("the connection broke: {error}")),
            }
        };

        self.0.lock().await.remove(&request_id);
        match failure {
            Some(reason) => sink.send(RecordBody::Failed { reason }).await,
            None => Ok(()),
        }
    }

    /// Sends the bytes to the server. If `bytes` is empty, closes the sending direction instead.
    pub(super) async fn send(&self, relay_id: u64, bytes: &[u8]) -> Result<(), String> {
        let writer =
            self.0.lock().await.get(&relay_id).cloned().ok_or("the connection is closed")?;
        let mut writer = writer.lock().await;

        let sending = async {
            writer.write_all(bytes).await?;
            if bytes.is_empty() { writer.shutdown().await } else { writer.flush().await }
        };
        sending.await.map_err(|error| format!("the connection broke: {error}"))
    }
}

/// Opens a connection on which nothing has been sent. The login is only used to find the master.
async fn connect_without_handshake(
    mut address: RedisAddress,
    limits: Limits,
) -> Result<RedisConnection, ExchangeError> {
    // A route means that the master must be found through Sentinels or cluster redirects.
    if address.route.is_some() {
        let master = connect(&address, limits).await?.peer;
        address = address.with_server(&master.ip().to_string(), master.port());
    }

    // Without a password, on database 0 and with INFO disabled, the handshake has no commands.
    let info_disabled = BTreeMap::from([("INFO".to_owned(), String::new())]);
    let bare_address =
        RedisAddress { password: None, db: 0, renamed: info_disabled, ..address.clone() };
    let connection = RedisConnection::open(&bare_address, limits).await?;
    confinement::require_own_address(connection.peer).await.map_err(ExchangeError::NotSent)?;
    require_own_backend(&address, connection.peer, limits).await?;
    Ok(connection)
}
