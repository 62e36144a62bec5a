//! The parts that all events share: choosing victims, recording a fault, and waiting for the
//! deployment to react.

use super::{SurvivalRun, compose};
use crate::{Result, deadline::Timeouts, fault, fault::Deletion};
use futures::future::try_join_all;
use redis_conformance_base::wait::Poll;
use redis_conformance_manifest::Platform;
use redis_conformance_observation::{
    log::{Fact, FaultDetail, Onset},
    observation::{Election, InjectedFault},
    view::{HealthView, Member, MemberState, RedisTopology},
};
use redis_conformance_target::Kill;
use std::collections::{BTreeMap, BTreeSet};

/// How long a Sentinel in TILT mode may postpone an election. The mode lasts 30 s after each stall.
const MAX_TILT_DELAY_MS: u64 = 90_000;
/// How long to wait beyond the failure timeout (`down-after-milliseconds`) if too few Sentinels are
/// left for an election. This lets them log their attempt.
const LAST_VOTE_MS: u64 = 3000;
/// How long to wait beyond the failure timeout if no replica can be promoted.
const NO_ELECTION_MS: u64 = 1000;

/// Returns the members that an event hits: the masters of the workload under test, but only one
/// master of a Cluster. If the workload has only replicas, returns one replica.
pub fn victims(run: &SurvivalRun) -> Vec<Member> {
    let view = run.view();
    let is_tested = |member: &Member| run.deployment.server_under_test().runs(member);

    let mut victims = run.shards.masters();
    victims.retain(is_tested);

    if victims.is_empty() {
        victims.extend(view.redis().map(|(member, _)| member.clone()).find(is_tested));
    } else if view.topology() == RedisTopology::Cluster {
        victims.truncate(1);
    }
    victims
}

/// Records that a fault hits these members from now on. `verb` follows the name of a pod in
/// reports: `is killed`.
pub fn begin_fault(run: &SurvivalRun, members: &[Member], verb: &str) {
    begin_described_fault(run, members, |pods| match pods {
        [pod] => format!("{pod} {verb}"),
        _ => format!("each of {} {}s {verb}", pods.len(), run.plan.set.words().pod),
    });
}

/// Like [`begin_fault`], with the description that `describe` makes from the pods.
pub(super) fn begin_described_fault(
    run: &SurvivalRun,
    members: &[Member],
    describe: impl FnOnce(&[String]) -> String,
) {
    let pods: BTreeSet<String> = members.iter().map(|member| member.pod.clone()).collect();
    let pods = Vec::from_iter(pods);
    let onset = Onset { what: describe(&pods), pods, master: run.master().pod };

    // Later changes are due to this fault, and not to an earlier action.
    run.faults.forget_action();
    run.faults.log().add(Fact::Injected(Box::new(onset)));
    let mut observation = run.recorder.edit();
    observation.views.push(run.view());
    observation.faults = run.faults.log().faults();
}

/// Adds to the record of the latest fault, if there is one.
pub(crate) fn add_detail(run: &SurvivalRun, detail: FaultDetail) {
    if run.has_faults() {
        run.faults.log().add(Fact::Detail(Box::new(detail)));
        run.recorder.edit().faults = run.faults.log().faults();
    }
}

/// Sends SIGKILL to the containers of all these members at once.
pub(super) async fn kill(run: &SurvivalRun, members: &[Member]) -> Result {
    let containers: BTreeSet<_> =
        members.iter().map(|member| run.deployment.container(member)).collect();
    // A killed Compose container may stay down. So first ask the target to start it again after
    // its exit, as `docker compose up` would.
    compose::request_restarts(&run.plan, &run.deployment, members).await?;

    let kills = containers
        .iter()
        .map(|container| fault::kill_container(run.target(), container, Kill::Kill));
    run.poll_during(try_join_all(kills)).await?;
    run.deployment.note_ended(members);
    Ok(())
}

/// Deletes the pods of all these members at once, and waits until they are gone.
pub(crate) async fn delete(run: &SurvivalRun, members: &[Member], deletion: Deletion) -> Result {
    let target = run.target();
    let pods_by_uid: BTreeMap<_, _> =
        members.iter().map(|member| (&member.uid, run.deployment.pod(member))).collect();
    let mut workloads = BTreeSet::new();
    for member in members {
        workloads.insert(&run.deployment.server(member)?.role.id.workload);
    }

    let is_graceful = deletion == Deletion::InOrder;
    if is_graceful {
        run.faults.log().add(Fact::DeletedGracefully);
    }
    let are_stopped_first =
        workloads.iter().all(|workload| !Platform::of(run.plan.set.get(workload)).has_rollouts);
    if is_graceful && are_stopped_first {
        compose::keep_addresses(&run.deployment, run.faults.log(), members).await?;
        // A Compose service runs here as a Deployment. Deleting its pod would start the new one
        // while the old one still shuts down, which Compose never does. A restart of the
        // Deployment, which has the strategy `Recreate`, keeps the two apart.
        let restarts =
            workloads.into_iter().map(|workload| fault::restart_workload(target, workload));
        try_join_all(restarts).await?;
        let removals = pods_by_uid.values().map(|pod| fault::await_pod_gone(target, &pod.json));
        run.poll_during(try_join_all(removals)).await?;
    } else {
        let deletions =
            pods_by_uid.values().map(|pod| fault::delete_pod(target, &pod.json, deletion));
        run.poll_during(try_join_all(deletions)).await?;
    }

    if is_graceful {
        // The poll records whether the pods took their whole grace period.
        run.poll().await?;
    }
    Ok(())
}

/// Waits while the old master is down, until a replica takes over or no replica can do so any
/// more. Returns whether one took over.
pub(crate) async fn await_election(run: &SurvivalRun, old_master: &Member) -> Result<bool> {
    let began_ms = run.deployment.now_ms();
    let election = watch_election(run, old_master, began_ms).await?;

    let is_promoted = election.as_ref().is_some_and(|election| election.promoted.is_some());
    let are_clients_still_failing = match &election {
        Some(election) if !is_promoted => {
            run.clients.redis.problem(run, &election.view, began_ms).is_some()
        }
        _ => false,
    };
    add_detail(run, FaultDetail::Election(election));
    add_detail(run, FaultDetail::Waits(are_clients_still_failing));
    Ok(is_promoted)
}

/// Polls until a replica is promoted or the deadline passes, and returns the election, which
/// names the promoted replica if there is one. Returns `None` if no election was needed,
/// because the old master came back as master first.
async fn watch_election(
    run: &SurvivalRun,
    old_master: &Member,
    began_ms: u64,
) -> Result<Option<Election>> {
    let before = view_at_latest_fault(run);
    let candidate_uids: Vec<&String> =
        before.replicas_of(old_master).map(|(replica, _)| &replica.uid).collect();
    let mut deadline = ElectionDeadline {
        timeouts: run.timeouts,
        has_candidates: !candidate_uids.is_empty(),
        began_ms,
        counted_from_ms: began_ms,
        until_ms: 0,
    };

    run.watch(async |view| {
        let promoted = view
            .successors(&old_master.pod)
            .find(|member| candidate_uids.contains(&&member.uid))
            .map(|member| member.pod.clone());
        if promoted.is_none() && has_restarted_as_master(old_master, view) {
            return Ok(Poll::Ready(None));
        }

        deadline.extend(view);
        let until_ms = if sentinels_lack_votes(old_master, &before, view) {
            deadline.until_last_vote_ms()
        } else {
            deadline.until_ms
        };
        if promoted.is_none() && view.at_ms < until_ms {
            let awaited = format!("a replica to take over from {}", old_master.pod);
            return Ok(run.keep_waiting(awaited, until_ms));
        }
        Ok(Poll::Ready(Some(Election { promoted, view: view.clone() })))
    })
    .await
}

/// Returns the last view that was recorded before the latest fault began.
fn view_at_latest_fault(run: &SurvivalRun) -> HealthView {
    let fault = run.latest_fault();
    run.observation().view_before(&fault).cloned().unwrap_or_default()
}

/// Waits after an election until clients write to the new master. If they do not, it records
/// that they depend on the old master's return.
pub(crate) async fn await_clients(run: &SurvivalRun) -> Result {
    let began_ms = run.deployment.now_ms();
    let switch_ms = run
        .timeouts
        .at_least_operator_failover(2 * run.timeouts.margin_ms + run.timeouts.failure_detection_ms);
    let until_ms = began_ms + switch_ms + run.timeouts.probes_ms;

    let watching = run.watch(async |view| {
        let problem = run.clients.redis.problem(run, view, began_ms);
        if problem.is_some() && view.at_ms < until_ms {
            return Ok(run.keep_waiting("clients to write to the new master", until_ms));
        }
        Ok(Poll::Ready(problem))
    });
    let problem = watching.await?;
    add_detail(run, FaultDetail::Clients(problem, run.view()));
    Ok(())
}

/// Waits while a node is down, until its pods run on other nodes or turn out to be unable to.
/// If the master's pod cannot move, waits for an election.
pub(crate) async fn await_rescheduling(run: &SurvivalRun) -> Result {
    let fault = run.latest_fault();
    let before = view_at_latest_fault(run);
    if await_other_nodes(run, &fault, &before).await? {
        return Ok(());
    }

    let lost_master = before
        .masters()
        .find(|(member, _)| member.pod == fault.master && fault.pods.contains(&member.pod));
    match lost_master {
        Some((master, _)) if run.can_fail_over() => {
            if await_election(run, master).await? {
                await_clients(run).await?;
            }
        }
        // Nothing replaces the pods, so Redis stays down until the run restores the node.
        _ => add_detail(run, FaultDetail::Waits(true)),
    }
    Ok(())
}

/// Waits until the Redis under test has as many scheduled pods as before the fault, not
/// counting the pods that the fault hit. Returns whether it has.
async fn await_other_nodes(
    run: &SurvivalRun,
    fault: &InjectedFault,
    before: &HealthView,
) -> Result<bool> {
    let server = run.deployment.server_under_test();
    let old_members: Vec<&Member> =
        before.members.iter().filter(|member| server.runs(member)).collect();
    let hit_uids: Vec<&String> = old_members
        .iter()
        .filter(|member| fault.pods.contains(&member.pod))
        .map(|member| &member.uid)
        .collect();
    let mut progress = run.new_wait_progress();

    run.watch(async |view| {
        progress.record(view);
        let members: Vec<&Member> = view
            .members
            .iter()
            .filter(|member| server.runs(member) && !hit_uids.contains(&&member.uid))
            .collect();
        if count_scheduled(&members) >= count_scheduled(&old_members) {
            return Ok(Poll::Ready(true));
        }

        // Wait for the slowest pod that is still starting. If none is, no replacement has been
        // created, and it gets only a short time to appear.
        let slowest_start_ms = members
            .iter()
            .filter(|member| !member.ready)
            .map(|member| progress.member_deadline(member, &run.timeouts))
            .max();
        let until_ms =
            slowest_start_ms.unwrap_or(progress.last_milestone_ms + run.timeouts.margin_ms / 2);
        let cannot_move = members.iter().any(|member| is_blocked_by_node_affinity(member));
        if cannot_move || view.at_ms > until_ms {
            return Ok(Poll::Ready(false));
        }
        Ok(run.keep_waiting("another node for the pod", until_ms))
    })
    .await
}

/// The time by which a replica must have taken over. Each poll may move it later.
struct ElectionDeadline {
    timeouts: Timeouts,
    /// The old master had a replica.
    has_candidates: bool,
    /// The start of the wait.
    began_ms: u64,
    /// The time from which the election is timed. It is `began_ms` at first, and moves on while a
    /// Sentinel is in TILT mode, in which it starts no failover.
    counted_from_ms: u64,
    /// The deadline. It is 0 until the first call of [`Self::extend`].
    until_ms: u64,
}

impl ElectionDeadline {
    /// Moves the deadline later if the view shows that the election needs more time.
    fn extend(&mut self, view: &HealthView) {
        if view.sentinels().any(|(_, sentinel)| sentinel.tilt) {
            self.counted_from_ms = view.at_ms.min(self.began_ms + MAX_TILT_DELAY_MS);
        }

        let can_elect = self.timeouts.failure_detection_ms > 0 && self.has_candidates;
        let wait_ms = if can_elect {
            self.timeouts.takeover_ms(view)
        } else {
            self.timeouts.failure_detection_ms + NO_ELECTION_MS
        };
        self.until_ms = self.until_ms.max(self.counted_from_ms + wait_ms);
    }

    /// Returns the earlier deadline that applies while the Sentinels lack the votes.
    fn until_last_vote_ms(&self) -> u64 {
        self.until_ms.min(self.counted_from_ms + self.timeouts.failure_detection_ms + LAST_VOTE_MS)
    }
}

/// Whether a new process in the old master's pod is master.
fn has_restarted_as_master(old_master: &Member, view: &HealthView) -> bool {
    view.masters()
        .any(|(member, _)| member.pod == old_master.pod && member.run_id != old_master.run_id)
}

/// Whether every Sentinel sees the master as down, and needs more votes than there are Sentinels
/// left.
fn sentinels_lack_votes(old_master: &Member, before: &HealthView, view: &HealthView) -> bool {
    // The voters are the Sentinels from before the fault. One in the old master's pod may have gone
    // down with it, so it counts only if it still answers.
    let sentinel_in_old_pod_answers =
        view.sentinels().any(|(member, _)| member.uid == old_master.uid);
    let voters = before
        .sentinels()
        .filter(|(member, _)| member.uid != old_master.uid || sentinel_in_old_pod_answers)
        .count() as u64;

    // A monitor is what one Sentinel reports about one master.
    let has_monitors = view.monitors().next().is_some();
    has_monitors
        && view
            .monitors()
            .all(|(_, monitor)| monitor.flags.contains("s_down") && monitor.votes_needed() > voters)
}

fn count_scheduled(members: &[&Member]) -> usize {
    members.iter().filter(|member| !member.node.is_empty()).count()
}

fn is_blocked_by_node_affinity(member: &Member) -> bool {
    matches!(&member.state, MemberState::Unschedulable(reason) if reason.contains("node affinity"))
}
