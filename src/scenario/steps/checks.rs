//! Steps that check one field of the manifests, one answer of Redis, or one rule.

use crate::{
    manifest::Index,
    rules,
    scenario::steps::{Failure, Step, World, stage::names},
    survival::traffic::{Answer, Endpoint, was_not_sent},
    verdicts::finding::Finding,
};
use cucumber::{
    gherkin::{self, StepType},
    given, then,
};
use serde_json::Value;

/// Compares a field of the manifests, such as `/spec/replicas` of `StatefulSet/redis`, with this text or JSON value.
/// Unsafe fix: Set `{3}` of {1} to `{2}`.
#[then(expr = "the object {string} has {string} at {string}")]
async fn the_object_has(world: &mut World, name: String, expected: String, pointer: String) -> Step {
    if !pointer.starts_with('/') {
        return Err(Failure::broken(format!("{pointer:?} is no JSON pointer; write it like \"/spec/replicas\"")));
    }
    let set = world.stage.written()?;
    // Without a mutant, the name is more likely mistyped.
    if world.mutated() && !set.objects.iter().any(|object| object.is_called(&name)) {
        return Err(Failure::violated(format!("the manifests have no object {name}")));
    }
    let object = names::only("object", &name, &set.objects.iter().collect::<Vec<_>>())?;
    let seen = match object.at(&pointer) {
        Some(found) if *found == expected.as_str() || serde_json::from_str::<Value>(&expected).is_ok_and(|value| value == *found) => {
            return Ok(());
        }
        Some(_) if object.kind() == "Secret" => "another value".to_owned(),
        Some(found) => found.to_string(),
        None => "nothing".to_owned(),
    };
    Err(Failure::violated_at(object.place_of(&pointer), format!("{} has {seen} at {pointer}", object.key())))
}

/// An answer as `redis-cli` prints it, with spaces between the items of a list.
fn plain(value: &Value) -> String {
    match value {
        Value::Null => "(nil)".into(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(" "),
        other => other.to_string(),
    }
}

/// Asks the master, or with `CONFIG` and `ACL` each master. A list has spaces between its items; an error counts by its first word.
/// Unsafe fix: Change the setting or ACL rule behind `{1}`, so that it gives `{2}`.
#[given(expr = "Redis answers {string} with {string}")]
#[then(expr = "Redis answers {string} with {string}")]
async fn redis_answers(world: &mut World, step: &gherkin::Step, command: String, expected: String) -> Step {
    let doubt = (step.ty == StepType::Given).then(|| "the scenario cannot be set up".to_owned());
    compare_answer(world, &command, &expected).await.map_err(|failure| failure.unless(doubt))
}

async fn compare_answer(world: &mut World, command: &str, expected: &str) -> Step {
    let words = shlex::split(command).filter(|words| !words.is_empty());
    let words = words.ok_or_else(|| Failure::broken(format!("{command:?} is no command; close its quotes")))?;
    if ["AUTH", "HELLO", "MULTI", "SELECT", "WATCH"].contains(&words[0].to_uppercase().as_str()) {
        return Err(Failure::broken(format!(
            "{} would not last until the next step; use: When the command \"…\" is run in the workload \"…\"",
            words[0]
        )));
    }
    let run = world.run().await?;
    if run.has_faults() && !run.has_lasting_fault() {
        run.await_masters(None).await?;
    }
    let (name, words) = (words[0].to_uppercase(), words.iter().map(String::as_str).collect::<Vec<_>>());
    let masters = match name.as_str() {
        "ACL" | "CONFIG" | "FLUSHALL" | "FLUSHDB" | "FUNCTION" | "MODULE" | "PING" | "SCRIPT" => world.every_master().await?,
        // Each shard has an answer of its own.
        "DBSIZE" | "KEYS" | "SCAN" => vec![world.first_master().await?],
        _ => world.every_master().await?.into_iter().take(1).collect(),
    };
    for master in &masters {
        let Some(seen) = other_answer(world, &master.endpoint, &words, expected).await? else { continue };
        let place = match words[..] {
            [_, _, setting] if name == "CONFIG" => Some(master.place_of_setting(setting)),
            _ => None,
        };
        return Err(Failure::violated(format!("Redis answers {seen:?}{} and not {expected:?}", master.among(&masters))).pointing_to(place));
    }
    world.grounds.data_was_deleted |= name.starts_with("FLUSH") && expected == "OK";
    Ok(())
}

/// What Redis answers, unless that is the expected answer.
async fn other_answer(world: &mut World, endpoint: &Endpoint, words: &[&str], expected: &str) -> Step<Option<String>> {
    let mut answer = world.reply(endpoint, words).await?.answer;
    if let Answer::Refused(error) = &answer
        && let Some((host, port)) = error.strip_prefix("MOVED ").and_then(|moved| moved.split_once(' ')?.1.rsplit_once(':'))
    {
        let owner = endpoint.at(host, port.parse().unwrap_or(endpoint.port));
        answer = world.reply(&owner, words).await?.answer;
    }
    let seen = match answer {
        Answer::Value(value) => plain(&value.to_json()),
        Answer::Refused(error) if error.split(' ').next() == Some(expected) => return Ok(None),
        Answer::Refused(error) if !was_not_sent(&error) => error,
        Answer::Refused(why) | Answer::Unknown(why) => return Err(Failure::violated(format!("{} gets no answer: {why}", words[0]))),
    };
    Ok((seen != expected).then_some(seen))
}

/// Fails if this rule, such as `snapshot-only`, finds its cause in the manifests or in the faults so far. It heals those that last.
#[then(expr = "there is no finding {string}")]
async fn there_is_no_finding(world: &mut World, id: String) -> Step {
    if !rules::ids().contains(&id.as_str()) {
        return Err(Failure::broken(format!("there is no rule {id}; `redis-conformance explain` lists all rules")));
    }
    let (set, roles) = (world.stage.set()?, world.stage.roles()?);
    world.stage.redis()?;
    let applications = world.stage.applications()?;
    let mut findings: Vec<Finding> = rules::check(&Index::of(&set), &roles, |redis| world.stage.usage(&applications, redis));
    let run = world.engine.run.as_ref().filter(|run| run.observation.borrow().event.is_some());
    let (has_fault, is_observed) = (run.is_some(), run.is_some_and(|run| run.ledger(false).acknowledged() > 0));
    if is_observed {
        findings.splice(..0, world.observed_findings().await?);
    }
    findings.retain(|finding| finding.id == id);
    match findings.first() {
        Some(finding) => Err(Failure::violated(&finding.text).with_findings(findings)),
        None if is_observed || !has_fault && rules::needs_no_run(&id) => Ok(()),
        None => Err(Failure::skipped(format!("{id} was not ruled out; this step needs a fault after: Given clients have written keys"))),
    }
}
