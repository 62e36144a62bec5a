//! Steps about the loss of a master: which Redis takes over, how soon, and which writes are lost.
//!
//! The *old master* is the master that a fault has hit, and its *successor* is the replica that has
//! taken over.
//!
//! The docs of the steps are shown to users. A sentence with "Fix …:" in them is the advice for a
//! failed step, in which `{1}` stands for the step's first argument.

use crate::steps::{
    Circumstance, Failure, Premise, StepResult, World,
    faults::{
        inject_fault, last_fault_or_healing_time, record::record_failover, record_healing_step,
        set_recovery_limit, watch::run_with_updated_records,
    },
    redis::sentinels,
    survival::{diagnose, unless_stalled},
    words,
};
use cucumber::{given, then, when};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_observation::{
    effect::has_ended,
    topology::election_ms,
    view::{HealthView, Member, RedisStatus, RedisTopology},
};
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::run::{
    RedisFaultKind, SurvivalRun, Victim, clients::CLIENT_RECONNECT_TIMEOUT, inject, scenario,
    tracker,
};
use redis_conformance_traffic::{Comparison, Ledger, Observation};
use std::{
    cell::OnceCell,
    collections::BTreeSet,
    fmt,
    time::{Duration, Instant},
};

/// How late a master may notice that a replica lags. Redis counts its replicas once a second, and
/// each of them reports once a second.
const REPLICA_COUNT_DELAY: Duration = Duration::from_secs(2);
/// The default of `min-replicas-max-lag`.
const DEFAULT_MAX_LAG_SECONDS: u64 = 10;
/// The extra time that a failover needs beyond the timeouts of the Sentinels: for the vote, for the
/// promotion, and on a busy machine.
pub(super) const ELECTION_OVERHEAD: Duration = Duration::from_secs(2);
/// How long a healthy Redis may not answer, for example during the fork of a large process or on a
/// slow disk.
const USUAL_PAUSE: Duration = Duration::from_secs(2);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
const REJOIN_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the last master that a fault has hit, as it was before that fault.
pub(super) fn old_master(run: &SurvivalRun) -> StepResult<Member> {
    inject::old_masters(&run.observation())
        .pop()
        .ok_or_else(|| Failure::broken("no earlier step hit the master"))
}

/// Returns the name of the setting that says when a silent master counts as down, if there is one.
pub(super) fn detection_setting(topology: RedisTopology) -> Option<&'static str> {
    match topology {
        RedisTopology::Sentinel => Some("down-after-milliseconds"),
        RedisTopology::Cluster => Some("cluster-node-timeout"),
        _ => None,
    }
}

/// Counts the Sentinels that have an address and are not terminating.
fn sentinel_count(view: &HealthView) -> usize {
    view.members
        .iter()
        .filter(|member| member.is_sentinel && !member.terminating && !member.ip.is_empty())
        .count()
}

/// Whether most Sentinels name this Redis as master. Always true without Sentinels.
fn is_elected(view: &HealthView, member: &Member) -> bool {
    view.topology() != RedisTopology::Sentinel || view.votes(member) > sentinel_count(view) / 2
}

/// Returns the former replica that has taken over from the old master, if there is one.
fn successor<'v>(
    run: &SurvivalRun,
    view: &'v HealthView,
    old_master: &'v Member,
) -> Option<&'v Member> {
    let observation = run.observation();
    let fault = observation.faults.iter().rfind(|fault| fault.master == old_master.pod)?;
    let view_before_fault = observation.view_before(fault)?;
    let was_replica = |candidate: &Member| {
        view_before_fault.replicas().any(|(replica, _)| replica.pod == candidate.pod)
    };
    view.successors(&old_master.pod)
        .find(|candidate| is_elected(view, candidate) && was_replica(candidate))
}

/// Whether a replica had taken over from the old master at the last poll.
fn has_successor(run: &SurvivalRun, old_master: &Member) -> bool {
    successor(run, &run.view(), old_master).is_some()
}

/// Polls the deployment until `is_done` accepts what a poll shows. `goal` names it in messages.
async fn await_view(
    run: &SurvivalRun,
    wait: Until,
    goal: &str,
    is_done: impl Fn(&HealthView) -> bool,
) -> StepResult {
    let poll = || async {
        let view = run.poll().await?;
        Ok(if is_done(&view) { Look::Ready(()) } else { Look::NotYet(view.to_string()) })
    };
    wait.met(goal, poll).await
}

/// Returns the longest time that the Sentinels' settings allow for a failover.
async fn failover_limit(world: &mut World) -> StepResult<Duration> {
    // After a split vote the Sentinels try again, in twice `failover-timeout`.
    const ATTEMPTS: u64 = 2;
    let monitor = sentinels::require_monitored_master(world).await?;
    let limit_ms = election_ms(monitor.down_after_ms, monitor.failover_timeout_ms, ATTEMPTS);
    Ok(Duration::from_millis(limit_ms) + 2 * ELECTION_OVERHEAD)
}

/// Brings the fault records up to date, and returns the moment from which the time of a failover
/// counts. That is the moment of the fault, healing or command that caused it.
async fn start_failover_clock(world: &mut World) -> StepResult<Instant> {
    let run = run_with_updated_records(world).await?;

    // A command such as `SENTINEL FAILOVER` can cause a failover too. If there was no fault, or an
    // earlier step has already seen the failover of the last one, the run records the last command
    // or procedure as the fault.
    let has_seen_last_failover = world.fault_timeline.accepted_new_master().is_some();
    if !run.has_faults() || has_seen_last_failover {
        tracker::count_as_fault(&run);
        world.record_faults(&run);
    }

    // Such a command may not have shown an effect yet. The time then counts from when it was sent.
    if let Some((step_index, effect_began)) = run.faults.watched_fault()
        && world.fault_timeline.fault_awaiting_recovery().is_none()
        && let Some(began) = effect_began.or(world.fault_timeline.first_action_since(step_index))
    {
        return Ok(began);
    }

    // Otherwise the time counts from the last fault or its healing, whichever is later. But if a
    // master is frozen, replaced and only then thawed, the healing cannot have caused the
    // promotion, so the time counts from the fault.
    let is_replaced = old_master(&run).is_ok_and(|old| has_successor(&run, &old));
    let Some(fault) = world.fault_timeline.last_redis_fault() else {
        return last_fault_or_healing_time(world);
    };
    let was_promoted_before_healing = is_replaced
        && fault
            .healed
            .is_some_and(|healed| healed.elapsed() < scenario::time_since_promotion(&run));
    let began = if was_promoted_before_healing { fault.began } else { fault.recovery_start() };
    match began {
        Some(began) => Ok(began),
        None => last_fault_or_healing_time(world),
    }
}

/// Whether a step accepts that the old master keeps its role after the fault.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OldMasterRule {
    MustBeReplaced,
    /// It may stay if it restarts before the Sentinels consider it down.
    MayStay,
}

/// An old master that restarted before its peers missed it, and is master still.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuickRestart {
    pod: String,
    back_after: Duration,
    /// The setting whose time had not passed.
    setting: &'static str,
}

impl QuickRestart {
    pub(in crate::steps) const REMEDY: &str =
        "keep the master away with: When the master is stopped";
}

impl fmt::Display for QuickRestart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { pod, back_after, setting } = self;
        write!(f, "{pod} was back after {:.1} s, before `{setting}`", back_after.as_secs_f64())
    }
}

/// The state of a wait for a master after a fault.
struct FailoverWait<'r> {
    run: &'r SurvivalRun,
    /// The old master, as it was before the fault.
    old_master: &'r Member,
    /// When the failover was caused.
    began: Instant,
    rule: OldMasterRule,
    /// How long after `began` a poll first saw the old master restarted.
    restart_seen_after: OnceCell<Duration>,
}

impl FailoverWait<'_> {
    /// Polls once. The result is ready, with a description of the outcome, once a replica has taken
    /// over or the old master may stay.
    async fn poll_once(&self) -> StepResult<Look<String>> {
        let view = self.run.poll().await?;
        let old_pod = &self.old_master.pod;
        if let Some(new_master) = successor(self.run, &view, self.old_master) {
            return Ok(Look::Ready(format!(
                "{} is master in the place of {old_pod}",
                new_master.pod
            )));
        }
        if let Some(restart) = self.quick_restart(&view)
            && self.rule == OldMasterRule::MayStay
            && self.is_settled(&view, &restart)
        {
            let seconds = restart.back_after.as_secs_f64();
            let outcome = format!("{old_pod} was back after {seconds:.1} s and stayed master");
            return Ok(Look::Ready(outcome));
        }
        Ok(Look::NotYet(view.to_string()))
    }

    /// Returns the time within which a master that restarts may keep its role.
    fn detection_time(&self) -> Duration {
        self.run.failure_detection_time() + ELECTION_OVERHEAD
    }

    /// Describes the restart of the old master, if it was back in time to keep its role.
    fn quick_restart(&self, view: &HealthView) -> Option<QuickRestart> {
        // Redis chooses a new run id each time that it starts.
        let restarted = view.masters().map(|(master, _)| master).find(|master| {
            master.pod == self.old_master.pod && master.run_id != self.old_master.run_id
        })?;
        let back_after = *self.restart_seen_after.get_or_init(|| self.began.elapsed());
        if back_after >= self.detection_time() || !is_elected(view, restarted) {
            return None;
        }
        let setting = detection_setting(view.topology())?;
        Some(QuickRestart { pod: restarted.pod.clone(), back_after, setting })
    }

    /// Whether no failover can follow the restart any more.
    fn is_settled(&self, view: &HealthView, restart: &QuickRestart) -> bool {
        // The Sentinels may still call the master's old address, and start a failover although the
        // master is back. Any flag besides `master` shows that a Sentinel has doubts.
        self.began.elapsed() > restart.back_after + self.detection_time()
            && view.monitors().all(|(_, monitor)| monitor.flags == "master")
    }

    /// Explains a wait that ended without a new master.
    async fn explain_timeout(&self, world: &mut World, failure: Failure) -> Failure {
        let view = self.run.view();
        if failure.is_violation()
            && view.replicas().next().is_some()
            && let Some(restart) = self.quick_restart(&view)
        {
            return Failure::violated(format!("{restart}, so no replica took over"))
                .titled("the master was back before it was missed, so no replica took over")
                .fixed_by(format!("To test a failover, {}", QuickRestart::REMEDY));
        }

        let title = format!("no replica took over from the master {} in time", self.old_master.pod);
        let failure =
            diagnose::explain_missing_promotion(world, self.run, failure.titled(&title)).await;
        failure.pointing_to(world.stage.place_of_monitor())
    }
}

/// Waits until a replica has taken over, or until `rule` lets the old master stay. The `limit`
/// counts from `began`. Returns the old master's restart if it has stayed.
async fn await_new_master(
    world: &mut World,
    began: Instant,
    limit: Duration,
    rule: OldMasterRule,
) -> StepResult<Option<QuickRestart>> {
    let run = world.get_or_start_run().await?;
    let old = old_master(&run)?;
    let failover = FailoverWait {
        run: &run,
        old_master: &old,
        began,
        rule,
        restart_seen_after: OnceCell::new(),
    };
    let goal = if run.view().topology() == RedisTopology::Sentinel {
        "most Sentinels to name another master than"
    } else {
        "a replica to replace"
    };

    // Earlier steps may have used up the limit. The wait still needs time for a poll, which shows
    // when the failover was over.
    let timeout = limit.saturating_sub(began.elapsed()).max(2 * ELECTION_OVERHEAD);
    let wait = Until::within(timeout).every(POLL_INTERVAL);
    let outcome = match wait.met(format!("{goal} {}", old.pod), || failover.poll_once()).await {
        Ok(outcome) => outcome,
        Err(failure) => return Err(failover.explain_timeout(world, failure).await),
    };
    if rule == OldMasterRule::MustBeReplaced {
        check_promotion_time(&run, began, limit, &outcome)?;
    }

    record_failover(world, &run, began);
    world.stage.note(format!("after {:.1} s: {outcome}", began.elapsed().as_secs_f64()));

    let view = run.view();
    let is_replaced = successor(&run, &view, &old).is_some();
    Ok(if is_replaced { None } else { failover.quick_restart(&view) })
}

/// Fails if the new master was first seen more than `limit` after the fault. The failure is
/// inconclusive if this machine stalled meanwhile.
fn check_promotion_time(
    run: &SurvivalRun,
    began: Instant,
    limit: Duration,
    outcome: &str,
) -> StepResult {
    let promotion_time = began.elapsed().saturating_sub(scenario::time_since_promotion(run));
    if promotion_time <= limit {
        return Ok(());
    }

    let message = format!("{outcome}, but only after {:.1} s", promotion_time.as_secs_f64());
    let title = format!(
        "the failover took {:.1} s, expected at most {:.1} s",
        promotion_time.as_secs_f64(),
        limit.as_secs_f64()
    );
    Err(unless_stalled(run, Failure::late(message).titled(&title)))
}

/// Waits for a master for as long as the Sentinels' settings allow. The old one may stay if it
/// restarts before they consider it down.
async fn await_any_master(world: &mut World) -> StepResult<Option<QuickRestart>> {
    // The leading Sentinel needs a little longer. It sends `INFO` only once a second, and learns
    // from the replies that the replicas follow the new master.
    let limit = failover_limit(world).await? + ELECTION_OVERHEAD;
    let began = start_failover_clock(world).await?;
    let place = world.stage.place_of_monitor();
    set_recovery_limit(world, began, limit, "the Sentinels' settings", place);
    await_new_master(world, began, limit, OldMasterRule::MayStay).await
}

/// Waits until a process other than the old master's is master and acknowledges the writes of the
/// clients.
async fn await_clients_on_new_master(world: &mut World, run: &SurvivalRun) -> StepResult {
    let old = old_master(run)?;

    // This first wait accepts any master that the clients write to, which may still be the old one.
    let final_state = run.await_masters(Some(CLIENT_RECONNECT_TIMEOUT)).await?;
    world.ensure_settled(run, "clients have not found a new master", final_state).await?;

    let wait = Until::within(CLIENT_RECONNECT_TIMEOUT).every(POLL_INTERVAL);
    let has_new_master = |_: &HealthView| run.master().run_id != old.run_id;
    await_view(run, wait, "another master than the old one", has_new_master).await?;

    // If the master has only changed now, the clients must find it once more.
    let final_state = run.await_masters(Some(CLIENT_RECONNECT_TIMEOUT)).await?;
    world.ensure_settled(run, "clients have not found the new master", final_state).await
}

declare!(another_is_master_within: IgnoresData);
/// A replica has taken over, and most Sentinels name it. The time counts from the last fault or its
/// healing. Fix with Sentinels that wait {1}, with a fault of the master: Lower
/// `down-after-milliseconds` to well below {1}. Fix without failover, without replicas: Add a
/// replica and automatic failover, so that clients need not wait for this Redis. Fix without
/// failover, with replicas: Add automatic failover, so that a replica takes over.
#[then(expr = "another Redis is master within {duration}")]
async fn another_is_master_within(world: &mut World, limit: words::Duration) -> StepResult {
    let began = start_failover_clock(world).await?;
    let place = None;
    set_recovery_limit(world, began, limit.0, "the scenario", place);
    if last_fault_missed_new_master(world.get_or_start_run().await?.as_ref()) {
        return Err(Failure::broken(
            "the master had changed before the last fault, which did not hit the new one",
        ));
    }
    await_new_master(world, began, limit.0, OldMasterRule::MustBeReplaced).await.map(drop)
}

/// Whether the master had already changed before the last fault, and that fault did not hit the new
/// master.
///
/// For example, the master is killed, a replica takes over, and then a Sentinel is killed. A check
/// for another master would pass because of the first fault, and say nothing about the last one.
fn last_fault_missed_new_master(run: &SurvivalRun) -> bool {
    let observation = run.observation();
    let Some(fault) = observation.faults.last() else { return false };
    old_master(run).is_ok_and(|old| old.pod != fault.master)
}

declare!(another_is_master: IgnoresData);
/// The Sentinels must agree on a new master in time. A master that is back
/// before they miss it tests nothing: use `stopped`.
/// Fix with `replica-priority 0`: Give a replica a
/// `replica-priority` above 0.
#[given("another Redis is master within the time that the Sentinel settings allow")]
#[then("another Redis is master within the time that the Sentinel settings allow")]
async fn another_is_master(world: &mut World) -> StepResult {
    if let Some(restart) = await_any_master(world).await? {
        world.record_unmet_premise(Premise::MasterMissed(restart));
    }
    Ok(())
}

declare!(there_is_a_master_again: IgnoresData);
/// Either a replica takes over in time, or the old master restarts within `down-after-milliseconds`
/// and stays master. Fix with `replica-priority 0`: Give a replica a `replica-priority` above 0.
#[then("there is a master again within the time that the Sentinel settings allow")]
async fn there_is_a_master_again(world: &mut World) -> StepResult {
    await_any_master(world).await.map(drop)
}

declare!(the_master_stands_still: InjectsFault, KillsOrFreezesRedis);
/// Pauses the master for half of `down-after-milliseconds`, but at least 2 seconds, and then lets
/// it continue.
#[when("the master is frozen for half of down-after-milliseconds")]
async fn the_master_stands_still(world: &mut World) -> StepResult {
    let freeze_time = (sentinels::down_after_time(world).await? / 2).max(USUAL_PAUSE);
    inject_fault(world, Victim::Master, RedisFaultKind::Freeze).await?;
    let run = world.get_or_start_run().await?;
    let began = last_fault_or_healing_time(world)?;
    run.poll_for(freeze_time.saturating_sub(began.elapsed())).await?;
    inject::heal(&run).await?;
    record_healing_step(world, "it runs again");

    // A freeze that took much longer than planned tests nothing: the Sentinels are right to replace
    // a master that is silent for nearly all of `down-after-milliseconds`.
    // The plan is half of that time, so 8/5 of the plan is 80% of it.
    let longest_freeze = freeze_time * 8 / 5;
    if began.elapsed() > longest_freeze {
        return Err(Failure::broken(format!(
            "it was frozen for {} ms and not for {}",
            began.elapsed().as_millis(),
            freeze_time.as_millis()
        ))
        .due_to(Some(Circumstance::Stall)));
    }
    Ok(())
}

declare!(every_sentinel_names_the_new_master: IgnoresData);
/// Waits until the failover is over for all Sentinels, not only for most.
#[then("every Sentinel names the new master")]
async fn every_sentinel_names_the_new_master(world: &mut World) -> StepResult {
    let limit = failover_limit(world).await?;
    let run = run_with_updated_records(world).await?;
    let old = old_master(&run)?;

    let wait = Until::within(limit).every(POLL_INTERVAL);
    let is_over = |view: &HealthView| has_unanimous_successor(&run, view, &old);
    await_view(&run, wait, "every Sentinel to name the new master", is_over).await
}

fn has_unanimous_successor(run: &SurvivalRun, view: &HealthView, old_master: &Member) -> bool {
    successor(run, view, old_master)
        .is_some_and(|new_master| view.votes(new_master) == sentinel_count(view))
}

declare!(clients_write_again: IgnoresData);
/// Checks how long clients could not write. Needs clients that keep writing since before the
/// failover.
#[then("clients can write again within that time")]
async fn clients_write_again(world: &mut World) -> StepResult {
    let limit = failover_limit(world).await?;
    let run = run_with_updated_records(world).await?;
    await_clients_on_new_master(world, &run).await?;
    world
        .check_outage_is_within(limit)
        .await
        .map_err(|failure| failure.pointing_to(world.stage.place_of_monitor()))
}

/// Reads back all acknowledged writes. Only the old master's last writes before the fault may be
/// missing.
#[then("no write is lost except the last ones to the old master")]
async fn nothing_of_the_new_master_is_lost(world: &mut World) -> StepResult {
    let run = run_with_updated_records(world).await?;
    await_clients_on_new_master(world, &run).await?;
    let (ledger, comparison) = world.read_back(&run).await?;
    let old_run_ids = old_master_run_ids(&run);

    let lost_by_run_id = &comparison.missed_of;
    let lost_by_new_master: usize = lost_by_run_id
        .iter()
        .filter(|(run_id, _)| !old_run_ids.contains(*run_id))
        .map(|(_, lost_count)| lost_count)
        .sum();
    // A phantom is a stored value that no client sent, or whose write was refused.
    if lost_by_new_master > 0 || comparison.phantom > 0 {
        let title =
            format!("{lost_by_new_master} writes are lost that the new master had acknowledged");
        let message = format!("{title}: {comparison}");
        return Err(diagnose::lost_writes_failure(world, &run, message).await.titled(&title));
    }

    let lost_before_fault = run.observation().lost_before_faults();
    if lost_before_fault > 0 {
        let title =
            format!("{lost_before_fault} writes are lost that the replicas had before the fault");
        let message = format!("{title}: {comparison}");
        return Err(diagnose::lost_writes_failure(world, &run, message).await.titled(&title));
    }

    // The loss of a master may cost the writes that no replica had yet, but no earlier ones.
    let window = max_unreplicated_time(&run);
    let lost_early = count_early_losses(&ledger, &comparison, &old_run_ids, window);
    if lost_early > 0 {
        let title = format!(
            "{lost_early} writes are lost that a master had acknowledged long before its end"
        );
        let message = format!(
            "{lost_early} writes are lost that a master had acknowledged {} s before its end: \
             {comparison}",
            window.as_secs()
        );
        return Err(diagnose::lost_writes_failure(world, &run, message).await.titled(&title));
    }

    // If every write from before the fault was recent enough to be lost, the checks above have
    // accepted a total loss, which proves nothing.
    if world.has_lost_all(&ledger, &comparison) {
        return Err(Failure::skipped(
            "all writes from before the fault are lost, but all were recent; add before the \
             fault: And clients have written keys",
        ));
    }
    Ok(())
}

/// Returns the run ids of the master processes in the pods that faults have hit, except for that
/// of the current master. A pod can have several: it may have restarted, and acknowledged more
/// writes before it was replaced.
fn old_master_run_ids(run: &SurvivalRun) -> BTreeSet<String> {
    let current_run_id = run.master().run_id;
    let old_masters = inject::old_masters(&run.observation());
    let observation = run.observation();

    let mut run_ids = BTreeSet::new();
    for (member, _) in observation.views.iter().flat_map(HealthView::masters) {
        let was_hit = old_masters.iter().any(|old| old.pod == member.pod);
        if was_hit && member.run_id != current_run_id {
            run_ids.extend(member.run_id.clone());
        }
    }
    run_ids
}

/// Counts the lost writes that were too old to be lost. A write may be lost only if it was
/// acknowledged in the last `window` before an old master's final acknowledgement.
fn count_early_losses(
    ledger: &Ledger,
    comparison: &Comparison,
    old_run_ids: &BTreeSet<String>,
    window: Duration,
) -> usize {
    let last_acknowledgements_ns: Vec<u64> =
        old_run_ids.iter().filter_map(|run_id| last_acknowledgement_ns(ledger, run_id)).collect();

    let mut count = 0;
    for &acknowledged_ns in &comparison.missed_unix_ns {
        let is_in_window = last_acknowledgements_ns
            .iter()
            .filter_map(|last_ns| last_ns.checked_sub(acknowledged_ns))
            .any(|gap_ns| Duration::from_nanos(gap_ns) <= window);
        if !is_in_window {
            count += 1;
        }
    }
    count
}

/// Returns the Unix time at which this Redis process acknowledged its last write.
fn last_acknowledgement_ns(ledger: &Ledger, run_id: &str) -> Option<u64> {
    ledger
        .writes
        .iter()
        .filter(|write| write.is_acknowledged() && write.run_id.as_deref() == Some(run_id))
        .map(|write| write.answered_unix_ns)
        .max()
}

declare!(the_old_master_comes_back: ChecksWrites);
/// The old master must rejoin as a replica, and hold every acknowledged write. After a restart it
/// must not be master in between.
#[then("the old master rejoins as a replica and has every acknowledged write")]
async fn the_old_master_comes_back(world: &mut World) -> StepResult {
    let is_cluster =
        run_with_updated_records(world).await?.observation().topology == RedisTopology::Cluster;
    if is_cluster {
        return Box::pin(await_rejoin_of_shard(world)).await;
    }

    // Taking the ledger also stops the clients, so no write is added after this.
    let ledger = world.stop_clients_and_get_ledger().await?;
    let run = sentinels::await_agreement_with_sentinels(world).await?;
    let old_pod = old_master(&run)?.pod;
    let role_history = finish_role_history(&run).await?;
    if role_history.masters().iter().all(|master| *master == old_pod) {
        return Err(Failure::skipped(format!(
            "{old_pod} restarted before the Sentinels replaced it, so there is no old master"
        )));
    }

    // Only a master that restarted must come back as a replica at once, which is the job of its
    // start script. One that was frozen or cut off keeps its role until the Sentinels reach it, and
    // no start script can change that.
    let has_restarted = has_ended(&old_master(&run)?, &run.view());
    if has_restarted && role_history.again_master(&old_pod).is_some() {
        let message = format!("{old_pod} came back as a master before it followed the new one");
        return Err(Failure::violated(message)
            .fixed_by(redis_conformance_rules::START_SCRIPT_ADVICE)
            .pointing_to(world.stage.place_of_field("/command")));
    }

    world.stage.note(format!("{old_pod} follows again"));
    sentinels::require_all_writes(world, &run, &ledger).await
}

/// Checks that the old master of a Redis Cluster shard becomes a replica with every write.
///
/// Such a replica redirects reads. It has the writes if its master has them, and it has reached
/// that master's offset.
async fn await_rejoin_of_shard(world: &mut World) -> StepResult {
    let (_ledger, comparison) = world.await_recovery_and_compare().await?;
    let run = world.get_or_start_run().await?;
    let old = old_master(&run)?;
    let view = run.poll().await?;
    let Some(new_master) = successor(&run, &view, &old).and_then(Member::redis) else {
        return Err(Failure::skipped(Premise::Failover.reason()));
    };

    let wait = Until::within(world.stage.start_timeout()?).every(REJOIN_POLL_INTERVAL);
    let goal = format!("{} to follow the new master", old.pod);
    await_view(&run, wait, &goal, |view| has_caught_up(view, &old.pod, new_master)).await?;
    world.stage.note(format!("{} follows again", old.pod));

    let has_every_write = comparison.is_whole();
    if has_every_write {
        return Ok(());
    }
    let failure = diagnose::lost_writes_failure(world, &run, comparison.to_string()).await;
    Err(failure.titled(&comparison.summary()))
}

/// Whether the pod is a replica of this master and has reached its offset.
fn has_caught_up(view: &HealthView, pod: &str, master: &RedisStatus) -> bool {
    let Some((_, replica)) = view.replicas().find(|(member, _)| member.pod == pod) else {
        return false;
    };
    replica.link_up
        && replica.replication_id == master.replication_id
        && replica.offset >= master.offset
}

declare!(each_pod_is_deleted: InjectsFault);
/// Deletes every pod as `kubectl delete pod` does and waits until Redis is ready again before the
/// next one.
#[when("each Redis pod is deleted, one after the other")]
async fn each_pod_is_deleted(world: &mut World) -> StepResult {
    for instance in world.every_redis().await? {
        let delete = async |run: &SurvivalRun| delete_pod(run, &instance.name).await;
        world.inject_with(Some(RedisFaultKind::Delete.event()), delete).await?;
        // Without a timeout, this waits for as long as the manifests allow.
        world.await_redis_ready(None).await?;
    }
    Ok(())
}

async fn delete_pod(run: &SurvivalRun, pod: &str) -> StepResult {
    let mut victims = run.view().members;
    victims.retain(|member| member.pod == pod);
    Ok(inject::fault(run, RedisFaultKind::Delete, &victims).await?)
}

/// Returns the longest time for which a master may acknowledge writes that no replica gets. It
/// follows from `min-replicas-max-lag`.
pub(super) fn max_unreplicated_time(run: &SurvivalRun) -> Duration {
    let observation = run.observation();
    let setting = observation.shards[0].config.get("min-replicas-max-lag");
    let max_lag = setting.and_then(|lag| lag.parse().ok()).unwrap_or(DEFAULT_MAX_LAG_SECONDS);
    Duration::from_secs(max_lag) + REPLICA_COUNT_DELAY + ELECTION_OVERHEAD
}

/// Stops observing the roles of the servers, and returns which of them was master when.
pub(super) async fn finish_role_history(run: &SurvivalRun) -> StepResult<Observation> {
    run.role_recording.stop().await?.ok_or_else(|| {
        Failure::broken("no earlier step injected a fault into a set with Sentinels")
    })
}
