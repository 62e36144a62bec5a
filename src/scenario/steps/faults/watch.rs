//! Watches each step that may be a fault, and lets its rollout end before the next step looks at
//! the result.

use super::{
    pods::PodWatch,
    record::{self, Impact},
};
use crate::{
    base::wait::{Poll, pause, poll, watched},
    manifest::{ObjectKey, Workload},
    plan::spec::{Property, has_function},
    report::evidence::Evidence,
    scenario::steps::{
        Step, World,
        stage::live::start_time,
        survival::workers,
        words::{Check, Wait},
    },
    survival::{
        fault::grace_period,
        run::{Goal, Run, tracker},
    },
    targets::Target,
};
use cucumber::gherkin::{self, StepType};
use serde_json::json;
use std::{
    convert::Infallible,
    fmt::Display,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

/// The pause between two polls during a step. Most requests are over before the first.
const EVERY: Duration = Duration::from_millis(200);

/// Runs a step by `call`, and records what it does.
pub(in crate::scenario::steps) async fn run_step(
    world: &mut World,
    step: &gherkin::Step,
    call: impl AsyncFnOnce(&mut World) -> Step,
) -> Step {
    let index = world.step;
    let role = world.stage.case.scenario.steps.with_roles().nth(index).map(|(_, role)| role);
    if role == Some(StepType::When)
        && !Property::OnlyWaits.is_of(step)
        && !Property::KeepsAnswer.is_of(step)
    {
        record::current(world).started = Some(Instant::now());
    }

    Box::pin(super::retried::note_running(world)).await;
    let result = watch_step(world, step, call).await;
    if result.is_err() {
        world.fault.records.entry(index).or_default().has_failed = true;
    }
    result
}

async fn watch_step(
    world: &mut World,
    step: &gherkin::Step,
    call: impl AsyncFnOnce(&mut World) -> Step,
) -> Step {
    // The engine itself watches an event of `verify PATH`.
    let is_watched = world.stage.applied().is_ok()
        && world.stage.case.tagged_event().is_none()
        && !world.has_only_files();
    let Some(target) = world.stage.standing().filter(|_| is_watched).map(Arc::clone) else {
        return call(world).await;
    };
    let index = world.step;
    Box::pin(prepare_step(world, step)).await?;

    let mut pods = None;
    if may_end_pods(step) {
        let stopped = world.fault.stopped.keys().cloned().collect();
        pods = Some(PodWatch::start(target.as_ref(), world.stage.set()?.as_ref(), stopped).await?);
    }
    let evidence = world.evidence().clone();
    let result = tokio::select! {
        biased;
        result = call(world) => result,
        never = watched(drop, poll_pods(pods.as_mut(), target.as_ref(), &evidence)) => match never {},
    };

    record::update(world);
    if let Some(run) = &world.engine.run {
        run.tracker.borrow_mut().end_step();
    }
    if step.ty == StepType::Then
        && let Some(record) = world.fault.last_of_redis()
    {
        record.checked_by.get_or_insert(index);
    }
    if let Some(mut pods) = pods {
        log_failed_poll(&evidence, pods.poll(target.as_ref()).await);
        keep_pods(world, index, pods, Property::InjectsFault.is_of(step));
    }
    result
}

async fn prepare_step(world: &mut World, step: &gherkin::Step) -> Step {
    record::update(world);
    if !runs_during_rollout(world, step) {
        let has_waited = await_rollouts(world).await?;
        let has_new_pods = has_waited && world.fault.stuck_rollout.is_none();
        if Property::InjectsFault.is_of(step) && has_new_pods && world.engine.run.is_some() {
            world.run().await?.await_goal(Goal::Recovered, None).await?;
        }
    }

    if Property::AppliesManifests.is_of(step) {
        prepare_operation(world).await?;
    }
    let is_own_action = step.ty == StepType::When && !has_function(step);
    if is_own_action || Property::AppliesManifests.is_of(step) {
        poll_redis(world).await;
        watch_redis(world, &step.value);
    }
    Ok(())
}

fn may_end_pods(step: &gherkin::Step) -> bool {
    use Property::{
        DisturbsCluster, KeepsAnswer, OnlyWaits, RunsRunbook, SendsHttpRequest, SendsRedisCommand,
        SendsRequest,
    };
    // The run sees what a Redis command does. A fault of the cluster may take its API server away.
    if [KeepsAnswer, OnlyWaits, SendsRedisCommand, SendsHttpRequest, DisturbsCluster]
        .iter()
        .any(|property| property.is_of(step))
    {
        return false;
    }
    step.ty == StepType::When || RunsRunbook.is_of(step) || SendsRequest.is_of(step)
}

/// Whether the step may be about a rollout itself: it waits, changes the rollout, or checks
/// something over time.
fn runs_during_rollout(world: &World, step: &gherkin::Step) -> bool {
    use Property::{AppliesManifests, Heals, OnlyWaits, RunsDocString, RunsRunbook, SendsRequest};
    if [OnlyWaits, Heals, AppliesManifests, RunsDocString, RunsRunbook]
        .iter()
        .any(|property| property.is_of(step))
    {
        return true;
    }
    let check = if SendsRequest.is_of(step) {
        world.stage.case.scenario.steps.get(world.step + 1)
    } else {
        Some(step)
    };
    check.and_then(|check| Check::of_step(&check.value)).is_some_and(|check| check.wait != Wait::No)
}

fn keep_pods(world: &mut World, step: usize, pods: PodWatch, is_injected: bool) {
    let redis = world.stage.redis().ok().map(|redis| redis.workload);
    let has_redis_lost_pods = pods.outages().keys().any(|key| Some(key) == redis.as_ref());
    let has_no_run = world.engine.run.is_none();
    let record = world.fault.records.entry(step).or_default();
    let is_unknown_to_run = record.began.is_some() && (is_injected || has_no_run);
    if has_redis_lost_pods && is_unknown_to_run {
        record.on_redis = Impact::Hit;
    }
    // A built-in fault or healing waits for as much as its step says.
    record.is_rolled_out = is_injected || record.is_healing && !record.is_operation;
    record.pods = pods;
}

async fn poll_pods(
    pods: Option<&mut PodWatch>,
    target: &dyn Target,
    evidence: &Evidence,
) -> Infallible {
    let Some(pods) = pods else { return std::future::pending().await };
    loop {
        pause(EVERY).await;
        log_failed_poll(evidence, pods.poll(target).await);
    }
}

/// A step may change the login or restart a node. A poll that fails meanwhile leaves a gap, and the
/// next check polls again.
fn log_failed_poll<T>(evidence: &Evidence, polled: Result<T, impl Display>) {
    if let Err(error) = polled {
        evidence.timeline("poll", json!({ "error": error.to_string() }));
    }
}

/// Does what later checks need before a step that is run for its effect.
pub(in crate::scenario::steps) async fn prepare_operation(world: &mut World) -> Step {
    mark_operation(world);
    if world.engine.run.is_none() {
        return Ok(());
    }

    Box::pin(workers::watch_listeners(world)).await?;
    let run = world.run().await?;
    if world.stage.case.scenario.steps.have(Property::LimitsLoss) {
        world.age_writes(&run).await?;
    }
    Box::pin(world.write_past_the_backup(&run)).await?;
    Ok(run.prepare_fault(None).await?)
}

pub(in crate::scenario::steps) fn mark_operation(world: &mut World) {
    record::current(world).is_operation = true;
}

pub(in crate::scenario::steps) async fn poll_redis(world: &World) {
    if let Some(run) = &world.engine.run {
        log_failed_poll(world.evidence(), run.poll().await);
    }
}

/// The present step acts now. Whatever differs from the last poll is its effect.
pub(in crate::scenario::steps) fn watch_redis(world: &mut World, what: &str) {
    record::update(world);
    record::current(world).acted = Some(Instant::now());
    let Some(run) = world.engine.run.clone() else { return };

    let is_operation = record::current(world).is_operation;
    if is_operation && world.fault.last_of_redis().is_some_and(|record| record.checked_by.is_some())
    {
        run.tracker.borrow_mut().forget_action();
    }
    let is_command = world
        .stage
        .case
        .scenario
        .steps
        .get(world.step)
        .is_some_and(|step| Property::SendsRedisCommand.is_of(step));
    tracker::watch_action(&run, world.step, what, is_operation || !is_command);
}

/// Polls Redis beside other work, which may use the world.
pub(in crate::scenario::steps) struct RedisPoller {
    run: Option<Rc<Run>>,
    evidence: Evidence,
}

impl RedisPoller {
    pub(in crate::scenario::steps) fn of(world: &World) -> Self {
        Self { run: world.engine.run.clone(), evidence: world.evidence().clone() }
    }

    /// One that polls only while the recovery from a fault has not been seen. Its connections would
    /// change what other requests count.
    pub(in crate::scenario::steps) fn until_recovery(world: &World) -> Self {
        let mut poller = Self::of(world);
        let is_operation =
            world.fault.records.get(&world.step).is_some_and(|record| record.is_operation);
        let has_recovered = poller
            .run
            .as_ref()
            .is_some_and(|run| run.tracker.borrow().health.recovered.held_since.is_some());
        if has_recovered && !is_operation {
            poller.run = None;
        }
        poller
    }

    pub(in crate::scenario::steps) async fn during<T>(self, work: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            done = work => done,
            never = watched(drop, self.keep_polling()) => match never {},
        }
    }

    async fn keep_polling(&self) -> Infallible {
        let Some(run) = &self.run else { return std::future::pending().await };
        loop {
            pause(EVERY).await;
            log_failed_poll(&self.evidence, run.poll().await);
        }
    }
}

/// The run, with the records as they are now. A check of survival or recovery starts with this.
pub(in crate::scenario::steps) async fn updated_run(world: &mut World) -> Step<Rc<Run>> {
    let run = world.run().await?;
    Box::pin(tracker::await_effect(&run)).await?;
    world.record_faults(&run);
    Ok(run)
}

/// Waits until the pods have gone that earlier steps replace. Returns whether any were left.
pub(in crate::scenario::steps) async fn await_rollouts(world: &mut World) -> Step<bool> {
    let steps: Vec<usize> = world
        .fault
        .records
        .range(..world.step)
        .filter(|(_, one)| !one.is_rolled_out)
        .map(|(step, _)| *step)
        .collect();
    let mut has_waited = false;
    for step in steps {
        let record = world.fault.records.entry(step).or_default();
        record.is_rolled_out = true;
        if record.pods.is_empty() {
            continue;
        }

        let mut pods = std::mem::take(&mut record.pods);
        let waited = Box::pin(await_rollout(world, &mut pods)).await;
        world.fault.records.entry(step).or_default().pods = pods;
        has_waited |= waited?;
    }
    record::update(world);
    Ok(has_waited)
}

async fn await_rollout(world: &mut World, pods: &mut PodWatch) -> Step<bool> {
    let target = world.stage.target().await?;
    if pods.rollout(target.as_ref()).await?.is_none() {
        return Ok(false);
    }
    if world.engine.run.is_some() {
        // The run takes over the new manifests, which may have another login.
        world.run().await?;
    }

    let mut progress = (0, 0);
    let mut advanced = Instant::now();
    let waiting = poll(EVERY, async || {
        let Some(rollout) = pods.rollout(target.as_ref()).await? else {
            return Step::Ok(Poll::Ready(None));
        };
        if rollout.progress != progress {
            progress = rollout.progress;
            advanced = Instant::now();
        }
        let what = format!("the rollout of {}", rollout.workload);
        let left = time_for_a_pod(world, &rollout.workload)?.saturating_sub(advanced.elapsed());
        Ok(match rollout.obstacle {
            Some(obstacle) => Poll::Ready(Some(format!("{what} does not finish: {obstacle}"))),
            None if left.is_zero() => Poll::Ready(Some(format!(
                "{what} has replaced no pod for {} s",
                advanced.elapsed().as_secs()
            ))),
            None => Poll::Pending(what, left),
        })
    });
    world.fault.stuck_rollout = RedisPoller::of(world).during(waiting).await?;
    Ok(true)
}

/// How long the manifests let a pod of this workload take to stop and to start.
fn time_for_a_pod(world: &World, key: &ObjectKey) -> Step<Duration> {
    let set = world.stage.set()?;
    let Some(workload) = set.get(key).and_then(Workload::of) else {
        return Ok(world.stage.default_timeout());
    };
    let grace =
        workload.object.json.pointer(workload.template).map(grace_period).unwrap_or_default();
    Ok(world.stage.default_timeout() + start_time(&workload) + grace)
}

/// Polls the pods of each operation, and says why old ones still run.
pub(super) async fn unfinished_rollout(world: &mut World) -> Step<Option<String>> {
    let Some(target) = world.stage.standing().map(Arc::clone) else { return Ok(None) };
    for record in world.fault.records.values_mut().filter(|record| record.is_operation) {
        let may_be_left = !record.is_rolled_out || world.fault.stuck_rollout.is_some();
        if let Some(rollout) = record.pods.rollout(target.as_ref()).await?
            && may_be_left
        {
            let under_way = format!("the rollout of {} had not finished", rollout.workload);
            return Ok(Some(world.fault.stuck_rollout.clone().unwrap_or(under_way)));
        }
    }
    Ok(None)
}
