//! The messages between a driver and its agent: one JSON object a line, both ways; nothing here
//! does anything.
//!
//! Each request has an id. Every record that answers it bears that id, and the last one is `done`:
//! a stream that ends without it was cut.

mod question;
mod reply;
mod write;

pub(crate) use question::{Outcome, Question, Session, Tree};
pub use reply::{Answer, Bytes, Content, Value};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, net::SocketAddr, time::Duration};
pub use write::{EntryId, Fate, NotEntryId, WriteKind};

/// The version of these messages; agent and driver must agree.
pub(crate) const PROTOCOL: u32 = 7;

/// One line to the agent.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) id: u64,
    #[serde(flatten)]
    pub(crate) op: Op,
}

/// What the agent is asked to do.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
pub(crate) enum Op {
    /// Commands pipelined on a new connection: a `reply` for each, `done`.
    Commands { address: Address, commands: Vec<Vec<Bytes>>, limits: Limits },
    /// One command of a feature: an `outcome` for each connection, `done`.
    Ask { address: Address, question: Question },
    /// The same command over a range of numbers: `tally`, `done`.
    Pipeline(Pipeline),
    /// Writes or counts batches of keys: `tally`, `done`.
    Fill(Fill),
    /// Writes until stopped or counted out: `connected` and `written` as they happen, `done`.
    Write(WritePlan),
    /// Ends a `write`, a `hold`, an `observe` or a `relay`: `done`, and the ended request's own
    /// `done` once it has said everything.
    Stop { of: u64 },
    /// What Redis has now: a `found` for each key, `done`.
    ReadBack { address: Address, databases: Vec<Wanted>, limits: Limits },
    /// Asks for replies and reads none: `held`, then `done` once stopped.
    Hold { address: Address, bytes: u64, limits: Limits },
    /// Looks at several servers repeatedly until stopped: an `observed` for each time that one
    /// stood alike, a `published` for each word of a Sentinel, `done`.
    Observe { servers: Vec<Server>, every_ms: u64, limits: Limits },
    /// One HTTP/1.1 request: `http`, `done`.
    Http(HttpCall),
    /// Opens a connection for the driver's own bytes: `relaying`, a `received` for all that comes,
    /// `done` once it is closed or stopped.
    Relay { address: Address, limits: Limits },
    /// Sends bytes on the connection of that request, or closes this direction if there are none:
    /// `done`.
    Send { relay: u64, bytes: Bytes },
}

/// One line from the agent.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) id: u64,
    #[serde(flatten)]
    pub(crate) what: What,
}

/// What a record says.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "record", rename_all = "kebab-case")]
pub(crate) enum What {
    /// The agent is there; its monotonic clock was zero at `wall_unix_ns`.
    Hello { protocol: u32, wall_unix_ns: u64 },
    /// What became of a command.
    Reply(Reply),
    /// What became of a question on one connection.
    Outcome { outcome: Outcome },
    /// What became of a range of commands.
    Tally(Tally),
    /// A writer has a new connection, which has shaken hands.
    Connected { connection: u64, peer: String, run_id: Option<String>, at_ns: u64 },
    /// A write has its fate.
    Written(Written),
    /// What is at a key.
    Found(Found),
    /// So many bytes of replies are kept by the server; or why it is fewer.
    Held { bytes: u64, broke: Option<String> },
    /// A server stood so for a time.
    Observed(Observed),
    /// What the Sentinel of that number in the request has published: `+sdown`,
    /// `master mymaster 10.0.0.1 6379`.
    Published { server: usize, channel: String, message: String, at_ns: u64 },
    /// An HTTP answer.
    Http { status: u16, headers: Vec<(String, String)>, body: Bytes },
    /// The connection of a relay is open.
    Relaying { peer: SocketAddr },
    /// Its server has sent this.
    Received { bytes: Bytes },
    /// The request could not be carried out; `done` follows.
    Failed { reason: String },
    /// Nothing more will come for this id.
    Done,
}

/// What a server said to one command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// What became of the command.
    pub answer: Answer,
    /// The server's own id, new with each start; `None` without a connection.
    pub run_id: Option<String>,
}

/// Where a Redis is, with the credentials in clear: it goes over the agent's standard input only,
/// never into evidence.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Address {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) db: u32,
    pub(crate) username: Option<String>,
    pub(crate) password: Option<String>,
    /// None is plain TCP.
    pub(crate) tls: Option<TlsSettings>,
    /// Command in upper case → its name on this server; empty if it is disabled.
    pub(crate) renamed: BTreeMap<String, String>,
    /// How the server is found at each connection; host and port are then not used.
    pub(crate) route: Option<Route>,
}

impl Address {
    /// The same login at one server.
    pub(crate) fn at(&self, host: &str, port: u16) -> Self {
        Self { host: host.to_owned(), port, route: None, ..self.clone() }
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.route {
            Some(Route::Sentinels { master, .. }) => write!(f, "master {master}/{}", self.db),
            Some(Route::Cluster { key, .. }) => write!(f, "the cluster node of {key}"),
            None => write!(f, "{}:{}/{}", self.host, self.port, self.db),
        }
    }
}

/// How a client finds its master.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Route {
    /// It asks Sentinels, which have their own login.
    Sentinels { master: String, at: Vec<(String, u16)>, login: Box<Address> },
    /// It follows redirects from a seed to the owner of the key.
    Cluster { seeds: Vec<(String, u16)>, key: String },
}

/// Everything for a TLS handshake, with the private key in clear.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct TlsSettings {
    pub(crate) trust: Tls,
    pub(crate) verify: Verify,
    /// The client's certificate chain and private key, as PEM.
    pub(crate) identity: Option<(String, String)>,
}

/// What a client checks of the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verify {
    /// The CA and the host name.
    Full,
    /// The CA only, as `redis-cli` does. A certificate that is itself in [`Tls::authority`] passes
    /// too.
    Ca,
    /// Nothing: for pods that make a new certificate at each start.
    Nothing,
}

/// How a client makes sure over TLS whom it speaks to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tls {
    /// The certificates, as PEM, of the authority that must vouch for the server.
    pub authority: String,
    /// The name that the server's certificate must have, where it is not the host that is connected
    /// to: a pod asked by its address.
    pub name: Option<String>,
}

/// How long a connection may take, and how long one reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// For the look-up of the name, the connection, TLS where it is spoken, and nothing else.
    pub connect_ms: u64,
    /// For the reply, from the first byte sent.
    pub answer_ms: u64,
}

impl Limits {
    /// For questions whose answer matters and whose time does not: a machine under load may hold a
    /// healthy Redis up for seconds.
    pub const PATIENT: Self = Self { connect_ms: 15_000, answer_ms: 30_000 };
    /// Short, because a packet to a pod that has gone gets no answer, and the next attempt may
    /// reach the new one.
    pub(crate) const THROUGH_SERVICE: Self = Self { connect_ms: 5000, answer_ms: 5000 };

    pub(crate) fn connect(self) -> Duration {
        Duration::from_millis(self.connect_ms)
    }

    pub(crate) fn answer(self) -> Duration {
        Duration::from_millis(self.answer_ms)
    }

    /// The longest that one exchange may take, handshake included.
    pub(crate) fn exchange(self) -> Duration {
        self.connect() + self.answer() * 2
    }
}

impl Default for Limits {
    /// One second each: longer than any healthy Redis on a loaded machine, shorter than any probe's
    /// period.
    fn default() -> Self {
        Self { connect_ms: 1000, answer_ms: 1000 }
    }
}

/// The same command over a range of numbers, many at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// The command; `{}` becomes the number, an argument `{value}` a value of [`Self::value_bytes`]
    /// that belongs to it.
    pub args: Vec<String>,
    /// The first number.
    pub from: u64,
    /// The first number after the last.
    pub to: u64,
    /// The length of values in bytes.
    pub value_bytes: usize,
    /// By so many bytes at most they are longer, each by its own number.
    pub value_spread: usize,
}

/// A load as the agent needs it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Pipeline {
    pub(crate) address: Address,
    #[serde(flatten)]
    pub(crate) load: Load,
    pub(crate) seed: u64,
    /// How many connections share the range.
    pub(crate) connections: u32,
    /// How many commands are sent before the first reply is read.
    pub(crate) depth: u32,
    /// Of each connection and each answer.
    pub(crate) limits: Limits,
}

/// Batches of keys that fill Redis.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Fill {
    pub(crate) address: Address,
    pub(crate) prefix: String,
    pub(crate) batches: std::ops::Range<u64>,
    /// The keys are counted and not written.
    pub(crate) only_count: bool,
    pub(crate) limits: Limits,
}

/// What became of a range of commands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// Well-formed replies that are no errors.
    pub acknowledged: u64,
    /// Refusals by text.
    pub refused: BTreeMap<String, u64>,
    /// Commands whose fate is not known.
    pub unknown: u64,
    /// Why the first of them is not known.
    pub first_unknown: Option<String>,
    /// The numbers, as ranges with both ends in them and in order, whose reply was neither nil, nor
    /// 0, nor an error.
    pub hits: Vec<(u64, u64)>,
}

impl Tally {
    /// How many commands were refused.
    #[must_use]
    pub fn refusals(&self) -> u64 {
        self.refused.values().sum()
    }

    /// How many replies were neither nil, nor 0, nor an error.
    #[must_use]
    pub fn hit_count(&self) -> u64 {
        self.hits.iter().map(|(first, last)| last - first + 1).sum()
    }
}

/// A workload as the agent needs it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WritePlan {
    pub(crate) address: Address,
    pub(crate) places: Vec<Place>,
    pub(crate) strings: bool,
    pub(crate) streams: bool,
    pub(crate) template: String,
    pub(crate) value_bytes: usize,
    pub(crate) writers: u32,
    pub(crate) keys: Option<u64>,
    pub(crate) count: Option<u64>,
    pub(crate) per_second: Option<f64>,
    pub(crate) seed: u64,
    pub(crate) limits: Limits,
}

/// A database, and its keys with `{}` for the number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The database.
    pub db: u32,
    /// `mcp:postgres:tenant:{}`.
    pub key: String,
}

/// One write with its fate.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Written {
    pub(crate) write: u64,
    pub(crate) writer: u32,
    pub(crate) db: u32,
    pub(crate) key: String,
    #[serde(flatten)]
    pub(crate) kind: WriteKind,
    #[serde(flatten)]
    pub(crate) fate: Fate,
    pub(crate) sent_ns: u64,
    pub(crate) answered_ns: u64,
    /// The connection it went over, if one was made.
    pub(crate) connection: Option<u64>,
}

/// The keys of a database that are wanted.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Wanted {
    pub(crate) db: u32,
    pub(crate) keys: Vec<String>,
    /// Glob patterns: keys that fit one and are not in `keys` are found too.
    pub(crate) matching: Vec<String>,
}

/// What is at a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Found {
    pub(crate) db: u32,
    pub(crate) key: String,
    #[serde(flatten)]
    pub(crate) there: There,
}

/// What is there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "there", rename_all = "kebab-case")]
pub(crate) enum There {
    /// No such key.
    Nothing,
    /// A string.
    String { content: Content },
    /// A stream.
    Stream { entries: Vec<(EntryId, Content)>, groups: Vec<Group> },
    /// Something that no writer of ours makes.
    Other { of_type: String },
}

/// A consumer group as Redis reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) last_delivered: EntryId,
    pub(crate) pending: Vec<EntryId>,
}

/// Who is looked at.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Server {
    pub(crate) address: Address,
    /// The host's name, under which it is found again when it has another address.
    #[serde(default)]
    pub(crate) name: Option<String>,
    /// It is a Sentinel, and is asked for the master of this name.
    pub(crate) sentinel_of: Option<String>,
}

/// How a server stood, as it said itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "standing", rename_all = "kebab-case")]
pub enum Standing {
    /// A master that takes writes.
    Writable,
    /// A master that does not.
    Master {
        /// What it says instead.
        refuses: String,
    },
    /// A replica.
    Replica {
        /// Host and port of its master.
        of: String,
        /// Whether it hears from it.
        linked: bool,
    },
    /// A Sentinel.
    Sentinel {
        /// Host and port of the master that it names.
        names: String,
    },
    /// It does not answer.
    Silent,
}

/// A server of that number in the request stood so from its first answer until it was asked for the
/// last one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Observed {
    pub(crate) server: usize,
    #[serde(flatten)]
    pub(crate) standing: Standing,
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
}
