//! Steps about nodes that are drained, lost or restarted.

use crate::steps::{
    Failure, StepResult, World, client_pods, faults::inject_fault, redis::sentinels,
    stage::workload::RedisUnderTest, words,
};
use cucumber::{then, when};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::json;
use redis_conformance_observation::{
    events::Event,
    view::{Member, MemberState},
};
use redis_conformance_plan::spec::declare;
use redis_conformance_survival as survival;
use redis_conformance_survival::{
    fault,
    fault::{FaultError, NODE_MONITOR_TIMEOUT},
    run::{RedisFaultKind, SurvivalRun, faults::begin_fault, inject},
};
use redis_conformance_target::{ContainerRef, Process, Target};
use std::time::Duration;

/// How long the process of Redis may outlive the restart of the whole cluster.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the Redis that the last fault hit, as it was before that fault.
pub(super) fn last_victim(run: &SurvivalRun) -> StepResult<Member> {
    find_last_victim(run)
        .ok_or_else(|| Failure::broken("no earlier step injected a fault into a Redis"))
}

fn find_last_victim(run: &SurvivalRun) -> Option<Member> {
    let observation = run.observation();
    let fault = observation.faults.last()?;
    let members = &observation.view_before(fault)?.members;
    members.iter().find(|member| !member.is_sentinel && fault.pods.contains(&member.pod)).cloned()
}

declare!(the_node_is_lost: InjectsFault, NeedsNodes, DisturbsCluster);
/// Stops the node without warning. It stays off until the fault is healed.
#[when(expr = "the node of {victim} is lost")]
async fn the_node_is_lost(world: &mut World, victim: words::Victim) -> StepResult {
    inject_fault(world, victim.0, RedisFaultKind::LoseNode).await
}

declare!(the_node_is_drained: InjectsFault, NeedsNodes, DisturbsCluster);
/// Evicts the node's pods as `kubectl drain` does. It takes no pods until the fault is healed.
#[when(expr = "the node of {victim} is drained")]
async fn the_node_is_drained(world: &mut World, victim: words::Victim) -> StepResult {
    require_evictable_pods(world)?;
    inject_fault(world, victim.0, RedisFaultKind::DrainNode).await
}

fn require_evictable_pods(world: &World) -> StepResult {
    let redis = world.stage.redis()?;
    if redis.workload.kind == "DaemonSet" || !redis.platform.has_nodes {
        return Err(Failure::skipped("a drain evicts neither a DaemonSet nor a Compose service"));
    }
    Ok(())
}

/// The volume is tied to the lost node, so the new pod must wait for it. With a StatefulSet there
/// may be no new pod yet.
#[then("the new pod is Pending because its volume is on another node")]
async fn the_replacement_is_pending(world: &mut World) -> StepResult {
    let run = world.get_or_start_run().await?;
    let redis = world.stage.redis()?;
    let old_redis = last_victim(&run)?;
    let has_claim = json::list(&run.deployment.pod(&old_redis).json, "/spec/volumes")
        .iter()
        .any(|volume| volume["persistentVolumeClaim"].is_object());
    if !has_claim && !redis.role.data.volume.outlives_the_pod() {
        let message = format!(
            "{} keeps its data on no volume that outlives the pod, so no volume holds up a new pod",
            old_redis.pod
        );
        return Err(volume_not_bound_failure(&redis, &message));
    }

    // Kubernetes replaces the pod only after it has noticed the lost node, and after the pod's
    // toleration of an unreachable node has run out.
    let toleration = fault::unreachable_toleration(&run.deployment.pod(&old_redis).json);
    let limit = toleration + NODE_MONITOR_TIMEOUT + world.stage.default_timeout();
    let goal = format!("a pod of {} that waits for a volume on {}", redis.workload, old_redis.node);
    let wait = Until::within(limit).on(run.target().changes());
    let reason = wait.met(goal, || poll_replacement(&run, &redis, &old_redis)).await?;
    world.stage.note(format!("while the node is gone: {reason}"));
    Ok(())
}

/// Polls once for the reason why the old pod is not replaced. Fails if a new pod is ready.
async fn poll_replacement(
    run: &SurvivalRun,
    redis: &RedisUnderTest,
    old_redis: &Member,
) -> StepResult<Look<String>> {
    let view = run.poll().await?;
    for member in view.members.iter().filter(|member| member.workload == old_redis.workload) {
        if let MemberState::Unschedulable(reason) = &member.state
            && reason.contains("node affinity")
        {
            return Ok(Look::Ready(reason.clone()));
        }

        // With a StatefulSet, no Pending pod may ever appear. It creates no replacement before it
        // knows that the old pod of that name has ended, which a lost node cannot report.
        let is_old_pod = member.uid == old_redis.uid;
        if is_old_pod && member.terminating && redis.workload.kind == "StatefulSet" {
            return Ok(Look::Ready(format!(
                "{} is Terminating, and is not replaced before {} returns",
                old_redis.pod, old_redis.node
            )));
        }

        if !is_old_pod && member.ready && matches!(member.state, MemberState::Redis(_)) {
            let message = format!(
                "{} is ready on {}: its volume is not bound to the node that it had",
                member.pod, member.node
            );
            return Err(volume_not_bound_failure(redis, &message));
        }
    }
    Ok(Look::NotYet(view.to_string()))
}

fn volume_not_bound_failure(redis: &RedisUnderTest, message: &str) -> Failure {
    Failure::violated_at(redis.role.data.place.clone(), message)
        .titled("the volume of Redis is not bound to its node")
}

declare!(the_nodes_are_drained: InjectsFault, NeedsNodes, DisturbsCluster);
/// Drains each node and reopens it before the next. Then waits until every Redis is ready and all
/// agree on one master.
#[when("the nodes that run Redis are drained, one after the other")]
async fn the_nodes_are_drained(world: &mut World) -> StepResult {
    require_evictable_pods(world)?;
    // A disruption budget may block a drain until the pod of the previous one is ready again.
    let limit = world.stage.start_timeout()?;
    let drain = async |run: &SurvivalRun| drain_each_node(run, limit).await;
    world.inject_with(Some(Event::NodeDrained), drain).await?;

    // Without a timeout, this waits for as long as the manifests allow.
    world.await_redis_ready(None).await?;
    sentinels::await_agreement_in_any_topology(world).await?;
    Ok(())
}

/// Drains and reopens the node of each Redis. `limit` is how long a budget may block an eviction.
async fn drain_each_node(run: &SurvivalRun, limit: Duration) -> StepResult {
    for member in run.view().members.iter().filter(|member| !member.is_sentinel) {
        match inject::drain(run, member, limit).await {
            // `Kept` means that the pod could not be evicted within the limit.
            Err(survival::SurvivalError::Fault(error)) if matches!(*error, FaultError::Kept(_)) => {
                let node = &member.node;
                return Err(Failure::violated(format!(
                    "the drain of {node} does not end: {error}"
                ))
                .titled(&format!("the drain of {node} does not end")));
            }
            result => result?,
        }
        // Reopen the node: the new pod waits for its volume, which is on that node.
        inject::heal(run).await?;
    }
    Ok(())
}

declare!(the_whole_cluster_is_restarted: InjectsFault, DisturbsCluster);
/// Stops every pod at once, keeps only the volumes, and starts everything again. Clients stop
/// writing before.
#[when("the whole cluster is stopped and started")]
async fn the_whole_cluster_is_restarted(world: &mut World) -> StepResult {
    world.inject_with(Some(Event::PodForceDeleted), restart_cluster).await?;
    // The client pod, from which steps send their requests, was stopped too, so forget it.
    world.data.client = None;
    Box::pin(client_pods::replace_all(world)).await
}

/// Restarts everything, and waits until the master's old process is gone.
async fn restart_cluster(run: &SurvivalRun) -> StepResult {
    let target = run.target();
    let container = run.deployment.container(&run.master());
    let old_process = target.process(&container).await?;

    run.stop_clients().await?;
    begin_fault(run, &run.view().members, "is stopped with the whole cluster");
    target.restart_everything().await?;
    // Everything has been started again, so the time of the recovery counts from now.
    run.faults.record_healing();

    let wait = Until::within(STOP_TIMEOUT).on(target.changes());
    Ok(wait.met("Redis to stop", || poll_process_end(target, &container, &old_process)).await?)
}

/// Polls once whether the old process is gone. The error type is [`FaultError`], so that a timeout
/// of the wait is inconclusive and not a violation.
async fn poll_process_end(
    target: &dyn Target,
    container: &ContainerRef,
    old_process: &Process,
) -> Result<Look<()>, FaultError> {
    Ok(match target.process(container).await {
        Ok(process) if process == *old_process => Look::NotYet("the same process runs".into()),
        // The container has a new process, or none that can be read.
        _ => Look::Ready(()),
    })
}
