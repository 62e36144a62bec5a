//! Steps about memory: which keys Redis evicts when it is full, and whether the memory limit leaves
//! enough room above `maxmemory`.
//!
//! A `When` step fills Redis and records a [`PressureOutcome`]. The `Then` steps after it check
//! that record.
//!
//! A pass proves nothing without its premise, such as at least one eviction. If it is not met, the
//! step goes on and may still fail, but the scenario cannot pass.

use crate::steps::{Failure, Premise, StepResult, World, caveat};
use cucumber::{then, when};
use redis_conformance_base::{
    capability::Capability,
    wait::{Look, Until},
};
use redis_conformance_observation::view::Member;
use redis_conformance_survival::{replies, run::SurvivalRun};
use redis_conformance_traffic::{Answer, Client, Endpoint, Load, Tally};
use std::{ops::Range, time::Duration};

/// The size of a value in bytes. It is large enough to fill hundreds of megabytes in a second or
/// two, yet one value is a tiny share of that memory. With its header, a value still fits
/// jemalloc's largest small size class, 14 KiB. A larger value would take an extra page, which adds
/// a quarter to its size.
const VALUE_SIZE: usize = 14_000;
/// The value sizes of a message bus that carries jobs of every kind: all lengths in this range,
/// mixed. If all values became shorter or longer at once, Redis would need far more memory for a
/// while, because the allocator returns freed memory only after ten seconds.
const MIXED_VALUE_SIZES: Range<usize> = 100..12_000;
/// The bytes that a write may take beside its value: the key, and the overhead of both.
const WRITE_OVERHEAD: u64 = 4096;
/// How many entries each stream gets, in one command.
const STREAM_ENTRIES: u64 = 10;

/// Redis must buffer the replies that a client does not read. A step adds this many bytes of such
/// unread replies at a time.
const UNREAD_BYTES_INCREMENT: u64 = 16 << 20;
/// Redis must survive this many bytes of unread replies.
const GUARANTEED_UNREAD_BYTES: u64 = 64 << 20;
/// The most bytes of unread replies that are tried.
const MAX_UNREAD_BYTES: u64 = 512 << 20;

/// The database that the steps fill.
const DATABASE: u64 = 0;

/// The settings that decide which keys are evicted.
const EVICTION_SETTINGS: [&str; 2] = ["maxmemory-policy", "maxmemory"];

/// The outcome of a step that filled the memory of Redis.
///
/// There are three such steps: one writes plain keys, one writes streams, and one leaves replies
/// unread. Each sets only the fields that it measures, and the others keep their defaults.
#[derive(Debug, Default)]
pub(in crate::steps) struct PressureOutcome {
    /// How many of the keys that were never read are gone.
    idle_gone: u64,
    /// How many of the keys that were read all the time are gone.
    busy_gone: u64,
    /// How many of the keys that were written last are gone.
    fresh_gone: u64,
    streams_written: u64,
    /// How many streams have lost some of their entries.
    partial_streams: u64,
    /// `evicted_keys` of `INFO`.
    evicted: u64,
    /// The number of evictions that the step was asked to exceed.
    eviction_goal: u64,
    /// How many of the step's writes were acknowledged, refused or left without an answer.
    writes: Tally,
    /// Whether the step was the one with unread replies. Only that step notices an exit of Redis.
    watched_for_exit: bool,
    /// `None` if Redis kept running, or if the step did not watch for an exit.
    exit: Option<RedisExit>,
}

impl PressureOutcome {
    fn keys_gone(&self) -> u64 {
        self.idle_gone + self.busy_gone + self.fresh_gone
    }

    /// Fails unless the step exceeded its goal. A handful of evictions says nothing about the order
    /// in which Redis evicts.
    fn require_enough_evictions(&self) -> StepResult {
        if self.evicted > self.eviction_goal {
            return Ok(());
        }
        Err(Failure::violated(format!(
            "only {} keys were evicted, and more than {} were to be",
            self.evicted, self.eviction_goal
        )))
    }
}

/// An exit of Redis while its memory was filled.
#[derive(Debug)]
struct RedisExit {
    /// The bytes of unread replies that clients held, or were about to hold. 0 while keys were
    /// still being written.
    unread_bytes: u64,
    /// `state.terminated.reason` of its container, such as `OOMKilled`.
    reason: String,
}

impl RedisExit {
    /// Says when Redis exited, as part of a sentence.
    fn describe_moment(&self) -> String {
        match self.unread_bytes {
            0 => "while the store was filled".into(),
            bytes => format!("with {} MB of unread replies", megabytes(bytes)),
        }
    }
}

fn megabytes(bytes: u64) -> u64 {
    bytes >> 20
}

/// Returns the number in this field of `INFO`.
pub async fn info_number(world: &mut World, endpoint: &Endpoint, name: &str) -> StepResult<u64> {
    let info = world.command(endpoint, &["INFO", "all"]).await?;
    let value = replies::field(info.as_str().unwrap_or_default(), name);
    value
        .and_then(|value| value.parse().ok())
        .ok_or_else(|| Failure::broken(format!("INFO has no {name}")))
}

/// Returns `maxmemory` in bytes. Fails if it is 0, which means no limit.
async fn require_maxmemory(world: &mut World) -> StepResult<u64> {
    let setting = world.first_master_setting("maxmemory").await?;
    let maxmemory: u64 = setting.parse().map_err(|_| Failure::broken("maxmemory is no number"))?;
    if maxmemory == 0 {
        let failure = Failure::violated(
            "maxmemory is 0: nothing bounds the store, so that nothing is ever evicted",
        )
        .titled("maxmemory is 0, so Redis never evicts a key");
        return Err(failure.pointing_to(world.stage.place_of_setting(&["maxmemory"])));
    }
    Ok(maxmemory)
}

/// Sends the command of `load` once for each number of its range, and adds the outcomes to `total`.
async fn send_writes(
    client: &Client,
    endpoint: &Endpoint,
    load: Load,
    total: &mut Tally,
) -> StepResult {
    let tally = client.load(endpoint, load).await?;
    for (reason, count) in &tally.refused {
        *total.refused.entry(reason.clone()).or_default() += count;
    }
    total.acknowledged += tally.acknowledged;
    total.unknown += tally.unknown;
    Ok(())
}

/// Counts the keys that are gone. The keys are `key_pattern` with each number of the range in place
/// of `{}`.
async fn count_gone(
    client: &Client,
    endpoint: &Endpoint,
    key_pattern: &str,
    range: Range<u64>,
) -> StepResult<u64> {
    let existing =
        client.load(endpoint, Load::command(&["EXISTS", key_pattern], range.clone())).await?;
    Ok((range.end - range.start).saturating_sub(existing.hit_count()))
}

/// Fills Redis up to `maxmemory` and keeps writing, so that it has to choose which keys to evict.
#[when(expr = "keys are written until more than {int} have been evicted, while half of the keys \
               are read again and again")]
async fn keys_are_written_under_pressure(world: &mut World, eviction_goal: u64) -> StepResult {
    let endpoint = world.endpoint(DATABASE).await?;
    let client = world.get_or_start_client().await?;
    // Turn off rewrites of the append-only file. During a rewrite Redis does not record which keys
    // are read, so the busy keys would look idle to it.
    world.command(&endpoint, &["CONFIG", "SET", "auto-aof-rewrite-percentage", "0"]).await?;

    // Idle keys are never read, and busy keys are read all the time. Each group takes 45% of the
    // memory, which leaves a tenth free.
    let keys_per_group = require_maxmemory(world).await? * 45 / 100 / VALUE_SIZE as u64;
    let mut writes = Tally::default();
    for key in ["idle:{}", "busy:{}"] {
        let load = Load::set(key, 0..keys_per_group, VALUE_SIZE);
        send_writes(&client, &endpoint, load, &mut writes).await?;
    }
    await_idle_keys(&client, &endpoint, keys_per_group).await?;

    // Write fresh keys until enough are evicted. `max_fresh_keys` would fill Redis about four
    // times, which is more than any eviction needs. That limit ends the loop if Redis never evicts.
    let max_fresh_keys = keys_per_group * 8;
    let batch_size = keys_per_group / 20;
    let mut fresh_key_count = 0;
    let mut evicted = 0;
    while evicted <= eviction_goal && fresh_key_count < max_fresh_keys && writes.refusals() == 0 {
        read_busy_keys(&client, &endpoint, keys_per_group).await?;
        let load = Load::set("fresh:{}", fresh_key_count..fresh_key_count + batch_size, VALUE_SIZE);
        send_writes(&client, &endpoint, load, &mut writes).await?;
        fresh_key_count += batch_size;
        evicted = info_number(world, &endpoint, "evicted_keys").await?;
    }

    world.data.pressure = Some(PressureOutcome {
        idle_gone: count_gone(&client, &endpoint, "idle:{}", 0..keys_per_group).await?,
        busy_gone: count_gone(&client, &endpoint, "busy:{}", 0..keys_per_group).await?,
        fresh_gone: count_gone(&client, &endpoint, "fresh:{}", 0..fresh_key_count).await?,
        evicted,
        eviction_goal,
        writes,
        ..PressureOutcome::default()
    });
    Ok(())
}

/// Waits until the idle keys have been unused for three seconds. Redis counts idle time in whole
/// seconds, so without this wait it could not tell them from the busy keys.
async fn await_idle_keys(client: &Client, endpoint: &Endpoint, key_count: u64) -> StepResult {
    // Each poll asks for another key, because one may be evicted already.
    let mut number = 0;
    let poll_next_key = || {
        let key = format!("idle:{number}");
        number = (number + 1) % key_count.max(1);
        poll_idle_time(client, endpoint, key)
    };
    Until::within(Duration::from_secs(20))
        .every(Duration::from_millis(200))
        .met("keys to have been idle for three seconds", poll_next_key)
        .await
}

/// Is ready once the key has been idle for three seconds, or if Redis does not track idle time.
async fn poll_idle_time(client: &Client, endpoint: &Endpoint, key: String) -> StepResult<Look<()>> {
    let reply = client.command(endpoint, &["OBJECT", "IDLETIME", &key]).await?;
    Ok(match (reply.number(), &reply.answer) {
        (Some(idle_seconds), _) if idle_seconds >= 3 => Look::Ready(()),
        // An LFU policy counts uses, not seconds.
        (None, Answer::Refused(reason)) if reason.contains("LFU") => Look::Ready(()),
        _ => Look::NotYet(format!("{key}: {reply}")),
    })
}

/// Reads each busy key, so that Redis counts it as recently used. The replies do not matter.
async fn read_busy_keys(client: &Client, endpoint: &Endpoint, key_count: u64) -> StepResult {
    client.load(endpoint, Load::command(&["EXISTS", "busy:{}"], 0..key_count)).await?;
    client.load(endpoint, Load::command(&["GETRANGE", "busy:{}", "0", "0"], 0..key_count)).await?;
    Ok(())
}

/// Returns the outcome of the earlier step that filled the memory.
fn recorded_pressure(world: &World) -> StepResult<&PressureOutcome> {
    let pressure = world.data.pressure.as_ref();
    pressure.ok_or_else(|| Failure::broken("no earlier step put the store under pressure"))
}

/// Redis must have accepted every write of the earlier step that filled its memory.
#[then("no write was refused")]
async fn no_write_was_refused(world: &mut World) -> StepResult {
    let pressure = recorded_pressure(world)?;
    let ran_out_of_memory = pressure.writes.refused.keys().any(|reason| reason.starts_with("OOM"));
    let Err(failure) = require_all_acknowledged(&pressure.writes) else { return Ok(()) };

    // The keys of these steps have no expiry, so only an `allkeys-` policy may evict them. Under
    // `noeviction` or `volatile-lru`, a full Redis refuses writes instead.
    let prevents_eviction = |policy: &str| !policy.starts_with("allkeys-");
    Err(blame_policy(world, failure, |policy| ran_out_of_memory && prevents_eviction(policy)))
}

/// Points the failure at the eviction policy in the manifests. If `is_cause` is true for that
/// policy, the failure also suggests `allkeys-lru` as its fix.
fn blame_policy(world: &World, failure: Failure, is_cause: impl Fn(&str) -> bool) -> Failure {
    let Ok(redis) = world.stage.redis() else { return failure };
    let server = &redis.role.server;
    let policy = server.config.value("maxmemory-policy").unwrap_or("noeviction");
    if is_cause(policy) {
        failure
            .pointing_to(Some(server.place_of_setting("maxmemory-policy")))
            .needing_setting("maxmemory-policy", "allkeys-lru")
    } else {
        failure.pointing_to(world.stage.place_of_setting(&EVICTION_SETTINGS))
    }
}

fn evicts_at_random(policy: &str) -> bool {
    policy == "allkeys-random"
}

fn require_all_acknowledged(writes: &Tally) -> StepResult {
    if writes.acknowledged == 0 {
        return Err(Failure::broken("no write was acknowledged at all"));
    }
    if let Some((reason, count)) = writes.refused.iter().next() {
        return Err(Failure::violated(format!("{count} writes were refused: {reason}"))
            .titled(&format!("Redis refused {count} writes when its memory was full")));
    }
    if writes.unknown > 0 {
        return Err(Failure::violated(format!("{} writes got no answer", writes.unknown)));
    }
    Ok(())
}

/// Counts which keys Redis evicted. This share or more must be keys that were never read.
#[then(expr = "at least {int} percent of the evicted keys had been idle")]
async fn evicted_keys_had_been_idle(world: &mut World, min_percent: u64) -> StepResult {
    let pressure = recorded_pressure(world)?;
    let gone = pressure.keys_gone();
    if gone == 0 {
        return Err(Failure::violated("no key was evicted")
            .pointing_to(world.stage.place_of_setting(&EVICTION_SETTINGS)));
    }
    pressure.require_enough_evictions()?;

    let idle_percent = pressure.idle_gone * 100 / gone;
    let text = format!(
        "{idle_percent} percent of {gone} evicted keys had been idle ({} busy, {} fresh)",
        pressure.busy_gone, pressure.fresh_gone
    );
    if idle_percent < min_percent {
        return Err(blame_policy(world, Failure::violated(text), evicts_at_random));
    }
    world.stage.note(text);
    Ok(())
}

/// Counts which keys Redis evicted. No more than this share may be keys that were read all the
/// time.
#[then(expr = "at most {int} percent of the evicted keys were in use")]
async fn evicted_keys_were_in_use(world: &mut World, max_percent: u64) -> StepResult {
    let pressure = recorded_pressure(world)?;
    pressure.require_enough_evictions()?;

    let gone = pressure.keys_gone();
    let text = format!("{} of {gone} evicted keys were in frequent use", pressure.busy_gone);
    if pressure.busy_gone * 100 > gone * max_percent {
        return Err(blame_policy(world, Failure::violated(text), evicts_at_random));
    }

    world.require_premise(Premise::AtLeastOne("evicted key"), gone > 0);
    world.stage.note(text);
    Ok(())
}

/// Compares the memory that the data uses with `maxmemory`. It may be exceeded by the size of one
/// value.
#[then("used memory exceeds maxmemory by at most one value")]
async fn used_memory_stays_within_maxmemory(world: &mut World) -> StepResult {
    world.require_premise(Premise::AtLeastOne("full store"), world.data.pressure.is_some());
    let endpoint = world.first_master().await?.endpoint;
    let used = info_number(world, &endpoint, "used_memory").await?;
    // Redis leaves some buffers, such as that of the append-only file, out of its own comparison
    // with `maxmemory`.
    let not_counted = info_number(world, &endpoint, "mem_not_counted_for_evict").await?;
    let maxmemory = info_number(world, &endpoint, "maxmemory").await?;

    let one_write = VALUE_SIZE as u64 + WRITE_OVERHEAD;
    let counted_bytes = used.saturating_sub(not_counted);
    if counted_bytes > maxmemory + one_write {
        let failure = Failure::violated(format!(
            "{counted_bytes} bytes count, over maxmemory {maxmemory} and one write of {one_write}"
        ));
        return Err(failure.pointing_to(world.stage.place_of_setting(&["maxmemory"])));
    }
    world.stage.note(format!("{counted_bytes} bytes of at most {maxmemory} are used"));
    Ok(())
}

/// Fills Redis with streams of 10 entries and keeps writing until it has evicted enough of them.
#[when(expr = "streams are written until more than {int} keys have been evicted")]
async fn streams_are_written_under_pressure(world: &mut World, eviction_goal: u64) -> StepResult {
    let endpoint = world.endpoint(DATABASE).await?;
    let client = world.get_or_start_client().await?;

    // A batch fills a fifth of the memory, and all batches together fill it eight times.
    let entry_size = VALUE_SIZE / 8;
    let batch_size = require_maxmemory(world).await? / (entry_size as u64 * STREAM_ENTRIES) / 5;
    let max_streams = batch_size * 40;

    // One command writes a whole stream. Otherwise Redis could evict a stream between two of its
    // entries, and the later entries would create it again with only a part of them.
    let script = format!(
        "for i=1,{STREAM_ENTRIES} do redis.call('XADD', KEYS[1], '*', 'value', ARGV[1]) end return \
         1"
    );
    let command = ["EVAL", script.as_str(), "1", "stream:{}", "{value}"];

    let mut writes = Tally::default();
    let mut stream_count = 0;
    let mut evicted = 0;
    while evicted <= eviction_goal && stream_count < max_streams && writes.refusals() == 0 {
        let load =
            Load::command(&command, stream_count..stream_count + batch_size).value(entry_size);
        send_writes(&client, &endpoint, load, &mut writes).await?;
        stream_count += batch_size;
        evicted = info_number(world, &endpoint, "evicted_keys").await?;
    }

    let partial_streams = count_partial_streams(&client, &endpoint, stream_count).await?;
    world.data.pressure = Some(PressureOutcome {
        streams_written: stream_count,
        partial_streams,
        evicted,
        eviction_goal,
        writes,
        ..PressureOutcome::default()
    });
    Ok(())
}

/// Counts the streams that have lost some of their entries, but not all.
async fn count_partial_streams(
    client: &Client,
    endpoint: &Endpoint,
    stream_count: u64,
) -> StepResult<u64> {
    // The script returns 0 for a stream that is whole or gone. `hit_count` counts the replies other
    // than 0.
    let script = format!(
        "local n = redis.call('XLEN', KEYS[1]) if n == 0 or n == {STREAM_ENTRIES} then return 0 \
         end return n"
    );
    let load = Load::command(&["EVAL", &script, "1", "stream:{}"], 0..stream_count);
    let tally = client.load(endpoint, load).await?;

    let failed = tally.unknown + tally.refusals();
    if failed > 0 {
        let first_reason = tally.refused.keys().next().or(tally.first_unknown.as_ref());
        let reason = first_reason.cloned().unwrap_or_default();
        return Err(Failure::broken(format!("{failed} streams could not be looked at: {reason}")));
    }
    Ok(tally.hit_count())
}

/// Redis may evict complete streams, but must not remove single entries.
#[then("each stream is whole or gone")]
async fn each_stream_is_whole_or_gone(world: &mut World) -> StepResult {
    let pressure = recorded_pressure(world)?;
    if let Some((reason, count)) = pressure.writes.refused.iter().next() {
        return Err(Failure::skipped(format!(
            "{count} writes were refused ({reason}), so a short stream proves nothing; check that \
             with: Then no write was refused"
        )));
    }

    let point_to_policy =
        |failure: Failure| failure.pointing_to(world.stage.place_of_setting(&EVICTION_SETTINGS));
    require_all_acknowledged(&pressure.writes).map_err(point_to_policy)?;
    pressure.require_enough_evictions().map_err(point_to_policy)?;
    if pressure.partial_streams > 0 {
        return Err(Failure::violated(format!(
            "{} streams have lost some of their entries",
            pressure.partial_streams
        )));
    }

    let note = format!("{} whole streams were evicted", pressure.evicted);
    let has_streams = pressure.streams_written > 0;
    world.require_premise(Premise::AtLeastOne("stream"), has_streams);
    world.stage.note(note);
    world.stage.refute("Redis evicts whole streams, never their old entries");
    Ok(())
}

/// Fills Redis with values of mixed sizes. Clients then leave replies unread, up to 512 MB, until
/// Redis is killed.
#[when("the store is filled, fragmented, and clients hold 64 MB of unread replies")]
async fn the_store_is_filled(world: &mut World) -> StepResult {
    require_kill_above_limit(world).await?;
    let endpoint = world.endpoint(DATABASE).await?;
    let client = world.get_or_start_client().await?;
    let maxmemory = require_maxmemory(world).await?;
    // Record the master's process before the first write. The writes alone may get Redis killed,
    // and only a comparison with this record shows that it has restarted.
    let run = world.get_or_start_run().await?;
    let master_before = run.master();

    let mut writes = Tally::default();
    send_writes(&client, &endpoint, fragmenting_load(maxmemory), &mut writes).await?;

    // No client has left a reply unread yet.
    let unread_bytes = 0;
    let exit_while_filling = await_answer_or_exit(&run, &master_before, unread_bytes).await?;
    let exit = if exit_while_filling.is_some() {
        exit_while_filling
    } else {
        require_full_memory(world, &endpoint, maxmemory).await?;
        hold_unread_replies(&client, &endpoint, &run, &master_before).await?
    };

    world.data.pressure = Some(PressureOutcome {
        watched_for_exit: true,
        exit,
        writes,
        ..PressureOutcome::default()
    });
    Ok(())
}

/// Fails unless the target kills a container above its memory limit. If it only polls the memory,
/// as the event `memory-full` allows too, a pass says so.
async fn require_kill_above_limit(world: &mut World) -> StepResult {
    let is_exact = world.stage.target().await?.capability(Capability::MemoryLimit).await.is_ok();
    if !is_exact {
        world.stage.target().await?.enforce_memory_limits().await?;
        let reason = "the memory limit was polled, which misses short peaks and socket buffers; \
                      for an exact limit, run with a cgroup or on kind";
        caveat::add(world, "with a polled memory limit", reason);
    }
    Ok(())
}

/// Returns writes of mixed sizes that fill the memory twice. So each key of the first half is
/// evicted for a key of another length, which fragments the memory.
fn fragmenting_load(maxmemory: u64) -> Load {
    let sizes = MIXED_VALUE_SIZES;
    let mean_size = (sizes.start + sizes.end) as u64 / 2;
    let key_count = maxmemory * 2 / mean_size;
    Load::set("key:{}", 0..key_count, sizes.start).spread(sizes.end - sizes.start)
}

/// Fails unless Redis uses nine tenths of `maxmemory`. Notes its resident memory for the report.
async fn require_full_memory(world: &mut World, endpoint: &Endpoint, maxmemory: u64) -> StepResult {
    let used = info_number(world, endpoint, "used_memory").await?;
    if used < maxmemory / 10 * 9 {
        return Err(Failure::broken(format!(
            "the store holds {used} bytes of {maxmemory}, and was to be full"
        )));
    }

    let resident = info_number(world, endpoint, "used_memory_rss").await?;
    world.stage.note(format!(
        "the full store of {} MB takes {} MB of memory",
        megabytes(used),
        megabytes(resident)
    ));
    Ok(())
}

/// Leaves more and more replies unread, until Redis exits or [`MAX_UNREAD_BYTES`] is reached.
/// Returns `None` if Redis survives.
async fn hold_unread_replies(
    client: &Client,
    endpoint: &Endpoint,
    run: &SurvivalRun,
    master_before: &Member,
) -> StepResult<Option<RedisExit>> {
    let mut stalled_connections = Vec::new();
    let mut unread_bytes = 0;
    let mut exit = None;
    while exit.is_none() && unread_bytes < MAX_UNREAD_BYTES {
        let stalled_connection = client.hold(endpoint, UNREAD_BYTES_INCREMENT).await;
        unread_bytes += UNREAD_BYTES_INCREMENT;
        exit = await_answer_or_exit(run, master_before, unread_bytes).await?;
        // If Redis was killed while it buffered these replies, the connection has failed too. That
        // is no error of the step, so the `?` applies only if Redis still runs.
        if exit.is_none() {
            stalled_connections.push(stalled_connection?);
        }
    }

    for stalled_connection in stalled_connections {
        stalled_connection.release().await?;
    }
    Ok(exit)
}

/// Waits until the Redis process that ran as `master_before` answers, or its container has
/// restarted. Returns `None` if it answers.
///
/// `unread_bytes` is how many bytes of unread replies the clients hold by now. It does not affect
/// the wait, and is only copied into the [`RedisExit`].
async fn await_answer_or_exit(
    run: &SurvivalRun,
    master_before: &Member,
    unread_bytes: u64,
) -> StepResult<Option<RedisExit>> {
    let poll = || poll_exit(run, master_before, unread_bytes);
    Until::within(Duration::from_secs(70)).met("Redis to answer or to restart", poll).await
}

async fn poll_exit(
    run: &SurvivalRun,
    master_before: &Member,
    unread_bytes: u64,
) -> StepResult<Look<Option<RedisExit>>> {
    let view = run.poll().await?;
    let same_container = view.members.iter().find(|member| {
        member.uid == master_before.uid && member.container == master_before.container
    });
    let Some(master_now) = same_container else { return Ok(Look::NotYet(view.to_string())) };

    if master_now.restarts > master_before.restarts {
        let reason = match &master_now.last_exit {
            Some((reason, _exit_code)) => reason.clone(),
            None => "the kubelet reports no reason".to_owned(),
        };
        return Ok(Look::Ready(Some(RedisExit { unread_bytes, reason })));
    }
    if master_now.answers() && master_now.run_id == master_before.run_id {
        return Ok(Look::Ready(None));
    }
    Ok(Look::NotYet(view.to_string()))
}

/// Redis must have survived the full memory and 64 MB of unread replies without an OOM kill.
/// Unsafe fix without `maxmemory`: Set `maxmemory` to at most two thirds of the memory limit.
/// Fix otherwise: Raise the memory limit, or lower `maxmemory`.
#[then("Redis was not OOM-killed")]
async fn redis_was_not_killed_for_memory(world: &mut World) -> StepResult {
    let limit_pointer =
        format!("{}/resources/limits/memory", world.stage.redis()?.container_pointer());
    let has_limit = world.stage.redis_object()?.at(&limit_pointer).is_some();
    world.require_premise(Premise::AtLeastOne("memory limit"), has_limit);
    let watched_for_exit = recorded_pressure(world)?.watched_for_exit;
    world.require_premise(Premise::AtLeastOne("full store with unread replies"), watched_for_exit);

    let Some(exit) = &recorded_pressure(world)?.exit else { return Ok(()) };
    // An exit at, say, 128 MB of unread replies is a pass, because Redis need only survive 64 MB.
    // The reason is not checked then: if a shell wraps Redis, the container of a killed Redis may
    // report another reason than `OOMKilled`.
    if exit.unread_bytes > GUARANTEED_UNREAD_BYTES {
        return Ok(());
    }
    if exit.reason != "OOMKilled" {
        return Err(Failure::broken(format!(
            "{}, Redis ended for another reason than memory: {}",
            exit.describe_moment(),
            exit.reason
        )));
    }

    // `titled` ignores a title that is too long, so the first title is a fallback for the second.
    let failure =
        Failure::violated(format!("{} Redis ended: {}", exit.describe_moment(), exit.reason))
            .titled("Redis was ended while its memory filled")
            .titled(&format!("Redis ended while its memory filled: {}", exit.reason));
    Err(failure.pointing_to(world.stage.place_of_field("/resources/limits/memory")))
}

/// Adds a line to the report: how many MB of unread replies it took until Redis was killed, if it
/// was.
#[then("the report shows how many MB of unread replies get Redis OOM-killed")]
async fn it_is_told_when_redis_dies(world: &mut World) -> StepResult {
    let note = match &recorded_pressure(world)?.exit {
        Some(exit) if exit.reason == "OOMKilled" => {
            format!("killed for memory {} over a full, fragmented store", exit.describe_moment())
        }
        Some(exit) => {
            format!(
                "ended ({}) {} over a full, fragmented store",
                exit.reason,
                exit.describe_moment()
            )
        }
        None => format!(
            "not killed for memory with {} MB of unread replies over a full, fragmented store",
            megabytes(MAX_UNREAD_BYTES)
        ),
    };
    world.stage.note(note);
    Ok(())
}
