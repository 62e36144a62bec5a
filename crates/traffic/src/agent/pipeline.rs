//! Sends one command for each number in a range, and counts the replies in a `Tally`. For example,
//! `SET key:{} {value}` for the numbers 0 to 999 writes a thousand keys.
//!
//! The agent uses this to write or read many keys quickly. Several connections take batches of
//! numbers from a shared counter, and pipeline each batch. A `Pipeline` holds the settings, and its
//! `load` is the command with the range.

use super::{
    connection::{ExchangeError, RedisConnection},
    discovery::connect,
    value,
    wire::{Pipeline, Tally, Value},
};
use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::task::JoinSet;

/// Sends the commands for the whole range, and returns the sum over all connections.
pub(super) async fn run(pipeline: Pipeline) -> Tally {
    let next_number = Arc::new(AtomicU64::new(pipeline.load.from));
    let pipeline = Arc::new(pipeline);
    let mut tasks = JoinSet::new();
    for _ in 0..pipeline.connections.max(1) {
        tasks.spawn(send_batches(Arc::clone(&pipeline), Arc::clone(&next_number)));
    }

    let mut total = Tally::default();
    while let Some(join_result) = tasks.join_next().await {
        match join_result {
            Ok(tally) => total.merge(tally),
            Err(panic) => {
                let reason = format!("a connection's task ended before its time: {panic}");
                total.count_unknown(1, &reason);
            }
        }
    }

    total.hits = join_adjacent_ranges(total.hits);
    total
}

/// Sorts inclusive ranges, and joins those that follow each other without a gap: `(1, 2)` and
/// `(3, 3)` become `(1, 3)`.
fn join_adjacent_ranges(mut ranges: Vec<(u64, u64)>) -> Vec<(u64, u64)> {
    ranges.sort_unstable();

    let mut joined: Vec<(u64, u64)> = Vec::new();
    for (first, last) in ranges {
        match joined.last_mut() {
            Some((_, previous_last)) if *previous_last + 1 == first => *previous_last = last,
            _ => joined.push((first, last)),
        }
    }
    joined
}

/// Sends batches on one connection until the range is used up. After a failure, the next batch
/// opens a new connection.
async fn send_batches(pipeline: Arc<Pipeline>, next_number: Arc<AtomicU64>) -> Tally {
    let batch_size = u64::from(pipeline.depth.max(1));
    let mut tally = Tally::default();
    let mut idle_connection = None;

    loop {
        let first = next_number.fetch_add(batch_size, Ordering::Relaxed);
        if first >= pipeline.load.to {
            return tally;
        }

        let numbers = first..(first + batch_size).min(pipeline.load.to);
        match send_batch(&pipeline, idle_connection.take(), numbers, &mut tally).await {
            Ok(connection) => idle_connection = Some(connection),
            Err(BatchFailure { unanswered, cause: ExchangeError::NotSent(reason) }) => {
                tally.count_refused(unanswered, reason);
            }
            Err(BatchFailure { unanswered, cause: ExchangeError::Unknown(reason) }) => {
                tally.count_unknown(unanswered, &reason);
            }
        }
    }
}

struct BatchFailure {
    /// The number of commands in the batch that got no reply.
    unanswered: u64,
    cause: ExchangeError,
}

/// Sends one batch on `idle_connection`, or on a new connection, and counts the replies. Returns
/// the connection for the next batch.
async fn send_batch(
    pipeline: &Pipeline,
    idle_connection: Option<RedisConnection>,
    numbers: Range<u64>,
    tally: &mut Tally,
) -> Result<RedisConnection, BatchFailure> {
    let batch_size = numbers.end - numbers.start;
    let whole_batch_failed = move |cause| BatchFailure { unanswered: batch_size, cause };
    let mut connection = match idle_connection {
        Some(connection) => connection,
        None => connect(&pipeline.address, pipeline.limits).await.map_err(whole_batch_failed)?,
    };

    let mut encoded = Vec::new();
    for number in numbers.clone() {
        connection.encode(&command_args(pipeline, number), &mut encoded);
    }
    connection.send(&encoded).await.map_err(whole_batch_failed)?;

    for number in numbers.clone() {
        match connection.read_reply(connection.reply_deadline()).await {
            Ok(Value::Error(message)) => tally.count_refused(1, message),
            Ok(reply) => tally.count_acknowledged(number, &reply),
            Err(cause) => return Err(BatchFailure { unanswered: numbers.end - number, cause }),
        }
    }
    Ok(connection)
}

/// Returns the command for one number. `{}` is replaced by the number, and the argument `{value}`
/// by a value that is generated from it.
fn command_args(pipeline: &Pipeline, number: u64) -> Vec<Vec<u8>> {
    let mut args = Vec::with_capacity(pipeline.load.args.len());
    for template in &pipeline.load.args {
        if template == "{value}" {
            // With this template, the value is only a token that identifies it, and padding.
            let value_template = "{}";
            let length = value_length(pipeline, number);
            args.push(value::generate(value_template, pipeline.seed, number, length));
        } else {
            args.push(template.replace("{}", &number.to_string()).into_bytes());
        }
    }
    args
}

/// Returns the length of a number's value. Consecutive numbers get unrelated lengths, which are the
/// same in every run.
fn value_length(pipeline: &Pipeline, number: u64) -> usize {
    // The multiplication scatters the numbers. The shift drops the low bits, which are the least
    // scattered.
    let hash = number.wrapping_mul(value::HASH_MULTIPLIER) >> 33;
    let max_extra_bytes = pipeline.load.value_spread;
    let extra_bytes = usize::try_from(hash).unwrap_or_default() % (max_extra_bytes + 1);
    pipeline.load.value_bytes + extra_bytes
}

impl Tally {
    /// Counts a reply that is not an error. Unless it is nil or 0, the number is also a *hit*: for
    /// `GET` or `EXISTS`, its key was found. Each hit is stored as a range of one number, and `run`
    /// joins the ranges at the end.
    fn count_acknowledged(&mut self, number: u64, reply: &Value) {
        self.acknowledged += 1;
        if reply.is_hit() {
            self.hits.push((number, number));
        }
    }

    fn count_refused(&mut self, count: u64, message: String) {
        *self.refused.entry(message).or_default() += count;
    }

    /// Counts commands that got no reply, and so may or may not have run. Only the first reason is
    /// kept.
    fn count_unknown(&mut self, count: u64, reason: &str) {
        self.unknown += count;
        self.first_unknown.get_or_insert_with(|| reason.to_owned());
    }

    fn merge(&mut self, other: Self) {
        self.acknowledged += other.acknowledged;
        for (message, count) in other.refused {
            self.count_refused(count, message);
        }
        // `first_unknown` is set whenever a tally has commands without a reply.
        if let Some(reason) = other.first_unknown {
            self.count_unknown(other.unknown, &reason);
        }
        self.hits.extend(other.hits);
    }
}
