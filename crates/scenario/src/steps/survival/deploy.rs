//! Applies the objects that a Redis needs, and hands the deployment to the survival engine, which
//! writes data, injects faults and finds lost writes.
//!
//! Each event has its own scenario, which gets a new deployment of the same manifests. The first
//! event of a Redis has a head start, so that the others need not wait for a start that must fail.
//!
//! The *peers* of a Redis are the Redis and Sentinels that may belong to it.

use crate::{
    case::{Case, FailedFirstStart, FirstStart},
    steps::{
        Failure, StepResult, World,
        stage::{
            ScenarioStage, assumed,
            invented::{invented_configs, is_same_container},
            live::pods_of,
            obstacles::no_redis_message,
            workload::RedisUnderTest,
        },
    },
};
use futures::FutureExt as _;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind},
    wait,
    wait::Poll,
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey, Roles, Workload, applications::ApplicationAnalysis,
    json::holds, roles::Server,
};
use redis_conformance_observation::events::{Event, EventNeeds};
use redis_conformance_survival::run::{SurvivalPlan, SurvivalRun, peers, why_event_cannot_happen};
use redis_conformance_target::{Skip, Target, TargetError};
use redis_conformance_verdicts::survival::Survival;
use std::{future::pending, ops::ControlFlow, pin::pin, sync::Arc, time::Duration};
use tokio::sync::{Mutex, OwnedMutexGuard};

/// The most replicas that a workload may have. Each event deploys the pods again, so a larger
/// workload would fill the machine.
const MAX_PODS: u64 = 30;
/// How long the first event deploys alone, even if its pods are ready sooner. A refused login shows
/// within this time.
const HEAD_START: Duration = Duration::from_secs(10);
/// After this time the other events deploy beside the first, so that a slow start is not awaited
/// twice. They end as soon as the first one fails.
const MAX_HEAD_START: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// An event's turn to deploy. It says how the first event's deployment of the same Redis went, and
/// whether this event is itself the first.
struct DeploymentTurn {
    first_start: FirstStart,
    /// `Some` if this event is the first. The other events learn the result when it is dropped.
    lock: Option<OwnedMutexGuard<FirstStart>>,
}

/// Deploys the objects that the scenario's Redis needs. Fails early if the same manifests did not
/// start for the first event.
pub(super) async fn deploy_needed(world: &mut World) -> StepResult {
    let DeploymentTurn { first_start, mut lock } = await_turn(world).await;
    world.stage.load_needed_objects().await?;
    // If the event cannot happen to these manifests, there is nothing to deploy.
    let Some(objects) = prepare_objects_to_apply(world).await? else { return Ok(()) };
    // An upgrade starts from the old manifests.
    if world.stage.case.injected_events().any(Event::changes_manifests) {
        return world.deploy_old().await;
    }

    if let FirstStart::Failed(failed) = first_start {
        return Err(adopt_failed_start(world, *failed));
    }

    let target = world.stage.target().await?;
    let redis = world.stage.redis()?;
    let shared_first_start = shared_first_start(&world.stage.case);
    let is_beside_first = lock.is_none() && matches!(first_start, FirstStart::Pending);
    let deploy_result = {
        let mut deployment = pin!(deploy(world, objects));
        let replicas = redis.role.server.replicas.unwrap_or(1);
        let pods_ready =
            await_head_start_and_ready_pods(target.as_ref(), &redis.workload, replicas);
        tokio::select! {
            deploy_result = &mut deployment => ControlFlow::Continue(deploy_result),
            failed = await_failure(&shared_first_start), if is_beside_first => {
                ControlFlow::Break(failed)
            }
            // Once the pods are ready, the other events no longer depend on this one.
            Ok(()) = pods_ready, if lock.is_some() => {
                if let Some(mut shared_first_start) = lock.take() {
                    *shared_first_start = FirstStart::Done;
                }
                ControlFlow::Continue(deployment.await)
            }
        }
    };
    let deploy_result = match deploy_result {
        ControlFlow::Continue(deploy_result) => deploy_result,
        ControlFlow::Break(failed) => return Err(adopt_failed_start(world, failed)),
    };

    // If this first event still holds the lock, it tells the other events how the start went.
    if let Some(mut shared_first_start) = lock {
        *shared_first_start = first_start_outcome(world, &deploy_result).await;
    }
    deploy_result
}

/// Waits until the first event of this Redis has deployed or has had [`MAX_HEAD_START`], unless
/// this event is the first.
async fn await_turn(world: &World) -> DeploymentTurn {
    let case = &world.stage.case;
    if !shares_first_start(case) {
        return DeploymentTurn { first_start: FirstStart::Done, lock: None };
    }

    let locking = shared_first_start(case).lock_owned();
    let state = wait::at_most(MAX_HEAD_START, "the deployment of the first event", locking).await;
    let Some(state) = state else {
        return DeploymentTurn { first_start: FirstStart::Pending, lock: None };
    };

    let first_start = state.clone();
    let is_first = matches!(first_start, FirstStart::Pending);
    DeploymentTurn { first_start, lock: is_first.then_some(state) }
}

fn shared_first_start(case: &Case) -> Arc<Mutex<FirstStart>> {
    case.subject.first_start(case.redis, case.repetition)
}

/// Returns once the first event has failed to start Redis, which may be never.
async fn await_failure(first_start: &Mutex<FirstStart>) -> FailedFirstStart {
    let outcome = first_start.lock().await.clone();
    match outcome {
        FirstStart::Failed(failed) => *failed,
        FirstStart::Pending | FirstStart::Done => pending().await,
    }
}

/// Fails in the same way as the first event. Its row in the report's table of events is reused,
/// with the names of this event.
fn adopt_failed_start(world: &mut World, failed: FailedFirstStart) -> Failure {
    let FailedFirstStart { row, message, places } = failed;
    world.stage.note(format!(
        "it did not start for the event {}, whose folder has the evidence",
        row.event
    ));

    let event = world.stage.case.tagged_event().unwrap_or(row.event);
    let name_in_compose = world.empty_event_row(event, row.fate).compose;
    world.engine.event_row = Some(Survival { event, compose: name_in_compose, ..row });
    Failure::violated(message).standing_at(places)
}

/// Whether the case deploys the same objects as the other events of its Redis. Some cases deploy
/// other manifests, or use other volumes.
fn shares_first_start(case: &Case) -> bool {
    if case.mutant.is_some() || case.runs_applications() {
        return false;
    }
    case.tagged_event().is_some_and(|event| !event.changes_manifests() && !event.is_opt_in())
}

/// Returns the result of the first event's deployment, for the other events to adopt.
async fn first_start_outcome(world: &World, deploy_result: &StepResult) -> FirstStart {
    // The result may still change after this step if a difference from production can explain the
    // failure, if the API server refused an object, if a limit of this machine was hit, or if the
    // run has blocked a connection.
    let is_final = deploy_result.is_err()
        && !assumed::can_explain_failed_start(&world.stage)
        && world.stage.refused_objects.is_empty()
        && world.stage.limit_hit().await.is_none()
        && matches!(assumed::is_start_blocked(&world.stage).await, Ok(false));
    match (deploy_result, &world.engine.event_row) {
        (Err(failure), Some(row)) if failure.is_violation() && is_final => {
            FirstStart::Failed(Box::new(FailedFirstStart {
                row: row.clone(),
                message: failure.to_string(),
                places: failure.places().to_vec(),
            }))
        }
        _ => FirstStart::Done,
    }
}

/// Returns a failure if the API server would refuse the workload, whatever its missing files hold.
fn certain_refusal(workload: &Object) -> Option<Failure> {
    let refusal = workload.refusals().into_iter().next()?;
    // A workload with an unfilled placeholder, for example, is refused only in its present form.
    let is_untestable = workload.obstacle().is_some();
    if is_untestable {
        return None;
    }

    let refused = TargetError::Refused {
        key: workload.key(),
        place: refusal.place.clone(),
        reason: refusal.reason,
    };
    Some(Failure::from(refused).standing_at([refusal.place]))
}

/// Returns the objects of the stage's set that are to be applied. Fails if their Redis cannot be
/// tested.
///
/// If the scenario's event cannot happen, such as a failover without replicas, records the reason
/// in `world.engine` and returns `None`.
pub(super) async fn prepare_objects_to_apply(world: &mut World) -> StepResult<Option<Vec<Object>>> {
    let set = world.stage.set()?;
    let (needed_as_written, _remark_on_unrelated) =
        world.stage.case.subject.needed().await.map_err(|error| Failure::from(error.as_ref()))?;
    let roles = world.stage.roles()?;
    let written_roles = Roles::of(&needed_as_written);
    if roles.redis.is_empty() {
        return Err(no_redis_failure(&set, &needed_as_written, &written_roles));
    }

    let redis = world.stage.redis()?;
    check_servers(&set, &roles, &invented_configs(&needed_as_written, &written_roles), &redis)?;
    if redis.role.server.replicas == Some(0) {
        let place = world.stage.redis_object()?.place_of("/spec/replicas");
        let pod = set.words().pod;
        return Err(Failure::skipped(format!("{} asks for no {pod} ({place})", redis.workload)));
    }

    let event = world.stage.case.tagged_event();
    world.engine.impossible_event_reason =
        event.and_then(|event| why_event_cannot_happen(&roles, &redis.role, event));
    let applications = world.stage.applications()?;
    let needs_restore = event.is_some_and(|event| event.spec().needs == EventNeeds::Restore);
    if needs_restore && !applications.restores(&redis.role) {
        world.engine.impossible_event_reason =
            Some("no init container or Job restores a backup".into());
    }
    if world.engine.impossible_event_reason.is_some() {
        return Ok(None);
    }

    let mut objects = relevant_objects(&set, &roles, &redis);
    remove_applications(&mut objects, &world.stage.case, &applications, &needed_as_written);
    // Add the namespaces, Services and policies that the applications' connections depend on.
    applications.add_surroundings(&redis.role, &mut objects);
    limit_replicas(&mut objects, &mut world.stage, &roles, &redis)?;
    Ok(Some(objects))
}

/// Returns the failure for a set in which no container runs Redis once it has its stand-ins.
///
/// The written manifests may still have a Redis, whose config file is missing. If the API server
/// would refuse that workload anyway, this is the failure. Otherwise the scenario is skipped.
fn no_redis_failure(set: &ManifestSet, written: &ManifestSet, written_roles: &Roles) -> Failure {
    if let [only] = written_roles.redis.as_slice()
        && let Some(workload) = set.get(&only.server.id.workload)
        && let Some(refusal) = certain_refusal(workload)
    {
        return refusal;
    }
    Failure::skipped(no_redis_message(written))
}

/// Fails if Redis or one of its peers cannot be tested as the manifests define it.
fn check_servers(
    set: &ManifestSet,
    roles: &Roles,
    without_config: &[(&Server, String)],
    redis: &RedisUnderTest,
) -> StepResult {
    let servers = peers(roles, &redis.role);

    // If a `redis.conf` is in no manifest, it gets an empty stand-in. The test would then judge the
    // defaults of Redis, and not the user's settings.
    for &(server, is_sentinel) in &servers {
        let needs_real_config = is_sentinel || server.id == redis.role.server.id;
        let invented = without_config.iter().find(|(other, _)| is_same_container(other, server));
        if needs_real_config && let Some((_, reason)) = invented {
            let refusal = set.get(&redis.workload).and_then(certain_refusal);
            return Err(refusal.unwrap_or_else(|| Failure::skipped(reason.clone())));
        }
    }

    // A workload has an obstacle if no run would show how it behaves when it is deployed.
    for (server, _) in &servers {
        if let Some((place, reason)) = set.get(&server.id.workload).and_then(Object::obstacle) {
            return Err(Failure::skipped(reason).standing_at([place]));
        }
    }
    Ok(())
}

/// Returns the objects of the set. If its servers are in several namespaces, returns only those
/// that are relevant to the namespace of this Redis.
fn relevant_objects(set: &ManifestSet, roles: &Roles, redis: &RedisUnderTest) -> Vec<Object> {
    let is_spread =
        roles.servers().any(|server| server.id.workload.namespace != redis.workload.namespace);
    if is_spread { set.relevant_to(&redis.workload.namespace).objects } else { set.objects.clone() }
}

/// Removes the applications from the objects, if the scenario only tries their connections, tests
/// an event or starts them itself later. `redis_needs` holds the objects that Redis needs.
fn remove_applications(
    objects: &mut Vec<Object>,
    case: &Case,
    applications: &ApplicationAnalysis,
    redis_needs: &ManifestSet,
) {
    if case.tagged_event().is_some() || case.only_tries_connections() || case.runs_applications() {
        applications.remove_pure_clients(objects);
    }
    if case.runs_applications() {
        // A workload that only the applications need starts with them.
        objects.retain(|object| {
            Workload::of(object).is_none() || redis_needs.get(&object.key()).is_some()
        });
    }
}

/// Scales each workload with more than [`MAX_PODS`] replicas down to one. Skips the scenario if
/// such a workload runs Redis or one of its peers.
fn limit_replicas(
    objects: &mut [Object],
    stage: &mut ScenarioStage,
    roles: &Roles,
    redis: &RedisUnderTest,
) -> StepResult {
    for object in objects {
        let Some(pods) = object.json["spec"]["replicas"].as_u64() else { continue };
        if pods <= MAX_PODS {
            continue;
        }

        let key = object.key();
        let place = object.place_of("/spec/replicas");
        let pod = object.platform().words.pod;
        if peers(roles, &redis.role).iter().any(|(peer, _)| peer.id.workload == key) {
            let reason = format!(
                "{key} asks for {pods} {pod}s ({place}) and the limit is {MAX_PODS}: supply a \
                 smaller copy by --with FILE"
            );
            return Err(Failure::skipped(reason).standing_at([place]));
        }

        let text = format!("{key} ran with 1 of its {pods} {pod}s ({place})");
        assumed::announce(
            stage,
            Assumption::harmless(AssumptionKind::Removed, key.to_string(), text),
        );
        object.json["spec"]["replicas"] = 1.into();
    }
    Ok(())
}

/// Applies the objects and starts the engine, which waits for Redis.
pub(super) async fn deploy(world: &mut World, objects: Vec<Object>) -> StepResult {
    let redis = world.stage.redis()?;
    let target = world.stage.target().await?;
    // Shorten the delays of probes and restarts, if the target can.
    if world.may_skip_start_waits() {
        target.skip_waits(Skip::ALL);
    }

    world.stage.apply_what_is_accepted(&objects, &redis.workload).await?;
    world.engine.applied_objects = objects;
    // The first call of `run` starts the engine. Its result is returned only after the reset below.
    let start_result = world.get_or_start_run().await.map(drop);

    // Outside of an event's scenario, any later step may measure time. So the waits must have their
    // real length again.
    if world.stage.case.tagged_event().is_none() {
        target.skip_waits(Skip::default());
    }
    start_result
}

/// Collects the engine's input from the stage.
pub(in crate::steps) fn plan(world: &World) -> StepResult<SurvivalPlan> {
    let redis = world.stage.redis()?.role;
    let applications = world.stage.applications()?;
    let usage = if world.stage.case.tagged_event().is_some() {
        world.stage.usage(&applications, &redis)
    } else {
        // This plan explains a violated step, whose cause is the same under any use.
        let hides_findings = false;
        applications.usage(&redis, world.stage.stated_use, hides_findings)
    };

    Ok(SurvivalPlan {
        usage: Arc::new(usage),
        set: world.stage.set()?,
        objects: world.engine.applied_objects.clone(),
        roles: world.stage.roles()?,
        redis,
        // The stage has applied nothing if the commands of a runbook applied the objects.
        applied: world.stage.applied().cloned().unwrap_or_default(),
        config: world.stage.case.subject.config.clone(),
        redactor: world.stage.evidence().redactor().clone(),
        path: world.stage.case.subject.system.manifests.clone(),
        start_timeout: world.stage.default_timeout(),
        is_applied_at_once: world.stage.case.subject.is_applied_at_once(),
        sharing_result: world.stage.case.represented_redis(),
        interventions: world.stage.environments.interventions(&world.stage.case),
    })
}

/// Returns the run's plan with the use of its Redis, such as cache or queue. As in `verify PATH`, a
/// finding that does not matter for that use is then only a hint.
pub(super) fn plan_with_usage(world: &World, run: &SurvivalRun) -> StepResult<SurvivalPlan> {
    let applications = world.stage.applications()?;
    let config = &run.plan.config;
    let redis = &run.plan.redis;

    let stated_use =
        world.stage.stated_use.or_else(|| config.stated_use(&redis.server.id.workload));
    let hides_findings = !config.all_findings;
    let usage = applications.usage(redis, stated_use, hides_findings);
    Ok(SurvivalPlan { usage: Arc::new(usage), ..run.plan.clone() })
}

/// Returns once [`HEAD_START`] is over and the workload has `replicas` ready pods, which may be
/// never.
async fn await_head_start_and_ready_pods(
    target: &dyn Target,
    workload: &ObjectKey,
    replicas: u64,
) -> StepResult {
    let poll = wait::poll(POLL_INTERVAL, async || {
        let pods = pods_of(target, workload).await?;
        let ready = pods.iter().filter(|pod| holds(pod, "Ready")).count();
        Ok(if ready as u64 >= replicas {
            Poll::Ready(())
        } else {
            // The description and the time left are only for the progress display.
            Poll::Pending(String::new(), Duration::ZERO)
        })
    });
    // `watched` passes the progress of this wait to its first argument, which discards it. So the
    // progress display keeps showing what the start itself waits for.
    wait::watched(drop, wait::pause(HEAD_START).then(|()| poll)).await
}
