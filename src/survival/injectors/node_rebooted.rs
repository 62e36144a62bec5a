//! Injects the event `node-rebooted`.

use crate::survival::{
    Result, fault,
    run::{Run, Victim},
};

/// What Kubernetes gives a pod by default. Test clusters evict sooner.
const TOLERATION_SECONDS: i64 = 300;
/// A reboot outlasts a failure timeout up to this one.
const REBOOT_MS: u64 = 60_000;

pub(super) async fn inject(run: &Run) -> Result {
    let (master, before) = (run.master(), run.view());
    fault::can_break_nodes(run.target()).await?;
    let victim = run.choose(Victim::Redis).await?.remove(0);
    let node = victim.node.clone();
    for member in before.members.iter().filter(|member| member.node == node) {
        let mut tolerations = run
            .deployment
            .pod(member)
            .typed
            .spec
            .as_ref()
            .and_then(|spec| spec.tolerations.clone())
            .unwrap_or_default();
        for seconds in
            tolerations.iter_mut().filter_map(|toleration| toleration.toleration_seconds.as_mut())
        {
            *seconds = TOLERATION_SECONDS.max(*seconds);
        }
        run.target()
            .patch(
                &run.deployment.key(member),
                &serde_json::json!({ "spec": { "tolerations": tolerations } }),
            )
            .await?;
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
