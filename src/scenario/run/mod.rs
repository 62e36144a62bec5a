//! Runs cases: a scenario of a system, perhaps under a mutant, each in a world of its own; it
//! judges only whether a mutant was noticed.
//!
//! Cucumber gives the phrases and their functions; the loop is ours, since a case is more than a
//! scenario (`docs/decisions/0003-own-executor.md`).

mod answer;
mod attempt;
mod binding;
mod blocking;
mod case;
mod dry_run;
mod end;
mod experiment;
mod files;
pub(crate) mod forecast;
mod keeping;
mod load;
mod mistakes;
mod other_findings;
mod refusals;
mod side_checks;
mod steps;
mod targeted;
mod tick;
mod trial;

pub use crate::scenario::case::{
    Case, DISRUPTIVE, Places, Provider, Rendered, SHARED, Subject, Variant,
};
use crate::{
    base::{
        open_files,
        wait::{Waiting, pause},
    },
    report::{Event, evidence::Store},
    scenario::case::order_on,
    survival::traffic::Progress,
    verdicts::{Limits, Outcome, ScenarioResult},
};
use attempt::Attempt;
pub(crate) use binding::hiding_definitions;
pub(crate) use dry_run::dry_run;
pub(crate) use experiment::{Executor, Experiment, Experiments};
use futures::{StreamExt as _, stream::FuturesUnordered};
pub use keeping::{Keeping, Kept};
pub(crate) use load::JOBS_PER_CORE;
use load::Throttle;
pub(crate) use mistakes::Challenge;
pub(crate) use other_findings::add_other_findings;
pub(crate) use side_checks::mark_untried;
use std::{
    collections::VecDeque,
    convert::Infallible,
    sync::Arc,
    time::{Duration, Instant},
};
pub(crate) use targeted::Targeted;
use tokio::sync::{mpsc::UnboundedSender, watch};
use tokio_util::sync::CancellationToken;
pub use trial::{NOTHING_TO_CHANGE, Trial};

/// The shortest time between two reports of what clients wrote.
const OFTEN: Duration = Duration::from_millis(100);

/// Takes the index of a case and its result.
pub(crate) type OnResult<'a> = &'a mut dyn FnMut(usize, &ScenarioResult);

/// Gives the user's limits for a system and the name of a Redis.
pub(crate) type LimitsOf<'a> = &'a dyn Fn(&str, &str) -> Limits;

/// What the cases that run together have in common.
struct Round<'a> {
    places: Arc<Places>,
    limits: LimitsOf<'a>,
    /// Whether they compete for the machine, which makes their times longer.
    is_crowded: bool,
}

/// How cases are run.
pub struct Runner {
    /// Where.
    pub provider: Arc<dyn Provider>,
    /// Another scenario begins while the others have fewer pods with Redis or Sentinels.
    pub jobs: usize,
    /// Where evidence goes, and the run's clock.
    pub store: Store,
    /// What stays up afterwards.
    pub keeping: Keeping,
    /// Receives the progress events.
    pub events: UnboundedSender<Event>,
    /// Ends the run early.
    pub cancel: CancellationToken,
    /// How long everything goes on undisturbed before something is broken, for those who watch.
    pub calm: Duration,
}

impl Runner {
    /// Runs all cases, those first that keep others waiting, and gives their results in the order
    /// of the cases. `finished` gets each result as it comes.
    ///
    /// Must be polled on one thread (a `LocalSet` or `block_on`): steps are not `Send`.
    pub(crate) async fn run_reporting(
        &self,
        cases: &[Case],
        limits: LimitsOf<'_>,
        finished: OnResult<'_>,
    ) -> Vec<ScenarioResult> {
        let mut results = Vec::with_capacity(cases.len());
        let mut open: Vec<Attempt> = (0..cases.len()).map(Attempt::first).collect();
        while !open.is_empty() {
            let attempts = Attempt::take_round(&mut open);
            cases.iter().for_each(|case| case.subject.starts.adopt_repairs());
            for (result, attempt) in
                self.round(cases, &attempts, limits, finished).await.into_iter().zip(attempts)
            {
                match result {
                    Ok(result) => results.push((attempt.index, result)),
                    Err(next) => open.push(next),
                }
            }
        }
        results.sort_by_key(|(index, _)| *index);
        let mut results: Vec<ScenarioResult> =
            results.into_iter().map(|(_, result)| result).collect();
        blocking::mark(cases, &mut results);
        cases
            .iter()
            .zip(&mut results)
            .for_each(|(case, result)| answer::withdraw_if_blocked(case, result));
        results
    }

    /// Runs these attempts. Each gives a result, or the attempt for the next round.
    async fn round(
        &self,
        cases: &[Case],
        attempts: &[Attempt],
        limits: LimitsOf<'_>,
        finished: OnResult<'_>,
    ) -> Vec<Result<ScenarioResult, Attempt>> {
        let cases: &[Case] =
            &attempts.iter().map(|attempt| cases[attempt.index].clone()).collect::<Vec<_>>();
        // Scenarios that only wait count for no job, but they hold files too.
        let most_running = open_files::jobs();
        let jobs = attempts
            .iter()
            .map(|attempt| attempt.jobs(self.jobs))
            .max()
            .unwrap_or(1)
            .min(most_running);
        let places = Arc::new(Places::of(Arc::clone(&self.provider), cases));
        let round = &Round { places, limits, is_crowded: jobs > 1 && cases.len() > 1 };
        let mut waiting = VecDeque::from(order_on(cases, self.provider.can_remove_nodes()).await);
        let mut running = FuturesUnordered::new();
        let mut results = vec![None; cases.len()];
        let mut weight = 0;
        let mut throttle = Throttle::up_to(jobs);
        loop {
            throttle.update();
            while weight < throttle.jobs
                && running.len() < most_running
                && !self.cancel.is_cancelled()
                && let Some((index, own)) = waiting.pop_front()
            {
                // Who wants one at a time gets one at a time, whatever it takes.
                let own = if jobs == 1 { 1 } else { own };
                weight += own;
                running.push(async move {
                    (index, own, self.case(&attempts[index], &cases[index], round).await)
                });
            }
            let ended = tokio::select! {
                ended = running.next() => ended,
                () = pause(load::PERIOD), if !waiting.is_empty() => continue,
            };
            let Some((index, own, result)) = ended else { break };
            weight -= own;
            if let Ok(result) = &result {
                finished(attempts[index].index, result);
            }
            results[index] = Some(result);
        }
        let mut all = Vec::with_capacity(cases.len());
        for (result, case) in results.into_iter().zip(cases) {
            all.push(match result {
                Some(result) => result,
                None => {
                    let outcome = Outcome::Skipped { reason: "the run was interrupted".into() };
                    Ok(self.result(
                        case,
                        left_alone(&round.places, case, outcome).await,
                        Instant::now(),
                    ))
                }
            });
        }
        all
    }

    /// A result that has only its outcome so far.
    fn result(&self, case: &Case, outcome: Outcome, began: Instant) -> ScenarioResult {
        ScenarioResult {
            system: case.subject.system.name.clone(),
            feature: case.feature.clone(),
            guarantee: case.guarantee.clone(),
            promise: case.promise.clone(),
            scenario: case.scenario.name.clone(),
            place: case.scenario.place.clone(),
            repetition: case.repetition,
            outcome,
            cause: None,
            gap: None,
            qualifiers: Vec::new(),
            assumed: Vec::new(),
            steps: Vec::new(),
            last_step: None,
            step_lines: Vec::new(),
            checks: Vec::new(),
            notes: Vec::new(),
            findings: Vec::new(),
            manifests: Vec::new(),
            fixtures: Vec::new(),
            started: self.store.clock().elapsed().saturating_sub(began.elapsed()),
            took: began.elapsed(),
            evidence: None,
            history: None,
            survival: None,
            retried: None,
            stated_title: None,
        }
    }

    /// Passes on what a step waits for; whatever the words of a wait quote, no secret of theirs is
    /// shown.
    fn waits_of(&self, index: usize) -> impl Fn(Option<Waiting>) + Send + Sync + use<> {
        let (events, redactor) = (self.events.clone(), self.store.redactor().clone());
        move |waiting| {
            let waiting =
                waiting.map(|waiting| Waiting { what: redactor.text(&waiting.what), ..waiting });
            emit(&events, Event::StepWaits { index, waiting });
        }
    }

    /// Reports the progress of clients that were writing before the step; never returns.
    async fn follow(&self, index: usize, clients: Option<watch::Receiver<Progress>>) -> Infallible {
        let (mut sent, mut go_on) = (None::<Instant>, true);
        if let Some(mut clients) = clients {
            while go_on {
                go_on = clients.changed().await.is_ok();
                // The first and the last news come at once.
                if !go_on || sent.is_none_or(|sent| sent.elapsed() >= OFTEN) {
                    sent = Some(Instant::now());
                    let Progress { acknowledged, refused, unknown, ended } =
                        *clients.borrow_and_update();
                    self.emit(Event::ClientsWrote {
                        index,
                        acknowledged,
                        failed: refused + unknown,
                        ended,
                    });
                }
            }
        }
        std::future::pending().await
    }

    fn emit(&self, event: Event) {
        emit(&self.events, event);
    }
}

/// The outcome of a case that was not begun, and whose place others may be using.
async fn left_alone(places: &Places, case: &Case, outcome: Outcome) -> Outcome {
    give_back_unused(places, case).await;
    outcome
}

async fn give_back_unused(places: &Places, case: &Case) {
    if let Err(error) = places.give_back(case, None).await {
        tracing::warn!(%error, scenario = case.slug(), "a place stays up");
    }
}

fn emit(events: &UnboundedSender<Event>, event: Event) {
    // The listener ends before us only when its output is gone, which ends the run by other means.
    if events.send(event).is_err() {
        tracing::debug!("nobody listens to events any more");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::wait::watched,
        report::evidence::Clock,
        targets::{Target, TargetError},
    };
    use async_trait::async_trait;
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
            jobs: 1,
            store,
            keeping: Keeping::default(),
            events,
            cancel,
            calm: Duration::ZERO,
        };
        let began = time::Instant::now().into_std();
        let step = crate::base::wait::at_most(
            Duration::from_secs(9),
            "the answer to AUTH hunter22",
            std::future::pending::<()>(),
        );
        watched(runner.waits_of(3), step).await;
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
