//! Steps about nodes that are drained, lost or restarted.

use crate::{
    base::wait::{Look, Until},
    manifest::json,
    plan::spec::declare,
    scenario::steps::{Failure, Step, World, faults::inject_fault, redis::sentinels, words},
    survival,
    survival::{
        Event, fault,
        fault::{FaultError, NODE_MONITOR},
        run::{FaultKind, Run},
        view::{Member, State},
    },
};
use cucumber::{then, when};
use std::time::Duration;

/// The Redis that the last fault hit, as it was before.
pub(super) fn last_victim(run: &Run) -> Step<Member> {
    let observation = run.observation.borrow();
    let victim = observation.faults.last().and_then(|fault| {
        observation
            .view_before(fault)?
            .members
            .iter()
            .find(|member| !member.is_sentinel && fault.pods.contains(&member.pod))
    });
    victim.cloned().ok_or_else(|| Failure::broken("no earlier step injected a fault into a Redis"))
}

declare!(the_node_is_lost: InjectsFault, NeedsNodes, DisturbsCluster);
/// Stops the node without warning. It stays off until the fault is healed.
#[when(expr = "the node of {victim} is lost")]
async fn the_node_is_lost(world: &mut World, victim: words::Victim) -> Step {
    inject_fault(world, victim.0, FaultKind::LoseNode).await
}

declare!(the_node_is_drained: InjectsFault, NeedsNodes, DisturbsCluster);
/// Evicts the node's pods as `kubectl drain` does. It takes no pods until the fault is healed.
#[when(expr = "the node of {victim} is drained")]
async fn the_node_is_drained(world: &mut World, victim: words::Victim) -> Step {
    require_evictable_pods(world)?;
    inject_fault(world, victim.0, FaultKind::DrainNode).await
}

fn require_evictable_pods(world: &World) -> Step {
    if world.stage.redis().map(|redis| redis.workload.kind == "DaemonSet" || redis.of_compose)? {
        return Err(Failure::skipped("a drain evicts neither a DaemonSet nor a Compose service"));
    }
    Ok(())
}

/// The volume is tied to the lost node, so the new pod must wait for it. With a StatefulSet there
/// may be no new pod yet.
#[then("the new pod is Pending because its volume is on another node")]
async fn the_replacement_is_pending(world: &mut World) -> Step {
    let (run, redis) = (world.run().await?, world.stage.redis()?);
    let old = last_victim(&run)?;
    let has_claim = json::list(&run.deployment.pod(&old).json, "/spec/volumes")
        .iter()
        .any(|volume| volume["persistentVolumeClaim"].is_object());
    if !has_claim && !redis.role.data.volume.outlives_the_pod() {
        let seen = format!(
            "{} keeps its data on no volume that outlives the pod, so no volume holds up a new pod",
            old.pod
        );
        return Err(Failure::violated_at(redis.role.data.place.clone(), seen)
            .titled("the volume of Redis is not bound to its node"));
    }

    let poll = || async {
        let view = run.poll().await?;
        for member in view.members.iter().filter(|member| member.workload == old.workload) {
            match &member.state {
                State::Unschedulable(why) if why.contains("node affinity") => {
                    return Ok(Look::Ready(why.clone()));
                }
                // A StatefulSet makes no second pod of a name before it knows that the first one
                // has ended.
                _ if member.uid == old.uid
                    && member.terminating
                    && redis.workload.kind == "StatefulSet" =>
                {
                    return Ok(Look::Ready(format!(
                        "{} is Terminating, and is not replaced before {} returns",
                        old.pod, old.node
                    )));
                }
                State::Redis(_) if member.uid != old.uid && member.ready => {
                    let seen = format!(
                        "{} is ready on {}: its volume is not bound to the node that it had",
                        member.pod, member.node
                    );
                    return Err(Failure::violated_at(redis.role.data.place.clone(), seen)
                        .titled("the volume of Redis is not bound to its node"));
                }
                _ => {}
            }
        }
        Ok(Look::NotYet(view.to_string()))
    };
    let limit = fault::toleration(&run.deployment.pod(&old).json)
        + NODE_MONITOR
        + world.stage.default_timeout();
    let what = format!("a pod of {} that waits for a volume on {}", redis.workload, old.node);
    let reason = Until::within(limit).on(run.target().changes()).met(what, poll).await?;
    world.stage.note(format!("while the node is gone: {reason}"));
    Ok(())
}

declare!(the_nodes_are_drained: InjectsFault, NeedsNodes, DisturbsCluster);
/// Drains each node and reopens it before the next. Then waits until every Redis is ready and all
/// agree on one master.
#[when("the nodes that run Redis are drained, one after the other")]
async fn the_nodes_are_drained(world: &mut World) -> Step {
    require_evictable_pods(world)?;
    // The pod before must be ready first.
    let limit = world.stage.start_limit()?;
    let drain = async |run: &Run| {
        for member in run.view().members.iter().filter(|member| !member.is_sentinel) {
            match run.drain(member, limit).await {
                Err(survival::Error::Fault(error)) if matches!(*error, FaultError::Kept(_)) => {
                    return Err(Failure::violated(format!(
                        "the drain of {} does not end: {error}",
                        member.node
                    ))
                    .titled(&format!("the drain of {} does not end", member.node)));
                }
                drained => drained?,
            }
            // The pod waits for its volume, which is on that node.
            run.heal().await?;
        }
        Ok(())
    };
    world.inject_with(Some(Event::NodeDrained), drain).await?;
    world.redis_becomes_ready(None).await?;
    sentinels::settled(world).await.map(drop)
}

declare!(the_whole_cluster_is_restarted: InjectsFault, DisturbsCluster);
/// Stops every pod at once, keeps only the volumes, and starts everything again. Clients stop
/// writing before.
#[when("the whole cluster is stopped and started")]
async fn the_whole_cluster_is_restarted(world: &mut World) -> Step {
    let restart = async |run: &Run| {
        let (target, container) = (run.target(), run.deployment.container(&run.master()));
        let before = target.process(&container).await?;
        run.stop_clients().await?;
        run.begin_fault(&run.view().members, "is stopped with the whole cluster");
        target.restart_everything().await?;
        run.tracker.borrow_mut().record_healing();
        let poll = || async {
            Ok(match target.process(&container).await {
                Ok(now) if now == before => Look::NotYet("the same process runs".into()),
                _ => Look::Ready(()),
            })
        };
        let stopped = Until::within(Duration::from_secs(120))
            .on(target.changes())
            .met::<_, FaultError, _>("Redis to stop", poll);
        Ok(stopped.await?)
    };
    world.inject_with(Some(Event::PodForceDeleted), restart).await?;
    world.data.client = None;
    Ok(())
}
