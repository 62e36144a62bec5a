//! Sends a Redis command: finds who gets it, on which connection, and what its reply or its error
//! is.

use super::{
    addressee::{Receivers, receivers, service},
    answer::{Answer, ErrorOrigin, Kind, Origin, Status},
    form::{KEY, no_write_before, require_key},
};
use crate::{
    manifest::Place,
    plan::spec::Property,
    scenario::steps::{
        Failure, Step, World,
        words::{Addressee, Check, Command, Comparison, Login, MOST_REQUESTS, Repetition, Scope},
    },
    survival::traffic::{
        self, Bytes, Client, Endpoint, Limits, Outcome, Question, Session, was_not_sent,
    },
};
use cucumber::gherkin;
use futures::future::try_join_all;
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

const DURING_A_FAULT: Limits = Limits { connect_ms: 5000, answer_ms: 5000 };
/// With a password and no user, these ask only whether the login works.
const PROBES: &str = "DBSIZE ECHO EXISTS GET INFO";
/// They may write, although `COMMAND INFO` does not say so.
const SCRIPTS: &str = "EVAL EVALSHA FCALL";

/// What a step asks of Redis.
#[derive(Clone)]
pub(super) struct RedisRequest {
    pub(super) command: Command,
    pub(super) to: Addressee,
    login: Login,
    /// The step expects an error, so the command does not follow `rename-command`.
    pub(super) keeps_name: bool,
}

/// A command for one receiver.
#[derive(Clone)]
pub(super) struct RedisCall {
    client: Arc<Client>,
    pub(super) receiver: Receiver,
    pub(super) command: Command,
    connection: Connection,
    /// Whether it follows `MOVED`, as a cluster client does.
    follows: bool,
    /// Whether the step is about the login or the connection, and not about the command.
    is_probe: bool,
}

#[derive(Clone)]
pub(super) struct Receiver {
    title: String,
    place: Place,
    pub(super) endpoint: Endpoint,
    pub(super) limits: Limits,
}

/// The servers that have taken writes, by their address. Their connections stay open for a `WAIT`.
type Written = Arc<Mutex<BTreeMap<String, Receiver>>>;

/// Which connection a call uses.
#[derive(Clone)]
enum Connection {
    New,
    /// It stays open.
    ForWait(Written),
    OfLastWrite,
}

/// A series of writes to one addressee. On a Cluster they may reach several shards.
struct Writes {
    to: Addressee,
    /// The index of the step with the last one.
    step: usize,
    servers: Written,
}

#[derive(Default)]
struct LastWrite(Option<Writes>);

impl RedisRequest {
    /// `check` is the next step, if that checks the answers.
    pub(super) fn new(
        line: &str,
        to: Addressee,
        login: Login,
        check: Option<&Check>,
    ) -> Step<Self> {
        let command: Command = line.parse().map_err(Failure::broken)?;
        let keeps_name = check.is_some_and(|check| {
            matches!(check.comparison, Comparison::Error(_)) && !check.forbids_a_status()
        });
        Ok(Self { command, to, login, keeps_name })
    }

    /// Fails for a command whose effect no later step could see.
    pub(super) fn require_lasting_effect(&self) -> Step {
        if self.command.scope() == Some(Scope::Connection) {
            Err(Failure::broken(self.command.does_not_last()))
        } else {
            Ok(())
        }
    }

    /// One call for each receiver and key, and who should be there and is not.
    pub(super) async fn calls(
        &self,
        world: &mut World,
        repetition: &Repetition,
        patience: Duration,
    ) -> Step<(Vec<RedisCall>, Option<String>)> {
        let pattern =
            if let Repetition::EachKey(pattern) = repetition { Some(pattern) } else { None };
        require_key(&self.command, repetition)?;
        let is_wait = self.command.scope() == Some(Scope::LastWrite) && !self.keeps_name;
        let (all, missing) = if is_wait {
            (self.of_last_write(world, repetition)?, None)
        } else {
            self.receivers(world, pattern.is_some(), patience).await?
        };
        let client = world.client().await?;
        let connection = if is_wait {
            Connection::OfLastWrite
        } else {
            self.connection(world, &client, &all).await?
        };
        let mut calls = Vec::new();
        for mut receiver in all {
            self.log_in(world, &mut receiver.endpoint);
            let commands = match pattern {
                Some(pattern) => keys(world, &receiver, pattern)
                    .await?
                    .iter()
                    .map(|key| self.command.replacing(KEY, key))
                    .collect(),
                None => vec![self.command.clone()],
            };
            for command in commands {
                calls.push(RedisCall {
                    client: Arc::clone(&client),
                    receiver: receiver.clone(),
                    command,
                    connection: connection.clone(),
                    follows: matches!(self.to, Addressee::Master | Addressee::Service(_)),
                    is_probe: self.is_probe(),
                });
            }
        }
        Ok((calls, missing))
    }

    fn is_probe(&self) -> bool {
        match &self.login {
            Login::As { password: None, .. } => true,
            Login::As { user: None, .. } if self.command.is(PROBES) => true,
            _ => self.command.is("PING"),
        }
    }

    fn log_in(&self, world: &World, endpoint: &mut Endpoint) {
        match &self.login {
            Login::Usual => {}
            Login::Database(database) => endpoint.db = u32::try_from(*database).unwrap_or(u32::MAX),
            Login::As { user, password } => {
                password.iter().for_each(|password| world.evidence().secret(password));
                endpoint.username.clone_from(user);
                endpoint.password = password.as_deref().map(Into::into);
            }
        }
        if self.keeps_name {
            endpoint.renamed.retain(|name, _| !name.eq_ignore_ascii_case(&self.command.name()));
        }
    }

    async fn receivers(
        &self,
        world: &mut World,
        is_for_each_key: bool,
        patience: Duration,
    ) -> Step<(Vec<Receiver>, Option<String>)> {
        if let Addressee::Service(name) = &self.to {
            if is_for_each_key {
                return Err(Failure::broken(
                    "a Service may lead to only some of the keys; send the command to each master",
                ));
            }
            let (endpoint, place) = service(world, name, patience).await?;
            let is_held = world.engine.run.as_ref().is_some_and(|run| run.has_lasting_fault());
            let limits = if is_held { DURING_A_FAULT } else { Limits::PATIENT };
            return Ok((
                vec![Receiver { title: format!("the Service {name}"), place, endpoint, limits }],
                None,
            ));
        }
        let Receivers { all: instances, missing } = receivers(world, &self.to, patience).await?;
        let setting = self
            .command
            .words()
            .into_iter()
            .nth(if self.command.is("CONFIG") { 2 } else { 0 })
            .unwrap_or_default();
        let mut all = Vec::new();
        for instance in instances {
            let limits = if instance.answers { Limits::PATIENT } else { Limits::default() };
            all.push(Receiver {
                place: instance.place_of_setting(&setting),
                title: instance.name,
                endpoint: instance.endpoint,
                limits,
            });
        }
        let is_for_one = self.to == Addressee::Master
            && !is_for_each_key
            && self.command.scope() != Some(Scope::Server);
        if !is_for_one || all.is_empty() {
            return Ok((all, missing));
        }
        let others = all.split_off(1);
        if !others.is_empty()
            && self.differs_between_shards(&*world.client().await?, &all[0]).await?
        {
            for other in others {
                world.not_asked(
                    format!("master {}", other.title),
                    &format!("was not asked, only {}", all[0].title),
                );
            }
        }
        // A key of a shard without a master gets an error of its own.
        Ok((all, None))
    }

    /// A command with a key finds its shard. Redis knows whether it has one.
    async fn differs_between_shards(&self, client: &Client, receiver: &Receiver) -> Step<bool> {
        if let Some(scope) = self.command.scope() {
            return Ok(scope == Scope::Shard);
        }
        let words = self.command.words();
        let question: Vec<&str> =
            ["COMMAND", "GETKEYS"].into_iter().chain(words.iter().map(String::as_str)).collect();
        Ok(
            match client
                .command_within(&receiver.endpoint, &question, receiver.limits)
                .await?
                .answer
            {
                traffic::Answer::Value(keys) => keys.array().is_some_and(<[_]>::is_empty),
                traffic::Answer::Refused(error) => {
                    error.contains("no key arguments") || words.len() == 1
                }
                traffic::Answer::Unknown(_) => false,
            },
        )
    }

    /// A write that a later `WAIT` needs keeps its connection, and becomes the last write.
    async fn connection(
        &self,
        world: &mut World,
        client: &Client,
        all: &[Receiver],
    ) -> Step<Connection> {
        let is_awaited =
            world.stage.case.scenario.steps.iter().skip(world.step + 1).any(sends_wait);
        let Some(first) = all.first().filter(|_| is_awaited) else {
            forget_last_write(world);
            return Ok(Connection::New);
        };
        let info = client
            .command_within(
                &first.endpoint,
                &["COMMAND", "INFO", &self.command.name()],
                first.limits,
            )
            .await?;
        let flags = if let traffic::Answer::Value(info) = info.answer {
            info.to_json()[0][2].as_array().cloned()
        } else {
            None
        };
        // Without flags it may be a write: `COMMAND` is refused, or only the subcommands have
        // flags.
        let may_write =
            flags.is_none_or(|flags| flags.is_empty() || flags.contains(&"write".into()));
        let is_write = self.command.is(SCRIPTS) || may_write && !self.command.is_report();
        Ok(if is_write { Connection::ForWait(self.record_write(world)) } else { Connection::New })
    }

    /// A `WAIT` ends a series of writes, and so does a fault, after which another Redis may be
    /// master.
    fn record_write(&self, world: &mut World) -> Written {
        let mut earlier =
            world.state.get_mut::<LastWrite>().0.take().filter(|writes| writes.to == self.to);
        let steps = world.stage.case.scenario.steps.iter().take(world.step);
        earlier.take_if(|writes| {
            steps
                .skip(writes.step)
                .any(|step| sends_wait(step) || Property::InjectsFault.is_of(step))
        });
        let servers = earlier.map(|writes| writes.servers).unwrap_or_default();
        world.state.get_mut::<LastWrite>().0 =
            Some(Writes { to: self.to.clone(), step: world.step, servers: Arc::clone(&servers) });
        servers
    }

    fn of_last_write(&self, world: &World, repetition: &Repetition) -> Step<Vec<Receiver>> {
        match (&world.state.get::<LastWrite>().0, repetition) {
            (Some(writes), Repetition::Times(_)) if writes.to == self.to => Ok(writes
                .servers
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .values()
                .cloned()
                .collect()),
            _ => Err(no_write_before(&self.command)),
        }
    }
}

/// Any other request may write on a connection of its own, which a `WAIT` would not count.
pub(super) fn forget_last_write(world: &mut World) {
    world.state.get_mut::<LastWrite>().0 = None;
}

/// Whether the command may have reached the server that has its key.
fn has_arrived(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Error(error) => !error.starts_with("MOVED "),
        Outcome::Reply(_) | Outcome::Unknown(_) => true,
        Outcome::NotSent(_) | Outcome::SessionEnded => false,
    }
}

fn sends_wait(step: &gherkin::Step) -> bool {
    let line = Property::SendsRedisCommand.first_argument(step);
    line.is_some_and(|line| {
        line.parse().is_ok_and(|command: Command| command.scope() == Some(Scope::LastWrite))
    })
}

/// The keys of one Redis that match. Those beyond the limit count as not asked.
async fn keys(
    world: &mut World,
    Receiver { title, endpoint, .. }: &Receiver,
    pattern: &str,
) -> Step<BTreeSet<String>> {
    let (mut keys, mut cursor) = (BTreeSet::new(), "0".to_owned());
    loop {
        let page =
            world.command(endpoint, &["SCAN", &cursor, "MATCH", pattern, "COUNT", "1000"]).await;
        let page = page.map_err(|failure| {
            failure.undecided_if(Some(format!("the keys of {title} cannot be listed")))
        })?;
        keys.extend(
            page[1].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned),
        );
        if keys.extract_if(.., |key| key.contains(char::REPLACEMENT_CHARACTER)).count() > 0 {
            world.not_asked(
                format!("some keys of {title}"),
                "were not asked, because their names are no text",
            );
        }
        page[0].as_str().unwrap_or("0").clone_into(&mut cursor);
        if cursor == "0" {
            return Ok(keys);
        }
        if keys.len() >= MOST_REQUESTS {
            world.not_asked(
                format!("further keys of {title}"),
                &format!("were not asked, only the first {}", keys.len()),
            );
            return Ok(keys);
        }
    }
}

impl RedisCall {
    pub(super) fn origin(&self) -> Origin {
        Origin {
            title: self.receiver.title.clone(),
            place: Some(self.receiver.place.clone()),
            kind: Kind::Command(self.command.clone()),
        }
    }

    /// The connections are all open before the first command is sent, and until the last answer has
    /// come.
    pub(super) async fn send(&self, connections: usize) -> Step<Vec<Answer>> {
        let began = Instant::now();
        let outcomes = self.ask(&self.receiver, connections).await?;
        let outcomes =
            try_join_all(outcomes.into_iter().map(|outcome| self.redirected(outcome))).await?;
        let took = began.elapsed();
        outcomes
            .into_iter()
            .map(|outcome| Ok(Answer { took, ..self.answer(outcome, connections)? }))
            .collect()
    }

    async fn ask(&self, receiver: &Receiver, connections: usize) -> Step<Vec<Outcome>> {
        let address = format!("{}:{}", receiver.endpoint.host, receiver.endpoint.port);
        let question = Question {
            command: self.command.bytes().iter().cloned().map(Bytes).collect(),
            connections,
            wants_types: self.command.wants_types(),
            cursor: self.command.cursor().filter(|_| self.command.begins_at_first_page()),
            session: match self.connection {
                Connection::New => Session::None,
                Connection::ForWait(_) => Session::Keep(address.clone()),
                Connection::OfLastWrite => Session::Resume(address.clone()),
            },
            limits: self.receiver.limits,
        };
        let outcomes = self.client.ask(&receiver.endpoint, question).await?;
        if let Connection::ForWait(servers) = &self.connection
            && outcomes.iter().any(has_arrived)
        {
            servers
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(address, receiver.clone());
        }
        Ok(outcomes)
    }

    async fn redirected(&self, outcome: Outcome) -> Step<Outcome> {
        if let Outcome::Error(error) = &outcome
            && let Some((host, port)) = error
                .strip_prefix("MOVED ")
                .and_then(|moved| moved.split_once(' ')?.1.rsplit_once(':'))
            && self.follows
        {
            let endpoint = self
                .receiver
                .endpoint
                .at(host, port.parse().unwrap_or(self.receiver.endpoint.port));
            let owner = Receiver {
                title: format!("the master at {host}:{port}"),
                endpoint,
                ..self.receiver.clone()
            };
            return Ok(self.ask(&owner, 1).await?.remove(0));
        }
        Ok(outcome)
    }

    fn answer(&self, outcome: Outcome, connections: usize) -> Step<Answer> {
        let origin = self.origin();
        let error = match outcome {
            Outcome::Reply(tree) => return Ok(origin.reply(&self.command, &tree)),
            Outcome::Unknown(reason) => return Ok(origin.answer(Status::NoAnswer, &reason)),
            Outcome::SessionEnded => return Err(no_write_before(&self.command)),
            Outcome::NotSent(reason) if was_not_sent(&reason) => {
                return Ok(origin.answer(Status::NotSent, &reason));
            }
            // This error would pass for the refusal of a wrong password.
            Outcome::NotSent(error) if error.contains("without any password configured") => {
                return Err(Failure::violated(format!("{} asks for no password", origin.title))
                    .pointing_to(origin.place));
            }
            Outcome::NotSent(error) | Outcome::Error(error) => error,
        };
        // An error of Redis begins with its code in capitals.
        let is_of_redis = error.starts_with(char::is_uppercase) || self.command.is(SCRIPTS);
        let refused = match if is_of_redis {
            ErrorOrigin::of(&error, Some(&self.command))
        } else {
            ErrorOrigin::Connection
        } {
            ErrorOrigin::Login | ErrorOrigin::Connection if self.is_probe => ErrorOrigin::Request,
            ErrorOrigin::Connection if connections > 1 => ErrorOrigin::Request,
            other => other,
        };
        Ok(origin.answer(Status::Error(refused), &error))
    }
}
