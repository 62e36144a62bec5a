//! Steps that check how long Redis takes to recover.
//!
//! The time counts from the fault or its healing, however long the steps since then have taken.
//! Only `Redis is ready within` leaves out the time that an earlier check has bounded. So a check
//! relies on the polls that the [`SurvivalRun`] has logged meanwhile, which a [`Recovery`] sums up.
//!
//! In the docs of a step, a sentence with "Fix …:" is the advice that users get if the step fails.

use super::{
    failover::max_unreplicated_time, fault_caveats, record::record_bounded_time,
    watch::run_with_updated_records,
};
use crate::steps::{
    Circumstance, Failure, Premise, StepResult, World, faults::set_recovery_limit,
    survival::unless_stalled, words,
};
use cucumber::then;
use redis_conformance_manifest::{Object, ObjectKey};
use redis_conformance_observation::{
    log::{Condition, Fact, Impact, POLL_GAP, Recovery, StepEffect, Timing},
    observation::SettledState,
};
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::run::{SurvivalRun, WaitGoal, compose};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// How long a recovery is awaited after its limit, to distinguish a late recovery from none.
const OVERTIME: Duration = Duration::from_secs(10);

/// Notes that a step checks the recovery from the last fault against a limit, and returns the
/// effect of that fault. Returns `None` if no fault awaits such a check.
fn start_timing(world: &World) -> Option<StepEffect> {
    world
        .fault_timeline
        .fault_awaiting_recovery()
        .inspect(|_| world.fault_timeline.add(Fact::Timed))
}

/// Returns the timeout of a wait for the recovery. If polls have already seen the recovery, the
/// wait gets enough time to confirm it.
fn time_left(recovery: Recovery, began: Instant, limit: Duration) -> Duration {
    let remaining = limit.saturating_sub(began.elapsed());
    if recovery.held_since.is_some() { remaining.max(POLL_GAP) } else { remaining }
}

/// Returns how long the recovery took. Fails unless polls show that it was in time. `problem`
/// begins the message, such as `Redis was not ready`.
fn check_recovery_time(
    recovery: Recovery,
    began: Instant,
    limit: Duration,
    problem: &str,
) -> StepResult<Duration> {
    match recovery.timing(began, limit, Instant::now()) {
        Timing::InTime(time) => Ok(time),
        Timing::Late(time) => Err(Failure::late(format!(
            "{problem} after {:.1} s: it took {:.1} s",
            limit.as_secs_f64(),
            time.as_secs_f64()
        ))),
        Timing::Unwatched => Err(Failure::skipped(
            "the time ran out during an earlier step, which did not watch Redis; put this check \
             right after the fault",
        )),
    }
}

/// Checks the recovery from each earlier fault of the same step against the limit. A step has
/// earlier faults if, for example, it deletes each pod in turn.
fn check_earlier_recoveries(
    world: &mut World,
    condition: Condition,
    limit: Duration,
    problem: &str,
) -> StepResult {
    let Some(fault) = world.fault_timeline.fault_awaiting_recovery() else { return Ok(()) };
    let last_fault_at = fault.recovery_start().unwrap_or_else(Instant::now);
    world.fault_timeline.add(Fact::EarlierTimed);

    for (began, recovery) in world.fault_timeline.earlier_recoveries(&fault, condition) {
        let deadline = began + limit;
        let was_seen_recovered = recovery.held_since.is_some();
        let was_seen_late =
            recovery.last_failing_poll.is_some_and(|polled_at| polled_at > deadline);
        if was_seen_recovered || was_seen_late {
            // If no poll saw the recovery, it took at least until the last poll that saw a problem.
            let held_since = recovery.held_since.or(recovery.last_failing_poll);
            check_recovery_time(Recovery { held_since, ..recovery }, began, limit, problem)?;
        } else if last_fault_at > deadline {
            // No poll shows how this recovery went, and the step went on for longer than the limit.
            let reason =
                "the step injected several faults, and did not wait for this recovery from each";
            fault_caveats::add_caveat(world, "timing only the last fault", reason);
        }
    }
    Ok(())
}

/// Whether polls have shown more than a busy machine causes: a process that ended, a new role, or a
/// problem that outlasted one poll.
fn is_fault_evident(impact: Impact, recovery: Recovery) -> bool {
    impact == Impact::Hit || !recovery.failed_at_least.is_zero()
}

/// Adds a caveat if the fault has shown no more effect than a busy machine could have caused.
fn qualify_unless_fault_is_evident(world: &mut World) {
    let recovered = world.fault_timeline.recovery(Condition::Recovered);
    let Some(fault) = world.fault_timeline.fault_awaiting_recovery() else { return };
    if !is_fault_evident(fault.impact, recovered) {
        fault_caveats::add_caveat(
            world,
            "nothing restarted",
            "Redis missed a single poll; no process ended, and no master changed",
        );
    }
}

/// Fails if Redis is back only because the test has started a Compose service again.
pub(in crate::steps) fn require_unaided_recovery(world: &World, run: &SurvivalRun) -> StepResult {
    let Some(service) = compose::service_restarted_by_run(run) else { return Ok(()) };
    let problem = "is back only because the test started it; Docker would leave it stopped";
    Err(missing_policy_failure(world, service, problem))
}

/// Fails if a server of a Compose set has ended and stays down. A failover does not bring it back.
fn require_no_server_left_stopped(world: &World, run: &SurvivalRun) -> StepResult {
    let Some(service) = compose::service_left_stopped(run) else { return Ok(()) };
    let problem = "has ended, and Docker leaves it stopped; to test only the failover, write \
                   `stopped` as the fault";
    Err(missing_policy_failure(world, service, problem))
}

/// Returns the violation by a service whose restart policy does not start it. `problem` follows
/// the name of the service.
fn missing_policy_failure(world: &World, service: &Object, problem: &str) -> Failure {
    let place = service.compose().and_then(|it| it.missing_restart_policy.clone());
    // The run does not see which containers such a command starts.
    let doubt = world
        .premises
        .has_run_local_command
        .then(|| "a command on this machine may have started it".to_owned());
    Failure::violated(format!("{} {problem}", service.report_name()))
        .titled("Redis does not come back by itself")
        .pointing_to(place)
        .fixed_by("Set `restart: unless-stopped`.")
        .unless(doubt)
}

/// Fails unless Redis is ready this long after its fault, not counting the time that an earlier
/// check has bounded. Without a fault, the time counts from now.
///
/// `source` tells the report where the limit comes from.
pub(super) async fn check_ready_within_limit_from(
    world: &mut World,
    limit: Duration,
    source: &str,
) -> StepResult {
    if world.engine.run.is_none() {
        return world.await_redis_ready(Some(limit)).await;
    }

    run_with_updated_records(world).await?;
    let ready_so_far = world.fault_timeline.recovery(Condition::Ready);
    let fault = start_timing(world).unwrap_or_default();
    let Some((start, start_name)) = fault.unbounded_since() else {
        // No fault awaits this check. If a procedure or command came before it, that may have been
        // meant as a restart, so the report says that none happened.
        if world.fault_timeline.has_operation_before(world.step_index) {
            let first_step = 0;
            fault_caveats::qualify_unless_redis_was_hit(world, first_step);
        }
        return world.await_redis_ready(Some(limit)).await;
    };

    let place = None;
    set_recovery_limit(world, start, limit, source, place);
    let name_start =
        |failure: Failure| failure.explained(&format!("the time counts from {start_name}"));
    let timeout = time_left(ready_so_far, start, limit);
    world.await_redis_ready(Some(timeout)).await.map_err(name_start)?;

    let run = world.get_or_start_run().await?;
    require_unaided_recovery(world, &run)?;
    let ready = world.fault_timeline.recovery(Condition::Ready);
    let problem = "Redis was not ready";
    // `unless_stalled` makes a failure inconclusive if this machine stalled during the run.
    let recovery_time = check_recovery_time(ready, start, limit, problem)
        .map_err(|failure| unless_stalled(&run, name_start(failure)))?;
    if !fault.are_earlier_faults_timed {
        check_earlier_recoveries(world, Condition::Ready, limit, problem).map_err(|failure| {
            unless_stalled(&run, failure.explained("the time counts from each fault of the step"))
        })?;
    }

    if recovery_time.is_zero() {
        qualify_covered_outage(world, ready, fault.recovery_start().unwrap_or(start), limit);
    }
    qualify_unless_fault_is_evident(world);
    world.record_redis_recovery();
    record_bounded_time(world, start + limit);
    let seconds = recovery_time.as_secs_f64();
    world.stage.note(format!("ready and answering {seconds:.1} s after {start_name}"));
    Ok(())
}

/// Adds a caveat if an earlier check has covered the whole outage, and that was longer than `limit`.
/// No time was left that this limit could bound.
fn qualify_covered_outage(world: &mut World, ready: Recovery, fault_at: Instant, limit: Duration) {
    let outage = ready.held_since.unwrap_or(fault_at).saturating_duration_since(fault_at);
    if outage > limit {
        let reason = format!(
            "Redis was ready {:.1} s after the fault, within an earlier check; to bound that time, \
             put this check first",
            outage.as_secs_f64()
        );
        fault_caveats::add_caveat(world, "not counting the restart", reason);
    }
}

declare!(redis_is_ready: IgnoresData);
/// Each Redis pod is ready and the Service answers. Time counts from the last fault or its
/// healing, less what an earlier check has bounded.
#[then(expr = "Redis is ready within {duration}")]
async fn redis_is_ready(world: &mut World, limit: words::Duration) -> StepResult {
    check_ready_within_limit_from(world, limit.0, "the scenario").await
}

/// Waits until the master would refuse writes, if a lasting fault may leave it too few replicas.
///
/// A master with `min-replicas-to-write` notices that replicas are gone only after
/// `min-replicas-max-lag`. Without this wait, a check right after a replica is frozen would pass on
/// a master that refuses writes a few seconds later.
pub(in crate::steps) async fn await_delayed_refusal(
    world: &mut World,
    run: &SurvivalRun,
) -> StepResult {
    let fault = world.fault_timeline.last_redis_fault();
    let Some(began) = fault.and_then(|fault| fault.began) else { return Ok(()) };
    if run.lasting.any() && may_lack_replicas(run) {
        run.poll_for(max_unreplicated_time(run).saturating_sub(began.elapsed())).await?;
    }
    Ok(())
}

/// Whether the fault spares the master, but may leave it fewer replicas than
/// `min-replicas-to-write`.
fn may_lack_replicas(run: &SurvivalRun) -> bool {
    let master = run.master();
    if run.lasting.affects(&master) {
        return false;
    }

    let setting = run.observation().shards[0].config.get("min-replicas-to-write").cloned();
    let required_replicas: usize = setting.and_then(|replicas| replicas.parse().ok()).unwrap_or(0);

    // Packet loss between the pods is a fault without a single victim. It may affect any replica.
    let unaffected_replicas = if run.lasting.pods().is_empty() {
        0
    } else {
        run.view().replicas_of(&master).filter(|(replica, _)| !run.lasting.affects(replica)).count()
    };
    unaffected_replicas < required_replicas
}

declare!(redis_recovers: ChecksRecovery, IgnoresData);
/// All is as healthy as before, or during a lasting fault a master accepts writes. The time counts
/// from the last fault or its healing. Fix with a lasting fault, without failover, without
/// replicas: Add a replica and automatic failover. Fix with a lasting fault, without failover, with
/// replicas: Add automatic failover, so that a replica takes over.
#[then(expr = "Redis recovers within {duration}")]
async fn redis_recovers(world: &mut World, limit: words::Duration) -> StepResult {
    let limit = limit.0;
    let run = run_with_updated_records(world).await?;
    if !world.fault_timeline.has_when_or_fault_before(world.step_index) {
        return Err(Failure::broken("no earlier step injected a fault"));
    }

    // If the earlier steps had no effect on Redis, the check goes on, but the scenario cannot pass.
    let recovery_start = start_timing(world).and_then(|fault| fault.recovery_start());
    world.require_premise(Premise::Fault, recovery_start.is_some());
    let began = recovery_start.unwrap_or_else(Instant::now);
    let place = None;
    set_recovery_limit(world, began, limit, "the scenario", place);
    await_delayed_refusal(world, &run).await?;

    let timeout = time_left(recovery_of(&run), began, limit);
    let final_state = await_recovery(&run, timeout).await?;
    let problem = "Redis has not recovered";
    let message = format!("{problem} after {:.1} s", limit.as_secs_f64());
    if let Err(failure) = world.ensure_settled(&run, &message, final_state).await {
        // Wait a little longer, so that the failure can say whether Redis is only late. A scenario
        // that runs with a deliberate mistake in its manifests (a mutant) gets no such overtime.
        let may_be_late = failure.is_violation() && world.stage.case.mutant.is_none();
        if may_be_late && recovers_in_overtime(&run).await {
            return Err(failure.due_to(Some(Circumstance::Late)));
        }
        return Err(failure);
    }

    require_unaided_recovery(world, &run)?;
    require_no_server_left_stopped(world, &run)?;
    let recovery_time = check_recovery_time(recovery_of(&run), began, limit, problem)
        .map_err(|late| unless_stalled(&run, late))?;
    if !run.lasting.any() {
        check_earlier_recoveries(world, Condition::Recovered, limit, problem)
            .map_err(|late| unless_stalled(&run, late))?;
        world.await_service_answer(&run, limit.saturating_sub(began.elapsed())).await?;
    }

    qualify_unless_fault_is_evident(world);
    world.record_redis_recovery();
    record_bounded_time(world, began + limit);
    world.stage.note(format!("recovered after {:.1} s", recovery_time.as_secs_f64()));
    Ok(())
}

/// Returns what polls have seen of the recovery. During a lasting fault, a master that accepts
/// writes is enough.
fn recovery_of(run: &SurvivalRun) -> Recovery {
    let condition = if run.lasting.any() { Condition::Writable } else { Condition::Recovered };
    run.faults.log().recovery(condition)
}

async fn await_recovery(run: &SurvivalRun, limit: Duration) -> StepResult<SettledState> {
    if run.lasting.any() {
        return Ok(run.await_masters(Some(limit)).await?);
    }
    Ok(run.await_goal(WaitGoal::Recovered, Some(limit)).await?)
}

async fn recovers_in_overtime(run: &SurvivalRun) -> bool {
    await_recovery(run, OVERTIME).await.is_ok_and(|final_state| final_state.problems.is_empty())
}

/// The outages that the last fault has caused so far. A time limit on the answer to a later request
/// must count them too.
#[derive(Debug, Default)]
pub(in crate::steps) struct Downtime {
    /// The index of the step that caused the fault or healed it.
    pub(in crate::steps) step: usize,
    /// How long polls saw no master that answers. This is a lower bound of the master's downtime.
    pub(in crate::steps) master_at_least: Duration,
    /// An upper bound of the master's downtime. It includes the gaps between the polls, which can
    /// be seconds on a busy machine.
    master_at_most: Duration,
    /// How long each application had no ready pod.
    pub(in crate::steps) workloads: BTreeMap<ObjectKey, Duration>,
}

impl Downtime {
    /// Returns the outages since the last fault or healing. It leaves out an outage that still
    /// lasts, and an outage of the master that a step has already checked against a limit.
    pub(in crate::steps) fn from_last_fault(world: &World) -> Self {
        let log = &world.fault_timeline;
        let last = log.effects().into_iter().rfind(|(_, effect)| is_fault_or_healing(effect));
        let Some((step, effect)) = last else { return Self::default() };

        let workloads = effect
            .workloads
            .iter()
            .filter(|(key, _)| !world.faults.stopped_applications.contains_key(key))
            .filter_map(|(key, workload)| Some((key.clone(), workload.outage?)))
            .collect();
        let mut downtime = Self { step, workloads, ..Self::default() };
        let Some(run) = &world.engine.run else { return downtime };

        // Redis and its Sentinels are not applications. Their outage counts as that of the master.
        for server in &run.deployment.servers {
            downtime.workloads.remove(&server.role.id.workload);
        }

        let concerns_redis = effect.concerns_redis() || effect.is_healing;
        let is_unchecked = log.last_redis_fault().is_some_and(|fault| !fault.is_timed);
        let is_over = !run.lasting.any();
        if concerns_redis && is_over && is_unchecked {
            let reachable = log.recovery(Condition::Reachable);
            downtime.master_at_least = reachable.failed_at_least;
            downtime.master_at_most = reachable.failed_at_most;
        }
        downtime
    }

    /// Returns the longest time that the master or any application may have been down.
    pub(in crate::steps) fn longest(&self) -> Duration {
        self.workloads.values().copied().fold(self.master_at_most, Duration::max)
    }
}

fn is_fault_or_healing(effect: &StepEffect) -> bool {
    effect.is_healing || effect.began.is_some() || effect.has_hit_anything()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::one_slow_poll(Impact::Disturbed, 0, false)]
    #[case::a_pause(Impact::Disturbed, 2, true)]
    #[case::a_restart_between_two_polls(Impact::Hit, 0, true)]
    fn a_single_missed_poll_shows_no_fault(
        #[case] impact: Impact,
        #[case] missed_for: u64,
        #[case] expected: bool,
    ) {
        let recovery = Recovery {
            last_failing_poll: Some(Instant::now()),
            failed_at_least: Duration::from_secs(missed_for),
            ..Recovery::default()
        };
        assert_eq!(is_fault_evident(impact, recovery), expected);
    }
}
