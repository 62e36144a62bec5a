//! Drives the agent in a client pod.
//!
//! Each method of [`Client`] sends one request to the agent: Redis commands, a load, a workload, a
//! read-back or an HTTP request. The agent runs it through the pod's own network.
//!
//! A load repeats one command for a range of numbers, and a [`Tally`] counts its answers.

use super::{
    Comparison, Endpoint, Ledger, TrafficError, Workload, Writing,
    agent::{
        connect_failed,
        wire::{
            Answer, Bytes, CommandOutcome, CommandRequest, Fill, HttpCall, KeySelection, Limits,
            Load, Op, Pipeline, RecordBody, RedisAddress, Reply, Tally, Value,
        },
    },
    compare::compare,
    confinement,
    link::{AgentLink, Records, unexpected_record},
};
use redis_conformance_target::{Attached, ContainerRef, Target};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::Duration,
};
use tokio_util::task::AbortOnDropHandle;

/// The time that a busy machine and a slow stream may add to any of the agent's own limits.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(10);
/// The time limit for a whole load or fill.
const LOAD_TIMEOUT: Duration = Duration::from_secs(300);
/// The number of connections that share a load.
const LOAD_CONNECTIONS: u32 = 4;
/// The number of commands that a load sends on a connection before it reads the first reply.
const LOAD_PIPELINE_DEPTH: u32 = 64;

/// A handle to the agent in a client pod.
#[derive(Clone)]
pub struct Client {
    pub(super) link: Arc<AgentLink>,
    /// The cluster on which the agent runs, which translates host names. With `None`, the names are
    /// used as they are.
    target: Option<Arc<dyn Target>>,
    /// The task that tells the agent to which servers it may write.
    _confinement: Option<Arc<AbortOnDropHandle<()>>>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Client")
    }
}

impl Reply {
    /// Whether the reply is `PONG`.
    #[must_use]
    pub fn is_pong(&self) -> bool {
        self.text().as_deref() == Some("PONG")
    }

    /// Returns the text of a status or string reply, or `None` for any other reply.
    #[must_use]
    pub fn text(&self) -> Option<String> {
        if let Answer::Value(value) = &self.answer { value.text() } else { None }
    }

    /// Whether the client reached no server: the name did not resolve, or no connection was
    /// accepted in time.
    #[must_use]
    pub fn connect_failed(&self) -> bool {
        matches!(&self.answer, Answer::Refused(reason) if connect_failed(reason))
    }

    /// Returns the value of an integer reply.
    #[must_use]
    pub fn number(&self) -> Option<i64> {
        if let Answer::Value(value) = &self.answer { value.int() } else { None }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.answer {
            Answer::Value(value) => write!(f, "{}", value.to_json()),
            Answer::Refused(reason) => write!(f, "refused: {reason}"),
            Answer::Unknown(reason) => write!(f, "no answer: {reason}"),
        }
    }
}

/// One HTTP/1.1 request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpRequest {
    /// The method, such as `GET`.
    pub method: String,
    /// The URL, as `http://name:port/path`. Only `http` is supported.
    pub url: String,
    /// Additional headers. `Host` and `Content-Length` are always sent. With a body,
    /// `Content-Type` defaults to `application/json`.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
    /// The time limits for the connection and for the whole answer.
    pub limits: Limits,
}

impl Default for HttpRequest {
    /// A `GET` without a URL. The time limits are long, because the HTTP server may itself have to
    /// wait for Redis before it answers.
    fn default() -> Self {
        Self {
            method: "GET".into(),
            url: String::new(),
            headers: Vec::new(),
            body: Vec::new(),
            limits: Limits::PATIENT,
        }
    }
}

/// An HTTP answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpAnswer {
    /// The status code, such as 200.
    pub status: u16,
    /// The headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// The complete body.
    pub body: Vec<u8>,
}

/// A connection that acts as a slow client. It has sent many commands and reads none of their
/// replies, which use up the memory of Redis until the connection is released.
#[derive(Debug)]
pub struct Holding {
    client: Client,
    records: Records,
    /// The bytes of replies that Redis buffers for this client, not counting the kernel's buffers.
    pub held: u64,
    /// Why Redis buffers fewer bytes than requested: it closed the connection, or died.
    pub broke: Option<String>,
}

impl Client {
    /// Starts an agent in the client pod of a namespace.
    ///
    /// # Errors
    /// The target has no client pod, or the agent does not start.
    pub async fn attach(target: Arc<dyn Target>, namespace: &str) -> Result<Self, TrafficError> {
        let container = target.client(namespace).await?;
        Self::within(target, &container).await
    }

    /// Starts an agent in any container that has this program at the same path as client pods.
    ///
    /// # Errors
    /// The agent does not start.
    pub async fn within(
        target: Arc<dyn Target>,
        container: &ContainerRef,
    ) -> Result<Self, TrafficError> {
        let attached =
            target.attach(container, &["/usr/local/bin/redis-conformance", "__agent"]).await?;
        let link = Arc::new(AgentLink::open(attached).await?);
        let confinement = confinement::start(&link, &target).await?;
        Ok(Self { link, target: Some(target), _confinement: confinement.map(Arc::new) })
    }

    /// Connects to an agent that is already running.
    ///
    /// # Errors
    /// The agent sends no greeting, or uses another protocol version.
    pub async fn over(attached: Attached) -> Result<Self, TrafficError> {
        Ok(Self {
            link: Arc::new(AgentLink::open(attached).await?),
            target: None,
            _confinement: None,
        })
    }

    /// Whether the agent takes no more requests, because its pod or the connection to it is gone.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.link.has_ended()
    }

    /// Converts the endpoint for the agent, with the host names that apply in the client pod.
    pub(super) fn agent_address(&self, endpoint: &Endpoint) -> RedisAddress {
        endpoint.to_agent_address(&|host| self.translate_host(host))
    }

    /// Replaces the host in the URL with the name that it has in the client pod.
    fn translate_url(&self, url: &str) -> String {
        let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
        let host_end = rest.find([':', '/', '?']).unwrap_or(rest.len());
        let (host, after_host) = rest.split_at(host_end);
        format!("{scheme}://{}{after_host}", self.translate_host(host))
    }

    /// Returns the name that a host of the manifests has in the client pod. It may differ because
    /// the test can rename a namespace, such as `shop` in `redis.shop.svc.cluster.local`.
    pub(super) fn translate_host(&self, name: &str) -> String {
        match &self.target {
            Some(target) => target.host(name),
            None => name.to_owned(),
        }
    }

    /// Sends one command on a new connection, with as much time as a busy machine may need.
    ///
    /// # Errors
    /// The agent is gone. An error from Redis is returned as a [`Reply`].
    pub async fn command(&self, endpoint: &Endpoint, args: &[&str]) -> Result<Reply, TrafficError> {
        self.command_within(endpoint, args, Limits::PATIENT).await
    }

    /// Like [`Self::command`], with the given time limits.
    ///
    /// # Errors
    /// As [`Self::command`].
    pub async fn command_within(
        &self,
        endpoint: &Endpoint,
        args: &[&str],
        limits: Limits,
    ) -> Result<Reply, TrafficError> {
        let mut replies = self.commands(endpoint, &[args], limits).await?;
        // Without a reply, the agent's `done` record has come too early.
        replies.pop().ok_or_else(|| unexpected_record("a command", &RecordBody::Done))
    }

    /// Pipelines several commands on one connection, and returns one reply for each. If the
    /// connection fails, each reply holds that failure.
    ///
    /// # Errors
    /// As [`Self::command`].
    pub async fn commands(
        &self,
        endpoint: &Endpoint,
        commands: &[&[&str]],
        limits: Limits,
    ) -> Result<Vec<Reply>, TrafficError> {
        let names: Vec<&str> = commands.iter().filter_map(|args| args.first().copied()).collect();
        let encoded = commands.iter().map(|args| encode_command(args)).collect();
        let agent_op =
            Op::Commands { address: self.agent_address(endpoint), commands: encoded, limits };
        let mut records =
            self.link.request(format!("{} at {endpoint}", names.join(", ")), agent_op).await?;

        let mut replies = Vec::new();
        loop {
            match records.next_within(limits.total_timeout() + TIMEOUT_MARGIN).await? {
                RecordBody::Reply(reply) => replies.push(reply),
                RecordBody::Done if replies.len() == commands.len() => return Ok(replies),
                other => return Err(records.unexpected(&other)),
            }
        }
    }

    /// Sends one command of a feature file, and returns an outcome for each of its connections.
    pub async fn send_step_command(
        &self,
        endpoint: &Endpoint,
        request: CommandRequest,
    ) -> Result<Vec<CommandOutcome>, TrafficError> {
        let connection_count = request.connections;
        // The agent sends `HELLO` before the command, so it waits for one more reply.
        let timeout =
            request.limits.total_timeout() + request.limits.reply_timeout() + TIMEOUT_MARGIN;
        let agent_op = Op::Ask { address: self.agent_address(endpoint), question: request };
        let mut records = self.link.request(format!("a command at {endpoint}"), agent_op).await?;

        let mut outcomes = Vec::new();
        loop {
            match records.next_within(timeout).await? {
                RecordBody::Outcome { outcome } => outcomes.push(outcome),
                RecordBody::Done if outcomes.len() == connection_count => return Ok(outcomes),
                other => return Err(records.unexpected(&other)),
            }
        }
    }

    /// Sends the same command for each number of a range, pipelined on several connections.
    ///
    /// # Errors
    /// The agent is gone, or the load does not finish within its time limit.
    pub async fn load(&self, endpoint: &Endpoint, load: Load) -> Result<Tally, TrafficError> {
        let command = load.args.first().map_or("", String::as_str);
        let description = format!("{command} for {}..{} at {endpoint}", load.from, load.to);
        let agent_op = Op::Pipeline(Pipeline {
            address: self.agent_address(endpoint),
            load,
            seed: random_seed(),
            connections: LOAD_CONNECTIONS,
            depth: LOAD_PIPELINE_DEPTH,
            // An answer may take long while Redis evicts or rewrites its file on a busy machine.
            limits: Limits::PATIENT,
        });

        let records = self.link.request(description, agent_op).await?;
        match records.only_record_within(LOAD_TIMEOUT).await? {
            RecordBody::Tally(tally) => Ok(tally),
            other => Err(unexpected_record("a load", &other)),
        }
    }

    /// Fills Redis with these batches of keys. With `only_count`, it writes nothing and only counts
    /// the keys of the batches.
    pub async fn fill(
        &self,
        endpoint: &Endpoint,
        prefix: &str,
        batches: std::ops::Range<u64>,
        only_count: bool,
    ) -> Result<Tally, TrafficError> {
        let fill = Fill {
            address: self.agent_address(endpoint),
            prefix: prefix.into(),
            batches,
            only_count,
            limits: Limits::PATIENT,
        };

        let records = self.link.request(format!("filling {endpoint}"), Op::Fill(fill)).await?;
        match records.only_record_within(LOAD_TIMEOUT).await? {
            RecordBody::Tally(tally) => Ok(tally),
            other => Err(unexpected_record("a fill", &other)),
        }
    }

    /// Starts a workload, which then keeps running in the pod.
    ///
    /// # Errors
    /// The agent is gone, or the workload names no keys to write to.
    pub async fn write(
        &self,
        endpoint: &Endpoint,
        workload: Workload,
    ) -> Result<Writing, TrafficError> {
        let key_patterns = &workload.places;
        if key_patterns.is_empty() {
            return Err(TrafficError::Nowhere);
        }

        let seed = random_seed();
        let agent_op = Op::Write(workload.plan(self.agent_address(endpoint), seed));
        let records = self.link.request(format!("writing to {endpoint}"), agent_op).await?;
        Ok(Writing::start(self.clone(), records, workload, seed))
    }

    /// Reads back every key of the ledger, and compares it with the acknowledged writes. The
    /// databases come from the ledger, not from the endpoint.
    ///
    /// # Errors
    /// Redis cannot be read, or no write was acknowledged, so that a comparison proves nothing.
    pub async fn compare(
        &self,
        ledger: &Ledger,
        endpoint: &Endpoint,
    ) -> Result<Comparison, TrafficError> {
        // Fails if the ledger has no acknowledged write to compare.
        ledger.proves_something()?;

        let databases = keys_to_read(ledger);
        let limits = Limits::PATIENT;
        let agent_op = Op::ReadBack { address: self.agent_address(endpoint), databases, limits };
        let mut records =
            self.link.request(format!("reading back from {endpoint}"), agent_op).await?;

        let mut stored_keys = Vec::new();
        loop {
            match records.next_within(limits.total_timeout() + TIMEOUT_MARGIN).await? {
                RecordBody::Found(key) => stored_keys.push(key),
                RecordBody::Done => return compare(ledger, stored_keys),
                other => return Err(records.unexpected(&other)),
            }
        }
    }

    /// Requests this many bytes of replies on one connection and reads none of them. Returns once
    /// Redis buffers them.
    ///
    /// # Errors
    /// The agent is gone, or Redis refuses.
    pub async fn hold(&self, endpoint: &Endpoint, bytes: u64) -> Result<Holding, TrafficError> {
        let limits = Limits::PATIENT;
        let agent_op = Op::Hold { address: self.agent_address(endpoint), bytes, limits };
        let mut records = self
            .link
            .request(format!("holding {bytes} bytes of replies of {endpoint}"), agent_op)
            .await?;
        // The agent needs many commands to fill the buffer, and reports only when it is full.
        let timeout = limits.total_timeout() * 10 + TIMEOUT_MARGIN;
        match records.next_within(timeout).await? {
            RecordBody::Held { bytes: held, broke } => {
                Ok(Holding { client: self.clone(), records, held, broke })
            }
            other => Err(records.unexpected(&other)),
        }
    }

    /// Sends one HTTP request. The inner error says why no complete answer came.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn http(
        &self,
        request: &HttpRequest,
    ) -> Result<Result<HttpAnswer, String>, TrafficError> {
        let keep_alive = false;
        self.send_http(request.clone(), keep_alive).await
    }

    /// Like [`Self::http`], for one of many requests in quick succession. They share connections.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn http_in_series(
        &self,
        request: &HttpRequest,
    ) -> Result<Result<HttpAnswer, String>, TrafficError> {
        let keep_alive = true;
        self.send_http(request.clone(), keep_alive).await
    }

    async fn send_http(
        &self,
        request: HttpRequest,
        keep_alive: bool,
    ) -> Result<Result<HttpAnswer, String>, TrafficError> {
        let HttpRequest { method, url, mut headers, body, limits } = request;
        let has_content_type =
            headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type"));
        if !body.is_empty() && !has_content_type {
            headers.push(("Content-Type".into(), "application/json".into()));
        }

        let description = format!("{method} {url}");
        let url = self.translate_url(&url);
        let body = Bytes(body);
        let agent_op = Op::Http(HttpCall { method, url, headers, body, limits, keep_alive });
        let records = self.link.request(description, agent_op).await?;

        match records.only_record_within(limits.total_timeout() + TIMEOUT_MARGIN).await {
            Ok(RecordBody::Http { status, headers, body }) => {
                Ok(Ok(HttpAnswer { status, headers, body: body.0 }))
            }
            Ok(other) => Err(unexpected_record("an HTTP request", &other)),
            // The agent is alive but the request failed, for example on a refused connection.
            Err(TrafficError::Agent { reason, .. }) => Ok(Err(reason)),
            Err(error) => Err(error),
        }
    }

    /// Ends a request that the agent is still running.
    pub(super) async fn stop_request(&self, request_id: u64) -> Result<(), TrafficError> {
        let mut records = self.link.request("stopping", Op::Stop { of: request_id }).await?;
        records.await_done(TIMEOUT_MARGIN).await
    }
}

impl Holding {
    /// Closes the connection.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn release(mut self) -> Result<(), TrafficError> {
        self.client.stop_request(self.records.id).await?;
        self.records.await_done(TIMEOUT_MARGIN).await
    }
}

/// The keys to read back from one database.
#[derive(Default)]
struct DatabaseKeys<'l> {
    /// The keys that the ledger has writes to.
    written: BTreeSet<&'l str>,
    /// The glob patterns of all keys that the workloads may have written.
    patterns: BTreeSet<String>,
}

/// Returns the keys and key patterns of the ledger, by database.
fn keys_to_read(ledger: &Ledger) -> Vec<KeySelection> {
    let mut databases: BTreeMap<u32, DatabaseKeys<'_>> = BTreeMap::new();
    for write in &ledger.writes {
        databases.entry(write.db).or_default().written.insert(&write.key);
    }
    for place in ledger.workloads.iter().flat_map(|planned| &planned.workload.places) {
        databases.entry(place.db).or_default().patterns.insert(place.glob());
    }

    let mut selections = Vec::new();
    for (db, keys) in databases {
        selections.push(KeySelection {
            db,
            keys: keys.written.into_iter().map(ToOwned::to_owned).collect(),
            matching: keys.patterns.into_iter().collect(),
        });
    }
    selections
}

fn encode_command(args: &[&str]) -> Vec<Bytes> {
    args.iter().map(|&arg| arg.into()).collect()
}

/// Returns a number that no other workload has, so that each value shows which workload wrote it.
fn random_seed() -> u64 {
    RandomState::new().hash_one(std::time::SystemTime::now())
}

impl Value {
    /// Converts the value to JSON. Bytes that are not UTF-8 are replaced, and an error within an
    /// array becomes `{"error": …}`.
    #[must_use]
    pub fn to_json(&self) -> serde_json::Value {
        match self {
            Self::Nil => serde_json::Value::Null,
            Self::Int(number) => (*number).into(),
            Self::Status(text) => text.as_str().into(),
            Self::Bytes(bytes) => bytes.text().into(),
            Self::Array(values) => values.iter().map(Self::to_json).collect(),
            Self::Error(text) => serde_json::json!({ "error": text }),
        }
    }
}
