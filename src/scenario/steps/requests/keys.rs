//! Remembers the keys that a scenario has written or found. Redis answers for a drained list as for
//! a mistyped one.

use super::{
    answer::{Answer, Kind},
    typed::Shape,
};
use crate::{
    plan::spec::Property,
    scenario::steps::{World, words::Command},
};
use cucumber::gherkin::{Step, StepType};
use std::collections::HashSet;

#[derive(Default)]
struct Keys {
    /// The arguments of each command that did or found something.
    known: HashSet<String>,
    /// Those that a command has deleted, or given an expiry.
    ended: HashSet<String>,
}

/// Learns from these answers, and marks each that is empty by whether its key was seen before.
pub(super) fn mark_unknown(world: &mut World, answers: &mut [Answer]) {
    let may_be_lost = world.stage.case.scenario.steps.iter().take(world.step).any(may_lose_data);
    let Keys { known, ended } = world.state.get_mut::<Keys>();
    for command in answers
        .iter()
        .filter(|answer| has_content(answer))
        .filter_map(|answer| answer.origin.kind.command())
    {
        known.extend(names(&command));
        if ends_key(&command) {
            ended.extend(names(&command));
        }
    }

    for answer in answers.iter_mut().filter(|answer| answer.value.text.is_empty()) {
        let key = answer.origin.kind.command().and_then(|command| command.listed_key());
        answer.is_of_unknown_key = key.is_some_and(|key| !known.contains(&key));
    }
    for answer in answers.iter_mut().filter(|answer| is_empty(answer)) {
        let Some(read) = answer.origin.kind.command().and_then(|command| names_read_by(&command))
        else {
            continue;
        };
        // "The balance is not 0" must not hold because a restart has lost it.
        let is_explained = !may_be_lost || read.iter().any(|name| ended.contains(name));
        answer.is_of_removed_key = is_explained && read.iter().all(|name| known.contains(name));
    }
}

fn may_lose_data(step: &Step) -> bool {
    use Property::{
        KeepsAnswer, OnlyReads, OnlyWaits, SendsHttpRequest, SendsRedisCommand, StartsRedis,
    };
    if let Some(line) = SendsRedisCommand.first_argument(step) {
        return line.parse::<Command>().is_ok_and(|command| {
            command.is("CLUSTER DEBUG FAILOVER REPLICAOF SENTINEL SHUTDOWN SLAVEOF")
        });
    }
    step.ty != StepType::Then
        && ![KeepsAnswer, OnlyReads, OnlyWaits, SendsHttpRequest, StartsRedis]
            .iter()
            .any(|harmless| harmless.is_of(step))
}

fn ends_key(command: &Command) -> bool {
    let has_expiry = command.is("SET") && command.has_option("EX EXAT PX PXAT");
    has_expiry
        || command.is("DEL EXPIRE EXPIREAT GETDEL HDEL PEXPIRE PEXPIREAT PSETEX SETEX UNLINK ZREM")
}

/// The arguments that may name a key. A field or a member has its key in front.
fn names(command: &Command) -> Vec<String> {
    if let [_, key, parts @ ..] = &command.words()[..]
        && command.is("HDEL HEXISTS HGET HINCRBY HMSET HSET HSETNX SADD ZADD ZINCRBY ZREM ZSCORE")
    {
        return parts.iter().map(|part| format!("{key} {part}")).chain([key.clone()]).collect();
    }

    let has_one_name = command.is("APPEND GETEX GETSET JSON.GET LINDEX LPOP LPUSH PSETEX RPOP \
                                   RPUSH SET SETEX SETNX SPOP XADD");
    command.words().into_iter().skip(1).take(if has_one_name { 1 } else { usize::MAX }).collect()
}

/// The key whose content the command returns, with its field or member.
fn names_read_by(command: &Command) -> Option<Vec<String>> {
    if command.is("GET GETDEL GETEX HGET JSON.GET LINDEX LPOP RPOP SPOP ZSCORE") {
        return Some(names(command));
    }
    command.listed_key().map(|key| vec![key])
}

/// `redis-cli` prints nil as an empty line.
fn is_empty(answer: &Answer) -> bool {
    match (&answer.value.shape, &answer.origin.kind) {
        (Shape::Nothing, _) => true,
        (Shape::Text, Kind::Command(_)) => false,
        _ => answer.value.text.is_empty(),
    }
}

fn has_content(answer: &Answer) -> bool {
    answer.status.is_success()
        && !["", "0", "-2", "none", "(nil)"].contains(&answer.value.text.as_str())
}
