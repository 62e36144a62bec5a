//! Sends the Redis command of a step: finds its receivers, chooses the connection, and turns the
//! reply or the error into an answer that later steps can check.
//!
//! The step names an *addressee*, such as `each replica`. The *receivers* are the servers that the
//! addressee stands for. A step's [`RedisRequest`] becomes one [`RedisCall`] for each receiver and
//! key.
//!
//! A call normally opens a new connection. But `WAIT` counts only the writes of its own connection,
//! so the connection of a write stays open if a later step sends `WAIT`.

use super::{
    addressee::{ReceivingInstances, await_receivers, service_endpoint},
    answer::{AnswerKind, AnswerSource, AnswerStatus, ErrorOrigin, RequestAnswer},
    form::{KEY_PLACEHOLDER, no_write_before, require_key},
};
use crate::steps::{
    Failure, StepResult, World,
    words::{
        Addressee, CheckComparison, CommandScope, LoginOverride, MAX_REQUESTS, Repetition,
        StepCheck, StepCommand,
    },
    world::runtime::ServerInstance,
};
use cucumber::gherkin;
use futures::future::try_join_all;
use redis_conformance_manifest::Place;
use redis_conformance_plan::spec::Property;
use redis_conformance_traffic as traffic;
use redis_conformance_traffic::{
    Bytes, Client, CommandOutcome, CommandRequest, Endpoint, Limits, SessionMode, was_not_sent,
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

/// The timeouts of a command to a Service while an injected fault has not been healed yet.
const LIMITS_DURING_FAULT: Limits = Limits { connect_ms: 5000, answer_ms: 5000 };
/// If a step sends one of these commands with a password and no user, it only tests whether the
/// login works. Spaces separate the names, as [`StepCommand::is_one_of`] expects.
const LOGIN_PROBE_COMMANDS: &str = "DBSIZE ECHO EXISTS GET INFO";
/// The commands that run a script. They may write, although `COMMAND INFO` does not say so.
const SCRIPT_COMMANDS: &str = "EVAL EVALSHA FCALL";

/// A Redis command as a step writes it, with its addressee and login.
#[derive(Clone)]
pub(super) struct RedisRequest {
    pub(super) command: StepCommand,
    pub(super) addressee: Addressee,
    login: LoginOverride,
    /// Whether the next step expects an error. Usually, a command that `rename-command` has renamed
    /// is sent under its new name. But a step that expects `FLUSHALL` to be refused must send that
    /// very name.
    pub(super) expects_refusal: bool,
}

/// The calls that one request consists of.
pub(super) struct RedisCalls {
    pub(super) calls: Vec<RedisCall>,
    /// Describes the receivers that should be running and are not.
    pub(super) missing_message: Option<String>,
}

/// A command for one receiver.
#[derive(Clone)]
pub(super) struct RedisCall {
    client: Arc<Client>,
    pub(super) receiver: Receiver,
    pub(super) command: StepCommand,
    connection: ConnectionUse,
    /// Whether the call follows `MOVED`, as a cluster client does.
    follows_redirects: bool,
    /// Whether the step tests the login or the connection, and not the command itself, as a `GET`
    /// without a password does.
    is_probe: bool,
}

/// A Redis, a Sentinel or a Service that gets a command.
#[derive(Clone)]
pub(super) struct Receiver {
    /// Its name in messages.
    title: String,
    /// The location in the manifests that a failure points to.
    place: Place,
    pub(super) endpoint: Endpoint,
    /// The timeouts for the connection and for the reply.
    pub(super) limits: Limits,
}

/// The receivers that an addressee stands for: a Service, or Redis or Sentinel instances.
struct ReceiverSet {
    running: Vec<Receiver>,
    /// Describes the receivers that should be running and are not.
    missing_message: Option<String>,
}

/// The servers that have taken writes, by their address. Their connections stay open for a `WAIT`.
type WrittenServers = Arc<Mutex<BTreeMap<String, Receiver>>>;

/// Which connection a call uses.
#[derive(Clone)]
enum ConnectionUse {
    /// A connection for this call only.
    New,
    /// A connection that stays open for a later `WAIT`. The call adds its server to the map.
    KeepForWait(WrittenServers),
    /// The connection that the last write has left open.
    ResumeLastWrite,
}

/// Consecutive writes to one addressee, which a single `WAIT` covers. On a Cluster they may reach
/// several shards, and the `WAIT` then goes to each of them.
struct WriteSeries {
    addressee: Addressee,
    /// The index of the step that sent the last write.
    last_step: usize,
    servers: WrittenServers,
}

/// Scenario state: the writes that the next `WAIT` refers to.
#[derive(Default)]
struct LastWrite(Option<WriteSeries>);

impl RedisRequest {
    /// Parses a command line. `check` is the next step of the scenario, if that step checks the
    /// answers.
    pub(super) fn new(
        line: &str,
        addressee: Addressee,
        login: LoginOverride,
        check: Option<&StepCheck>,
    ) -> StepResult<Self> {
        let command: StepCommand = line.parse().map_err(Failure::broken)?;
        // `none of the answers is an error` also compares with an error, but does not expect one.
        let expects_refusal = check.is_some_and(|check| {
            matches!(check.comparison, CheckComparison::Error(_)) && !check.forbids_a_status()
        });
        Ok(Self { command, addressee, login, expects_refusal })
    }

    /// Fails for a command whose effect ends with its connection, because no later step could see
    /// that effect.
    pub(super) fn require_lasting_effect(&self) -> StepResult {
        if self.command.scope() == Some(CommandScope::Connection) {
            Err(Failure::broken(self.command.connection_state_error()))
        } else {
            Ok(())
        }
    }

    /// Prepares one call for each receiver and key.
    pub(super) async fn prepare_calls(
        &self,
        world: &mut World,
        repetition: &Repetition,
        timeout: Duration,
    ) -> StepResult<RedisCalls> {
        require_key(&self.command, repetition)?;
        let key_pattern = match repetition {
            Repetition::EachKey(pattern) => Some(pattern),
            _ => None,
        };

        // A `WAIT` goes to the servers of the last write, on the connections that are still open.
        // But if the step expects Redis to refuse it, it is sent like any other command.
        let is_wait =
            self.command.scope() == Some(CommandScope::LastWrite) && !self.expects_refusal;
        let ReceiverSet { running, missing_message } = if is_wait {
            ReceiverSet {
                running: self.receivers_of_last_write(world, repetition)?,
                missing_message: None,
            }
        } else {
            self.find_receivers(world, key_pattern.is_some(), timeout).await?
        };

        let client = world.get_or_start_client().await?;
        let connection = if is_wait {
            ConnectionUse::ResumeLastWrite
        } else {
            self.choose_connection(world, &client, &running).await?
        };

        let mut calls = Vec::new();
        for mut receiver in running {
            self.configure_endpoint(world, &mut receiver.endpoint);
            let commands = match key_pattern {
                Some(pattern) => {
                    let keys = scan_keys(world, &receiver, pattern).await?;
                    keys.iter().map(|key| self.command.replacing(KEY_PLACEHOLDER, key)).collect()
                }
                None => vec![self.command.clone()],
            };
            for command in commands {
                calls.push(RedisCall {
                    client: Arc::clone(&client),
                    receiver: receiver.clone(),
                    command,
                    connection: connection.clone(),
                    follows_redirects: matches!(
                        self.addressee,
                        Addressee::Master | Addressee::Service(_)
                    ),
                    is_probe: self.is_probe(),
                });
            }
        }
        Ok(RedisCalls { calls, missing_message })
    }

    /// Whether the step tests the login or the connection, and not the command itself.
    fn is_probe(&self) -> bool {
        match &self.login {
            // The step says `without a password`.
            LoginOverride::As { password: None, .. } => true,
            // The step says `with the password "…"`, and names no user.
            LoginOverride::As { user: None, .. }
                if self.command.is_one_of(LOGIN_PROBE_COMMANDS) =>
            {
                true
            }
            _ => self.command.is_one_of("PING"),
        }
    }

    /// Gives the endpoint the step's login, and undoes `rename-command` if the step needs that.
    fn configure_endpoint(&self, world: &World, endpoint: &mut Endpoint) {
        match &self.login {
            LoginOverride::Usual => {}
            LoginOverride::Database(database) => {
                endpoint.db = u32::try_from(*database).unwrap_or(u32::MAX);
            }
            LoginOverride::As { user, password } => {
                if let Some(password) = password {
                    world.evidence().secret(password);
                }
                endpoint.username.clone_from(user);
                endpoint.password = password.as_deref().map(Into::into);
            }
        }

        if self.expects_refusal {
            endpoint.renamed.retain(|name, _| !name.eq_ignore_ascii_case(&self.command.name()));
        }
    }

    /// Looks up the Service or the running servers that the addressee stands for.
    async fn find_receivers(
        &self,
        world: &mut World,
        is_for_each_key: bool,
        timeout: Duration,
    ) -> StepResult<ReceiverSet> {
        if let Addressee::Service(name) = &self.addressee {
            if is_for_each_key {
                return Err(Failure::broken(
                    "a Service may lead to only some of the keys; send the command to each master",
                ));
            }
            let receiver = service_receiver(world, name, timeout).await?;
            return Ok(ReceiverSet { running: vec![receiver], missing_message: None });
        }

        let ReceivingInstances { instances, missing_message } =
            await_receivers(world, &self.addressee, timeout).await?;
        let mut running: Vec<Receiver> =
            instances.into_iter().map(|instance| self.instance_receiver(instance)).collect();
        // In a Cluster, `the master` stands for one master in each shard. A command that acts on a
        // server, such as `CONFIG SET`, goes to all of them, and so does a command for each key.
        // Any other command is sent once.
        let needs_one_master = self.addressee == Addressee::Master
            && !is_for_each_key
            && self.command.scope() != Some(CommandScope::Server);
        if !needs_one_master || running.is_empty() {
            return Ok(ReceiverSet { running, missing_message });
        }

        // Only the first master gets the command. If the others could answer differently, as they
        // do to `DBSIZE`, the report lists them as not checked.
        let other_masters = running.split_off(1);
        if !other_masters.is_empty() {
            let first = &running[0];
            let client = world.get_or_start_client().await?;
            if self.differs_between_shards(&client, first).await? {
                for other in other_masters {
                    world.record_not_checked(
                        format!("master {}", other.title),
                        &format!("was not asked, only {}; send it to each master", first.title),
                    );
                }
            }
        }
        // Missing masters need no message here: if the key's shard has no master, the command
        // itself gets an error.
        Ok(ReceiverSet { running, missing_message: None })
    }

    /// Returns the receiver for a Redis or a Sentinel. If the server answered the last poll, it
    /// gets long timeouts.
    fn instance_receiver(&self, instance: ServerInstance) -> Receiver {
        // A failure points to the line of the setting that the command is about. In
        // `CONFIG GET name` and `CONFIG SET name …`, the third word names it. For any other
        // command, its own name is tried. If there is no such setting, the line is that of the
        // container.
        let setting_position = if self.command.is_one_of("CONFIG") { 2 } else { 0 };
        let setting = self.command.words().into_iter().nth(setting_position).unwrap_or_default();
        let limits = if instance.is_responsive { Limits::PATIENT } else { Limits::default() };
        Receiver {
            place: instance.place_of_setting(&setting),
            title: instance.name,
            endpoint: instance.endpoint,
            limits,
        }
    }

    /// Whether another shard could answer differently. That is not so for a command with a key,
    /// which is redirected to the key's shard. `COMMAND GETKEYS` shows whether the command has a
    /// key.
    async fn differs_between_shards(
        &self,
        client: &Client,
        receiver: &Receiver,
    ) -> StepResult<bool> {
        if let Some(scope) = self.command.scope() {
            return Ok(scope == CommandScope::Shard);
        }

        let words = self.command.words();
        let mut get_keys = vec!["COMMAND", "GETKEYS"];
        get_keys.extend(words.iter().map(String::as_str));
        let reply = client.command_within(&receiver.endpoint, &get_keys, receiver.limits).await?;
        let has_no_key = match reply.answer {
            traffic::Answer::Value(keys) => keys.array().is_some_and(<[_]>::is_empty),
            traffic::Answer::Refused(error) => {
                let has_no_arguments = words.len() == 1;
                error.contains("no key arguments") || has_no_arguments
            }
            traffic::Answer::Unknown(_) => false,
        };
        Ok(has_no_key)
    }

    /// Chooses the connection for a command other than `WAIT`. If the command may write and a later
    /// step sends `WAIT`, its connection stays open and the write is recorded. Any other command
    /// gets a new connection.
    async fn choose_connection(
        &self,
        world: &mut World,
        client: &Client,
        running: &[Receiver],
    ) -> StepResult<ConnectionUse> {
        let has_later_wait =
            world.stage.case.scenario.steps.iter().skip(world.step_index + 1).any(sends_wait);
        if !has_later_wait || running.is_empty() {
            forget_last_write(world);
            return Ok(ConnectionUse::New);
        }

        if self.may_write(client, &running[0]).await? {
            Ok(ConnectionUse::KeepForWait(self.record_write(world)))
        } else {
            Ok(ConnectionUse::New)
        }
    }

    /// Asks Redis whether the command may write.
    async fn may_write(&self, client: &Client, receiver: &Receiver) -> StepResult<bool> {
        let name = self.command.name();
        let command_info = ["COMMAND", "INFO", name.as_str()];
        let reply =
            client.command_within(&receiver.endpoint, &command_info, receiver.limits).await?;

        // The reply has one entry, whose third item lists the flags.
        let flags = match reply.answer {
            traffic::Answer::Value(entries) => entries.to_json()[0][2].as_array().cloned(),
            _ => None,
        };
        // There are no flags if Redis refuses `COMMAND`, or if only the subcommands have flags. The
        // command may then be a write, unless it is a report about the server, such as `CONFIG`.
        let flags_allow_write =
            flags.is_none_or(|flags| flags.is_empty() || flags.contains(&"write".into()));
        let is_script = self.command.is_one_of(SCRIPT_COMMANDS);
        Ok(is_script || (flags_allow_write && !self.command.has_fields_named_by_redis()))
    }

    /// Adds this write to the current series, or starts a new series. Returns the servers of the
    /// series.
    fn record_write(&self, world: &mut World) -> WrittenServers {
        let earlier = world.state.get_mut::<LastWrite>().0.take();
        let servers = match earlier {
            Some(series) if series.addressee == self.addressee && !series.has_ended(world) => {
                series.servers
            }
            _ => WrittenServers::default(),
        };

        let series = WriteSeries {
            addressee: self.addressee.clone(),
            last_step: world.step_index,
            servers: Arc::clone(&servers),
        };
        world.state.get_mut::<LastWrite>().0 = Some(series);
        servers
    }

    /// Returns the servers that a `WAIT` goes to. Fails if no write to the same addressee precedes
    /// it.
    fn receivers_of_last_write(
        &self,
        world: &World,
        repetition: &Repetition,
    ) -> StepResult<Vec<Receiver>> {
        match (&world.state.get::<LastWrite>().0, repetition) {
            (Some(series), Repetition::Times(_)) if series.addressee == self.addressee => {
                let servers = series.servers.lock().unwrap_or_else(PoisonError::into_inner);
                Ok(servers.values().cloned().collect())
            }
            _ => Err(no_write_before(&self.command)),
        }
    }
}

impl WriteSeries {
    /// Whether a step since the last write has ended the series. A `WAIT` ends it. So does a fault,
    /// because another Redis may be master afterwards.
    fn has_ended(&self, world: &World) -> bool {
        let earlier_steps = world.stage.case.scenario.steps.iter().take(world.step_index);
        let mut steps_since = earlier_steps.skip(self.last_step);
        steps_since.any(|step| sends_wait(step) || Property::InjectsFault.applies_to(step))
    }
}

/// Ends the series of writes. Call it for a request that may write on a connection of its own,
/// because a `WAIT` would not count that write.
pub(super) fn forget_last_write(world: &mut World) {
    world.state.get_mut::<LastWrite>().0 = None;
}

async fn service_receiver(
    world: &mut World,
    name: &str,
    timeout: Duration,
) -> StepResult<Receiver> {
    let (endpoint, place) = service_endpoint(world, name, timeout).await?;
    let is_during_fault = world.engine.run.as_ref().is_some_and(|run| run.lasting.any());
    let limits = if is_during_fault { LIMITS_DURING_FAULT } else { Limits::PATIENT };
    Ok(Receiver { title: format!("the Service {name}"), place, endpoint, limits })
}

/// Whether the command may have reached the server that has its key.
fn may_have_arrived(outcome: &CommandOutcome) -> bool {
    match outcome {
        CommandOutcome::Error(error) => !error.starts_with("MOVED "),
        CommandOutcome::Reply(_) | CommandOutcome::Unknown(_) => true,
        CommandOutcome::NotSent(_) | CommandOutcome::SessionEnded => false,
    }
}

/// Whether the step sends `WAIT`, or another command that refers to the last write.
fn sends_wait(step: &gherkin::Step) -> bool {
    let Some(line) = Property::SendsRedisCommand.first_argument(step) else {
        return false;
    };
    line.parse::<StepCommand>()
        .is_ok_and(|command| command.scope() == Some(CommandScope::LastWrite))
}

/// Returns the keys of one Redis that match the pattern. The scan stops once it has
/// [`MAX_REQUESTS`] keys, and it skips keys whose names are not UTF-8. The report lists both kinds
/// of keys as not checked.
async fn scan_keys(
    world: &mut World,
    receiver: &Receiver,
    pattern: &str,
) -> StepResult<BTreeSet<String>> {
    let Receiver { title, endpoint, .. } = receiver;
    let mut keys = BTreeSet::new();
    let mut cursor = "0".to_owned();
    loop {
        let reply =
            world.command(endpoint, &["SCAN", &cursor, "MATCH", pattern, "COUNT", "1000"]).await;
        let page = reply.map_err(|failure| {
            failure.undecided_if(Some(format!("the keys of {title} cannot be listed")))
        })?;

        // A page consists of the next cursor and a list of keys.
        cursor = page[0].as_str().unwrap_or("0").to_owned();
        let mut has_binary_key = false;
        for key in page[1].as_array().into_iter().flatten().filter_map(Value::as_str) {
            if key.contains(char::REPLACEMENT_CHARACTER) {
                has_binary_key = true;
            } else {
                keys.insert(key.to_owned());
            }
        }
        if has_binary_key {
            world.record_not_checked(
                format!("some keys of {title}"),
                "were not asked, because their names are no text",
            );
        }

        if cursor == "0" {
            return Ok(keys);
        }
        if keys.len() >= MAX_REQUESTS {
            world.record_not_checked(
                format!("further keys of {title}"),
                &format!("were not asked, only the first {}", keys.len()),
            );
            return Ok(keys);
        }
    }
}

impl RedisCall {
    /// Describes the command and its receiver, for the answers that this call produces.
    pub(super) fn answer_source(&self) -> AnswerSource {
        AnswerSource {
            title: self.receiver.title.clone(),
            place: Some(self.receiver.place.clone()),
            kind: AnswerKind::Command(self.command.clone()),
        }
    }

    /// Sends the command once on each of several connections. All connections are opened before the
    /// first command is sent, and stay open until the last answer has come.
    pub(super) async fn send(&self, connections: usize) -> StepResult<Vec<RequestAnswer>> {
        let started_at = Instant::now();
        let outcomes = self.send_to(&self.receiver, connections).await?;
        let redirects = outcomes.into_iter().map(|outcome| self.follow_redirect(outcome));
        let outcomes = try_join_all(redirects).await?;
        let duration = started_at.elapsed();

        let mut answers = Vec::new();
        for outcome in outcomes {
            answers.push(RequestAnswer { duration, ..self.answer_from(outcome, connections)? });
        }
        Ok(answers)
    }

    /// Sends the command to this receiver, and returns an outcome for each connection. If the
    /// connection stays open for a `WAIT`, the receiver is added to the series of writes.
    async fn send_to(
        &self,
        receiver: &Receiver,
        connections: usize,
    ) -> StepResult<Vec<CommandOutcome>> {
        let address = format!("{}:{}", receiver.endpoint.host, receiver.endpoint.port);
        let session = match self.connection {
            ConnectionUse::New => SessionMode::None,
            ConnectionUse::KeepForWait(_) => SessionMode::Keep(address.clone()),
            ConnectionUse::ResumeLastWrite => SessionMode::Resume(address.clone()),
        };
        // If the client knows which word of a `SCAN` is the cursor, it fetches all pages. That is
        // wanted only for a scan that starts with the cursor 0.
        let cursor =
            if self.command.begins_at_first_page() { self.command.cursor_position() } else { None };
        let request = CommandRequest {
            command: self.command.bytes().iter().cloned().map(Bytes).collect(),
            connections,
            wants_types: self.command.wants_types(),
            cursor,
            session,
            limits: self.receiver.limits,
        };
        let outcomes = self.client.send_step_command(&receiver.endpoint, request).await?;

        if let ConnectionUse::KeepForWait(servers) = &self.connection
            && outcomes.iter().any(may_have_arrived)
        {
            let mut servers = servers.lock().unwrap_or_else(PoisonError::into_inner);
            servers.insert(address, receiver.clone());
        }
        Ok(outcomes)
    }

    /// After a `MOVED` error, sends the command again to the master that the error names. Any other
    /// outcome is returned unchanged.
    async fn follow_redirect(&self, outcome: CommandOutcome) -> StepResult<CommandOutcome> {
        if self.follows_redirects
            && let CommandOutcome::Error(error) = &outcome
            && let Some(key_owner) = self.redirect_target(error)
        {
            let connections = 1;
            let mut outcomes = self.send_to(&key_owner, connections).await?;
            return Ok(outcomes.remove(0));
        }
        Ok(outcome)
    }

    /// Returns the receiver that an error of the form `MOVED slot host:port` names.
    fn redirect_target(&self, error: &str) -> Option<Receiver> {
        let (_slot, address) = error.strip_prefix("MOVED ")?.split_once(' ')?;
        let (host, port) = address.rsplit_once(':')?;
        let port_number = port.parse().unwrap_or(self.receiver.endpoint.port);
        Some(Receiver {
            title: format!("the master at {host}:{port}"),
            endpoint: self.receiver.endpoint.at(host, port_number),
            ..self.receiver.clone()
        })
    }

    fn answer_from(
        &self,
        outcome: CommandOutcome,
        connections: usize,
    ) -> StepResult<RequestAnswer> {
        let source = self.answer_source();
        match outcome {
            CommandOutcome::Reply(tree) => Ok(source.reply_answer(&self.command, &tree)),
            CommandOutcome::Unknown(reason) => {
                Ok(source.text_answer(AnswerStatus::NoAnswer, &reason))
            }
            // The connection of the last write is gone, so a `WAIT` has nothing to count.
            CommandOutcome::SessionEnded => Err(no_write_before(&self.command)),
            // The connection did not open. In the other cases of `NotSent` below, its handshake
            // failed, for example at the login.
            CommandOutcome::NotSent(reason) if was_not_sent(&reason) => {
                Ok(source.text_answer(AnswerStatus::NotSent, &reason))
            }
            // A Redis without a password refuses every `AUTH`. If that were an ordinary error, a
            // step that expects a wrong password to be refused would pass on an unprotected Redis.
            CommandOutcome::NotSent(error) if error.contains("without any password configured") => {
                let failure = Failure::violated(format!("{} asks for no password", source.title));
                Err(failure.pointing_to(source.place))
            }
            CommandOutcome::NotSent(error) | CommandOutcome::Error(error) => {
                let status = AnswerStatus::Error(self.classify_error(&error, connections));
                Ok(source.text_answer(status, &error))
            }
        }
    }

    /// Decides at which stage the request failed.
    ///
    /// A refused login or connection usually says nothing about the command. But it is the very
    /// thing that a step asks about if it tests the login, or opens several connections to test
    /// `maxclients`. It then counts as a refusal of the request itself.
    fn classify_error(&self, error: &str, connections: usize) -> ErrorOrigin {
        // An error of Redis begins with its code in capitals, but a script may return any text.
        // Anything else is an error of the connection.
        let is_from_redis =
            error.starts_with(char::is_uppercase) || self.command.is_one_of(SCRIPT_COMMANDS);
        let error_origin = if is_from_redis {
            ErrorOrigin::classify(error, Some(&self.command))
        } else {
            ErrorOrigin::Connection
        };

        match error_origin {
            ErrorOrigin::Login | ErrorOrigin::Connection if self.is_probe => ErrorOrigin::Request,
            ErrorOrigin::Connection if connections > 1 => ErrorOrigin::Request,
            other => other,
        }
    }
}
