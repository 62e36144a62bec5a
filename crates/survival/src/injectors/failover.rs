//! Injects the event `failover`: the master crashes twice, and then a master freezes. A replica
//! should take over each time.

use crate::{
    Result,
    run::{NO_STEADY_TIME, RedisFaultKind, SurvivalRun, faults, inject, stop},
};
use redis_conformance_observation::view::{HealthView, Member, RedisTopology};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    if crash_twice(run).await? && run.await_healthy_again(NO_STEADY_TIME).await? {
        freeze_master(run).await?;
    }
    Ok(())
}

/// Crashes the master, and then its successor. The second crash reveals damage from the first one,
/// such as dead Sentinels that still count. Returns whether both crashes led to a failover.
pub(super) async fn crash_twice(run: &SurvivalRun) -> Result<bool> {
    let has_recovered = crash_master(run).await? && run.await_healthy_again(NO_STEADY_TIME).await?;
    if has_recovered && replace_replica(run).await? {
        return crash_master(run).await;
    }

    run.recorder.edit().faults_left_out = Some("the second crash".into());
    Ok(false)
}

/// Freezes the master, and lets it resume after the election.
pub(super) async fn freeze_master(run: &SurvivalRun) -> Result {
    let master = run.master();
    inject::fault(run, RedisFaultKind::Freeze, std::slice::from_ref(&master)).await?;
    if faults::await_election(run, &master).await? {
        faults::await_clients(run).await?;
    }
    inject::heal(run).await
}

/// Stops the master's pod and lets it be replaced only after the election. Returns whether a
/// replica took over.
async fn crash_master(run: &SurvivalRun) -> Result<bool> {
    let master = run.master();
    stop::crash(run, &master).await?;

    let is_promoted = faults::await_election(run, &master).await?;
    if is_promoted {
        faults::await_clients(run).await?;
    } else if !has_recorded_election(run) {
        run.recorder.skip_event(format!(
            "{} restarted before its timeout, and this target cannot keep it away",
            master.pod
        ));
    }

    inject::heal(run).await?;
    Ok(is_promoted)
}

/// Whether any fault so far has kept a master down for long enough to test an election.
fn has_recorded_election(run: &SurvivalRun) -> bool {
    run.observation().faults.iter().any(|fault| fault.election.is_some())
}

/// Deletes a replica's pod if the crashed master came back as a master. Returns `false` if the
/// deployment does not recover from that deletion.
///
/// This looks for a defect: the new replica may follow the pod of the crashed master, although
/// another pod is the master now. The second crash alone would reveal the defect only if the
/// Sentinels happened not to promote the first master again.
async fn replace_replica(run: &SurvivalRun) -> Result<bool> {
    let view_before_event = run.observation().before.view.clone();
    let view = run.view();
    let Some((replica, _)) =
        view.replicas().find(|(member, _)| had_same_process(&view_before_event, member))
    else {
        return Ok(true);
    };

    let needs_replacement = has_new_process_been_master(run, &view_before_event)
        && view.topology() == RedisTopology::Sentinel
        && !stop::restarts_in_place(&run.plan, &run.deployment, replica)?;
    if !needs_replacement {
        return Ok(true);
    }

    let victims = stop::members_in_pods_of(&run.deployment, std::slice::from_ref(replica));
    inject::fault(run, RedisFaultKind::Delete, &victims).await?;
    run.await_healthy_again(NO_STEADY_TIME).await
}

/// Whether a process that started after `earlier_view` was a master in any recorded view.
fn has_new_process_been_master(run: &SurvivalRun, earlier_view: &HealthView) -> bool {
    let observation = run.observation();
    let mut masters = observation.views.iter().flat_map(HealthView::masters);
    masters.any(|(master, _)| !had_same_process(earlier_view, master))
}

/// Whether the member's current process already ran in this view.
fn had_same_process(view: &HealthView, member: &Member) -> bool {
    view.members.iter().any(|other| other.run_id == member.run_id)
}
