//! One connection to a Redis, with exact knowledge of what was sent on it and what came back.

use super::{
    resp,
    stream::Stream,
    wire::{Address, Limits, Value},
};
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};
use tokio::{
    net::{TcpStream, lookup_host},
    time::{Instant, timeout_at},
};

/// Said where the pod's resolver finds no address for a name, or has no time for it.
pub(super) const UNRESOLVED: &str = "its name is not found";
/// Said where a connection is neither taken nor refused in time.
const UNANSWERED: &str = "no connection within";

/// Begins the reason why a connection to Redis did not open.
const NOT_SENT: &str = "cannot connect to";

/// Whether a command or an HTTP request failed before it left. The agent's protocol carries reasons
/// as text.
pub(crate) fn was_not_sent(reason: &str) -> bool {
    reason.contains(NOT_SENT) || reason.contains(&format!(": not {}", super::http::CONNECTED))
}

/// Whether a host name has no address.
pub(crate) fn is_unresolved(reason: &str) -> bool {
    reason.contains(UNRESOLVED)
}

/// Whether no server was met at all: a busy machine does that to a healthy one, too.
pub(in crate::survival::traffic) fn connect_failed(reason: &str) -> bool {
    [UNRESOLVED, UNANSWERED].iter().any(|said| reason.contains(said))
}

/// Whether the reply says that the command is disabled, forbidden to this user, or unknown to a
/// proxy.
pub(super) fn is_unavailable(reply: &Value) -> bool {
    matches!(reply, Value::Error(text) if ["NOPERM", "unknown command", "unsupported command"].iter().any(|words| text.contains(words)))
}

/// Why there is no connection, or why an exchange gave no reply. The connection must not be used
/// again: what did not leave may still wait in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Lost {
    /// Not one byte of the command left: it cannot have been carried out.
    NotSent(String),
    /// Something was sent: it may have been carried out.
    Unknown(String),
}

impl From<Lost> for String {
    fn from(lost: Lost) -> Self {
        match lost {
            Lost::NotSent(why) | Lost::Unknown(why) => why,
        }
    }
}

/// An open connection that has shaken hands.
pub(super) struct Connection {
    stream: Stream,
    received: Vec<u8>,
    answer: Duration,
    renamed: BTreeMap<String, String>,
    /// The address that the name stood for.
    pub(super) peer: SocketAddr,
    /// The server's own id, new with each start; `None` where the user may not ask.
    pub(super) run_id: Option<String>,
}

impl Connection {
    /// Looks the address's own host up by the pod's resolver, connects, with TLS where the address
    /// asks for it, and shakes hands: AUTH, SELECT, INFO server.
    pub(super) async fn to(address: &Address, limits: Limits) -> Result<Self, Lost> {
        // Until TLS stands no command can have been carried out, whatever keeps it from standing.
        let refused =
            |why: &dyn std::fmt::Display| Lost::NotSent(format!("{NOT_SENT} {address:?}: {why}"));
        let deadline = Instant::now() + limits.connect();
        let connected = async {
            let found = lookup_host((address.host.as_str(), address.port)).await;
            let found: Vec<SocketAddr> =
                found.map_err(|error| refused(&format_args!("{UNRESOLVED}: {error}")))?.collect();
            TcpStream::connect(found.as_slice()).await.map_err(|error| refused(&error))
        };
        let late = |what: &str| refused(&format_args!("{what} {:?}", limits.connect()));
        let socket = timeout_at(deadline, connected).await.map_err(|_| late(UNANSWERED))??;
        let prepared = socket.set_nodelay(true).and_then(|()| socket.peer_addr());
        let peer = prepared.map_err(|error| refused(&error))?;
        let stream =
            match timeout_at(deadline, Stream::over(socket, address.tls.as_ref(), &address.host))
                .await
            {
                Ok(stream) => stream.map_err(|why| refused(&why))?,
                // Redis takes the first words of TLS for a command whose end it waits for.
                Err(_) => {
                    return Err(late(
                        "no answer to a TLS handshake (the server may not speak TLS) within",
                    ));
                }
            };
        let mut connection = Self {
            stream,
            received: Vec::with_capacity(4096),
            answer: limits.answer(),
            renamed: address.renamed.clone(),
            peer,
            run_id: None,
        };
        connection.shake_hands(address).await?;
        Ok(connection)
    }

    async fn shake_hands(&mut self, address: &Address) -> Result<(), Lost> {
        let mut commands: Vec<Vec<&str>> = Vec::new();
        let db = address.db.to_string();
        match (&address.username, &address.password) {
            (Some(user), Some(password)) => commands.push(vec!["AUTH", user, password]),
            (None, Some(password)) => commands.push(vec!["AUTH", password]),
            (_, None) => {}
        }
        // A user without the right to SELECT may still use database 0.
        if address.db != 0 {
            commands.push(vec!["SELECT", &db]);
        }
        if !self.renamed.get("INFO").is_some_and(String::is_empty) {
            commands.push(vec!["INFO", "server"]);
        }
        let replies = self.all(&commands).await.map_err(|lost| match lost {
            Lost::Unknown(why) if !self.stream.is_refused() => {
                Lost::Unknown(format!("{why} (handshake)"))
            }
            Lost::NotSent(why) | Lost::Unknown(why) => Lost::NotSent(format!("{why} (handshake)")),
        })?;
        for (command, reply) in commands.iter().zip(replies) {
            match (command[0], reply) {
                ("INFO", Value::Bytes(info)) => self.run_id = run_id(&info.text()),
                // A user without the right to ask may still write.
                ("INFO", reply) if is_unavailable(&reply) => {}
                (_, Value::Error(text)) => return Err(Lost::NotSent(text)),
                ("AUTH" | "SELECT", Value::Status(_)) => {}
                (name, other) => {
                    return Err(Lost::Unknown(format!(
                        "{name} was answered by {}: this is not Redis",
                        other.to_json()
                    )));
                }
            }
        }
        Ok(())
    }

    pub(super) fn into_stream(self) -> Stream {
        self.stream
    }

    /// Whether the other side has closed the connection, or spoken unasked, since the last
    /// exchange.
    pub(super) fn is_stale(&mut self) -> bool {
        !self.received.is_empty() || !self.stream.is_quiet()
    }

    /// Encodes a command under the name that it has on this server. A disabled command keeps its
    /// name, so that Redis' error names it.
    pub(super) fn encode<A: AsRef<[u8]>>(&self, args: &[A], into: &mut Vec<u8>) {
        let command = args.first().filter(|_| !self.renamed.is_empty());
        match command.and_then(|command| {
            self.renamed.get(&String::from_utf8_lossy(command.as_ref()).to_ascii_uppercase())
        }) {
            Some(name) if !name.is_empty() => {
                let args: Vec<&[u8]> = std::iter::once(name.as_bytes())
                    .chain(args[1..].iter().map(AsRef::as_ref))
                    .collect();
                resp::encode(&args, into);
            }
            _ => resp::encode(args, into),
        }
    }

    /// One command, one reply.
    pub(super) async fn command<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Value, Lost> {
        let mut packed = Vec::with_capacity(128);
        self.encode(args, &mut packed);
        let mut replies = self.exchange(&packed, 1).await?;
        replies.pop().ok_or_else(|| Lost::Unknown("no reply".into()))
    }

    /// Sends all commands at once and reads all replies.
    pub(super) async fn all(&mut self, commands: &[Vec<&str>]) -> Result<Vec<Value>, Lost> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        let mut packed = Vec::new();
        for command in commands {
            self.encode(command, &mut packed);
        }
        self.exchange(&packed, commands.len()).await
    }

    /// Sends packed commands and reads as many replies as asked for, within the limit of one
    /// answer.
    async fn exchange(&mut self, packed: &[u8], replies: usize) -> Result<Vec<Value>, Lost> {
        self.send(packed).await?;
        let mut values = Vec::with_capacity(replies);
        let deadline = Instant::now() + self.answer;
        while values.len() < replies {
            values.push(self.reply(deadline).await?);
        }
        Ok(values)
    }

    /// Sends bytes; an error before the first byte went means that nothing was sent.
    pub(super) async fn send(&mut self, packed: &[u8]) -> Result<(), Lost> {
        let before = self.stream.left();
        let failed = match timeout_at(Instant::now() + self.answer, self.stream.send(packed)).await
        {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => format!("the connection broke while sending: {error}"),
            Err(_) => format!("not sent within {:?}", self.answer),
        };
        Err(if self.stream.left() == before {
            Lost::NotSent(failed)
        } else {
            Lost::Unknown(failed)
        })
    }

    /// Reads one reply.
    pub(super) async fn reply(&mut self, deadline: Instant) -> Result<Value, Lost> {
        self.read(resp::parse, deadline).await
    }

    /// Reads one reply with this parser.
    pub(super) async fn read<T>(
        &mut self,
        parse: fn(&[u8]) -> resp::Parsed<T>,
        deadline: Instant,
    ) -> Result<T, Lost> {
        loop {
            match parse(&self.received) {
                Ok(Some((value, taken))) => {
                    self.received.drain(..taken);
                    return Ok(value);
                }
                Ok(None) => {}
                Err(garbage) => return Err(Lost::Unknown(garbage.0)),
            }
            let partly = if self.received.is_empty() { "" } else { " in the middle of a reply" };
            match timeout_at(deadline, self.stream.receive(&mut self.received)).await {
                Ok(Ok(0)) => {
                    return Err(Lost::Unknown(format!("the connection was closed{partly}")));
                }
                Ok(Ok(_)) => {}
                Ok(Err(error)) => {
                    return Err(Lost::Unknown(format!("the connection broke{partly}: {error}")));
                }
                Err(_) => {
                    return Err(Lost::Unknown(format!(
                        "no answer within {:?}{partly}",
                        self.answer
                    )));
                }
            }
        }
    }

    /// The deadline of an answer that is asked for now.
    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + self.answer
    }
}

fn run_id(info: &str) -> Option<String> {
    info.lines().find_map(|line| line.strip_prefix("run_id:")).map(|id| id.trim().to_owned())
}
