//! Runs cases: a scenario of a system, perhaps under a mutant, each in a world of its own; it
//! judges only whether a mutant was noticed.
//!
//! Cases run concurrently, in rounds: a case that must be retried runs again in a later round. The
//! weight of a case is the number of jobs, that is Redis and Sentinel pods, that it counts for.
//!
//! Cucumber matches the steps to their functions. The loop that runs them is our own, because a
//! case is more than a scenario (`docs/decisions/0003-own-executor.md`).

mod attempt;
mod binding;
mod blocking;
mod case;
mod dry_run;
mod end;
mod experiment;
mod files;
mod final_checks;
pub mod forecast;
mod interrupted;
mod keeping;
mod load;
mod mistakes;
mod other_findings;
mod refusals;
mod room;
mod side_checks;
mod steps;
mod targeted;
mod trial;
mod violations;

use crate::case::order_for_cluster;
pub use crate::case::{
    Case, DISRUPTIVE, Environments, Provider, Rendered, SHARED, Subject, Variant,
};
use attempt::CaseAttempt;
pub use binding::shadowing_definition_errors;
pub use dry_run::dry_run;
pub use experiment::{Executor, Experiment, Experiments};
use futures::{StreamExt as _, stream::FuturesUnordered};
pub use keeping::{KeptScenario, ScenarioKeeper};
pub use mistakes::MistakeExperiment;
pub use other_findings::{RunScope, add_connection_findings, add_other_findings};
use redis_conformance_base::{
    open_files,
    wait::{Waiting, pause},
};
use redis_conformance_evidence::Store;
use redis_conformance_traffic::Progress;
use redis_conformance_verdicts::{Outcome, ScenarioResult, SurvivalLimits, progress::Event};
pub use room::{ROOM_POLL_INTERVAL, Room, RoomLimits, RoomShare};
pub use side_checks::mark_untried;
use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};
pub use targeted::TargetedMutant;
use tokio::sync::{mpsc::UnboundedSender, watch};
use tokio_util::sync::CancellationToken;
pub use trial::Trial;

/// The shortest time between two progress reports about the clients' writes.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// A callback that takes the index of a case and its result.
pub type OnResult<'a> = &'a mut dyn FnMut(usize, &ScenarioResult);

/// A function that returns the user's limits, given the names of a system and of a Redis.
pub type LimitsLookup<'a> = &'a dyn Fn(&str, &str) -> SurvivalLimits;

/// The settings and environments that the cases of one round share.
struct Round<'a> {
    environments: Arc<Environments>,
    limits: LimitsLookup<'a>,
    /// The limits for the total weight of the running cases.
    room: RoomLimits,
    /// Whether the cases run again because the load of the machine spoiled an attempt.
    is_retry_for_load: bool,
    /// The limit for the number of running cases, which comes from the limit on open files.
    max_running: usize,
    /// Whether the cases compete for the machine, which makes their measured times longer.
    is_crowded: bool,
}

/// Runs cases, and holds the settings for doing so.
pub struct Runner {
    /// Provides the environments in which the cases run.
    pub provider: Arc<dyn Provider>,
    /// Limits the Redis and Sentinel pods of the scenarios that run at once.
    pub room: RoomLimits,
    /// `Some` if other runs count against the same limits.
    pub room_share: Option<RoomShare>,
    /// Stores the evidence, and holds the clock of the run.
    pub store: Store,
    /// Returns the public form of a result, which the evidence keeps as `result.json`.
    pub result_json: fn(&ScenarioResult) -> serde_json::Value,
    /// Decides which deployments stay up after their scenario.
    pub keeping: ScenarioKeeper,
    /// Receives the progress events.
    pub events: UnboundedSender<Event>,
    /// Ends the run early.
    pub cancel: CancellationToken,
    /// The pause before each fault, so that viewers of a demo see the healthy deployment.
    pub calm: Duration,
}

impl Runner {
    /// Runs all cases, and returns their results in the order of the cases. Cases that would keep
    /// others waiting start first. `on_result` is called as each case ends.
    ///
    /// Must be polled on one thread (a `LocalSet` or `block_on`): steps are not `Send`.
    pub async fn run_reporting(
        &self,
        cases: &[Case],
        limits: LimitsLookup<'_>,
        on_result: OnResult<'_>,
    ) -> Vec<ScenarioResult> {
        let mut finished = Vec::with_capacity(cases.len());
        let mut pending: Vec<CaseAttempt> = (0..cases.len()).map(CaseAttempt::first).collect();
        while !pending.is_empty() {
            let attempts = CaseAttempt::take_round(&mut pending);
            // If the manifests did not start in the last round, a scenario may have proposed a
            // repair. From this round on, the cases deploy a copy with that repair.
            for case in cases {
                case.subject.start_history.adopt_repairs();
            }

            let round_results = self.run_round(cases, &attempts, limits, on_result).await;
            for (result, attempt) in round_results.into_iter().zip(attempts) {
                match result {
                    Ok(result) => finished.push((attempt.index, result)),
                    Err(next_attempt) => pending.push(next_attempt),
                }
            }
        }

        finished.sort_by_key(|(index, _)| *index);
        let mut results: Vec<ScenarioResult> =
            finished.into_iter().map(|(_, result)| result).collect();

        // A scenario is blocked if it failed only because the deployment has some other fault. Its
        // guarantee then counts as not violated.
        blocking::mark_blocked(cases, &mut results);
        for (case, result) in cases.iter().zip(&mut results) {
            violations::withdraw_if_blocked(case, result);
        }
        results
    }

    /// Runs one round. For each attempt, returns its result, or `Err` with the attempt to make in a
    /// later round.
    async fn run_round(
        &self,
        all_cases: &[Case],
        attempts: &[CaseAttempt],
        limits: LimitsLookup<'_>,
        on_result: OnResult<'_>,
    ) -> Vec<Result<ScenarioResult, CaseAttempt>> {
        let cases: Vec<Case> =
            attempts.iter().map(|attempt| all_cases[attempt.index].clone()).collect();

        // A scenario that only waits has the weight 0, so the room does not limit how many of those
        // run. Each still holds open files, so the number of cases has a limit of its own.
        let max_running = open_files::max_parallel_jobs();
        // All attempts of a round are of one kind.
        let allowed = attempts.first().map_or(self.room, |attempt| attempt.room(self.room));
        let room = RoomLimits::new(allowed.assured(), allowed.max().min(max_running));
        let is_retry_for_load = attempts.iter().any(CaseAttempt::was_retried_for_load);
        let has_other_runs = self.room_share.is_some() && !is_retry_for_load;
        let round = Round {
            environments: Arc::new(Environments::of(Arc::clone(&self.provider), &cases)),
            limits,
            room,
            is_retry_for_load,
            max_running,
            is_crowded: room.max() > 1 && (cases.len() > 1 || has_other_runs),
        };

        let results = self.run_concurrently(&cases, attempts, &round, on_result).await;

        let mut complete_results = Vec::with_capacity(cases.len());
        for (result, case) in results.into_iter().zip(&cases) {
            let result = match result {
                Some(result) => result,
                None => Ok(self.skip_after_interruption(case, &round.environments).await),
            };
            complete_results.push(result);
        }
        complete_results
    }

    /// Runs as many cases at once as the limits and the load allow. `cases` and `attempts` have the
    /// same order. A result is `None` if the run was interrupted before its case started.
    async fn run_concurrently(
        &self,
        cases: &[Case],
        attempts: &[CaseAttempt],
        round: &Round<'_>,
        on_result: OnResult<'_>,
    ) -> Vec<Option<Result<ScenarioResult, CaseAttempt>>> {
        // The queue holds each case that has not started: its position in `cases`, and its weight.
        let mut waiting =
            VecDeque::from(order_for_cluster(cases, self.provider.can_remove_nodes()).await);
        let mut running = FuturesUnordered::new();
        let mut running_weight = 0;
        let mut results = vec![None; cases.len()];
        // A retry does not compete with the other runs. It claims all the room instead.
        let share = if round.is_retry_for_load { None } else { self.room_share.clone() };
        let mut room = Room::new(round.room, share);

        loop {
            self.record_jobs(running_weight, round);
            while !self.cancel.is_cancelled()
                && let Some(&(position, weight)) = waiting.front()
            {
                let has_room = running.len() < round.max_running && room.admits(running_weight);
                // One case always runs, whatever the other runs take.
                if !has_room && !running.is_empty() {
                    break;
                }
                waiting.pop_front();

                // With a limit of one job, cases must run one at a time. A case of weight 0 would
                // let the next one start beside it, so every case counts as 1.
                let weight = if round.room.max() == 1 { 1 } else { weight };
                running_weight += weight;
                self.record_jobs(running_weight, round);
                running.push(async move {
                    let result = self.run_case(&attempts[position], &cases[position], round).await;
                    (position, weight, result)
                });
            }

            let ended = tokio::select! {
                ended = running.next() => ended,
                () = pause(ROOM_POLL_INTERVAL), if !waiting.is_empty() => continue,
            };
            // `None` means that no case runs any more, and none could be started.
            let Some((position, weight, result)) = ended else { break };

            running_weight -= weight;
            if let Ok(result) = &result {
                let index_in_whole_run = attempts[position].index;
                on_result(index_in_whole_run, result);
            }
            results[position] = Some(result);
        }
        results
    }

    /// Tells the runs that share the room how much of it this one takes.
    fn record_jobs(&self, running_weight: usize, round: &Round<'_>) {
        if let Some(share) = &self.room_share {
            share.record(if round.is_retry_for_load { self.room.max() } else { running_weight });
        }
    }

    async fn skip_after_interruption(
        &self,
        case: &Case,
        environments: &Environments,
    ) -> ScenarioResult {
        release_unused_environment(environments, case).await;
        let outcome = Outcome::Skipped { reason: "the run was interrupted".into() };
        self.new_result(case, outcome, Instant::now())
    }

    /// Creates the result of a case, with only its outcome and its times filled in.
    fn new_result(&self, case: &Case, outcome: Outcome, started_at: Instant) -> ScenarioResult {
        // A result gives its start as the time since the run began.
        let start_offset = self.store.clock().elapsed().saturating_sub(started_at.elapsed());
        ScenarioResult {
            system: case.subject.system.name.clone(),
            feature: case.feature.clone(),
            guarantee: case.guarantee.clone(),
            promise: case.promise.clone(),
            scenario: case.scenario.name.clone(),
            place: case.scenario.place.clone(),
            is_generic: case.is_generic(),
            has_main_test: false,
            repetition: case.repetition,
            outcome,
            cause: None,
            gap: None,
            qualifiers: Vec::new(),
            assumed: Vec::new(),
            steps: Vec::new(),
            last_step: None,
            step_lines: Vec::new(),
            mutant_changed_nothing: false,
            checks: Vec::new(),
            notes: Vec::new(),
            findings: Vec::new(),
            manifests: Vec::new(),
            fixtures: Vec::new(),
            started: start_offset,
            took: started_at.elapsed(),
            evidence: None,
            history: None,
            survival: None,
            retried: None,
            stated_title: None,
        }
    }

    /// Returns a callback that reports what a step is waiting for, with secrets redacted.
    fn wait_reporter(&self, case_index: usize) -> impl Fn(Option<Waiting>) + Send + Sync + use<> {
        let events = self.events.clone();
        let redactor = self.store.redactor().clone();
        move |waiting| {
            let waiting =
                waiting.map(|waiting| Waiting { what: redactor.text(&waiting.what), ..waiting });
            emit(&events, Event::StepWaits { index: case_index, waiting });
        }
    }

    /// Reports the progress of the clients that were already writing before the step, if any. Never
    /// returns, so that it can run beside the step in a `select!`.
    async fn report_writes_forever(
        &self,
        case_index: usize,
        clients: Option<watch::Receiver<Progress>>,
    ) -> ! {
        if let Some(clients) = clients {
            self.report_writes(case_index, clients).await;
        }
        std::future::pending().await
    }

    /// Reports the clients' progress until its sender is dropped.
    async fn report_writes(&self, case_index: usize, mut clients: watch::Receiver<Progress>) {
        let mut last_report: Option<Instant> = None;
        let mut is_closed = false;
        while !is_closed {
            is_closed = clients.changed().await.is_err();

            // The first and the last update are always reported.
            let is_due = last_report.is_none_or(|time| time.elapsed() >= PROGRESS_INTERVAL);
            if is_due || is_closed {
                last_report = Some(Instant::now());
                // `unknown` counts the writes that got no answer.
                let Progress { acknowledged, refused, unknown, ended } =
                    *clients.borrow_and_update();
                let failed = refused + unknown;
                self.emit(Event::ClientsWrote { index: case_index, acknowledged, failed, ended });
            }
        }
    }

    fn emit(&self, event: Event) {
        emit(&self.events, event);
    }
}

/// Releases the environment of a case that never started. Other cases may still be using it.
async fn release_unused_environment(environments: &Environments, case: &Case) {
    if let Err(error) = environments.give_back(case, None).await {
        tracing::warn!(%error, scenario = case.slug(), "a place stays up");
    }
}

fn emit(events: &UnboundedSender<Event>, event: Event) {
    // The listener stops early only if its output is closed, and that ends the run by other means.
    if events.send(event).is_err() {
        tracing::debug!("nobody listens to events any more");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_trait::async_trait;
    use redis_conformance_base::wait::watched;
    use redis_conformance_evidence::Clock;
    use redis_conformance_target::{Target, TargetError};
    use tokio::{sync::mpsc::unbounded_channel, time};

    struct Nowhere;

    #[async_trait]
    impl Provider for Nowhere {
        async fn start(&self, name: &str, _alone: bool) -> Result<Arc<dyn Target>, TargetError> {
            Err(TargetError::Missing(name.into()))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn waits_of_a_step_become_events_without_secrets() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let (events, mut received) = unbounded_channel();
        let store = Store::open(folder.path(), "r", Clock::start()).expect("opens");
        store.redactor().secret(b"hunter22");
        let cancel = CancellationToken::new();
        let runner = Runner {
            provider: Arc::new(Nowhere),
            room: RoomLimits::fixed(1),
            room_share: None,
            store,
            result_json: |_| serde_json::Value::Null,
            keeping: ScenarioKeeper::default(),
            events,
            cancel,
            calm: Duration::ZERO,
        };
        let began = time::Instant::now().into_std();
        let step = redis_conformance_base::wait::at_most(
            Duration::from_secs(9),
            "the answer to AUTH hunter22",
            std::future::pending::<()>(),
        );
        watched(runner.wait_reporter(3), step).await;
        let sent: Vec<(usize, Option<Waiting>)> =
            std::iter::from_fn(|| match received.try_recv() {
                Ok(Event::StepWaits { index, waiting }) => Some((index, waiting)),
                _ => None,
            })
            .collect();
        let waiting = Waiting {
            what: "the answer to AUTH [redacted]".into(),
            until: began + Duration::from_secs(9),
        };
        assert_eq!(sent, [(3, Some(waiting)), (3, None)]);
    }
}
