//! Injects the event `failover`.

use crate::{
    survival::{
        Result, fault,
        fault::Deletion,
        run::{FaultKind, Run},
        view::{Member, Topology, View},
    },
    targets::{Capability, TargetError},
};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Node;
use serde::Deserialize as _;

pub(super) async fn inject(run: &Run) -> Result {
    if crash_twice(run).await? && run.recover(0).await? { freeze_master(run).await } else { Ok(()) }
}

/// The second crash shows what the first one left behind, such as dead Sentinels that still count. Returns whether both had a failover.
pub(super) async fn crash_twice(run: &Run) -> Result<bool> {
    if !crash_master(run).await? || !run.recover(0).await? || !replace_replica(run).await? {
        run.observation.borrow_mut().faults_left_out = Some("the second crash".into());
        return Ok(false);
    }
    crash_master(run).await
}

pub(super) async fn freeze_master(run: &Run) -> Result {
    let master = run.master();
    run.inject_fault(FaultKind::Freeze, std::slice::from_ref(&master)).await?;
    if run.await_election(&master).await? {
        run.await_clients().await?;
    }
    run.heal().await
}

/// Stops the master's pod and lets it be replaced only after the election. Returns whether a replica took over.
async fn crash_master(run: &Run) -> Result<bool> {
    let (master, target) = (run.master(), run.target());
    let (pod, restarts_in_place) = (pod_of(run, &master), restarts_in_place(run, &master)?);
    let workload = &run.deployment.server(&master)?.role.id.workload;
    let nodes = if restarts_in_place || workload.kind == "DaemonSet" { Vec::new() } else { nodes_to_cordon(run).await? };
    try_join_all(nodes.iter().map(|node| fault::cordon_node(target, node))).await?;
    run.begin_fault(&pod, "crashes");
    // Frozen servers cannot hand over in a preStop hook or at SIGTERM, just as crashed ones cannot.
    let containers: Vec<_> = pod.iter().map(|member| run.deployment.container(member)).collect();
    try_join_all(containers.iter().map(|container| fault::freeze(target, container))).await?;
    if !nodes.is_empty() {
        run.delete(&pod, Deletion::ByForce).await?;
    }
    let promoted = run.await_election(&master).await?;
    if promoted {
        run.await_clients().await?;
    } else if run.observation.borrow().faults.iter().all(|fault| fault.election.is_none()) {
        run.skip(format!("{} restarted before its timeout, and this target cannot keep it away", master.pod));
    }
    if restarts_in_place {
        run.kill(&pod).await?;
    } else if nodes.is_empty() {
        run.delete(&pod, Deletion::ByForce).await?;
    }
    try_join_all(nodes.iter().map(|node| fault::uncordon_node(target, node))).await?;
    Ok(promoted)
}

/// If the first master came back as master, deletes a replica: it may follow that pod again, although another one is master.
/// The second crash shows this only if the Sentinels happen not to promote the first master. Returns whether the deployment is healthy.
async fn replace_replica(run: &Run) -> Result<bool> {
    let (before, view) = (run.observation.borrow().before.view.clone(), run.view());
    let is_old = |member: &Member| before.members.iter().any(|old| old.run_id == member.run_id);
    let was_master_again = run.observation.borrow().views.iter().flat_map(View::masters).any(|(member, _)| !is_old(member));
    let Some((replica, _)) = view.replicas().find(|(member, _)| is_old(member)) else { return Ok(true) };
    if !was_master_again || view.topology() != Topology::Sentinel || restarts_in_place(run, replica)? {
        return Ok(true);
    }
    run.inject_fault(FaultKind::Delete, &pod_of(run, replica)).await?;
    run.recover(0).await
}

/// The Redis and Sentinels in the pod of this one.
fn pod_of(run: &Run, member: &Member) -> Vec<Member> {
    run.view().members.into_iter().filter(|other| other.uid == member.uid).collect()
}

fn restarts_in_place(run: &Run, member: &Member) -> Result<bool> {
    let workload = &run.deployment.server(member)?.role.id.workload;
    Ok(workload.kind == "Pod" || run.plan.set.get(workload).is_some_and(crate::manifest::Object::is_of_compose))
}

/// The nodes that could take the replacement; none if this target may not touch its nodes.
async fn nodes_to_cordon(run: &Run) -> Result<Vec<String>> {
    match run.target().capability(Capability::NodeFaults).await {
        Err(TargetError::Unsupported(_)) => return Ok(Vec::new()),
        allowed => allowed?,
    }
    let mut names = Vec::new();
    for node in run.target().list("Node", None).await? {
        let Node { metadata, spec, .. } = Node::deserialize(node)?;
        names.extend(metadata.name.filter(|_| spec.and_then(|spec| spec.unschedulable) != Some(true)));
    }
    Ok(names)
}
