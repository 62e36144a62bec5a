//! Probes whether the cluster enforces NetworkPolicies.
//!
//! The probe uses two canaries, which are helper pods that run a hidden subcommand of this program.
//! The greeter is a TCP server. The visitor connects to it in a loop, and logs one line for each
//! attempt. Once a policy denies all ingress to the greeter, the attempts must fail.

use super::{ProbeVerdict, failure_message};
use crate::{
    cluster::{Cluster, EnforcementCheck},
    error::cluster_failure,
    helper_pod::{HelperPod, POD_START_TIMEOUT},
};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_images::{GREETED, GREETER, GREETER_PORT, VISITOR};
use redis_conformance_manifest::json;
use redis_conformance_target::TargetError;
use serde_json::{Value, json};
use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// How long to wait for a policy to take effect. If it ever does, that takes a few seconds.
const POLICY_TIMEOUT: Duration = Duration::from_secs(20);
/// How many attempts in a row must agree, because a single one may fail by chance.
const AGREEING_ATTEMPTS: usize = 3;
/// Each poll reads a log through the API server.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Cluster {
    /// Returns whether the cluster enforces NetworkPolicies. The probe runs once per run.
    pub(crate) async fn check_network_policies(&self) -> EnforcementCheck {
        self.network_policy_check
            .get_or_init(|| async { self.probe_policy().await.map_err(failure_message) })
            .await
            .clone()
    }

    /// Runs the probe. The outer error means that the probe itself failed, and the inner one that
    /// the policy was not enforced.
    async fn probe_policy(&self) -> Result<ProbeVerdict, TargetError> {
        let greeter = self.start_canary("redis-conformance-greeter", &[GREETER]).await?;
        let verdict = self.probe_policy_on(&greeter).await;
        greeter.delete().await;
        verdict
    }

    async fn probe_policy_on(&self, greeter: &HelperPod<'_>) -> Result<ProbeVerdict, TargetError> {
        let address = greeter
            .wait_until(POD_START_TIMEOUT, "a pod of ours to have an address", poll_greeter_address)
            .await?;

        let visitor = self.start_canary("redis-conformance-visitor", &[VISITOR, &address]).await?;
        let verdict = deny_ingress_and_observe(greeter, &visitor).await;
        visitor.delete().await;
        verdict
    }
}

fn poll_greeter_address(pod: &Value) -> Look<String> {
    match json::text(pod, "/status/podIP").parse::<IpAddr>() {
        Ok(address) => Look::Ready(SocketAddr::new(address, GREETER_PORT).to_string()),
        Err(error) => Look::NotYet(error.to_string()),
    }
}

/// Denies all ingress to the greeter, and checks that the visitor no longer gets through.
async fn deny_ingress_and_observe(
    greeter: &HelperPod<'_>,
    visitor: &HelperPod<'_>,
) -> Result<ProbeVerdict, TargetError> {
    // Without a policy, the visitor must get through.
    Until::within(POD_START_TIMEOUT)
        .every(POLL_INTERVAL)
        .met("one pod of ours to reach the other", || poll_reachability(visitor, true))
        .await?;

    let policy = json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "spec": { "podSelector": greeter.selector(), "policyTypes": ["Ingress"] },
    });
    greeter.create_owned_object(policy, "a policy to be there", |_| Look::Ready(())).await?;

    let blocked = Until::within(POLICY_TIMEOUT)
        .every(POLL_INTERVAL)
        .met("a policy to keep one pod of ours from the other", || {
            poll_reachability(visitor, false)
        })
        .await;
    if let Err(error) = blocked {
        // A timeout only proves something if the log was readable and still shows connections. A
        // timeout is `blind` if no poll returned in time.
        let has_read_log = matches!(&error, TargetError::TimedOut(timeout) if !timeout.blind);
        if has_read_log && reachability(&visitor.log().await?) == Some(true) {
            return Ok(Err(format!(
                "connections get through {} s after a policy was made that forbids them",
                POLICY_TIMEOUT.as_secs()
            )));
        }
        return Err(error);
    }

    // The attempts would also fail if the greeter had exited.
    greeter
        .wait_until(
            POD_START_TIMEOUT,
            "a pod of ours to tell whether it runs",
            super::poll_canary_ready,
        )
        .await?
        .map_err(|reason| cluster_failure("trying a policy", anyhow::anyhow!(reason)))?;
    Ok(Ok(()))
}

/// Checks whether the visitor's latest attempts all succeeded, or all failed if `expect_reachable`
/// is false.
async fn poll_reachability(
    visitor: &HelperPod<'_>,
    expect_reachable: bool,
) -> Result<Look<()>, TargetError> {
    let log = visitor.log().await?;
    if reachability(&log) == Some(expect_reachable) {
        return Ok(Look::Ready(()));
    }

    let last_attempt = log.lines().last().unwrap_or("none");
    Ok(Look::NotYet(format!("the last visit was {last_attempt}")))
}

/// Returns whether the latest attempts in the visitor's log reached the greeter, or `None` if they
/// disagree or are too few.
fn reachability(log: &str) -> Option<bool> {
    let latest: Vec<&str> = log.lines().rev().take(AGREEING_ATTEMPTS).collect();
    if latest.len() < AGREEING_ATTEMPTS {
        return None;
    }

    // The visitor logs `GREETED` after a successful attempt, and the error after a failed one.
    let successes = latest.iter().filter(|line| **line == GREETED).count();
    match successes {
        AGREEING_ATTEMPTS => Some(true),
        0 => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::too_few("greeted\ngreeted\n", None)]
    #[case::open("not greeted: connection refused\ngreeted\ngreeted\ngreeted\n", Some(true))]
    #[case::one_was_lost("greeted\ngreeted\nnot greeted: timed out\n", None)]
    #[case::closed(
        "greeted\nnot greeted: timed out\nnot greeted: timed out\nnot greeted: timed out\n",
        Some(false)
    )]
    fn the_last_visits_show_when_they_agree(#[case] log: &str, #[case] greeted: Option<bool>) {
        assert_eq!(reachability(log), greeted);
    }
}
