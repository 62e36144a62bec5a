//! The third stage of `gate`: runs the jobs, cheapest first, until all have ended or the answer is
//! known.
//!
//! Jobs run in rounds, and the first round only checks files. Among sets whose events would give
//! the same results only the first one runs, the leader; its followers get copies of the results.

use super::{
    account::FinishedSet,
    base_need::needs_ordinary_base,
    early::{EarlyResults, confirmable_errors},
    jobs::{GateJob, JobKind},
    judge::{ChangeJudge, add_untested_rules},
    plan::{GatePlan, PlannedSet},
    races,
    results::SetResults,
    rules::is_result_of,
    runs::{GateRuns, JobRun},
    set::ComparedSet,
    sharing,
    version::Side,
};
use futures::{StreamExt as _, stream::FuturesUnordered};
use redis_conformance_plan::config_file::Config;
use redis_conformance_scenario::{problem::CommandError, selection::EventChoice};
use redis_conformance_verdicts::{
    ScenarioResult,
    change::{Changes, NotRun, Turn},
    id_order,
};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::{
    SetOnce,
    mpsc::{UnboundedSender, unbounded_channel},
};
use tokio_util::sync::CancellationToken;

/// Runs the jobs of the plan, and adds the results to `changes`. After an error or an interrupt, it
/// adds the results of the jobs that have finished.
///
/// Returns an entry for each set that the plan runs: `None` if it has jobs that did not end.
pub(super) async fn run_plan(
    runs: &GateRuns<'_>,
    judge: &ChangeJudge<'_>,
    plan: &GatePlan<'_>,
    cancel: &CancellationToken,
    changes: &mut Changes,
) -> (Vec<Option<FinishedSet>>, Result<(), CommandError>) {
    let mut schedule = Schedule::new(runs, judge, plan);
    loop {
        let mut outcome = schedule.run_round(cancel).await;
        let is_last_round = outcome.is_err() || schedule.sets.iter().all(SetProgress::is_complete);
        if !is_last_round && !runs.request.fail_fast {
            continue;
        }

        // With `--fail-fast`, the results are judged after every round. If they show no regression,
        // or only races, more rounds follow. So judge a copy, and keep it only if it is final.
        let mut judged = changes.clone();
        let results = schedule.add_results(&mut judged);
        if outcome.is_ok() {
            outcome = races::repeat(runs, judge, &results, cancel, &mut judged).await;
        }
        judge.finish(&mut judged);
        if is_last_round || outcome.is_err() || judged.has_regression() {
            *changes = judged;
            return (schedule.finished_sets(), outcome);
        }
    }
}

/// The progress of all sets that need a run.
struct Schedule<'s> {
    runs: &'s GateRuns<'s>,
    judge: &'s ChangeJudge<'s>,
    sets: Vec<SetProgress<'s>>,
    next_round: RoundKind,
    /// The regressions that were printed, each as the index of its set, a space, and its name.
    announced: BTreeSet<String>,
}

/// The jobs that a round runs.
#[derive(Clone, Copy)]
enum RoundKind {
    FileChecks,
    /// With `--fail-fast`, the events of the first set in which they can confirm a new error.
    Confirmation,
    All,
}

struct SetProgress<'s> {
    set: &'s ComparedSet,
    /// The jobs that have not finished.
    open_jobs: Vec<GateJob>,
    finished_jobs: BTreeMap<JobKind, SetResults>,
    /// The results that the open jobs have sent so far.
    early: BTreeMap<JobKind, EarlyResults>,
    /// The index of the set whose results this one waits for, or has copied.
    leader: Option<usize>,
}

/// The result of a scenario whose job still runs.
struct EarlyResult {
    /// The index of its set.
    set_index: usize,
    kind: JobKind,
    /// The version that the scenario ran on.
    side: Side,
    result: ScenarioResult,
}

struct EndedJob {
    /// The index of its set.
    set_index: usize,
    kind: JobKind,
    set_results: Result<SetResults, CommandError>,
}

impl SetProgress<'_> {
    fn is_complete(&self) -> bool {
        self.open_jobs.is_empty()
    }

    /// Merges the results that can be judged so far: those of the finished jobs, and the
    /// regressions that the open jobs have already sent.
    fn results(&self) -> SetResults {
        let mut set_results = SetResults::default();
        // The capacity events, such as a full memory, may finish before the ordinary events. An
        // error in them is new only if the ordinary events of the base do not have it too. So no
        // finished job is judged until the ordinary events have finished.
        let waits_for_events = self.open_jobs.iter().any(|job| job.kind == JobKind::Events);
        if !waits_for_events {
            for finished in self.finished_jobs.values() {
                set_results.extend(finished);
            }
        }
        for early in self.early.values() {
            set_results.extend(&early.regressions());
        }
        set_results
    }

    fn finish(&mut self, kind: JobKind, set_results: SetResults) {
        self.open_jobs.retain(|job| job.kind != kind);
        self.early.remove(&kind);
        self.finished_jobs.insert(kind, set_results);
    }

    /// Records the result of one scenario. Returns whether the results so far now show a regression
    /// of that scenario.
    fn add_early(&mut self, early: &EarlyResult, configs: &[Config; 2]) -> bool {
        if self.finished_jobs.contains_key(&early.kind) {
            return false;
        }
        self.early
            .entry(early.kind)
            .or_insert_with(|| EarlyResults::new(self.set, configs))
            .add(early.side, &early.result)
    }

    /// Lists the guarantees and events of the open jobs, for the report.
    fn not_run(&self) -> NotRun {
        NotRun {
            system: self.set.name.clone(),
            guarantees: self.open_guarantees(),
            events: self.open_events(),
        }
    }

    /// Returns the ids of the guarantees that still have a scenario to run. A scenario that has
    /// already shown a regression counts as run, even if its job is open.
    fn open_guarantees(&self) -> Vec<String> {
        let mut cases = self.set.cases();
        cases.retain(|case| self.open_jobs.iter().any(|job| job.runs_case(case)));
        for early in self.early.values() {
            let regressions = early.regressions();
            for result in regressions.base.scenarios.iter().chain(&regressions.change.scenarios) {
                cases.retain(|case| !is_result_of(result, &case.guarantee, &case.scenario));
            }
        }

        let guarantees: BTreeSet<String> = cases.into_iter().map(|case| case.guarantee).collect();
        let mut guarantees = Vec::from_iter(guarantees);
        guarantees.sort_by_cached_key(|id| id_order(id));
        guarantees
    }

    fn open_events(&self) -> Vec<String> {
        let mut events = Vec::new();
        for job in self.open_jobs.iter().filter(|job| job.scenarios.is_none()) {
            events.extend(job.events.iter().map(ToString::to_string));
            // An empty list selects the default events.
            if job.events.is_empty() {
                events.push(EventChoice::Default.to_string());
            }
        }
        events
    }
}

impl<'s> Schedule<'s> {
    fn new(runs: &'s GateRuns<'s>, judge: &'s ChangeJudge<'s>, plan: &GatePlan<'s>) -> Self {
        let mut names: Vec<&str> =
            plan.to_run.iter().map(|planned| planned.set.name.as_str()).collect();
        names.dedup();
        if !names.is_empty() {
            (runs.request.progress)(&format!(
                "testing {} before and after the change",
                names.join(", ")
            ));
        }

        let mut progress = Vec::new();
        for PlannedSet { set, jobs, leader } in &plan.to_run {
            progress.push(SetProgress {
                set,
                open_jobs: jobs.clone(),
                finished_jobs: BTreeMap::new(),
                early: BTreeMap::new(),
                leader: *leader,
            });
        }
        Self {
            runs,
            judge,
            sets: progress,
            next_round: RoundKind::FileChecks,
            announced: BTreeSet::new(),
        }
    }

    /// Runs the jobs that wait for no other. With `--fail-fast`, a new regression ends the round,
    /// and the interrupted jobs stay open.
    async fn run_round(&mut self, cancel: &CancellationToken) -> Result<(), CommandError> {
        let stop = cancel.child_token();
        let jobs = self.take_next_round();
        let capacity_jobs = jobs.iter().filter(|(_, job)| job.kind == JobKind::CapacityEvents);
        let capacity_answers: BTreeMap<usize, SetOnce<bool>> =
            capacity_jobs.map(|(set_index, _)| (*set_index, SetOnce::new())).collect();
        let (sender, mut early_results) = unbounded_channel();
        let mut running = FuturesUnordered::new();
        for (set_index, job) in &jobs {
            // A job that an earlier round interrupted starts again, so forget what it has sent.
            self.sets[*set_index].early.remove(&job.kind);
            let set = self.sets[*set_index].set;
            let answer = capacity_answers.get(set_index);
            running.push(run_job(self.runs, *set_index, set, job, &stop, &sender, answer));
        }

        // Every run is awaited, so that it can clean up.
        let mut failure = None;
        while !running.is_empty() {
            let has_new_regression = tokio::select! {
                Some(early) = early_results.recv() => Ok(self.add_early_result(&early)),
                Some(ended) = running.next() => self.add_ended_job(ended),
            };
            match has_new_regression {
                Ok(true) if self.runs.request.fail_fast => stop.cancel(),
                Ok(_) => {}
                // The round is being stopped, so the remaining jobs are expected to end this way.
                Err(problem) if problem.is_interrupt() && stop.is_cancelled() => {}
                Err(problem) => {
                    failure.get_or_insert(problem);
                    stop.cancel();
                }
            }
        }
        self.share_results();

        if cancel.is_cancelled() {
            return Err(CommandError::interrupted());
        }
        failure.map_or(Ok(()), Err)
    }

    /// Records the result of one scenario, and prints any new regression. Returns whether there is
    /// one.
    fn add_early_result(&mut self, early: &EarlyResult) -> bool {
        let is_regression = self.sets[early.set_index].add_early(early, self.runs.configs);
        if !is_regression {
            return false;
        }
        self.announce_regressions(early.set_index)
    }

    /// Records the results of a job, and prints any new regression. Returns whether there is one.
    fn add_ended_job(&mut self, ended: EndedJob) -> Result<bool, CommandError> {
        self.sets[ended.set_index].finish(ended.kind, ended.set_results?);
        Ok(self.announce_regressions(ended.set_index))
    }

    /// Returns the jobs of the next round, each with the index of its set. Followers get no jobs,
    /// because they wait for their leader.
    fn take_next_round(&mut self) -> Vec<(usize, GateJob)> {
        let round = self.next_round;
        let set_to_confirm = self.sets.iter().position(|progress| {
            let errors = confirmable_errors(progress.set, self.runs.configs);
            progress.leader.is_none() && !errors.is_empty()
        });
        self.next_round = match round {
            RoundKind::FileChecks if self.runs.request.fail_fast => RoundKind::Confirmation,
            _ => RoundKind::All,
        };

        let mut jobs = Vec::new();
        for (set_index, progress) in self.sets.iter().enumerate() {
            for job in &progress.open_jobs {
                let is_due = match round {
                    RoundKind::FileChecks => job.kind == JobKind::FileChecks,
                    RoundKind::Confirmation => {
                        job.kind == JobKind::Events && set_to_confirm == Some(set_index)
                    }
                    RoundKind::All => true,
                };
                if is_due && progress.leader.is_none() {
                    jobs.push((set_index, job.clone()));
                }
            }
        }

        jobs.sort_by_key(|(_, job)| job.kind);
        jobs
    }

    /// Prints the regressions of a set that were not printed yet. Returns whether there are any.
    fn announce_regressions(&mut self, set_index: usize) -> bool {
        let progress = &self.sets[set_index];
        let changes = self.judge.judge_alone(progress.set, &progress.results());
        let mut new_regressions = Vec::new();
        for change in changes.turned(&[Turn::Worse]) {
            let name = change.short_name();
            if self.announced.insert(format!("{set_index} {name}")) {
                new_regressions.push(changes.name_of(change));
            }
        }

        if !new_regressions.is_empty() {
            (self.runs.request.progress)(&format!(
                "worse so far in {}: {}",
                progress.set.name,
                new_regressions.join(", ")
            ));
        }
        !new_regressions.is_empty()
    }

    /// Gives the results of each finished leader to its followers.
    ///
    /// If there is something to report, a follower with other names or line numbers runs by itself,
    /// so that its findings and their advice point at its own files.
    fn share_results(&mut self) {
        for index in 0..self.sets.len() {
            let follower = &self.sets[index];
            let Some(leader) = follower.leader.map(|leader| &self.sets[leader]) else { continue };
            if follower.is_complete() || !leader.is_complete() {
                continue;
            }

            let set_results = leader.results();
            if sharing::have_same_lines(leader.set, follower.set)
                || self.judge.judge_alone(leader.set, &set_results).is_uneventful()
            {
                let copy = sharing::copy_results(&set_results, leader.set, follower.set);
                // The copy holds the results of all the leader's jobs, so one entry is enough.
                self.sets[index].finished_jobs.insert(JobKind::Events, copy);
                self.sets[index].open_jobs.clear();
            } else {
                self.sets[index].leader = None;
            }
        }
    }

    fn finished_sets(&self) -> Vec<Option<FinishedSet>> {
        let mut finished = Vec::new();
        for progress in &self.sets {
            let tested = progress.leader.map_or(progress, |leader| &self.sets[leader]);
            finished.push(progress.is_complete().then(|| FinishedSet {
                results: progress.results(),
                tested_as: tested.set.name.clone(),
            }));
        }
        finished
    }

    /// Judges the results so far into `changes`, and returns them set by set.
    fn add_results(&self, changes: &mut Changes) -> Vec<(&'s ComparedSet, SetResults)> {
        let mut results = Vec::new();
        for progress in &self.sets {
            let set_results = progress.results();
            self.judge.add_results(progress.set, &set_results, changes);
            for skipped in &set_results.skipped {
                changes.add_skipped(&progress.set.name, skipped);
            }
            if progress.is_complete() {
                add_untested_rules(progress.set, &set_results, self.runs.request, changes);
                if let Some(leader) = progress.leader {
                    changes.share_run(&self.sets[leader].set.name, &progress.set.name);
                }
            } else {
                changes.add_not_run(progress.not_run());
            }
            results.push((progress.set, set_results));
        }
        // Mark the regressions and findings that the config file accepts.
        self.judge.apply_config(changes);
        results
    }
}

/// Runs a job of the set with this `set_index`, and sends the result of each scenario as it ends.
///
/// `capacity_answer` is `Some` if the capacity events of the set run in this round. Their job says
/// there whether it needs the ordinary events of the base.
async fn run_job(
    runs: &GateRuns<'_>,
    set_index: usize,
    set: &ComparedSet,
    job: &GateJob,
    stop: &CancellationToken,
    early_results: &UnboundedSender<EarlyResult>,
    capacity_answer: Option<&SetOnce<bool>>,
) -> EndedJob {
    let on_scenario = |side, result| {
        if early_results.send(EarlyResult { set_index, kind: job.kind, side, result }).is_err() {
            tracing::debug!("the round has ended before its job");
        }
    };
    let is_ordinary = job.kind == JobKind::Events && job.events.is_empty();
    let capacity_needs_base = if is_ordinary { capacity_answer } else { None };
    let run = JobRun {
        runs,
        set,
        job,
        stop,
        is_repeat: false,
        capacity_needs_base,
        on_scenario: &on_scenario,
    };
    let set_results = run.run().await;

    if job.kind == JobKind::CapacityEvents
        && let Some(answer) = capacity_answer
    {
        let results = set_results.as_ref().ok();
        let needs_base = results.is_none_or(|results| needs_ordinary_base(set, results));
        answer.set(needs_base).expect("a set has one job of capacity events");
    }
    EndedJob { set_index, kind: job.kind, set_results }
}
