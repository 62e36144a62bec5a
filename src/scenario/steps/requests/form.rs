//! The mistakes in requests and checks that show in their text. A run and a dry run refuse them
//! alike.

use super::placeholders;
use crate::{
    plan::spec::Property,
    scenario::steps::{
        Failure, Step,
        own::RustStep,
        words::{Check, Command, Repetition, Scope, Subject, Which, unescaped},
    },
};
use cucumber::gherkin::{self, StepType};

/// Stands for the key in a command for each key.
pub(super) const KEY: &str = "$KEY";

/// Fails if the run would refuse the step with this index.
pub(crate) fn validate(steps: &[gherkin::Step], index: usize) -> Step {
    let step = &steps[index];
    let earlier = &steps[..index];
    // A step in Rust may run any other.
    if earlier.iter().any(|step| RustStep::of(step).is_some()) {
        return Ok(());
    }
    placeholders::validate(steps, index)?;
    if let Some(which) = checked_answers(step) {
        let action = earlier
            .iter()
            .rfind(|step| step.ty != StepType::Then && checked_answers(step).is_none());
        let request = action
            .filter(|step| Property::SendsRequest.is_of(step))
            .ok_or_else(|| no_answer(action))?;
        return require_order(which, &repetition(request)?);
    }
    if let Some(line) = Property::SendsRedisCommand.first_argument(step) {
        let command: Command = unescaped(line).parse().map_err(Failure::broken)?;
        let next = steps
            .get(index + 1)
            .filter(|next| checked_answers(next).is_some())
            .and_then(|next| Check::of_step(&next.value));
        let may_have_written = earlier.iter().any(|step| Property::SendsRedisCommand.is_of(step));
        return match command.scope() {
            Some(Scope::Connection) if next.is_none() => {
                Err(Failure::broken(command.does_not_last()))
            }
            Some(Scope::LastWrite)
                if !may_have_written
                    && !next.is_some_and(|check| check.comparison.is_about_status()) =>
            {
                Err(no_write_before(&command))
            }
            _ => require_key(&command, &repetition(step)?),
        };
    }
    let arguments = Property::SendsHttpRequest.arguments(step).unwrap_or_default();
    let [method, path, ..] = arguments[..] else { return Ok(()) };
    require_method(method)?;
    // A kept value may be the whole path.
    if path.starts_with("${") && steps.iter().any(|step| Property::KeepsAnswer.is_of(step)) {
        return Ok(());
    }
    require_path(&unescaped(path))
}

fn checked_answers(step: &gherkin::Step) -> Option<Which> {
    if Property::KeepsAnswer.is_of(step) {
        return Some(Which::Each);
    }
    if let Subject::Answers(which) = Check::of_step(&step.value)?.subject {
        Some(which)
    } else {
        None
    }
}

fn repetition(request: &gherkin::Step) -> Step<Repetition> {
    Property::SendsRequest
        .last_argument(request)
        .unwrap_or_default()
        .parse()
        .map_err(Failure::broken)
}

/// `action` is the last `Given` or `When` before the check.
pub(super) fn no_answer(action: Option<&gherkin::Step>) -> Failure {
    if action.is_some_and(|step| {
        Property::RunsDocString.is_of(step) || Property::RunsRunbook.is_of(step)
    }) {
        return Failure::broken(
            "there is no answer to check after a block of commands; to check the output of \
             `kubectl exec` or `docker exec`, write its command like: When the command \
             \"redis-cli ping\" is run in the master",
        );
    }
    Failure::broken("there is no answer to check: the last Given or When must be a request")
}

pub(super) fn no_write_before(command: &Command) -> Failure {
    Failure::broken(format!(
        "{} counts the writes of its own connection, and there is none; send a write to the same \
         addressee in the step before it, and from Rust in the same call of `step`",
        command.name()
    ))
}

pub(super) fn require_order(which: Which, repetition: &Repetition) -> Step {
    if matches!(which, Which::First | Which::Last) && !matches!(repetition, Repetition::Times(_)) {
        return Err(Failure::broken(
            "these answers have no order; check each answer, or a number of the answers",
        ));
    }
    Ok(())
}

pub(super) fn require_key(command: &Command, repetition: &Repetition) -> Step {
    if matches!(repetition, Repetition::EachKey(_)) != command.to_string().contains(KEY) {
        return Err(Failure::broken(format!(
            "{KEY} and `for each key that matches` need each other, as in \"TTL {KEY}\""
        )));
    }
    Ok(())
}

pub(super) fn require_method(method: &str) -> Step {
    if !method.bytes().all(|letter| letter.is_ascii_uppercase()) {
        return Err(Failure::broken(format!(
            "{method} is not an HTTP method; write it in capitals, such as GET"
        )));
    }
    Ok(())
}

pub(super) fn require_path(path: &str) -> Step {
    if !path.starts_with('/') || path.contains(char::is_whitespace) {
        return Err(Failure::broken(format!(
            "{path:?} is not a path: begin with / and write a space as %20"
        )));
    }
    Ok(())
}
