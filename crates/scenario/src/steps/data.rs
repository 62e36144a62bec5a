//! Steps in which clients write data, and steps that check what survives a fault.
//!
//! The clients record each write in a [`Ledger`]. After the fault, the acknowledged writes are read
//! back from the masters, and a [`Comparison`] counts those that were kept and lost.
//!
//! A bound is the time span of writes that a scenario allows a fault to lose.

use crate::steps::{
    Failure, Premise, StepResult, World, backup, blame,
    client_pods::client_or_new,
    faults::{
        MAX_REAL_TIME_BOUND, PersistenceInBound, await_delayed_refusal, fault_caveats,
        require_unaided_recovery, watch::run_with_updated_records,
    },
    later_loss,
    manifests::claims::ClaimResize,
    redis::memory::PressureOutcome,
    stage::admission::admit_clients,
    survival::{
        diagnose, recovered_run,
        traffic::{self, checks_writes_to_redis, has_writes_around},
        unless_stalled,
    },
    words,
};
use cucumber::{given, then, when};
use redis_conformance_base::{
    assumption,
    assumption::{Assumption, VerdictEffect},
    wait::{Look, Until},
};
use redis_conformance_observation::{observation::SettledState, view::ProblemKind};
use redis_conformance_plan::spec::{Property, declare};
use redis_conformance_survival::run::{
    ClientData, SurvivalRun, WRITES_BEFORE_EVENT, WaitGoal, clients::CLIENT_RECONNECT_TIMEOUT,
    data::write_to_masters,
};
use redis_conformance_traffic::{Answer, Client, Comparison, Endpoint, Ledger, Load, Reply};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

/// The state that steps leave for later steps of the same scenario.
#[derive(Debug, Default)]
pub(super) struct ScenarioData {
    /// The client pod, once a step has needed it.
    pub(super) client: Option<Arc<Client>>,
    /// The address of a Redis that an earlier step found in a Secret.
    pub(super) address: Option<String>,
    /// The outcome of an earlier step that filled the memory of Redis.
    pub(super) pressure: Option<PressureOutcome>,
    /// The steps whose writes are recorded, in order.
    writing_steps: Vec<WritingStep>,
    /// The index of the step that started the clients that keep writing. It is 0, the start of the
    /// scenario, until a step does that.
    background_writing_step: usize,
    /// The databases that the writing steps wrote to.
    databases: BTreeSet<u32>,
    /// How old the writes were allowed to get before a fault. It is the shortest such age among the
    /// faults since a step last checked a bound, and `None` if there was no fault since then.
    write_age_at_faults: Option<Duration>,
    /// Set by the first fault if the allowed loss, such as 15 minutes, is too long to wait for.
    shortened_run: Option<ShortenedRun>,
    /// When an isolated master began to refuse writes.
    pub(super) refusing_since: Option<Instant>,
    /// Nodes that are cordoned for a time.
    pub(super) cordoned: Vec<String>,
    /// The volume claims that Redis had at an earlier step.
    pub(super) claims: BTreeSet<String>,
    /// An attempt to make a claim larger.
    pub(super) claim_resize: Option<ClaimResize>,
}

/// A step of the scenario whose writes are recorded.
#[derive(Clone, Copy, Debug)]
struct WritingStep {
    index: usize,
    /// When the first writes of the step were acknowledged.
    acknowledged_unix_ns: u64,
}

/// A run that did not wait until the writes were as old as the loss that the scenario allows.
/// Instead, each Redis was made to persist now what its settings would persist within that time.
///
/// For example, with `save 900 1` and an allowed loss of 15 minutes, the run sends `SAVE` instead
/// of waiting for the save rule.
#[derive(Clone, Debug)]
struct ShortenedRun {
    /// The loss that the scenario allows.
    bound: Duration,
    /// The writes from before this time count as older than the bound.
    old_until_ns: u64,
    /// How each master persists writes within the bound.
    masters: Vec<PersistenceInBound>,
}

/// Writes reach the append-only file and the replicas within this time.
const PROPAGATION_TIME: Duration = Duration::from_secs(2);

/// Before a fault, writes get this much older than the loss that the scenario allows.
const AGE_MARGIN: Duration = Duration::from_millis(500);

/// The most writes that one step records. Recording is much slower than a pipeline.
const MAX_RECORDED_WRITES: u64 = 100_000;

/// The size of each value that `{int} keys are written` sets without recording it.
const BULK_VALUE_BYTES: usize = 64;

/// Returns the current time by the clock of the clients.
fn now_unix_ns() -> u64 {
    let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX)
}

/// Converts a past moment to the clock of the clients.
fn unix_ns(moment: Instant) -> u64 {
    let now = now_unix_ns();
    let age = u64::try_from(moment.elapsed().as_nanos()).unwrap_or(u64::MAX);
    now.saturating_sub(age)
}

impl ScenarioData {
    /// Whether this is the scenario's client pod, and it still runs.
    pub(super) fn has_client(&self, client: &Arc<Client>) -> bool {
        self.client.as_ref().is_some_and(|known| Arc::ptr_eq(known, client) && !known.has_ended())
    }
}

impl World {
    /// Returns the client pod of this scenario, which NetworkPolicies let through. The first call
    /// creates it.
    pub async fn get_or_start_client(&mut self) -> StepResult<Arc<Client>> {
        let namespace = self.stage.redis()?.workload.namespace;
        let target = self.stage.target().await?;
        if admit_clients(target.as_ref(), &namespace).await? {
            self.stage.note(
                "clients are let in by network policies of their own, beside those of the \
                 manifests",
            );
        }

        let client = client_or_new(self.data.client.take(), target, &namespace).await?;
        Ok(Arc::clone(self.data.client.insert(client)))
    }

    /// Sends one command and returns the reply. It retries while the connection fails, because a
    /// busy cluster may not resolve a name for a moment.
    pub(super) async fn send_with_retries(
        &mut self,
        endpoint: &Endpoint,
        arguments: &[&str],
    ) -> StepResult<Reply> {
        let client = self.get_or_start_client().await?;
        // `met` polls until the closure returns `Look::Ready`.
        Until::within(self.stage.default_timeout())
            .met::<_, Failure, _>(format!("clients to reach {endpoint}"), || async {
                let reply = client.command(endpoint, arguments).await?;
                if reply.connect_failed() {
                    return Ok(Look::NotYet(reply.to_string()));
                }
                Ok(Look::Ready(reply))
            })
            .await
    }

    /// Sends one command, which Redis must answer, and returns the answer as JSON. Errors of Redis
    /// itself come back as an object with `error`.
    pub async fn command(&mut self, endpoint: &Endpoint, arguments: &[&str]) -> StepResult<Value> {
        let name = arguments.first().copied().unwrap_or_default();
        match self.send_with_retries(endpoint, arguments).await?.answer {
            Answer::Value(value) => Ok(value.to_json()),
            Answer::Refused(reason) => {
                let message = format!("{} is refused: {reason}", arguments.join(" "));
                Err(Failure::violated(message).titled(&format!("Redis refuses {name}")))
            }
            Answer::Unknown(reason) => {
                let message = format!("{} gets no answer: {reason}", arguments.join(" "));
                Err(Failure::violated(message).titled(&format!("{name} gets no answer from Redis")))
            }
        }
    }

    /// Like [`Self::command`], for this database of the master.
    pub async fn command_in_database(
        &mut self,
        database: u64,
        arguments: &[&str],
    ) -> StepResult<Value> {
        let endpoint = self.endpoint(database).await?;
        self.command(&endpoint, arguments).await
    }

    /// Returns the keys that match a pattern in this database of the master.
    pub async fn keys(&mut self, database: u64, pattern: &str) -> StepResult<Vec<String>> {
        let answer = self.command_in_database(database, &["KEYS", pattern]).await?;
        let Some(keys) = answer.as_array() else { return Ok(Vec::new()) };
        Ok(keys.iter().filter_map(Value::as_str).map(str::to_owned).collect())
    }

    /// Before a fault, waits until the writes are older than the loss that the scenario allows. For
    /// example, if 5 seconds of writes may be lost and all writes are 2 seconds old, then even
    /// losing all of them would pass.
    pub(super) async fn age_writes(&mut self, run: &SurvivalRun) -> StepResult {
        let allowed_loss = longest_allowed_loss(self);
        let Some(last_writes) = self.data.writing_steps.last().copied() else { return Ok(()) };

        // Record the age that the writes will have at this fault. Without a bound there is no wait,
        // so it is zero. The step that checks a bound refuses to judge writes that were too young.
        let age_at_this_fault = allowed_loss.unwrap_or(Duration::ZERO);
        let shortest_age = match self.data.write_age_at_faults {
            Some(earlier_age) => earlier_age.min(age_at_this_fault),
            None => age_at_this_fault,
        };
        self.data.write_age_at_faults = Some(shortest_age);
        let Some(bound) = allowed_loss else { return Ok(()) };

        // A long bound is not waited for if Redis can persist the writes now.
        if bound > MAX_REAL_TIME_BOUND {
            let old_until_ns = now_unix_ns();
            if let Some(masters) = Box::pin(self.persist_early(run, bound)).await? {
                // The first fault sets the bound and the time. Later faults only add their masters.
                let shortened_run = ShortenedRun { bound, old_until_ns, masters: Vec::new() };
                self.data.shortened_run.get_or_insert(shortened_run).masters.extend(masters);
                return Ok(run.poll_for(PROPAGATION_TIME).await?);
            }
            self.stage.note("SAVE is disabled, so the run waited for the whole time");
        }

        let age_ns = now_unix_ns().saturating_sub(last_writes.acknowledged_unix_ns);
        let remaining = (bound + AGE_MARGIN).saturating_sub(Duration::from_nanos(age_ns));
        Ok(run.poll_for(remaining).await?)
    }

    /// Stops the clients and returns their writes. Fails if no write was acknowledged.
    pub(super) async fn stop_clients_and_get_ledger(&mut self) -> StepResult<Ledger> {
        let run = self.get_or_start_run().await?;
        // The run's "own" clients are those that a step has started, and not those of an event.
        if run.clients.redis.is_of_scenario() && run.clients.redis.progress().is_some() {
            // Let the clients reconnect first. If one were stopped while it waits for a connection,
            // its outage would seem never to have ended.
            run.await_masters(Some(CLIENT_RECONNECT_TIMEOUT)).await?;
            run.clients.await_applications(&run, CLIENT_RECONNECT_TIMEOUT).await?;
            run.stop_clients().await?;
        }

        let with_background_writes = run.clients.redis.is_of_scenario();
        let ledger = run.ledger(with_background_writes);
        if ledger.acknowledged() == 0 {
            return Err(nothing_written());
        }
        Ok(ledger)
    }

    /// Waits for recovery, as far as lasting faults allow, and compares the writes with the data of
    /// the masters.
    pub(super) async fn await_recovery_and_compare(&mut self) -> StepResult<(Ledger, Comparison)> {
        fault_caveats::require_finished_rollout(self).await?;
        // This call is only for its effect: it records the faults that the run has seen so far.
        run_with_updated_records(self).await?;

        let run = recovered_run(self).await?;
        if run.has_faults() && !run.lasting.any() {
            // Wait for all pods, and not only for a master. An old master that comes back empty may
            // still make its replicas drop their data.
            run.await_recovery().await?;
        } else {
            run.await_masters(None).await?;
        }
        self.read_back(&run).await
    }

    /// Stops the clients and compares the writes with the data that the masters have now.
    pub(super) async fn read_back(
        &mut self,
        run: &SurvivalRun,
    ) -> StepResult<(Ledger, Comparison)> {
        self.record_faults(run);
        let found = run.read_back().await?;
        let mut comparison = found.before_faults;

        // `after` is the state in which the wait for recovery ended. If there was no such wait, the
        // current state is recorded in its place.
        let current_state = SettledState { view: run.view(), ..SettledState::default() };
        let final_state = run.recorder.final_state_or(current_state);
        let has_unread_shard =
            run.observation().shards.iter().any(|shard| shard.read_back.is_none());
        // An application may serve its data without Redis.
        let read_through_applications = traffic::require_complete_read_back(self, run);
        let needs_redis = checks_writes_to_redis(run) || read_through_applications.is_err();
        if has_unread_shard && needs_redis {
            let message = format!("no master answers ({})", final_state.view);
            return Err(diagnose::unhealthy_failure(self, run, &message, final_state).await);
        }

        read_through_applications?;

        // The writes during the faults count here only if a step started the clients. Those of an
        // event's clients count only for the steps about events.
        if run.clients.redis.is_of_scenario() {
            comparison.add(&found.during_faults);
        }
        let of_redis = if checks_writes_to_redis(run) { &comparison } else { &found.during_faults };
        self.engine.last_comparison = Some(of_redis.clone());
        comparison.add(&found.through_applications);
        if comparison.acknowledged == 0 {
            return Err(nothing_written());
        }

        let with_background_writes = run.clients.redis.is_of_scenario();
        let mut ledger = run.ledger(with_background_writes);
        for client in run.clients.applications().iter().filter(|client| client.read().is_some()) {
            ledger.extend(Ledger::clone(&client.ledger()));
        }
        ledger.writes.sort_by_key(|write| write.sent_unix_ns);
        self.stage.evidence().timeline("comparison", serde_json::to_value(&comparison)?);
        if checks_writes_to_redis(run) {
            self.note_outage(run, &ledger, &comparison);
        }
        Ok((ledger, comparison))
    }

    /// Stops the clients. Fails if they could not write for longer than `limit` after any fault.
    pub(super) async fn check_outage_is_within(&mut self, limit: Duration) -> StepResult {
        let ledger = self.stop_clients_and_get_ledger().await?;
        let run = self.get_or_start_run().await?;
        let faults = possible_faults_unix_ns(self);
        let wrote_across_fault =
            faults.last().is_some_and(|&fault| has_writes_around(&ledger, fault));
        if !run.clients.redis.is_of_scenario() || !wrote_across_fault {
            return Err(Failure::broken(
                "this step needs a fault after: Given clients keep writing keys",
            ));
        }

        let outage = self.longest_outage(&run, &faults);
        let outage_time = outage.as_ref().map_or(Duration::ZERO, |outage| outage.span.time());
        let summary = format!("clients could not write for {:.2} s", outage_time.as_secs_f64());

        if outage.is_some_and(|outage| !outage.recovered) {
            let reason = ledger.outage().map_or_default(|failed| format!(": {}", failed.reason));
            let message = format!("{summary}, and writes never came through again{reason}");
            let failure =
                Failure::violated(message).titled("clients cannot write any more after the fault");
            return Err(unless_stalled(&run, failure));
        }
        if outage_time > limit {
            let message = format!("{summary}, and the limit is {:.2} s", limit.as_secs_f64());
            return Err(unless_stalled(&run, Failure::late(message)));
        }

        self.stage.note(summary);
        Ok(())
    }
}

/// Returns the longest loss of writes that a step of the scenario allows, or `None` if no step sets
/// such a limit.
fn longest_allowed_loss(world: &World) -> Option<Duration> {
    let limits = world.stage.case.scenario.steps.arguments(Property::LimitsLoss);
    limits.filter_map(|limit| limit.parse().ok()).map(|words::Duration(time)| time).max()
}

/// Returns when each fault began, in order.
///
/// A step can also block clients without ending a process, by running a command such as
/// `CLIENT PAUSE` or by applying changed manifests. So the first such action since the writes began
/// counts too, if it came before every fault.
fn possible_faults_unix_ns(world: &World) -> Vec<u64> {
    let mut faults = world.faults_unix_ns();
    if let Some(moment) =
        world.fault_timeline.first_action_since(world.data.background_writing_step)
    {
        let first_action = unix_ns(moment);
        if faults.first().is_none_or(|first_fault| first_action < *first_fault) {
            faults.insert(0, first_action);
        }
    }
    faults
}

/// Sends a load to the master, which must acknowledge `count` commands. The writes are not
/// recorded.
pub async fn send_unrecorded_load(
    world: &mut World,
    database: u64,
    load: Load,
    count: u64,
) -> StepResult {
    let endpoint = world.endpoint(database).await?;
    let acknowledged = world.get_or_start_client().await?.load(&endpoint, load).await?.acknowledged;
    if acknowledged < count {
        return Err(Failure::broken(format!(
            "only {acknowledged} of {count} writes were acknowledged"
        )));
    }
    Ok(())
}

/// Makes the default number of writes, and records them for a later check.
pub async fn write_data(world: &mut World, data: ClientData) -> StepResult {
    write_and_record(world, data, WRITES_BEFORE_EVENT).await
}

async fn write_and_record(world: &mut World, data: ClientData, count: u64) -> StepResult {
    let run = recovered_run(world).await?;
    if run.has_faults() {
        let settled_state = run.await_masters(None).await?;
        world.ensure_settled(&run, "clients cannot write", settled_state).await?;
    }
    // A scenario that is tagged with an event also writes other data types and keys that expire, as
    // applications do.
    let like_applications = world.stage.case.tagged_event().is_some();
    write_to_masters(&run, data, count, like_applications).await?;

    // If an earlier step deleted the data on purpose, as with `FLUSHALL`, Redis now has data again.
    // The writes from before that step are still gone, and their loss stays allowed.
    if world.premises.data_was_deleted {
        world.premises.data_was_deleted = false;
        world.premises.allows_loss = true;
    }
    record_writing_step(world, data);
    Ok(())
}

fn record_writing_step(world: &mut World, data: ClientData) {
    let step = WritingStep { index: world.step_index, acknowledged_unix_ns: now_unix_ns() };
    world.data.writing_steps.push(step);

    if data.keys.is_empty() {
        // The run then chooses keys in database 0.
        world.data.databases.insert(0);
    } else {
        world.data.databases.extend(data.keys.iter().map(|(database, _)| *database));
    }
}

/// Records that the current step has started clients that write through an application.
pub(super) fn record_background_writes(world: &mut World) {
    world.data.background_writing_step = world.step_index;
    record_writing_step(world, ClientData::STRINGS);
}

/// Records that a step has emptied this database, or all databases for `None`. That deletes the
/// scenario's data only if clients have written there.
pub(super) fn record_flush(world: &mut World, database: Option<u32>) {
    let had_data = match database {
        Some(database) => world.data.databases.contains(&database),
        None => !world.data.databases.is_empty(),
    };
    world.premises.data_was_deleted |= had_data;
}

/// Starts clients that write in the background until a later step stops them.
pub async fn keep_writing(world: &mut World, data: ClientData) -> StepResult {
    let run = world.await_steady_run().await?;
    run.clients.redis.keep_writing(&run, data).await?;
    world.data.background_writing_step = world.step_index;
    record_writing_step(world, data);

    // If the clients cannot write by their usual route, such as the Service, the run falls back to
    // the addresses of the pods. An application would not, so that problem must still fail the
    // step. It counts as `blocked`: the scenario never got to check its guarantee.
    let mut state_before_faults = run.observation().before.clone();
    state_before_faults.problems.retain(|problem| problem.kind == ProblemKind::ClientsFail);
    world
        .ensure_settled(&run, "before any fault", state_before_faults)
        .await
        .map_err(Failure::marked_as_blocked)
}

impl ShortenedRun {
    /// Describes the `save` setting of the first master that takes no snapshot within the bound.
    fn late_save_rules(&self) -> Option<String> {
        let save = self.masters.iter().find_map(|master| match master {
            PersistenceInBound::TooLate(save) => Some(save),
            _ => None,
        })?;
        let seconds = self.bound.as_secs();
        Some(format!("`save \"{save}\"` takes no snapshot of these writes within {seconds} s"))
    }

    /// Returns the most changes that a master needs for a snapshot within the bound, or `None` if
    /// no master relies on such a snapshot.
    fn changes_for_snapshot(&self) -> Option<u64> {
        let changes = self.masters.iter().filter_map(|master| match master {
            PersistenceInBound::Snapshot { changes } => Some(*changes),
            _ => None,
        });
        changes.max()
    }
}

/// Fails if a shortened run has lost writes that count as older than the bound. Otherwise it
/// records which mechanism the pass relies on.
async fn judge_shortened_run(
    world: &mut World,
    run: &SurvivalRun,
    comparison: &Comparison,
    shortened: &ShortenedRun,
) -> StepResult {
    let has_lost_old_writes = comparison.missed_before(shortened.old_until_ns) > 0;
    if !has_lost_old_writes {
        record_shortened_pass(world, run, shortened);
        return Ok(());
    }

    // If every master's settings persist writes in time, then the fault has lost saved data.
    // Otherwise the save rules are to blame.
    let Some(late_rules) = shortened.late_save_rules() else {
        let message =
            format!("writes are lost that Redis had saved before the fault: {comparison}");
        let failure = diagnose::lost_writes_failure(world, run, message).await;
        let failure = failure.titled("writes are lost that Redis had saved before the fault");
        return Err(traffic::with_lost_request(world, run, failure));
    };

    let seconds = shortened.bound.as_secs();
    Err(Failure::violated(format!("{late_rules}, and the append-only file is off: {comparison}"))
        .titled(&format!("writes older than {seconds} s are lost, because snapshots are too rare"))
        .pointing_to(world.stage.place_of_setting(&["save"]))
        .fixed_by(format!("Add `save {seconds} 1`.")))
}

/// Records the mechanism that kept the writes of a shortened run, and the cases that it does not
/// cover.
fn record_shortened_pass(world: &mut World, run: &SurvivalRun, shortened: &ShortenedRun) {
    let mechanism = if has_failed_over(run) {
        "replication"
    } else if let Some(late_rules) = shortened.late_save_rules() {
        // The save rules are too slow, and the data survived anyway, for example because Redis
        // saves when it shuts down gracefully.
        let reason = format!("would lose more: this fault kept the data, but {late_rules}");
        world.record_not_checked("a crash".into(), &reason);
        "the save rules"
    } else if let Some(changes) = shortened.changes_for_snapshot() {
        // A rule such as `save 300 100` takes no snapshot of an application that writes rarely.
        if changes > 1 {
            let reason = format!(
                "may lose more: no save rule takes a snapshot within {} s for fewer than \
                 {changes} changes",
                shortened.bound.as_secs()
            );
            world.record_not_checked("a quiet application".into(), &reason);
        }
        "the save rules"
    } else {
        "appendfsync"
    };

    // The report will say that the pass may depend on this difference from production.
    let text = format!("a long bound on lost writes was judged by {mechanism} and a shortened run");
    let assumption = Assumption::new(
        assumption::AssumptionKind::Shortened,
        VerdictEffect::Helps,
        mechanism,
        text,
    );
    world.stage.assumptions.add(assumption);
}

/// Whether a pod that was a replica before the faults is now a master.
fn has_failed_over(run: &SurvivalRun) -> bool {
    let view_before_faults = run.observation().before.view.clone();
    let masters = run.shards.masters();
    masters
        .iter()
        .any(|master| view_before_faults.replicas().any(|(replica, _)| replica.pod == master.pod))
}

/// Returns when the last fault or other `When` step began, by the clock of the clients. Fails
/// unless it came after the first writes.
fn last_change_unix_ns(world: &World) -> StepResult<u64> {
    if world.fault_timeline.has_failed_before(world.step_index) {
        return Err(Failure::broken(Premise::ActionSucceeded.reason()));
    }

    let first_writes = world.data.writing_steps.first();
    match first_writes.and_then(|step| world.fault_timeline.last_change_since(step.index + 1)) {
        Some(began) => Ok(unix_ns(began)),
        None => Err(Failure::broken(
            "no fault follows the writes; add one or another `When` step, such as: When Redis is \
             killed",
        )),
    }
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
async fn clients_have_written(world: &mut World, data: words::Data) -> StepResult {
    // No data is needed if the scenario's event cannot happen.
    if world.engine.impossible_event_reason.is_some() {
        return Ok(());
    }
    write_data(world, data.0).await
}

declare!(clients_keep_writing: RecordsWrites);
/// Makes 200 writes per second until a step reads them back. The clients connect by the Service,
/// the Sentinels or the cluster.
#[given(expr = "clients keep writing {data}")]
async fn clients_keep_writing(world: &mut World, data: words::Data) -> StepResult {
    keep_writing(world, data.0).await
}

declare!(writes_are_lost: ChecksWrites);
/// Waits for recovery and reads back every write that Redis acknowledged. A changed value counts as
/// lost. `all` documents a known loss.
#[then(expr = "{amount} acknowledged writes are lost")]
async fn writes_are_lost(world: &mut World, amount: words::Amount) -> StepResult {
    let words::Amount(expects_all_lost) = amount;
    let (ledger, comparison) = world.await_recovery_and_compare().await?;
    let fault_unix_ns = last_change_unix_ns(world)?;

    if expects_all_lost {
        check_all_are_lost(world, &ledger, &comparison, fault_unix_ns)
    } else {
        check_none_is_lost(world, &comparison).await
    }
}

/// Fails with a diagnosis unless the comparison found the data intact.
async fn check_none_is_lost(world: &mut World, comparison: &Comparison) -> StepResult {
    let is_intact = comparison.is_whole();
    if is_intact {
        add_caveats_for_kept_writes(world).await?;
        world.stage.note(comparison.to_string());
        return Ok(());
    }

    let run = world.get_or_start_run().await?;
    let mut failure = diagnose::lost_writes_failure(world, &run, comparison.to_string()).await;
    let summary = comparison.summary();
    failure = failure.titled(&summary);
    if let Some(procedure) = blame::last_procedure(world) {
        failure = failure.titled(&format!("after {}, {summary}", procedure.name));
    }
    Err(traffic::with_lost_request(world, &run, failure))
}

/// Adds the caveats that apply to a check which found the writes intact. A caveat is a note beside
/// the pass, which says that the check has proven less than its text claims.
async fn add_caveats_for_kept_writes(world: &mut World) -> StepResult {
    // Writes that are intact after a deletion must have been restored.
    if world.premises.data_was_deleted || world.premises.commands_may_flush {
        backup::add_caveat_for_old_snapshot(world);
    }

    let first_writing_step = world.data.writing_steps.first().map_or(0, |step| step.index);
    fault_caveats::qualify_unless_redis_was_hit(world, first_writing_step);
    traffic::qualify_unless_restarted(world);
    Box::pin(later_loss::qualify_kept_writes(world)).await
}

/// Fails unless every write that was acknowledged before `fault_unix_ns` is lost.
fn check_all_are_lost(
    world: &mut World,
    ledger: &Ledger,
    comparison: &Comparison,
    fault_unix_ns: u64,
) -> StepResult {
    let written = ledger.acknowledged_before(fault_unix_ns);
    let kept = written.saturating_sub(comparison.missed_before(fault_unix_ns));

    if kept > 0 {
        let mut failure =
            Failure::violated(format!("{kept} acknowledged writes are still there: {comparison}"))
                .titled(&format!("{kept} acknowledged writes are still there, expected none"));
        if let Some(storage) = world.describe_persistent_storage() {
            failure = failure.titled(&format!("{kept} writes are kept, expected none: {storage}"));
        }
        return Err(failure.pointing_to(world.stage.place_of_data()));
    }

    fault_caveats::qualify_total_loss(world);
    // A loss despite lasting storage comes from the scenario, which may have deleted that storage.
    if world.describe_persistent_storage().is_none() {
        world.stage.case.subject.shown_use.record_promised_loss();
    }
    world.premises.allows_loss = true;
    world.stage.note(comparison.to_string());
    Ok(())
}

declare!(little_is_lost: LimitsLoss);
/// Each fault may lose the writes of this time. A bound above 30 seconds is judged by the save
/// rules and a shortened run.
#[then(expr = "at most {duration} of acknowledged writes are lost")]
async fn little_is_lost(world: &mut World, limit: words::Duration) -> StepResult {
    let words::Duration(bound) = limit;
    // Each fault waits until the writes are older than the bound. It cannot have done so if the
    // user's Rust code added this step only after the fault.
    if world.data.write_age_at_faults.is_some_and(|age| age < bound) {
        return Err(Failure::unprepared_by("each When before it"));
    }

    let (ledger, comparison) = world.await_recovery_and_compare().await?;
    let run = world.get_or_start_run().await?;
    // Only the error matters: it ends the step unless a fault followed the writes.
    last_change_unix_ns(world)?;
    if let Some(shortened) = world.data.shortened_run.clone() {
        judge_shortened_run(world, &run, &comparison, &shortened).await?;
    }

    // A phantom is a stored value that no client sent, or whose write was refused.
    let has_phantom_values = comparison.phantom > 0;
    if has_phantom_values || run.observation().has_lost_more_than(bound) {
        let lost = if run.observation().lost_before_faults() > 0 {
            "writes from before the fault".to_owned()
        } else {
            format!("{} ms of writes", run.observation().lost_period_ms())
        };
        let failure =
            diagnose::lost_writes_failure(world, &run, format!("{lost} are lost: {comparison}"))
                .await;
        let failure = failure.titled(&comparison.summary()).titled(&format!("{lost} are lost"));
        return Err(traffic::with_lost_request(world, &run, failure));
    }

    // If even the first write is lost, the run has not shown that older writes would be kept.
    let first_write = ledger.writes.iter().find(|write| write.is_acknowledged());
    let has_lost_first_write = first_write
        .is_some_and(|write| comparison.missed_unix_ns.contains(&write.answered_unix_ns));
    if has_lost_first_write {
        let reason = "even the first write is lost, and it was not older than the bound; wait \
                      before the `When` step";
        return Err(Failure::skipped(format!("{reason}: {comparison}")));
    }

    let has_fault = world.fault_timeline.last_fault_or_healing().is_some();
    world.require_premise(Premise::AtLeastOne("fault"), has_fault);
    add_caveats_for_kept_writes(world).await?;
    // These faults are judged now, so a later check of a bound looks only at later faults.
    world.data.write_age_at_faults = None;
    world.premises.allows_loss = true;
    world.stage.note(comparison.to_string());
    Ok(())
}

declare!(the_outage_lasts: IgnoresData);
/// Waits until the clients write again and stops them. Fails if any fault kept them from writing
/// for longer than this. Fix with a lasting fault, without failover, without replicas: Add a
/// replica and automatic failover. Fix with a lasting fault, without failover, with replicas: Add
/// automatic failover, so that a replica takes over.
#[then(expr = "the outage lasts at most {duration}")]
async fn the_outage_lasts(world: &mut World, limit: words::Duration) -> StepResult {
    let words::Duration(limit) = limit;
    let run = run_with_updated_records(world).await?;
    let are_clients_writing = run.clients.redis.progress().is_some();
    let checks_applications = !run.clients.applications().is_empty();
    let checks_redis = run.clients.redis.is_of_scenario() || !checks_applications;

    let mut redis_is_back = Ok(());
    if are_clients_writing {
        await_delayed_refusal(world, &run).await?;
        let settled_state = run.await_masters(Some(limit.max(CLIENT_RECONNECT_TIMEOUT))).await?;
        redis_is_back = world.ensure_settled(&run, "the outage has not ended", settled_state).await;
        if checks_redis {
            redis_is_back.clone()?;
        }
        if redis_is_back.is_ok() && !run.lasting.any() {
            // An old master takes writes until it ends or is demoted, so the outage may be still to
            // come.
            run.await_goal(WaitGoal::Recovered, None).await?;
        }
    }
    require_unaided_recovery(world, &run)?;

    if checks_applications {
        let faults = possible_faults_unix_ns(world);
        // An application may work without Redis. If it does not, the cause is that of Redis.
        let result = Box::pin(traffic::check_outages(world, &run, &faults, limit)).await;
        result.map_err(|failure| redis_is_back.err().unwrap_or(failure))?;
    }
    if checks_redis { world.check_outage_is_within(limit).await } else { Ok(()) }
}

declare!(clients_were_without_redis: IgnoresData);
/// Checks that background writes failed for a while and then succeeded again, or that the new pod
/// took over without a gap.
#[then("clients were without Redis until the new pod was ready")]
async fn clients_were_without_redis(world: &mut World) -> StepResult {
    let ledger = world.stop_clients_and_get_ledger().await?;
    // The new Redis may start between two writes, so that none fails. The ledger then still shows
    // that a second server has answered.
    let has_changed_server = ledger.servers() > 1;
    if ledger.outage().is_none() && !has_changed_server {
        return Err(Failure::violated("no client missed Redis at all while its pod was away"));
    }
    // The outage may have any length, but it must have ended.
    world.check_outage_is_within(Duration::MAX).await
}

declare!(one_single_redis_answered: IgnoresData);
/// Fails if clients reached more than one Redis at the same time, for example two pods behind one
/// Service. Unsafe fix with several pods, without failover: Set `replicas: 1`. Fix with a rolling
/// update: Set `strategy.type` to `Recreate`.
#[then("only one Redis answered at any time")]
async fn one_single_redis_answered(world: &mut World) -> StepResult {
    let ledger = world.stop_clients_and_get_ledger().await?;
    let view = world.get_or_start_run().await?.poll().await?;
    if ledger.servers() == 0 {
        return Err(Failure::broken(
            "no Redis reports its run id, so a restart cannot be detected",
        ));
    }

    let answered_at_once = ledger.servers_at_once().len();
    let running_now =
        view.members.iter().filter(|member| !member.is_sentinel && !member.terminating).count();
    if answered_at_once <= 1 && running_now <= 1 {
        return Ok(());
    }

    let place = world.stage.redis_object()?.place_of("/spec/replicas");
    Err(Failure::violated_at(place, format!("several Redis answered at the same time: {view}"))
        .titled("several Redis answered at the same time, expected one"))
}

/// Writes this many small keys to database 0, for example enough to trigger a save rule. They count
/// as acknowledged writes.
#[when(expr = "{int} keys are written")]
async fn keys_are_written(world: &mut World, count: u64) -> StepResult {
    const DATABASE: u32 = 0;

    if may_be_read_back(world) {
        if count > MAX_RECORDED_WRITES {
            world.record_not_checked(
                format!("{count} keys"),
                &format!("were not read back; write at most {MAX_RECORDED_WRITES} in one step"),
            );
        } else if count > 0 {
            let data = ClientData { keys: &[(DATABASE, "bulk:")], ..ClientData::STRINGS };
            return write_and_record(world, data, count).await;
        }
    }

    // No step will read these writes back, so they are sent in a fast pipeline, unrecorded.
    send_unrecorded_load(
        world,
        DATABASE.into(),
        Load::set("bulk:{}", 0..count, BULK_VALUE_BYTES),
        count,
    )
    .await
}

/// Whether a step may check the writes of the current step, so that they must be recorded.
fn may_be_read_back(world: &World) -> bool {
    use Property::{ChecksBackup, ChecksRestore, ChecksWrites, LimitsLoss};

    let steps = &world.stage.case.scenario.steps;
    let has_check = [ChecksWrites, LimitsLoss, ChecksBackup, ChecksRestore]
        .into_iter()
        .any(|check| steps.any_has(check));
    let has_recorded_writes = !world.data.writing_steps.is_empty();
    // Writes that come after a backup are not in it. If they were recorded, the check of that
    // backup would report them as lost.
    (has_check || has_recorded_writes) && !backup::is_after_checked_backup(world)
}
