//! Continues a connection of this machine from the client pod, so that it meets the pod's resolver,
//! Services and policies.

use super::{
    Client, Endpoint, TrafficError,
    agent::wire::{Bytes, Limits, Op, What},
    link::Records,
};
use std::net::SocketAddr;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::broadcast,
};

impl Client {
    /// Passes bytes between the socket and the endpoint until one of them closes, or until
    /// `deposed` names the server that it reached.
    ///
    /// # Errors
    /// The endpoint cannot be reached, its connection broke, or the agent is gone.
    pub(crate) async fn relay(
        &self,
        mut socket: TcpStream,
        endpoint: &Endpoint,
        deposed: broadcast::Receiver<SocketAddr>,
    ) -> Result<(), TrafficError> {
        let op = Op::Relay { address: self.seen(endpoint), limits: Limits::THROUGH_SERVICE };
        let mut records = self.link.ask(format!("relaying to {endpoint}"), op).await?;
        let passed = self.pass_on(&mut socket, &mut records, deposed).await;
        drop(socket);
        passed.and(self.stop(records.id).await)
    }

    async fn pass_on(
        &self,
        socket: &mut TcpStream,
        records: &mut Records,
        mut deposed: broadcast::Receiver<SocketAddr>,
    ) -> Result<(), TrafficError> {
        let peer = match records.next().await? {
            What::Relaying { peer } => peer,
            other => return Err(records.unexpected(&other)),
        };
        let (relay, (mut reader, mut writer)) = (records.id, socket.split());
        let up = async {
            let mut buffer = vec![0; 32 * 1024];
            while let Ok(length) = reader.read(&mut buffer).await {
                // The server may have closed after its last reply, which must still arrive.
                if let Err(error) = self.send(relay, buffer[..length].to_vec()).await {
                    tracing::debug!(%error, "the server takes no more");
                } else if length > 0 {
                    continue;
                }
                std::future::pending::<()>().await;
            }
        };
        let down = async {
            loop {
                match records.next().await? {
                    What::Received { bytes } => {
                        if writer.write_all(&bytes.0).await.is_err() {
                            return Ok(());
                        }
                    }
                    What::Done => return Ok(()),
                    other => return Err(records.unexpected(&other)),
                }
            }
        };
        let is_deposed = async { while deposed.recv().await.is_ok_and(|former| former != peer) {} };
        tokio::select! {
            () = up => Ok(()),
            passed = down => passed,
            () = is_deposed => Ok(()),
        }
    }

    /// In a task of its own: a request that is dropped half written would spoil the next one.
    async fn send(&self, relay: u64, bytes: Vec<u8>) -> anyhow::Result<()> {
        let client = self.clone();
        let sent = async move {
            client.link.ask("sending", Op::Send { relay, bytes: Bytes(bytes) }).await?.next().await
        };
        tokio::spawn(sent).await??;
        Ok(())
    }
}
