//! Steps about data: what clients write, and what is left of it.

use crate::{
    base::{
        assumption::{self, Assumption, Effect},
        wait::{Look, Until},
    },
    plan::spec::{Property, declare},
    scenario::steps::{
        Failure, Premise, Step, World, backup, blame,
        client_pods::client_or_new,
        faults::{
            Persistence, REAL_TIME, RECONNECT, await_delayed_refusal, milder, watch::updated_run,
        },
        later_loss,
        stage::admission::admit_clients,
        survival::{diagnose, recovered_run, unless_stalled},
        words,
    },
    survival::{
        observation::Settling,
        run,
        run::{Goal, Run},
        traffic::{Answer, Client, Comparison, Endpoint, Ledger, Load, Reply},
        view::ProblemKind,
    },
};
use cucumber::{given, then, when};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};
use tempfile::TempPath;

/// What steps leave for later ones.
#[derive(Debug, Default)]
pub(super) struct Data {
    pub(super) client: Option<Arc<Client>>,
    /// An address that an earlier step named.
    pub(super) address: Option<String>,
    /// The eviction that an earlier step began.
    pub(super) pressure: Option<crate::scenario::steps::redis::memory::Pressure>,
    /// Files that go with the scenario.
    pub(super) passing: Vec<TempPath>,
    /// Each step that writes: its index, and when its first writes were acknowledged.
    written: Vec<(usize, u64)>,
    /// The index of the step that started the clients that keep writing.
    writing_since: usize,
    /// The databases that these steps wrote to.
    databases: BTreeSet<u32>,
    /// The smallest bound on the loss that a fault has waited for, since the last check of such a
    /// bound.
    aged_for: Option<Duration>,
    /// Set by the first fault, if the scenario allows a long loss.
    shortened: Option<Shortened>,
    /// When an isolated master began to refuse writes.
    pub(super) refusing_since: Option<Instant>,
    /// Nodes that take no pods for a time.
    pub(super) cordoned: Vec<String>,
    /// The claims that Redis had.
    pub(super) claims: BTreeSet<String>,
    /// An attempt to make a claim larger.
    pub(super) growth: Option<crate::scenario::steps::manifests::claims::Growth>,
}

/// A run in which the writes did not grow as old as the loss that the scenario allows.
#[derive(Clone, Debug)]
struct Shortened {
    bound: Duration,
    /// The writes from before this count as older than the bound.
    old_until_ns: u64,
    masters: Vec<Persistence>,
}

/// Writes reach the append-only file and the replicas within this time.
const SETTLED: Duration = Duration::from_secs(2);

/// The most writes of one step that are recorded, which is much slower than a pipeline.
const MOST_RECORDED: u64 = 100_000;

/// The time on the clock of the clients.
fn now_unix_ns() -> u64 {
    u64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos())
        .unwrap_or(u64::MAX)
}

fn unix_ns(moment: Instant) -> u64 {
    now_unix_ns().saturating_sub(u64::try_from(moment.elapsed().as_nanos()).unwrap_or(u64::MAX))
}

impl Data {
    /// Whether this is the scenario's client pod, and it still runs.
    pub(super) fn has_client(&self, client: &Arc<Client>) -> bool {
        self.client.as_ref().is_some_and(|known| Arc::ptr_eq(known, client) && !known.has_ended())
    }
}

impl World {
    /// The client pod of this scenario, made at the first call, which policies let through.
    pub(crate) async fn client(&mut self) -> Step<Arc<Client>> {
        let (namespace, target) =
            (self.stage.redis()?.workload.namespace, self.stage.target().await?);
        if admit_clients(target.as_ref(), &namespace).await? {
            self.stage.note(
                "clients are let in by network policies of their own, beside those of the \
                 manifests",
            );
        }
        let client = client_or_new(self.data.client.take(), target, &namespace).await?;
        Ok(Arc::clone(self.data.client.insert(client)))
    }

    /// What comes of one command, which is sent again as long as it meets no server: a busy cluster
    /// may not find a name for a moment.
    pub(super) async fn reply(&mut self, endpoint: &Endpoint, words: &[&str]) -> Step<Reply> {
        let client = self.client().await?;
        Until::within(self.stage.default_timeout())
            .met::<_, Failure, _>(format!("clients to reach {endpoint}"), || async {
                let reply = client.command(endpoint, words).await?;
                Ok(if reply.connect_failed() {
                    Look::NotYet(reply.to_string())
                } else {
                    Look::Ready(reply)
                })
            })
            .await
    }

    /// One command to Redis, which must answer; errors of Redis itself come back as an object with
    /// `error`.
    pub(crate) async fn command(&mut self, endpoint: &Endpoint, words: &[&str]) -> Step<Value> {
        match self.reply(endpoint, words).await?.answer {
            Answer::Value(value) => Ok(value.to_json()),
            Answer::Refused(reason) => {
                Err(Failure::violated(format!("{} is refused: {reason}", words.join(" "))).titled(
                    &format!("Redis refuses {}", words.first().copied().unwrap_or_default()),
                ))
            }
            Answer::Unknown(reason) => {
                Err(Failure::violated(format!("{} gets no answer: {reason}", words.join(" ")))
                    .titled(&format!(
                        "{} gets no answer from Redis",
                        words.first().copied().unwrap_or_default()
                    )))
            }
        }
    }

    /// The same for the master, in this database.
    pub(crate) async fn in_database(&mut self, database: u64, words: &[&str]) -> Step<Value> {
        let endpoint = self.endpoint(database).await?;
        self.command(&endpoint, words).await
    }

    pub(crate) async fn keys(&mut self, database: u64, pattern: &str) -> Step<Vec<String>> {
        let keys = self.in_database(database, &["KEYS", pattern]).await?;
        Ok(keys
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|key| key.as_str().map(Into::into))
            .collect())
    }

    /// Before a fault, lets the writes grow older than the loss that the scenario allows. Otherwise
    /// it could not lose more than that.
    pub(super) async fn age_writes(&mut self, run: &Run) -> Step {
        let limits = self
            .stage
            .case
            .scenario
            .steps
            .arguments(Property::LimitsLoss)
            .filter_map(|limit| limit.parse().ok());
        let allowed = limits.map(|words::Duration(time)| time).max();
        let Some((_, since)) = self.data.written.last().copied() else { return Ok(()) };
        self.data.aged_for =
            Some(allowed.unwrap_or_default().min(self.data.aged_for.unwrap_or(Duration::MAX)));
        let Some(bound) = allowed else { return Ok(()) };
        if bound > REAL_TIME {
            let old_until_ns = now_unix_ns();
            if let Some(masters) = Box::pin(self.persist_early(run, bound)).await? {
                let first = self.data.shortened.get_or_insert(Shortened {
                    bound,
                    old_until_ns,
                    masters: Vec::new(),
                });
                first.masters.extend(masters);
                return Ok(run.pass(SETTLED).await?);
            }
            self.stage.note("SAVE is disabled, so the run waited for the whole time");
        }
        let age = Duration::from_nanos(now_unix_ns().saturating_sub(since));
        Ok(run.pass((bound + Duration::from_millis(500)).saturating_sub(age)).await?)
    }

    /// Stops the clients and returns their writes.
    pub(super) async fn ledger(&mut self) -> Step<Ledger> {
        let run = self.run().await?;
        if run.has_own_clients() && run.write_progress().is_some() {
            // A client that stopped while it waits for a connection would leave an outage without
            // an end.
            run.await_masters(Some(RECONNECT)).await?;
            run.stop_clients().await?;
        }
        Some(run.ledger(run.has_own_clients()))
            .filter(|ledger| ledger.acknowledged() > 0)
            .ok_or_else(nothing_written)
    }

    /// Waits for recovery, as far as lasting faults allow, and compares the writes with what the
    /// masters have.
    pub(super) async fn comparison(&mut self) -> Step<(Ledger, Comparison)> {
        milder::require_finished_rollout(self).await?;
        updated_run(self).await?;
        let run = recovered_run(self).await?;
        if run.has_faults() && !run.has_lasting_fault() {
            // A master that returns may still wipe the data.
            run.await_recovery().await?;
        } else {
            run.await_masters(None).await?;
        }
        self.read_back(&run).await
    }

    /// Stops the clients and compares the writes with what the masters have at this moment.
    pub(super) async fn read_back(&mut self, run: &Run) -> Step<(Ledger, Comparison)> {
        self.record_faults(run);
        let (mut comparison, in_flight) = run.read_back().await?;
        let view = run.view();
        let after = run
            .observation
            .borrow_mut()
            .after
            .get_or_insert_with(|| Settling { view, ..Settling::default() })
            .clone();
        if run.observation.borrow().shards.iter().any(|shard| shard.read_back.is_none()) {
            return Err(diagnose::unhealthy(
                self,
                run,
                &format!("no master answers ({})", after.view),
                after,
            )
            .await);
        }
        // The clients of an event count only for the steps about events.
        if run.has_own_clients() {
            comparison.add(&in_flight);
        }
        if comparison.acknowledged == 0 {
            return Err(nothing_written());
        }
        let ledger = run.ledger(run.has_own_clients());
        self.stage.evidence().timeline("comparison", serde_json::to_value(&comparison)?);
        self.note_outage(run, &ledger, &comparison);
        self.engine.compared = Some(comparison.clone());
        Ok((ledger, comparison))
    }

    /// Stops the clients. Fails if they could not write for longer than this after any fault.
    pub(super) async fn outage_is_within(&mut self, limit: Duration) -> Step {
        let (ledger, run) = (self.ledger().await?, self.run().await?);
        let (faults, first) =
            (possible_faults_unix_ns(self), ledger.writes.first().map(|write| write.sent_unix_ns));
        let wrote_during = |fault: &u64| {
            first < Some(*fault)
                && ledger.writes.iter().any(|write| write.answered_unix_ns > *fault)
        };
        if !run.has_own_clients() || !faults.last().is_some_and(wrote_during) {
            return Err(Failure::broken(
                "this step needs a fault after: Given clients keep writing keys",
            ));
        }
        let (time, has_ended) = self
            .longest_outage(&run, &faults)
            .map_or((Duration::ZERO, true), |outage| (outage.span.time(), outage.recovered));
        let seen = format!("clients could not write for {:.2} s", time.as_secs_f64());
        if !has_ended {
            let reason =
                ledger.outage().map(|failed| format!(": {}", failed.reason)).unwrap_or_default();
            return Err(unless_stalled(
                &run,
                Failure::violated(format!("{seen}, and writes never came through again{reason}"))
                    .titled("clients cannot write any more after the fault"),
            ));
        }
        if time > limit {
            return Err(unless_stalled(
                &run,
                Failure::late(format!("{seen}, and the limit is {:.2} s", limit.as_secs_f64())),
            ));
        }
        self.stage.note(seen);
        Ok(())
    }
}

/// When each fault began. The first command or variant since the writes began counts too: it may
/// hold up clients and end no process.
fn possible_faults_unix_ns(world: &World) -> Vec<u64> {
    let mut faults = world.faults_unix_ns();
    if let Some(acted) = world.fault.first_action_since(world.data.writing_since) {
        let at = unix_ns(acted);
        if faults.first().is_none_or(|first| at < *first) {
            faults.insert(0, at);
        }
    }
    faults
}

/// Sends `count` commands to the master, which must acknowledge all.
pub(crate) async fn load(world: &mut World, database: u64, load: Load, count: u64) -> Step {
    let endpoint = world.endpoint(database).await?;
    let done = world.client().await?.load(&endpoint, load).await?.acknowledged;
    if done < count {
        Err(Failure::broken(format!("only {done} of {count} writes were acknowledged")))
    } else {
        Ok(())
    }
}

pub(crate) async fn write_data(world: &mut World, data: run::Data) -> Step {
    write_and_record(world, data, run::WRITES).await
}

async fn write_and_record(world: &mut World, data: run::Data, count: u64) -> Step {
    let run = recovered_run(world).await?;
    if run.has_faults() {
        let settling = run.await_masters(None).await?;
        world.is_settled(&run, "clients cannot write", settling).await?;
    }
    run.write(data, count, world.stage.case.tagged_event().is_some()).await?;
    // These writes were not deleted.
    world.grounds.allows_loss |= std::mem::take(&mut world.grounds.data_was_deleted);
    record_writes(world, data);
    Ok(())
}

fn record_writes(world: &mut World, data: run::Data) {
    world.data.written.push((world.step, now_unix_ns()));
    world.data.databases.extend(
        data.keys.iter().map(|(database, _)| *database).chain(data.keys.is_empty().then_some(0)),
    );
}

/// A step has emptied this database, or all. That deletes the scenario's data only if clients have
/// written there.
pub(super) fn flushed(world: &mut World, database: Option<u32>) {
    world.grounds.data_was_deleted |= world
        .data
        .databases
        .iter()
        .any(|written| database.is_none_or(|flushed| flushed == *written));
}

pub(crate) async fn keep_writing(world: &mut World, data: run::Data) -> Step {
    let run = world.steady_run().await?;
    run.keep_writing(data).await?;
    world.data.writing_since = world.step;
    record_writes(world, data);
    // The run then connects to the pods, which applications do not.
    let mut before = run.observation.borrow().before.clone();
    before.problems.retain(|problem| problem.kind == ProblemKind::ClientsFail);
    world.is_settled(&run, "before any fault", before).await.map_err(Failure::blocked)
}

/// Judges a long bound by the settings, once the shortened run has kept the older writes or lost
/// some.
async fn judge_shortened(
    world: &mut World,
    run: &Run,
    comparison: &Comparison,
    shortened: Shortened,
) -> Step {
    let Shortened { bound, old_until_ns, masters } = shortened;
    let late = masters
        .iter()
        .find_map(|master| if let Persistence::TooLate(save) = master { Some(save) } else { None });
    let late = late.map(|save| {
        format!("`save \"{save}\"` takes no snapshot of these writes within {} s", bound.as_secs())
    });
    if comparison.missed_unix_ns.iter().any(|at| *at < old_until_ns) {
        let Some(late) = late else {
            return Err(diagnose::lost(
                world,
                run,
                format!("writes are lost that Redis had saved before the fault: {comparison}"),
            )
            .await
            .titled("writes are lost that Redis had saved before the fault"));
        };
        let failure =
            Failure::violated(format!("{late}, and the append-only file is off: {comparison}"))
                .titled(&format!(
                    "writes older than {} s are lost, because snapshots are too rare",
                    bound.as_secs()
                ));
        return Err(failure
            .pointing_to(world.stage.place_of_setting(&["save"]))
            .fixed_by(format!("Add `save {} 1`.", bound.as_secs())));
    }
    let needed = masters.iter().filter_map(|master| {
        if let Persistence::Snapshot { changes } = master { Some(*changes) } else { None }
    });
    let before = run.observation.borrow().before.view.clone();
    let has_failed_over = run
        .shard_masters()
        .iter()
        .any(|master| before.replicas().any(|(replica, _)| replica.pod == master.pod));
    let by = match (late, needed.max()) {
        _ if has_failed_over => "replication",
        (Some(late), _) => {
            world.not_asked(
                "a crash".into(),
                &format!("would lose more: this fault kept the data, but {late}"),
            );
            "the save rules"
        }
        (None, Some(changes)) => {
            if changes > 1 {
                let why = format!(
                    "may lose more: no save rule takes a snapshot within {} s for fewer than \
                     {changes} changes",
                    bound.as_secs()
                );
                world.not_asked("a quiet application".into(), &why);
            }
            "the save rules"
        }
        (None, None) => "appendfsync",
    };
    let text = format!("a long bound on lost writes was judged by {by} and a shortened run");
    world.stage.assumed.add(Assumption::new(assumption::Kind::Shortened, Effect::Helps, by, text));
    Ok(())
}

/// When the last fault or other `When` step began, by the clock of the clients. Fails unless it
/// came after the first writes.
pub(super) fn last_change_unix_ns(world: &World) -> Step<u64> {
    if world.fault.has_failed_before(world.step) {
        return Err(Failure::broken(Premise::ActionSucceeded.reason()));
    }
    let began =
        world.data.written.first().and_then(|(step, _)| world.fault.last_change_since(step + 1));
    let missing = || {
        Failure::broken(
            "no fault follows the writes; add one or another `When` step, such as: When Redis is \
             killed",
        )
    };
    began.map(unix_ns).ok_or_else(missing)
}

fn nothing_written() -> Failure {
    Failure::broken(
        "no write was acknowledged, so nothing was tested; add: Given clients have written keys",
    )
}

declare!(clients_have_written: RecordsWrites);
/// Makes 300 writes to each master and records them. Streams get a consumer group and pending
/// entries.
#[given(expr = "clients have written {data}")]
async fn clients_have_written(world: &mut World, data: words::Data) -> Step {
    if world.engine.impossible.is_some() { Ok(()) } else { write_data(world, data.0).await }
}

declare!(clients_keep_writing: RecordsWrites);
/// Makes 200 writes per second until a step reads them back. The clients connect by the Service,
/// the Sentinels or the cluster.
#[given(expr = "clients keep writing {data}")]
async fn clients_keep_writing(world: &mut World, data: words::Data) -> Step {
    keep_writing(world, data.0).await
}

declare!(writes_are_lost: ChecksWrites);
/// Waits for recovery and reads back every write that Redis acknowledged. A changed value counts as
/// lost. `all` documents a known loss.
#[then(expr = "{amount} acknowledged writes are lost")]
async fn writes_are_lost(world: &mut World, all: words::Amount) -> Step {
    let (ledger, comparison) = world.comparison().await?;
    let fault = last_change_unix_ns(world)?;
    if all.0 {
        all_are_lost(world, &ledger, &comparison, fault)
    } else {
        none_is_lost(world, &comparison).await
    }
}

pub(super) async fn none_is_lost(world: &mut World, comparison: &Comparison) -> Step {
    if !comparison.is_whole() {
        let run = world.run().await?;
        let failure =
            diagnose::lost(world, &run, comparison.to_string()).await.titled(&comparison.summary());
        let Some(procedure) = blame::last_procedure(world) else { return Err(failure) };
        return Err(failure.titled(&format!("after {}, {}", procedure.name, comparison.summary())));
    }
    qualify_kept_writes(world).await?;
    world.stage.note(comparison.to_string());
    Ok(())
}

async fn qualify_kept_writes(world: &mut World) -> Step {
    if world.grounds.data_was_deleted || world.grounds.block_flushes {
        backup::qualify_restore(world);
    }
    let first_write = world.data.written.first().map_or(0, |(step, _)| *step);
    milder::qualify_unless_redis_was_hit(world, first_write);
    Box::pin(later_loss::qualify_kept_writes(world)).await
}

/// Only the writes from before `fault` count.
pub(super) fn all_are_lost(
    world: &mut World,
    ledger: &Ledger,
    comparison: &Comparison,
    fault: u64,
) -> Step {
    let written = ledger
        .writes
        .iter()
        .filter(|write| write.is_acknowledged() && write.answered_unix_ns < fault)
        .count();
    let kept =
        written.saturating_sub(comparison.missed_unix_ns.iter().filter(|at| **at < fault).count());
    if kept > 0 {
        let mut failure =
            Failure::violated(format!("{kept} acknowledged writes are still there: {comparison}"))
                .titled(&format!("{kept} acknowledged writes are still there, expected none"));
        if let Some(storage) = world.lasting_storage() {
            failure = failure.titled(&format!("{kept} writes are kept, expected none: {storage}"));
        }
        return Err(failure.pointing_to(world.stage.place_of_data()));
    }
    milder::qualify_total_loss(world);
    world.grounds.allows_loss = true;
    world.stage.note(comparison.to_string());
    Ok(())
}

declare!(little_is_lost: LimitsLoss);
/// Each fault may lose the writes of this time. A bound above 30 seconds is judged by the save
/// rules and a shortened run.
#[then(expr = "at most {duration} of acknowledged writes are lost")]
async fn little_is_lost(world: &mut World, limit: words::Duration) -> Step {
    if world.data.aged_for.is_some_and(|aged| aged < limit.0) {
        return Err(Failure::unforeseen("each When before it"));
    }
    let ((ledger, comparison), run) = (world.comparison().await?, world.run().await?);
    last_change_unix_ns(world)?;
    if let Some(shortened) = world.data.shortened.clone() {
        judge_shortened(world, &run, &comparison, shortened).await?;
    }
    let (earlier, lost_ms) = run.observation.borrow().loss();
    if earlier == 0 && comparison.phantom == 0 && Duration::from_millis(lost_ms) <= limit.0 {
        let first = ledger.writes.iter().find(|write| write.is_acknowledged());
        if first.is_some_and(|write| comparison.missed_unix_ns.contains(&write.answered_unix_ns)) {
            let reason = "even the first write is lost, and it was not older than the bound; wait \
                          before the `When` step";
            return Err(Failure::skipped(format!("{reason}: {comparison}")));
        }
        let has_fault = world.fault.began().is_some();
        world.premise(Premise::AtLeastOne("fault"), has_fault);
        qualify_kept_writes(world).await?;
        world.data.aged_for = None;
        world.grounds.allows_loss = true;
        world.stage.note(comparison.to_string());
        return Ok(());
    }
    let what = if earlier > 0 {
        "writes from before the fault".to_owned()
    } else {
        format!("{lost_ms} ms of writes")
    };
    Err(diagnose::lost(world, &run, format!("{what} are lost: {comparison}"))
        .await
        .titled(&comparison.summary())
        .titled(&format!("{what} are lost")))
}

declare!(the_outage_lasts: IgnoresData);
/// Waits until the clients write again and stops them. Fails if any fault kept them from writing
/// for longer than this. Fix with a lasting fault, without failover, without replicas: Add a
/// replica and automatic failover. Fix with a lasting fault, without failover, with replicas: Add
/// automatic failover, so that a replica takes over.
#[then(expr = "the outage lasts at most {duration}")]
async fn the_outage_lasts(world: &mut World, limit: words::Duration) -> Step {
    let run = updated_run(world).await?;
    if run.write_progress().is_some() {
        await_delayed_refusal(world, &run).await?;
        let settling = run.await_masters(Some(limit.0.max(RECONNECT))).await?;
        world.is_settled(&run, "the outage has not ended", settling).await?;
        if !run.has_lasting_fault() {
            // An old master takes writes until it ends or is demoted, so the outage may be still to
            // come.
            run.await_goal(Goal::Recovered, None).await?;
        }
    }
    world.outage_is_within(limit.0).await
}

declare!(clients_were_without_redis: IgnoresData);
/// Checks that background writes failed for a while and then succeeded again, or that the new pod
/// took over without a gap.
#[then("clients were without Redis until the new pod was ready")]
async fn clients_were_without_redis(world: &mut World) -> Step {
    let ledger = world.ledger().await?;
    // Redis may start within the time between two writes.
    if ledger.outage().is_none() && ledger.servers() <= 1 {
        return Err(Failure::violated("no client missed Redis at all while its pod was away"));
    }
    world.outage_is_within(Duration::MAX).await
}

declare!(one_single_redis_answered: IgnoresData);
/// Fails if clients reached more than one Redis at the same time, for example two pods behind one
/// Service. Unsafe fix with several pods, without failover: Set `replicas: 1`. Fix with a rolling
/// update: Set `strategy.type` to `Recreate`.
#[then("only one Redis answered at any time")]
async fn one_single_redis_answered(world: &mut World) -> Step {
    let (ledger, view) = (world.ledger().await?, world.run().await?.poll().await?);
    if ledger.servers() == 0 {
        return Err(Failure::broken(
            "no Redis reports its run id, so a restart cannot be detected",
        ));
    }
    match ledger.servers_at_once().len().max(
        view.members.iter().filter(|member| !member.is_sentinel && !member.terminating).count(),
    ) {
        0 | 1 => Ok(()),
        _ => Err(Failure::violated_at(
            world.stage.redis_object()?.place_of("/spec/replicas"),
            format!("several Redis answered at the same time: {view}"),
        )
        .titled("several Redis answered at the same time, expected one")),
    }
}

/// Writes this many small keys to database 0, for example enough to trigger a save rule. They count
/// as acknowledged writes.
#[when(expr = "{int} keys are written")]
async fn keys_are_written(world: &mut World, count: u64) -> Step {
    use Property::{ChecksBackup, ChecksRestore, ChecksWrites, LimitsLoss};
    let steps = &world.stage.case.scenario.steps;
    let has_check = [ChecksWrites, LimitsLoss, ChecksBackup, ChecksRestore]
        .into_iter()
        .any(|check| steps.have(check));
    let may_be_read_back =
        (has_check || !world.data.written.is_empty()) && !backup::is_past_the_backup(world);
    if may_be_read_back && count > MOST_RECORDED {
        world.not_asked(
            format!("{count} keys"),
            &format!("were not read back; write at most {MOST_RECORDED} in one step"),
        );
    } else if may_be_read_back && count > 0 {
        return write_and_record(
            world,
            run::Data { keys: &[(0, "bulk:")], ..run::Data::KEYS },
            count,
        )
        .await;
    }

    load(world, 0, Load::set("bulk:{}", 0..count, 64), count).await
}
