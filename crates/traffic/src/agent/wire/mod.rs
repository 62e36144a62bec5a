//! The messages between the driver and the agent: one JSON object per line, in both directions.
//!
//! This module only defines the messages.
//!
//! The driver sends *requests*, and the agent answers each with *records*. Each request has an id.
//! Every record that answers the request carries that id, and the last record is `done`. If the
//! output ends without `done`, it was cut off.
//!
//! The comments name requests and records as the JSON does: `read-back` is [`Op::ReadBack`], and
//! `done` is [`RecordBody::Done`].

mod question;
mod reply;
mod write;

pub use question::{CommandOutcome, CommandRequest, ReplyTree, SessionMode};
use redis_conformance_target::{ForeignServer, OwnAddresses};
pub use reply::{Answer, Bytes, Content, Value};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, net::SocketAddr, time::Duration};
pub use write::{EntryId, Fate, NotEntryId, WriteKind};

/// The protocol version. The agent and the driver must have the same one.
pub(crate) const PROTOCOL_VERSION: u32 = 9;

/// One line that the driver sends to the agent.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AgentRequest {
    pub(crate) id: u64,
    #[serde(flatten)]
    pub(crate) op: Op,
}

/// An operation that the agent can run. Each variant lists the records that answer it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
pub(crate) enum Op {
    /// Pipelines commands on a new connection. Answered by one `reply` per command, then `done`.
    Commands { address: RedisAddress, commands: Vec<Vec<Bytes>>, limits: Limits },
    /// Sends a command that a user wrote in a step of a Gherkin feature file, on one or more
    /// connections. Answered by one `outcome` per connection, then `done`.
    Ask { address: RedisAddress, question: CommandRequest },
    /// Sends one command for each number in a range. Answered by `tally`, then `done`.
    Pipeline(Pipeline),
    /// Writes or counts batches of keys. Answered by `tally`, then `done`.
    Fill(Fill),
    /// Writes until it is stopped or reaches its count. Answered by `connected` and `written`
    /// records as they happen, then `done`.
    Write(WritePlan),
    /// Stops the `write`, `hold`, `observe` or `relay` request with the id `of`. Answered by
    /// `done`. The stopped request sends its own `done` after its last record.
    Stop { of: u64 },
    /// Reads the current values of keys. Answered by one `found` per key, then `done`.
    ReadBack { address: RedisAddress, databases: Vec<KeySelection>, limits: Limits },
    /// Sends commands without reading their replies, which fills the server's output buffer.
    /// Answered by `held`, then by `done` when it is stopped.
    Hold { address: RedisAddress, bytes: u64, limits: Limits },
    /// Polls several servers until it is stopped. Answered by one `observed` per period in which a
    /// server's state did not change, one `published` per Sentinel event, then `done`.
    Observe { servers: Vec<ObserveTarget>, every_ms: u64, limits: Limits },
    /// Sends one HTTP/1.1 request. Answered by `http`, then `done`.
    Http(HttpCall),
    /// Opens a *relay*: a connection that carries the driver's own bytes. Answered by `relaying`,
    /// one `received` per chunk from the server, then `done` when it is closed or stopped.
    Relay { address: RedisAddress, limits: Limits },
    /// Sends bytes on the connection that the request `relay` opened. Empty `bytes` close the
    /// sending direction. Answered by `done`.
    Send { relay: u64, bytes: Bytes },
    /// Limits all later connections to the servers of the run. Answered by `done`.
    Confine(OwnAddresses),
}

/// One line that the agent sends to the driver.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AgentRecord {
    /// The id of the request that this record answers.
    pub(crate) id: u64,
    /// The kind of the record, with its data.
    #[serde(flatten)]
    pub(crate) what: RecordBody,
}

/// The payload of a record.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "record", rename_all = "kebab-case")]
pub(crate) enum RecordBody {
    /// The agent has started. Its monotonic clock was zero at `wall_unix_ns`.
    Hello { protocol: u32, wall_unix_ns: u64 },
    /// The result of one command of a `commands` request.
    Reply(Reply),
    /// The result of an `ask` request on one connection.
    Outcome { outcome: CommandOutcome },
    /// The result of a `pipeline` or `fill` request.
    Tally(Tally),
    /// A writer has opened a new connection and completed the handshake. `connection` is the id by
    /// which `written` records refer to it, and `peer` is the server's address.
    Connected { connection: u64, peer: String, run_id: Option<String>, at_ns: u64 },
    /// A write was acknowledged or refused, or its result is unknown.
    Written(Written),
    /// One key of a `read-back` request.
    Found(Found),
    /// The server buffers `bytes` of unread replies. If the connection broke before it reached the
    /// requested amount, `broke` has the reason.
    Held { bytes: u64, broke: Option<String> },
    /// A server was in one state for a period.
    Observed(Observed),
    /// An event that a Sentinel published, such as `master mymaster 10.0.0.1 6379` on the channel
    /// `+sdown`. `server` is the Sentinel's index in the request.
    Published { server: usize, channel: String, message: String, at_ns: u64 },
    /// An HTTP response.
    Http { status: u16, headers: Vec<(String, String)>, body: Bytes },
    /// The connection of a relay is open.
    Relaying { peer: SocketAddr },
    /// The server sent these bytes on the connection of a relay.
    Received { bytes: Bytes },
    /// The agent was sent to a server that may not belong to the run. This answers no request.
    Foreign(ForeignServer),
    /// The request failed. `done` follows.
    Failed { reason: String },
    /// The last record for this id.
    Done,
}

/// A server's reply to one command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The reply, or the reason why there is none.
    pub answer: Answer,
    /// The server's `run_id`, which changes with each start. `None` without a connection.
    pub run_id: Option<String>,
}

/// The address of a Redis server and the login for it.
///
/// The credentials are in clear text, so this is only sent to the agent's standard input. It is
/// never written to the files that a test leaves as evidence.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RedisAddress {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) db: u32,
    pub(crate) username: Option<String>,
    pub(crate) password: Option<String>,
    /// `None` means plain TCP.
    pub(crate) tls: Option<TlsSettings>,
    /// Maps a command in upper case to its name on this server. An empty name means that the
    /// command is disabled.
    pub(crate) renamed: BTreeMap<String, String>,
    /// How to find the server for each new connection. If set, `host` and `port` are not used.
    pub(crate) route: Option<MasterRoute>,
}

impl RedisAddress {
    /// Returns the same login for a direct connection to this host and port.
    pub(crate) fn with_server(&self, host: &str, port: u16) -> Self {
        Self { host: host.to_owned(), port, route: None, ..self.clone() }
    }
}

impl fmt::Debug for RedisAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.route {
            Some(MasterRoute::Sentinels { master, .. }) => write!(f, "master {master}/{}", self.db),
            Some(MasterRoute::Cluster { key, .. }) => write!(f, "the cluster node of {key}"),
            None => write!(f, "{}:{}/{}", self.host, self.port, self.db),
        }
    }
}

/// How a client finds its master.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum MasterRoute {
    /// The client asks Sentinels for the master with the name `master`. `at` has the host and port
    /// of each Sentinel, and `login` has their credentials.
    Sentinels { master: String, at: Vec<(String, u16)>, login: Box<RedisAddress> },
    /// The client follows cluster redirects from a seed node to the node that owns `key`. `seeds`
    /// has the host and port of each seed node.
    Cluster { seeds: Vec<(String, u16)>, key: String },
}

/// The settings for a TLS handshake. The private key is in clear text.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct TlsSettings {
    /// The CA certificates and the server name to check against.
    pub(crate) trust: Tls,
    /// How much of the server's certificate is checked.
    pub(crate) verify: TlsVerification,
    /// The client's certificate chain and private key, as PEM.
    pub(crate) identity: Option<(String, String)>,
}

/// How much of the server's certificate a client verifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TlsVerification {
    /// The CA and the host name.
    Full,
    /// The CA only, as `redis-cli` does. A certificate that is itself in [`Tls::authority`] passes
    /// too.
    Ca,
    /// Nothing: for pods that make a new certificate at each start.
    Nothing,
}

/// The CA certificates and the server name that a TLS client trusts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tls {
    /// The CA certificates, as PEM. One of them must have signed the server's certificate.
    pub authority: String,
    /// The name that the server's certificate must have. `None` means the host that the client
    /// connects to. Set it when a pod is reached by its IP address.
    pub name: Option<String>,
}

/// The timeouts for connecting and for one reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// The timeout in milliseconds for the DNS lookup, the TCP connection and any TLS handshake. It
    /// covers nothing else.
    pub connect_ms: u64,
    /// The timeout in milliseconds for a reply, counted from the first byte sent.
    pub answer_ms: u64,
}

impl Limits {
    /// Long timeouts, for commands whose reply matters more than its speed. A loaded machine may
    /// delay a healthy Redis for seconds.
    pub const PATIENT: Self = Self { connect_ms: 15_000, answer_ms: 30_000 };
    /// Timeouts for connections through a Service. They are short because a packet to a deleted pod
    /// gets no answer, and the next attempt may reach the new pod.
    pub const THROUGH_SERVICE: Self = Self { connect_ms: 5000, answer_ms: 5000 };

    pub(crate) fn connect_timeout(self) -> Duration {
        Duration::from_millis(self.connect_ms)
    }

    pub(crate) fn reply_timeout(self) -> Duration {
        Duration::from_millis(self.answer_ms)
    }

    /// Returns the maximum time for connecting, the handshake and one command.
    pub fn total_timeout(self) -> Duration {
        // The handshake and the command each wait for a reply.
        self.connect_timeout() + self.reply_timeout() * 2
    }
}

impl Default for Limits {
    /// One second each. That is longer than a healthy Redis needs on a loaded machine, and shorter
    /// than the period of any Kubernetes probe.
    fn default() -> Self {
        Self { connect_ms: 1000, answer_ms: 1000 }
    }
}

/// A command that is sent once for each number in a range, many at a time. For example,
/// `SET key:{} {value}` for the numbers 0 to 999 writes a thousand keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// The command and its arguments. `{}` is replaced by the number. An argument `{value}` is
    /// replaced by a value of [`Self::value_bytes`] bytes that is derived from the number.
    pub args: Vec<String>,
    /// The first number.
    pub from: u64,
    /// The end of the range, exclusive.
    pub to: u64,
    /// The length of values in bytes.
    pub value_bytes: usize,
    /// The maximum number of extra bytes in a value. The actual length depends on the number.
    pub value_spread: usize,
}

/// A [`Load`] with the settings that the agent needs to send it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Pipeline {
    pub(crate) address: RedisAddress,
    #[serde(flatten)]
    pub(crate) load: Load,
    /// The seed from which the values are generated.
    pub(crate) seed: u64,
    /// How many connections share the range.
    pub(crate) connections: u32,
    /// How many commands are sent before the first reply is read.
    pub(crate) depth: u32,
    /// The timeouts for each connection and each reply.
    pub(crate) limits: Limits,
}

/// A request to fill the memory of Redis with batches of keys, or to count how many of those keys
/// still exist.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Fill {
    pub(crate) address: RedisAddress,
    /// The start of each key's name.
    pub(crate) prefix: String,
    /// The numbers of the batches. A batch is one `MSET` or `EXISTS`.
    pub(crate) batches: std::ops::Range<u64>,
    /// Whether to count the existing keys instead of writing them.
    pub(crate) only_count: bool,
    pub(crate) limits: Limits,
}

/// The results of many commands, counted by outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The number of well-formed replies that are not errors.
    pub acknowledged: u64,
    /// The number of refused commands, by error message.
    pub refused: BTreeMap<String, u64>,
    /// The number of commands that may or may not have run.
    pub unknown: u64,
    /// The reason why the first unknown command has no reply.
    pub first_unknown: Option<String>,
    /// The numbers of the [`Load`] whose command got a reply other than nil, 0 or an error, as
    /// sorted inclusive ranges.
    pub hits: Vec<(u64, u64)>,
}

impl Tally {
    /// Returns the total number of refused commands.
    #[must_use]
    pub fn refusals(&self) -> u64 {
        self.refused.values().sum()
    }

    /// Returns the number of replies that were not nil, 0 or an error.
    #[must_use]
    pub fn hit_count(&self) -> u64 {
        self.hits.iter().map(|(first, last)| last - first + 1).sum()
    }
}

/// A workload, which is a series of writes by concurrent writers, with the address and the seed
/// that the agent needs to run it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WritePlan {
    pub(crate) address: RedisAddress,
    /// The databases and key patterns to write to. Each writer uses them in turn.
    pub(crate) places: Vec<Place>,
    /// Whether to write strings.
    pub(crate) strings: bool,
    /// Whether to write streams.
    pub(crate) streams: bool,
    /// The template for values. `{}` is replaced by a *token*: a text that identifies the write by
    /// the workload's seed and the write's number.
    pub(crate) template: String,
    /// Values are padded to this many bytes.
    pub(crate) value_bytes: usize,
    /// The number of concurrent writers.
    pub(crate) writers: u32,
    /// The number of keys per pattern, which are then overwritten repeatedly. With `None`, each
    /// string is written to a new key, and each writer adds to a single stream per pattern.
    pub(crate) keys: Option<u64>,
    /// The total number of writes. `None` means until the workload is stopped.
    pub(crate) count: Option<u64>,
    /// The maximum number of writes per second, over all writers.
    pub(crate) per_second: Option<f64>,
    /// A number that is part of each token, and tells this workload's values apart from others.
    pub(crate) seed: u64,
    pub(crate) limits: Limits,
}

/// A database and a key pattern that a workload writes to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The database number.
    pub db: u32,
    /// The key pattern, with `{}` for a number: `mcp:postgres:tenant:{}`.
    pub key: String,
}

/// One write and its result. The times are on the agent's monotonic clock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Written {
    /// The number of the write within its workload.
    pub(crate) write: u64,
    /// The index of the writer that sent it.
    pub(crate) writer: u32,
    pub(crate) db: u32,
    pub(crate) key: String,
    #[serde(flatten)]
    pub(crate) kind: WriteKind,
    /// Whether the write was acknowledged or refused, or its result is unknown.
    #[serde(flatten)]
    pub(crate) fate: Fate,
    pub(crate) sent_ns: u64,
    pub(crate) answered_ns: u64,
    /// The id of the connection that was used. `None` if connecting failed.
    pub(crate) connection: Option<u64>,
}

/// The keys to read back from one database.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct KeySelection {
    pub(crate) db: u32,
    pub(crate) keys: Vec<String>,
    /// Glob patterns. Keys that match one are read too, even if they are not in `keys`.
    pub(crate) matching: Vec<String>,
}

/// A key that was read back, with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Found {
    pub(crate) db: u32,
    pub(crate) key: String,
    /// The value that Redis holds at the key.
    #[serde(flatten)]
    pub(crate) there: StoredValue,
}

/// The value that Redis holds at a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "there", rename_all = "kebab-case")]
pub(crate) enum StoredValue {
    /// The key does not exist.
    Nothing,
    String {
        content: Content,
    },
    Stream {
        entries: Vec<(EntryId, Content)>,
        groups: Vec<Group>,
    },
    /// A type that our writers never create.
    Other {
        of_type: String,
    },
}

/// A consumer group as Redis reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) last_delivered: EntryId,
    pub(crate) pending: Vec<EntryId>,
}

/// A Redis server or Sentinel that an `observe` request polls.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ObserveTarget {
    pub(crate) address: RedisAddress,
    /// The host name, which finds the server again after its IP address has changed.
    #[serde(default)]
    pub(crate) name: Option<String>,
    /// For a Sentinel, the name of the master to ask it about. `None` for a Redis server.
    pub(crate) sentinel_of: Option<String>,
}

/// The state that a server reports about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "standing", rename_all = "kebab-case")]
pub enum ServerState {
    /// A master that accepts writes.
    Writable,
    /// A master that refuses writes.
    Master {
        /// The error that it returns for a write.
        refuses: String,
    },
    /// A replica.
    Replica {
        /// Host and port of its master.
        of: String,
        /// Whether the replication link is up.
        linked: bool,
    },
    /// A Sentinel.
    Sentinel {
        /// Host and port of the master that the Sentinel reports.
        names: String,
    },
    /// The server does not answer.
    Silent,
}

/// A period in which a server certainly stayed in one state. It begins when the first reply with
/// this state arrived, and ends when the last poll with this state was sent. The times are on the
/// agent's monotonic clock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Observed {
    /// The server's index in the request.
    pub(crate) server: usize,
    /// The state of the server during the period.
    #[serde(flatten)]
    pub(crate) standing: ServerState,
    pub(crate) from_ns: u64,
    pub(crate) until_ns: u64,
}

/// One HTTP/1.1 request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HttpCall {
    pub(crate) method: String,
    pub(crate) url: String,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Bytes,
    pub(crate) limits: Limits,
    /// Whether it may share a connection with other such requests to the same server.
    pub(crate) keep_alive: bool,
}
