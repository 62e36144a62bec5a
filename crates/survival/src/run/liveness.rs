//! Finds a liveness probe that restarts a healthy Redis.
//!
//! Such a pod is ready, and its events may be over before the probe's initial delay is. So each
//! probe is tried once. Only if it may fail does the run wait for what the kubelet does.

use super::{
    SurvivalRun,
    probes::{self, COMMAND_NOT_FOUND, exec_command},
    refused_probes,
};
use crate::Result;
use futures::future::try_join_all;
use k8s_openapi::{
    api::core::v1::{Container, Probe},
    apimachinery::pkg::util::intstr::IntOrString,
};
use redis_conformance_base::{image::ImageRef, wait::Poll};
use redis_conformance_manifest::{Workload, json};
use redis_conformance_observation::{
    observation::SettledState,
    view::{HealthProblem, Member, ProblemKind},
};
use serde_json::Value;
use std::time::Duration;

/// A probe that takes this much longer than its timeout hangs, however busy the machine is.
const BUSY_MACHINE_SLACK: Duration = Duration::from_secs(5);

/// Returns the state of the deployment after a liveness probe has restarted one of these
/// members. Returns `None` if no probe does that.
pub(super) async fn await_restart(
    run: &SurvivalRun,
    members: &[Member],
) -> Result<Option<SettledState>> {
    let attempts = members.iter().map(|member| time_until_liveness_fails(run, member));
    let Some(longest_ms) = try_join_all(attempts).await?.into_iter().flatten().max() else {
        return Ok(None);
    };

    let began_ms = run.deployment.now_ms();
    let until_ms = began_ms + longest_ms + run.timeouts.grace_period_ms + run.timeouts.margin_ms;
    run.watch(async |view| {
        let has_restarted = |new: &&Member| members.iter().any(|old| new.is_restart_of(old));
        if let Some(restarted) = view.members.iter().find(has_restarted) {
            let text = format!("{} is restarted although it answers", restarted.pod);
            return Ok(Poll::Ready(Some(SettledState {
                view: view.clone(),
                problems: vec![HealthProblem::new(ProblemKind::Crash, restarted, text)],
                waited_ms: view.at_ms - began_ms,
            })));
        }
        if view.at_ms > until_ms {
            return Ok(Poll::Ready(None));
        }
        Ok(run.keep_waiting("a liveness probe that may fail", until_ms))
    })
    .await
}

/// Returns the milliseconds for which the kubelet tolerates the member's liveness probe, if
/// that probe may fail.
async fn time_until_liveness_fails(run: &SurvivalRun, member: &Member) -> Result<Option<u64>> {
    let pod = run.deployment.pod(member);
    let mut containers = pod.typed.spec.iter().flat_map(|spec| &spec.containers);
    let Some(container) = containers.find(|container| container.name == member.container) else {
        return Ok(None);
    };
    let Some(probe) = &container.liveness_probe else { return Ok(None) };

    let server = run.deployment.server(member)?;
    let workload = run.plan.set.get(&server.role.id.workload);
    let may_fail = if exec_command(probe).is_empty() {
        let port = probed_port(probe, container);
        let role = &server.role;
        let mut own_ports = role.tls.iter().map(|tls| tls.port).chain([role.port]);
        if own_ports.any(|own| port == Some(own.into())) {
            probe.tcp_socket.is_none()
        } else {
            // The probe may ask a sidecar that does not run here.
            let mut as_written = workload
                .and_then(Workload::of)
                .into_iter()
                .flat_map(|workload| workload.containers());
            !as_written.any(|other| {
                server.containers_without_image.iter().any(|name| other.json["name"] == **name)
                    && may_serve(other.json, port)
            })
        }
    } else {
        match probes::exit_code_of_probe(&run.deployment, member, probe, BUSY_MACHINE_SLACK).await?
        {
            Some(0) => false,
            // A vendor's image may have a script that its stand-in lacks. The official image
            // has none.
            Some(COMMAND_NOT_FOUND) => {
                let pointer = format!("{}/image", server.role.id.pointer);
                let image = workload.and_then(|object| object.str_at(&pointer));
                image.is_some_and(|image| {
                    ImageRef::parse(image).is_official()
                        || !run.plan.applied.stand_ins.contains(image)
                })
            }
            _ => {
                refused_probes::try_probe(run, member, "livenessProbe").await?;
                true
            }
        }
    };
    // A probe that hangs uses up its timeout in every round.
    let round_s = probes::period_seconds(probe).max(probes::timeout_seconds(probe));
    Ok(may_fail.then(|| probes::tolerated_ms(probe, round_s)))
}

/// Returns the number of the port to which a TCP or HTTP probe connects.
fn probed_port(probe: &Probe, container: &Container) -> Option<i32> {
    let tcp_port = probe.tcp_socket.as_ref().map(|tcp| &tcp.port);
    match tcp_port.or(probe.http_get.as_ref().map(|http| &http.port))? {
        IntOrString::Int(number) => Some(*number),
        IntOrString::String(name) => {
            let mut ports = container.ports.iter().flatten();
            ports.find(|port| port.name.as_ref() == Some(name)).map(|port| port.container_port)
        }
    }
}

/// Whether the container declares this port, or declares none.
fn may_serve(container: &Value, port: Option<i32>) -> bool {
    let ports = json::list(container, "/ports");
    ports.is_empty()
        || port.is_some_and(|port| ports.iter().any(|own| own["containerPort"] == port))
}
