//! Writes or counts batches of keys as fast as Redis accepts them. This is part of the agent, and
//! serves the tests that fill Redis up to a limit.
//!
//! A batch is one `MSET` or `EXISTS`. The command is encoded only once, and each batch patches its
//! number into the keys.

use super::{
    connection::{ExchangeError, RedisConnection},
    discovery::connect,
    value,
    wire::{Fill, Tally, Value},
};

/// The number of keys in one batch.
pub const KEYS_PER_BATCH: u64 = 200;
/// The length of each value.
pub const VALUE_BYTES: usize = 100;
/// The number of the first batch in key names. Starting here gives all numbers the same length.
pub const FIRST_BATCH: u64 = 1_000_000;
/// Stands for the seven digits of the batch number in the encoded command.
const BATCH_NUMBER_PLACEHOLDER: &[u8] = &[0xff; 7];
/// The number of batches that are sent before their replies are read.
const PIPELINE_DEPTH: u64 = 8;

/// Returns the name of a key. `batch` is the batch number as text, or a placeholder for it.
pub fn key(prefix: &str, batch: &[u8], index: u64) -> Vec<u8> {
    [prefix.as_bytes(), b"fill:", batch, format!(":{index}").as_bytes()].concat()
}

/// Sends the batches and stops at the first failure. In the result, `acknowledged` counts the keys
/// that were written or found until then.
pub(super) async fn run(fill: &Fill) -> Tally {
    let mut tally = Tally::default();
    match send_batches(fill, &mut tally.acknowledged).await {
        Ok(()) => {}
        Err(ExchangeError::NotSent(reason)) => {
            tally.refused.insert(reason, 1);
        }
        Err(ExchangeError::Unknown(reason)) => {
            tally.unknown = 1;
            tally.first_unknown = Some(reason);
        }
    }
    tally
}

/// Adds the keys of each answered batch to `key_count`.
async fn send_batches(fill: &Fill, key_count: &mut u64) -> Result<(), ExchangeError> {
    let mut connection = connect(&fill.address, fill.limits).await?;
    let mut template = CommandTemplate::new(fill, &connection);

    let mut start = fill.batches.start;
    while start < fill.batches.end {
        let end = fill.batches.end.min(start + PIPELINE_DEPTH);

        let mut encoded = Vec::new();
        for batch in start..end {
            encoded.extend_from_slice(template.for_batch(batch));
        }
        connection.send(&encoded).await?;

        for _ in start..end {
            *key_count += match connection.read_reply(connection.reply_deadline()).await? {
                Value::Error(message) => return Err(ExchangeError::NotSent(message)),
                Value::Int(existing_keys) => existing_keys.unsigned_abs(),
                // `MSET` replies OK.
                _ => KEYS_PER_BATCH,
            };
        }
        start = end;
    }
    Ok(())
}

/// The encoded command of one batch, which can be changed into that of any other.
struct CommandTemplate {
    encoded: Vec<u8>,
    /// The position of the batch number in each key.
    number_offsets: Vec<usize>,
}

impl CommandTemplate {
    fn new(fill: &Fill, connection: &RedisConnection) -> Self {
        let mut args = vec![Vec::from(if fill.only_count { "EXISTS" } else { "MSET" })];
        for index in 0..KEYS_PER_BATCH {
            args.push(key(&fill.prefix, BATCH_NUMBER_PLACEHOLDER, index));
            if !fill.only_count {
                // With an empty template, the value consists only of pseudo-random letters.
                let seed = 1;
                args.push(value::generate("", seed, index, VALUE_BYTES));
            }
        }

        let mut encoded = Vec::new();
        connection.encode(&args, &mut encoded);
        let number_offsets = (0..encoded.len())
            .filter(|&offset| {
                encoded[offset] == 0xff && encoded[offset..].starts_with(BATCH_NUMBER_PLACEHOLDER)
            })
            .collect();
        Self { encoded, number_offsets }
    }

    /// Writes the batch's number into every key, and returns the encoded command.
    fn for_batch(&mut self, batch: u64) -> &[u8] {
        let number = (FIRST_BATCH + batch).to_string();
        for &offset in &self.number_offsets {
            self.encoded[offset..offset + BATCH_NUMBER_PLACEHOLDER.len()]
                .copy_from_slice(number.as_bytes());
        }
        &self.encoded
    }
}
