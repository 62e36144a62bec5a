//! Makes the target treat Compose containers as Docker would, and says where Docker may still
//! behave differently from the run.
//!
//! An [`Order`] tells the target what to do with a container once it has exited. A pass may depend
//! on an [`Assumption`] with [`VerdictEffect::Helps`], and one with [`VerdictEffect::Hinders`] can
//! explain a failure.

use super::{SurvivalPlan, SurvivalRun};
use crate::{Result, deployment::LiveDeployment, fault};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect};
use redis_conformance_manifest::{Object, compose::Restart, roles};
use redis_conformance_observation::{
    log::{Fact, FaultLog},
    observation::EventObservation,
    view::Member,
};
use redis_conformance_target::{Order, TargetError};
use std::net::IpAddr;

pub(super) const SIGKILL_EXIT_CODE: i32 = 137;

/// Tells the target to start the Compose containers among the members again once they exit.
/// This models the `docker compose up` that follows an event that ends a container.
pub(super) async fn request_restarts(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    members: &[Member],
) -> Result {
    for member in members.iter().filter(|member| service_of(plan, deployment, member).is_some()) {
        fault::restart_after_next_exit(deployment.target.as_ref(), &deployment.container(member))
            .await?;
    }
    Ok(())
}

/// Returns the Compose service of a server that has ended, and that no restart policy starts.
pub fn service_left_stopped(run: &SurvivalRun) -> Option<&Object> {
    let view = run.view();
    let member =
        view.members.iter().find(|member| run.faults.log().is_left_stopped(&member.pod))?;
    service_of(&run.plan, &run.deployment, member)
}

/// Returns the Compose service of a Redis or Sentinel that is back only because the run started
/// it again. Docker would have left it stopped.
pub fn service_restarted_by_run(run: &SurvivalRun) -> Option<&Object> {
    let view = run.view();
    let member = view.members.iter().find(|member| {
        has_restarted_unrequested(run.faults.log(), &run.observation(), member)
            && !would_docker_restart(run, member)
    })?;
    service_of(&run.plan, &run.deployment, member)
}

/// Whether the member has restarted after a fault, and no start was requested since that fault.
fn has_restarted_unrequested(
    log: &FaultLog,
    observation: &EventObservation,
    member: &Member,
) -> bool {
    let fault_count = log.faults_since_start_of(&member.pod);
    let faults = observation.faults.iter().rev().take(fault_count);
    faults
        .filter(|fault| fault.pods.contains(&member.pod))
        .filter_map(|fault| observation.view_before(fault))
        .flat_map(|before| &before.members)
        .filter(|old| old.uid == member.uid && old.container == member.container)
        .any(|old| old.restarts < member.restarts)
}

/// Whether the member's restart policy covers its last exit. True for any Kubernetes pod.
fn would_docker_restart(run: &SurvivalRun, member: &Member) -> bool {
    let lifecycle =
        service_of(&run.plan, &run.deployment, member).and_then(Object::compose_lifecycle);
    let Some(lifecycle) = lifecycle else { return true };

    // Only a power cut records how many unsynced bytes were dropped.
    let had_power_cut = run
        .observation()
        .capacity
        .as_ref()
        .is_some_and(|capacity| capacity.dropped_bytes.is_some());
    if had_power_cut || run.faults.log().has(&Fact::NodeStopped(member.pod.clone())) {
        return lifecycle.restart == Restart::Always;
    }

    let exit_code = member.last_exit.as_ref().map_or(SIGKILL_EXIT_CODE, |(_, code)| *code);
    lifecycle.restart.restarts_after(exit_code)
}

/// Returns the assumption that the DNS lookup of a stopped Redis fails fast. Returns `None`
/// unless a Redis container was stopped and Sentinels monitor a Redis by name.
pub fn dns_lookup_assumption(run: &SurvivalRun) -> Option<Assumption> {
    if !run.faults.log().has(&Fact::RedisStopped) {
        return None;
    }

    let mut sentinels = run.deployment.servers.iter().filter(|server| server.is_sentinel);
    let name = sentinels.find_map(|sentinel| monitored_hostname(&run.plan, &sentinel.role))?;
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
pub(super) async fn keep_addresses(
    deployment: &LiveDeployment,
    log: &FaultLog,
    members: &[Member],
) -> Result {
    for member in members {
        let container = deployment.container(member);
        let result = deployment.target.order(&container, Order::Remove).await;
        // A target that follows this order gives the next pod the same address. One that does
        // not support it gives a new address. The report states which it was.
        log.add(Fact::AddressesKept(result.is_ok()));
        match result {
            Ok(()) | Err(TargetError::Unsupported(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Returns the assumption that Compose containers keep their addresses over a reboot. Returns
/// `None` unless their host was stopped, and Sentinels or Cluster nodes store the addresses.
pub fn reboot_address_assumption(run: &SurvivalRun) -> Option<Assumption> {
    if !run.faults.log().has_stopped_a_node() {
        return None;
    }
    let text = address_change_warning(&run.plan, &run.deployment, "a reboot")?;
    Some(Assumption::new(
        AssumptionKind::Interpreted,
        VerdictEffect::Helps,
        "the same addresses after a reboot",
        text,
    ))
}

/// Returns the assumption about the addresses of Compose containers after `down` and `up`. On a
/// Kubernetes cluster all addresses change, whereas Docker may keep them.
pub fn down_address_assumption(run: &SurvivalRun) -> Option<Assumption> {
    let are_addresses_kept = run.faults.log().kept_addresses()?;
    let warning = address_change_warning(&run.plan, &run.deployment, "`down` and `up`");
    let (effect, subject, text) = if are_addresses_kept {
        (VerdictEffect::Helps, "the same addresses", warning?)
    } else {
        (
            VerdictEffect::Hinders,
            "new addresses",
            warning.or_else(|| host_address_note(&run.plan, &run.deployment))?,
        )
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
fn address_change_warning(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    event: &str,
) -> Option<String> {
    let service = find_service_with_stored_address(plan, deployment, has_dynamic_address)?;
    Some(format!(
        "after {event} Docker may give {} another address; if its peers store the old one, \
         set its `ipv4_address`",
        service.report_name()
    ))
}

/// Returns a note that the run gave a new address to a Redis on the host's network, whereas
/// Docker keeps that address. Returns `None` unless Sentinels or Cluster nodes store such an
/// address.
fn host_address_note(plan: &SurvivalPlan, deployment: &LiveDeployment) -> Option<String> {
    let service = find_service_with_stored_address(plan, deployment, is_on_host)?;
    Some(format!(
        "{} got a new address here, whereas in Docker it keeps the address of the host",
        service.report_name()
    ))
}

/// Returns the first Compose service of a Redis for which `is_wanted` holds. Returns `None` if
/// the deployment has no Sentinels or Cluster nodes, which would store the address of that
/// Redis.
fn find_service_with_stored_address<'a>(
    plan: &'a SurvivalPlan,
    deployment: &LiveDeployment,
    is_wanted: fn(&Object) -> bool,
) -> Option<&'a Object> {
    let servers = &deployment.servers;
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
        .filter_map(|server| service_of_role(plan, &server.role))
        .find(|service| is_wanted(service))
}

/// Returns the host name of a Redis that this Sentinel looks up again at each connection.
fn monitored_hostname<'s>(plan: &SurvivalPlan, sentinel: &'s roles::Server) -> Option<&'s String> {
    let mut lines = sentinel.config.settings("sentinel").iter();
    if !lines.any(|line| line.values.join(" ").eq_ignore_ascii_case("resolve-hostnames yes")) {
        return None;
    }
    sentinel
        .configured_masters()
        .find(|host| host.parse::<IpAddr>().is_err() && !names_docker_host(plan, sentinel, host))
}

/// Whether the settings of this server use `name` for the Docker host.
fn names_docker_host(plan: &SurvivalPlan, server: &roles::Server, name: &str) -> bool {
    // If the service's settings contain a name or address of the Docker host, `wiring.uses`
    // holds it.
    service_of_role(plan, server)
        .and_then(Object::compose_lifecycle)
        .is_some_and(|lifecycle| lifecycle.wiring.uses.as_deref() == Some(name))
}

pub(super) fn service_of<'a>(
    plan: &'a SurvivalPlan,
    deployment: &LiveDeployment,
    member: &Member,
) -> Option<&'a Object> {
    service_of_role(plan, &deployment.server(member).ok()?.role)
}

fn service_of_role<'a>(plan: &'a SurvivalPlan, server: &roles::Server) -> Option<&'a Object> {
    plan.set.get(&server.id.workload).filter(|workload| workload.is_of_compose())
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
