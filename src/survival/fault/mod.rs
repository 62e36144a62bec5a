//! Breaks things on purpose through the target's verbs, with proof that each fault happened; it
//! judges no guarantee.

mod container;
mod links;
mod replacement;

use crate::{
    base::wait::{Look, TimedOut, Until},
    manifest::{ObjectKey, json},
    survival::traffic::TrafficError,
    targets::{Capability, ContainerRef, Kill, Process, Target, TargetError},
};
pub(crate) use container::{await_container, order_restart, start_container, stop_container};
pub use links::{Canary, cut_off, reconnect};
pub(crate) use replacement::{
    Suspension, can_suspend, is_placeholder, resume_replacement, suspend_replacement,
};
use serde_json::{Value, json};
use std::time::Duration;

/// A fault could not be done, or not be proved.
#[derive(Debug, thiserror::Error)]
pub enum FaultError {
    /// The target refused or failed.
    #[error(transparent)]
    Target(#[from] TargetError),
    /// Nobody could ask whether it happened.
    #[error(transparent)]
    Traffic(#[from] TrafficError),
    /// Something keeps pods where they are.
    #[error("a drain does not come to its end: {0}")]
    Kept(String),
    /// It was asked to happen, and nothing shows that it did.
    #[error("the fault is not proved: {0}")]
    Unproved(#[from] TimedOut),
}

/// How a pod is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// SIGTERM, the grace period, SIGKILL.
    InOrder,
    /// `--force --grace-period=0`.
    ByForce,
}

/// How long a proof may take beyond what the pod's own grace allows: signals and status travel in
/// milliseconds locally, in seconds on a cluster.
const PROOF: Duration = Duration::from_secs(20);
/// The controller manager's grace for a silent node is 50 s by default, and its round 5 s.
pub(crate) const NODE_MONITOR: Duration = Duration::from_secs(60);
/// How long a drain asks again for a pod that a disruption budget protects.
pub(crate) const DRAIN: Duration = Duration::from_secs(60);
/// As often as `kubectl drain` asks again.
const AGAIN: Duration = Duration::from_secs(5);

/// Deletes the pod; proof is that its UID is gone.
///
/// # Errors
/// [`FaultError`] when it is still there after its grace period and the time for a proof.
pub async fn delete_pod(target: &dyn Target, pod: &Value, how: Deletion) -> Result<(), FaultError> {
    let asked = match how {
        Deletion::InOrder => None,
        Deletion::ByForce => Some(Duration::ZERO),
    };
    target.delete(&key_of(pod), asked).await?;
    is_gone(target, pod).await
}

/// Waits until the pod is gone that was asked to terminate.
pub(crate) async fn is_gone(target: &dyn Target, pod: &Value) -> Result<(), FaultError> {
    let (key, uid) = (key_of(pod), &pod["metadata"]["uid"]);
    Until::within(grace_period(pod) + PROOF)
        .on(target.changes())
        .met(format!("{key} to be gone"), || async {
            Ok(match target.get(&key).await? {
                Some(now) if now["metadata"]["uid"] == *uid => {
                    Look::NotYet(format!("it is {}", now["status"]["phase"]))
                }
                _ => Look::Ready(()),
            })
        })
        .await
}

/// Sends the signal to the container's main process; proof is another process under the same pod,
/// or the container's end.
///
/// # Errors
/// [`FaultError`] when the same process still runs after the pod's grace period and the time for a
/// proof.
pub async fn kill_container(
    target: &dyn Target,
    container: &ContainerRef,
    how: Kill,
) -> Result<Process, FaultError> {
    let before = target.process(container).await?;
    target.kill(container, how).await?;
    Until::within(Duration::from_secs(30) + PROOF)
        .on(target.changes())
        .met(
            format!(
                "another process in {container} than that of {}",
                crate::base::time::rfc3339(before.started)
            ),
            || async {
                match target.process(container).await {
                    Ok(now) if now.restarts > before.restarts || now.started > before.started => {
                        Ok(Look::Ready(()))
                    }
                    Ok(now) => Ok(Look::NotYet(format!(
                        "restarts {}, started {}",
                        now.restarts,
                        crate::base::time::rfc3339(now.started)
                    ))),
                    // Between the end and the restart there is no process: that is proof as well.
                    Err(TargetError::Missing(_)) => Ok(Look::Ready(())),
                    Err(error) => Err(FaultError::from(error)),
                }
            },
        )
        .await?;
    Ok(before)
}

pub(crate) fn grace_period(pod: &Value) -> Duration {
    Duration::from_secs(pod["spec"]["terminationGracePeriodSeconds"].as_u64().unwrap_or(30))
}

/// Sends SIGTERM, and SIGKILL after the grace period, as the kubelet does. Returns whether SIGKILL
/// was needed.
pub(crate) async fn terminate_container(
    target: &dyn Target,
    container: &ContainerRef,
    grace: Duration,
) -> Result<bool, FaultError> {
    let before = target.process(container).await?;
    target.kill(container, Kill::Term).await?;
    let poll = || async {
        match target.process(container).await {
            Ok(now) if now == before => Ok(Look::NotYet("it runs".into())),
            Ok(_) | Err(TargetError::Missing(_)) => Ok(Look::Ready(())),
            Err(error) => Err(FaultError::from(error)),
        }
    };
    match Until::within(grace)
        .on(target.changes())
        .met(format!("{container} to end by SIGTERM"), poll)
        .await
    {
        Err(FaultError::Unproved(_)) => match kill_container(target, container, Kill::Kill).await {
            // It ended before the pod's status showed that.
            Err(FaultError::Target(TargetError::Missing(_))) => Ok(false),
            killed => killed.map(|_| true),
        },
        ended => ended.map(|()| false),
    }
}

/// Does what `kubectl rollout restart` does. Returns whether the strategy is `OnDelete`, so that
/// the caller must delete the old pods.
pub(crate) async fn restart_workload(
    target: &dyn Target,
    workload: &ObjectKey,
) -> Result<bool, FaultError> {
    let stamp = format!("{:?}", std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
    let patch = json!({ "spec": { "template": { "metadata": { "annotations": { "redis-conformance/restarted": stamp } } } } });
    Ok(target.patch(workload, &patch).await?["spec"]["updateStrategy"]["type"] == "OnDelete")
}

/// Fails unless a node can be stopped and its pods have another one to go to.
pub(crate) async fn can_break_nodes(target: &dyn Target) -> Result<(), TargetError> {
    target.capability(Capability::NodeFaults).await?;
    target.capability(Capability::Nodes(2)).await
}

/// How long a pod stays bound to an unreachable node.
pub(crate) fn toleration(pod: &Value) -> Duration {
    let mut unreachable = json::list(pod, "/spec/tolerations")
        .iter()
        .filter(|toleration| toleration["key"] == "node.kubernetes.io/unreachable");
    Duration::from_secs(
        unreachable.find_map(|toleration| toleration["tolerationSeconds"].as_u64()).unwrap_or(300),
    )
}

/// Waits until the pods of a lost node are evicted, then deletes them by force, as an administrator
/// does who knows that it is off.
pub(crate) async fn remove_pods_of_lost_node(
    target: &dyn Target,
    node: &str,
    namespace: &str,
    slack: Duration,
) -> Result<(), FaultError> {
    let mut pods = target.list("Pod", Some(namespace)).await?;
    pods.retain(|pod| {
        pod["spec"]["nodeName"] == node
            && json::controller(pod).is_none_or(|owner| owner["kind"] != "DaemonSet")
    });
    for pod in &pods {
        let key = key_of(pod);
        let evicted = Until::within(toleration(pod) + slack).on(target.changes()).met(
            format!("{key} to be evicted from its lost node"),
            || async {
                Ok(
                    match target
                        .get(&key)
                        .await?
                        .filter(|now| now["metadata"]["uid"] == pod["metadata"]["uid"])
                    {
                        Some(now) if now["metadata"]["deletionTimestamp"].is_null() => {
                            Look::NotYet("it is bound to the node".into())
                        }
                        now => Look::Ready(now.is_some()),
                    },
                )
            },
        );
        match evicted.await {
            // A pod may tolerate the loss of its node for ever.
            Ok(true) | Err(FaultError::Unproved(_)) => {
                delete_pod(target, pod, Deletion::ByForce).await?;
            }
            Ok(false) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Freezes the container; proof is that its process is there and stands still.
///
/// # Errors
/// [`FaultError`] when it still runs.
pub async fn freeze(target: &dyn Target, container: &ContainerRef) -> Result<Process, FaultError> {
    let before = target.process(container).await?;
    target.freeze(container).await?;
    Until::within(PROOF)
        .met(format!("every process of {container} to be stopped"), || async {
            Ok(if target.is_frozen(container).await? {
                Look::Ready(())
            } else {
                Look::NotYet("it runs".into())
            })
        })
        .await
        .map(|()| before)
}

/// Takes the node's power; proof is that the cluster sees it NotReady.
///
/// # Errors
/// [`FaultError`] when it stays Ready for `limit`.
pub async fn lose_node(target: &dyn Target, node: &str, limit: Duration) -> Result<(), FaultError> {
    target.stop_node(node).await?;
    node_is(target, node, "NotReady", limit, |node| !is_ready(node)).await
}

/// Gives the node back; proof is that the cluster sees it Ready.
///
/// # Errors
/// [`FaultError`] when it stays NotReady for `limit`.
pub async fn return_node(
    target: &dyn Target,
    node: &str,
    limit: Duration,
) -> Result<(), FaultError> {
    target.start_node(node).await?;
    node_is(target, node, "Ready", limit, is_ready).await
}

/// Drains the node as `kubectl drain --ignore-daemonsets` does: it takes no more pods, and what
/// controllers would recreate is evicted; while a budget keeps a pod, it asks again, for `limit` at
/// most. Proof is that the node is unschedulable and that the pods are gone.
///
/// # Errors
/// [`FaultError`] when a budget keeps a pod for good, a pod has no controller, or one is still
/// there after its grace period and the time for a proof.
pub async fn drain_node(
    target: &dyn Target,
    node: &str,
    limit: Duration,
) -> Result<(), FaultError> {
    cordon_node(target, node).await?;
    let pods = target.list("Pod", None).await?;
    for pod in pods.iter().filter(|pod| pod["spec"]["nodeName"] == node) {
        match json::controller(pod).and_then(|owner| owner["kind"].as_str()) {
            Some("DaemonSet" | "Node") => {}
            Some(_) => {
                evict(target, &key_of(pod), limit).await?;
                is_gone(target, pod).await?;
            }
            None => {
                return Err(FaultError::Kept(format!(
                    "{} has no controller to recreate it",
                    key_of(pod)
                )));
            }
        }
    }
    Ok(())
}

/// Lets the node take no more pods; proof is that it is unschedulable.
///
/// # Errors
/// [`FaultError`] when it stays as it was.
pub async fn cordon_node(target: &dyn Target, node: &str) -> Result<(), FaultError> {
    target.patch(&node_key(node), &json!({ "spec": { "unschedulable": true } })).await?;
    node_is(target, node, "unschedulable", PROOF, |node| node["spec"]["unschedulable"] == true)
        .await
}

async fn evict(target: &dyn Target, pod: &ObjectKey, limit: Duration) -> Result<(), FaultError> {
    let asked = Until::within(limit).every(AGAIN).met(format!("{pod} to be evicted"), || async {
        match target.evict(pod).await {
            Ok(()) | Err(TargetError::Missing(_)) => Ok(Look::Ready(())),
            Err(TargetError::Kept { reason, .. }) => Ok(Look::NotYet(reason)),
            Err(error) => Err(FaultError::from(error)),
        }
    });
    match asked.await {
        Err(FaultError::Unproved(timed_out)) if !timed_out.blind => {
            Err(FaultError::Kept(timed_out.to_string()))
        }
        asked => asked,
    }
}

/// Lets the node take pods again; proof is that it is schedulable.
///
/// # Errors
/// [`FaultError`] when it stays as it was.
pub async fn uncordon_node(target: &dyn Target, node: &str) -> Result<(), FaultError> {
    target.patch(&node_key(node), &json!({ "spec": { "unschedulable": null } })).await?;
    node_is(target, node, "schedulable", PROOF, |node| node["spec"]["unschedulable"] != true).await
}

fn node_key(node: &str) -> ObjectKey {
    ObjectKey { kind: "Node".into(), namespace: String::new(), name: node.into() }
}

fn is_ready(node: &Value) -> bool {
    json::holds(node, "Ready")
}

async fn node_is(
    target: &dyn Target,
    node: &str,
    state: &str,
    limit: Duration,
    is: impl Fn(&Value) -> bool,
) -> Result<(), FaultError> {
    let key = node_key(node);
    Until::within(limit)
        .on(target.changes())
        .met(format!("node {node} to be {state}"), || async {
            let Some(node) = target.get(&key).await? else {
                return Ok(Look::NotYet("there is no such node".into()));
            };
            let ready = json::condition(&node, "Ready")
                .map_or("unknown", |ready| json::text(ready, "/status"));
            Ok(if is(&node) { Look::Ready(()) } else { Look::NotYet(format!("Ready is {ready}")) })
        })
        .await
}

/// The key of a live object; one without a kind, as the items of a list may, is a pod.
#[must_use]
pub fn key_of(object: &Value) -> ObjectKey {
    let kind = match json::text(object, "/kind") {
        "" => "Pod",
        kind => kind,
    };
    let (namespace, name) =
        (json::text(object, "/metadata/namespace"), json::text(object, "/metadata/name"));
    ObjectKey { kind: kind.into(), namespace: namespace.into(), name: name.into() }
}
