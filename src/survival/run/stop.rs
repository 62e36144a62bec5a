//! The fault `stopped`: a pod ends and stays away until the fault is healed. The event `failover`
//! uses it too.

use super::{
    Run,
    inject::{Barrier, FaultKind, Lasting},
};
use crate::{
    base::assumption::{Assumption, Effect, Kind},
    manifest::{Object, ObjectKey, json, roles},
    survival::{
        Error, Result, fault,
        fault::{Deletion, FaultError},
        view::{Member, View},
    },
    targets::{Capability, ContainerRef, Order, TargetError, status::ContainerStatus},
};
use futures::future::try_join_all;
use serde_json::Value;
use std::net::IpAddr;

/// The exit code after SIGKILL.
const KILLED: i32 = 137;

impl Run {
    /// Stops the pods of the victims, which belong to one workload. They crash if the target can
    /// freeze them, or else end gracefully.
    pub(super) async fn stop(&self, victims: &[Member], first: &Member) -> Result {
        if self.stop_containers(victims, "is stopped", false).await? {
            return Ok(());
        }
        let barrier = self.raise_barrier(first).await?;
        let pod = self.deployment.pod(first);
        let is_probed = json::list(&pod.json, "/spec/containers")
            .iter()
            .any(|container| !container["livenessProbe"].is_null());
        if matches!(barrier, Barrier::Frozen) && is_probed {
            return Err(Error::Untested(format!(
                "{} cannot be kept away: its liveness probe would restart it",
                first.pod
            )));
        }
        let members = self.in_pods_of(victims);
        self.begin_fault(&members, "is stopped");
        let how = match self.freeze_all(&members).await {
            Err(FaultError::Target(TargetError::Unsupported(_)))
                if !matches!(barrier, Barrier::Frozen) =>
            {
                Deletion::InOrder
            }
            frozen => frozen.map(|()| Deletion::ByForce)?,
        };
        self.update_fault(|fault| fault.was_graceful = matches!(how, Deletion::InOrder));
        self.keep_away(&members, barrier, how).await
    }

    /// Lets the victim's pod crash, and keeps it away as far as the target can.
    pub(in crate::survival) async fn crash(&self, victim: &Member) -> Result {
        if self.stop_containers(std::slice::from_ref(victim), "crashes", false).await? {
            return Ok(());
        }
        let (barrier, members) =
            (self.raise_barrier(victim).await?, self.in_pods_of(std::slice::from_ref(victim)));
        self.begin_fault(&members, "crashes");
        self.freeze_all(&members).await?;
        self.keep_away(&members, barrier, Deletion::ByForce).await
    }

    /// Ends Compose containers and keeps them stopped. Returns `false` and does nothing for other
    /// pods, and on a cluster.
    async fn stop_containers(
        &self,
        victims: &[Member],
        verb: &str,
        is_graceful: bool,
    ) -> Result<bool> {
        for victim in victims {
            if self.service_of(victim).is_none() {
                return Ok(false);
            }
            match self.target().order(&self.deployment.container(victim), Order::Stop).await {
                Err(TargetError::Unsupported(_)) => return Ok(false),
                ordered => ordered?,
            }
        }

        self.begin_fault(&self.in_pods_of(victims), verb);
        for victim in victims {
            let container = self.deployment.container(victim);
            let grace = is_graceful.then(|| fault::grace_period(&self.deployment.pod(victim).json));
            self.hold_container(&container);
            let has_outlived_grace =
                self.during(fault::stop_container(self.target(), &container, grace)).await?;
            self.update_fault(|fault| fault.outlived_grace |= has_outlived_grace);
        }
        Ok(true)
    }

    /// Kills or terminates Compose containers that their restart policy leaves stopped, if another
    /// server can take over. Returns `false` and does nothing in any other case.
    pub(crate) async fn end_without_restart(
        &self,
        kind: FaultKind,
        victims: &[Member],
    ) -> Result<bool> {
        let (verb, exit_code) = match kind {
            FaultKind::Kill => ("is killed", KILLED),
            FaultKind::Terminate => ("is terminated", 0),
            _ => return Ok(false),
        };
        let stays_down = |victim: &Member| {
            self.service_of(victim)
                .and_then(Object::life)
                .is_some_and(|life| !life.restart.follows(exit_code))
        };
        if !self.can_fail_over() || !victims.iter().all(stays_down) {
            return Ok(false);
        }
        self.stop_containers(victims, verb, kind == FaultKind::Terminate).await
    }

    /// For Compose, an event that ends a container is followed by `up`.
    pub(super) async fn order_restarts(&self, members: &[Member]) -> Result {
        for member in members.iter().filter(|member| self.service_of(member).is_some()) {
            fault::order_restart(self.target(), &self.deployment.container(member)).await?;
        }
        Ok(())
    }

    /// A Compose container that has exited and stays stopped is under the fault `stopped`, if
    /// another server can take over.
    pub(super) fn hold_exited_containers(&self, view: &View) {
        if !self.has_faults() || !self.can_fail_over() {
            return;
        }
        for member in
            view.members.iter().filter(|member| !member.terminating && !self.is_held(member))
        {
            if ContainerStatus::of(&self.deployment.pod(member).json, &member.container)
                .is_left_stopped()
            {
                self.hold_container(&self.deployment.container(member));
            }
        }
    }

    /// The record for Sentinels that monitor a name, once a Redis was stopped and so had none.
    pub(crate) fn lookup_of_stopped_name(&self) -> Option<Assumption> {
        if !self.tracker.borrow().has_stopped_a_redis {
            return None;
        }
        let mut sentinels = self
            .deployment
            .servers
            .iter()
            .filter(|server| server.is_sentinel)
            .map(|server| &server.role);
        let name = sentinels.find_map(|sentinel| self.monitored_service(sentinel))?;
        let text = format!(
            "Docker passes the lookup of {name} on to the host's DNS server while it is stopped, \
             and if that hangs, the Sentinels enter TILT mode and promote no replica; let them \
             monitor a fixed address"
        );
        Some(Assumption::new(
            Kind::Interpreted,
            Effect::Helps,
            "that a failed DNS lookup is fast",
            text,
        ))
    }

    /// Lets the deletion of these Compose containers act as `down` and `up`, if the target can.
    /// Does nothing for other pods.
    pub(in crate::survival) async fn order_removal(&self, members: &[Member]) -> Result {
        for member in members.iter().filter(|member| self.service_of(member).is_some()) {
            let ordered =
                self.target().order(&self.deployment.container(member), Order::Remove).await;
            self.tracker.borrow_mut().kept_addresses = Some(ordered.is_ok());
            if !matches!(ordered, Err(TargetError::Unsupported(_))) {
                ordered?;
            }
        }
        Ok(())
    }

    /// The record for Sentinels and Cluster nodes of a Compose project, which store addresses, once
    /// their host was stopped.
    pub(crate) fn addresses_after_reboot(&self) -> Option<Assumption> {
        if self.tracker.borrow().on_stopped_nodes.is_empty() {
            return None;
        }
        let text = self.risk_of_other_address("a reboot")?;
        Some(Assumption::new(
            Kind::Interpreted,
            Effect::Helps,
            "the same addresses after a reboot",
            text,
        ))
    }

    /// The same after `down` and `up`. On a cluster all addresses change, which Docker need not do.
    pub(crate) fn addresses_after_down(&self) -> Option<Assumption> {
        let are_kept = self.tracker.borrow().kept_addresses?;
        let text = self.risk_of_other_address("`down` and `up`")?;
        let (effect, subject) = if are_kept {
            (Effect::Helps, "the same addresses")
        } else {
            (Effect::Hinders, "new addresses")
        };
        Some(Assumption::new(
            Kind::Interpreted,
            effect,
            format!("{subject} after `down` and `up`"),
            text,
        ))
    }

    /// `None` unless Sentinels or Cluster nodes have stored an address that Docker chose.
    fn risk_of_other_address(&self, after: &str) -> Option<String> {
        let servers = &self.deployment.servers;
        if !servers
            .iter()
            .any(|server| server.is_sentinel || server.role.config.is_on("cluster-enabled", false))
        {
            return None;
        }

        let mut services = servers
            .iter()
            .filter(|server| !server.is_sentinel)
            .filter_map(|server| self.service_of_role(&server.role));
        let service = services
            .find(|service| service.life().is_some_and(|life| life.wiring.address.is_none()))?;
        Some(format!(
            "after {after} Docker may give {} another address, while its peers have stored the \
             old one; set its `ipv4_address`",
            service.subject()
        ))
    }

    /// The name of a Redis that this Sentinel looks up again at each connection.
    fn monitored_service<'s>(&self, sentinel: &'s roles::Server) -> Option<&'s String> {
        let mut lines = sentinel.config.settings("sentinel").iter();
        if !lines.any(|line| line.values.join(" ").eq_ignore_ascii_case("resolve-hostnames yes")) {
            return None;
        }
        let is_host = |host: &str| {
            self.service_of_role(sentinel)
                .and_then(Object::life)
                .is_some_and(|life| life.wiring.uses.as_deref() == Some(host))
        };
        sentinel.configured_masters().find(|host| host.parse::<IpAddr>().is_err() && !is_host(host))
    }

    fn service_of(&self, member: &Member) -> Option<&Object> {
        self.service_of_role(&self.deployment.server(member).ok()?.role)
    }

    fn service_of_role(&self, server: &roles::Server) -> Option<&Object> {
        self.plan.set.get(&server.id.workload).filter(|workload| workload.is_of_compose())
    }

    /// Counts the servers in a stopped container as under the fault `stopped`. Returns whether it
    /// has any.
    fn hold_container(&self, container: &ContainerRef) -> bool {
        let mut members = self.view().members;
        members.retain(|member| member.pod == container.pod);
        if members.is_empty() {
            return false;
        }
        self.tracker.borrow_mut().has_stopped_a_redis |=
            members.iter().any(|member| !member.is_sentinel);
        self.hold(&members, Lasting::Away(Barrier::Container(container.clone())));
        true
    }

    /// Lets the stopped pods come back.
    pub(super) async fn lift_barrier(&self, members: &[Member], barrier: Barrier) -> Result {
        let target = self.target();
        match barrier {
            Barrier::Container(container) => {
                self.during(fault::start_container(target, &container, Order::Start)).await
            }
            Barrier::Workload(None) => Ok(()),
            Barrier::Workload(Some(suspension)) => {
                self.during(fault::resume_replacement(target, &suspension)).await
            }
            Barrier::Nodes(nodes) => self
                .during(try_join_all(nodes.iter().map(|node| fault::uncordon_node(target, node))))
                .await
                .map(drop),
            Barrier::Frozen if self.restarts_in_place(&members[0])? => self.kill(members).await,
            Barrier::Frozen => self.delete(members, Deletion::ByForce).await,
        }
    }

    /// Records that a procedure has stopped or started a container. In between, a server counts as
    /// under the fault `stopped`.
    pub(crate) fn record_stop(&self, container: &ContainerRef, is_stopped: bool) {
        self.lasting.borrow_mut().retain(|(_, fault)| !matches!(fault, Lasting::Away(Barrier::Container(held)) if held == container));
        if is_stopped && self.hold_container(container) {
            self.update_fault(|fault| fault.stops.push(container.pod.clone()));
        }
    }

    /// Whether the fault `stopped` lasts.
    pub(crate) fn has_stopped_pods(&self) -> bool {
        self.lasting.borrow().iter().any(|(_, fault)| matches!(fault, Lasting::Away(_)))
    }

    /// The Redis and Sentinels in the pods of these.
    pub(in crate::survival) fn in_pods_of(&self, victims: &[Member]) -> Vec<Member> {
        self.view()
            .members
            .into_iter()
            .filter(|member| victims.iter().any(|victim| victim.uid == member.uid))
            .collect()
    }

    /// Whether its container is started again with the files that it had, and no new pod takes its
    /// place.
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
        let is_pinned = self
            .plan
            .set
            .get(workload)
            .is_some_and(|object| object.at("/spec/template/spec/nodeName").is_some());
        if is_pinned || self.restarts_in_place(victim)? || workload.kind == "DaemonSet" {
            return Ok(Barrier::Frozen);
        }
        if self.plan.resource().is_none() && fault::can_suspend(workload) {
            return Ok(Barrier::Workload(
                fault::suspend_replacement(target, workload, &self.deployment.pod(victim).json)
                    .await?
                    .map(Box::new),
            ));
        }
        match target.capability(Capability::NodeFaults).await {
            Err(TargetError::Unsupported(_)) => return Ok(Barrier::Frozen),
            allowed => allowed?,
        }
        let is_open = |node: &&Value| node["spec"]["unschedulable"] != true;
        let nodes: Vec<String> = target
            .list("Node", None)
            .await?
            .iter()
            .filter(is_open)
            .map(|node| fault::key_of(node).name)
            .collect();
        try_join_all(nodes.iter().map(|node| fault::cordon_node(target, node))).await?;
        Ok(Barrier::Nodes(nodes))
    }

    /// Frozen servers cannot hand over in a preStop hook or at SIGTERM, just as crashed ones
    /// cannot.
    async fn freeze_all(&self, members: &[Member]) -> std::result::Result<(), FaultError> {
        let containers: Vec<_> =
            members.iter().map(|member| self.deployment.container(member)).collect();
        try_join_all(containers.iter().map(|container| fault::freeze(self.target(), container)))
            .await
            .map(drop)
    }

    async fn keep_away(&self, members: &[Member], barrier: Barrier, how: Deletion) -> Result {
        let stays = matches!(barrier, Barrier::Frozen);
        self.hold(members, Lasting::Away(barrier));
        if stays { Ok(()) } else { self.delete(members, how).await }
    }
}
