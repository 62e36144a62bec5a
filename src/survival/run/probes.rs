//! Runs the probes of a Redis container as the kubelet would, to learn what they say in one state
//! of Redis.

use super::Run;
use crate::{
    base::wait,
    survival::{Probe, Result, view::Member},
    targets::TargetError,
};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Probe as Spec;
use std::time::Duration;

impl Run {
    /// An answer counts only if `still` says afterwards that Redis is in the same state.
    pub(in crate::survival) async fn try_probes(
        &self,
        member: &Member,
        still: impl AsyncFn() -> Result<bool>,
    ) -> Result<Vec<Probe>> {
        let pod = self.deployment.pod(member);
        let all =
            pod.typed.spec.iter().flat_map(|spec| {
                spec.containers.iter().chain(spec.init_containers.iter().flatten())
            });
        let containers = all.filter(|container| container.name == member.container);
        let specs = containers.flat_map(|container| {
            [
                ("startup", &container.startup_probe),
                ("liveness", &container.liveness_probe),
                ("readiness", &container.readiness_probe),
            ]
        });
        try_join_all(
            specs.filter_map(|(kind, spec)| {
                Some(self.try_probe(member, kind, spec.as_ref()?, &still))
            }),
        )
        .await
    }

    async fn try_probe(
        &self,
        member: &Member,
        kind: &str,
        spec: &Spec,
        still: &impl AsyncFn() -> Result<bool>,
    ) -> Result<Probe> {
        let or = |value: Option<i32>, default| {
            value.map_or(default, |value| u64::from(value.unsigned_abs()))
        };
        let (period, timeout) = (or(spec.period_seconds, 10), or(spec.timeout_seconds, 1));
        let command: Vec<&str> = spec
            .exec
            .iter()
            .flat_map(|exec| exec.command.iter().flatten())
            .map(String::as_str)
            .collect();
        let container = self.deployment.container(member);
        // Redis accepts connections while it loads and while it refuses writes.
        let (mut passes, mut round) = (spec.tcp_socket.as_ref().map(|_| true), period.max(timeout));
        if !command.is_empty() {
            passes = match wait::at_most(
                Duration::from_secs(timeout),
                "a probe",
                self.target().exec(&container, &command, b""),
            )
            .await
            {
                Some(Ok(output)) => Some(output.code == 0),
                // A probe that waits for Redis and one on a busy machine look alike.
                Some(Err(TargetError::Missing(_))) | None => None,
                Some(Err(error)) => return Err(error.into()),
            };
            if !still().await? {
                passes = None;
            }
        }
        if passes.is_some() {
            round = period;
        }
        let allows_ms = (or(spec.initial_delay_seconds, 0) + or(spec.failure_threshold, 3) * round)
            .saturating_mul(1000);
        Ok(Probe { kind: kind.into(), passes, allows_ms })
    }
}
