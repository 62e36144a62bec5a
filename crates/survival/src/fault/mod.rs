//! Breaks things on purpose through the target's verbs, with proof that each fault happened; it
//! judges no guarantee.
//!
//! A function here calls a verb of the [`Target`], such as `delete` or `stop_node`, and then polls
//! until the effect is visible. If the effect does not show in time, the function fails with
//! [`FaultError::Unproved`]. Whether Redis survived the fault is decided elsewhere.
//!
//! Most waits have the form `Until::within(timeout).on(target.changes()).met(awaited, poll)`. This
//! calls `poll` at intervals and whenever an object changes, until it returns [`Look::Ready`].
//! `awaited` describes the condition for the timeout message.

mod container;
pub mod lasting;
mod links;
mod replacement;

pub use container::{await_container, restart_after_next_exit, start_container, stop_container};
pub use links::{Canary, cut_off, reconnect};
use redis_conformance_base::{
    capability::Capability,
    time::rfc3339,
    wait::{Look, TimedOut, Until},
};
use redis_conformance_manifest::{ObjectKey, json};
use redis_conformance_target::{ContainerRef, Kill, Process, Target, TargetError};
use redis_conformance_traffic::TrafficError;
pub(crate) use replacement::{
    can_suspend, is_placeholder, resume_replacement, suspend_replacement,
};
use serde_json::{Value, json};
use std::time::{Duration, SystemTime};

/// A fault could not be injected, or could not be proved.
#[derive(Debug, thiserror::Error)]
pub enum FaultError {
    /// The target refused or failed.
    #[error(transparent)]
    Target(#[from] TargetError),
    /// The client that checks the fault failed.
    #[error(transparent)]
    Traffic(#[from] TrafficError),
    /// A drain cannot evict a pod, so the pod stays on its node. The text gives the reason.
    #[error("a drain does not come to its end: {0}")]
    Kept(String),
    /// The fault was requested, but its effect did not show in time.
    #[error("the fault is not proved: {0}")]
    Unproved(#[from] TimedOut),
}

/// How a pod is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// Gracefully: SIGTERM, then SIGKILL after the grace period.
    InOrder,
    /// As by `kubectl delete --force --grace-period=0`.
    ByForce,
}

/// How long the effect of a fault may take to show, on top of the pod's grace period. Signals and
/// status updates take milliseconds locally, but seconds on a cluster.
const PROOF_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the cluster may take to notice a stopped node. By default the controller manager waits
/// 50 s for a silent node, and checks every 5 s.
pub const NODE_MONITOR_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a drain retries the eviction of a pod that a disruption budget protects.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval at which `kubectl drain` retries an eviction.
const EVICTION_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Kubernetes' default for `terminationGracePeriodSeconds`.
const DEFAULT_GRACE_PERIOD: Duration = Duration::from_secs(30);
/// How long Kubernetes leaves a pod on an unreachable node by default.
const DEFAULT_TOLERATION: Duration = Duration::from_secs(300);

/// Deletes the pod and waits until no pod has its UID.
///
/// # Errors
/// [`FaultError`] if the pod still exists some time after its grace period.
pub async fn delete_pod(target: &dyn Target, pod: &Value, how: Deletion) -> Result<(), FaultError> {
    let grace_override = match how {
        Deletion::InOrder => None,
        Deletion::ByForce => Some(Duration::ZERO),
    };
    target.delete(&key_of(pod), grace_override).await?;
    await_pod_gone(target, pod).await
}

/// Waits until a terminating pod is gone.
pub async fn await_pod_gone(target: &dyn Target, pod: &Value) -> Result<(), FaultError> {
    let key = key_of(pod);
    let poll = || async {
        match get_same_pod(target, pod).await? {
            Some(current) => Ok(Look::NotYet(format!("it is {}", current["status"]["phase"]))),
            None => Ok(Look::Ready(())),
        }
    };

    let timeout = grace_period(pod) + PROOF_TIMEOUT;
    Until::within(timeout).on(target.changes()).met(format!("{key} to be gone"), poll).await
}

/// Returns the current state of the pod, or `None` if it is gone. A new pod with the same name does
/// not count.
async fn get_same_pod(target: &dyn Target, pod: &Value) -> Result<Option<Value>, TargetError> {
    let current = target.get(&key_of(pod)).await?;
    Ok(current.filter(|current| current["metadata"]["uid"] == pod["metadata"]["uid"]))
}

/// Sends the signal to the container's main process, and waits until the container has exited or
/// runs a new process. Returns the old process.
///
/// # Errors
/// [`FaultError`] if the same process still runs some time after the default grace period.
pub async fn kill_container(
    target: &dyn Target,
    container: &ContainerRef,
    signal: Kill,
) -> Result<Process, FaultError> {
    let old_process = target.process(container).await?;
    target.kill(container, signal).await?;

    let awaited =
        format!("another process in {container} than that of {}", rfc3339(old_process.started));
    let poll = || poll_restart(target, container, &old_process);
    Until::within(DEFAULT_GRACE_PERIOD + PROOF_TIMEOUT)
        .on(target.changes())
        .met(awaited, poll)
        .await?;
    Ok(old_process)
}

/// Returns `Ready` if the container runs no process, or one that started after `old_process`.
async fn poll_restart(
    target: &dyn Target,
    container: &ContainerRef,
    old_process: &Process,
) -> Result<Look<()>, FaultError> {
    let current = match target.process(container).await {
        Ok(process) => process,
        // There is no process between the exit and the restart. That proves the kill too.
        Err(TargetError::Missing(_)) => return Ok(Look::Ready(())),
        Err(error) => return Err(error.into()),
    };

    if current.restarts > old_process.restarts || current.started > old_process.started {
        return Ok(Look::Ready(()));
    }
    Ok(Look::NotYet(format!("restarts {}, started {}", current.restarts, rfc3339(current.started))))
}

/// Returns the pod's `terminationGracePeriodSeconds`, or Kubernetes' default.
pub fn grace_period(pod: &Value) -> Duration {
    let seconds = pod["spec"]["terminationGracePeriodSeconds"].as_u64();
    seconds.map_or(DEFAULT_GRACE_PERIOD, Duration::from_secs)
}

/// Sends SIGTERM, and SIGKILL after the grace period, as the kubelet does. Returns whether SIGKILL
/// was needed.
pub async fn terminate_container(
    target: &dyn Target,
    container: &ContainerRef,
    grace: Duration,
) -> Result<bool, FaultError> {
    let old_process = target.process(container).await?;
    target.kill(container, Kill::Term).await?;

    let awaited = format!("{container} to end by SIGTERM");
    let poll = || poll_exit(target, container, &old_process);
    match Until::within(grace).on(target.changes()).met(awaited, poll).await {
        Ok(()) => return Ok(false),
        // The wait timed out: Redis has outlived the grace period, so SIGKILL follows.
        Err(FaultError::Unproved(_)) => {}
        Err(error) => return Err(error),
    }

    match kill_container(target, container, Kill::Kill).await {
        Ok(_) => Ok(true),
        // The process had exited, but the pod's status did not show that yet.
        Err(FaultError::Target(TargetError::Missing(_))) => Ok(false),
        Err(FaultError::Target(TargetError::Unsupported(mut lack))) => {
            let seconds = grace.as_secs();
            lack.reason =
                format!("SIGTERM did not stop it within {seconds} s, and {}", lack.reason);
            Err(TargetError::Unsupported(lack).into())
        }
        Err(error) => Err(error),
    }
}

/// Returns `Ready` if the container no longer runs `process`.
async fn poll_exit(
    target: &dyn Target,
    container: &ContainerRef,
    process: &Process,
) -> Result<Look<()>, FaultError> {
    match target.process(container).await {
        Ok(current) if current == *process => Ok(Look::NotYet("it runs".into())),
        Ok(_) | Err(TargetError::Missing(_)) => Ok(Look::Ready(())),
        Err(error) => Err(error.into()),
    }
}

/// Restarts the workload as `kubectl rollout restart` does. Returns whether its update strategy is
/// `OnDelete`, in which case the caller must delete the old pods.
pub(crate) async fn restart_workload(
    target: &dyn Target,
    workload: &ObjectKey,
) -> Result<bool, FaultError> {
    let timestamp = format!("{:?}", SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
    let annotations = json!({ "redis-conformance/restarted": timestamp });
    let patch = json!({ "spec": { "template": { "metadata": { "annotations": annotations } } } });

    let patched = target.patch(workload, &patch).await?;
    Ok(patched["spec"]["updateStrategy"]["type"] == "OnDelete")
}

/// Fails unless the target can stop a node and has a second node for its pods.
pub async fn require_node_faults(target: &dyn Target) -> Result<(), TargetError> {
    target.capability(Capability::NodeFaults).await?;
    target.capability(Capability::Nodes(2)).await
}

/// Returns how long the pod stays bound to an unreachable node.
pub fn unreachable_toleration(pod: &Value) -> Duration {
    let seconds = json::list(pod, "/spec/tolerations")
        .iter()
        .filter(|toleration| toleration["key"] == "node.kubernetes.io/unreachable")
        .find_map(|toleration| toleration["tolerationSeconds"].as_u64());
    seconds.map_or(DEFAULT_TOLERATION, Duration::from_secs)
}

/// Waits until the pods of a lost node are evicted, and then force-deletes them. An administrator
/// would do the same, knowing that the node is off. An eviction may take as long as the pod
/// tolerates an unreachable node, plus `margin`.
pub(crate) async fn remove_pods_of_lost_node(
    target: &dyn Target,
    node: &str,
    namespace: &str,
    margin: Duration,
) -> Result<(), FaultError> {
    let mut pods = target.list("Pod", Some(namespace)).await?;
    pods.retain(|pod| pod["spec"]["nodeName"] == node && controller_kind(pod) != Some("DaemonSet"));

    for pod in &pods {
        let timeout = unreachable_toleration(pod) + margin;
        let awaited = format!("{} to be evicted from its lost node", key_of(pod));
        let poll = || poll_eviction(target, pod);
        match Until::within(timeout).on(target.changes()).met(awaited, poll).await {
            Ok(EvictedPod::Gone) => {}
            // The wait times out if the pod tolerates the loss of its node forever.
            Ok(EvictedPod::Terminating) | Err(FaultError::Unproved(_)) => {
                delete_pod(target, pod, Deletion::ByForce).await?;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// The state of a pod that was evicted from a lost node.
enum EvictedPod {
    Terminating,
    Gone,
}

async fn poll_eviction(target: &dyn Target, pod: &Value) -> Result<Look<EvictedPod>, FaultError> {
    let Some(current) = get_same_pod(target, pod).await? else {
        return Ok(Look::Ready(EvictedPod::Gone));
    };
    if current["metadata"]["deletionTimestamp"].is_null() {
        return Ok(Look::NotYet("it is bound to the node".into()));
    }
    Ok(Look::Ready(EvictedPod::Terminating))
}

fn controller_kind(pod: &Value) -> Option<&str> {
    json::controller(pod)?["kind"].as_str()
}

/// Freezes the container and waits until all its processes are stopped. Returns its main process.
///
/// # Errors
/// [`FaultError`] if the container keeps running.
pub async fn freeze(target: &dyn Target, container: &ContainerRef) -> Result<Process, FaultError> {
    let process = target.process(container).await?;
    target.freeze(container).await?;

    let awaited = format!("every process of {container} to be stopped");
    Until::within(PROOF_TIMEOUT).met(awaited, || poll_frozen(target, container)).await?;
    Ok(process)
}

async fn poll_frozen(
    target: &dyn Target,
    container: &ContainerRef,
) -> Result<Look<()>, FaultError> {
    if target.is_frozen(container).await? {
        return Ok(Look::Ready(()));
    }
    Ok(Look::NotYet("it runs".into()))
}

/// Powers the node off and waits until it is NotReady.
///
/// # Errors
/// [`FaultError`] if the node stays Ready for `limit`.
pub async fn lose_node(target: &dyn Target, node: &str, limit: Duration) -> Result<(), FaultError> {
    target.stop_node(node).await?;
    await_node(target, node, "NotReady", limit, |node| !is_ready(node)).await
}

/// Powers the node on and waits until it is Ready.
///
/// # Errors
/// [`FaultError`] if the node stays NotReady for `limit`.
pub async fn return_node(
    target: &dyn Target,
    node: &str,
    limit: Duration,
) -> Result<(), FaultError> {
    target.start_node(node).await?;
    await_node(target, node, "Ready", limit, is_ready).await
}

/// Drains the node as `kubectl drain --ignore-daemonsets` does. Cordons the node, evicts each pod
/// that a controller would recreate, and waits until that pod is gone. An eviction that a
/// disruption budget blocks is retried for at most `eviction_timeout`.
///
/// # Errors
/// [`FaultError`] if a budget keeps blocking an eviction, if a pod has no controller, or if a pod
/// still exists some time after its grace period.
pub async fn drain_node(
    target: &dyn Target,
    node: &str,
    eviction_timeout: Duration,
) -> Result<(), FaultError> {
    cordon_node(target, node).await?;

    let pods = target.list("Pod", None).await?;
    for pod in pods.iter().filter(|pod| pod["spec"]["nodeName"] == node) {
        match controller_kind(pod) {
            // A drain leaves these pods alone. A pod that a Node owns is a static pod.
            Some("DaemonSet" | "Node") => {}
            Some(_) => {
                evict(target, &key_of(pod), eviction_timeout).await?;
                await_pod_gone(target, pod).await?;
            }
            None => {
                let reason = format!("{} has no controller to recreate it", key_of(pod));
                return Err(FaultError::Kept(reason));
            }
        }
    }
    Ok(())
}

/// Evicts the pod, and retries until `timeout` while the eviction is blocked.
async fn evict(target: &dyn Target, pod: &ObjectKey, timeout: Duration) -> Result<(), FaultError> {
    let retries = Until::within(timeout).every(EVICTION_RETRY_INTERVAL);
    match retries.met(format!("{pod} to be evicted"), || try_evict(target, pod)).await {
        // A `blind` timeout means that the API server answered none of the requests in time. That
        // is no evidence against the manifests, so it is not reported as a blocked eviction.
        Err(FaultError::Unproved(timed_out)) if !timed_out.blind => {
            Err(FaultError::Kept(timed_out.to_string()))
        }
        result => result,
    }
}

async fn try_evict(target: &dyn Target, pod: &ObjectKey) -> Result<Look<()>, FaultError> {
    match target.evict(pod).await {
        Ok(()) | Err(TargetError::Missing(_)) => Ok(Look::Ready(())),
        // The eviction is blocked, for example by a disruption budget.
        Err(TargetError::Kept { reason, .. }) => Ok(Look::NotYet(reason)),
        Err(error) => Err(error.into()),
    }
}

/// Cordons the node and waits until it is unschedulable.
///
/// # Errors
/// [`FaultError`] if the node stays schedulable.
pub async fn cordon_node(target: &dyn Target, node: &str) -> Result<(), FaultError> {
    target.patch(&node_key(node), &json!({ "spec": { "unschedulable": true } })).await?;
    await_node(target, node, "unschedulable", PROOF_TIMEOUT, is_cordoned).await
}

/// Uncordons the node and waits until it is schedulable.
///
/// # Errors
/// [`FaultError`] if the node stays unschedulable.
pub async fn uncordon_node(target: &dyn Target, node: &str) -> Result<(), FaultError> {
    target.patch(&node_key(node), &json!({ "spec": { "unschedulable": null } })).await?;
    await_node(target, node, "schedulable", PROOF_TIMEOUT, |node| !is_cordoned(node)).await
}

fn node_key(node: &str) -> ObjectKey {
    ObjectKey { kind: "Node".into(), namespace: String::new(), name: node.into() }
}

/// Whether the node has the condition `Ready` with the status `True`.
fn is_ready(node: &Value) -> bool {
    json::holds(node, "Ready")
}

fn is_cordoned(node: &Value) -> bool {
    node["spec"]["unschedulable"] == true
}

/// Waits until `is_in_state` accepts the Node object. `state` is for the timeout message.
async fn await_node(
    target: &dyn Target,
    node: &str,
    state: &str,
    timeout: Duration,
    is_in_state: fn(&Value) -> bool,
) -> Result<(), FaultError> {
    let awaited = format!("node {node} to be {state}");
    let poll = || poll_node(target, node, is_in_state);
    Until::within(timeout).on(target.changes()).met(awaited, poll).await
}

async fn poll_node(
    target: &dyn Target,
    name: &str,
    is_in_state: fn(&Value) -> bool,
) -> Result<Look<()>, FaultError> {
    let Some(node) = target.get(&node_key(name)).await? else {
        return Ok(Look::NotYet("there is no such node".into()));
    };
    if is_in_state(&node) {
        return Ok(Look::Ready(()));
    }

    let condition = json::condition(&node, "Ready");
    let status = condition.map_or("unknown", |condition| json::text(condition, "/status"));
    Ok(Look::NotYet(format!("Ready is {status}")))
}

/// Returns the key of a live object. The items of a list may have no kind; such an object is taken
/// to be a pod.
#[must_use]
pub fn key_of(object: &Value) -> ObjectKey {
    let kind = match json::text(object, "/kind") {
        "" => "Pod",
        kind => kind,
    };
    ObjectKey {
        kind: kind.into(),
        namespace: json::text(object, "/metadata/namespace").into(),
        name: json::text(object, "/metadata/name").into(),
    }
}
