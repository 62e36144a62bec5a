//! Steps that start, restart or kill any workload, and prove that its processes are new afterwards.

use super::temporary_files;
use crate::steps::{
    StepResult, World, earlier_logs, faults,
    stage::{
        ScenarioStage,
        live::{container_in, is_terminating, pods_of, restarts},
        names,
    },
};
use cucumber::{given, then, when};
use futures::future::try_join_all;
use redis_conformance_manifest::{ObjectKey, Workload};
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::{
    fault::{Deletion, delete_pod, kill_container},
    run::{RedisFaultKind, inject},
};
use redis_conformance_target::{ContainerRef, Kill, status::ContainerStatus};
use serde_json::{Value, json};

declare!(the_workload_is_ready: NeedsApplications, Names(1, "workload"));
/// Waits until all pods of this Deployment, StatefulSet, DaemonSet or Pod are ready.
#[given(expr = "the workload {string} is ready")]
#[then(expr = "the workload {string} is ready")]
async fn the_workload_is_ready(world: &mut World, name: String) -> StepResult {
    let set = world.stage.set()?;
    let (workload, _container) = names::workload(&set, &name)?;
    ensure_started(world, &workload).await?;
    await_ready_pods(&mut world.stage, &workload.object.key()).await.map(drop)
}

declare!(the_workload_is_restarted: InjectsFault, NeedsApplications, Names(1, "workload"));
/// Deletes all pods of the workload at once, waits until they are gone, and waits until new ones
/// are ready.
#[when(expr = "the workload {string} is restarted")]
async fn the_workload_is_restarted(world: &mut World, name: String) -> StepResult {
    let set = world.stage.set()?;
    let (workload, _container) = names::workload(&set, &name)?;
    let old_pods = running_pods(world, &workload).await?;
    let target = world.stage.target().await?;

    let only_container = None;
    let was_injected =
        inject_if_redis(world, &workload, only_container, RedisFaultKind::Delete).await?;
    if !was_injected {
        faults::record_fault_start(world, &format!("{name} is restarted"));
        // `InOrder` is a graceful deletion: SIGTERM, then SIGKILL after the grace period.
        let deletions =
            old_pods.iter().map(|pod| delete_pod(target.as_ref(), pod, Deletion::InOrder));
        try_join_all(deletions).await?;
    }
    // No controller replaces a bare Pod, so it is created again here.
    if workload.object.kind() == "Pod" {
        target.apply(std::slice::from_ref(workload.object)).await?;
    }

    let killed_container = None;
    await_new_processes(world, &workload, &old_pods, killed_container).await
}

declare!(the_workload_is_killed: InjectsFault, KillsApplication, NeedsApplications, Names(1, "workload"));
/// Sends SIGKILL to the container in each pod of the workload, and waits until it has restarted and
/// is ready.
#[when(expr = "the workload {string} is killed")]
async fn the_workload_is_killed(world: &mut World, name: String) -> StepResult {
    let set = world.stage.set()?;
    let (workload, container) = names::workload(&set, &name)?;
    let old_pods = running_pods(world, &workload).await?;
    let target = world.stage.target().await?;
    let victims: Vec<ContainerRef> =
        old_pods.iter().map(|pod| container_in(pod, container)).collect();

    let was_injected =
        inject_if_redis(world, &workload, Some(container), RedisFaultKind::Kill).await?;
    if !was_injected {
        // Files in an `emptyDir` survive the kill, so the application may later answer from them
        // and not from Redis. The report says so if the first pod has such files.
        if let Some(first) = victims.first() {
            temporary_files::add_caveat_for_kept_files(world, &workload, first).await?;
        }
        faults::record_fault_start(world, &format!("{name} is killed"));
        let kills =
            victims.iter().map(|victim| kill_container(target.as_ref(), victim, Kill::Kill));
        try_join_all(kills).await?;
    }

    await_new_processes(world, &workload, &old_pods, Some(container)).await
}

/// Injects the fault through the survival run if the workload holds the scenario's Redis or
/// Sentinels, and returns `true`. With `only_container`, no other container is hit.
///
/// For any other workload it returns `false`, and the caller must inject the fault. If the scenario
/// allows a span of writes to be lost, it first waits until the writes are older than that.
///
/// The survival run is the engine that writes data, injects faults and finds lost writes. It must
/// inject a fault of Redis itself, so that the rules that explain a failure know why the servers
/// restart.
async fn inject_if_redis(
    world: &mut World,
    workload: &Workload<'_>,
    only_container: Option<&str>,
    kind: RedisFaultKind,
) -> StepResult<bool> {
    let Some(run) = world.engine.run.clone() else { return Ok(false) };
    // The members are the Redis and Sentinel containers that the run knows.
    let mut victims = run.poll().await?.members;
    let key = workload.object.key().to_string();
    victims.retain(|member| member.workload == key && !member.terminating);
    if let Some(name) = only_container {
        victims.retain(|member| member.container == name);
    }
    if victims.is_empty() {
        world.age_writes(&run).await?;
        return Ok(false);
    }

    // `inject_with` reloads the run if an earlier step has changed the manifests. That needs the
    // only `Rc` of the run, so ours must go first.
    drop(run);
    world
        .inject_with(Some(kind.event()), async |run| {
            Ok(Box::pin(inject::fault(run, kind, &victims)).await?)
        })
        .await?;
    Ok(true)
}

/// Starts a workload the first time that a step names it: scales it up if it has no replicas, and
/// waits until it is ready. Does nothing while a fault keeps the workload stopped.
pub(in crate::steps) async fn ensure_started(
    world: &mut World,
    workload: &Workload<'_>,
) -> StepResult {
    let key = workload.object.key();
    if world.faults.stopped_applications.contains_key(&key) {
        return Ok(());
    }
    let is_first_use = world.applications.started.insert(key.clone());
    if !is_first_use {
        return Ok(());
    }

    // Fail early if one of the workload's images is not available, and nothing stands in for it.
    world.stage.require_program(&key, &key.name)?;
    let target = world.stage.target().await?;
    if target.get(&key).await?.is_some_and(|live| live["spec"]["replicas"] == 0) {
        let replicas = workload.replicas().unwrap_or(1).max(1);
        let mut scaled = workload.object.clone();
        scaled.json["spec"]["replicas"] = json!(replicas);
        target.apply(&[scaled]).await?;
        world.stage.note(format!("{key} was scaled from 0 to {replicas}"));
    }

    await_ready_pods(&mut world.stage, &key).await?;
    // Start to copy the logs, because a later step may need that of a pod that is gone by then.
    Box::pin(earlier_logs::follow(world)).await
}

/// Waits until all pods of the workload are ready, with no further condition, and returns them.
async fn await_ready_pods(
    stage: &mut ScenarioStage,
    workload: &ObjectKey,
) -> StepResult<Vec<Value>> {
    stage.await_ready_pods(workload, |_| Ok(true)).await
}

/// Starts the workload if needed, and returns its running pods, at least one. They need not be
/// ready any more, because Redis may be down on purpose.
pub(in crate::steps) async fn running_pods(
    world: &mut World,
    workload: &Workload<'_>,
) -> StepResult<Vec<Value>> {
    ensure_started(world, workload).await?;
    let key = workload.object.key();
    let mut pods = pods_of(world.stage.target().await?.as_ref(), &key).await?;
    pods.retain(|pod| !is_terminating(pod) && pod["status"]["phase"] == "Running");
    if pods.is_empty() { await_ready_pods(&mut world.stage, &key).await } else { Ok(pods) }
}

/// Like [`running_pods`], but also accepts the pods of a one-shot Compose service that has
/// completed. Such a service is never ready, but it has a log.
pub(in crate::steps) async fn running_or_completed_pods(
    world: &mut World,
    workload: &Workload<'_>,
) -> StepResult<Vec<Value>> {
    let failure = match running_pods(world, workload).await {
        Ok(pods) => return Ok(pods),
        Err(failure) => failure,
    };

    let pods = pods_of(world.stage.target().await?.as_ref(), &workload.object.key()).await?;
    let has_completed = !pods.is_empty()
        && pods.iter().all(|pod| ContainerStatus::first_main(pod).is_left_stopped());
    if !has_completed {
        return Err(failure);
    }
    Box::pin(earlier_logs::follow(world)).await?;
    Ok(pods)
}

/// Waits until each pod is ready, and either is new or has restarted the killed container. Records
/// the pods before and after as evidence.
async fn await_new_processes(
    world: &mut World,
    workload: &Workload<'_>,
    old_pods: &[Value],
    killed_container: Option<&str>,
) -> StepResult {
    let key = workload.object.key();
    // Keep polling Redis during the wait, so that the run sees what the restart does to it.
    let redis_poller = faults::watch::RedisPoller::until_recovery(world);
    let wait = world
        .stage
        .await_ready_pods(&key, |pod| Ok(has_new_process(pod, old_pods, killed_container)));
    let new_pods = redis_poller.during(wait).await?;

    let before = process_summary(old_pods);
    let after = process_summary(&new_pods);
    let evidence = json!({"workload": key.to_string(), "before": before, "after": after});
    world.evidence().timeline("restart", evidence);

    // Without a readiness probe, a Redis pod counts as ready while it still loads its data. So also
    // wait until Redis answers.
    if world.stage.redis().is_ok_and(|redis| redis.workload == key) {
        world.await_redis_ready(None).await?;
    }
    Ok(())
}

/// Whether the pod is none of the old ones, or has restarted the killed container since then.
fn has_new_process(pod: &Value, old_pods: &[Value], killed_container: Option<&str>) -> bool {
    let uid = &pod["metadata"]["uid"];
    let Some(old_pod) = old_pods.iter().find(|old_pod| old_pod["metadata"]["uid"] == *uid) else {
        return true;
    };
    killed_container.is_some_and(|name| restarts(pod, name) > restarts(old_pod, name))
}

/// Returns the uid and the container statuses of each pod, as a JSON array.
fn process_summary(pods: &[Value]) -> Value {
    let mut summary = Vec::new();
    for pod in pods {
        let containers: Vec<_> = ContainerStatus::long_running(pod).collect();
        summary.push(json!({"uid": pod["metadata"]["uid"], "containers": containers}));
    }
    Value::Array(summary)
}
