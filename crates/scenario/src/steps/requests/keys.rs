//! Remembers the keys that a scenario has written or found.
//!
//! Redis gives the same empty answer for a drained list as for a mistyped key. Only the history of
//! the scenario can distinguish the two.
//!
//! The history holds *names*. A name is a key, such as `cart`, or a key with one of its fields or
//! members, such as `cart tea`.

use super::{
    answer::{AnswerKind, AnswerStatus, ErrorOrigin, RequestAnswer},
    typed::Shape,
};
use crate::steps::{
    World,
    words::{CommandScope, StepCommand},
};
use cucumber::gherkin::{Step, StepType};
use redis_conformance_plan::spec::Property;
use std::collections::{HashMap, HashSet};

/// The keys that the scenario has seen so far.
#[derive(Default)]
struct KeyHistory {
    /// The names that a command has changed or found, each with the first step that did.
    known: HashMap<String, usize>,
    /// The known names that a command has deleted, or given an expiry.
    removed: HashSet<String>,
    /// The known names that a command has deleted.
    deleted: HashSet<String>,
}

/// Adds the keys of these answers to the history. Then it sets two flags of each empty answer,
/// which later checks read:
///
/// * `is_of_unknown_key`: the command lists a key that the scenario has never seen, so the key may
///   be mistyped.
/// * `is_of_removed_key`: the scenario has seen the key, and its own commands, not a fault, explain
///   that the key is gone.
pub(super) fn mark_empty_answers(world: &mut World, answers: &mut [RequestAnswer]) {
    let may_have_lost_data =
        world.stage.case.scenario.steps.iter().take(world.step_index).any(may_lose_data);
    let step = world.step_index;
    let history = world.state.get_mut::<KeyHistory>();

    for answer in answers.iter().filter(|answer| has_content(answer)) {
        if let Some(command) = answer.source.kind.command() {
            history.record(&command, step);
        }
    }

    for answer in answers {
        let command = answer.source.kind.command();
        if answer.value.text.is_empty() {
            // A command such as `LRANGE jobs 0 -1` lists a key. Its empty answer shows that the key
            // does not exist.
            let key = command.as_ref().and_then(StepCommand::listed_key);
            answer.is_of_unknown_key = key.is_some_and(|key| !history.known.contains_key(&key));
        }

        if is_nil_or_empty(answer)
            && let Some(names) = command.as_ref().and_then(names_read_by)
        {
            // After a step such as a restart, a key counts as removed only if a command has deleted
            // it or given it an expiry. Otherwise, a check that a balance `is not 0` would pass
            // because the restart has lost the balance.
            let was_removed_by_command = names.iter().any(|name| history.removed.contains(name));
            let is_removal_expected = was_removed_by_command || !may_have_lost_data;
            let was_known = names.iter().all(|name| history.known.contains_key(name));
            answer.is_of_removed_key = is_removal_expected && was_known;
        }
    }
}

/// Whether the answer shows that a fault of Redis has taken a key that the scenario had before.
pub(super) fn shows_lost_key(world: &World, answer: &RequestAnswer) -> bool {
    let Some(command) = answer.source.kind.command() else { return false };
    if !finds_nothing(&command, answer) {
        return false;
    }

    let timeline = &world.fault_timeline;
    let history = world.state.get::<KeyHistory>();
    let was_there_at_fault = |name: &String| {
        let first_step = history.known.get(name).filter(|_| !history.deleted.contains(name));
        first_step.is_some_and(|step| timeline.has_hit_redis_since(*step))
    };
    match command.scope() {
        None => key_names(&command).iter().any(was_there_at_fault),
        // `DBSIZE` and `KEYS` ask about all keys, whoever wrote them.
        Some(CommandScope::Shard) => {
            !command.is_one_of("PUBSUB") && timeline.has_hit_redis_since(0)
        }
        Some(_) => false,
    }
}

/// Whether the answer is what the command gives for a missing key.
fn finds_nothing(command: &StepCommand, answer: &RequestAnswer) -> bool {
    match answer.status {
        // `XINFO STREAM` and `XREADGROUP` fail without their stream.
        AnswerStatus::Error(origin) | AnswerStatus::PrintedError(origin) => {
            origin == ErrorOrigin::Execution
        }
        status if !status.is_success() => false,
        // The 0 of `GET` is a value that the key really has.
        _ if names_read_by(command).is_some() => is_nil_or_empty(answer),
        _ => !has_content(answer),
    }
}

impl KeyHistory {
    fn record(&mut self, command: &StepCommand, step: usize) {
        for name in key_names(command) {
            self.known.entry(name).or_insert(step);
        }
        if deletes(command) {
            self.deleted.extend(key_names(command));
        }
        if deletes(command) || sets_expiry(command) {
            self.removed.extend(key_names(command));
        }
    }
}

/// Whether Redis may lose data through this step, for example through a restart or a failover.
fn may_lose_data(step: &Step) -> bool {
    const HARMLESS: [Property; 5] = [
        Property::KeepsAnswer,
        Property::OnlyReads,
        Property::OnlyWaits,
        Property::SendsHttpRequest,
        Property::StartsRedis,
    ];

    if let Some(line) = Property::SendsRedisCommand.first_argument(step) {
        let Ok(command) = line.parse::<StepCommand>() else { return false };
        return command.is_one_of("CLUSTER DEBUG FAILOVER REPLICAOF SENTINEL SHUTDOWN SLAVEOF");
    }

    let is_action = step.ty != StepType::Then;
    is_action && !HARMLESS.iter().any(|property| property.applies_to(step))
}

fn deletes(command: &StepCommand) -> bool {
    command.is_one_of("DEL GETDEL HDEL UNLINK ZREM")
}

fn sets_expiry(command: &StepCommand) -> bool {
    let is_set_with_expiry = command.is_one_of("SET") && command.has_option("EX EXAT PX PXAT");
    is_set_with_expiry || command.is_one_of("EXPIRE EXPIREAT PEXPIRE PEXPIREAT PSETEX SETEX")
}

/// Returns the names that the command may touch.
///
/// `HSET cart tea 2` gives `cart tea`, `cart 2` and `cart`: values are taken for fields too.
/// `SET a 1` gives only `a`. For a command that is not listed here, every argument is taken for a
/// key.
fn key_names(command: &StepCommand) -> Vec<String> {
    if let [_, key, fields @ ..] = &command.words()[..]
        && command
            .is_one_of("HDEL HEXISTS HGET HINCRBY HMSET HSET HSETNX SADD ZADD ZINCRBY ZREM ZSCORE")
    {
        let mut names: Vec<String> = fields.iter().map(|field| format!("{key} {field}")).collect();
        names.push(key.clone());
        return names;
    }

    let arguments = command.words().into_iter().skip(1);
    let has_one_key = command.is_one_of(
        "APPEND GETEX GETSET JSON.GET LINDEX LPOP LPUSH PSETEX RPOP \
                                  RPUSH SET SETEX SETNX SPOP XADD",
    );
    if has_one_key { arguments.take(1).collect() } else { arguments.collect() }
}

/// Returns the names whose content the command returns, such as `cart tea` and `cart` for
/// `HGET cart tea`. Returns `None` for a command that returns no content, such as `EXISTS`.
fn names_read_by(command: &StepCommand) -> Option<Vec<String>> {
    if command.is_one_of("GET GETDEL GETEX HGET JSON.GET LINDEX LPOP RPOP SPOP ZSCORE") {
        return Some(key_names(command));
    }
    command.listed_key().map(|key| vec![key])
}

/// Whether the answer is nil or an empty collection. An empty text counts only in the output of
/// `redis-cli`, which prints nil as an empty line.
fn is_nil_or_empty(answer: &RequestAnswer) -> bool {
    match (&answer.value.shape, &answer.source.kind) {
        (Shape::Nothing, _) => true,
        // In a direct reply of Redis, an empty text is a value that the key really has.
        (Shape::Text, AnswerKind::Command(_)) => false,
        _ => answer.value.text.is_empty(),
    }
}

/// Whether the answer shows that the command changed or found something.
fn has_content(answer: &RequestAnswer) -> bool {
    // These are the ways in which commands answer that a key is missing, or that nothing changed.
    // For example, `DEL` replies 0, `TTL` replies -2, and `TYPE` replies `none`.
    answer.status.is_success()
        && !["", "0", "-2", "none", "(nil)"].contains(&answer.value.text.as_str())
}
