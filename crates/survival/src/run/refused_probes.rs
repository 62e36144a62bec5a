//! Finds a probe that fails because Redis refuses its login, or because a Sentinel can never reach
//! its quorum, so that a run need not wait until the kubelet gives up.
//!
//! A probe often hides the reply, as in `redis-cli ping | grep PONG`. So the run executes it, and
//! asks Redis whether it has refused a login meanwhile.

use super::{SurvivalRun, info, probes};
use crate::{Result, deadline::WaitProgress};
use k8s_openapi::api::core::v1::Probe;
use redis_conformance_base::wait::pause;
use redis_conformance_observation::{
    observation::RefusedProbe,
    view::{HealthView, Member},
};
use redis_conformance_target::status::{ContainerStatus, container_spec};
use serde::Deserialize as _;
use std::time::{Duration, Instant};

/// How long a wait must be without progress before the probes are tried, and tried again.
const TRIAL_INTERVAL_MS: u64 = 2000;

/// What Redis does with the login of a probe.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ProbeLogin {
    Refused,
    NotRefused,
    /// Redis does not answer, or also refuses other clients.
    Unknown,
}

/// Tries the probe that keeps each running Redis from being ready. A refusal is final once it has
/// outlasted the margin, in which a Job may still create the probe's user.
pub(super) async fn try_blocking_probes(
    run: &SurvivalRun,
    progress: &mut WaitProgress,
    view: &HealthView,
) -> Result {
    if view.at_ms < progress.last_milestone_ms.max(progress.probes_tried_ms) + TRIAL_INTERVAL_MS {
        return Ok(());
    }
    progress.probes_tried_ms = view.at_ms;
    progress.has_refused_probe = has_hopeless_quorum_probe(run, progress, view);
    let is_past_margin = view.at_ms > progress.last_milestone_ms + run.timeouts.margin_ms;

    for (member, _) in view.redis().filter(|(member, _)| !member.ready && !member.terminating) {
        let pod = run.deployment.pod(member);
        let status = ContainerStatus::for_container(&pod.json, &member.container);
        let field = if status.started { "readinessProbe" } else { "startupProbe" };
        let key = (member.uid.clone(), member.container.clone(), field);
        if status.ready || progress.admitted_probes.contains(&key) {
            continue;
        }

        match try_probe(run, member, field).await? {
            ProbeLogin::NotRefused => _ = progress.admitted_probes.insert(key),
            ProbeLogin::Refused => progress.has_refused_probe |= is_past_margin,
            ProbeLogin::Unknown => {}
        }
    }
    Ok(())
}

/// Whether a Sentinel is not ready because its probe asks for a quorum above the number of all
/// Sentinels in the manifests.
fn has_hopeless_quorum_probe(
    run: &SurvivalRun,
    progress: &WaitProgress,
    view: &HealthView,
) -> bool {
    let replicas = run.plan.roles.sentinels.iter().map(|sentinel| sentinel.server.replicas);
    let Some(declared) = sentinel_count(replicas) else { return false };

    for (member, monitor) in view.monitors() {
        if monitor.quorum <= declared || member.ready || member.terminating {
            continue;
        }

        let pod = run.deployment.pod(member);
        let status = ContainerStatus::for_container(&pod.json, &member.container);
        let field = if status.started { "readinessProbe" } else { "startupProbe" };
        let Some(container) = container_spec(&pod.json, &member.container) else { continue };
        let Ok(probe) = Probe::deserialize(&container[field]) else { continue };

        let since_ms = progress.last_milestone_ms + run.timeouts.margin_ms;
        if !status.ready && has_asked_for_quorum(&probe, view.at_ms.saturating_sub(since_ms)) {
            return true;
        }
    }
    false
}

/// Adds up the replicas of the Sentinel containers. Without any, the number is unknown, because the
/// container of Redis may start a Sentinel too.
fn sentinel_count(replicas: impl Iterator<Item = Option<u64>>) -> Option<u64> {
    replicas.sum::<Option<u64>>().filter(|count| *count > 0)
}

/// Whether the probe runs `SENTINEL CKQUORUM`, and the kubelet has begun it within `waited_ms`.
fn has_asked_for_quorum(probe: &Probe, waited_ms: u64) -> bool {
    let first_attempt_s =
        probes::field_or(probe.initial_delay_seconds, 0) + probes::period_seconds(probe);
    let command = probes::exec_command(probe).join(" ").to_lowercase();
    command.contains("ckquorum") && waited_ms > first_attempt_s * 1000
}

/// Finds out whether Redis refuses the probe in this field of its container, and records that.
pub(super) async fn try_probe(
    run: &SurvivalRun,
    member: &Member,
    field: &str,
) -> Result<ProbeLogin> {
    let pod = run.deployment.pod(member);
    let spec = container_spec(&pod.json, &member.container).map(|container| &container[field]);
    let Some(spec) = spec.filter(|spec| spec["exec"].is_object()) else {
        return Ok(ProbeLogin::NotRefused);
    };

    let spec = Probe::deserialize(spec)?;
    let mut login = attempt(run, member, &spec).await?;
    // Another client may be refused by chance during one attempt.
    if login == ProbeLogin::Refused {
        login = attempt(run, member, &spec).await?;
    }

    if login != ProbeLogin::Unknown {
        let probe = RefusedProbe {
            pod: member.pod.clone(),
            container: member.container.clone(),
            field: field.to_owned(),
        };
        let probes = &mut run.recorder.edit().refused_probes;
        probes.retain(|other| *other != probe);
        probes.extend((login == ProbeLogin::Refused).then_some(probe));
    }
    Ok(login)
}

/// Counts the refused logins while the probe runs, and then for as long without it.
async fn attempt(run: &SurvivalRun, member: &Member, probe: &Probe) -> Result<ProbeLogin> {
    let Some(before) = info::read(&run.deployment, member).await? else {
        return Ok(ProbeLogin::Unknown);
    };
    let began = Instant::now();
    let code = probes::exit_code_of_probe(&run.deployment, member, probe, Duration::ZERO).await?;
    let Some(after) = info::read(&run.deployment, member).await? else {
        return Ok(ProbeLogin::Unknown);
    };
    if code == Some(0) || after.refused_logins() == before.refused_logins() {
        return Ok(ProbeLogin::NotRefused);
    }

    pause(began.elapsed()).await;
    let later = info::read(&run.deployment, member).await?;
    let are_others_silent =
        later.is_some_and(|later| later.refused_logins() == after.refused_logins());
    Ok(if code.is_some() && are_others_silent { ProbeLogin::Refused } else { ProbeLogin::Unknown })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn sentinels_without_a_container_of_their_own_are_not_counted_as_none() {
        assert_eq!(sentinel_count(std::iter::empty()), None);
        assert_eq!(sentinel_count([Some(2), None].into_iter()), None);
        assert_eq!(sentinel_count([Some(2), Some(1)].into_iter()), Some(3));
    }

    #[rstest::rstest]
    #[case::after_its_first_attempt("redis-cli SENTINEL CKQUORUM main", 32_000, true)]
    #[case::within_its_initial_delay("redis-cli SENTINEL CKQUORUM main", 20_000, false)]
    #[case::another_command("redis-cli ping", 32_000, false)]
    fn only_a_quorum_probe_that_has_run_ends_the_wait(
        #[case] script: &str,
        #[case] waited_ms: u64,
        #[case] ends: bool,
    ) {
        let exec = json!({ "command": ["sh", "-c", script] });
        let spec = json!({ "exec": exec, "initialDelaySeconds": 30, "periodSeconds": 1 });
        let probe = Probe::deserialize(&spec).expect("a probe");
        assert_eq!(has_asked_for_quorum(&probe, waited_ms), ends);
    }
}
