//! Whether network policies are enforced: one canary greets another, until a policy is made that
//! lets nobody in to it.

use super::unclear;
use crate::{
    base::wait::{Look, Until},
    manifest::json,
    targets::{
        TargetError,
        image::{GREETED, GREETER, GREETER_PORT, VISITOR},
        kube::{
            cluster::{Cluster, Tried},
            error::broken,
            our_pod::{OurPod, START},
        },
    },
};
use serde_json::json;
use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// A policy has its effect within a second or a few, if it ever has.
const EFFECT: Duration = Duration::from_secs(20);
/// So many visits in a row decide: one may fail by chance.
const STEADY: usize = 3;
/// Each look reads a log by the API server.
const EVERY: Duration = Duration::from_millis(500);

impl Cluster {
    /// Tries it, once a run.
    pub(in crate::targets::kube) async fn policies(&self) -> Tried {
        self.policies
            .get_or_init(|| async { self.try_policy().await.map_err(unclear) })
            .await
            .clone()
    }

    async fn try_policy(&self) -> Result<Result<(), String>, TargetError> {
        let greeter = self.canary("redis-conformance-greeter", &[GREETER]).await?;
        let tried = self.visit(&greeter).await;
        greeter.end().await;
        tried
    }

    async fn visit(&self, greeter: &OurPod<'_>) -> Result<Result<(), String>, TargetError> {
        let address =
            greeter.met(START, "a pod of ours to have an address", |pod| {
                match json::text(pod, "/status/podIP").parse::<IpAddr>() {
                    Ok(address) => Look::Ready(SocketAddr::new(address, GREETER_PORT).to_string()),
                    Err(error) => Look::NotYet(error.to_string()),
                }
            });
        let visitor = self.canary("redis-conformance-visitor", &[VISITOR, &address.await?]).await?;
        let tried = close(greeter, &visitor).await;
        visitor.end().await;
        tried
    }
}

/// Lets nobody in to the one that greets, and sees whether the other still gets through.
async fn close(
    greeter: &OurPod<'_>,
    visitor: &OurPod<'_>,
) -> Result<Result<(), String>, TargetError> {
    are_greeted(visitor, true, START, "one pod of ours to reach the other").await?;
    let policy = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "spec": { "podSelector": greeter.selector(), "policyTypes": ["Ingress"] },
    });
    greeter.under(policy, "a policy to be there", |_| Look::Ready(())).await?;
    match are_greeted(visitor, false, EFFECT, "a policy to keep one pod of ours from the other")
        .await
    {
        Ok(()) => {}
        Err(TargetError::TimedOut(timed_out))
            if !timed_out.blind && steady(&visitor.log().await?) == Some(true) =>
        {
            let seen = format!(
                "connections get through {} s after a policy was made that forbids them",
                EFFECT.as_secs()
            );
            return Ok(Err(seen));
        }
        Err(error) => return Err(error),
    }
    // One that has ended greets nobody either.
    greeter
        .met(START, "a pod of ours to tell whether it runs", super::runs)
        .await?
        .map_err(|why| broken("trying a policy", anyhow::anyhow!(why)))?;
    Ok(Ok(()))
}

/// Waits until all visits are greeted, or none is.
async fn are_greeted(
    visitor: &OurPod<'_>,
    greeted: bool,
    limit: Duration,
    what: &str,
) -> Result<(), TargetError> {
    Until::within(limit)
        .every(EVERY)
        .met(what, || async {
            let log = visitor.log().await?;
            let last = || format!("the last visit was {}", log.lines().last().unwrap_or("none"));
            Ok(if steady(&log) == Some(greeted) { Look::Ready(()) } else { Look::NotYet(last()) })
        })
        .await
}

/// Whether the last visits were greeted; `None` while they differ or are too few.
fn steady(log: &str) -> Option<bool> {
    let last: Vec<bool> = log.lines().rev().take(STEADY).map(|line| line == GREETED).collect();
    let same = last.len() == STEADY && last.iter().all(|greeted| *greeted == last[0]);
    same.then(|| last[0])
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
        assert_eq!(steady(log), greeted);
    }
}
