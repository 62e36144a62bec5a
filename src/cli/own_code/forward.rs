//! Connects a Rust test to the run of this program that serves its deployment from inside a Docker
//! container. Each port of the run is forwarded to a port on this machine's loopback.
//!
//! The connections go through the streams of one `docker exec`, which runs a relay (the agent) in
//! the container. So Docker publishes no port, and may be on another machine.

use super::serve::read_input;
use crate::cli::progress::interruption;
use futures::FutureExt as _;
use redis_conformance_base::output::Stream;
use redis_conformance_docker::Conversation;
use redis_conformance_scenario::protocol::{Hidden, RunMessage, ScenarioReply};
use redis_conformance_target::Attached;
use redis_conformance_traffic::{Client, Endpoint};
use std::{
    collections::HashMap,
    io::{self, Write as _},
    net::{Ipv4Addr, SocketAddr},
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    sync::{broadcast, mpsc::UnboundedReceiver},
    task::JoinSet,
};

/// Returns a handler that passes the test's calls to the run and its replies back, until the run
/// ends.
pub(in crate::cli) fn conversation() -> anyhow::Result<Conversation> {
    let calls = read_input()?;
    let converse =
        Box::new(move |run: Attached, agent: Attached| converse(calls, run, agent).boxed_local());
    Ok(Conversation { abandoned: interruption(), converse })
}

/// Serves the test until the run's output ends. `run` and `agent` are the standard streams of the
/// two processes in the container.
async fn converse(
    calls: UnboundedReceiver<String>,
    run: Attached,
    agent: Attached,
) -> anyhow::Result<()> {
    let ports = PortForwards {
        agent: Client::over(agent).await?,
        local_addresses: HashMap::new(),
        listeners: JoinSet::new(),
    };
    tokio::spawn(async move {
        if let Err(error) = pass_calls(calls, run.stdin).await {
            tracing::debug!(%error, "the run has ended, and its output says why");
        }
    });
    pass_replies(run.stdout, ports).await
}

/// Writes each of the test's calls to the run's standard input, and closes that input at the end.
async fn pass_calls(
    mut calls: UnboundedReceiver<String>,
    mut input: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    while let Some(line) = calls.recv().await {
        input.write_all(format!("{line}\n").as_bytes()).await?;
        input.flush().await?;
    }
    input.shutdown().await
}

/// Copies the run's output to the test. Addresses in replies are replaced with forwarded ones.
async fn pass_replies(
    output: impl AsyncRead + Unpin,
    mut ports: PortForwards,
) -> anyhow::Result<()> {
    let mut lines = BufReader::new(output).lines();
    loop {
        let line = tokio::select! {
            line = lines.next_line() => line?,
            Some(error) = ports.listeners.join_next() => {
                anyhow::bail!("a port on loopback takes no connections: {}", error?);
            }
        };
        let Some(line) = line else { return Ok(()) };
        match line.parse() {
            Ok(RunMessage::Reply(Ok(reply))) => {
                RunMessage::Reply(Ok(ports.translate(reply).await?)).send()?;
            }
            _ => writeln!(Stream::Stdout, "{line}")?,
        }
    }
}

/// The ports on this machine that lead to ports in the container.
struct PortForwards {
    agent: Client,
    /// The address on this machine for each port in the container.
    local_addresses: HashMap<u16, SocketAddr>,
    /// One task for each local port. A task ends only with the error of its listener.
    listeners: JoinSet<io::Error>,
}

impl PortForwards {
    /// Replaces the container's address in a reply with the forwarded one.
    async fn translate(&mut self, reply: ScenarioReply) -> anyhow::Result<ScenarioReply> {
        Ok(match reply {
            ScenarioReply::Address(remote) => {
                ScenarioReply::Address(self.forward(remote.port()).await?)
            }
            ScenarioReply::Url(Hidden(url)) => {
                let remote_port = url.parse::<Endpoint>()?.port;
                let local_port = self.forward(remote_port).await?.port();
                // The login is percent-encoded, so it has no slash.
                ScenarioReply::Url(Hidden(
                    url.replace(&format!(":{remote_port}/"), &format!(":{local_port}/")),
                ))
            }
            ScenarioReply::Done(_) | ScenarioReply::Answers(_) => reply,
        })
    }

    /// Returns the local address for a port of the container, and starts listening if it is new.
    async fn forward(&mut self, port: u16) -> io::Result<SocketAddr> {
        if let Some(known) = self.local_addresses.get(&port) {
            return Ok(*known);
        }
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        self.listeners.spawn(accept(listener, self.agent.clone(), port));
        self.local_addresses.insert(port, address);
        Ok(address)
    }
}

/// Relays each connection to `port` in the container. Returns only if the listener fails.
async fn accept(listener: TcpListener, agent: Client, port: u16) -> io::Error {
    loop {
        match listener.accept().await {
            Ok((socket, _)) => drop(tokio::spawn(relay(socket, agent.clone(), port))),
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => return error,
        }
    }
}

async fn relay(socket: TcpStream, agent: Client, port: u16) {
    if let Err(error) = socket.set_nodelay(true) {
        tracing::debug!(%error, "replies may be delayed");
    }
    // The run itself closes the connections to a former master, so this channel stays empty.
    let no_former_masters = broadcast::Sender::new(1);
    let endpoint = Endpoint::new(Ipv4Addr::LOCALHOST.to_string(), port);
    if let Err(error) = agent.relay(socket, &endpoint, no_former_masters.subscribe()).await {
        tracing::debug!(%error, "the test sees a closed connection");
    }
}
