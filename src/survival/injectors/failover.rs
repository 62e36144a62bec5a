//! Injects the event `failover`.

use crate::survival::{
    Result,
    run::{FaultKind, Run},
    view::{Member, Topology, View},
};

pub(super) async fn inject(run: &Run) -> Result {
    if crash_twice(run).await? && run.recover(0).await? { freeze_master(run).await } else { Ok(()) }
}

/// The second crash shows what the first one left behind, such as dead Sentinels that still count.
/// Returns whether both had a failover.
pub(super) async fn crash_twice(run: &Run) -> Result<bool> {
    if !crash_master(run).await? || !run.recover(0).await? || !replace_replica(run).await? {
        run.observation.borrow_mut().faults_left_out = Some("the second crash".into());
        return Ok(false);
    }
    crash_master(run).await
}

pub(super) async fn freeze_master(run: &Run) -> Result {
    let master = run.master();
    run.inject_fault(FaultKind::Freeze, std::slice::from_ref(&master)).await?;
    if run.await_election(&master).await? {
        run.await_clients().await?;
    }
    run.heal().await
}

/// Stops the master's pod and lets it be replaced only after the election. Returns whether a
/// replica took over.
async fn crash_master(run: &Run) -> Result<bool> {
    let master = run.master();
    run.crash(&master).await?;
    let promoted = run.await_election(&master).await?;
    if promoted {
        run.await_clients().await?;
    } else if run.observation.borrow().faults.iter().all(|fault| fault.election.is_none()) {
        run.skip(format!(
            "{} restarted before its timeout, and this target cannot keep it away",
            master.pod
        ));
    }
    run.heal().await?;
    Ok(promoted)
}

/// If the first master came back as master, deletes a replica: it may follow that pod again,
/// although another one is master. The second crash shows this only if the Sentinels happen not to
/// promote the first master. Returns whether the deployment is healthy.
async fn replace_replica(run: &Run) -> Result<bool> {
    let (before, view) = (run.observation.borrow().before.view.clone(), run.view());
    let is_old = |member: &Member| before.members.iter().any(|old| old.run_id == member.run_id);
    let was_master_again = run
        .observation
        .borrow()
        .views
        .iter()
        .flat_map(View::masters)
        .any(|(member, _)| !is_old(member));
    let Some((replica, _)) = view.replicas().find(|(member, _)| is_old(member)) else {
        return Ok(true);
    };
    if !was_master_again
        || view.topology() != Topology::Sentinel
        || run.restarts_in_place(replica)?
    {
        return Ok(true);
    }
    run.inject_fault(FaultKind::Delete, &run.in_pods_of(std::slice::from_ref(replica))).await?;
    run.recover(0).await
}
