//! A connection to Redis that knows whether a failed command was sent.
//!
//! The difference matters when writes are checked later. A command that never left cannot have run,
//! while one that was sent without a reply may have.
//!
//! This is part of the agent.

use super::{
    confinement, resp,
    stream::Transport,
    wire::{Limits, RedisAddress, Value},
};
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};
use tokio::{
    net::{TcpStream, lookup_host},
    time::{Instant, timeout_at},
};

// The agent's protocol carries errors as text, so the driver recognises them by these parts.

/// Part of the error when the pod's resolver finds no address for a host name, or times out.
pub(super) const UNRESOLVED: &str = "its name is not found";
/// Part of the error when a connection is neither accepted nor refused in time.
const CONNECT_TIMED_OUT: &str = "no connection within";
/// The start of every error for a connection to Redis that did not open.
pub(super) const CANNOT_CONNECT: &str = "cannot connect to";

/// Whether the error says that a command or an HTTP request failed before it was sent.
pub fn was_not_sent(reason: &str) -> bool {
    // An HTTP request that timed out while it connected has `: not connected` in its error.
    reason.contains(CANNOT_CONNECT) || reason.contains(&format!(": not {}", super::http::CONNECTED))
}

/// Whether the error says that a host name has no address.
pub fn is_unresolved(reason: &str) -> bool {
    reason.contains(UNRESOLVED)
}

/// Whether the error says that the name lookup failed or that connecting timed out. On a busy
/// machine, both can happen with a healthy server too. Unlike [`was_not_sent`], this is false for a
/// connection that was refused.
pub(crate) fn connect_failed(reason: &str) -> bool {
    reason.contains(UNRESOLVED) || reason.contains(CONNECT_TIMED_OUT)
}

/// Whether the reply says that the command is disabled, forbidden to this user, or unknown to a
/// proxy.
pub(super) fn is_unavailable(reply: &Value) -> bool {
    let Value::Error(message) = reply else { return false };
    ["NOPERM", "unknown command", "unsupported command"].iter().any(|part| message.contains(part))
}

/// The reason why a connection did not open, or why a command got no reply.
///
/// The connection must not be used again, because unsent bytes may still be buffered in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ExchangeError {
    /// No byte of the command was sent, so it cannot have run.
    NotSent(String),
    /// Some bytes were sent, so the command may have run.
    Unknown(String),
}

impl From<ExchangeError> for String {
    fn from(error: ExchangeError) -> Self {
        match error {
            ExchangeError::NotSent(reason) | ExchangeError::Unknown(reason) => reason,
        }
    }
}

/// An open connection that has completed its handshake.
pub(super) struct RedisConnection {
    stream: Transport,
    /// Bytes that have arrived but are not yet parsed.
    received: Vec<u8>,
    reply_timeout: Duration,
    /// Maps a command in upper case to its name on this server. An empty name means that the
    /// command is disabled.
    renamed_commands: BTreeMap<String, String>,
    /// The address that the host name resolved to.
    pub(super) peer: SocketAddr,
    /// The server's `run_id`, which changes with each start. `None` if `INFO` is unavailable.
    pub(super) run_id: Option<String>,
}

impl RedisConnection {
    /// Connects to the host and port of the address, with TLS if the address asks for that, and
    /// sends the handshake. The address's `route`, which says how to find a master through
    /// Sentinels or cluster redirects, is ignored.
    pub(super) async fn open(
        address: &RedisAddress,
        limits: Limits,
    ) -> Result<Self, ExchangeError> {
        // Whatever fails here, no command has been sent yet.
        let (stream, peer) =
            open_stream(address, limits.connect_timeout()).await.map_err(|reason| {
                ExchangeError::NotSent(format!("{CANNOT_CONNECT} {address:?}: {reason}"))
            })?;

        let mut connection = Self {
            stream,
            received: Vec::with_capacity(4096),
            reply_timeout: limits.reply_timeout(),
            renamed_commands: address.renamed.clone(),
            peer,
            run_id: None,
        };
        connection.handshake(address).await?;
        Ok(connection)
    }

    /// Sends `AUTH`, `SELECT` and `INFO server`, as far as they apply, and stores the `run_id`.
    async fn handshake(&mut self, address: &RedisAddress) -> Result<(), ExchangeError> {
        let db = address.db.to_string();
        let mut commands: Vec<Vec<&str>> = Vec::new();
        match (&address.username, &address.password) {
            (Some(user), Some(password)) => commands.push(vec!["AUTH", user, password]),
            (None, Some(password)) => commands.push(vec!["AUTH", password]),
            (_, None) => {}
        }
        // Database 0 is the default. Selecting it anyway would fail for a user who may not run
        // SELECT.
        if address.db != 0 {
            commands.push(vec!["SELECT", &db]);
        }
        let info_is_disabled = self.renamed_commands.get("INFO").is_some_and(String::is_empty);
        if !info_is_disabled {
            commands.push(vec!["INFO", "server"]);
        }

        let replies =
            self.pipeline(&commands).await.map_err(|error| self.handshake_error(error))?;

        for (command, reply) in commands.iter().zip(replies) {
            match (command[0], reply) {
                ("INFO", Value::Bytes(info)) => {
                    self.run_id = info_field(&info.text(), "run_id").map(str::to_owned);
                }
                // A user who may not run INFO can still write.
                ("INFO", reply) if is_unavailable(&reply) => {}
                // Redis refused the handshake, for example with `WRONGPASS`. `NotSent` refers to
                // the caller's command, which has not been sent yet.
                (_, Value::Error(message)) => return Err(ExchangeError::NotSent(message)),
                ("AUTH" | "SELECT", Value::Status(_)) => {}
                (name, other) => {
                    let reason =
                        format!("{name} was answered by {}: this is not Redis", other.to_json());
                    return Err(ExchangeError::Unknown(reason));
                }
            }
        }
        Ok(())
    }

    /// Adds `(handshake)` to the error's text. If the server rejected the TLS session, as it does
    /// when it requires a client certificate, the error also becomes `NotSent`: bytes have left,
    /// but Redis cannot have read a command.
    fn handshake_error(&self, error: ExchangeError) -> ExchangeError {
        match error {
            ExchangeError::Unknown(reason) if !self.stream.was_tls_rejected() => {
                ExchangeError::Unknown(format!("{reason} (handshake)"))
            }
            ExchangeError::NotSent(reason) | ExchangeError::Unknown(reason) => {
                ExchangeError::NotSent(format!("{reason} (handshake)"))
            }
        }
    }

    pub(super) fn into_stream(self) -> Transport {
        self.stream
    }

    /// Whether the server has closed the connection, or sent unexpected data, since the last reply.
    pub(super) fn is_stale(&mut self) -> bool {
        !self.received.is_empty() || !self.stream.is_quiet()
    }

    /// Appends a command to `buffer`, under the name that the command has on this server.
    pub(super) fn encode<A: AsRef<[u8]>>(&self, args: &[A], buffer: &mut Vec<u8>) {
        if let Some((command, rest)) = args.split_first()
            && let Some(new_name) = self.new_name_of(command.as_ref())
        {
            let mut renamed_args: Vec<&[u8]> = vec![new_name.as_bytes()];
            for arg in rest {
                renamed_args.push(arg.as_ref());
            }
            resp::encode(&renamed_args, buffer);
        } else {
            resp::encode(args, buffer);
        }
    }

    /// Returns the name that `rename-command` has given to a command, or `None` to send it under
    /// its usual name. A disabled command is sent under its usual name too, so that Redis' error
    /// says which command is unknown.
    fn new_name_of(&self, command: &[u8]) -> Option<&str> {
        if self.renamed_commands.is_empty() {
            return None;
        }

        let usual_name = String::from_utf8_lossy(command).to_ascii_uppercase();
        let new_name = self.renamed_commands.get(&usual_name)?;
        if new_name.is_empty() { None } else { Some(new_name.as_str()) }
    }

    /// Sends one command and reads its reply.
    pub(super) async fn command<A: AsRef<[u8]>>(
        &mut self,
        args: &[A],
    ) -> Result<Value, ExchangeError> {
        let mut encoded = Vec::with_capacity(128);
        self.encode(args, &mut encoded);
        let reply_count = 1;
        let mut replies = self.exchange(&encoded, reply_count).await?;
        replies.pop().ok_or_else(|| ExchangeError::Unknown("no reply".into()))
    }

    /// Sends all commands at once and reads all replies.
    pub(super) async fn pipeline(
        &mut self,
        commands: &[Vec<&str>],
    ) -> Result<Vec<Value>, ExchangeError> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }

        let mut encoded = Vec::new();
        for command in commands {
            self.encode(command, &mut encoded);
        }
        self.exchange(&encoded, commands.len()).await
    }

    /// Sends encoded commands and reads their replies, which share one reply timeout.
    async fn exchange(
        &mut self,
        encoded: &[u8],
        reply_count: usize,
    ) -> Result<Vec<Value>, ExchangeError> {
        self.send(encoded).await?;

        let mut replies = Vec::with_capacity(reply_count);
        let deadline = self.reply_deadline();
        while replies.len() < reply_count {
            replies.push(self.read_reply(deadline).await?);
        }
        Ok(replies)
    }

    /// Sends encoded commands. The error says whether any byte was sent.
    pub(super) async fn send(&mut self, encoded: &[u8]) -> Result<(), ExchangeError> {
        let sent_before = self.stream.sent_bytes();
        let reason = match timeout_at(self.reply_deadline(), self.stream.send(encoded)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => format!("the connection broke while sending: {error}"),
            Err(_) => format!("not sent within {:?}", self.reply_timeout),
        };

        if self.stream.sent_bytes() == sent_before {
            Err(ExchangeError::NotSent(reason))
        } else {
            Err(ExchangeError::Unknown(reason))
        }
    }

    /// Reads one reply in RESP 2.
    pub(super) async fn read_reply(&mut self, deadline: Instant) -> Result<Value, ExchangeError> {
        self.read_with(resp::parse, deadline).await
    }

    /// Reads one reply with the given parser.
    pub(super) async fn read_with<T>(
        &mut self,
        parse: fn(&[u8]) -> resp::Parsed<T>,
        deadline: Instant,
    ) -> Result<T, ExchangeError> {
        loop {
            match parse(&self.received) {
                Ok(Some((reply, length))) => {
                    self.received.drain(..length);
                    return Ok(reply);
                }
                // The reply is still incomplete.
                Ok(None) => {}
                Err(resp::NotResp(reason)) => return Err(ExchangeError::Unknown(reason)),
            }
            self.receive_more(deadline).await.map_err(ExchangeError::Unknown)?;
        }
    }

    /// Waits for more bytes and appends them to `received`.
    async fn receive_more(&mut self, deadline: Instant) -> Result<(), String> {
        let position = if self.received.is_empty() { "" } else { " in the middle of a reply" };
        match timeout_at(deadline, self.stream.receive(&mut self.received)).await {
            Ok(Ok(0)) => Err(format!("the connection was closed{position}")),
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(format!("the connection broke{position}: {error}")),
            Err(_) => Err(format!("no answer within {:?}{position}", self.reply_timeout)),
        }
    }

    /// Returns the deadline for the reply to a command that is sent now.
    pub(super) fn reply_deadline(&self) -> Instant {
        Instant::now() + self.reply_timeout
    }
}

/// Resolves the host, connects and does any TLS handshake, all within `timeout`. Returns the stream
/// and the server's address.
async fn open_stream(
    address: &RedisAddress,
    timeout: Duration,
) -> Result<(Transport, SocketAddr), String> {
    let deadline = Instant::now() + timeout;

    let socket = match timeout_at(deadline, connect_tcp(&address.host, address.port)).await {
        Ok(connected) => connected?,
        Err(_) => return Err(format!("{CONNECT_TIMED_OUT} {timeout:?}")),
    };
    socket.set_nodelay(true).map_err(|error| error.to_string())?;
    let peer = socket.peer_addr().map_err(|error| error.to_string())?;

    let tls_handshake = Transport::new(socket, address.tls.as_ref(), &address.host);
    match timeout_at(deadline, tls_handshake).await {
        Ok(stream) => Ok((stream?, peer)),
        // A Redis without TLS reads the first bytes of TLS as a command, and waits for the rest.
        Err(_) => Err(format!(
            "no answer to a TLS handshake (the server may not speak TLS) within {timeout:?}"
        )),
    }
}

/// Looks the host up with the pod's resolver and opens a TCP connection.
async fn connect_tcp(host: &str, port: u16) -> Result<TcpStream, String> {
    let candidates: Vec<SocketAddr> = lookup_host((host, port))
        .await
        .map_err(|error| format!("{UNRESOLVED}: {error}"))?
        .collect();
    confinement::report_unknown(host, &candidates).await;
    TcpStream::connect(candidates.as_slice()).await.map_err(|error| error.to_string())
}

/// Returns the value of a field in a reply to `INFO`.
pub(super) fn info_field<'i>(info: &'i str, name: &str) -> Option<&'i str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}
