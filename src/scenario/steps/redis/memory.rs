//! Steps about memory: eviction under pressure, and head-room over the store.

use crate::{
    base::wait::{Look, Until},
    scenario::steps::{Failure, Premise, Step, World},
    survival::{
        replies,
        run::Run,
        traffic::{Answer, Client, Endpoint, Load, Tally},
        view::Member,
    },
};
use cucumber::{then, when};
use std::{ops::Range, time::Duration};

/// Bytes of a value: large enough to fill a store of hundreds of megabytes in a second or two,
/// small against it, and with its header still in the largest of jemalloc's small classes, 14 KiB:
/// what is larger takes a page more than itself, a quarter of it.
const VALUE: usize = 14_000;
/// Bytes of the values of a bus that carries jobs of every kind: all lengths from the one to the
/// other, mixed. A bus whose values become shorter or longer all at once needs far more for some
/// seconds: the allocator gives freed memory back only after ten of them.
const MIXED: Range<usize> = 100..12_000;
/// Entries that each stream is given, in one command.
const ENTRIES: u64 = 10;

/// Which settings decide on what is evicted.
const POLICY: [&str; 2] = ["maxmemory-policy", "maxmemory"];

/// What an earlier step did to the store.
#[derive(Debug, Default)]
pub(in crate::scenario::steps) struct Pressure {
    idle_gone: u64,
    busy_gone: u64,
    fresh_gone: u64,
    /// The streams that were written, and those of them that have lost entries.
    streams: u64,
    torn: u64,
    evicted: u64,
    /// More than so many were to be evicted.
    wanted: u64,
    refused: Tally,
    /// The step watched whether Redis is killed.
    is_watched: bool,
    /// How Redis came to its end under it, if it did.
    death: Option<Death>,
}

/// The end of a Redis over a full store.
#[derive(Debug)]
struct Death {
    /// Bytes of unread replies that clients held, or were about to; 0 while the store was being
    /// filled.
    unread: u64,
    /// `state.terminated.reason` of its container: `OOMKilled`.
    reason: String,
}

impl Death {
    fn when(&self) -> String {
        match self.unread {
            0 => "while the store was filled".into(),
            bytes => format!("with {} MB of unread replies", bytes >> 20),
        }
    }
}

/// A number that `INFO` gives.
pub(crate) async fn figure(world: &mut World, endpoint: &Endpoint, name: &str) -> Step<u64> {
    let info = world.command(endpoint, &["INFO", "all"]).await?;
    let value = replies::field(info.as_str().unwrap_or_default(), name);
    value
        .and_then(|value| value.parse().ok())
        .ok_or_else(|| Failure::broken(format!("INFO has no {name}")))
}

/// The bytes that bound the store.
async fn bound(world: &mut World) -> Step<u64> {
    let most: u64 = world
        .setting("maxmemory")
        .await?
        .parse()
        .map_err(|_| Failure::broken("maxmemory is no number"))?;
    if most == 0 {
        let failure = Failure::violated(
            "maxmemory is 0: nothing bounds the store, so that nothing is ever evicted",
        )
        .titled("maxmemory is 0, so Redis never evicts a key");
        return Err(failure.pointing_to(world.stage.place_of_setting(&["maxmemory"])));
    }
    Ok(most)
}

async fn load(client: &Client, endpoint: &Endpoint, load: Load, all: &mut Tally) -> Step {
    let tally = client.load(endpoint, load).await?;
    for (reason, count) in &tally.refused {
        *all.refused.entry(reason.clone()).or_default() += count;
    }
    all.acknowledged += tally.acknowledged;
    all.unknown += tally.unknown;
    Ok(())
}

/// How many keys of the range are gone.
async fn gone(client: &Client, endpoint: &Endpoint, key: &str, range: Range<u64>) -> Step<u64> {
    let there = client.load(endpoint, Load::command(&["EXISTS", key], range.clone())).await?;
    Ok((range.end - range.start).saturating_sub(there.hit_count()))
}

/// Fills Redis up to `maxmemory` and keeps writing, so that it has to choose which keys to evict.
#[when(expr = "keys are written until more than {int} have been evicted, while half of the keys \
               are read again and again")]
async fn keys_are_written_under_pressure(world: &mut World, evictions: u64) -> Step {
    let endpoint = world.endpoint(0).await?;
    let client = world.client().await?;
    // As long as its file is rewritten, Redis counts no use of any key.
    world.command(&endpoint, &["CONFIG", "SET", "auto-aof-rewrite-percentage", "0"]).await?;
    // Two of these leave a tenth of the store free.
    let half = bound(world).await? * 45 / 100 / VALUE as u64;
    let mut all = Tally::default();
    load(&client, &endpoint, Load::set("idle:{}", 0..half, VALUE), &mut all).await?;
    load(&client, &endpoint, Load::set("busy:{}", 0..half, VALUE), &mut all).await?;
    // Redis counts idle time in whole seconds. Each poll asks for another key, because one may be
    // evicted already.
    let mut asked = 0;
    Until::within(Duration::from_secs(20))
        .every(Duration::from_millis(200))
        .met::<_, Failure, _>("keys to have been idle for three seconds", || {
            let key = format!("idle:{asked}");
            asked = (asked + 1) % half.max(1);
            let (client, endpoint) = (&client, &endpoint);
            async move {
                let answer = client.command(endpoint, &["OBJECT", "IDLETIME", &key]).await?;
                Ok(match (answer.number(), &answer.answer) {
                    (Some(idle), _) if idle >= 3 => Look::Ready(()),
                    // Who evicts by frequency counts uses and not seconds.
                    (None, Answer::Refused(reason)) if reason.contains("LFU") => Look::Ready(()),
                    _ => Look::NotYet(format!("{key}: {answer}")),
                })
            }
        })
        .await?;
    let mut written = 0;
    // Four stores full are more than any eviction needs; without one the loop would be endless.
    let most = half * 8;
    let mut evicted = 0;
    while evicted <= evictions && written < most && all.refusals() == 0 {
        client.load(&endpoint, Load::command(&["EXISTS", "busy:{}"], 0..half)).await?;
        client.load(&endpoint, Load::command(&["GETRANGE", "busy:{}", "0", "0"], 0..half)).await?;
        load(
            &client,
            &endpoint,
            Load::set("fresh:{}", written..written + half / 20, VALUE),
            &mut all,
        )
        .await?;
        written += half / 20;
        evicted = figure(world, &endpoint, "evicted_keys").await?;
    }
    world.data.pressure = Some(Pressure {
        idle_gone: gone(&client, &endpoint, "idle:{}", 0..half).await?,
        busy_gone: gone(&client, &endpoint, "busy:{}", 0..half).await?,
        fresh_gone: gone(&client, &endpoint, "fresh:{}", 0..written).await?,
        evicted,
        wanted: evictions,
        refused: all,
        ..Pressure::default()
    });
    Ok(())
}

impl Pressure {
    /// A handful of evictions says nothing about their order.
    fn suffices(&self) -> Step {
        if self.evicted > self.wanted {
            return Ok(());
        }
        Err(Failure::violated(format!(
            "only {} keys were evicted, and more than {} were to be",
            self.evicted, self.wanted
        )))
    }
}

fn pressure(world: &World) -> Step<&Pressure> {
    world
        .data
        .pressure
        .as_ref()
        .ok_or_else(|| Failure::broken("no earlier step put the store under pressure"))
}

/// Redis must have accepted every write of the earlier step that filled its memory.
#[then("no write was refused")]
async fn no_write_was_refused(world: &mut World) -> Step {
    let pressure = pressure(world)?;
    let is_full = pressure.refused.refused.keys().any(|reason| reason.starts_with("OOM"));
    refused_none(pressure).map_err(|failure| {
        blame_policy(world, failure, |policy| is_full && !policy.starts_with("allkeys-"))
    })
}

/// Points at the eviction policy, and asks for `allkeys-lru` if the written one explains the
/// failure.
fn blame_policy(world: &World, failure: Failure, explains: impl Fn(&str) -> bool) -> Failure {
    let Ok(redis) = world.stage.redis() else { return failure };
    let server = &redis.role.server;
    if explains(server.config.value("maxmemory-policy").unwrap_or("noeviction")) {
        failure
            .pointing_to(Some(server.place_of_setting("maxmemory-policy")))
            .needing_setting("maxmemory-policy", "allkeys-lru")
    } else {
        failure.pointing_to(world.stage.place_of_setting(&POLICY))
    }
}

/// Whether every write of the step was acknowledged.
fn refused_none(pressure: &Pressure) -> Step {
    let tally = &pressure.refused;
    if tally.acknowledged == 0 {
        return Err(Failure::broken("no write was acknowledged at all"));
    }
    match tally.refused.iter().next() {
        Some((reason, count)) => {
            Err(Failure::violated(format!("{count} writes were refused: {reason}"))
                .titled(&format!("Redis refused {count} writes when its memory was full")))
        }
        None if tally.unknown > 0 => {
            Err(Failure::violated(format!("{} writes got no answer", tally.unknown)))
        }
        None => Ok(()),
    }
}

/// Counts which keys Redis evicted. This share or more must be keys that were never read.
#[then(expr = "at least {int} percent of the evicted keys had been idle")]
async fn evicted_keys_had_been_idle(world: &mut World, percent: u64) -> Step {
    let pressure = pressure(world)?;
    let all = pressure.idle_gone + pressure.busy_gone + pressure.fresh_gone;
    if all == 0 {
        return Err(Failure::violated("no key was evicted")
            .pointing_to(world.stage.place_of_setting(&POLICY)));
    }
    pressure.suffices()?;
    let share = pressure.idle_gone * 100 / all;
    let text = format!(
        "{share} percent of {all} evicted keys had been idle ({} busy, {} fresh)",
        pressure.busy_gone, pressure.fresh_gone
    );
    if share < percent {
        return Err(blame_policy(world, Failure::violated(text), |policy| {
            policy == "allkeys-random"
        }));
    }
    world.stage.note(text);
    Ok(())
}

/// Counts which keys Redis evicted. No more than this share may be keys that were read all the
/// time.
#[then(expr = "at most {int} percent of the evicted keys were in use")]
async fn evicted_keys_were_in_use(world: &mut World, percent: u64) -> Step {
    let pressure = pressure(world)?;
    pressure.suffices()?;
    let all = pressure.idle_gone + pressure.busy_gone + pressure.fresh_gone;
    let text = format!("{} of {all} evicted keys were in frequent use", pressure.busy_gone);
    if pressure.busy_gone * 100 > all * percent {
        return Err(blame_policy(world, Failure::violated(text), |policy| {
            policy == "allkeys-random"
        }));
    }
    world.premise(Premise::AtLeastOne("evicted key"), all > 0);
    world.stage.note(text);
    Ok(())
}

/// Compares the memory that the data uses with `maxmemory`. It may be exceeded by the size of one
/// value.
#[then("used memory exceeds maxmemory by at most one value")]
async fn used_memory_stays_within_maxmemory(world: &mut World) -> Step {
    world.premise(Premise::AtLeastOne("full store"), world.data.pressure.is_some());
    let endpoint = world.first_master().await?.endpoint;
    let used = figure(world, &endpoint, "used_memory").await?;
    let not_counted = figure(world, &endpoint, "mem_not_counted_for_evict").await?;
    let most = figure(world, &endpoint, "maxmemory").await?;
    // One write: the value, its key and their overhead.
    let write = VALUE as u64 + 4096;
    let counted = used.saturating_sub(not_counted);
    if counted > most + write {
        let failure = Failure::violated(format!(
            "{counted} bytes count, over maxmemory {most} and one write of {write}"
        ));
        return Err(failure.pointing_to(world.stage.place_of_setting(&["maxmemory"])));
    }
    world.stage.note(format!("{counted} bytes of at most {most} are used"));
    Ok(())
}

/// Fills Redis with streams of 10 entries and keeps writing until it has evicted enough of them.
#[when(expr = "streams are written until more than {int} keys have been evicted")]
async fn streams_are_written_under_pressure(world: &mut World, evictions: u64) -> Step {
    let endpoint = world.endpoint(0).await?;
    let client = world.client().await?;
    let per_stream = VALUE / 8;
    let batch = bound(world).await? / (per_stream as u64 * ENTRIES) / 5;
    // One command a stream: a stream that is evicted between two of its entries would begin anew
    // with the later ones.
    let script = format!(
        "for i=1,{ENTRIES} do redis.call('XADD', KEYS[1], '*', 'value', ARGV[1]) end return 1"
    );
    let mut all = Tally::default();
    let (mut written, mut evicted) = (0, 0);
    while evicted <= evictions && written < batch * 40 && all.refusals() == 0 {
        let write = Load::command(
            &["EVAL", &script, "1", "stream:{}", "{value}"],
            written..written + batch,
        )
        .value(per_stream);
        load(&client, &endpoint, write, &mut all).await?;
        written += batch;
        evicted = figure(world, &endpoint, "evicted_keys").await?;
    }
    let count = format!(
        "local n = redis.call('XLEN', KEYS[1]) if n == 0 or n == {ENTRIES} then return 0 end \
         return n"
    );
    let torn = client
        .load(&endpoint, Load::command(&["EVAL", &count, "1", "stream:{}"], 0..written))
        .await?;
    if torn.unknown > 0 || torn.refusals() > 0 {
        let why =
            torn.refused.keys().next().or(torn.first_unknown.as_ref()).cloned().unwrap_or_default();
        return Err(Failure::broken(format!(
            "{} streams could not be looked at: {why}",
            torn.unknown + torn.refusals()
        )));
    }
    world.data.pressure = Some(Pressure {
        streams: written,
        torn: torn.hit_count(),
        evicted,
        wanted: evictions,
        refused: all,
        ..Pressure::default()
    });
    Ok(())
}

/// Redis may evict complete streams, but must not remove single entries.
#[then("each stream is whole or gone")]
async fn each_stream_is_whole_or_gone(world: &mut World) -> Step {
    let pressure = pressure(world)?;
    let policy = || world.stage.place_of_setting(&POLICY);
    if let Some((reason, count)) = pressure.refused.refused.iter().next() {
        let why = format!(
            "{count} writes were refused ({reason}), so a short stream proves nothing; check that \
             with: Then no write was refused"
        );
        return Err(Failure::skipped(why));
    }
    refused_none(pressure).map_err(|failure| failure.pointing_to(policy()))?;
    pressure.suffices().map_err(|failure| failure.pointing_to(policy()))?;
    if pressure.torn > 0 {
        return Err(Failure::violated(format!(
            "{} streams have lost some of their entries",
            pressure.torn
        )));
    }
    let (note, has_streams) =
        (format!("{} whole streams were evicted", pressure.evicted), pressure.streams > 0);
    world.premise(Premise::AtLeastOne("stream"), has_streams);
    world.stage.note(note);
    world.stage.note(format!(
        "{}Redis evicts whole streams, never their old entries",
        crate::verdicts::REFUTED
    ));
    Ok(())
}

/// One step of unread replies, and the most that is tried.
const REPLIES: u64 = 16 << 20;
const MOST: u64 = 512 << 20;

/// Fills Redis with values of mixed sizes. Clients then leave replies unread, up to 512 MB, until
/// Redis is killed.
#[when("the store is filled, fragmented, and clients hold 64 MB of unread replies")]
async fn the_store_is_filled(world: &mut World) -> Step {
    let endpoint = world.endpoint(0).await?;
    let client = world.client().await?;
    let most = bound(world).await?;
    // As many as fill the store twice: every key of the first filling makes room for one of another
    // length.
    let mean = (MIXED.start + MIXED.end) as u64 / 2;
    let twice = most * 2 / mean;
    // Before the first write: filling the store may be enough to be killed.
    let run = world.run().await?;
    let before = run.master();
    let mut all = Tally::default();
    let mixed = Load::set("key:{}", 0..twice, MIXED.start).spread(MIXED.end - MIXED.start);
    load(&client, &endpoint, mixed, &mut all).await?;
    let mut death = death_of(&run, &before, 0).await?;
    if death.is_none() {
        let used = figure(world, &endpoint, "used_memory").await?;
        if used < most / 10 * 9 {
            return Err(Failure::broken(format!(
                "the store holds {used} bytes of {most}, and was to be full"
            )));
        }
        let resident = figure(world, &endpoint, "used_memory_rss").await?;
        world.stage.note(format!(
            "the full store of {} MB takes {} MB of memory",
            used >> 20,
            resident >> 20
        ));
    }
    let mut held = Vec::new();
    let mut bytes = 0;
    while death.is_none() && bytes < MOST {
        let holding = client.hold(&endpoint, REPLIES).await;
        bytes += REPLIES;
        death = death_of(&run, &before, bytes).await?;
        if death.is_none() {
            held.push(holding?);
        }
    }
    for holding in held {
        holding.release().await?;
    }
    world.data.pressure =
        Some(Pressure { is_watched: true, death, refused: all, ..Pressure::default() });
    Ok(())
}

/// Waits until the same process answers, or its container has restarted.
async fn death_of(run: &Run, before: &Member, unread: u64) -> Step<Option<Death>> {
    let poll =
        || async {
            let view = run.poll().await?;
            Ok(
                match view.members.iter().find(|member| {
                    (&member.uid, &member.container) == (&before.uid, &before.container)
                }) {
                    Some(Member { restarts, last_exit, .. }) if *restarts > before.restarts => {
                        let reason = last_exit
                            .as_ref()
                            .map_or("the kubelet reports no reason", |(reason, _)| reason);
                        Look::Ready(Some(Death { unread, reason: reason.into() }))
                    }
                    Some(now) if now.answers() && now.run_id == before.run_id => Look::Ready(None),
                    _ => Look::NotYet(view.to_string()),
                },
            )
        };
    Until::within(Duration::from_secs(70)).met("Redis to answer or to restart", poll).await
}

/// Redis must have survived the full memory and 64 MB of unread replies without an OOM kill.
/// Unsafe fix without `maxmemory`: Set `maxmemory` to at most two thirds of the memory limit.
/// Fix otherwise: Raise the memory limit, or lower `maxmemory`.
#[then("Redis was not OOM-killed")]
async fn redis_was_not_killed_for_memory(world: &mut World) -> Step {
    let limit = format!("{}/resources/limits/memory", world.stage.redis()?.container_pointer());
    world.premise(
        Premise::AtLeastOne("memory limit"),
        world.stage.redis_object()?.at(&limit).is_some(),
    );
    world.premise(
        Premise::AtLeastOne("full store with unread replies"),
        pressure(world)?.is_watched,
    );
    match &pressure(world)?.death {
        // Beyond that nothing is promised: a shell around a killed Redis ends by itself, for a
        // reason of its own.
        Some(death) if death.unread > 64 << 20 => Ok(()),
        Some(death) if death.reason != "OOMKilled" => Err(Failure::broken(format!(
            "{}, Redis ended for another reason than memory: {}",
            death.when(),
            death.reason
        ))),
        Some(death) => {
            let failure =
                Failure::violated(format!("{} Redis ended: {}", death.when(), death.reason))
                    .titled("Redis was ended while its memory filled")
                    .titled(&format!("Redis ended while its memory filled: {}", death.reason));
            Err(failure.pointing_to(world.stage.place_of_field("/resources/limits/memory")))
        }
        None => Ok(()),
    }
}

/// Adds a line to the report: how many MB of unread replies it took until Redis was killed, if it
/// was.
#[then("the report shows how many MB of unread replies get Redis OOM-killed")]
async fn it_is_told_when_redis_dies(world: &mut World) -> Step {
    let note = match &pressure(world)?.death {
        Some(death) if death.reason == "OOMKilled" => {
            format!("killed for memory {} over a full, fragmented store", death.when())
        }
        Some(death) => {
            format!("ended ({}) {} over a full, fragmented store", death.reason, death.when())
        }
        None => format!(
            "not killed for memory with {} MB of unread replies over a full, fragmented store",
            MOST >> 20
        ),
    };
    world.stage.note(note);
    Ok(())
}
