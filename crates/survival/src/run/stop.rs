//! Injects the fault `stopped`: a pod ends and stays away until the fault is healed. The event
//! `failover` uses it too.
//!
//! Kubernetes would replace the pod at once, so the run first raises a [`RestartBarrier`] that
//! prevents that. A Compose container is simply stopped. This file also reports where Docker may
//! behave differently from the run once containers were stopped.
//!
//! A Compose service runs on the target as a pod too. An [`Order`] tells the target what to do with
//! a container once it has exited. A pass may depend on an [`Assumption`] with
//! [`VerdictEffect::Helps`], and one with [`VerdictEffect::Hinders`] can explain a failure.

use super::{SurvivalRun, inject::RedisFaultKind};
use crate::{
    Result, SurvivalError, fault,
    fault::{
        Deletion, FaultError,
        lasting::{LastingFault, RestartBarrier},
    },
};
use futures::future::try_join_all;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    capability::Capability,
};
use redis_conformance_manifest::{Object, ObjectKey, Platform, compose::Restart, json, roles};
use redis_conformance_observation::{
    log::{Fact, FaultDetail},
    view::{HealthView, Member},
};
use redis_conformance_target::{ContainerRef, Order, TargetError, status::ContainerStatus};
use serde_json::Value;
use std::{net::IpAddr, slice};

const SIGKILL_EXIT_CODE: i32 = 137;

/// How a Compose container is stopped.
#[derive(Clone, Copy)]
enum StopMode {
    /// SIGKILL at once.
    Kill,
    /// SIGTERM, and SIGKILL after the grace period.
    Terminate,
}

impl SurvivalRun {
    /// Stops the pods of the victims. They crash if the target can freeze them, and otherwise end
    /// gracefully.
    ///
    /// All victims belong to one workload, so `first_victim` stands for them when the barrier is
    /// chosen.
    pub(super) async fn stop(&self, victims: &[Member], first_victim: &Member) -> Result {
        let was_stopped_as_compose =
            self.stop_if_compose(victims, "is stopped", StopMode::Kill).await?;
        if was_stopped_as_compose {
            return Ok(());
        }

        let barrier = self.raise_barrier(first_victim).await?;
        let stays_frozen = matches!(barrier, RestartBarrier::Frozen);
        if stays_frozen && has_liveness_probe(&self.deployment.pod(first_victim).json) {
            return Err(SurvivalError::Untested(format!(
                "{} cannot be kept away: its liveness probe would restart it",
                first_victim.pod
            )));
        }

        let members = self.members_in_pods_of(victims);
        self.begin_fault(&members, "is stopped");
        let deletion = match self.freeze_all(&members).await {
            Ok(()) => Deletion::ByForce,
            // The target cannot freeze pods, so they are deleted gracefully. That is no option if
            // the freeze is all that keeps them away.
            Err(FaultError::Target(TargetError::Unsupported(_))) if !stays_frozen => {
                self.add_fault_detail(FaultDetail::Graceful);
                Deletion::InOrder
            }
            Err(error) => return Err(error.into()),
        };
        self.keep_away(&members, barrier, deletion).await
    }

    /// Crashes the victim's pod, and keeps it away as far as the target can.
    pub(crate) async fn crash(&self, victim: &Member) -> Result {
        let victims = slice::from_ref(victim);
        let was_stopped_as_compose =
            self.stop_if_compose(victims, "crashes", StopMode::Kill).await?;
        if was_stopped_as_compose {
            return Ok(());
        }

        let barrier = self.raise_barrier(victim).await?;
        let members = self.members_in_pods_of(victims);
        self.begin_fault(&members, "crashes");
        self.freeze_all(&members).await?;
        self.keep_away(&members, barrier, Deletion::ByForce).await
    }

    /// Ends Compose containers and keeps them stopped. `fault_description` names the fault in
    /// reports, such as `is stopped`. Returns `false` and does nothing for other pods, and on a
    /// Kubernetes cluster.
    async fn stop_if_compose(
        &self,
        victims: &[Member],
        fault_description: &str,
        mode: StopMode,
    ) -> Result<bool> {
        // `Order::Stop` ends nothing yet. It only keeps the container stopped once it has exited.
        for victim in victims {
            if self.compose_service_of(victim).is_none() {
                return Ok(false);
            }
            match self.target().order(&self.deployment.container(victim), Order::Stop).await {
                Ok(()) => {}
                Err(TargetError::Unsupported(_)) => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }

        self.begin_fault(&self.members_in_pods_of(victims), fault_description);
        for victim in victims {
            let container = self.deployment.container(victim);
            let grace_period = match mode {
                StopMode::Kill => None,
                StopMode::Terminate => Some(fault::grace_period(&self.deployment.pod(victim).json)),
            };
            self.mark_container_stopped(&container);
            let has_outlived_grace = self
                .poll_during(fault::stop_container(self.target(), &container, grace_period))
                .await?;
            if has_outlived_grace {
                self.add_fault_detail(FaultDetail::OutlivedGrace(Vec::new()));
            }
        }
        Ok(true)
    }

    /// Kills or terminates Compose containers that their restart policy leaves stopped, if another
    /// server can take over. Returns `false` and does nothing in any other case.
    pub async fn end_without_restart(
        &self,
        kind: RedisFaultKind,
        victims: &[Member],
    ) -> Result<bool> {
        let (fault_description, mode) = match kind {
            RedisFaultKind::Kill => ("is killed", StopMode::Kill),
            RedisFaultKind::Terminate => ("is terminated", StopMode::Terminate),
            _ => return Ok(false),
        };
        if !self.can_fail_over() || !victims.iter().all(|victim| self.stays_stopped(victim, mode)) {
            return Ok(false);
        }

        let is_stopped = self.stop_if_compose(victims, fault_description, mode).await?;
        if is_stopped {
            for victim in victims {
                self.faults.log().add(Fact::LeftStopped(victim.pod.clone()));
            }
        }
        Ok(is_stopped)
    }

    /// Whether the member is a Compose container that its restart policy would not start again.
    fn stays_stopped(&self, member: &Member, mode: StopMode) -> bool {
        let exit_code = match mode {
            StopMode::Kill => SIGKILL_EXIT_CODE,
            StopMode::Terminate => 0,
        };
        self.compose_service_of(member)
            .and_then(Object::compose_lifecycle)
            .is_some_and(|lifecycle| !lifecycle.restart.restarts_after(exit_code))
    }

    /// Tells the target to start the Compose containers among the members again once they exit.
    /// This models the `docker compose up` that follows an event that ends a container.
    pub(super) async fn request_compose_restarts(&self, members: &[Member]) -> Result {
        for member in members.iter().filter(|member| self.compose_service_of(member).is_some()) {
            fault::restart_after_next_exit(self.target(), &self.deployment.container(member))
                .await?;
        }
        Ok(())
    }

    /// Returns the Compose service of a server that has ended, and that no restart policy starts.
    pub fn service_left_stopped(&self) -> Option<&Object> {
        let view = self.view();
        let member =
            view.members.iter().find(|member| self.faults.log().is_left_stopped(&member.pod))?;
        self.compose_service_of(member)
    }

    /// Returns the Compose service of a Redis or Sentinel that is back only because the run started
    /// it again. Docker would have left it stopped.
    pub fn service_restarted_by_run(&self) -> Option<&Object> {
        let view = self.view();
        let member = view.members.iter().find(|member| {
            self.has_restarted_unrequested(member) && !self.would_docker_restart(member)
        })?;
        self.compose_service_of(member)
    }

    /// Whether the member has restarted after a fault, and no start was requested since that fault.
    fn has_restarted_unrequested(&self, member: &Member) -> bool {
        let fault_count = self.faults.log().faults_since_start_of(&member.pod);
        let observation = self.observation();
        let faults = observation.faults.iter().rev().take(fault_count);
        faults
            .filter(|fault| fault.pods.contains(&member.pod))
            .filter_map(|fault| observation.view_before(fault))
            .flat_map(|before| &before.members)
            .filter(|old| old.uid == member.uid && old.container == member.container)
            .any(|old| old.restarts < member.restarts)
    }

    /// Whether the member's restart policy covers its last exit. True for any Kubernetes pod.
    fn would_docker_restart(&self, member: &Member) -> bool {
        let lifecycle = self.compose_service_of(member).and_then(Object::compose_lifecycle);
        let Some(lifecycle) = lifecycle else { return true };

        // Only a power cut records how many unsynced bytes were dropped.
        let had_power_cut = self
            .observation()
            .capacity
            .as_ref()
            .is_some_and(|capacity| capacity.dropped_bytes.is_some());
        if had_power_cut || self.faults.log().has(&Fact::NodeStopped(member.pod.clone())) {
            return lifecycle.restart == Restart::Always;
        }

        let exit_code = member.last_exit.as_ref().map_or(SIGKILL_EXIT_CODE, |(_, code)| *code);
        lifecycle.restart.restarts_after(exit_code)
    }

    /// Finds the Compose containers that have exited by themselves after a fault and that no
    /// restart policy starts again. If another server can take over, they count as under the fault
    /// `stopped`.
    pub(super) fn mark_exited_containers_stopped(&self, view: &HealthView) {
        if !self.has_faults() || !self.can_fail_over() {
            return;
        }

        for member in &view.members {
            if member.terminating || self.lasting.affects(member) {
                continue;
            }
            let pod = self.deployment.pod(member);
            if ContainerStatus::for_container(&pod.json, &member.container).is_left_stopped() {
                self.mark_container_stopped(&self.deployment.container(member));
                self.faults.log().add(Fact::LeftStopped(member.pod.clone()));
            }
        }
    }

    /// Returns the assumption that the DNS lookup of a stopped Redis fails fast. Returns `None`
    /// unless a Redis container was stopped and Sentinels monitor a Redis by name.
    pub fn dns_lookup_assumption(&self) -> Option<Assumption> {
        if !self.faults.log().has(&Fact::RedisStopped) {
            return None;
        }

        let mut sentinels = self.deployment.servers.iter().filter(|server| server.is_sentinel);
        let name = sentinels.find_map(|sentinel| self.monitored_hostname(&sentinel.role))?;
        let text = format!(
            "Docker passes the lookup of {name} on to the host's DNS server while it is stopped, \
             and if that hangs, the Sentinels enter TILT mode and promote no replica; let them \
             monitor a fixed address"
        );
        Some(Assumption::new(
            AssumptionKind::Interpreted,
            VerdictEffect::Helps,
            "that a failed DNS lookup is fast",
            text,
        ))
    }

    /// Tells the target to give the addresses of these Compose containers to their successors, if
    /// it can. Docker gives out the lowest free address, which is usually the old one.
    pub(super) async fn keep_compose_addresses(&self, members: &[Member]) -> Result {
        for member in members {
            let container = self.deployment.container(member);
            let result = self.target().order(&container, Order::Remove).await;
            // A target that follows this order gives the next pod the same address. One that does
            // not support it gives a new address. The report states which it was.
            self.faults.log().add(Fact::AddressesKept(result.is_ok()));
            match result {
                Ok(()) | Err(TargetError::Unsupported(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Returns the assumption that Compose containers keep their addresses over a reboot. Returns
    /// `None` unless their host was stopped, and Sentinels or Cluster nodes store the addresses.
    pub fn reboot_address_assumption(&self) -> Option<Assumption> {
        if !self.faults.log().has_stopped_a_node() {
            return None;
        }
        let text = self.address_change_warning("a reboot")?;
        Some(Assumption::new(
            AssumptionKind::Interpreted,
            VerdictEffect::Helps,
            "the same addresses after a reboot",
            text,
        ))
    }

    /// Returns the assumption about the addresses of Compose containers after `down` and `up`. On a
    /// Kubernetes cluster all addresses change, whereas Docker may keep them.
    pub fn down_address_assumption(&self) -> Option<Assumption> {
        let are_addresses_kept = self.faults.log().kept_addresses()?;
        let warning = self.address_change_warning("`down` and `up`");
        let (effect, subject, text) = if are_addresses_kept {
            (VerdictEffect::Helps, "the same addresses", warning?)
        } else {
            (VerdictEffect::Hinders, "new addresses", warning.or_else(|| self.host_address_note())?)
        };
        Some(Assumption::new(
            AssumptionKind::Interpreted,
            effect,
            format!("{subject} after `down` and `up`"),
            text,
        ))
    }

    /// Warns that a Redis may have another address after the event. Returns `None` unless Sentinels
    /// or Cluster nodes have stored an address that Docker chose.
    fn address_change_warning(&self, event: &str) -> Option<String> {
        let service = self.find_service_with_stored_address(has_dynamic_address)?;
        Some(format!(
            "after {event} Docker may give {} another address; if its peers store the old one, \
             set its `ipv4_address`",
            service.report_name()
        ))
    }

    /// Returns a note that the run gave a new address to a Redis on the host's network, whereas
    /// Docker keeps that address. Returns `None` unless Sentinels or Cluster nodes store such an
    /// address.
    fn host_address_note(&self) -> Option<String> {
        let service = self.find_service_with_stored_address(is_on_host)?;
        Some(format!(
            "{} got a new address here, whereas in Docker it keeps the address of the host",
            service.report_name()
        ))
    }

    /// Returns the first Compose service of a Redis for which `is_wanted` holds. Returns `None` if
    /// the deployment has no Sentinels or Cluster nodes, which would store the address of that
    /// Redis.
    fn find_service_with_stored_address(&self, is_wanted: fn(&Object) -> bool) -> Option<&Object> {
        let servers = &self.deployment.servers;
        let is_on_by_default = false;
        let stores_addresses = servers.iter().any(|server| {
            server.is_sentinel || server.role.config.is_on("cluster-enabled", is_on_by_default)
        });
        if !stores_addresses {
            return None;
        }

        servers
            .iter()
            .filter(|server| !server.is_sentinel)
            .filter_map(|server| self.compose_service_of_role(&server.role))
            .find(|service| is_wanted(service))
    }

    /// Returns the host name of a Redis that this Sentinel looks up again at each connection.
    fn monitored_hostname<'s>(&self, sentinel: &'s roles::Server) -> Option<&'s String> {
        let mut lines = sentinel.config.settings("sentinel").iter();
        if !lines.any(|line| line.values.join(" ").eq_ignore_ascii_case("resolve-hostnames yes")) {
            return None;
        }
        sentinel
            .configured_masters()
            .find(|host| host.parse::<IpAddr>().is_err() && !self.names_docker_host(sentinel, host))
    }

    /// Whether the settings of this server use `name` for the Docker host.
    fn names_docker_host(&self, server: &roles::Server, name: &str) -> bool {
        // If the service's settings contain a name or address of the Docker host, `wiring.uses`
        // holds it.
        self.compose_service_of_role(server)
            .and_then(Object::compose_lifecycle)
            .is_some_and(|lifecycle| lifecycle.wiring.uses.as_deref() == Some(name))
    }

    fn compose_service_of(&self, member: &Member) -> Option<&Object> {
        self.compose_service_of_role(&self.deployment.server(member).ok()?.role)
    }

    fn compose_service_of_role(&self, server: &roles::Server) -> Option<&Object> {
        self.plan.set.get(&server.id.workload).filter(|workload| workload.is_of_compose())
    }

    /// Counts the servers in a stopped container as under the fault `stopped`. Returns whether the
    /// container has any servers.
    fn mark_container_stopped(&self, container: &ContainerRef) -> bool {
        let mut members = self.view().members;
        members.retain(|member| member.pod == container.pod);
        if members.is_empty() {
            return false;
        }

        if members.iter().any(|member| !member.is_sentinel) {
            self.faults.log().add(Fact::RedisStopped);
        }
        self.lasting
            .add(&members, LastingFault::KeptStopped(RestartBarrier::Container(container.clone())));
        true
    }

    /// Lets the stopped pods come back.
    pub(super) async fn lift_barrier(&self, members: &[Member], barrier: RestartBarrier) -> Result {
        let target = self.target();
        match barrier {
            RestartBarrier::Container(container) => {
                self.poll_during(fault::start_container(target, &container, Order::Start)).await
            }
            // An earlier fault suspended the workload, so there is nothing to undo for this one.
            RestartBarrier::Workload(None) => Ok(()),
            RestartBarrier::Workload(Some(suspension)) => {
                self.poll_during(fault::resume_replacement(target, &suspension)).await
            }
            RestartBarrier::Nodes(nodes) => {
                let uncordons = nodes.iter().map(|node| fault::uncordon_node(target, node));
                self.poll_during(try_join_all(uncordons)).await?;
                Ok(())
            }
            // The pods were only frozen. They end now, so that they come back as after a crash.
            RestartBarrier::Frozen if self.restarts_in_place(&members[0])? => {
                self.kill(members).await
            }
            RestartBarrier::Frozen => self.delete(members, Deletion::ByForce).await,
        }
    }

    /// Records that a procedure, such as a runbook, has stopped or started a container. While the
    /// container is stopped, its servers count as under the fault `stopped`.
    pub fn record_stop(&self, container: &ContainerRef, is_stopped: bool) {
        self.lasting.take(|fault| keeps_stopped(fault, container));
        if !is_stopped {
            self.faults.log().add(Fact::StartRequested(container.pod.clone()));
            return;
        }

        let has_servers = self.mark_container_stopped(container);
        if has_servers {
            self.add_fault_detail(FaultDetail::Stop(container.pod.clone()));
        }
    }

    /// Returns all Redis and Sentinel containers in the pods of the victims.
    pub(crate) fn members_in_pods_of(&self, victims: &[Member]) -> Vec<Member> {
        let mut members = self.view().members;
        members.retain(|member| victims.iter().any(|victim| victim.uid == member.uid));
        members
    }

    /// Whether the member's container is started again with the files that it had, and no new pod
    /// takes its place.
    pub(crate) fn restarts_in_place(&self, member: &Member) -> Result<bool> {
        let workload = self.workload_of(member)?;
        Ok(workload.kind == "Pod" || Platform::of(self.plan.set.get(workload)).restarts_in_place)
    }

    fn workload_of(&self, member: &Member) -> Result<&ObjectKey> {
        Ok(&self.deployment.server(member)?.role.id.workload)
    }

    /// Keeps Kubernetes from replacing the victim's pod once it is deleted. Returns
    /// [`RestartBarrier::Frozen`] if that is not possible: the pod then stays, frozen.
    async fn raise_barrier(&self, victim: &Member) -> Result<RestartBarrier> {
        let target = self.target();
        let workload = self.workload_of(victim)?;

        // A pod with `nodeName` needs no scheduler, so nothing could keep it off its node.
        let manifest = self.plan.set.get(workload);
        let is_pinned =
            manifest.is_some_and(|object| object.at("/spec/template/spec/nodeName").is_some());
        if is_pinned || self.restarts_in_place(victim)? || workload.kind == "DaemonSet" {
            return Ok(RestartBarrier::Frozen);
        }

        // Keep the workload from creating a new pod. That needs an edit of the workload, which an
        // operator would undo.
        if self.plan.operator_resource().is_none() && fault::can_suspend(workload) {
            let pod = self.deployment.pod(victim);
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
    async fn freeze_all(&self, members: &[Member]) -> std::result::Result<(), FaultError> {
        let containers: Vec<_> =
            members.iter().map(|member| self.deployment.container(member)).collect();
        let freezes = containers.iter().map(|container| fault::freeze(self.target(), container));
        try_join_all(freezes).await?;
        Ok(())
    }

    /// Records the lasting fault and deletes the pods, unless they have to stay frozen.
    async fn keep_away(
        &self,
        members: &[Member],
        barrier: RestartBarrier,
        deletion: Deletion,
    ) -> Result {
        let stays_frozen = matches!(barrier, RestartBarrier::Frozen);
        self.lasting.add(members, LastingFault::KeptStopped(barrier));
        if stays_frozen { Ok(()) } else { self.delete(members, deletion).await }
    }
}

fn has_liveness_probe(pod: &Value) -> bool {
    json::list(pod, "/spec/containers")
        .iter()
        .any(|container| !container["livenessProbe"].is_null())
}

fn is_on_host(service: &Object) -> bool {
    service.compose().is_some_and(|it| it.network.on_host.is_some())
}

/// Whether Docker chooses the address of this Compose service. On the host's network, a service has
/// the address of the host.
fn has_dynamic_address(service: &Object) -> bool {
    if is_on_host(service) {
        return false;
    }
    service.compose_lifecycle().is_some_and(|lifecycle| lifecycle.wiring.address.is_none())
}

/// Whether the fault keeps this Compose container stopped.
fn keeps_stopped(fault: &LastingFault, container: &ContainerRef) -> bool {
    matches!(fault, LastingFault::KeptStopped(RestartBarrier::Container(stopped)) if stopped == container)
}

#[cfg(test)]
mod tests {
    use super::has_dynamic_address;
    use redis_conformance_manifest::ManifestSet;

    #[rstest::rstest]
    #[case::on_a_bridge("restart: always", true)]
    #[case::on_the_host("network_mode: host", false)]
    #[tokio::test]
    async fn docker_chooses_no_address_on_the_network_of_the_host(
        #[case] field: &str,
        #[case] expected: bool,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("compose.yaml");
        let text = format!("services:\n  redis:\n    image: redis:7\n    {field}\n");
        std::fs::write(&file, text).expect("a Compose file");

        let set = ManifestSet::load(&file).await.expect("a set");
        let service = set.of_kind("Deployment").next().expect("a service");
        assert_eq!(has_dynamic_address(service), expected);
    }
}
