//! Watches each step that may be a fault, and lets its rollout end before the next step checks the
//! result.
//!
//! Any step can end a pod: a runbook, a command, or a variant of the manifests. So the pods are
//! polled while the step runs, and the effect goes into the log of faults, which later checks read.
//!
//! A scenario may have no `SurvivalRun`. An *operation* is a step that is run for its effect, such
//! as a runbook.

use super::{
    pods::{OldPodCounts, PodWatch},
    record,
};
use crate::steps::{
    StepResult, World,
    stage::live::allowed_start_duration,
    survival::workers,
    words::{StepCheck, Wait},
};
use cucumber::gherkin::{self, StepType};
use redis_conformance_base::wait::{Poll, pause, poll, watched};
use redis_conformance_evidence::Evidence;
use redis_conformance_manifest::{ObjectKey, Workload};
use redis_conformance_observation::log::{Condition, Fact, Impact};
use redis_conformance_plan::spec::{Property, has_step_function};
use redis_conformance_survival::{
    fault::grace_period,
    run::{SurvivalRun, WaitGoal, inject, tracker},
};
use redis_conformance_target::Target;
use serde_json::json;
use std::{
    fmt::Display,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

/// The pause between two polls during a step. Most requests are over before the first.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs a step through `call`, and records its effect on the deployment.
pub(in crate::steps) async fn run_step(
    world: &mut World,
    step: &gherkin::Step,
    call: impl AsyncFnOnce(&mut World) -> StepResult,
) -> StepResult {
    let step_index = world.step_index;
    let steps = &world.stage.case.scenario.steps;
    // The role of a step can differ from its keyword: a `When` inside a definition that is used as
    // a `Given` is a precondition.
    let role = steps.with_roles().nth(step_index).map(|(_, role)| role);
    // A passive step only waits, or only saves a part of the last response under a name.
    let is_passive = Property::OnlyWaits.applies_to(step) || Property::KeepsAnswer.applies_to(step);
    if role == Some(StepType::When) && !is_passive {
        world.fault_timeline.add(Fact::StepStarted);
    }

    Box::pin(super::retried::record_crash_counts(world)).await;
    let result = watch_step(world, step, call).await;
    if result.is_err() {
        world.fault_timeline.add_to_step(step_index, Instant::now(), Fact::StepFailed);
    }
    result
}

/// Prepares the step, runs it, and polls the pods meanwhile if the step may end one.
async fn watch_step(
    world: &mut World,
    step: &gherkin::Step,
    call: impl AsyncFnOnce(&mut World) -> StepResult,
) -> StepResult {
    let has_applied_manifests = world.stage.applied().is_ok();
    // A scenario of `verify PATH` has a tag that names its fault. The run itself watches that
    // fault.
    let is_watched = has_applied_manifests
        && world.stage.case.tagged_event().is_none()
        && !world.start_failed_without_redis();
    let target = match world.stage.existing_target() {
        Some(target) if is_watched => Arc::clone(target),
        _ => return call(world).await,
    };

    let step_index = world.step_index;
    Box::pin(prepare_step(world, step)).await?;

    let mut pod_watch = None;
    if may_end_pods(step) {
        let stopped_workloads = world.faults.stopped_applications.keys().cloned().collect();
        let manifests = world.stage.set()?;
        pod_watch = Some(PodWatch::start(target.as_ref(), &manifests, stopped_workloads).await?);
    }

    // `watched(drop, …)` discards the progress reports of the polling, so that only the step's own
    // waits are reported.
    let evidence = world.evidence().clone();
    let result = tokio::select! {
        biased;
        result = call(world) => result,
        never = watched(drop, poll_pods(pod_watch.as_mut(), target.as_ref(), &evidence)) => {
            match never {}
        }
    };

    record::update(world);
    if let Some(run) = &world.engine.run {
        run.faults.end_step();
    }

    if step.ty == StepType::Then {
        world.fault_timeline.add_to_step(step_index, Instant::now(), Fact::Checked);
    }

    if let Some(mut pod_watch) = pod_watch {
        log_failed_poll(&evidence, pod_watch.poll(target.as_ref()).await);
        let injects_fault = Property::InjectsFault.applies_to(step);
        record_pods(world, step_index, pod_watch, injects_fault);
    }
    result
}

/// Waits for the rollouts of earlier steps. If the step applies manifests or has no built-in step
/// function, this also polls Redis, so that the step's effect can be compared with that poll.
async fn prepare_step(world: &mut World, step: &gherkin::Step) -> StepResult {
    record::update(world);
    if !runs_during_rollout(world, step) {
        let had_rollout = await_rollouts(world).await?;
        let has_new_pods = had_rollout && world.faults.stuck_rollout.is_none();

        // If a rollout has just replaced the pods, let Redis recover before the next fault hits it.
        if Property::InjectsFault.applies_to(step) && has_new_pods && world.engine.run.is_some() {
            let default_limit = None;
            world.get_or_start_run().await?.await_goal(WaitGoal::Recovered, default_limit).await?;
        }
    }

    if Property::AppliesManifests.applies_to(step) {
        prepare_operation(world).await?;
    }

    let is_custom_action = step.ty == StepType::When && !has_step_function(step);
    if is_custom_action || Property::AppliesManifests.applies_to(step) {
        poll_redis(world).await;
        begin_watched_action(world, &step.value);
    }
    Ok(())
}

/// Whether the pods must be polled while the step runs, because it may end one of them.
fn may_end_pods(step: &gherkin::Step) -> bool {
    use Property::{
        DisturbsCluster, KeepsAnswer, OnlyWaits, RunsRunbook, SendsHttpRequest, SendsRedisCommand,
        SendsRequest,
    };

    // The run itself sees the effect of a Redis command. A step that disturbs the Kubernetes
    // cluster may take the API server away.
    let unwatched = [KeepsAnswer, OnlyWaits, SendsRedisCommand, SendsHttpRequest, DisturbsCluster];
    if unwatched.iter().any(|property| property.applies_to(step)) {
        return false;
    }
    step.ty == StepType::When || RunsRunbook.applies_to(step) || SendsRequest.applies_to(step)
}

/// Whether the step must start without waiting for the rollouts of earlier steps. That is so if it
/// may be about such a rollout: it waits, changes the rollout, or checks something over time.
fn runs_during_rollout(world: &World, step: &gherkin::Step) -> bool {
    use Property::{AppliesManifests, Heals, OnlyWaits, RunsDocString, RunsRunbook, SendsRequest};

    let rollout_properties = [OnlyWaits, Heals, AppliesManifests, RunsDocString, RunsRunbook];
    if rollout_properties.iter().any(|property| property.applies_to(step)) {
        return true;
    }

    // If this step sends a request, the next step is the one that checks the response.
    let check = if SendsRequest.applies_to(step) {
        world.stage.case.scenario.steps.get(world.step_index + 1)
    } else {
        Some(step)
    };
    // A check that waits ends with "within …" or "for …".
    check
        .and_then(|check| StepCheck::from_step_text(&check.value))
        .is_some_and(|check| check.wait != Wait::No)
}

/// Logs the effect of the step on the watched pods, and keeps them for its rollout.
fn record_pods(world: &mut World, step_index: usize, pods: PodWatch, injects_fault: bool) {
    let log = &world.fault_timeline;
    pods.log_effect(log, step_index);
    let effect = log.effects().remove(&step_index).unwrap_or_default();

    // Some faults of Redis bypass the run: a step may scale Redis to zero by itself, or a procedure
    // may delete its pod in a scenario that has no run. Only the pods then show that Redis was hit.
    let redis = world.stage.redis().ok().and_then(|redis| effect.workloads.get(&redis.workload));
    let is_unknown_to_run = injects_fault || world.engine.run.is_none();
    if let Some(began) = effect.began
        && is_unknown_to_run
        && redis.is_some_and(|redis| redis.outage.is_some())
    {
        log.add_to_step(step_index, began, Fact::Affected(Impact::Hit));
    }

    // A built-in step that injects or heals a fault does all the waiting that its text states, so
    // later steps do not wait for its rollout.
    let has_waited = injects_fault || (effect.is_healing && !log.is_operation(step_index));
    if !has_waited && !pods.is_empty() {
        world.faults.awaited_rollouts.insert(step_index);
    }
    world.faults.pod_watches.insert(step_index, pods);
}

/// Polls the pods until the future is dropped. Without `pods`, it only waits until then.
async fn poll_pods(pods: Option<&mut PodWatch>, target: &dyn Target, evidence: &Evidence) -> ! {
    let Some(pods) = pods else { std::future::pending().await };
    loop {
        pause(POLL_INTERVAL).await;
        log_failed_poll(evidence, pods.poll(target).await);
    }
}

/// Writes the error of a failed poll to the timeline, and does not fail the step.
///
/// A step may change the login or restart a node. A poll that fails meanwhile only leaves a gap,
/// and the next check polls again.
fn log_failed_poll<T>(evidence: &Evidence, poll_result: Result<T, impl Display>) {
    if let Err(error) = poll_result {
        evidence.timeline("poll", json!({ "error": error.to_string() }));
    }
}

/// Marks the current step as an operation, and records what later checks need from before it: the
/// applications that listen to Redis, and the writes.
pub(in crate::steps) async fn prepare_operation(world: &mut World) -> StepResult {
    world.fault_timeline.add(Fact::Operation);
    if world.engine.run.is_none() {
        return Ok(());
    }

    Box::pin(workers::watch_listeners(world)).await?;
    let run = world.get_or_start_run().await?;
    // If a check allows the loss of recent writes, wait until some are older. Otherwise it could
    // not fail.
    if world.stage.case.scenario.steps.any_has(Property::LimitsLoss) {
        world.age_writes(&run).await?;
    }
    Box::pin(world.start_clients_before_restore(&run)).await?;
    // An operation resembles no standard kind of fault.
    let similar_event = None;
    Ok(inject::prepare_fault(&run, similar_event).await?)
}

/// Polls Redis once, if the scenario has a run.
pub(in crate::steps) async fn poll_redis(world: &World) {
    if let Some(run) = &world.engine.run {
        log_failed_poll(world.evidence(), run.poll().await);
    }
}

/// Records that the current step acts now. Any difference from the last poll counts as its effect.
pub(in crate::steps) fn begin_watched_action(world: &mut World, description: &str) {
    record::update(world);
    let log = &world.fault_timeline;
    log.add(Fact::Acted);
    let Some(run) = &world.engine.run else { return };

    // The run stays with an earlier action while its effect is under way. But once that fault has
    // been checked, an operation is a new fault, and must be watched instead.
    let is_operation = log.is_operation(world.step_index);
    if is_operation && log.last_redis_fault().is_some_and(|fault| fault.first_check.is_some()) {
        run.faults.forget_action();
    }

    // `SHUTDOWN` is an operation, and may be meant to restart Redis. A plain command such as `SET`
    // is not.
    let step = world.stage.case.scenario.steps.get(world.step_index);
    let is_command = step.is_some_and(|step| Property::SendsRedisCommand.applies_to(step));
    let may_intend_restart = is_operation || !is_command;
    tracker::watch_action(run, world.step_index, description, may_intend_restart);
}

/// Polls Redis while other work runs. It does not borrow the `World`, so that work may use it.
pub(in crate::steps) struct RedisPoller {
    run: Option<Rc<SurvivalRun>>,
    evidence: Evidence,
}

impl RedisPoller {
    pub(in crate::steps) fn new(world: &World) -> Self {
        Self { run: world.engine.run.clone(), evidence: world.evidence().clone() }
    }

    /// Returns a poller that is idle once Redis has recovered from a fault, unless the current step
    /// is an operation. Needless polls open connections, which would change the numbers that other
    /// requests count.
    pub(in crate::steps) fn until_recovery(world: &World) -> Self {
        let mut poller = Self::new(world);
        let log = &world.fault_timeline;
        let has_recovered = log.recovery(Condition::Recovered).held_since.is_some();
        if has_recovered && !log.is_operation(world.step_index) {
            poller.run = None;
        }
        poller
    }

    /// Runs `work`, and polls until it is done.
    pub(in crate::steps) async fn during<T>(self, work: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            output = work => output,
            never = watched(drop, self.keep_polling()) => match never {},
        }
    }

    async fn keep_polling(&self) -> ! {
        let Some(run) = &self.run else { std::future::pending().await };
        loop {
            pause(POLL_INTERVAL).await;
            log_failed_poll(&self.evidence, run.poll().await);
        }
    }
}

/// Waits for a late effect of the last command or procedure, and returns the run. A check of
/// survival or recovery starts with this.
pub(in crate::steps) async fn run_with_updated_records(
    world: &mut World,
) -> StepResult<Rc<SurvivalRun>> {
    let run = world.get_or_start_run().await?;
    Box::pin(tracker::await_effect(&run)).await?;
    world.record_faults(&run);
    Ok(run)
}

/// Waits until the rollouts that earlier steps have begun are finished or stuck. Returns whether
/// any was under way.
pub(in crate::steps) async fn await_rollouts(world: &mut World) -> StepResult<bool> {
    let mut had_rollout = false;
    while let Some(&step_index) = world.faults.awaited_rollouts.range(..world.step_index).next() {
        world.faults.awaited_rollouts.remove(&step_index);

        // The wait needs the whole `World`, so the pods are taken out of it meanwhile. They are put
        // back even if the wait fails.
        let mut pods = world.faults.pod_watches.remove(&step_index).unwrap_or_default();
        let wait_result = Box::pin(await_rollout(world, &mut pods)).await;
        pods.log_effect(&world.fault_timeline, step_index);
        world.faults.pod_watches.insert(step_index, pods);
        had_rollout |= wait_result?;
    }

    record::update(world);
    Ok(had_rollout)
}

/// Waits until the rollout of these pods finishes or is stuck, and records why it is stuck. Returns
/// whether a rollout was under way.
async fn await_rollout(world: &mut World, pods: &mut PodWatch) -> StepResult<bool> {
    let target = world.stage.target().await?;
    if pods.poll_unfinished_rollout(target.as_ref()).await?.is_none() {
        return Ok(false);
    }
    if world.engine.run.is_some() {
        // Fetching the run switches it to the new manifests, which may have another login.
        world.get_or_start_run().await?;
    }

    let mut last_progress =
        LastRolloutProgress { old_pod_counts: OldPodCounts::default(), seen_at: Instant::now() };
    let waiting = poll(POLL_INTERVAL, async || {
        poll_rollout(world, target.as_ref(), pods, &mut last_progress).await
    });
    let outcome = RedisPoller::new(world).during(waiting).await?;

    world.faults.stuck_rollout = match outcome {
        RolloutOutcome::Finished => None,
        RolloutOutcome::Stuck(reason) => Some(reason),
    };
    Ok(true)
}

/// The last change in the progress of a rollout.
struct LastRolloutProgress {
    old_pod_counts: OldPodCounts,
    seen_at: Instant,
}

enum RolloutOutcome {
    Finished,
    /// The text says why the rollout does not finish.
    Stuck(String),
}

/// Polls the rollout once. It is stuck if a new pod cannot start, or if it has made no progress for
/// as long as the replacement of one pod may take.
async fn poll_rollout(
    world: &World,
    target: &dyn Target,
    pods: &mut PodWatch,
    last_progress: &mut LastRolloutProgress,
) -> StepResult<Poll<RolloutOutcome>> {
    let Some(rollout) = pods.poll_unfinished_rollout(target).await? else {
        return Ok(Poll::Ready(RolloutOutcome::Finished));
    };
    if rollout.old_pod_counts != last_progress.old_pod_counts {
        *last_progress =
            LastRolloutProgress { old_pod_counts: rollout.old_pod_counts, seen_at: Instant::now() };
    }

    let subject = format!("the rollout of {}", rollout.workload);
    let timeout = pod_replacement_timeout(world, &rollout.workload)?;
    let time_left = timeout.saturating_sub(last_progress.seen_at.elapsed());
    if let Some(obstacle) = rollout.obstacle {
        let reason = format!("{subject} does not finish: {obstacle}");
        return Ok(Poll::Ready(RolloutOutcome::Stuck(reason)));
    }
    if time_left.is_zero() {
        let seconds = last_progress.seen_at.elapsed().as_secs();
        let reason = format!("{subject} has replaced no pod for {seconds} s");
        return Ok(Poll::Ready(RolloutOutcome::Stuck(reason)));
    }
    Ok(Poll::Pending(subject, time_left))
}

/// How long the manifests let a pod of this workload take to stop and to start.
fn pod_replacement_timeout(world: &World, key: &ObjectKey) -> StepResult<Duration> {
    let manifests = world.stage.set()?;
    let Some(workload) = manifests.get(key).and_then(Workload::of) else {
        return Ok(world.stage.default_timeout());
    };
    let grace = workload.object.json.pointer(workload.template).map_or_default(grace_period);
    Ok(world.stage.default_timeout() + allowed_start_duration(&workload) + grace)
}

/// Polls the pods of each operation, and returns why old pods still run. Returns `None` if every
/// rollout has finished.
pub(super) async fn poll_for_unfinished_rollout(world: &mut World) -> StepResult<Option<String>> {
    let Some(target) = world.stage.existing_target().map(Arc::clone) else { return Ok(None) };
    let log = &world.fault_timeline;
    let watches = world.faults.pod_watches.iter_mut();
    for (step, pods) in watches.filter(|(step, _)| log.is_operation(**step)) {
        let rollout = pods.poll_unfinished_rollout(target.as_ref()).await?;
        pods.log_effect(log, *step);

        // A rollout that a step has already waited for is over, unless that wait found it stuck.
        let may_be_unfinished =
            world.faults.awaited_rollouts.contains(step) || world.faults.stuck_rollout.is_some();
        if let Some(rollout) = rollout
            && may_be_unfinished
        {
            let under_way = format!("the rollout of {} had not finished", rollout.workload);
            return Ok(Some(world.faults.stuck_rollout.clone().unwrap_or(under_way)));
        }
    }
    Ok(None)
}
