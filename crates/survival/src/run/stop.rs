//! Injects the fault `stopped`: a pod ends and stays away until the fault is healed. The event
//! `failover` uses it too.
//!
//! Kubernetes would replace the pod at once, so the run first raises a [`RestartBarrier`] that
//! prevents that. A Compose container is simply stopped.

use super::{SurvivalPlan, SurvivalRun, compose, faults};
use crate::{
    Result, SurvivalError,
    deployment::LiveDeployment,
    fault,
    fault::{
        Deletion, FaultError,
        lasting::{LastingFault, RestartBarrier},
    },
};
use futures::future::try_join_all;
use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::{Object, ObjectKey, Platform, json};
use redis_conformance_observation::{
    log::{Fact, FaultDetail},
    view::{HealthView, Member},
};
use redis_conformance_target::{ContainerRef, Order, TargetError, status::ContainerStatus};
use serde_json::Value;
use std::slice;

/// How a Compose container is stopped.
#[derive(Clone, Copy)]
pub(super) enum StopMode {
    /// SIGKILL at once.
    Kill,
    /// SIGTERM, and SIGKILL after the grace period.
    Terminate,
}

/// Stops the pods of the victims. They crash if the target can freeze them, and otherwise end
/// gracefully.
///
/// All victims belong to one workload, so `first_victim` stands for them when the barrier is
/// chosen.
pub(super) async fn pods(run: &SurvivalRun, victims: &[Member], first_victim: &Member) -> Result {
    let was_stopped_as_compose =
        stop_if_compose(run, victims, "is stopped", StopMode::Kill).await?;
    if was_stopped_as_compose {
        return Ok(());
    }

    let barrier = raise_barrier(&run.plan, &run.deployment, first_victim).await?;
    let stays_frozen = matches!(barrier, RestartBarrier::Frozen);
    if stays_frozen && has_liveness_probe(&run.deployment.pod(first_victim).json) {
        return Err(SurvivalError::Untested(format!(
            "{} cannot be kept away: its liveness probe would restart it",
            first_victim.pod
        )));
    }

    let members = members_in_pods_of(&run.deployment, victims);
    faults::begin_fault(run, &members, "is stopped");
    let deletion = match freeze_all(&run.deployment, &members).await {
        Ok(()) => Deletion::ByForce,
        // The target cannot freeze pods, so they are deleted gracefully. That is no option if
        // the freeze is all that keeps them away.
        Err(FaultError::Target(TargetError::Unsupported(_))) if !stays_frozen => {
            faults::add_detail(run, FaultDetail::Graceful);
            Deletion::InOrder
        }
        Err(error) => return Err(error.into()),
    };
    keep_away(run, &members, barrier, deletion).await
}

/// Crashes the victim's pod, and keeps it away as far as the target can.
pub(crate) async fn crash(run: &SurvivalRun, victim: &Member) -> Result {
    let victims = slice::from_ref(victim);
    let was_stopped_as_compose = stop_if_compose(run, victims, "crashes", StopMode::Kill).await?;
    if was_stopped_as_compose {
        return Ok(());
    }

    let barrier = raise_barrier(&run.plan, &run.deployment, victim).await?;
    let members = members_in_pods_of(&run.deployment, victims);
    faults::begin_fault(run, &members, "crashes");
    freeze_all(&run.deployment, &members).await?;
    keep_away(run, &members, barrier, Deletion::ByForce).await
}

/// Ends Compose containers and keeps them stopped. `fault_description` names the fault in
/// reports, such as `is stopped`. Returns `false` and does nothing for other pods, and on a
/// Kubernetes cluster.
pub(super) async fn stop_if_compose(
    run: &SurvivalRun,
    victims: &[Member],
    fault_description: &str,
    mode: StopMode,
) -> Result<bool> {
    // `Order::Stop` ends nothing yet. It only keeps the container stopped once it has exited.
    for victim in victims {
        if compose::service_of(&run.plan, &run.deployment, victim).is_none() {
            return Ok(false);
        }
        match run.target().order(&run.deployment.container(victim), Order::Stop).await {
            Ok(()) => {}
            Err(TargetError::Unsupported(_)) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
    }

    faults::begin_fault(run, &members_in_pods_of(&run.deployment, victims), fault_description);
    for victim in victims {
        let container = run.deployment.container(victim);
        let grace_period = match mode {
            StopMode::Kill => None,
            StopMode::Terminate => Some(fault::grace_period(&run.deployment.pod(victim).json)),
        };
        mark_container_stopped(run, &container);
        let has_outlived_grace =
            run.poll_during(fault::stop_container(run.target(), &container, grace_period)).await?;
        if has_outlived_grace {
            faults::add_detail(run, FaultDetail::OutlivedGrace(Vec::new()));
        }
    }
    Ok(true)
}

/// Whether the member is a Compose container that its restart policy would not start again.
pub(super) fn stays_stopped(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    member: &Member,
    mode: StopMode,
) -> bool {
    let exit_code = match mode {
        StopMode::Kill => compose::SIGKILL_EXIT_CODE,
        StopMode::Terminate => 0,
    };
    compose::service_of(plan, deployment, member)
        .and_then(Object::compose_lifecycle)
        .is_some_and(|lifecycle| !lifecycle.restart.restarts_after(exit_code))
}

/// Finds the Compose containers that have exited by themselves after a fault and that no
/// restart policy starts again. If another server can take over, they count as under the fault
/// `stopped`.
pub(super) fn mark_exited_containers_stopped(run: &SurvivalRun, view: &HealthView) {
    if !run.has_faults() || !run.can_fail_over() {
        return;
    }

    for member in &view.members {
        if member.terminating || run.lasting.affects(member) {
            continue;
        }
        let pod = run.deployment.pod(member);
        if ContainerStatus::for_container(&pod.json, &member.container).is_left_stopped() {
            mark_container_stopped(run, &run.deployment.container(member));
            run.faults.log().add(Fact::LeftStopped(member.pod.clone()));
        }
    }
}

/// Counts the servers in a stopped container as under the fault `stopped`. Returns whether the
/// container has any servers.
fn mark_container_stopped(run: &SurvivalRun, container: &ContainerRef) -> bool {
    let mut members = run.view().members;
    members.retain(|member| member.pod == container.pod);
    if members.is_empty() {
        return false;
    }

    if members.iter().any(|member| !member.is_sentinel) {
        run.faults.log().add(Fact::RedisStopped);
    }
    run.lasting
        .add(&members, LastingFault::KeptStopped(RestartBarrier::Container(container.clone())));
    true
}

/// Lets the stopped pods come back.
pub(super) async fn lift_barrier(
    run: &SurvivalRun,
    members: &[Member],
    barrier: RestartBarrier,
) -> Result {
    let target = run.target();
    match barrier {
        RestartBarrier::Container(container) => {
            run.poll_during(fault::start_container(target, &container, Order::Start)).await
        }
        // An earlier fault suspended the workload, so there is nothing to undo for this one.
        RestartBarrier::Workload(None) => Ok(()),
        RestartBarrier::Workload(Some(suspension)) => {
            run.poll_during(fault::resume_replacement(target, &suspension)).await
        }
        RestartBarrier::Nodes(nodes) => {
            let uncordons = nodes.iter().map(|node| fault::uncordon_node(target, node));
            run.poll_during(try_join_all(uncordons)).await?;
            Ok(())
        }
        // The pods were only frozen. They end now, so that they come back as after a crash.
        RestartBarrier::Frozen if restarts_in_place(&run.plan, &run.deployment, &members[0])? => {
            faults::kill(run, members).await
        }
        RestartBarrier::Frozen => faults::delete(run, members, Deletion::ByForce).await,
    }
}

/// Records that a procedure, such as a runbook, has stopped or started a container. While the
/// container is stopped, its servers count as under the fault `stopped`.
pub fn record_stop(run: &SurvivalRun, container: &ContainerRef, is_stopped: bool) {
    run.lasting.take(|fault| keeps_stopped(fault, container));
    if !is_stopped {
        run.faults.log().add(Fact::StartRequested(container.pod.clone()));
        return;
    }

    let has_servers = mark_container_stopped(run, container);
    if has_servers {
        faults::add_detail(run, FaultDetail::Stop(container.pod.clone()));
    }
}

/// Returns all Redis and Sentinel containers in the pods of the victims.
pub(crate) fn members_in_pods_of(deployment: &LiveDeployment, victims: &[Member]) -> Vec<Member> {
    let mut members = deployment.view().members;
    members.retain(|member| victims.iter().any(|victim| victim.uid == member.uid));
    members
}

/// Whether the member's container is started again with the files that it had, and no new pod
/// takes its place.
pub(crate) fn restarts_in_place(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    member: &Member,
) -> Result<bool> {
    let workload = workload_of(deployment, member)?;
    Ok(workload.kind == "Pod" || Platform::of(plan.set.get(workload)).restarts_in_place)
}

fn workload_of<'a>(deployment: &'a LiveDeployment, member: &Member) -> Result<&'a ObjectKey> {
    Ok(&deployment.server(member)?.role.id.workload)
}

/// Keeps Kubernetes from replacing the victim's pod once it is deleted. Returns
/// [`RestartBarrier::Frozen`] if that is not possible: the pod then stays, frozen.
async fn raise_barrier(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    victim: &Member,
) -> Result<RestartBarrier> {
    let target = deployment.target.as_ref();
    let workload = workload_of(deployment, victim)?;

    // A pod with `nodeName` needs no scheduler, so nothing could keep it off its node.
    let manifest = plan.set.get(workload);
    let is_pinned =
        manifest.is_some_and(|object| object.at("/spec/template/spec/nodeName").is_some());
    if is_pinned || restarts_in_place(plan, deployment, victim)? || workload.kind == "DaemonSet" {
        return Ok(RestartBarrier::Frozen);
    }

    // Keep the workload from creating a new pod. That needs an edit of the workload, which an
    // operator would undo.
    if plan.operator_resource().is_none() && fault::can_suspend(workload) {
        let pod = deployment.pod(victim);
        let suspension = fault::suspend_replacement(target, workload, &pod.json).await?;
        return Ok(RestartBarrier::Workload(suspension.map(Box::new)));
    }

    // As a last resort, cordon all nodes, so that the new pod cannot be scheduled.
    match target.capability(Capability::NodeFaults).await {
        Err(TargetError::Unsupported(_)) => return Ok(RestartBarrier::Frozen),
        result => result?,
    }
    let nodes = target.list("Node", None).await?;
    let schedulable_nodes: Vec<String> = nodes
        .iter()
        .filter(|node| node["spec"]["unschedulable"] != true)
        .map(|node| fault::key_of(node).name)
        .collect();
    try_join_all(schedulable_nodes.iter().map(|node| fault::cordon_node(target, node))).await?;
    Ok(RestartBarrier::Nodes(schedulable_nodes))
}

/// Freezes the members. Like crashed servers, they then cannot hand over in a preStop hook or
/// on SIGTERM.
async fn freeze_all(
    deployment: &LiveDeployment,
    members: &[Member],
) -> std::result::Result<(), FaultError> {
    let containers: Vec<_> = members.iter().map(|member| deployment.container(member)).collect();
    let freezes =
        containers.iter().map(|container| fault::freeze(deployment.target.as_ref(), container));
    try_join_all(freezes).await?;
    Ok(())
}

/// Records the lasting fault and deletes the pods, unless they have to stay frozen.
async fn keep_away(
    run: &SurvivalRun,
    members: &[Member],
    barrier: RestartBarrier,
    deletion: Deletion,
) -> Result {
    let stays_frozen = matches!(barrier, RestartBarrier::Frozen);
    run.lasting.add(members, LastingFault::KeptStopped(barrier));
    if stays_frozen { Ok(()) } else { faults::delete(run, members, deletion).await }
}

fn has_liveness_probe(pod: &Value) -> bool {
    json::list(pod, "/spec/containers")
        .iter()
        .any(|container| !container["livenessProbe"].is_null())
}

/// Whether the fault keeps this Compose container stopped.
fn keeps_stopped(fault: &LastingFault, container: &ContainerRef) -> bool {
    matches!(fault, LastingFault::KeptStopped(RestartBarrier::Container(stopped)) if stopped == container)
}
