//! Stops and starts the container of a Compose service. Events, the fault steps of scenarios and
//! runbook procedures all use these functions.
//!
//! The [`Target`] runs a Compose service as a pod. An [`Order`] overrides the restart policy of a
//! container, and sends no signal.

use super::{FaultError, PROOF_TIMEOUT, kill_container, terminate_container};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::ObjectKey;
use redis_conformance_target::{
    ContainerRef, Kill, Order, Target, TargetError, status::ContainerStatus,
};
use serde_json::Value;
use std::time::Duration;

/// Makes the container restart after its next exit, whatever its restart policy. On a cluster this
/// does nothing, because the kubelet restarts the container anyway.
pub async fn restart_after_next_exit(
    target: &dyn Target,
    container: &ContainerRef,
) -> Result<(), TargetError> {
    match target.order(container, Order::Start).await {
        Err(TargetError::Unsupported(_)) => Ok(()),
        result => result,
    }
}

/// Stops the container and keeps it stopped. With a grace period, it gets SIGTERM before SIGKILL.
/// Returns whether the container outlived the grace period.
pub async fn stop_container(
    target: &dyn Target,
    container: &ContainerRef,
    grace: Option<Duration>,
) -> Result<bool, FaultError> {
    target.order(container, Order::Stop).await?;

    let stop_result = match grace {
        Some(grace) => terminate_container(target, container, grace).await,
        None => kill_container(target, container, Kill::Kill).await.map(|_old_process| false),
    };
    let has_outlived_grace = match stop_result {
        // The container had no process left to signal.
        Err(FaultError::Target(TargetError::Missing(_))) => false,
        result => result?,
    };

    await_container(target, container, "stop", PROOF_TIMEOUT, |status| !status.is_running())
        .await?;
    Ok(has_outlived_grace)
}

/// Starts a container unless it is running, and waits until the pod's status shows a new process.
/// That process may already have failed. `order` says whether the container keeps its own files.
pub async fn start_container(
    target: &dyn Target,
    container: &ContainerRef,
    order: Order,
) -> Result<(), FaultError> {
    let Some(pod) = target.get(&pod_of(container)).await? else { return Ok(()) };
    let before = ContainerStatus::for_container(&pod, &container.container);
    if before.is_running() {
        return Ok(());
    }

    target.order(container, order).await?;
    await_container(target, container, "start", 3 * PROOF_TIMEOUT, |status| status.id != before.id)
        .await
}

/// Waits until `is_done` accepts the status of the container. `verb` names the awaited change in
/// the timeout message, such as "stop".
pub async fn await_container(
    target: &dyn Target,
    container: &ContainerRef,
    verb: &str,
    timeout: Duration,
    is_done: impl Fn(&ContainerStatus<'_>) -> bool,
) -> Result<(), FaultError> {
    let poll = || async {
        let pod: Value = target.get(&pod_of(container)).await?.unwrap_or_default();
        let status = ContainerStatus::for_container(&pod, &container.container);
        if is_done(&status) {
            return Ok(Look::Ready(()));
        }
        Ok(Look::NotYet(format!("{:?}", status.state)))
    };

    // `met` polls until the result is `Ready`, and `on` adds a poll whenever an object changes.
    let awaited = format!("{container} to {verb}");
    Until::within(timeout).on(target.changes()).met(awaited, poll).await
}

fn pod_of(container: &ContainerRef) -> ObjectKey {
    ObjectKey {
        kind: "Pod".into(),
        namespace: container.namespace.clone(),
        name: container.pod.clone(),
    }
}
