//! Steps that check that the master is not replaced, as when the Sentinels have no quorum.
//!
//! A sentence with "Fix …:" in the docs of a step is the advice for its failure.

use super::{
    failover::{ELECTION_OVERHEAD, POLL_INTERVAL, detection_setting},
    watch::run_with_updated_records,
};
use crate::steps::{Failure, StepResult, World, redis::sentinels, survival::unless_stalled, words};
use cucumber::then;
use redis_conformance_base::wait::pause;
use redis_conformance_observation::view::{HealthView, Member, RedisTopology};
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::run::{SurvivalRun, clients::CLIENT_RECONNECT_TIMEOUT, scenario};
use std::time::{Duration, Instant};

/// Fails if another Redis is made master within this time.
async fn check_master_stays(world: &mut World, duration: Duration) -> StepResult {
    let run = run_with_updated_records(world).await?;
    let watch = MasterWatch::new(world, &run)?;

    let deadline = Instant::now() + duration;
    let last_view = loop {
        let view = run.poll().await?;
        if let Some(rival) = watch.find_rival(&view) {
            let message = format!("{rival} was made master in the place of {}", watch.master);
            let place = world.stage.place_of_sentinel_option("down-after-milliseconds");
            return Err(Failure::violated(message).pointing_to(place));
        }
        if Instant::now() >= deadline {
            break view;
        }
        pause(POLL_INTERVAL).await;
    };
    watch.require_possible_failover(&last_view, duration)?;
    watch.confirm_master(last_view).await?;

    // A Sentinel enters TILT mode when its process has stalled, and then takes no part in a
    // failover. The master could not have changed, so the step must not pass.
    let master = watch.master;
    if scenario::saw_tilt(&run.observation()) {
        let message = format!("{master} stayed master while no failover was possible");
        return Err(unless_stalled(&run, Failure::violated(message)));
    }
    world.stage.note(format!("{master} stayed master for {} s", duration.as_secs()));
    Ok(())
}

/// The master that must stay, and the run that watches it.
struct MasterWatch<'r> {
    run: &'r SurvivalRun,
    /// The master's pod.
    master: String,
    has_one_shard: bool,
}

impl<'r> MasterWatch<'r> {
    fn new(world: &World, run: &'r SurvivalRun) -> StepResult<Self> {
        let observation = run.observation();
        let initial_view = &observation.before.view;
        if initial_view.replicas().next().is_none() {
            return Err(Failure::skipped("there is no replica that could become master"));
        }

        // The master that must stay is the new one if an earlier step has checked a failover.
        // Otherwise it is the one at the time of the last fault, or the current one.
        let accepted = world.fault_timeline.accepted_new_master();
        let at_last_fault = observation.faults.last().map(|fault| fault.master.clone());
        let master = accepted.or(at_last_fault).unwrap_or_else(|| run.master().pod);
        Ok(Self { run, master, has_one_shard: initial_view.masters().count() == 1 })
    }

    /// Returns another pod that calls itself master, or that a Sentinel names as master.
    fn find_rival(&self, view: &HealthView) -> Option<String> {
        for (member, redis) in view.redis().filter(|(member, _)| member.pod != self.master) {
            // In a Redis Cluster, the masters of the other shards are no rivals. `run.master()` is
            // the current master of the shard that is watched.
            let is_in_same_shard = self.has_one_shard || member.pod == self.run.master().pod;
            let counts_as_master = redis.follows.is_none() || view.votes(member) > 0;
            if is_in_same_shard && counts_as_master {
                return Some(member.pod.clone());
            }
        }
        None
    }

    /// Fails if the master is down at the end of the watch, and no replica could have taken over,
    /// whatever the quorum is.
    fn require_possible_failover(&self, view: &HealthView, watched: Duration) -> StepResult {
        let master = &self.master;
        let answers = view.masters().any(|(member, _)| member.pod == *master);
        if answers && !self.run.lasting.is_cut_off(master) {
            return Ok(());
        }

        if view.replicas().all(|(replica, _)| self.run.lasting.affects(replica)) {
            return Err(Failure::skipped(format!(
                "no replica was left that could take over from {master}; keep one running"
            )));
        }

        let detection_time = self.run.failure_detection_time();
        let topology = self.run.observation().topology;
        let Some(setting) = detection_setting(topology) else { return Ok(()) };
        let needed = time_to_replace_master(topology, detection_time);
        let down_for = scenario::downtime_of(self.run, master).unwrap_or(watched);
        if down_for >= needed {
            return Ok(());
        }
        Err(Failure::skipped(format!(
            "the watch ended {} s after {master} went down, too early for a failover: `{setting}` is \
             {}; watch for at least {} seconds",
            down_for.as_secs(),
            detection_time.as_millis(),
            needed.as_millis().div_ceil(1000),
        )))
    }

    /// Polls on after the watch for as long as there is a doubt that the master has stayed.
    /// Sentinels on a busy machine may miss a poll.
    async fn confirm_master(&self, mut view: HealthView) -> StepResult {
        let watch_end = Instant::now();
        while let Some(doubt) = self.find_doubt(&view) {
            if watch_end.elapsed() > CLIENT_RECONNECT_TIMEOUT {
                return Err(Failure::broken(format!("{doubt}: {view}")));
            }

            pause(POLL_INTERVAL).await;
            view = self.run.poll().await?;
            if let Some(rival) = self.find_rival(&view) {
                return Err(Failure::broken(format!(
                    "{rival} was made master just after the watch, which may have missed it; watch \
                     for longer"
                )));
            }
        }
        Ok(())
    }

    fn find_doubt(&self, view: &HealthView) -> Option<String> {
        let master = &self.master;
        let exists = view.members.iter().any(|member| member.pod == *master);
        if !exists && !self.run.lasting.pods().contains(master) {
            return Some(format!("{master} is gone"));
        }
        if view.pending_election().is_some() {
            return Some(format!(
                "the Sentinels have the votes to replace {master}, and are voting"
            ));
        }

        let voters = view.members.iter().filter(|member| self.should_answer(member)).count();
        let votes = self.run.observation().votes_for_pod(master, view);
        (voters > 0 && votes <= voters / 2)
            .then(|| format!("{master} was master, and most Sentinels do not name it"))
    }

    /// Whether the member is a Sentinel that answers, or that no fault keeps from answering.
    fn should_answer(&self, member: &Member) -> bool {
        let is_up = !member.terminating && !member.ip.is_empty();
        let is_silenced = !member.answers() && self.run.lasting.affects(member);
        member.is_sentinel && is_up && !is_silenced
    }
}

/// Returns how long a master must be down before its peers can have replaced it.
fn time_to_replace_master(topology: RedisTopology, detection_time: Duration) -> Duration {
    if topology == RedisTopology::Cluster {
        // The nodes ping each other only every half timeout, and then spread the news by gossip.
        2 * detection_time
    } else {
        detection_time + ELECTION_OVERHEAD
    }
}

declare!(the_master_stays: Lasts, IgnoresData);
/// No failover since the last fault, as without a quorum. A master that is down must be watched
/// until a failover could have begun.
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
