//! Finds out which Kubernetes features the cluster enforces, by trying them on helper pods.
//!
//! An API server accepts a memory limit or a NetworkPolicy even if nothing enforces it. This file
//! probes memory limits and `runAsUser`; its submodule probes PodDisruptionBudgets, and
//! `network` NetworkPolicies. Each result is cached for the run.
//!
//! A canary is a helper pod on which a feature is tried. It runs this same program with a hidden
//! subcommand.

mod budgets;

use super::{
    cluster::{Cluster, EnforcementCheck, ProbeResults},
    error::cluster_failure,
    helper_pod::{
        HelperPod, NOBODY_UID, POD_START_TIMEOUT, image_pull_error, restricted_pod,
        scheduler_message,
    },
};
use anyhow::anyhow;
use redis_conformance_base::wait::Look;
use redis_conformance_images::GLUTTON;
use redis_conformance_manifest::json;
use redis_conformance_target::{
    TargetError,
    status::{ContainerState, ContainerStatus},
};
use serde_json::{Value, json};
use std::time::Duration;

/// The `runAsUser` of the probe pod, unless its namespace requires another. No image has it.
const PROBE_USER: i64 = 54321;
/// How long the probe pod may take to start and exit.
const PROBE_TIMEOUT: Duration = Duration::from_secs(120);
/// The exit code of a process that was killed with `SIGKILL`.
const EXIT_KILLED: i32 = 137;

/// `Ok` if the cluster enforces a feature. Otherwise, the error describes what happened instead.
pub(super) type ProbeVerdict = Result<(), String>;

/// Formats the error of a failed probe with all its causes, so that it can be cached.
pub(super) fn failure_message(error: TargetError) -> String {
    format!("{:#}", anyhow::Error::from(error))
}

/// Returns the verdict of a cached probe, or an error if the probe itself failed.
///
/// An [`EnforcementCheck`] is a `Result` whose value is a [`ProbeVerdict`], and whose error says
/// why the probe could not be run to its end.
pub(super) fn probe_verdict(outcome: EnforcementCheck) -> Result<ProbeVerdict, TargetError> {
    outcome
        .map_err(|reason| cluster_failure("trying what the cluster carries out", anyhow!(reason)))
}

/// Returns a note for the user about an applied object that depends on the probed feature, or
/// `None` if the cluster enforces the feature.
pub(super) fn enforcement_remark(outcome: EnforcementCheck) -> Option<String> {
    match outcome {
        Ok(Ok(())) => None,
        Ok(Err(observation)) => {
            Some(format!("accepted, but this cluster does not enforce it: {observation}"))
        }
        Err(reason) => Some(format!(
            "accepted, and whether this cluster enforces it could not be found out: {reason}"
        )),
    }
}

/// Checks whether a canary pod is ready. The inner error says why it never will be.
fn poll_canary_ready(pod: &Value) -> Look<Result<(), String>> {
    // `Look::Ready` ends the polling, here also for a pod that has failed.
    if let Some(reason) = image_pull_error(pod) {
        return Look::Ready(Err(format!("the cluster cannot have its image: {reason}")));
    }
    match ContainerStatus::first_main(pod).state {
        // A canary should keep running. It exits, for example, if its image has an older version
        // of this program, which lacks the subcommand.
        ended @ ContainerState::Terminated(_) => {
            Look::Ready(Err(format!("it has {ended}; the client image must be of this version")))
        }
        _ if json::holds(pod, "Ready") => Look::Ready(Ok(())),
        state => Look::NotYet(format!("{} {state}", scheduler_message(pod))),
    }
}

/// Checks whether a pod's container has exited, and returns the reason and the exit code.
fn poll_exit(pod: &Value) -> Look<(String, i32)> {
    match ContainerStatus::first_main(pod).state {
        ContainerState::Terminated(exit) => Look::Ready((exit.reason.to_owned(), exit.code)),
        state => Look::NotYet(state.to_string()),
    }
}

impl Cluster {
    /// Returns whether the cluster enforces memory limits and `runAsUser`. The first call runs the
    /// probe pod. If that fails or is cancelled, the next call tries again.
    pub(super) async fn probe_results(&self) -> Result<ProbeResults, TargetError> {
        self.probe_results.get_or_try_init(|| self.run_probe_pod()).await.cloned()
    }

    /// Returns the manifest of a canary. `arguments` are its hidden subcommand and the arguments of
    /// that.
    pub(super) fn canary_manifest(&self, name: &str, arguments: &[&str]) -> Value {
        let container = json!({
            "name": "canary",
            "image": self.info.client_image,
            "imagePullPolicy": "IfNotPresent",
            "args": arguments,
            "resources": {
                "requests": { "cpu": "10m", "memory": "32Mi" },
                "limits": { "cpu": "200m", "memory": "64Mi" },
            },
        });
        restricted_pod(name, NOBODY_UID, container)
    }

    /// Starts a canary and waits until it is ready.
    async fn start_canary(
        &self,
        name: &str,
        arguments: &[&str],
    ) -> Result<HelperPod<'_>, TargetError> {
        let namespace = self.ensure_run_namespace().await?;
        let pod =
            HelperPod::create(self, &namespace, self.canary_manifest(name, arguments)).await?;

        let readiness = pod
            .wait_until(POD_START_TIMEOUT, &format!("pod {name} to run"), poll_canary_ready)
            .await;
        let error = match readiness {
            Ok(Ok(())) => return Ok(pod),
            Ok(Err(reason)) => cluster_failure(format!("running pod {name}"), anyhow!(reason)),
            Err(error) => error,
        };
        pod.delete().await;
        Err(error)
    }

    /// Runs a pod with `runAsUser` and a memory limit. Its subcommand, `GLUTTON`, prints its user
    /// ID, and then allocates more memory than the limit allows.
    async fn run_probe_pod(&self) -> Result<ProbeResults, TargetError> {
        let container = json!({
            "name": "probe",
            "image": self.info.client_image,
            "imagePullPolicy": "IfNotPresent",
            "args": [GLUTTON],
            "resources": { "limits": { "memory": "64Mi", "cpu": "500m" } },
        });
        let namespace = self.ensure_run_namespace().await?;
        let user = self.required_user(&namespace).await?.unwrap_or(PROBE_USER);
        let manifest = restricted_pod("redis-conformance-probe", user, container);
        let pod = HelperPod::create(self, &namespace, manifest).await?;

        let (exit_reason, exit_code) = pod
            .wait_until(PROBE_TIMEOUT, "the pod that probes the cluster to end", poll_exit)
            .await?;
        let log = pod.log().await?;
        pod.delete().await;

        Ok(judge(user, &exit_reason, exit_code, &log))
    }
}

/// Derives both verdicts from the probe pod's exit and log.
fn judge(user: i64, exit_reason: &str, exit_code: i32, log: &str) -> ProbeResults {
    let expected_line = format!("uid {user}");
    let user_verdict = if log.lines().any(|line| line == expected_line) {
        Ok(())
    } else {
        let first_line = log.lines().next().unwrap_or_default();
        Err(format!("a pod with runAsUser {user} says {first_line:?}"))
    };

    // The kubelet may miss that the kernel killed the process for its memory. The reason is then
    // not `OOMKilled`, and only the exit code shows the kill.
    let memory_verdict = if exit_reason == "OOMKilled" || exit_code == EXIT_KILLED {
        Ok(())
    } else {
        Err(format!(
            "a pod that takes more than its limit of 64Mi ends with {exit_reason:?}, exit code \
             {exit_code}"
        ))
    };

    ProbeResults { memory: memory_verdict, user: user_verdict }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_not_carried_out_is_remarked_on_and_only_what_is_unclear_is_broken() {
        assert!(
            probe_verdict(Ok(Ok(()))).is_ok_and(|decided| decided.is_ok())
                && enforcement_remark(Ok(Ok(()))).is_none()
        );
        let ignored: EnforcementCheck = Ok(Err("they get through".into()));
        assert_eq!(
            probe_verdict(ignored.clone()).expect("an answer"),
            Err("they get through".into())
        );
        assert_eq!(
            enforcement_remark(ignored).as_deref(),
            Some("accepted, but this cluster does not enforce it: they get through")
        );
        let unclear: EnforcementCheck = Err(failure_message(cluster_failure(
            "making a pod",
            anyhow::anyhow!("exceeded quota"),
        )));
        assert!(
            probe_verdict(unclear.clone()).is_err()
                && enforcement_remark(unclear)
                    .is_some_and(|remark| remark.ends_with("making a pod: exceeded quota"))
        );
    }

    #[test]
    fn a_canary_runs_will_run_or_never_does() {
        let pod = |ready: &str, state: Value| json!({ "status": { "conditions": [{ "type": "Ready", "status": ready }], "containerStatuses": [{ "state": state }] } });
        let decided = |pod: &Value| match poll_canary_ready(pod) {
            Look::Ready(runs) => Some(runs.is_ok()),
            Look::NotYet(_) => None,
        };
        assert_eq!(decided(&json!({})), None);
        assert_eq!(
            decided(&pod("False", json!({ "waiting": { "reason": "ContainerCreating" } }))),
            None
        );
        assert_eq!(decided(&pod("True", json!({ "running": {} }))), Some(true));
        assert_eq!(
            decided(&pod("False", json!({ "terminated": { "exitCode": 2 } }))),
            Some(false),
            "an older program knows no such part"
        );
        assert_eq!(
            decided(&pod("False", json!({ "waiting": { "reason": "ErrImagePull" } }))),
            Some(false)
        );
    }

    #[test]
    fn a_probe_that_is_not_killed_or_is_somebody_else_shows_what_is_lacking() {
        let probed = judge(PROBE_USER, "OOMKilled", 137, "uid 54321\n");
        assert!(probed.memory.is_ok() && probed.user.is_ok());
        let probed = judge(PROBE_USER, "Completed", 0, "uid 0\n");
        assert!(probed.memory.unwrap_err().contains("Completed"));
        assert!(probed.user.unwrap_err().contains("uid 0"));
    }
}
