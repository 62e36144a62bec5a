//! Runs the probes of a Redis container as the kubelet would, to learn whether they pass while
//! Redis is in a certain state, such as loading its data.

use super::SurvivalRun;
use crate::{
    base::wait,
    survival::{Probe, Result, view::Member},
    targets::TargetError,
};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Probe as ProbeSpec;
use std::time::Duration;

/// Returns a numeric field of a probe. `default` is Kubernetes' value for a field that is not set.
pub(super) fn field_or(value: Option<i32>, default: u64) -> u64 {
    value.map_or(default, |value| u64::from(value.unsigned_abs()))
}

impl SurvivalRun {
    /// Runs all probes of the member's container at once. The result of a command counts only if
    /// `is_in_same_state` confirms afterwards that the state of Redis has not changed.
    pub(in crate::survival) async fn try_probes(
        &self,
        member: &Member,
        is_in_same_state: impl AsyncFn() -> Result<bool>,
    ) -> Result<Vec<Probe>> {
        let pod = self.deployment.pod(member);
        let Some(pod_spec) = &pod.typed.spec else { return Ok(Vec::new()) };
        let containers =
            pod_spec.containers.iter().chain(pod_spec.init_containers.iter().flatten());

        let mut attempts = Vec::new();
        for container in containers.filter(|container| container.name == member.container) {
            let probes = [
                ("startup", &container.startup_probe),
                ("liveness", &container.liveness_probe),
                ("readiness", &container.readiness_probe),
            ];
            for (kind, spec) in probes {
                if let Some(spec) = spec {
                    attempts.push(self.try_probe(member, kind, spec, &is_in_same_state));
                }
            }
        }
        try_join_all(attempts).await
    }

    async fn try_probe(
        &self,
        member: &Member,
        kind: &str,
        spec: &ProbeSpec,
        is_in_same_state: &impl AsyncFn() -> Result<bool>,
    ) -> Result<Probe> {
        let period_s = field_or(spec.period_seconds, 10);
        let timeout_s = field_or(spec.timeout_seconds, 1);
        let command: Vec<&str> = match &spec.exec {
            Some(exec) => exec.command.iter().flatten().map(String::as_str).collect(),
            None => Vec::new(),
        };

        let passes = if !command.is_empty() {
            let passes = self.exec_probe(member, &command, Duration::from_secs(timeout_s)).await?;
            if is_in_same_state().await? { passes } else { None }
        } else if spec.tcp_socket.is_some() {
            // Redis accepts connections while it loads and while it refuses writes.
            Some(true)
        } else {
            None
        };

        // A probe without a result may use up its timeout in every round.
        let round_s = if passes.is_some() { period_s } else { period_s.max(timeout_s) };
        let allows_s =
            field_or(spec.initial_delay_seconds, 0) + field_or(spec.failure_threshold, 3) * round_s;
        Ok(Probe { kind: kind.into(), passes, allows_ms: allows_s.saturating_mul(1000) })
    }

    /// Returns whether the command succeeds. `None` if it times out or the container is gone.
    async fn exec_probe(
        &self,
        member: &Member,
        command: &[&str],
        timeout: Duration,
    ) -> Result<Option<bool>> {
        let container = self.deployment.container(member);
        let execution = self.target().exec(&container, command, b"");
        match wait::at_most(timeout, "a probe", execution).await {
            Some(Ok(output)) => Ok(Some(output.code == 0)),
            // A probe that waits for Redis and one on a busy machine look alike.
            Some(Err(TargetError::Missing(_))) | None => Ok(None),
            Some(Err(error)) => Err(error.into()),
        }
    }
}
