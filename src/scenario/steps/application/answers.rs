//! Checks the answer to the last request, tool call or command.

use super::requests::{Exchange, Status, unescaped};
use crate::{
    base::wait::{Look, Until},
    scenario::steps::{Failure, Step, World},
};
use cucumber::{
    gherkin::{self, StepType},
    then,
};
use serde_json::Value;
use std::time::Duration;

/// The HTTP status must be 2xx, the exit code 0, or the tool's result no error.
#[then("the answer is a success")]
async fn the_answer_is_a_success(world: &mut World, step: &gherkin::Step) -> Step {
    check_status(world, step, "a success", Status::is_success)
}

/// The HTTP status must be 400 or more, the exit code not 0, or the tool's result an error.
#[then("the answer is an error")]
async fn the_answer_is_an_error(world: &mut World, step: &gherkin::Step) -> Step {
    check_status(world, step, "an error", |status| matches!(status, Status::Http(400..) | Status::Exit(1..) | Status::ToolError))
}

/// Compares the HTTP status, or the exit code of a command.
#[then(expr = "the answer has status {int}")]
async fn the_answer_has_status(world: &mut World, step: &gherkin::Step, code: u16) -> Step {
    check_status(world, step, &format!("status {code}"), |status| status == Status::Http(code) || status == Status::Exit(code.into()))
}

/// Compares the whole answer, without white space at its ends.
#[then(expr = "the answer is {string}")]
async fn the_answer_is(world: &mut World, step: &gherkin::Step, expected: String) -> Step {
    check_text(world, step, &format!("\"{expected}\""), |text| text == unescaped(&expected))
}

/// The answer must have this text in it. An error does not count, unless an earlier step expects one.
#[then(expr = "the answer contains {string}")]
async fn the_answer_contains(world: &mut World, step: &gherkin::Step, part: String) -> Step {
    check_text(world, step, &format!("an answer with \"{part}\""), |text| text.contains(&unescaped(&part)))
}

/// The answer must not have this text in it. An error does not count, unless an earlier step expects one.
#[then(expr = "the answer does not contain {string}")]
async fn the_answer_does_not_contain(world: &mut World, step: &gherkin::Step, part: String) -> Step {
    check_text(world, step, &format!("an answer without \"{part}\""), |text| !text.contains(&unescaped(&part)))
}

/// The answer must be JSON with this value at this JSON pointer, such as `/items/0/name`.
#[then(expr = "the answer has {string} at {string}")]
async fn the_answer_has_a_value(world: &mut World, step: &gherkin::Step, value: String, pointer: String) -> Step {
    if !pointer.is_empty() && !pointer.starts_with('/') {
        return Err(Failure::broken(format!("{pointer} is not a JSON pointer; write it like /items/0/name")));
    }
    let (value, json) = (unescaped(&value), |text: &str| serde_json::from_str::<Value>(text).ok());
    let is_equal = |found: &Value| *found == value || json(&value).as_ref() == Some(found);
    check_text(world, step, &format!("JSON with {value} at {pointer}"), |text| {
        json(text).is_some_and(|answer| answer.pointer(&pointer).is_some_and(is_equal))
    })
}

/// Repeats the last request until it succeeds with this text in its answer. For applications that need time to reconnect.
#[then(expr = "the answer contains {string} within {int} seconds")]
async fn the_answer_contains_within(world: &mut World, step: &gherkin::Step, part: String, seconds: u32) -> Step {
    let (first, target) = (last(world, step)?, world.stage.target().await?);
    let fits = |exchange: &Exchange| exchange.answer.status.is_success() && exchange.answer.text.contains(&unescaped(&part));
    if fits(&first) {
        return Ok(());
    }
    let until = Until::within(Duration::from_secs(seconds.into())).every(Duration::from_millis(250));
    let repeated = until.met::<_, Failure, _>(format!("an answer with \"{part}\""), || async {
        let mut again = first.clone();
        again.answer = match first.request.send(target.as_ref()).await? {
            Look::Ready(answer) => answer,
            Look::NotYet(reason) => return Ok(Look::NotYet(reason)),
        };
        Ok(if fits(&again) { Look::Ready(again) } else { Look::NotYet(again.describe(world)) })
    });
    let repeated = repeated.await?;
    repeated.record(world);
    world.stage.note(format!("the request was repeated; at first {}", first.describe(world)));
    world.applications.last = Some(repeated);
    Ok(())
}

fn check_status(world: &mut World, step: &gherkin::Step, expected: &str, fits: impl Fn(Status) -> bool) -> Step {
    let mut exchange = last(world, step)?;
    exchange.require(world, fits(exchange.answer.status), expected)?;
    exchange.error_expected = !exchange.answer.status.is_success();
    world.applications.last = Some(exchange);
    Ok(())
}

/// An error often quotes what was asked for, so its text proves nothing: `no basket of alice`.
fn check_text(world: &World, step: &gherkin::Step, expected: &str, fits: impl Fn(&str) -> bool) -> Step {
    let exchange = last(world, step)?;
    exchange.require_success(world)?;
    exchange.require(world, fits(&exchange.answer.text), expected)
}

/// The exchange of the last `Given` or `When`. An answer from before a restart says nothing about the time after it.
fn last(world: &World, step: &gherkin::Step) -> Step<Exchange> {
    let earlier = world.stage.case.scenario.steps.iter().take_while(|other| other.position != step.position);
    let action = earlier.filter(|other| other.ty != StepType::Then).last().map(|other| other.position);
    let exchange = world.applications.last.clone().filter(|exchange| Some(exchange.position) == action);
    exchange
        .ok_or_else(|| Failure::broken("there is no answer to check: the last Given or When must be a request, a tool call or a command"))
}
