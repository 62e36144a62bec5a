//! Writes or counts batches of keys as fast as Redis takes them. One encoded command serves all
//! batches.

use super::{
    connection::Lost,
    discovery::connect,
    value,
    wire::{Fill, Tally, Value},
};

/// The keys in one batch.
pub(crate) const BATCH: u64 = 200;
/// The length of each value.
pub(crate) const VALUE_BYTES: usize = 100;
/// The number of the first batch, so that all numbers have the same length.
pub(crate) const FIRST_BATCH: u64 = 1_000_000;
const PLACEHOLDER: &[u8] = &[0xff; 7];
/// Batches that are sent before their replies are read.
const DEPTH: u64 = 8;

/// The key of one batch, given as text, and one index in it.
pub(crate) fn key(prefix: &str, batch: &[u8], index: u64) -> Vec<u8> {
    [prefix.as_bytes(), b"fill:", batch, format!(":{index}").as_bytes()].concat()
}

/// Stops at the first failure. `acknowledged` counts the keys that were written or found before it.
pub(super) async fn run(fill: &Fill) -> Tally {
    let mut tally = Tally::default();
    match batches(fill, &mut tally.acknowledged).await {
        Ok(()) => {}
        Err(Lost::NotSent(why)) => drop(tally.refused.insert(why, 1)),
        Err(Lost::Unknown(why)) => (tally.unknown, tally.first_unknown) = (1, Some(why)),
    }
    tally
}

async fn batches(fill: &Fill, keys: &mut u64) -> Result<(), Lost> {
    let mut connection = connect(&fill.address, fill.limits).await?;
    let mut words = vec![Vec::from(if fill.only_count { "EXISTS" } else { "MSET" })];
    for index in 0..BATCH {
        words.push(key(&fill.prefix, PLACEHOLDER, index));
        words.extend((!fill.only_count).then(|| value::value("", 1, index, VALUE_BYTES)));
    }
    let mut command = Vec::new();
    connection.encode(&words, &mut command);
    let numbers: Vec<usize> = (0..command.len())
        .filter(|&at| command[at] == 0xff && command[at..].starts_with(PLACEHOLDER))
        .collect();
    let mut first = fill.batches.start;
    while first < fill.batches.end {
        let (round, mut packed) = (first..fill.batches.end.min(first + DEPTH), Vec::new());
        for batch in round.clone() {
            let number = (FIRST_BATCH + batch).to_string();
            for &at in &numbers {
                command[at..at + PLACEHOLDER.len()].copy_from_slice(number.as_bytes());
            }
            packed.extend_from_slice(&command);
        }
        connection.send(&packed).await?;
        first = round.end;
        for _ in round {
            *keys += match connection.reply(connection.deadline()).await? {
                Value::Error(why) => return Err(Lost::NotSent(why)),
                Value::Int(found) => found.unsigned_abs(),
                _ => BATCH,
            };
        }
    }
    Ok(())
}
