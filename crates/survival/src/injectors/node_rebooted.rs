//! Injects the event `node-rebooted`: the node of a Redis pod stops without warning, and is back
//! before its pods are evicted.

use crate::{
    Result, fault,
    run::{SurvivalRun, Victim, faults, inject},
};
use redis_conformance_observation::{log::FaultDetail, view::Member};
use serde_json::json;

/// Kubernetes' default for `tolerationSeconds`. Test clusters evict sooner.
const TOLERATION_SECONDS: i64 = 300;
/// The assumed duration of a reboot. If Sentinels or cluster nodes need longer than this to detect
/// a failed master, the event does not wait for a failover.
const REBOOT_MS: u64 = 60_000;

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let master = run.master();
    let view_before = run.view();
    fault::require_node_faults(run.target()).await?;

    let victim = inject::choose_victims(run, Victim::Redis).await?.remove(0);
    let node = victim.node.clone();
    for member in view_before.members.iter().filter(|member| member.node == node) {
        extend_tolerations(run, member).await?;
    }
    inject::stop_node(run, &victim, "is rebooted").await?;

    let has_successor = master.node == node
        && view_before.replicas_of(&master).any(|(replica, _)| replica.node != node);
    let is_detected_during_reboot = run.timeouts.failure_detection_ms <= REBOOT_MS;
    if has_successor && run.can_fail_over() && is_detected_during_reboot {
        faults::await_election(run, &master).await?;
        // `waits` marks an outage that lasts until someone undoes the fault. A rebooted node
        // returns by itself, so this outage has an end that can be measured.
        faults::add_detail(run, FaultDetail::Waits(false));
    }
    // Healing starts the node again.
    inject::heal(run).await
}

/// Raises each `tolerationSeconds` of the member's pod to Kubernetes' default, so that the pod is
/// not evicted during the reboot. A member is a Redis or Sentinel container.
async fn extend_tolerations(run: &SurvivalRun, member: &Member) -> Result {
    let pod = run.deployment.pod(member);
    let spec = pod.typed.spec.as_ref();
    let mut tolerations = spec.and_then(|spec| spec.tolerations.clone()).unwrap_or_default();
    for toleration in &mut tolerations {
        if let Some(seconds) = &mut toleration.toleration_seconds {
            *seconds = TOLERATION_SECONDS.max(*seconds);
        }
    }

    let patch = json!({ "spec": { "tolerations": tolerations } });
    run.target().patch(&run.deployment.key(member), &patch).await?;
    Ok(())
}
