//! What the cluster can do, found by trying it on pods of ours.

mod budgets;
mod policies;

use super::{
    cluster::{Cluster, Probed, Tried},
    error::broken,
    our_pod::{NOBODY, OurPod, START, restricted, unscheduled, without_image},
};
use crate::{
    base::wait::Look,
    manifest::json,
    targets::{
        TargetError,
        image::GLUTTON,
        status::{ContainerState, ContainerStatus},
    },
};
use serde_json::{Value, json};
use std::time::Duration;

/// A user that no image of ours has.
const USER: i64 = 54321;
const LIMIT: Duration = Duration::from_secs(120);

/// Why something is unknown.
fn unclear(error: TargetError) -> String {
    format!("{:#}", anyhow::Error::from(error))
}

/// What was tried, as an answer; the inner error says what the cluster lacks.
pub(super) fn decided(tried: Tried) -> Result<Result<(), String>, TargetError> {
    tried.map_err(|why| broken("trying what the cluster carries out", anyhow::anyhow!(why)))
}

/// What was tried, as a remark on an object that was applied, if there is something to say.
pub(super) fn remark(tried: Tried) -> Option<String> {
    match tried {
        Ok(carried_out) => carried_out
            .err()
            .map(|seen| format!("accepted, but this cluster does not enforce it: {seen}")),
        Err(why) => Some(format!(
            "accepted, and whether this cluster enforces it could not be found out: {why}"
        )),
    }
}

/// Whether a canary runs; the inner error is why it never will.
fn runs(pod: &Value) -> Look<Result<(), String>> {
    if let Some(decided) = without_image(pod) {
        return Look::Ready(Err(format!("the cluster cannot have its image: {decided}")));
    }
    match ContainerStatus::only(pod).state {
        ended @ ContainerState::Terminated(_) => {
            Look::Ready(Err(format!("it has {ended}; the client image must be of this version")))
        }
        _ if json::holds(pod, "Ready") => Look::Ready(Ok(())),
        state => Look::NotYet(format!("{} {state}", unscheduled(pod))),
    }
}

impl Cluster {
    /// Tries it, at the first call that comes to an end.
    pub(super) async fn probed(&self) -> Result<Probed, TargetError> {
        self.probed.get_or_try_init(|| self.probe()).await.cloned()
    }

    /// Starts a pod of ours on which something is tried, this program in a part that it plays, and
    /// waits until it runs.
    async fn canary(&self, name: &str, part: &[&str]) -> Result<OurPod<'_>, TargetError> {
        let container = json!({
            "name": "canary", "image": self.given.client_image, "imagePullPolicy": "IfNotPresent", "args": part,
            "resources": { "requests": { "cpu": "10m", "memory": "32Mi" }, "limits": { "cpu": "500m", "memory": "64Mi" } },
        });
        let pod =
            OurPod::make(self, &self.own_namespace().await?, restricted(name, NOBODY, container))
                .await?;
        let running = pod.met(START, &format!("pod {name} to run"), runs).await;
        match running.and_then(|runs| {
            runs.map_err(|why| broken(format!("running pod {name}"), anyhow::anyhow!(why)))
        }) {
            Ok(()) => Ok(pod),
            Err(error) => {
                pod.end().await;
                Err(error)
            }
        }
    }

    /// A pod with a user and a limit of its own says who it is, and then takes memory until it is
    /// killed.
    async fn probe(&self) -> Result<Probed, TargetError> {
        let container = json!({
            "name": "probe", "image": self.given.client_image, "imagePullPolicy": "IfNotPresent", "args": [GLUTTON],
            "resources": { "limits": { "memory": "64Mi", "cpu": "500m" } },
        });
        let pod = OurPod::make(
            self,
            &self.own_namespace().await?,
            restricted("redis-conformance-probe", USER, container),
        )
        .await?;
        let ended = pod.met(LIMIT, "the pod that probes the cluster to end", |pod| {
            match ContainerStatus::only(pod).state {
                ContainerState::Terminated(exit) => {
                    Look::Ready((exit.reason.to_owned(), exit.code))
                }
                state => Look::NotYet(state.to_string()),
            }
        });
        let ((reason, code), log) = (ended.await?, pod.log().await?);
        pod.end().await;
        Ok(judge(&reason, code, &log))
    }
}

fn judge(reason: &str, code: i32, log: &str) -> Probed {
    let user = if log.lines().any(|line| line == format!("uid {USER}")) {
        Ok(())
    } else {
        Err(format!(
            "a pod with runAsUser {USER} says {:?}",
            log.lines().next().unwrap_or_default()
        ))
    };
    let memory = match reason {
        "OOMKilled" => Ok(()),
        // Where the kernel kills and the kubelet does not see why.
        _ if code == 137 => Ok(()),
        reason => Err(format!(
            "a pod that takes more than its limit of 64Mi ends with {reason:?}, exit code {code}"
        )),
    };
    Probed { memory, user }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_not_carried_out_is_remarked_on_and_only_what_is_unclear_is_broken() {
        assert!(
            decided(Ok(Ok(()))).is_ok_and(|decided| decided.is_ok())
                && remark(Ok(Ok(()))).is_none()
        );
        let ignored: Tried = Ok(Err("they get through".into()));
        assert_eq!(decided(ignored.clone()).expect("an answer"), Err("they get through".into()));
        assert_eq!(
            remark(ignored).as_deref(),
            Some("accepted, but this cluster does not enforce it: they get through")
        );
        let unclear: Tried =
            Err(unclear(broken("making a pod", anyhow::anyhow!("exceeded quota"))));
        assert!(
            decided(unclear.clone()).is_err()
                && remark(unclear)
                    .is_some_and(|remark| remark.ends_with("making a pod: exceeded quota"))
        );
    }

    #[test]
    fn a_canary_runs_will_run_or_never_does() {
        let pod = |ready: &str, state: Value| json!({ "status": { "conditions": [{ "type": "Ready", "status": ready }], "containerStatuses": [{ "state": state }] } });
        let decided = |pod: &Value| match runs(pod) {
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
        let probed = judge("OOMKilled", 137, "uid 54321\n");
        assert!(probed.memory.is_ok() && probed.user.is_ok());
        let probed = judge("Completed", 0, "uid 0\n");
        assert!(probed.memory.unwrap_err().contains("Completed"));
        assert!(probed.user.unwrap_err().contains("uid 0"));
    }
}
