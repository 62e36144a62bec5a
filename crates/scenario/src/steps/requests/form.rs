//! Finds the mistakes in Gherkin steps that their text alone shows, such as a check that follows no
//! request.
//!
//! A real run and a dry run both use these functions, so they refuse the same steps. A refused step
//! is "broken": it says nothing about the deployment.

use super::placeholders;
use crate::steps::{
    Failure, StepResult,
    own::RustStep,
    words::{
        AnswerSelection, CheckSubject, CommandScope, Repetition, StepCheck, StepCommand, unescaped,
    },
};
use cucumber::gherkin::{self, StepType};
use redis_conformance_plan::spec::Property;

/// The placeholder for the key in a command that is sent `for each key`.
pub(super) const KEY_PLACEHOLDER: &str = "$KEY";

/// Fails if a real run would refuse the step with this index.
pub(crate) fn validate(steps: &[gherkin::Step], index: usize) -> StepResult {
    let step = &steps[index];
    let earlier = &steps[..index];

    // A step written in Rust may run any other step, so the text proves nothing after it.
    if earlier.iter().any(|step| RustStep::find(step).is_some()) {
        return Ok(());
    }
    placeholders::validate(steps, index)?;

    if Property::ReadsRequestsBack.applies_to(step) {
        let last_series = earlier.iter().rfind(|step| Property::NumbersRequests.applies_to(step));
        if last_series.is_none_or(|step| Property::ReadsRequestsBack.applies_to(step)) {
            return Err(nothing_to_read_back());
        }
    }

    if let Some(selection) = checked_answers(step) {
        validate_check(earlier, selection)
    } else if let Some(line) = Property::SendsRedisCommand.first_argument(step) {
        validate_redis_command(steps, index, line)
    } else {
        validate_http_request(steps, step)
    }
}

/// Fails unless the step that uses answers follows a request that gives such answers. Other checks
/// may stand between the two.
fn validate_check(earlier: &[gherkin::Step], selection: AnswerSelection) -> StepResult {
    let last_action = earlier.iter().rfind(|step| is_action(step));
    let Some(request) = last_action.filter(|step| Property::SendsRequest.applies_to(step)) else {
        return Err(no_answer(last_action));
    };
    require_order(selection, &repetition(request)?)
}

/// Whether the step is a `Given` or a `When` that does something other than use answers.
fn is_action(step: &gherkin::Step) -> bool {
    step.ty != StepType::Then && checked_answers(step).is_none()
}

/// Checks the Redis command `line`, which the step with this index sends.
fn validate_redis_command(steps: &[gherkin::Step], index: usize, line: &str) -> StepResult {
    let command: StepCommand = unescaped(line).parse().map_err(Failure::broken)?;

    let next_check = steps
        .get(index + 1)
        .filter(|next| checked_answers(next).is_some())
        .and_then(|next| StepCheck::from_step_text(&next.value));
    let checks_status = next_check.as_ref().is_some_and(|check| check.comparison.is_about_status());
    let may_have_written =
        steps[..index].iter().any(|step| Property::SendsRedisCommand.applies_to(step));

    match command.scope() {
        // Each command gets a new connection. So a command such as `CLIENT SETNAME`, which only
        // changes its connection, is useless unless its answer is checked.
        Some(CommandScope::Connection) if next_check.is_none() => {
            Err(Failure::broken(command.connection_state_error()))
        }
        // `WAIT` needs an earlier write to wait for. The exception is a step that only asks whether
        // Redis accepts the command, as `Then the answer is an error` does.
        Some(CommandScope::LastWrite) if !may_have_written && !checks_status => {
            Err(no_write_before(&command))
        }
        _ => require_key(&command, &repetition(&steps[index])?),
    }
}

/// Checks the method and the path. A step that sends no HTTP request passes.
fn validate_http_request(steps: &[gherkin::Step], step: &gherkin::Step) -> StepResult {
    let arguments = Property::SendsHttpRequest.arguments(step).unwrap_or_default();
    let [method, path, ..] = arguments[..] else { return Ok(()) };
    require_method(method)?;

    // After `the answer is kept as "link"`, the path may be just `${link}`. Whether that begins
    // with a slash is not known until the scenario runs.
    let keeps_values = steps.iter().any(|other| Property::KeepsAnswer.applies_to(other));
    if path.starts_with("${") && keeps_values {
        return Ok(());
    }
    require_path(&unescaped(path))
}

/// Returns which answers the step checks, or keeps under a name for later steps. Returns `None` if
/// it uses no answers. That includes a check that reads its subject itself, such as a setting or a
/// log.
fn checked_answers(step: &gherkin::Step) -> Option<AnswerSelection> {
    if Property::KeepsAnswer.applies_to(step) {
        return Some(AnswerSelection::Each);
    }
    match StepCheck::from_step_text(&step.value)?.subject {
        CheckSubject::Answers(selection) => Some(selection),
        CheckSubject::Reading(_) => None,
    }
}

/// Returns how often a request step is sent, such as `3 times` or for each key.
fn repetition(request: &gherkin::Step) -> StepResult<Repetition> {
    let text = Property::SendsRequest.last_argument(request).unwrap_or_default();
    text.parse().map_err(Failure::broken)
}

/// The failure for a check that follows no request. `action` is the last `Given` or `When` before
/// the check.
pub(super) fn no_answer(action: Option<&gherkin::Step>) -> Failure {
    let follows_block = action.is_some_and(|step| {
        Property::RunsDocString.applies_to(step) || Property::RunsRunbook.applies_to(step)
    });
    if follows_block {
        return Failure::broken(
            "there is no answer to check after a block of commands; to check the output of \
             `kubectl exec` or `docker exec`, write its command like: When the command \
             \"redis-cli ping\" is run in the master",
        );
    }
    Failure::broken("there is no answer to check: the last Given or When must be a request")
}

/// The failure for a step that reads back the requests of no client.
pub(super) fn nothing_to_read_back() -> Failure {
    Failure::broken("each step that reads back needs its own: Given clients keep sending …")
}

/// The failure for a command such as `WAIT` that follows no write.
pub(super) fn no_write_before(command: &StepCommand) -> Failure {
    Failure::broken(format!(
        "{} counts the writes of its own connection, and there is none; send a write to the same \
         addressee in the step before it, and from Rust in the same call of `step`",
        command.name()
    ))
}

/// "The first answer" and "the last answer" need requests that are sent one after another.
pub(super) fn require_order(selection: AnswerSelection, repetition: &Repetition) -> StepResult {
    let needs_order = matches!(selection, AnswerSelection::First | AnswerSelection::Last);
    let has_order = matches!(repetition, Repetition::Times(_));
    if needs_order && !has_order {
        return Err(Failure::broken(
            "these answers have no order; check each answer, or a number of the answers",
        ));
    }
    Ok(())
}

/// A command must contain [`KEY_PLACEHOLDER`] if, and only if, it is sent for each key.
pub(super) fn require_key(command: &StepCommand, repetition: &Repetition) -> StepResult {
    let is_for_each_key = matches!(repetition, Repetition::EachKey(_));
    let has_placeholder = command.to_string().contains(KEY_PLACEHOLDER);
    if is_for_each_key != has_placeholder {
        return Err(Failure::broken(format!(
            "{KEY_PLACEHOLDER} and `for each key that matches` need each other, as in \"TTL {KEY_PLACEHOLDER}\""
        )));
    }
    Ok(())
}

pub(super) fn require_method(method: &str) -> StepResult {
    if !method.bytes().all(|letter| letter.is_ascii_uppercase()) {
        return Err(Failure::broken(format!(
            "{method} is not an HTTP method; write it in capitals, such as GET"
        )));
    }
    Ok(())
}

pub(super) fn require_path(path: &str) -> StepResult {
    if !path.starts_with('/') || path.contains(char::is_whitespace) {
        return Err(Failure::broken(format!(
            "{path:?} is not a path: begin with / and write a space as %20"
        )));
    }
    Ok(())
}
