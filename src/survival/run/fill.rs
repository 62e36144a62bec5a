//! Fills the first master with data and makes it save. The pace does not depend on this machine:
//! nothing is added while Redis saves.

use super::{Run, info::Info};
use crate::survival::{
    Error, Result,
    capacity::scale,
    traffic::{
        Answer, Load,
        agent::fill::{BATCH, FIRST_BATCH, VALUE_BYTES, key},
    },
    view::Member,
};

/// About what one batch takes in Redis.
const BATCH_BYTES: u64 = BATCH * 220;
/// Buffers of the append-only file and of replicas must be below this before more is written.
const BUFFERED: u64 = 4 << 20;
/// A snapshot takes about 2 µs of CPU time per key, so 1,000 writes per second are one write for
/// this many keys.
const KEYS_PER_OVERWRITE: u64 = 500;
/// The pages of an empty Redis, which do not grow with the data.
const EMPTY_RSS: u64 = 8 << 20;

/// Why filling ended.
#[derive(Debug, PartialEq)]
pub(in crate::survival) enum Filled {
    Done,
    Evicting,
    Refused(String),
    /// The process ended.
    Ended,
}

impl Filled {
    pub(in crate::survival) fn reply(&self) -> Option<String> {
        if let Self::Refused(reply) = self { Some(reply.clone()) } else { None }
    }
}

#[derive(Clone, Copy)]
pub(in crate::survival) enum Save {
    Snapshot,
    Rewrite,
}

pub(in crate::survival) struct Saved {
    pub(in crate::survival) succeeded: bool,
    pub(in crate::survival) cpu_ms: u64,
}

fn is_unavailable(reply: &str) -> bool {
    reply.starts_with("NOPERM") || reply.contains("unknown command")
}

impl Run {
    fn prefix(&self) -> String {
        self.shards.borrow()[0].prefix.clone()
    }

    /// The keys that filling has left in Redis.
    pub(in crate::survival) fn filled_keys(&self) -> u64 {
        self.batches.get() * BATCH
    }

    fn set_batches(&self, batches: u64) {
        let keys = |batches| usize::try_from(batches * BATCH).unwrap_or(usize::MAX);
        let shard = &mut self.observation.borrow_mut().shards[0];
        shard.acknowledged =
            shard.acknowledged + keys(batches) - keys(self.batches.replace(batches));
    }

    fn record_memory(&self, info: &Info, copied: u64) {
        self.measure(|capacity| {
            capacity.data_bytes = capacity.data_bytes.max(info.data_bytes());
            let used = info.number("used_memory_rss") + copied.max(info.number("current_cow_size"));
            let predicted = capacity
                .predicted_for_bytes
                .map(|_| capacity.at_full_size(used.saturating_sub(EMPTY_RSS)));
            // A prediction from a larger sample replaces an earlier one.
            // Redis counts the pages of its program too, which the kernel drops before it kills.
            let used = used.min(capacity.memory_limit_bytes.unwrap_or(u64::MAX));
            capacity.peak_memory_bytes = predicted.or(capacity.peak_memory_bytes.max(Some(used)));
        });
    }

    /// Writes until the data takes `bytes`, or until Redis takes no more.
    pub(in crate::survival) async fn fill(&self, master: &Member, bytes: u64) -> Result<Filled> {
        let (endpoint, step, mut evicted) =
            (self.deployment.endpoint(master)?, (bytes / 32).min(16 << 20), None);
        let mut out_of_memory = None;
        let filled = self.while_it_runs(master, "Redis to fill", async |now, info| {
            self.record_memory(info, 0);
            if info.number("evicted_keys") > *evicted.get_or_insert(info.number("evicted_keys")) {
                return Ok(Some(Filled::Evicting));
            }
            if let Some(reply) = out_of_memory.take() {
                return Ok(Some(Filled::Refused(reply)));
            }
            if info.data_bytes() >= bytes {
                return Ok(Some(Filled::Done));
            }
            let is_behind = self
                .view()
                .replicas_of(now)
                .any(|(_, replica)| replica.offset + BUFFERED < info.number("master_repl_offset"));
            let is_buffered = info.number("aof_buffer_length") > BUFFERED
                && info.is("aof_last_write_status", "ok");
            if info.is_saving() || is_behind || is_buffered {
                return Ok(None);
            }
            let (first, count) =
                (self.batches.get(), step.min(bytes - info.data_bytes()).div_ceil(BATCH_BYTES));
            let tally = self
                .deployment
                .client
                .fill(&endpoint, &self.prefix(), first..first + count, false)
                .await?;
            self.set_batches(first + tally.acknowledged / BATCH);
            // The next poll shows why a connection broke.
            match tally.refused.into_keys().find(|reply| {
                reply
                    .split(' ')
                    .next()
                    .is_some_and(|code| code.chars().all(|c| c.is_ascii_uppercase()))
            }) {
                Some(reply) if is_unavailable(&reply) => {
                    Err(Error::Untested(format!("Redis cannot be filled: {reply}")))
                }
                // The next poll shows whether it has evicted keys first.
                Some(reply) if reply.starts_with("OOM") => {
                    out_of_memory = Some(reply);
                    Ok(None)
                }
                reply => {
                    Ok(reply.filter(|reply| !reply.starts_with("LOADING")).map(Filled::Refused))
                }
            }
        });
        Ok(filled.await?.unwrap_or(Filled::Ended))
    }

    /// Deletes the last keys, so that a full Redis accepts writes again.
    pub(in crate::survival) async fn make_room(&self, master: &Member) -> Result {
        let (last, endpoint) = (self.batches.get(), self.deployment.endpoint(master)?);
        let first = last.saturating_sub(scale(last, 2, 100).max(24));
        let keys = (0..BATCH)
            .map(|index| String::from_utf8_lossy(&key(&self.prefix(), b"{}", index)).into_owned());
        let args = ["DEL".to_owned()].into_iter().chain(keys).collect();
        let deletion = Load {
            args,
            from: FIRST_BATCH + first,
            to: FIRST_BATCH + last,
            value_bytes: 0,
            value_spread: 0,
        };
        if let Some(reply) = self
            .deployment
            .client
            .load(&endpoint, deletion)
            .await?
            .refused
            .keys()
            .find(|reply| is_unavailable(reply))
        {
            return Err(Error::Untested(format!(
                "Redis is full, and no key can be deleted: {reply}"
            )));
        }
        self.set_batches(first);
        Ok(())
    }

    /// Makes Redis save and waits for the end, optionally while keys all over the data set are
    /// overwritten. `None` if Redis ends.
    pub(in crate::survival) async fn save(
        &self,
        master: &Member,
        save: Save,
        overwrites: bool,
    ) -> Result<Option<Saved>> {
        let (command, status, copied) = match save {
            Save::Snapshot => ("BGSAVE", "rdb_last_bgsave_status", "rdb_last_cow_size"),
            Save::Rewrite => ("BGREWRITEAOF", "aof_last_bgrewrite_status", "aof_last_cow_size"),
        };
        let (client, endpoint) = (&self.deployment.client, self.deployment.endpoint(master)?);
        let (mut began, mut written) = (None, 0);
        self.while_it_runs(master, "Redis to save", async |_, info| {
            let Some((began_ms, cpu_ms)) = began else {
                match client.command(&endpoint, &[command]).await?.answer {
                    Answer::Refused(reply) if is_unavailable(&reply) => {
                        return Err(Error::Untested(format!(
                            "this event needs {command}: {reply}"
                        )));
                    }
                    Answer::Value(_) => {
                        began = Some((self.deployment.now_ms(), info.cpu_ms("_children")));
                    }
                    Answer::Refused(reply)
                        if reply.starts_with("ERR")
                            && !reply.contains("in progress")
                            && !reply.contains("is active") =>
                    {
                        return Ok(Some(Saved { succeeded: false, cpu_ms: 0 }));
                    }
                    _ => {}
                }
                return Ok(None);
            };
            if !info.is_saving() {
                self.record_memory(info, info.number(copied));
                return Ok(Some(Saved {
                    succeeded: info.is(status, "ok"),
                    cpu_ms: info.cpu_ms("_children").saturating_sub(cpu_ms),
                }));
            }
            self.record_memory(info, 0);
            let due =
                (self.deployment.now_ms() - began_ms).min(self.filled_keys() / KEYS_PER_OVERWRITE);
            if overwrites && due > written {
                // One key of each batch: neighbours share their pages.
                let key = String::from_utf8_lossy(&key(&self.prefix(), b"{}", 0)).into_owned();
                let args = ["SET", &key, "{value}", "XX"].map(Into::into).into();
                let (from, to) = (FIRST_BATCH + written, FIRST_BATCH + due);
                client
                    .load(
                        &endpoint,
                        Load { args, from, to, value_bytes: VALUE_BYTES, value_spread: 0 },
                    )
                    .await?;
                written = due;
                self.measure(|capacity| capacity.writes_during_save = Some(written));
            }
            Ok(None)
        })
        .await
    }

    /// How many of the filled keys this master lacks.
    pub(super) async fn missing_keys(&self, master: &Member) -> Result<u64> {
        if self.batches.get() == 0 {
            return Ok(0);
        }
        let found = self
            .deployment
            .client
            .fill(&self.deployment.endpoint(master)?, &self.prefix(), 0..self.batches.get(), true)
            .await?;
        match found.refused.into_keys().chain(found.first_unknown).next() {
            Some(why) => Err(Error::Undecided(format!(
                "the data set of {} could not be read back: {why}",
                master.pod
            ))),
            None => Ok(self.filled_keys() - found.acknowledged),
        }
    }
}
