//! Stops and starts the container of a Compose service, for events, faults and procedures alike.

use super::{FaultError, PROOF, kill_container, terminate_container};
use crate::{
    base::wait::{Look, Until},
    manifest::ObjectKey,
    targets::{ContainerRef, Kill, Order, Target, TargetError, status::ContainerStatus},
};
use serde_json::Value;
use std::time::Duration;

/// Lets the container start again after its next end, whatever its restart policy. The kubelet of a
/// cluster does that anyway.
pub(crate) async fn order_restart(
    target: &dyn Target,
    container: &ContainerRef,
) -> Result<(), TargetError> {
    match target.order(container, Order::Start).await {
        Err(TargetError::Unsupported(_)) => Ok(()),
        ordered => ordered,
    }
}

/// Ends the container and keeps it stopped. It gets SIGTERM first if it has a grace period. Returns
/// whether it outlived that.
pub(crate) async fn stop_container(
    target: &dyn Target,
    container: &ContainerRef,
    grace: Option<Duration>,
) -> Result<bool, FaultError> {
    target.order(container, Order::Stop).await?;
    let ended = match grace {
        Some(grace) => terminate_container(target, container, grace).await,
        None => kill_container(target, container, Kill::Kill).await.map(|_| false),
    };
    let has_outlived_grace = match ended {
        Err(FaultError::Target(TargetError::Missing(_))) => false,
        ended => ended?,
    };
    await_container(target, container, "stop", PROOF, |status| !status.is_running()).await?;
    Ok(has_outlived_grace)
}

/// Starts a container unless it runs. The proof is a new process, which may have failed since.
pub(crate) async fn start_container(
    target: &dyn Target,
    container: &ContainerRef,
    order: Order,
) -> Result<(), FaultError> {
    let Some(pod) = target.get(&pod_of(container)).await? else { return Ok(()) };
    let before = ContainerStatus::of(&pod, &container.container);
    if before.is_running() {
        return Ok(());
    }
    target.order(container, order).await?;
    await_container(target, container, "start", 3 * PROOF, |status| status.id != before.id).await
}

/// Waits until the status of the container shows something.
pub(crate) async fn await_container(
    target: &dyn Target,
    container: &ContainerRef,
    verb: &str,
    limit: Duration,
    is_done: impl Fn(&ContainerStatus<'_>) -> bool,
) -> Result<(), FaultError> {
    let poll = || async {
        let pod: Value = target.get(&pod_of(container)).await?.unwrap_or_default();
        let status = ContainerStatus::of(&pod, &container.container);
        Ok(if is_done(&status) {
            Look::Ready(())
        } else {
            Look::NotYet(format!("{:?}", status.state))
        })
    };
    Until::within(limit).on(target.changes()).met(format!("{container} to {verb}"), poll).await
}

fn pod_of(container: &ContainerRef) -> ObjectKey {
    ObjectKey {
        kind: "Pod".into(),
        namespace: container.namespace.clone(),
        name: container.pod.clone(),
    }
}
