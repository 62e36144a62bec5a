//! Starts and restarts any workload, with proof that its processes are new.

use super::temporary_files;
use crate::{
    manifest::Workload,
    plan::spec::declare,
    scenario::steps::{
        Step, World, earlier_logs, faults,
        stage::{
            live::{container_in, is_terminating, pods_of, restarts},
            names,
        },
    },
    survival::{
        fault::{Deletion, delete_pod, kill_container},
        run::FaultKind,
    },
    targets::{ContainerRef, Kill, status::ContainerStatus},
};
use cucumber::{given, then, when};
use futures::future::try_join_all;
use serde_json::{Value, json};

declare!(the_workload_is_ready: NeedsApplications, Names(1, "workload"));
/// Waits until all pods of this Deployment, StatefulSet, DaemonSet or Pod are ready.
#[given(expr = "the workload {string} is ready")]
#[then(expr = "the workload {string} is ready")]
async fn the_workload_is_ready(world: &mut World, name: String) -> Step {
    let set = world.stage.set()?;
    let (workload, _) = names::workload(&set, &name)?;
    start(world, &workload).await?;
    world.stage.ready_pods(&workload.object.key(), |_| Ok(true)).await.map(drop)
}

declare!(the_workload_is_restarted: InjectsFault, NeedsApplications, Names(1, "workload"));
/// Deletes all pods of the workload at once, waits until they are gone, and waits until new ones
/// are ready.
#[when(expr = "the workload {string} is restarted")]
async fn the_workload_is_restarted(world: &mut World, name: String) -> Step {
    let set = world.stage.set()?;
    let (workload, _) = names::workload(&set, &name)?;
    let (old, target) = (running(world, &workload).await?, world.stage.target().await?);
    if !hits_redis(world, &workload, None, FaultKind::Delete).await? {
        faults::a_fault_begins(world, &format!("{name} is restarted"));
        try_join_all(old.iter().map(|pod| delete_pod(target.as_ref(), pod, Deletion::InOrder)))
            .await?;
    }
    if workload.object.kind() == "Pod" {
        target.apply(std::slice::from_ref(workload.object)).await?;
    }
    replaced(world, &workload, &old, |_, _| false).await
}

declare!(the_workload_is_killed: InjectsFault, NeedsApplications, Names(1, "workload"));
/// Sends SIGKILL to the container in each pod of the workload, and waits until it has restarted and
/// is ready.
#[when(expr = "the workload {string} is killed")]
async fn the_workload_is_killed(world: &mut World, name: String) -> Step {
    let set = world.stage.set()?;
    let (workload, container) = names::workload(&set, &name)?;
    let (old, target) = (running(world, &workload).await?, world.stage.target().await?);
    let containers: Vec<ContainerRef> =
        old.iter().map(|pod| container_in(pod, container)).collect();
    if !hits_redis(world, &workload, Some(container), FaultKind::Kill).await? {
        if let Some(first) = containers.first() {
            temporary_files::qualify_kill(world, &workload, first).await?;
        }
        faults::a_fault_begins(world, &format!("{name} is killed"));
        try_join_all(
            containers
                .iter()
                .map(|container| kill_container(target.as_ref(), container, Kill::Kill)),
        )
        .await?;
    }
    replaced(world, &workload, &old, |before, now| {
        restarts(now, container) > restarts(before, container)
    })
    .await
}

/// Lets the run inject the fault if it hits its Redis or Sentinels, so that the rules know why they
/// restart.
async fn hits_redis(
    world: &mut World,
    workload: &Workload<'_>,
    container: Option<&str>,
    kind: FaultKind,
) -> Step<bool> {
    let Some(run) = world.engine.run.clone() else { return Ok(false) };
    let (mut victims, key) = (run.poll().await?.members, workload.object.key().to_string());
    victims.retain(|member| {
        member.workload == key
            && !member.terminating
            && container.is_none_or(|name| name == member.container)
    });
    if victims.is_empty() {
        return world.age_writes(&run).await.map(|()| false);
    }
    drop(run);
    world
        .inject_with(Some(kind.event()), async |run| {
            Ok(Box::pin(run.inject_fault(kind, &victims)).await?)
        })
        .await
        .map(|()| true)
}

/// The first time that a step names a workload: scales it up if it has no replicas, and waits until
/// it is ready.
pub(in crate::scenario::steps) async fn start(world: &mut World, workload: &Workload<'_>) -> Step {
    let key = workload.object.key();
    if world.fault.stopped.contains_key(&key) || !world.applications.started.insert(key.clone()) {
        return Ok(());
    }
    world.stage.has_a_program(&key, &key.name)?;
    let target = world.stage.target().await?;
    if target.get(&key).await?.is_some_and(|live| live["spec"]["replicas"] == 0) {
        let (mut scaled, replicas) =
            (workload.object.clone(), workload.replicas().unwrap_or(1).max(1));
        scaled.json["spec"]["replicas"] = json!(replicas);
        target.apply(&[scaled]).await?;
        world.stage.note(format!("{key} was scaled from 0 to {replicas}"));
    }
    world.stage.ready_pods(&key, |_| Ok(true)).await?;
    Box::pin(earlier_logs::follow(world)).await
}

/// The pods of a workload, at least one. They need not be ready any more: Redis may be down on
/// purpose.
pub(in crate::scenario::steps) async fn running(
    world: &mut World,
    workload: &Workload<'_>,
) -> Step<Vec<Value>> {
    start(world, workload).await?;
    let key = workload.object.key();
    let mut pods = pods_of(world.stage.target().await?.as_ref(), &key).await?;
    pods.retain(|pod| !is_terminating(pod) && pod["status"]["phase"] == "Running");
    if pods.is_empty() { world.stage.ready_pods(&key, |_| Ok(true)).await } else { Ok(pods) }
}

/// The same, or the pods of a one-shot Compose service that has completed. Such a service is never
/// ready, but it has a log.
pub(in crate::scenario::steps) async fn running_or_completed(
    world: &mut World,
    workload: &Workload<'_>,
) -> Step<Vec<Value>> {
    let failure = match running(world, workload).await {
        Ok(pods) => return Ok(pods),
        Err(failure) => failure,
    };
    let pods = pods_of(world.stage.target().await?.as_ref(), &workload.object.key()).await?;
    if pods.is_empty() || !pods.iter().all(|pod| ContainerStatus::only(pod).is_left_stopped()) {
        return Err(failure);
    }
    Box::pin(earlier_logs::follow(world)).await?;
    Ok(pods)
}

/// Waits until each pod is new or has restarted, and records the proof.
async fn replaced(
    world: &mut World,
    workload: &Workload<'_>,
    old: &[Value],
    has_restarted: impl Fn(&Value, &Value) -> bool,
) -> Step {
    let is_new = |now: &Value| {
        old.iter().all(|before| {
            before["metadata"]["uid"] != now["metadata"]["uid"] || has_restarted(before, now)
        })
    };
    let key = workload.object.key();
    let new = faults::watch::RedisPoller::until_recovery(world)
        .during(world.stage.ready_pods(&key, |pod| Ok(is_new(pod))))
        .await?;
    let proof = |pods: &[Value]| -> Value {
        pods.iter().map(|pod| json!({"uid": pod["metadata"]["uid"], "containers": Vec::from_iter(ContainerStatus::lasting(pod))})).collect()
    };
    world.evidence().timeline(
        "restart",
        json!({"workload": key.to_string(), "before": proof(old), "after": proof(&new)}),
    );
    // Without a probe, Redis is ready before it has loaded its data.
    if world.stage.redis().is_ok_and(|redis| redis.workload == key) {
        world.redis_becomes_ready(None).await?;
    }
    Ok(())
}
