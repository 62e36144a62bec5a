//! Passes the bytes of a connection on in both directions. It sends none of its own, so the other
//! end must log in by itself.

use super::{
    connection::{Connection, Lost},
    discovery::connect,
    output::{OutputClosed, Sink},
    wire::{Address, Bytes, Limits, What},
};
use std::{collections::HashMap, sync::Arc};
use tokio::{
    io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split},
    sync::{Mutex, watch},
};

type Writer = Arc<Mutex<dyn AsyncWrite + Send + Unpin>>;

/// The open connections, by the id of the request that opened each.
#[derive(Clone, Default)]
pub(super) struct Relays(Arc<Mutex<HashMap<u64, Writer>>>);

impl Relays {
    /// Connects, and reports what the server sends until it closes the connection or the request is
    /// stopped.
    pub(super) async fn run(
        &self,
        id: u64,
        address: Address,
        limits: Limits,
        sink: &Sink,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<(), OutputClosed> {
        let connection = match open(address, limits).await {
            Ok(connection) => connection,
            Err(lost) => return sink.say(What::Failed { reason: lost.into() }).await,
        };
        let peer = connection.peer;
        let (mut reader, writer) = split(connection.into_stream().into_inner());
        let writer: Writer = Arc::new(Mutex::new(writer));
        self.0.lock().await.insert(id, writer);
        sink.say(What::Relaying { peer }).await?;
        let mut buffer = vec![0; 32 * 1024];
        let failure = loop {
            let read = tokio::select! {
                read = reader.read(&mut buffer) => read,
                _ = stopped.changed() => Ok(0),
            };
            match read {
                Ok(0) => break None,
                Ok(length) => {
                    sink.say(What::Received { bytes: Bytes(buffer[..length].to_vec()) }).await?;
                }
                Err(error) => break Some(format!("the connection broke: {error}")),
            }
        };
        self.0.lock().await.remove(&id);
        match failure {
            Some(reason) => sink.say(What::Failed { reason }).await,
            None => Ok(()),
        }
    }

    /// Sends the bytes. Without any, it closes this direction.
    pub(super) async fn send(&self, id: u64, bytes: &[u8]) -> Result<(), String> {
        let writer = self.0.lock().await.get(&id).cloned().ok_or("the connection is closed")?;
        let mut writer = writer.lock().await;
        let sent = async {
            writer.write_all(bytes).await?;
            if bytes.is_empty() { writer.shutdown().await } else { writer.flush().await }
        };
        sent.await.map_err(|error| format!("the connection broke: {error}"))
    }
}

/// A connection on which nothing was sent. The login serves only to find the master.
async fn open(mut address: Address, limits: Limits) -> Result<Connection, Lost> {
    if address.route.is_some() {
        let master = connect(&address, limits).await?.peer;
        address = address.at(&master.ip().to_string(), master.port());
    }
    Connection::to(
        &Address {
            password: None,
            db: 0,
            renamed: [("INFO".into(), String::new())].into(),
            ..address
        },
        limits,
    )
    .await
}
