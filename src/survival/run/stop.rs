//! The fault `stopped`: a pod ends and stays away until the fault is healed. The event `failover` uses it too.

use super::{
    Run,
    inject::{Barrier, Lasting},
};
use crate::{
    manifest::{Object, ObjectKey, json},
    survival::{
        Error, Result, fault,
        fault::{Deletion, FaultError},
        view::Member,
    },
    targets::{Capability, ContainerRef, TargetError},
};
use futures::future::try_join_all;
use serde_json::Value;

impl Run {
    /// Stops the pods of the victims, which belong to one workload. They crash if the target can freeze them, or else end gracefully.
    pub(super) async fn stop(&self, victims: &[Member], first: &Member) -> Result {
        let barrier = self.raise_barrier(first).await?;
        let pod = self.deployment.pod(first);
        let is_probed = json::list(&pod.json, "/spec/containers").iter().any(|container| !container["livenessProbe"].is_null());
        if matches!(barrier, Barrier::Frozen) && is_probed {
            return Err(Error::Untested(format!("{} cannot be kept away: its liveness probe would restart it", first.pod)));
        }
        let members = self.in_pods_of(victims);
        self.begin_fault(&members, "is stopped");
        let how = match self.freeze_all(&members).await {
            Err(FaultError::Target(TargetError::Unsupported(_))) if !matches!(barrier, Barrier::Frozen) => Deletion::InOrder,
            frozen => frozen.map(|()| Deletion::ByForce)?,
        };
        self.update_fault(|fault| fault.was_graceful = matches!(how, Deletion::InOrder));
        self.keep_away(&members, barrier, how).await
    }

    /// Lets the victim's pod crash, and keeps it away as far as the target can.
    pub(in crate::survival) async fn crash(&self, victim: &Member) -> Result {
        let (barrier, members) = (self.raise_barrier(victim).await?, self.in_pods_of(std::slice::from_ref(victim)));
        self.begin_fault(&members, "crashes");
        self.freeze_all(&members).await?;
        self.keep_away(&members, barrier, Deletion::ByForce).await
    }

    /// Lets the stopped pods come back.
    pub(super) async fn lift_barrier(&self, members: &[Member], barrier: Barrier) -> Result {
        let target = self.target();
        match barrier {
            Barrier::Suspended(container) => Ok(target.suspend_restarts(&container, false).await?),
            Barrier::Workload(None) => Ok(()),
            Barrier::Workload(Some(suspension)) => self.during(fault::resume_replacement(target, &suspension)).await,
            Barrier::Nodes(nodes) => self.during(try_join_all(nodes.iter().map(|node| fault::uncordon_node(target, node)))).await.map(drop),
            Barrier::Frozen if self.restarts_in_place(&members[0])? => self.kill(members).await,
            Barrier::Frozen => self.delete(members, Deletion::ByForce).await,
        }
    }

    /// Records that a procedure has stopped or started a container. In between, a server counts as under the fault `stopped`.
    pub(crate) fn record_stop(&self, container: &ContainerRef, is_stopped: bool) {
        self.lasting.borrow_mut().retain(|(_, fault)| !matches!(fault, Lasting::Away(Barrier::Suspended(held)) if held == container));
        let mut members = self.view().members;
        members.retain(|member| member.pod == container.pod);
        if is_stopped && !members.is_empty() {
            self.update_fault(|fault| fault.stops.push(container.pod.clone()));
            self.hold(&members, Lasting::Away(Barrier::Suspended(container.clone())));
        }
    }

    /// Whether the fault `stopped` lasts.
    pub(crate) fn has_stopped_pods(&self) -> bool {
        self.lasting.borrow().iter().any(|(_, fault)| matches!(fault, Lasting::Away(_)))
    }

    /// The Redis and Sentinels in the pods of these.
    pub(in crate::survival) fn in_pods_of(&self, victims: &[Member]) -> Vec<Member> {
        self.view().members.into_iter().filter(|member| victims.iter().any(|victim| victim.uid == member.uid)).collect()
    }

    /// Whether its container is started again with the files that it had, and no new pod takes its place.
    pub(in crate::survival) fn restarts_in_place(&self, member: &Member) -> Result<bool> {
        let workload = self.workload_of(member)?;
        Ok(workload.kind == "Pod" || self.plan.set.get(workload).is_some_and(Object::is_of_compose))
    }

    fn workload_of(&self, member: &Member) -> Result<&ObjectKey> {
        Ok(&self.deployment.server(member)?.role.id.workload)
    }

    async fn raise_barrier(&self, victim: &Member) -> Result<Barrier> {
        let (target, workload) = (self.target(), self.workload_of(victim)?);
        // A pod with `nodeName` needs no scheduler.
        let is_pinned = self.plan.set.get(workload).is_some_and(|object| object.at("/spec/template/spec/nodeName").is_some());
        if is_pinned || self.restarts_in_place(victim)? || workload.kind == "DaemonSet" {
            return Ok(Barrier::Frozen);
        }
        if self.plan.resource().is_none() && fault::can_suspend(workload) {
            return Ok(Barrier::Workload(
                fault::suspend_replacement(target, workload, &self.deployment.pod(victim).json).await?.map(Box::new),
            ));
        }
        match target.capability(Capability::NodeFaults).await {
            Err(TargetError::Unsupported(_)) => return Ok(Barrier::Frozen),
            allowed => allowed?,
        }
        let is_open = |node: &&Value| node["spec"]["unschedulable"] != true;
        let nodes: Vec<String> = target.list("Node", None).await?.iter().filter(is_open).map(|node| fault::key_of(node).name).collect();
        try_join_all(nodes.iter().map(|node| fault::cordon_node(target, node))).await?;
        Ok(Barrier::Nodes(nodes))
    }

    /// Frozen servers cannot hand over in a preStop hook or at SIGTERM, just as crashed ones cannot.
    async fn freeze_all(&self, members: &[Member]) -> std::result::Result<(), FaultError> {
        let containers: Vec<_> = members.iter().map(|member| self.deployment.container(member)).collect();
        try_join_all(containers.iter().map(|container| fault::freeze(self.target(), container))).await.map(drop)
    }

    async fn keep_away(&self, members: &[Member], barrier: Barrier, how: Deletion) -> Result {
        let stays = matches!(barrier, Barrier::Frozen);
        self.hold(members, Lasting::Away(barrier));
        if stays { Ok(()) } else { self.delete(members, how).await }
    }
}
