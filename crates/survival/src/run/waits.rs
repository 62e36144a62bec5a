//! The waits of a run. Each polls the deployment, so that all parts of the run see what happens
//! meanwhile.

use super::{NO_STEADY_TIME, SurvivalRun, operator, pace, refused_probes, route};
use crate::{Result, SurvivalError, deadline::WaitProgress};
use redis_conformance_base::{
    wait,
    wait::{Poll, pause},
};
use redis_conformance_observation::{
    observation::SettledState,
    view::{HealthProblem, HealthView, Member, ProblemKind},
};
use std::time::Duration;

/// How many polls must show a problem after its deadline. One slow answer proves nothing.
const POLLS_PAST_DEADLINE: u32 = 3;
/// Each pod of the deployment adds this much to the shortest interval between two polls.
const POLL_MS_PER_POD: u64 = 20;
/// Added to the failure timeout, so that a member has time to notice a missing peer.
const DETECTION_MARGIN_MS: u64 = 1000;

/// The state of the deployment that ends a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitGoal {
    /// All Redis pods are ready and answer.
    Ready,
    /// All servers answer, follow one master per shard, and know each other.
    Agreed,
    /// No problem is left that the deployment did not have at its start.
    Recovered,
}

impl SurvivalRun {
    /// Polls the deployment until `decide` has a result.
    pub(crate) async fn watch<T>(
        &self,
        mut decide: impl AsyncFnMut(&HealthView) -> Result<Poll<T>>,
    ) -> Result<T> {
        let pod_count: u64 = self
            .deployment
            .expected
            .pods
            .iter()
            .map(|(_workload, _container, pods)| *pods as u64)
            .sum();
        let shortest_interval = Duration::from_millis(POLL_MS_PER_POD * pod_count);
        wait::poll(shortest_interval, async || decide(&self.poll().await?).await).await
    }

    /// Polls until `is_done` holds, but for at most `timeout_ms`. Returns whether it holds.
    pub(crate) async fn await_within(
        &self,
        timeout_ms: u64,
        awaited: &str,
        mut is_done: impl AsyncFnMut(&HealthView) -> Result<bool>,
    ) -> Result<bool> {
        let until_ms = self.deployment.now_ms() + timeout_ms;
        self.watch(async |view| {
            let is_done = is_done(view).await?;
            if is_done || view.at_ms >= until_ms {
                return Ok(Poll::Ready(is_done));
            }
            Ok(self.keep_waiting(awaited, until_ms))
        })
        .await
    }

    /// Returns the answer that makes [`Self::watch`] poll again. It names what is awaited, and
    /// until when at most.
    pub(crate) fn keep_waiting<T>(&self, awaited: impl Into<String>, until_ms: u64) -> Poll<T> {
        let remaining_ms = until_ms.saturating_sub(self.deployment.now_ms());
        Poll::Pending(awaited.into(), Duration::from_millis(remaining_ms))
    }

    /// Keeps polling while `work` runs.
    pub(crate) async fn poll_during<T, E: Into<SurvivalError>>(
        &self,
        work: impl Future<Output = std::result::Result<T, E>>,
    ) -> Result<T> {
        // This loop ends only if a poll fails. It needs no description or deadline, because
        // `watched(drop, …)` hides it from the progress display.
        let polling = wait::watched(drop, self.watch(async |_| Ok(self.keep_waiting("", 0))));
        tokio::select! {
            biased;
            done = work => done.map_err(Into::into),
            failed = polling => failed,
        }
    }

    /// Keeps polling for this long.
    pub async fn poll_for(&self, duration: Duration) -> Result {
        self.poll_during(async {
            pause(duration).await;
            Result::Ok(())
        })
        .await
    }

    /// Waits for the goal. With a limit, the wait lasts up to that long, unless a container cannot
    /// start. Without a limit, it lasts as long as the timeouts of the manifests allow.
    pub async fn await_goal(
        &self,
        goal: WaitGoal,
        limit: Option<Duration>,
    ) -> Result<SettledState> {
        let mut progress = self.new_wait_progress().with_time_limit(limit);
        self.settle(&mut progress, NO_STEADY_TIME, |problem| self.blocks_goal(goal, problem)).await
    }

    /// Whether the problem keeps the deployment from reaching the goal.
    pub(super) fn blocks_goal(&self, goal: WaitGoal, problem: &HealthProblem) -> bool {
        match goal {
            WaitGoal::Ready => {
                let mut servers = self.deployment.servers.iter();
                let is_in_redis =
                    servers.any(|server| !server.is_sentinel && server.has_problem(problem));
                let is_redis_pod_problem = is_in_redis && problem.kind.is_pod_problem();
                // A crash or protected mode counts in a Sentinel too.
                let counts_in_any_server =
                    matches!(problem.kind, ProblemKind::Crash | ProblemKind::Protected);
                is_redis_pod_problem || counts_in_any_server
            }
            WaitGoal::Agreed => problem.kind != ProblemKind::RefusesWrites,
            WaitGoal::Recovered => self.is_new_problem(problem),
        }
    }

    /// Waits until each shard has a master that is not under a fault, and the clients write to it.
    /// If the time runs out, the result holds the remaining problem.
    pub async fn await_masters(&self, limit: Option<Duration>) -> Result<SettledState> {
        let began_ms = self.deployment.now_ms();
        // This is `None` unless the scenario has given a limit.
        let scenario_deadline_ms = WaitProgress::after_fault(&self.view(), began_ms)
            .with_time_limit(limit)
            .fixed_deadline_ms;

        self.watch(async |view| {
            let default_deadline_ms =
                began_ms + self.timeouts.takeover_ms(view) + self.timeouts.pod_replacement_ms();
            let until_ms = scenario_deadline_ms.unwrap_or(default_deadline_ms);
            let problem = self.master_or_client_problem(view, began_ms);
            if problem.is_some() && view.at_ms < until_ms {
                return Ok(self.keep_waiting("a master that clients write to", until_ms));
            }

            Ok(Poll::Ready(SettledState {
                view: view.clone(),
                problems: Vec::from_iter(problem),
                waited_ms: view.at_ms - began_ms,
            }))
        })
        .await
    }

    /// Returns a problem if a shard has no writable master, or if a client's latest write since
    /// `since_ms` was not acknowledged.
    fn master_or_client_problem(&self, view: &HealthView, since_ms: u64) -> Option<HealthProblem> {
        if self.all_masters_serve(&self.refresh_masters(view)) {
            return self.clients.redis.problem(self, view, since_ms);
        }
        let text = format!("no master has taken over: {view}");
        let no_particular_member = Member::default();
        Some(HealthProblem::new(ProblemKind::NoMaster, &no_particular_member, text))
    }

    /// Whether each shard has a master that accepts writes and is not under a lasting fault.
    pub(super) fn all_masters_serve(&self, masters: &[Option<Member>]) -> bool {
        masters
            .iter()
            .all(|master| master.as_ref().is_some_and(|master| self.is_serving_master(master)))
    }

    /// Whether this master accepts writes and is not under a lasting fault.
    pub(super) fn is_serving_master(&self, master: &Member) -> bool {
        !self.lasting.affects(master) && master.redis().is_some_and(|redis| redis.refuses.is_none())
    }

    /// Waits until the deployment is as healthy as before and stays so. Returns whether it is.
    pub async fn await_recovery(&self) -> Result<bool> {
        self.await_healthy_again(self.steady_ms()).await
    }

    /// Waits until the deployment is as healthy as before the event and its roles have not changed
    /// for `steady_ms`. Returns whether it is.
    pub(crate) async fn await_healthy_again(&self, steady_ms: u64) -> Result<bool> {
        if let Some(recovered) = self.known_recovery_result() {
            return Ok(recovered);
        }

        let mut progress = self.new_wait_progress();
        let steady_ms = steady_ms.min(self.steady_ms());
        let after =
            self.settle(&mut progress, steady_ms, |problem| self.is_new_problem(problem)).await?;

        let recovered = after.problems.is_empty();
        if recovered {
            route::sample_services(self, &after.view).await?;
        }
        self.recorder.edit().after = Some(after);
        Ok(recovered)
    }

    /// Returns whether the deployment has recovered, if an earlier wait has settled that for good.
    /// Returns `None` if a wait is needed.
    fn known_recovery_result(&self) -> Option<bool> {
        let observation = self.observation();
        let recovered = observation.has_recovered()?;
        // A failed recovery is final. An earlier success is checked again, except after an upgrade,
        // which has waited for its own recovery.
        let is_final = !recovered || observation.is_upgrade();
        is_final.then_some(recovered)
    }

    /// Returns how long the roles must stay the same before the deployment counts as recovered. A
    /// member notices a missing peer only after its failure timeout.
    pub(super) fn steady_ms(&self) -> u64 {
        if self.can_fail_over() {
            self.timeouts.failure_detection_ms + DETECTION_MARGIN_MS
        } else {
            0
        }
    }

    /// Whether the deployment did not have this problem before the event.
    pub(super) fn is_new_problem(&self, problem: &HealthProblem) -> bool {
        let old_problems = &self.observation().before.problems;
        if !old_problems.iter().any(|old| is_same_problem(old, problem)) {
            return true;
        }
        if !problem.kind.is_pod_problem() {
            return false;
        }

        // Some pod of the workload had this problem before. Suppose that the replica `redis-1`
        // never started. That must not hide that the master `redis-0` does not come back after the
        // event.
        let is_master = self
            .shards
            .masters()
            .iter()
            .any(|master| master.pod == problem.pod && master.container == problem.container);
        let was_down =
            old_problems.iter().any(|old| old.kind.is_pod_problem() && old.pod == problem.pod);
        is_master && !was_down
    }

    /// Starts to track the progress after a fault.
    pub(crate) fn new_wait_progress(&self) -> WaitProgress {
        WaitProgress::after_fault(&self.view(), self.deployment.now_ms())
    }

    /// Polls until the problems that `is_relevant` selects are gone and the roles have not changed
    /// for `steady_ms`, or until those problems cannot go away any more.
    pub(super) async fn settle(
        &self,
        progress: &mut WaitProgress,
        steady_ms: u64,
        is_relevant: impl Fn(&HealthProblem) -> bool,
    ) -> Result<SettledState> {
        Box::pin(self.settle_dyn(progress, steady_ms, &is_relevant)).await
    }

    /// The body of [`Self::settle`]. It is not generic, so it is compiled once for all callers.
    async fn settle_dyn(
        &self,
        progress: &mut WaitProgress,
        steady_ms: u64,
        is_relevant: &dyn Fn(&HealthProblem) -> bool,
    ) -> Result<SettledState> {
        let began_ms = self.deployment.now_ms();
        let mut polls_past_deadline = 0;

        self.watch(async |view| {
            progress.record(view);
            let mut problems = view.problems(&self.deployment.expected);
            problems.retain(is_relevant);
            if problems.is_empty() {
                let client_problem = operator::selection_problem(&self.observation(), view)
                    .or_else(|| self.clients.redis.problem(self, view, began_ms));
                problems.extend(client_problem);
            }

            // Without problems, the roles must still stay the same for a while. If they keep
            // changing instead, that wait would never end, so it becomes a problem of its own.
            let steady_at_ms =
                progress.last_role_change_ms + pace::steady_window(&self.plan, view, steady_ms);
            if problems.is_empty() && view.at_ms < steady_at_ms {
                if !progress.is_flapping() {
                    let awaited = "the failure timeout to pass without a change of roles";
                    return Ok(self.keep_waiting(awaited, steady_at_ms));
                }
                let text = format!("the roles keep changing: {view}");
                problems.push(HealthProblem::new(ProblemKind::NoMaster, &Member::default(), text));
            }

            // Keep waiting while a problem may still go away.
            pace::record_refused_logins(&self.deployment, progress, view).await;
            if problems.iter().any(|problem| problem.kind == ProblemKind::NotReady) {
                Box::pin(refused_probes::try_blocking_probes(self, progress, view)).await?;
            }
            if let Some((awaited, until_ms)) = progress.next_wait(view, &problems, &self.timeouts) {
                polls_past_deadline = 0;
                return Ok(self.keep_waiting(awaited, until_ms));
            }

            // Either no problem is left, or the deadline has passed. A problem that remains must
            // show in several polls, unless the scenario has set an exact time limit.
            polls_past_deadline += 1;
            let may_retry =
                polls_past_deadline < POLLS_PAST_DEADLINE && progress.fixed_deadline_ms.is_none();
            if !problems.is_empty() && may_retry {
                return Ok(self.keep_waiting("one more poll", view.at_ms));
            }

            let waited_ms = view.at_ms - began_ms;
            Ok(Poll::Ready(SettledState { view: view.clone(), problems, waited_ms }))
        })
        .await
    }
}

/// Whether both problems are of the same kind and in the same container of the same workload.
fn is_same_problem(old: &HealthProblem, new: &HealthProblem) -> bool {
    // All pod problems count as one kind: between two crashes a container is merely not ready.
    let are_pod_problems = old.kind.is_pod_problem() && new.kind.is_pod_problem();
    let is_same_kind = old.kind == new.kind || are_pod_problems;
    is_same_kind && old.workload == new.workload && old.container == new.container
}
