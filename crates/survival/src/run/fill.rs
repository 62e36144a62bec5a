//! Fills the first master with data and makes it save, for the events that take Redis to a limit,
//! such as `memory-full`. Nothing is added while Redis saves, so the result does not depend on the
//! speed of this machine.
//!
//! Keys are written in numbered batches of [`KEYS_PER_BATCH`] keys. The run remembers only how many
//! batches Redis holds. A `Load` is a command that the test client sends once for each batch number
//! in a range, and a tally counts the answers.

use super::{Shards, SurvivalRun, info, info::InfoReply};
use crate::{Result, SurvivalError, deployment::LiveDeployment, recorder::Recorder};
use redis_conformance_observation::{capacity::scale, view::Member};
use redis_conformance_traffic::{
    Answer, Endpoint, Load,
    agent::fill::{FIRST_BATCH, KEYS_PER_BATCH, VALUE_BYTES, key},
};
use std::{cell::Cell, ops::Range};
use tokio::sync::SemaphorePermit;

/// The approximate memory that one batch takes in Redis.
const BATCH_BYTES: u64 = KEYS_PER_BATCH * 220;
/// Filling takes at least this many steps, with a poll before each.
const MIN_STEPS: u64 = 32;
const MAX_STEP_BYTES: u64 = 16 << 20;
/// Buffers of the append-only file and of replicas must be below this before more is written.
const MAX_BUFFERED_BYTES: u64 = 4 << 20;
/// The percentage of the batches that is deleted from a full Redis.
const FREED_PERCENT: u64 = 2;
/// At least this many batches are deleted from a full Redis.
const MIN_FREED_BATCHES: u64 = 24;
/// During a save, at most one key is overwritten for this many keys in Redis. A snapshot takes
/// about 2 µs of CPU time per key, so this stands for 1,000 writes per second.
const KEYS_PER_OVERWRITE: u64 = 500;
/// The resident memory of an empty Redis, in bytes. This part does not grow with the data.
const EMPTY_RSS_BYTES: u64 = 8 << 20;

/// The `copied_bytes` for [`record_memory`] at a poll at which no save has just ended.
const NO_COPIED_BYTES: u64 = 0;

/// The data with which a run has filled the first shard.
#[derive(Default)]
pub(crate) struct Filling {
    batches: Cell<u64>,
    /// The run's share of `--data-budget`.
    budget_share: Cell<Option<SemaphorePermit<'static>>>,
}

impl Filling {
    /// Returns how many keys filling has left in Redis.
    pub(crate) fn keys(&self) -> u64 {
        self.batches.get() * KEYS_PER_BATCH
    }

    /// Releases the earlier share of the budget, and holds this one.
    pub(super) fn hold(&self, share: Option<SemaphorePermit<'static>>) {
        self.budget_share.set(share);
    }
}

/// Why filling ended.
#[derive(Debug, PartialEq)]
pub(crate) enum FillOutcome {
    /// The data has the requested size.
    Done,
    /// Redis began to evict keys.
    Evicting,
    /// Redis answered a write with this error.
    Refused(String),
    /// The Redis process ended.
    Ended,
}

impl FillOutcome {
    /// Returns the error with which Redis refused a write, if it did.
    pub(crate) fn refusal_reply(&self) -> Option<String> {
        if let Self::Refused(reply) = self { Some(reply.clone()) } else { None }
    }
}

/// The kind of a background save.
#[derive(Clone, Copy)]
pub(crate) enum SaveKind {
    Snapshot,
    /// A rewrite of the append-only file.
    Rewrite,
}

impl SaveKind {
    fn command(self) -> &'static str {
        match self {
            Self::Snapshot => "BGSAVE",
            Self::Rewrite => "BGREWRITEAOF",
        }
    }

    /// The field of `INFO` that says whether the last save succeeded.
    fn status_field(self) -> &'static str {
        match self {
            Self::Snapshot => "rdb_last_bgsave_status",
            Self::Rewrite => "aof_last_bgrewrite_status",
        }
    }

    /// The field of `INFO` with the bytes that were copied on write during the last save.
    fn copied_bytes_field(self) -> &'static str {
        match self {
            Self::Snapshot => "rdb_last_cow_size",
            Self::Rewrite => "aof_last_cow_size",
        }
    }
}

/// The result of a background save.
pub(crate) struct SaveResult {
    pub(crate) succeeded: bool,
    /// The CPU time of the child process that saved.
    pub(crate) cpu_ms: u64,
}

/// How Redis answered the command that starts a save.
enum SaveReply {
    Started,
    Failed,
    /// Redis is busy or did not answer.
    TryAgain,
}

/// The clocks at the start of a save.
#[derive(Clone, Copy)]
struct SaveStart {
    at_ms: u64,
    children_cpu_ms: u64,
}

/// Whether the reply says that an ACL denies the command, or that Redis does not know it.
fn is_unavailable(reply: &str) -> bool {
    reply.starts_with("NOPERM") || reply.contains("unknown command")
}

/// Whether the first word is in capitals, as in an error from Redis: `OOM`, `MISCONF`.
fn has_error_code(reply: &str) -> bool {
    let first_word = reply.split(' ').next().unwrap_or_default();
    first_word.chars().all(|c| c.is_ascii_uppercase())
}

fn is_already_saving(reply: &str) -> bool {
    reply.contains("in progress") || reply.contains("is active")
}

/// Returns the name of the key at `index` of a batch, with `{}` for the number of the batch.
fn fill_key_template(shards: &Shards, index: u64) -> String {
    String::from_utf8_lossy(&key(&shards.get(0).prefix, b"{}", index)).into_owned()
}

/// Records how many batches Redis holds, and adjusts the count of acknowledged writes.
fn set_batches(run: &SurvivalRun, batches: u64) {
    let keys_in = |batches: u64| usize::try_from(batches * KEYS_PER_BATCH).unwrap_or(usize::MAX);
    let old_batches = run.filling.batches.replace(batches);

    let shard = &mut run.recorder.edit().shards[0];
    shard.acknowledged = shard.acknowledged + keys_in(batches) - keys_in(old_batches);
}

/// Updates the recorded data size and peak memory. `copied_bytes` is the copy-on-write memory
/// of a save that has ended.
fn record_memory(recorder: &Recorder, info: &InfoReply, copied_bytes: u64) {
    let copied_bytes = copied_bytes.max(info.number("current_cow_size"));
    let used_bytes = info.number("used_memory_rss") + copied_bytes;

    recorder.update_capacity(|capacity| {
        capacity.data_bytes = capacity.data_bytes.max(info.data_bytes());
        capacity.peak_memory_bytes = if capacity.predicted_for_bytes.is_some() {
            // The full data set is larger than a run may write, so Redis holds only a sample.
            // Scale the memory up to the full size. A prediction from a larger sample replaces
            // an earlier one.
            Some(capacity.at_full_size(used_bytes.saturating_sub(EMPTY_RSS_BYTES)))
        } else {
            // Cap the peak at the limit. Redis also counts the pages of its program, which the
            // kernel drops before it kills a process.
            let limit_bytes = capacity.memory_limit_bytes.unwrap_or(u64::MAX);
            capacity.peak_memory_bytes.max(Some(used_bytes.min(limit_bytes)))
        };
    });
}

/// Writes until the data takes `target_bytes`, or until Redis accepts no more.
pub(crate) async fn up_to(
    run: &SurvivalRun,
    master: &Member,
    target_bytes: u64,
) -> Result<FillOutcome> {
    let endpoint = run.deployment.endpoint(master)?;
    let step_bytes = (target_bytes / MIN_STEPS).min(MAX_STEP_BYTES);
    let mut evicted_at_start: Option<u64> = None;
    let mut pending_oom_reply: Option<String> = None;

    // The closure runs at each poll. It returns `None` to go on, and `Some` with the outcome.
    let filling =
        info::poll_process_until(run, master, "Redis to fill", async |polled_master, info| {
            record_memory(&run.recorder, info, NO_COPIED_BYTES);

            // Redis counts evictions since its start, so the first poll sets the baseline.
            let evicted = info.number("evicted_keys");
            let baseline = *evicted_at_start.get_or_insert(evicted);
            if evicted > baseline {
                return Ok(Some(FillOutcome::Evicting));
            }
            if let Some(reply) = pending_oom_reply.take() {
                return Ok(Some(FillOutcome::Refused(reply)));
            }
            if info.data_bytes() >= target_bytes {
                return Ok(Some(FillOutcome::Done));
            }
            if must_pause_filling(&run.deployment, polled_master, info) {
                return Ok(None);
            }

            let next_bytes = step_bytes.min(target_bytes - info.data_bytes());
            match write_batches(run, &endpoint, next_bytes).await? {
                Some(reply) if is_unavailable(&reply) => {
                    Err(SurvivalError::Untested(format!("Redis cannot be filled: {reply}")))
                }
                // Redis may have evicted keys before it refused a write, and the outcome must
                // then be `Evicting`. Only the next `INFO` shows that, so keep the reply.
                Some(reply) if reply.starts_with("OOM") => {
                    pending_oom_reply = Some(reply);
                    Ok(None)
                }
                // Redis is loading its data, so try again.
                Some(reply) if reply.starts_with("LOADING") => Ok(None),
                Some(reply) => Ok(Some(FillOutcome::Refused(reply))),
                None => Ok(None),
            }
        });

    // The polling has no outcome if the Redis process ends first.
    Ok(filling.await?.unwrap_or(FillOutcome::Ended))
}

/// Whether the master is saving, or its replicas or its append-only file must catch up.
fn must_pause_filling(deployment: &LiveDeployment, master: &Member, info: &InfoReply) -> bool {
    let master_offset = info.number("master_repl_offset");
    let replica_lags = deployment
        .view()
        .replicas_of(master)
        .any(|(_, replica)| replica.offset + MAX_BUFFERED_BYTES < master_offset);
    // If writes to the append-only file fail, as on a full disk, waiting would not empty its
    // buffer.
    let file_lags = info.number("aof_buffer_length") > MAX_BUFFERED_BYTES
        && info.has_value("aof_last_write_status", "ok");
    info.is_saving() || replica_lags || file_lags
}

/// Adds about `bytes` of data. Returns an error with which Redis refused a write, if any.
async fn write_batches(
    run: &SurvivalRun,
    endpoint: &Endpoint,
    bytes: u64,
) -> Result<Option<String>> {
    let first = run.filling.batches.get();
    let batches = first..first + bytes.div_ceil(BATCH_BYTES);
    // `fill` either writes the keys, as here, or only counts those that exist.
    let only_count = false;
    let tally = run
        .deployment
        .client
        .fill(endpoint, &run.shards.get(0).prefix, batches, only_count)
        .await?;
    set_batches(run, first + tally.acknowledged / KEYS_PER_BATCH);

    // `refused` also lists broken connections, which have no error code. Those are ignored
    // here, because the next poll shows why the connection broke.
    Ok(tally.refused.into_keys().find(|reply| has_error_code(reply)))
}

/// Deletes the last keys, so that a full Redis accepts writes again.
pub(crate) async fn make_room(run: &SurvivalRun, master: &Member) -> Result {
    let batches = run.filling.batches.get();
    let endpoint = run.deployment.endpoint(master)?;
    let freed_batches = scale(batches, FREED_PERCENT, 100).max(MIN_FREED_BATCHES);
    let kept_batches = batches.saturating_sub(freed_batches);

    // One `DEL` deletes a whole batch. The client fills in each batch number from `from` to
    // `to`. In key names, those numbers start at `FIRST_BATCH`.
    let mut args = vec!["DEL".to_owned()];
    args.extend((0..KEYS_PER_BATCH).map(|index| fill_key_template(&run.shards, index)));
    let deletion = Load {
        args,
        from: FIRST_BATCH + kept_batches,
        to: FIRST_BATCH + batches,
        value_bytes: 0,
        value_spread: 0,
    };
    let tally = run.deployment.client.load(&endpoint, deletion).await?;
    if let Some(reply) = tally.refused.keys().find(|reply| is_unavailable(reply)) {
        return Err(SurvivalError::Untested(format!(
            "Redis is full, and no key can be deleted: {reply}"
        )));
    }

    set_batches(run, kept_batches);
    Ok(())
}

/// Makes Redis save and waits for the end. With `overwrites_keys`, keys all over the data set
/// are overwritten meanwhile, so that the kernel must copy memory pages as it does under real
/// traffic. Returns `None` if the Redis process ends.
pub(crate) async fn save(
    run: &SurvivalRun,
    master: &Member,
    kind: SaveKind,
    overwrites_keys: bool,
) -> Result<Option<SaveResult>> {
    let endpoint = run.deployment.endpoint(master)?;
    let mut save_start: Option<SaveStart> = None;
    let mut overwritten_count = 0;

    // The closure runs at each poll. It returns `None` to go on, and `Some` with the result.
    info::poll_process_until(run, master, "Redis to save", async |_, info| {
        // Redis saves in a child process, so this clock measures the save.
        let children_cpu_ms = info.cpu_ms("_children");

        // Each poll requests the save until Redis starts it. The later polls wait for its end.
        let Some(start) = save_start else {
            match request_save(&run.deployment, &endpoint, kind).await? {
                SaveReply::Started => {
                    let at_ms = run.deployment.now_ms();
                    save_start = Some(SaveStart { at_ms, children_cpu_ms });
                }
                SaveReply::Failed => {
                    return Ok(Some(SaveResult { succeeded: false, cpu_ms: 0 }));
                }
                SaveReply::TryAgain => {}
            }
            return Ok(None);
        };

        if !info.is_saving() {
            record_memory(&run.recorder, info, info.number(kind.copied_bytes_field()));
            return Ok(Some(SaveResult {
                succeeded: info.has_value(kind.status_field(), "ok"),
                cpu_ms: children_cpu_ms.saturating_sub(start.children_cpu_ms),
            }));
        }
        record_memory(&run.recorder, info, NO_COPIED_BYTES);

        // One write is due each millisecond, up to the limit for a data set of this size.
        let elapsed_ms = run.deployment.now_ms() - start.at_ms;
        let due_writes = elapsed_ms.min(run.filling.keys() / KEYS_PER_OVERWRITE);
        if overwrites_keys && due_writes > overwritten_count {
            overwrite_batches(
                &run.deployment,
                &run.shards,
                &endpoint,
                overwritten_count..due_writes,
            )
            .await?;
            overwritten_count = due_writes;
            run.recorder.update_capacity(|capacity| {
                capacity.writes_during_save = Some(overwritten_count);
            });
        }
        Ok(None)
    })
    .await
}

async fn request_save(
    deployment: &LiveDeployment,
    endpoint: &Endpoint,
    kind: SaveKind,
) -> Result<SaveReply> {
    let command = kind.command();
    let answer = deployment.client.command(endpoint, &[command]).await?.answer;
    match answer {
        Answer::Value(_) => Ok(SaveReply::Started),
        Answer::Refused(reply) if is_unavailable(&reply) => {
            Err(SurvivalError::Untested(format!("this event needs {command}: {reply}")))
        }
        Answer::Refused(reply) if reply.starts_with("ERR") && !is_already_saving(&reply) => {
            Ok(SaveReply::Failed)
        }
        _ => Ok(SaveReply::TryAgain),
    }
}

/// Overwrites one key of each batch. That spreads the writes over the memory, because
/// neighbouring keys share their memory pages.
async fn overwrite_batches(
    deployment: &LiveDeployment,
    shards: &Shards,
    endpoint: &Endpoint,
    batches: Range<u64>,
) -> Result {
    let first_key = fill_key_template(shards, 0);
    let load = Load {
        args: ["SET", first_key.as_str(), "{value}", "XX"].map(str::to_owned).into(),
        from: FIRST_BATCH + batches.start,
        to: FIRST_BATCH + batches.end,
        value_bytes: VALUE_BYTES,
        value_spread: 0,
    };
    deployment.client.load(endpoint, load).await?;
    Ok(())
}

/// Returns how many of the filled keys this master lacks.
pub(super) async fn missing_keys(run: &SurvivalRun, master: &Member) -> Result<u64> {
    let batches = run.filling.batches.get();
    if batches == 0 {
        return Ok(0);
    }

    let endpoint = run.deployment.endpoint(master)?;
    let prefix = run.shards.get(0).prefix;
    // In this mode `fill` writes nothing, and `acknowledged` is the number of keys that exist.
    let only_count = true;
    let tally = run.deployment.client.fill(&endpoint, &prefix, 0..batches, only_count).await?;

    match tally.refused.into_keys().next().or(tally.first_unknown) {
        Some(reason) => Err(SurvivalError::Undecided(format!(
            "the data set of {} could not be read back: {reason}",
            master.pod
        ))),
        None => Ok(run.filling.keys() - tally.acknowledged),
    }
}
