//! Runs the jobs of the sets that differ, cheapest first, until all have ended or the answer is
//! known.

use super::{
    early::EarlyResults,
    jobs::{Job, JobKind},
    judge::Judge,
    races,
    rules::is_result_of,
    set::Set,
    sharing,
    tried::{JobRun, Runs, Tried},
};
use crate::{
    scenario::{problem::Problem, selection::Choice},
    verdicts::{
        ScenarioResult,
        change::{Changes, NotRun, Turn},
        id_order,
    },
};
use futures::{StreamExt as _, stream::FuturesUnordered};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio_util::sync::CancellationToken;

/// Adds to `changes` what the change does to these sets. After an error or an interrupt, that is
/// what the finished jobs show.
pub(super) async fn test(
    runs: &Runs<'_>,
    all: &[Set],
    cancel: &CancellationToken,
    changes: &mut Changes,
) -> Result<(), Problem> {
    let judge = Judge { configs: runs.configs, asked: runs.asked, all };
    let mut schedule = Schedule::new(runs, &judge);
    loop {
        let mut ended = schedule.run_round(cancel).await;
        let is_last = ended.is_err() || schedule.sets.iter().all(SetProgress::is_complete);
        if !is_last && !runs.asked.fail_fast {
            continue;
        }

        let mut judged = changes.clone();
        let results = schedule.add_results(&mut judged);
        if ended.is_ok() {
            ended = races::repeat(runs, &judge, &results, cancel, &mut judged).await;
        }
        judge.finish(&mut judged);
        if is_last || ended.is_err() || judged.has_regression() {
            *changes = judged;
            return ended;
        }
    }
}

struct Schedule<'s> {
    runs: &'s Runs<'s>,
    judge: &'s Judge<'s>,
    sets: Vec<SetProgress<'s>>,
    has_checked_files: bool,
    /// The regressions that were printed.
    announced: BTreeSet<String>,
}

struct SetProgress<'s> {
    set: &'s Set,
    open: Vec<Job>,
    done: BTreeMap<JobKind, Tried>,
    /// What the open jobs have shown so far.
    early: BTreeMap<JobKind, EarlyResults>,
    /// The index of the set whose results it waits for, or has taken.
    leader: Option<usize>,
}

/// The result of a scenario whose job still runs.
struct EarlyResult {
    /// The index of its set.
    index: usize,
    kind: JobKind,
    side: usize,
    result: ScenarioResult,
}

struct EndedJob {
    /// The index of its set.
    index: usize,
    kind: JobKind,
    tried: Result<Tried, Problem>,
}

impl SetProgress<'_> {
    fn is_complete(&self) -> bool {
        self.open.is_empty()
    }

    fn tried(&self) -> Tried {
        let mut tried = Tried::default();
        // An error at a limit is new only if the other events of the base do not have it.
        if self.open.iter().all(|job| job.kind != JobKind::Events) {
            self.done.values().for_each(|more| tried.extend(more));
        }
        self.early.values().for_each(|early| tried.extend(&early.regressions()));
        tried
    }

    fn finish(&mut self, kind: JobKind, tried: Tried) {
        self.open.retain(|job| job.kind != kind);
        self.early.remove(&kind);
        self.done.insert(kind, tried);
    }

    /// Returns whether this result completes a regression.
    fn add_early(&mut self, early: &EarlyResult) -> bool {
        if self.done.contains_key(&early.kind) {
            return false;
        }
        self.early
            .entry(early.kind)
            .or_insert_with(|| EarlyResults::of(self.set))
            .add(early.side, &early.result)
    }

    fn not_run(&self) -> NotRun {
        let mut cases = self.set.cases();
        cases.retain(|case| self.open.iter().any(|job| job.has(case)));
        for early in self.early.values() {
            let ended =
                early.regressions().results.into_iter().flat_map(|results| results.scenarios);
            for result in ended {
                cases.retain(|case| !is_result_of(&result, &case.guarantee, &case.scenario));
            }
        }
        let guarantees: BTreeSet<String> = cases.into_iter().map(|case| case.guarantee).collect();
        let mut guarantees = Vec::from_iter(guarantees);
        guarantees.sort_by_cached_key(|id| id_order(id));

        let mut events = Vec::new();
        for job in self.open.iter().filter(|job| job.scenarios.is_none()) {
            events.extend(job.events.iter().map(ToString::to_string));
            if job.events.is_empty() {
                events.push(Choice::Default.to_string());
            }
        }
        NotRun { system: self.set.name.clone(), guarantees, events }
    }
}

impl<'s> Schedule<'s> {
    fn new(runs: &'s Runs<'s>, judge: &'s Judge<'s>) -> Self {
        let sets = judge.sets_to_run();
        let mut names: Vec<&str> = sets.iter().map(|set| set.name.as_str()).collect();
        names.dedup();
        if !names.is_empty() {
            (runs.asked.progress)(&format!(
                "testing {} before and after the change",
                names.join(", ")
            ));
        }

        let leaders = sharing::leaders(&sets, runs.configs);
        let progress = |(set, leader)| SetProgress {
            set,
            open: Job::all_of(set, runs.asked),
            done: BTreeMap::new(),
            early: BTreeMap::new(),
            leader,
        };
        let sets = sets.into_iter().zip(leaders).map(progress).collect();
        Self { runs, judge, sets, has_checked_files: false, announced: BTreeSet::new() }
    }

    /// Runs the jobs that wait for no other. With `--fail-fast`, a new regression ends the round,
    /// and the interrupted jobs stay open.
    async fn run_round(&mut self, cancel: &CancellationToken) -> Result<(), Problem> {
        let stop = cancel.child_token();
        let jobs = self.next_jobs();
        let (sender, mut early_results) = unbounded_channel();
        let mut running = FuturesUnordered::new();
        for (index, job) in &jobs {
            // An interrupted job starts from its beginning.
            self.sets[*index].early.remove(&job.kind);
            running.push(run_job(self.runs, (*index, self.sets[*index].set), job, &stop, &sender));
        }

        // Every run is awaited, so that it can clean up.
        let mut failure = None;
        while !running.is_empty() {
            let has_new_regression = tokio::select! {
                Some(early) = early_results.recv() => Ok(self.add_early_result(&early)),
                Some(ended) = running.next() => self.add_ended_job(ended),
            };
            match has_new_regression {
                Ok(true) if self.runs.asked.fail_fast => stop.cancel(),
                Ok(_) => {}
                Err(problem) if problem.is_interrupt() && stop.is_cancelled() => {}
                Err(problem) => {
                    failure.get_or_insert(problem);
                    stop.cancel();
                }
            }
        }
        self.share_results();

        if cancel.is_cancelled() {
            return Err(Problem::interrupted());
        }
        failure.map_or(Ok(()), Err)
    }

    /// Returns whether it shows a new regression.
    fn add_early_result(&mut self, early: &EarlyResult) -> bool {
        self.sets[early.index].add_early(early) && self.announce_regressions(early.index)
    }

    /// Returns whether it shows a new regression.
    fn add_ended_job(&mut self, ended: EndedJob) -> Result<bool, Problem> {
        self.sets[ended.index].finish(ended.kind, ended.tried?);
        Ok(self.announce_regressions(ended.index))
    }

    /// Each with the index of its set. The first round only checks the files.
    fn next_jobs(&mut self) -> Vec<(usize, Job)> {
        let mut jobs = Vec::new();
        for (index, progress) in
            self.sets.iter().enumerate().filter(|(_, progress)| progress.leader.is_none())
        {
            let ready = progress
                .open
                .iter()
                .filter(|job| self.has_checked_files || job.kind == JobKind::FileChecks);
            jobs.extend(ready.map(|job| (index, job.clone())));
        }
        self.has_checked_files = true;
        jobs.sort_by_key(|(_, job)| job.kind);
        jobs
    }

    /// Prints what has got worse in a set. Returns whether any of that is news.
    fn announce_regressions(&mut self, index: usize) -> bool {
        let progress = &self.sets[index];
        let changes = self.judge.alone(progress.set, &progress.tried());
        let mut news = Vec::new();
        for change in changes.turned(&[Turn::Worse]) {
            let name = change.short_name();
            if self.announced.insert(format!("{index} {name}")) {
                news.push(changes.worded(&change.system, name));
            }
        }

        if !news.is_empty() {
            (self.runs.asked.progress)(&format!(
                "worse so far in {}: {}",
                progress.set.name,
                news.join(", ")
            ));
        }
        !news.is_empty()
    }

    /// Gives the results of each finished leader to its followers. One with other names or lines
    /// runs by itself if there is something to report, so that its findings and their advice are
    /// its own.
    fn share_results(&mut self) {
        for index in 0..self.sets.len() {
            let follower = &self.sets[index];
            let Some(leader) = follower.leader.map(|leader| &self.sets[leader]) else { continue };
            if follower.is_complete() || !leader.is_complete() {
                continue;
            }

            let tried = leader.tried();
            if sharing::have_same_lines(leader.set, follower.set)
                || self.judge.alone(leader.set, &tried).is_uneventful()
            {
                let copy = sharing::copy_results(&tried, leader.set, follower.set);
                self.sets[index].done.insert(JobKind::Events, copy);
                self.sets[index].open.clear();
            } else {
                self.sets[index].leader = None;
            }
        }
    }

    /// Compares what has run, and returns it.
    fn add_results(&self, changes: &mut Changes) -> Vec<(&'s Set, Tried)> {
        let mut results = Vec::new();
        for progress in &self.sets {
            let tried = progress.tried();
            self.judge.add(progress.set, &tried, changes);
            if progress.is_complete() {
                self.judge.add_gaps(progress.set, &tried, changes);
                if let Some(leader) = progress.leader {
                    changes.share_run(&self.sets[leader].set.name, &progress.set.name);
                }
            } else {
                changes.add_not_run(progress.not_run());
            }
            results.push((progress.set, tried));
        }
        self.judge.accept(changes);
        results
    }
}

async fn run_job(
    runs: &Runs<'_>,
    (index, set): (usize, &Set),
    job: &Job,
    stop: &CancellationToken,
    early_results: &UnboundedSender<EarlyResult>,
) -> EndedJob {
    let on_scenario = |side, result| {
        if early_results.send(EarlyResult { index, kind: job.kind, side, result }).is_err() {
            tracing::debug!("the round has ended before its job");
        }
    };
    let tried =
        JobRun { runs, set, job, stop, is_repeat: false, on_scenario: &on_scenario }.run().await;
    EndedJob { index, kind: job.kind, tried }
}
