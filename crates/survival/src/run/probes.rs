//! Runs the probes of a Redis container as the kubelet would, to learn whether they pass while
//! Redis is in a certain state, such as loading its data.
//!
//! A [`Probe`] is the result for one probe: whether it passes, and for how long it may fail before
//! the kubelet acts.

use crate::{Result, SurvivalError, deployment::LiveDeployment};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Probe as ProbeSpec;
use redis_conformance_base::wait;
use redis_conformance_manifest::{json::list, probe_command};
use redis_conformance_observation::{capacity::Probe, view::Member};
use redis_conformance_target::TargetError;
use serde_json::json;
use std::time::Duration;

// Kubernetes' defaults for the fields of a probe.
const DEFAULT_PERIOD_SECONDS: u64 = 10;
const DEFAULT_TIMEOUT_SECONDS: u64 = 1;
const DEFAULT_INITIAL_DELAY_SECONDS: u64 = 0;
const DEFAULT_FAILURE_THRESHOLD: u64 = 3;

pub(super) const COMMAND_NOT_FOUND: i32 = 127;

/// Returns a numeric field of a probe. `default` is Kubernetes' value for a field that is not set.
pub(super) fn field_or(value: Option<i32>, default: u64) -> u64 {
    value.map_or(default, |value| u64::from(value.unsigned_abs()))
}

pub(super) fn period_seconds(spec: &ProbeSpec) -> u64 {
    field_or(spec.period_seconds, DEFAULT_PERIOD_SECONDS)
}

pub(super) fn timeout_seconds(spec: &ProbeSpec) -> u64 {
    field_or(spec.timeout_seconds, DEFAULT_TIMEOUT_SECONDS)
}

/// Returns how long a probe may fail after a start, if each of its rounds takes `round_s` seconds.
pub(super) fn tolerated_ms(spec: &ProbeSpec, round_s: u64) -> u64 {
    let initial_delay_s = field_or(spec.initial_delay_seconds, DEFAULT_INITIAL_DELAY_SECONDS);
    let failure_threshold = field_or(spec.failure_threshold, DEFAULT_FAILURE_THRESHOLD);
    (initial_delay_s + failure_threshold * round_s).saturating_mul(1000)
}

/// Returns the command of an `exec` probe. It is empty for any other probe.
pub(super) fn exec_command(spec: &ProbeSpec) -> Vec<&str> {
    let words = spec.exec.iter().flat_map(|exec| exec.command.iter().flatten());
    words.map(String::as_str).collect()
}

/// Runs all probes of the member's container at once. The result of a command counts only if
/// `is_in_same_state` confirms afterwards that the state of Redis has not changed.
pub(crate) async fn try_all(
    deployment: &LiveDeployment,
    member: &Member,
    is_in_same_state: impl AsyncFn() -> Result<bool>,
) -> Result<Vec<Probe>> {
    let pod = deployment.pod(member);
    let Some(container) = pod.container(&member.container) else { return Ok(Vec::new()) };
    let probes = [
        ("startup", &container.startup_probe),
        ("liveness", &container.liveness_probe),
        ("readiness", &container.readiness_probe),
    ];
    let attempts = probes.into_iter().filter_map(|(kind, spec)| {
        Some(try_probe(deployment, member, kind, spec.as_ref()?, &is_in_same_state))
    });
    try_join_all(attempts).await
}

/// Runs one probe once. In the result, `passes` is `None` if it is unknown whether the probe
/// passes.
async fn try_probe(
    deployment: &LiveDeployment,
    member: &Member,
    kind: &str,
    spec: &ProbeSpec,
    is_in_same_state: &impl AsyncFn() -> Result<bool>,
) -> Result<Probe> {
    let passes = if !exec_command(spec).is_empty() {
        let passes = exec_probe(deployment, member, spec).await?;
        if is_in_same_state().await? { passes } else { None }
    } else if spec.tcp_socket.is_some() {
        // Redis accepts connections while it loads and while it refuses writes.
        Some(true)
    } else {
        None
    };

    // A probe without a result may use up its timeout in every round.
    let period_s = period_seconds(spec);
    let round_s = if passes.is_some() { period_s } else { period_s.max(timeout_seconds(spec)) };
    Ok(Probe { kind: kind.into(), passes, allows_ms: tolerated_ms(spec, round_s) })
}

/// Returns whether the probe's command succeeds. `None` if it times out, if its program is
/// missing, or if the container is gone.
async fn exec_probe(
    deployment: &LiveDeployment,
    member: &Member,
    spec: &ProbeSpec,
) -> Result<Option<bool>> {
    // A timeout proves nothing: the probe may wait for Redis, or the machine may be busy. And
    // the real image may have a program that its stand-in lacks.
    let code = exit_code_of_probe(deployment, member, spec, Duration::ZERO).await?;
    Ok(code.filter(|code| *code != COMMAND_NOT_FOUND).map(|code| code == 0))
}

/// Returns the probe's command as the kubelet runs it in the member's container.
fn expanded_command(
    deployment: &LiveDeployment,
    member: &Member,
    spec: &ProbeSpec,
) -> Result<Vec<String>> {
    let container = json!(deployment.pod(member).container(&member.container));
    probe_command(&json!(spec), list(&container, "/env"))
        .map_err(|refusal| SurvivalError::Undecided(format!("the command of a probe {refusal}")))
}

/// Runs the probe's command. Returns `None` if it exceeds its timeout by more than `slack`, or
/// if the container is gone.
pub(super) async fn exit_code_of_probe(
    deployment: &LiveDeployment,
    member: &Member,
    spec: &ProbeSpec,
    slack: Duration,
) -> Result<Option<i32>> {
    let words = expanded_command(deployment, member, spec)?;
    let command: Vec<&str> = words.iter().map(String::as_str).collect();
    let timeout = Duration::from_secs(timeout_seconds(spec)) + slack;
    let container = deployment.container(member);
    let execution = deployment.target.exec(&container, &command, b"");
    match wait::at_most(timeout, "a probe", execution).await {
        Some(Ok(output)) => Ok(Some(output.code)),
        Some(Err(TargetError::Missing(_))) | None => Ok(None),
        Some(Err(error)) => Err(error.into()),
    }
}
