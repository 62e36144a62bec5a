//! Injects the event `node-rebooted`: the node of a Redis pod stops without warning, and is back
//! before its pods are evicted.

use crate::survival::{
    Result, fault,
    run::{SurvivalRun, Victim},
    view::Member,
};
use serde_json::json;

/// Kubernetes' default for `tolerationSeconds`. Test clusters evict sooner.
const TOLERATION_SECONDS: i64 = 300;
/// The assumed duration of a reboot. With a longer failure timeout, no failover is awaited.
const REBOOT_MS: u64 = 60_000;

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let master = run.master();
    let before = run.view();
    fault::require_node_faults(run.target()).await?;

    let victim = run.choose_victims(Victim::Redis).await?.remove(0);
    let node = victim.node.clone();
    for member in before.members.iter().filter(|member| member.node == node) {
        extend_tolerations(run, member).await?;
    }
    run.stop_node(&victim, "is rebooted").await?;

    let has_successor =
        master.node == node && before.replicas_of(&master).any(|(replica, _)| replica.node != node);
    if has_successor && run.can_fail_over() && run.timeouts.detection <= REBOOT_MS {
        run.await_election(&master).await?;
        // The node returns by itself, so the outage has an end that can be measured.
        run.update_fault(|fault| fault.waits = false);
    }
    run.heal().await
}

/// Raises the pod's timed tolerations to Kubernetes' default, so that the pod is not evicted during
/// the reboot.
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
