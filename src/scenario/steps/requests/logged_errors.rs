//! Finds the errors of Redis in the log of a job. `redis-cli` prints them and exits with 0, so the
//! job succeeds.

use super::{
    answer::{Answer, ErrorOrigin, Status, shown},
    shell::is_error_of_redis,
};
use crate::scenario::steps::{World, caveat};

/// How the refusals begin that do not go away with time.
const REFUSALS: [&str; 5] =
    ["NOAUTH ", "WRONGPASS ", "NOPERM ", "DENIED Redis", "ERR unknown command"];

pub(super) fn status(code: i32, log: &str) -> Status {
    let refusal = log
        .lines()
        .map(reply_in)
        .find(|reply| REFUSALS.iter().any(|start| reply.starts_with(start)));
    match refusal {
        Some(refusal) if code == 0 => Status::PrintedError(ErrorOrigin::of(refusal, None)),
        _ => Status::Exit(code),
    }
}

/// Names any other error beside the tick. The job may have expected it, or tried again.
pub(super) fn state_errors(world: &mut World, answers: &[Answer]) {
    for answer in answers.iter().filter(|answer| answer.status.is_success()) {
        let Some(line) = answer.text.lines().find(|line| has_error(line)) else { continue };
        let job = &answer.origin.title;
        let reason =
            format!("{job} exits with 0, and logs: {}", shown(line, world.evidence().redactor()));
        caveat::add(world, format!("although {job} logs an error"), reason);
    }
}

pub(super) fn is_clean(answer: &Answer) -> bool {
    answer.status.is_success() && !answer.text.lines().any(has_error)
}

fn has_error(line: &str) -> bool {
    is_error_of_redis(reply_in(line))
        || line.contains("Could not connect to ")
        || REFUSALS.iter().any(|start| line.contains(start))
}

/// The line without what `redis-cli` prints before a reply.
fn reply_in(line: &str) -> &str {
    let prefixes = ["(error) ", "SYNC with master failed: -", "ERROR: "];
    prefixes.iter().find_map(|prefix| line.strip_prefix(prefix)).unwrap_or(line)
}
