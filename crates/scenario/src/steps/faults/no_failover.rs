//! Steps that check that the master is not replaced, as when the Sentinels have no quorum.
//!
//! A sentence with "Fix …:" in the docs of a step is the advice for its failure.

use super::{
    failover::{CLIENT_RECONNECT_TIMEOUT, ELECTION_OVERHEAD, POLL_INTERVAL, is_elected},
    watch::run_with_updated_records,
};
use crate::steps::{Failure, StepResult, World, redis::sentinels, survival::unless_stalled, words};
use cucumber::then;
use redis_conformance_base::wait::pause;
use redis_conformance_observation::view::HealthView;
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::run::SurvivalRun;
use std::time::{Duration, Instant};

/// Fails if another Redis is made master within this time.
async fn check_master_stays(world: &mut World, duration: Duration) -> StepResult {
    let run = run_with_updated_records(world).await?;

    // The master that must stay is the new one if an earlier step has checked a failover. Otherwise
    // it is the one at the time of the last fault, or the current one if there was no fault.
    let master_at_fault = run.observation.borrow().faults.last().map(|fault| fault.master.clone());
    let master = world
        .fault_timeline
        .accepted_new_master
        .clone()
        .or(master_at_fault)
        .unwrap_or_else(|| run.master().pod);

    let deadline = Instant::now() + duration;
    let initial_view = run.observation.borrow().before.view.clone();
    if initial_view.replicas().next().is_none() {
        return Err(Failure::skipped("there is no replica that could become master"));
    }

    let last_view = loop {
        let view = run.poll().await?;
        if let Some(rival) = find_rival(&run, &initial_view, &view, &master) {
            let message = format!("{rival} was made master in the place of {master}");
            let place = world.stage.place_of_sentinel_option("down-after-milliseconds");
            return Err(Failure::violated(message).pointing_to(place));
        }
        if Instant::now() >= deadline {
            break view;
        }
        pause(POLL_INTERVAL).await;
    };
    confirm_master(&run, &initial_view, last_view, &master, deadline).await?;

    // A Sentinel enters TILT mode when its process has stalled, and then takes no part in a
    // failover. The master could not have changed, so the step must not pass.
    if run.saw_tilt() {
        let message = format!("{master} stayed master while no failover was possible");
        return Err(unless_stalled(&run, Failure::violated(message)));
    }
    world.stage.note(format!("{master} stayed master for {} s", duration.as_secs()));
    Ok(())
}

/// Returns a pod other than `master` that calls itself master, or that a Sentinel names as master.
/// `initial_view` shows the deployment before any fault.
fn find_rival(
    run: &SurvivalRun,
    initial_view: &HealthView,
    view: &HealthView,
    master: &str,
) -> Option<String> {
    for (member, redis) in view.redis().filter(|(member, _)| member.pod != master) {
        // In a Redis Cluster, the masters of the other shards are no rivals. `run.master()` is the
        // current master of the shard that is watched.
        let has_one_shard = initial_view.masters().count() == 1;
        let is_in_same_shard = has_one_shard || member.pod == run.master().pod;
        let calls_itself_master = redis.follows.is_none();
        let counts_as_master = calls_itself_master || view.votes(member) > 0;
        if is_in_same_shard && counts_as_master {
            return Some(member.pod.clone());
        }
    }
    None
}

/// Checks that `master` still exists when [`check_master_stays`] has finished watching, and that
/// most Sentinels name it. Sentinels on a busy machine may miss a poll, so this polls again while
/// one does not answer.
async fn confirm_master(
    run: &SurvivalRun,
    initial_view: &HealthView,
    mut view: HealthView,
    master: &str,
    watch_end: Instant,
) -> StepResult {
    while !has_elected_redis(&view, master) {
        let has_silent_sentinel =
            view.members.iter().any(|member| member.is_sentinel && !member.answers());
        if !has_silent_sentinel || watch_end.elapsed() > CLIENT_RECONNECT_TIMEOUT {
            let message = format!("{master} is gone, or most Sentinels do not name it: {view}");
            return Err(Failure::broken(message));
        }

        pause(POLL_INTERVAL).await;
        view = run.poll().await?;
        if let Some(rival) = find_rival(run, initial_view, &view, master) {
            let message = format!("{rival} was made master while Sentinels did not answer: {view}");
            return Err(Failure::broken(message));
        }
    }
    Ok(())
}

fn has_elected_redis(view: &HealthView, pod: &str) -> bool {
    view.members
        .iter()
        .any(|member| member.pod == pod && !member.is_sentinel && is_elected(view, member))
}

declare!(the_master_stays: Lasts, IgnoresData);
/// Checks that there is no failover, as without a quorum. Fails if the master has changed since the
/// last fault, or since an earlier step saw the new one. A master that is down must be watched for
/// longer than `down-after-milliseconds`.
/// Fix with a running master, without a majority quorum: Set the quorum to a
/// majority of the Sentinels. Fix with an interrupted master, with Sentinels: Raise
/// `down-after-milliseconds` above the length of the fault. Fix with an interrupted master, with a
/// cluster: Raise `cluster-node-timeout` above the length of the fault.
#[then(expr = "the master stays the same for {duration}")]
async fn the_master_stays(world: &mut World, time: words::Duration) -> StepResult {
    check_master_stays(world, time.0).await
}

declare!(the_same_stays_master: IgnoresData);
/// Checks that there is no failover, as without a quorum. Watches for twice
/// `down-after-milliseconds` plus 4 seconds.
/// Fix with a running master, without a majority quorum: Set the quorum to a majority of
/// the Sentinels. Fix with an interrupted master: Raise `down-after-milliseconds` above the length
/// of the fault.
#[then("the same Redis stays master for twice as long as a failover takes")]
async fn the_same_stays_master(world: &mut World) -> StepResult {
    let duration = (sentinels::down_after_time(world).await? + ELECTION_OVERHEAD) * 2;
    check_master_stays(world, duration).await
}
