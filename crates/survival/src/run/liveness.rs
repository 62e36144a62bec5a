//! Finds a liveness probe that restarts a healthy Redis.
//!
//! Such a pod is ready, and its events may be over before the probe's initial delay is. So each
//! probe is tried once. Only if it may fail does the run wait for what the kubelet does.

use super::{
    SurvivalRun,
    probes::{self, exec_command},
};
use crate::Result;
use futures::future::try_join_all;
use k8s_openapi::{
    api::core::v1::{Container, TCPSocketAction},
    apimachinery::pkg::util::intstr::IntOrString,
};
use redis_conformance_base::wait::Poll;
use redis_conformance_manifest::roles::Server;
use redis_conformance_observation::{
    observation::SettledState,
    view::{HealthProblem, Member, ProblemKind},
};

impl SurvivalRun {
    /// Returns the state of the deployment after a liveness probe has restarted one of these
    /// members. Returns `None` if no probe does that.
    pub(super) async fn await_liveness_restart(
        &self,
        members: &[Member],
    ) -> Result<Option<SettledState>> {
        let attempts = members.iter().map(|member| self.time_until_liveness_fails(member));
        let Some(longest_ms) = try_join_all(attempts).await?.into_iter().flatten().max() else {
            return Ok(None);
        };

        let began_ms = self.deployment.now_ms();
        let until_ms =
            began_ms + longest_ms + self.timeouts.grace_period_ms + self.timeouts.margin_ms;
        self.watch(async |view| {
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
            Ok(self.keep_waiting("a liveness probe that may fail", until_ms))
        })
        .await
    }

    /// Returns the milliseconds for which the kubelet tolerates the member's liveness probe, if
    /// that probe may fail.
    async fn time_until_liveness_fails(&self, member: &Member) -> Result<Option<u64>> {
        let pod = self.deployment.pod(member);
        let mut containers = pod.typed.spec.iter().flat_map(|spec| &spec.containers);
        let Some(container) = containers.find(|container| container.name == member.container)
        else {
            return Ok(None);
        };
        let Some(probe) = &container.liveness_probe else { return Ok(None) };

        let server = self.deployment.server(member)?;
        let may_fail = if !exec_command(probe).is_empty() {
            self.exec_probe(member, probe).await? == Some(false)
        } else if server.containers_without_image.is_empty() {
            !probe.tcp_socket.as_ref().is_some_and(|tcp| reaches(tcp, container, &server.role))
        } else {
            // The probe may ask a sidecar that does not run here.
            false
        };
        Ok(may_fail.then(|| probes::tolerated_ms(probe, probes::period_seconds(probe))))
    }
}

/// Whether the probe connects to a port of the server itself.
fn reaches(probe: &TCPSocketAction, container: &Container, server: &Server) -> bool {
    let port = match &probe.port {
        IntOrString::Int(number) => Some(*number),
        IntOrString::String(name) => {
            let mut ports = container.ports.iter().flatten();
            ports.find(|port| port.name.as_ref() == Some(name)).map(|port| port.container_port)
        }
    };
    let mut own_ports = server.tls.iter().map(|tls| tls.port).chain([server.port]);
    own_ports.any(|own| port == Some(own.into()))
}
