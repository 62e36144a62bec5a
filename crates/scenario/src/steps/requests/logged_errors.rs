//! Finds the errors of Redis in the log of a Job that a scenario has run.
//!
//! `redis-cli` prints such an error and exits with 0, so the job still succeeds. A permanent
//! refusal counts as an error of the job. Any other error only adds a caveat to the passed step in
//! the report.

use super::{
    answer::{AnswerStatus, ErrorOrigin, RequestAnswer, excerpt_for_message},
    shell::is_error_of_redis,
};
use crate::steps::{World, caveat};

/// The beginnings of the errors that a retry does not cure.
const PERMANENT_REFUSALS: [&str; 5] =
    ["NOAUTH ", "WRONGPASS ", "NOPERM ", "DENIED Redis", "ERR unknown command"];
/// The texts that `redis-cli` may print before a reply.
const REPLY_PREFIXES: [&str; 3] = ["(error) ", "SYNC with master failed: -", "ERROR: "];

/// Returns the status of a job. Despite the exit code 0, it is an error if the log has a permanent
/// refusal.
pub(super) fn job_status(exit_code: i32, log: &str) -> AnswerStatus {
    let refusal = log.lines().map(strip_reply_prefix).find(|reply| is_permanent_refusal(reply));
    match refusal {
        Some(refusal) if exit_code == 0 => {
            AnswerStatus::PrintedError(ErrorOrigin::classify(refusal, None))
        }
        _ => AnswerStatus::Exit(exit_code),
    }
}

fn is_permanent_refusal(reply: &str) -> bool {
    PERMANENT_REFUSALS.iter().any(|refusal| reply.starts_with(refusal))
}

/// Adds a caveat for each successful job that logs an error. This is no failure, because the job
/// may have expected the error, or tried again.
pub(super) fn add_error_caveats(world: &mut World, answers: &[RequestAnswer]) {
    for answer in answers.iter().filter(|answer| answer.status.is_success()) {
        let Some(line) = answer.text.lines().find(|line| has_error(line)) else { continue };

        let job = &answer.source.title;
        let error = excerpt_for_message(line, world.evidence().redactor());
        let reason = format!("{job} exits with 0, and logs: {error}");
        caveat::add(world, format!("although {job} logs an error"), reason);
    }
}

/// Whether the job succeeded and logged no error.
pub(super) fn is_clean(answer: &RequestAnswer) -> bool {
    answer.status.is_success() && !answer.text.lines().any(has_error)
}

fn has_error(line: &str) -> bool {
    is_error_of_redis(strip_reply_prefix(line))
        || line.contains("Could not connect to ")
        || PERMANENT_REFUSALS.iter().any(|refusal| line.contains(refusal))
}

fn strip_reply_prefix(line: &str) -> &str {
    REPLY_PREFIXES.iter().find_map(|prefix| line.strip_prefix(prefix)).unwrap_or(line)
}
