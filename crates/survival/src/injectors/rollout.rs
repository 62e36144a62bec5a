//! Injects the event `rollout`, as `kubectl rollout restart` does. It restarts the workload of
//! Redis first, and then the workloads that run only Sentinels.

use crate::{
    Result, fault,
    fault::Deletion,
    run::{NO_STEADY_TIME, SurvivalRun, faults, rollout},
};
use redis_conformance_manifest::ObjectKey;
use redis_conformance_observation::{log::FaultDetail, view::Member};
use std::collections::BTreeSet;

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    // The first server is the Redis under test.
    let redis = &run.deployment.servers[0];
    let workload = &redis.role.id.workload;
    if !has_rollout(workload) {
        run.recorder.skip_event(format!("a {} has no rollout", workload.kind));
        return Ok(());
    }

    let is_redis = |member: &Member| redis.runs(member);
    let old_members: Vec<Member> = run.view().members.into_iter().filter(is_redis).collect();
    faults::begin_fault(run, &old_members, "is replaced by a rollout");
    let has_finished = restart(run, &BTreeSet::from([workload]), &old_members, &is_redis).await?;

    let sentinels = sentinel_workloads(run);
    if has_finished && !sentinels.is_empty() && run.await_healthy_again(NO_STEADY_TIME).await? {
        restart_sentinels(run, &sentinels).await?;
    }
    Ok(())
}

fn has_rollout(workload: &ObjectKey) -> bool {
    matches!(workload.kind.as_str(), "Deployment" | "StatefulSet" | "DaemonSet")
}

/// Returns the workloads that run Sentinels but no Redis, and that can be restarted.
fn sentinel_workloads(run: &SurvivalRun) -> BTreeSet<&ObjectKey> {
    let mut workloads = BTreeSet::new();
    for server in &run.deployment.servers {
        let workload = &server.role.id.workload;
        // Sentinels that never ran are left out, because their failure is reported already.
        if has_rollout(workload) && !runs_redis(run, workload) && !was_down(run, workload) {
            workloads.insert(workload);
        }
    }
    workloads
}

fn runs_redis(run: &SurvivalRun, workload: &ObjectKey) -> bool {
    let servers = &run.deployment.servers;
    servers.iter().any(|server| !server.is_sentinel && server.role.id.workload == *workload)
}

/// Whether a pod of the workload had a problem before the event.
fn was_down(run: &SurvivalRun, workload: &ObjectKey) -> bool {
    let name = workload.to_string();
    let observation = run.observation();
    let problems = &observation.before.problems;
    problems.iter().any(|problem| problem.kind.is_pod_problem() && problem.workload == name)
}

/// Restarts the Sentinels' workloads, and adds their pods to the recorded fault.
async fn restart_sentinels(run: &SurvivalRun, workloads: &BTreeSet<&ObjectKey>) -> Result {
    let names: Vec<String> = workloads.iter().map(ToString::to_string).collect();
    let is_sentinel = |member: &Member| names.contains(&member.workload);
    let old_members: Vec<Member> = run.view().members.into_iter().filter(is_sentinel).collect();

    let mut pods = run.latest_fault().pods;
    pods.extend(old_members.iter().map(|member| member.pod.clone()));
    faults::add_detail(run, FaultDetail::Pods(pods));

    restart(run, workloads, &old_members, &is_sentinel).await?;
    Ok(())
}

/// Replaces the old members of these workloads. `is_in_workloads` selects the members of the
/// workloads, old or new. Returns whether the rollout finished.
async fn restart(
    run: &SurvivalRun,
    workloads: &BTreeSet<&ObjectKey>,
    old_members: &[Member],
    is_in_workloads: &dyn Fn(&Member) -> bool,
) -> Result<bool> {
    // `restart_workload` changes the pod template, and an operator would revert that change.
    let has_operator = run.plan.operator_resource().is_some();
    let mut has_on_delete_strategy = false;
    if !has_operator {
        for workload in workloads {
            has_on_delete_strategy |= fault::restart_workload(run.target(), workload).await?;
        }
    }

    // A pod with a sidecar that cannot start never becomes ready, so its controller would not
    // continue the rollout.
    let has_blocked_sidecar = old_members.iter().any(|member| member.blocked_sidecar.is_some());
    if has_operator || has_on_delete_strategy || has_blocked_sidecar {
        return delete_one_by_one(run, old_members).await;
    }

    let Some(stuck_rollout) = rollout::await_end(run, old_members, is_in_workloads).await? else {
        return Ok(true);
    };
    if stuck_rollout.all_old_pods_serve && stuck_rollout.lacks_node {
        run.recorder.skip_event("no node can take the new pod, and the old pods keep serving");
    } else if stuck_rollout.all_old_pods_serve {
        run.recorder.edit().old_pods_serve = true;
    }
    run.recorder.edit().stuck_rollout = Some(stuck_rollout.reason);
    Ok(false)
}

/// Deletes the members' pods from the last to the first, and waits for recovery after each. Returns
/// `false` as soon as the deployment does not recover.
async fn delete_one_by_one(run: &SurvivalRun, members: &[Member]) -> Result<bool> {
    for member in members.iter().rev() {
        faults::delete(run, std::slice::from_ref(member), Deletion::InOrder).await?;
        if !run.await_healthy_again(NO_STEADY_TIME).await? {
            return Ok(false);
        }
    }
    Ok(true)
}
