//! Relays a local TCP connection through the client pod.
//!
//! The agent in that pod opens the connection to Redis. The traffic therefore uses the pod's DNS
//! resolver and goes through the cluster's Services and policies. Bytes travel to the agent as
//! requests, and come back as records.

use super::{
    Client, Endpoint, TrafficError,
    agent::wire::{Bytes, Limits, Op, RecordBody},
    link::Records,
};
use std::net::SocketAddr;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::broadcast,
};

const BUFFER_BYTES: usize = 32 * 1024;

impl Client {
    /// Passes bytes between the socket and the endpoint until one of them closes, or until
    /// `former_masters` reports the server that the relay is connected to.
    ///
    /// # Errors
    /// The endpoint cannot be reached, its connection broke, or the agent is gone.
    pub async fn relay(
        &self,
        mut socket: TcpStream,
        endpoint: &Endpoint,
        former_masters: broadcast::Receiver<SocketAddr>,
    ) -> Result<(), TrafficError> {
        let operation =
            Op::Relay { address: self.agent_address(endpoint), limits: Limits::THROUGH_SERVICE };
        let mut records = self.link.request(format!("relaying to {endpoint}"), operation).await?;

        let relay_result = self.forward_both_ways(&mut socket, &mut records, former_masters).await;

        drop(socket);
        let stop_result = self.stop_request(records.id).await;
        relay_result.and(stop_result)
    }

    /// Waits until the agent has connected, and then forwards bytes in both directions.
    async fn forward_both_ways(
        &self,
        socket: &mut TcpStream,
        records: &mut Records,
        former_masters: broadcast::Receiver<SocketAddr>,
    ) -> Result<(), TrafficError> {
        let server = match records.next().await? {
            RecordBody::Relaying { peer } => peer,
            other => return Err(records.unexpected(&other)),
        };

        let relay_id = records.id;
        let (mut reader, mut writer) = socket.split();
        tokio::select! {
            () = self.forward_to_server(&mut reader, relay_id) => Ok(()),
            result = forward_from_server(records, &mut writer) => result,
            () = wait_until_demoted(server, former_masters) => Ok(()),
        }
    }

    /// Sends the socket's bytes to the server. Returns only if reading from the socket fails.
    async fn forward_to_server(&self, reader: &mut ReadHalf<'_>, relay_id: u64) {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let Ok(length) = reader.read(&mut buffer).await else { return };

            // At the end of the input, the chunk is empty. The agent then closes the sending
            // direction of its own connection too.
            if let Err(error) = self.send_chunk(relay_id, buffer[..length].to_vec()).await {
                tracing::debug!(%error, "the server takes no more");
                break;
            }
            if length == 0 {
                break;
            }
        }

        // The server may have closed after its last reply. That reply must still arrive, so leave
        // it to the other direction to end the relay.
        std::future::pending::<()>().await;
    }

    /// Sends bytes on the relay's connection. This runs in its own task so that it cannot be
    /// cancelled: a half-written request to the agent would corrupt the next one.
    async fn send_chunk(&self, relay_id: u64, bytes: Vec<u8>) -> anyhow::Result<()> {
        let client = self.clone();
        let sending = async move {
            let operation = Op::Send { relay: relay_id, bytes: Bytes(bytes) };
            let mut records = client.link.request("sending", operation).await?;
            records.next().await
        };
        tokio::spawn(sending).await??;
        Ok(())
    }
}

/// Writes the server's bytes to the socket until one of the two is closed.
async fn forward_from_server(
    records: &mut Records,
    writer: &mut WriteHalf<'_>,
) -> Result<(), TrafficError> {
    loop {
        match records.next().await? {
            RecordBody::Received { bytes } => {
                if writer.write_all(&bytes.0).await.is_err() {
                    return Ok(());
                }
            }
            RecordBody::Done => return Ok(()),
            other => return Err(records.unexpected(&other)),
        }
    }
}

/// Returns when `server` is reported as a former master, or when the channel closes or lags.
async fn wait_until_demoted(
    server: SocketAddr,
    mut former_masters: broadcast::Receiver<SocketAddr>,
) {
    while let Ok(former_master) = former_masters.recv().await {
        if former_master == server {
            return;
        }
    }
}
