//! Sends a request of any kind to its addressees, as often as its step says.

use super::{
    addressee::{Receivers, receivers, service},
    answer::{Answer, Kind, Origin, Status, subject_of},
    readings::read,
};
use crate::{
    base::wait::{Poll, poll},
    manifest::ObjectKey,
    scenario::steps::{
        Failure, Step, World,
        application::workloads,
        own::LocalCommand,
        stage::{jobs::Job, live::container_in, names},
        words::{Addressee, Login, MOST_REQUESTS, NO_SUCH_KEY, Reading, Repetition},
    },
    survival::traffic::{self, Called, Client, Endpoint, HttpRequest, Limits, McpEndpoint, Reply, was_not_sent},
    targets::{ContainerRef, Target},
};
use futures::future::try_join_all;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

/// Stands for the key in a command for each key.
const KEY: &str = "$KEY";
/// The most processes or pods that one step starts.
const MOST_PROCESSES: usize = 100;
/// For a request that is repeated: a packet to a pod that has gone gets no answer, and the next attempt may reach the new one.
const QUICK_CONNECT_MS: u64 = 2000;

const DURING_A_FAULT: Limits = Limits { connect_ms: 5000, answer_ms: 5000 };
/// A repeated request ends after so many timeouts in a row.
const MOST_TIMEOUTS: usize = 10;

/// These change the connection, and each command has a new one.
const OF_A_CONNECTION: [&str; 5] = ["AUTH", "HELLO", "MULTI", "SELECT", "WATCH"];
/// These are about the server, so `the master` of several shards means each.
const OF_A_SERVER: [&str; 16] = [
    "ACL",
    "BGREWRITEAOF",
    "BGSAVE",
    "CLIENT",
    "CLUSTER",
    "CONFIG",
    "FLUSHALL",
    "FLUSHDB",
    "FUNCTION",
    "INFO",
    "LASTSAVE",
    "MODULE",
    "PING",
    "ROLE",
    "SAVE",
    "SCRIPT",
];
/// To these each shard has an answer of its own.
const OF_A_SHARD: [&str; 3] = ["DBSIZE", "KEYS", "SCAN"];

#[derive(Clone)]
pub(super) struct Request {
    pub(super) action: Action,
    pub(super) repetition: Repetition,
}

/// What a step asks for. Its addressees are found again each time that it is sent.
#[derive(Clone)]
pub(super) enum Action {
    /// With the workloads that must run for it.
    Fixed(Box<Leg>, Vec<ObjectKey>),
    Redis {
        words: Vec<String>,
        to: Addressee,
        login: Login,
    },
    Shell {
        script: String,
        to: Addressee,
    },
    Reading {
        reading: Reading,
        may_be_absent: bool,
    },
}

/// A request to one receiver.
#[derive(Clone)]
pub(super) struct Leg {
    pub(super) origin: Origin,
    pub(super) call: Call,
}

#[derive(Clone)]
pub(super) enum Call {
    Http(Arc<Client>, HttpRequest),
    Tool {
        client: Arc<Client>,
        endpoint: McpEndpoint,
        name: String,
        arguments: Value,
    },
    Shell(ContainerRef, String),
    Local(Box<LocalCommand>),
    Job(Box<Job>),
    Redis(Box<Command>),
    /// Says who is not running.
    Missing(String),
}

#[derive(Clone)]
pub(super) struct Command {
    client: Arc<Client>,
    endpoint: Endpoint,
    words: Vec<String>,
    limits: Limits,
    /// Whether it follows `MOVED`, as a cluster client does.
    follows: bool,
}

impl Action {
    pub(super) fn redis(command: &str, to: Addressee, login: Login) -> Step<Self> {
        let words = shlex::split(command).filter(|words| !words.is_empty());
        let words = words.ok_or_else(|| Failure::broken(format!("{command:?} is no command; close its quotes")))?;
        if OF_A_CONNECTION.contains(&words[0].to_uppercase().as_str()) {
            return Err(Failure::broken(format!(
                "{} would not last until the next step; write `in database 1` or `with the password \"…\"` after the addressee, or use: \
                 When the command \"…\" is run in the workload \"…\"",
                words[0]
            )));
        }
        Ok(Self::Redis { words, to, login })
    }
}

impl Request {
    /// Gives an answer for each receiver and repetition. The first request to each waits up to `patience` for a connection.
    pub(super) async fn send(&self, world: &mut World, patience: Duration) -> Step<Vec<Answer>> {
        let (mut legs, workloads) = match &self.action {
            Action::Reading { reading, may_be_absent } => return Box::pin(read(world, reading, *may_be_absent, patience)).await,
            Action::Fixed(leg, workloads) => (vec![Leg::clone(leg)], workloads.clone()),
            Action::Redis { words, to, login } => (Box::pin(self.redis_legs(world, words, to, login, patience)).await?, Vec::new()),
            Action::Shell { script, to } => Box::pin(shell_legs(world, script, to, patience)).await?,
        };
        if legs.iter().any(|leg| matches!(leg.call, Call::Local(_))) {
            Box::pin(world.point_ports_again()).await?;
        }
        if patience < Duration::from_secs(5) {
            legs.iter_mut().for_each(Leg::hurry);
        }
        let target = world.stage.target().await?;
        let sending = self.repeated(&legs, target.as_ref(), patience);
        let mut answers = if workloads.is_empty() { sending.await? } else { world.stage.while_these_start(&workloads, sending).await? };
        // A key may expire between the scan and its command.
        if matches!(self.repetition, Repetition::EachKey(_)) {
            answers.retain(|answer| answer.origin.scale(None).meaning(&answer.text) != Some(NO_SUCH_KEY));
        }
        if answers.iter().all(|answer| answer.status.is_success()) {
            for leg in &legs {
                match &leg.call {
                    Call::Redis(command) if command.words[0].eq_ignore_ascii_case("FLUSHALL") => world.flushed(None),
                    Call::Redis(command) if command.words[0].eq_ignore_ascii_case("FLUSHDB") => world.flushed(Some(command.endpoint.db)),
                    _ => {}
                }
            }
        }
        if let Some(limit) = answers.iter().find(|answer| answer.status.is_silence() && answer.text.contains("Too many open files")) {
            return Err(Failure::broken(format!("the client pod cannot open so many connections; lower their number: {}", limit.text)));
        }
        Ok(answers)
    }

    async fn repeated(&self, legs: &[Leg], target: &dyn Target, patience: Duration) -> Step<Vec<Answer>> {
        let (rounds, at_once) = match self.repetition {
            Repetition::Times(times) => (times, 1),
            Repetition::AtOnce(times) => (1, times),
            Repetition::EachKey(_) if matches!(self.action, Action::Redis { .. }) => (1, 1),
            Repetition::EachKey(_) => return Err(Failure::broken("only a Redis command can be sent for each key")),
        };
        if rounds * at_once > MOST_PROCESSES && legs.iter().any(|leg| matches!(leg.call, Call::Shell(..) | Call::Local(_) | Call::Job(_))) {
            return Err(Failure::broken(format!("a command or a Job can run at most {MOST_PROCESSES} times in one step")));
        }
        let (began, mut answers) = (Instant::now(), Vec::<Answer>::new());
        for round in 0..rounds {
            for leg in legs {
                let waits = round == 0 && !matches!(leg.call, Call::Missing(_));
                // Connections to Redis must be open together. Any other request waits for its own connection.
                let (batches, size) = if matches!(leg.call, Call::Redis(_)) { (1, at_once) } else { (at_once, 1) };
                let until = if waits { began + patience } else { began };
                let delivered = try_join_all((0..batches).map(|_| leg.delivered(size, target, until)));
                let timeouts = answers.iter().rev().take_while(|answer| answer.status.is_silence() && answer.took.as_secs() >= 1);
                if let Some(last) = timeouts.clone().next().filter(|_| timeouts.count() >= MOST_TIMEOUTS) {
                    return Err(Failure::violated(format!("{MOST_TIMEOUTS} requests in a row timed out: {}", last.text)));
                }
                answers.extend(delivered.await?.into_iter().flatten());
            }
        }
        Ok(answers)
    }

    async fn redis_legs(&self, world: &mut World, words: &[String], to: &Addressee, login: &Login, patience: Duration) -> Step<Vec<Leg>> {
        let (name, pattern) =
            (words[0].to_uppercase(), if let Repetition::EachKey(pattern) = &self.repetition { Some(pattern) } else { None });
        if pattern.is_some() != words.iter().any(|word| word.contains(KEY)) {
            return Err(Failure::broken(format!("{KEY} and `for each key that matches` need each other, as in \"TTL {KEY}\"")));
        }
        let (mut ends, mut missing) = (Vec::new(), None);
        if let Addressee::Service(service_name) = to {
            if pattern.is_some() {
                return Err(Failure::broken("a Service may lead to only some of the keys; send the command to each master"));
            }
            let (endpoint, place) = service(world, service_name, patience).await?;
            let is_held = world.engine.run.as_ref().is_some_and(|run| run.has_lasting_fault());
            ends.push((format!("the Service {service_name}"), place, endpoint, if is_held { DURING_A_FAULT } else { Limits::PATIENT }));
        } else {
            let mut found = receivers(world, to, patience).await?;
            if *to == Addressee::Master && pattern.is_none() && !OF_A_SERVER.contains(&name.as_str()) && !found.all.is_empty() {
                for other in found.all.split_off(1).iter().filter(|_| OF_A_SHARD.contains(&name.as_str())) {
                    world.not_asked(format!("master {}", other.name), &format!("was not asked, only {}", found.all[0].name));
                }
                // A key of a shard without a master gets an error of its own.
                found.missing = None;
            }
            missing = found.missing;
            for instance in found.all {
                let limits = if instance.answers { Limits::PATIENT } else { Limits::default() };
                ends.push((instance.name.clone(), instance.place_of_setting(subject_of(words)), instance.endpoint, limits));
            }
        }
        let (client, mut legs) = (world.client().await?, Vec::new());
        for (title, place, mut endpoint, limits) in ends {
            match login {
                Login::Usual => {}
                Login::Database(database) => endpoint.db = u32::try_from(*database).unwrap_or(u32::MAX),
                Login::As { user, password } => {
                    password.iter().for_each(|password| world.evidence().secret(password));
                    (endpoint.username, endpoint.password) = (user.clone(), password.as_deref().map(Into::into));
                }
            }
            let keys = match pattern {
                Some(pattern) => keys(world, &endpoint, pattern, &title).await?,
                None => BTreeSet::from([String::new()]),
            };
            for key in keys {
                let words: Vec<String> = words.iter().map(|word| word.replace(KEY, &key)).collect();
                let origin = Origin { title: title.clone(), place: Some(place.clone()), kind: Kind::Command(words.clone()) };
                let follows = matches!(to, Addressee::Master | Addressee::Service(_));
                let command = Command { client: Arc::clone(&client), endpoint: endpoint.clone(), words, limits, follows };
                legs.push(Leg { origin, call: Call::Redis(Box::new(command)) });
            }
        }
        legs.extend(missing.map(Leg::missing));
        Ok(legs)
    }
}

/// The keys of one Redis that match. Those beyond the limit count as not asked.
async fn keys(world: &mut World, endpoint: &Endpoint, pattern: &str, title: &str) -> Step<BTreeSet<String>> {
    let (mut keys, mut cursor) = (BTreeSet::new(), "0".to_owned());
    loop {
        let page = world.command(endpoint, &["SCAN", &cursor, "MATCH", pattern, "COUNT", "1000"]).await;
        let page = page.map_err(|failure| failure.undecided_if(Some(format!("the keys of {title} cannot be listed"))))?;
        keys.extend(page[1].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned));
        if keys.extract_if(.., |key| key.contains(char::REPLACEMENT_CHARACTER)).count() > 0 {
            world.not_asked(format!("some keys of {title}"), "were not asked, because their names are no text");
        }
        page[0].as_str().unwrap_or("0").clone_into(&mut cursor);
        if cursor == "0" {
            return Ok(keys);
        }
        if keys.len() >= MOST_REQUESTS {
            world.not_asked(format!("further keys of {title}"), &format!("were not asked, only the first {}", keys.len()));
            return Ok(keys);
        }
    }
}

async fn shell_legs(world: &mut World, script: &str, to: &Addressee, patience: Duration) -> Step<(Vec<Leg>, Vec<ObjectKey>)> {
    let leg = |container: ContainerRef, place| Leg {
        origin: Origin { title: format!("`{script}` in {container}"), place: Some(place), kind: Kind::Other },
        call: Call::Shell(container, script.to_owned()),
    };
    if let Addressee::Workload(name) = to {
        let set = world.stage.set()?;
        let (workload, container) = names::workload(&set, name)?;
        let pods = workloads::running(world, &workload).await?;
        return Ok((vec![leg(container_in(&pods[0], container), workload.object.place.clone())], vec![workload.object.key()]));
    }
    let Receivers { all, missing } = receivers(world, to, patience).await?;
    let legs = all.into_iter().map(|instance| leg(instance.container, instance.server.id.place));
    Ok((legs.chain(missing.map(Leg::missing)).collect(), Vec::new()))
}

impl Leg {
    fn missing(who: String) -> Self {
        Self { origin: Origin { title: "the request".into(), place: None, kind: Kind::Other }, call: Call::Missing(who) }
    }

    fn hurry(&mut self) {
        match &mut self.call {
            Call::Http(_, request) => request.limits.connect_ms = QUICK_CONNECT_MS,
            Call::Redis(command) => command.limits.connect_ms = QUICK_CONNECT_MS,
            Call::Tool { .. } | Call::Shell(..) | Call::Local(_) | Call::Job(_) | Call::Missing(_) => {}
        }
    }

    /// Sends it again as long as no copy gets a connection.
    async fn delivered(&self, times: usize, target: &dyn Target, until: Instant) -> Step<Vec<Answer>> {
        poll(Duration::from_millis(20), async || {
            let (batch, left) = (self.at_once(times, target).await?, until.saturating_duration_since(Instant::now()));
            let is_over = left.is_zero() || batch.iter().any(|answer| answer.status != Status::NotSent);
            Ok(if is_over { Poll::Ready(batch) } else { Poll::Pending(format!("a connection for {}", self.origin.title), left) })
        })
        .await
    }

    /// Connections to Redis are all open before the first command is sent, and until the last answer has come.
    async fn at_once(&self, times: usize, target: &dyn Target) -> Step<Vec<Answer>> {
        let (Call::Redis(command), 2..) = (&self.call, times) else { return Ok(vec![self.once(target).await?]) };
        let (began, words) = (Instant::now(), command.words.iter().map(String::as_str).collect::<Vec<_>>());
        let replies = command.client.command_at_once(&command.endpoint, &words, times, command.limits).await?;
        let took = began.elapsed();
        try_join_all(replies.into_iter().map(async |reply| Step::Ok(Answer { took, ..self.of_reply(command, reply).await? }))).await
    }

    async fn once(&self, target: &dyn Target) -> Step<Answer> {
        let (began, origin, lossy) = (Instant::now(), &self.origin, |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned());
        let silence = |reason: &str| origin.answer(if was_not_sent(reason) { Status::NotSent } else { Status::NoAnswer }, reason);
        let answer = match &self.call {
            Call::Http(client, request) => match client.http(request).await? {
                Ok(answer) => Answer { headers: answer.headers, ..origin.answer(Status::Http(answer.status), &lossy(&answer.body)) },
                Err(reason) => silence(&reason),
            },
            Call::Tool { client, endpoint, name, arguments } => match client.call_tool_at(endpoint, name, arguments.clone()).await? {
                Called::Done(content) => origin.answer(Status::Result, &origin.text_of(&content)),
                Called::Refused(reason) => origin.answer(Status::Error, &reason),
                Called::Unreached(reason) => silence(&reason),
                Called::Failed(reason) => origin.answer(Status::NoAnswer, &reason),
            },
            Call::Shell(container, script) => {
                let output = target.exec(container, &["sh", "-c", script], b"").await?;
                match output.code {
                    0 => origin.answer(Status::Exit(0), &lossy(&output.stdout)),
                    126 | 127 => return Err(Failure::broken(format!("{} cannot be run: {}", origin.title, lossy(&output.stderr).trim()))),
                    code => origin.answer(Status::Exit(code), &lossy(&[output.stdout, output.stderr].concat())),
                }
            }
            Call::Local(command) => {
                let (code, output) = Box::pin(command.run()).await?;
                origin.answer(Status::Exit(code), &output)
            }
            Call::Job(job) => {
                let (code, log) = Box::pin(job.run(target)).await?;
                origin.answer(Status::Exit(code), &log)
            }
            Call::Redis(command) => self.of_reply(command, command.to(&command.endpoint).await?).await?,
            Call::Missing(who) => origin.answer(Status::NotSent, who),
        };
        Ok(Answer { took: began.elapsed(), ..answer })
    }

    async fn of_reply(&self, command: &Command, mut reply: Reply) -> Step<Answer> {
        if let traffic::Answer::Refused(error) = &reply.answer
            && let Some((host, port)) = error.strip_prefix("MOVED ").and_then(|moved| moved.split_once(' ')?.1.rsplit_once(':'))
            && command.follows
        {
            let owner = command.endpoint.at(host, port.parse().unwrap_or(command.endpoint.port));
            reply = command.to(&owner).await?;
        }
        Ok(match reply.answer {
            traffic::Answer::Value(value) => self.origin.value(value.to_json()),
            traffic::Answer::Refused(reason) if was_not_sent(&reason) => self.origin.answer(Status::NotSent, &reason),
            // This error would pass for the refusal of a wrong password.
            traffic::Answer::Refused(error) if error.contains("without any password configured") => {
                return Err(Failure::violated(format!("{} asks for no password", self.origin.title)).pointing_to(self.origin.place.clone()));
            }
            traffic::Answer::Refused(error) => self.origin.answer(Status::Error, &error),
            traffic::Answer::Unknown(reason) => self.origin.answer(Status::NoAnswer, &reason),
        })
    }
}

impl Command {
    async fn to(&self, endpoint: &Endpoint) -> Step<Reply> {
        Ok(self.client.command_within(endpoint, &self.words.iter().map(String::as_str).collect::<Vec<_>>(), self.limits).await?)
    }
}
