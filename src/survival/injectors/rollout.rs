//! Injects the event `rollout`: first of Redis, then of the Sentinels that have workloads of their
//! own.

use crate::{
    manifest::ObjectKey,
    survival::{Result, fault, fault::Deletion, run::Run, view::Member},
};
use std::collections::BTreeSet;

fn has_rollout(workload: &ObjectKey) -> bool {
    matches!(workload.kind.as_str(), "Deployment" | "StatefulSet" | "DaemonSet")
}

pub(super) async fn inject(run: &Run) -> Result {
    let servers = &run.deployment.servers;
    let workload = &servers[0].role.id.workload;
    if !has_rollout(workload) {
        run.skip(format!("a {} has no rollout", workload.kind));
        return Ok(());
    }
    let members = |is_own: &dyn Fn(&Member) -> bool| {
        run.view().members.into_iter().filter(is_own).collect::<Vec<_>>()
    };
    let is_redis = |member: &Member| servers[0].runs(member);
    let old = members(&is_redis);
    run.begin_fault(&old, "is replaced by a rollout");
    let is_done = restart(run, &[workload].into(), &old, &is_redis).await?;

    let runs_redis = |key: &ObjectKey| {
        servers.iter().any(|server| !server.is_sentinel && server.role.id.workload == *key)
    };
    // Sentinels that never ran have a finding already.
    let was_down = |key: &ObjectKey| {
        run.observation
            .borrow()
            .before
            .problems
            .iter()
            .any(|problem| problem.kind.is_of_a_pod() && problem.workload == key.to_string())
    };
    let sentinels = servers.iter().map(|server| &server.role.id.workload);
    let sentinels: BTreeSet<_> =
        sentinels.filter(|key| has_rollout(key) && !runs_redis(key) && !was_down(key)).collect();
    if is_done && !sentinels.is_empty() && run.recover(0).await? {
        let is_sentinel =
            |member: &Member| sentinels.iter().any(|key| key.to_string() == member.workload);
        let old = members(&is_sentinel);
        run.update_fault(|fault| fault.pods.extend(old.iter().map(|member| member.pod.clone())));
        restart(run, &sentinels, &old, &is_sentinel).await?;
    }
    Ok(())
}

/// Replaces the `old` members of these workloads. Returns whether the rollout finished.
async fn restart(
    run: &Run,
    workloads: &BTreeSet<&ObjectKey>,
    old: &[Member],
    is_own: &dyn Fn(&Member) -> bool,
) -> Result<bool> {
    // An operator would take back a change of the template.
    let mut is_manual = run.plan.resource().is_some();
    for workload in workloads.iter().filter(|_| run.plan.resource().is_none()) {
        is_manual |= fault::restart_workload(run.target(), workload).await?;
    }
    // A pod with a blocked sidecar never becomes ready, so its controller would not go on either.
    if is_manual || old.iter().any(|member| member.blocked_sidecar.is_some()) {
        for pod in old.chunks(1).rev() {
            run.delete(pod, Deletion::InOrder).await?;
            if !run.recover(0).await? {
                return Ok(false);
            }
        }
        return Ok(true);
    }
    let Some(stuck) = run.await_rollout(old, is_own).await? else { return Ok(true) };
    if stuck.all_serve && stuck.lacks_node {
        run.skip("no node can take the new pod, and the old pods keep serving".into());
    } else if stuck.all_serve {
        run.observation.borrow_mut().old_pods_serve = true;
    }
    run.observation.borrow_mut().stuck_rollout = Some(stuck.reason);
    Ok(false)
}
