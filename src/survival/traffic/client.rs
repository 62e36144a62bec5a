//! The driver of one agent in a client pod: commands, loads, workloads, comparisons and HTTP, all
//! through the pod's own network.

use super::{
    Comparison, Endpoint, Ledger, TrafficError, Workload, Writing,
    agent::{
        DISTRUSTED, connect_failed,
        wire::{
            Address, Answer, Bytes, Fill, HttpCall, Limits, Load, Op, Outcome, Pipeline, Question,
            Reply, Tally, Value, Wanted, What,
        },
    },
    compare::compare,
    link::{Link, Records},
};
use crate::targets::{Attached, ContainerRef, Target};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::Duration,
};

/// What a busy machine and a slow stream may add to any limit of the agent's own.
const GRACE: Duration = Duration::from_secs(10);
/// For the whole of a load.
const LOAD: Duration = Duration::from_secs(300);

/// An agent in a client pod.
#[derive(Clone)]
pub struct Client {
    pub(super) link: Arc<Link>,
    /// Where it runs: hosts have names of its own there.
    target: Option<Arc<dyn Target>>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Client")
    }
}

impl Reply {
    /// It is PONG.
    #[must_use]
    pub fn is_pong(&self) -> bool {
        self.text().as_deref() == Some("PONG")
    }

    /// The text of a status or a string.
    #[must_use]
    pub fn text(&self) -> Option<String> {
        if let Answer::Value(value) = &self.answer { value.text() } else { None }
    }

    /// The server's certificate is of nobody who is trusted, or has another name; no waiting fixes
    /// that.
    #[must_use]
    pub fn is_distrusted(&self) -> bool {
        matches!(&self.answer, Answer::Refused(reason) if reason.contains(DISTRUSTED))
    }

    /// The server, or the Sentinel that was asked for it, is in protected mode: it serves nobody of
    /// another host.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        matches!(&self.answer, Answer::Refused(reason) if reason.contains("DENIED"))
    }

    /// The client has met no server: its name was not found, or nobody took the connection in time.
    #[must_use]
    pub fn connect_failed(&self) -> bool {
        matches!(&self.answer, Answer::Refused(reason) if connect_failed(reason))
    }

    #[doc(hidden)]
    #[must_use]
    pub fn met_nobody(&self) -> bool {
        self.connect_failed()
    }

    /// The number.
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
    /// `GET`.
    pub method: String,
    /// `http://name:port/path`; nothing but `http` is spoken.
    pub url: String,
    /// Beside Host, Content-Length and Connection, and `Content-Type: application/json` where there
    /// is a body.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
    /// For the connection and for the whole answer.
    pub limits: Limits,
}

impl Default for HttpRequest {
    /// A GET of nothing, with ten seconds for the answer: longer than a server may wait for its
    /// Redis.
    fn default() -> Self {
        let limits = Limits::PATIENT;
        Self {
            method: "GET".into(),
            url: String::new(),
            headers: Vec::new(),
            body: Vec::new(),
            limits,
        }
    }
}

/// An HTTP answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpAnswer {
    /// 200.
    pub status: u16,
    /// Names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body, whole.
    pub body: Vec<u8>,
}

/// A client that has asked for much and reads nothing of it, until it is released.
#[derive(Debug)]
pub struct Holding {
    client: Client,
    records: Records,
    /// Bytes of replies that Redis itself keeps for this client, beside what the kernel has taken.
    pub held: u64,
    /// Why it is less than was asked for: Redis closed the connection, or died.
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

    /// Starts an agent in any container that has this program where client pods have it.
    ///
    /// # Errors
    /// The agent does not start.
    pub async fn within(
        target: Arc<dyn Target>,
        container: &ContainerRef,
    ) -> Result<Self, TrafficError> {
        let attached =
            target.attach(container, &["/usr/local/bin/redis-conformance", "__agent"]).await?;
        Ok(Self { target: Some(target), ..Self::over(attached).await? })
    }

    /// Takes an agent that was started already.
    ///
    /// # Errors
    /// It does not greet, or speaks another version.
    pub async fn over(attached: Attached) -> Result<Self, TrafficError> {
        Ok(Self { link: Arc::new(Link::open(attached).await?), target: None })
    }

    /// Whether the agent can be asked no more: its pod or the way to it is gone.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.link.has_ended()
    }

    /// The endpoint under the name that it has for this client.
    pub(super) fn seen(&self, endpoint: &Endpoint) -> Address {
        endpoint.address(&|host| self.host(host))
    }

    fn url(&self, url: &str) -> String {
        let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
        let end = rest.find([':', '/', '?']).unwrap_or(rest.len());
        format!("{scheme}://{}{}", self.host(&rest[..end]), &rest[end..])
    }

    pub(super) fn host(&self, name: &str) -> String {
        self.target.as_ref().map_or_else(|| name.to_owned(), |target| target.host(name))
    }

    /// One command on a connection of its own, with as much time as a loaded machine may need.
    ///
    /// # Errors
    /// The agent is gone; what Redis says is never an error here.
    pub async fn command(&self, endpoint: &Endpoint, args: &[&str]) -> Result<Reply, TrafficError> {
        self.command_within(endpoint, args, Limits::PATIENT).await
    }

    /// The same with limits of its own.
    ///
    /// # Errors
    /// As [`Self::command`].
    pub async fn command_within(
        &self,
        endpoint: &Endpoint,
        args: &[&str],
        limits: Limits,
    ) -> Result<Reply, TrafficError> {
        self.commands(endpoint, &[args], limits)
            .await?
            .pop()
            .ok_or_else(|| unexpected("a command", &What::Done))
    }

    /// Several commands pipelined on one connection, with one reply each. A failed connection gives
    /// the same failure for each.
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
        let encoded =
            commands.iter().map(|args| args.iter().map(|&arg| arg.into()).collect()).collect();
        let op = Op::Commands { address: self.seen(endpoint), commands: encoded, limits };
        self.replies(format!("{} at {endpoint}", names.join(", ")), op, commands.len(), limits)
            .await
    }

    /// One command of a feature, with an outcome for each of its connections.
    pub(crate) async fn ask(
        &self,
        endpoint: &Endpoint,
        question: Question,
    ) -> Result<Vec<Outcome>, TrafficError> {
        let count = question.connections;
        let limit = question.limits.exchange() + question.limits.answer() + GRACE;
        let mut records = self
            .link
            .ask(
                format!("a command at {endpoint}"),
                Op::Ask { address: self.seen(endpoint), question },
            )
            .await?;
        let mut outcomes = Vec::new();
        loop {
            match records.within(limit).await? {
                What::Outcome { outcome } => outcomes.push(outcome),
                What::Done if outcomes.len() == count => return Ok(outcomes),
                other => return Err(records.unexpected(&other)),
            }
        }
    }

    async fn replies(
        &self,
        doing: String,
        op: Op,
        count: usize,
        limits: Limits,
    ) -> Result<Vec<Reply>, TrafficError> {
        let (mut records, mut replies) = (self.link.ask(doing, op).await?, Vec::new());
        loop {
            match records.within(limits.exchange() + GRACE).await? {
                What::Reply(reply) => replies.push(reply),
                What::Done if replies.len() == count => return Ok(replies),
                other => return Err(records.unexpected(&other)),
            }
        }
    }

    /// The same command over a range of numbers, many at once.
    ///
    /// # Errors
    /// The agent is gone, or the load is not through within its limit.
    pub async fn load(&self, endpoint: &Endpoint, load: Load) -> Result<Tally, TrafficError> {
        let doing = format!(
            "{} for {}..{} at {endpoint}",
            load.args.first().map_or("", String::as_str),
            load.from,
            load.to
        );
        // An answer may take long while Redis evicts or rewrites its file on a busy machine.
        let (address, limits) = (self.seen(endpoint), Limits::PATIENT);
        let op = Op::Pipeline(Pipeline {
            address,
            load,
            seed: seed(),
            connections: 4,
            depth: 64,
            limits,
        });
        match self.link.ask(doing, op).await?.only(LOAD).await? {
            What::Tally(tally) => Ok(tally),
            other => Err(unexpected("a load", &other)),
        }
    }

    /// Writes these batches of keys, or only counts their keys.
    pub(crate) async fn fill(
        &self,
        endpoint: &Endpoint,
        prefix: &str,
        batches: std::ops::Range<u64>,
        only_count: bool,
    ) -> Result<Tally, TrafficError> {
        let fill = Fill {
            address: self.seen(endpoint),
            prefix: prefix.into(),
            batches,
            only_count,
            limits: Limits::PATIENT,
        };
        match self.link.ask(format!("filling {endpoint}"), Op::Fill(fill)).await?.only(LOAD).await?
        {
            What::Tally(tally) => Ok(tally),
            other => Err(unexpected("a fill", &other)),
        }
    }

    /// Starts a workload, which then goes on in the pod.
    ///
    /// # Errors
    /// The agent is gone, or the workload has no place.
    pub async fn write(
        &self,
        endpoint: &Endpoint,
        workload: Workload,
    ) -> Result<Writing, TrafficError> {
        if workload.places.is_empty() {
            return Err(TrafficError::Nowhere);
        }
        let seed = seed();
        let records = self
            .link
            .ask(
                format!("writing to {endpoint}"),
                Op::Write(workload.plan(self.seen(endpoint), seed)),
            )
            .await?;
        Ok(Writing::start(self.clone(), records, workload, seed))
    }

    /// Reads back every key of the ledger and holds it against what was acknowledged. The
    /// endpoint's database is not used: the ledger's are.
    ///
    /// # Errors
    /// Redis cannot be read, or nothing was acknowledged, so that nothing is proved.
    pub async fn compare(
        &self,
        ledger: &Ledger,
        endpoint: &Endpoint,
    ) -> Result<Comparison, TrafficError> {
        ledger.proves_something()?;
        let mut databases: BTreeMap<u32, (BTreeSet<&str>, BTreeSet<String>)> = BTreeMap::new();
        for write in &ledger.writes {
            databases.entry(write.db).or_default().0.insert(&write.key);
        }
        for place in ledger.workloads.iter().flat_map(|planned| &planned.workload.places) {
            databases.entry(place.db).or_default().1.insert(place.glob());
        }
        let wanted = databases.into_iter().map(|(db, (keys, globs))| Wanted {
            db,
            keys: keys.into_iter().map(ToOwned::to_owned).collect(),
            matching: globs.into_iter().collect(),
        });
        let limits = Limits::PATIENT;
        let op = Op::ReadBack { address: self.seen(endpoint), databases: wanted.collect(), limits };
        let mut records = self.link.ask(format!("reading back from {endpoint}"), op).await?;
        let mut found = Vec::new();
        loop {
            match records.within(limits.exchange() + GRACE).await? {
                What::Found(key) => found.push(key),
                What::Done => return compare(ledger, found),
                other => return Err(records.unexpected(&other)),
            }
        }
    }

    /// Asks for so many bytes of replies on one connection and reads none of them; returns when
    /// Redis keeps them.
    ///
    /// # Errors
    /// The agent is gone, or Redis refuses.
    pub async fn hold(&self, endpoint: &Endpoint, bytes: u64) -> Result<Holding, TrafficError> {
        let limits = Limits::PATIENT;
        let op = Op::Hold { address: self.seen(endpoint), bytes, limits };
        let mut records =
            self.link.ask(format!("holding {bytes} bytes of replies of {endpoint}"), op).await?;
        match records.within(limits.exchange() * 10 + GRACE).await? {
            What::Held { bytes: held, broke } => {
                Ok(Holding { client: self.clone(), records, held, broke })
            }
            other => Err(records.unexpected(&other)),
        }
    }

    /// One HTTP request; the inner error is why no whole answer came.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn http(
        &self,
        request: &HttpRequest,
    ) -> Result<Result<HttpAnswer, String>, TrafficError> {
        let mut headers = request.headers.clone();
        if !request.body.is_empty()
            && !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type"))
        {
            headers.push(("Content-Type".into(), "application/json".into()));
        }
        let HttpRequest { method, url, body, limits, .. } = request.clone();
        let doing = format!("{method} {url}");
        let url = self.url(&url);
        let records = self
            .link
            .ask(doing, Op::Http(HttpCall { method, url, headers, body: Bytes(body), limits }))
            .await?;
        match records.only(limits.exchange() + GRACE).await {
            Ok(What::Http { status, headers, body }) => {
                Ok(Ok(HttpAnswer { status, headers, body: body.0 }))
            }
            Ok(other) => Err(unexpected("an HTTP request", &other)),
            Err(TrafficError::Agent { reason, .. }) => Ok(Err(reason)),
            Err(error) => Err(error),
        }
    }

    /// Ends another request of this agent.
    pub(super) async fn stop(&self, of: u64) -> Result<(), TrafficError> {
        self.link.ask("stopping", Op::Stop { of }).await?.done(GRACE).await
    }
}

impl Holding {
    /// Closes the connection.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn release(mut self) -> Result<(), TrafficError> {
        self.client.stop(self.records.id).await?;
        self.records.done(GRACE).await
    }
}

/// A number that no other workload has, so that values show their writer.
fn seed() -> u64 {
    RandomState::new().hash_one(std::time::SystemTime::now())
}

fn unexpected(doing: &str, what: &What) -> TrafficError {
    TrafficError::Agent {
        doing: doing.into(),
        reason: format!("the agent sent {what:?}, which does not belong here"),
    }
}

impl Value {
    /// As JSON: bytes that are not UTF-8 are replaced, an error within an array is `{"error": …}`.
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
