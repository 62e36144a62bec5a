//! Runs cases: a scenario of a system, perhaps under a mutant, each in a world of its own; it judges only whether a mutant was noticed.
//!
//! Cucumber gives the phrases and their functions; the loop is ours, since a case is more than a scenario (`docs/decisions/0003-own-executor.md`).

mod answer;
mod binding;
mod blocking;
mod dry_run;
mod files;
mod keeping;
mod mistakes;
mod other_findings;
mod side_checks;
mod tick;
mod trial;

pub use crate::scenario::case::{Case, DISRUPTIVE, Places, Provider, Rendered, SHARED, Subject, Variant};
use crate::{
    base::wait::{Waiting, pause, watched},
    plan::spec::{Scenario, role},
    report::{
        Event,
        evidence::{self, Store},
    },
    scenario::{
        case::order_on,
        steps::{Circumstance, Failure, Step, World, fix_of_step, within_scenario},
    },
    survival::traffic::Progress,
    verdicts::{Cause, Outcome, ScenarioResult, StepResult, finding::Finding},
};
pub(crate) use binding::hiding_definitions;
use cucumber::{gherkin::StepType, step::Collection};
pub(crate) use dry_run::dry_run;
use futures::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
pub use keeping::{Keeping, Kept};
pub(crate) use mistakes::Challenge;
pub(crate) use other_findings::add_other_findings;
pub(crate) use side_checks::mark_untried;
use std::{
    any::Any,
    collections::VecDeque,
    convert::Infallible,
    panic::AssertUnwindSafe,
    sync::Arc,
    time::{Duration, Instant},
};
use tick::Tick;
use tokio::sync::{mpsc::UnboundedSender, watch};
use tokio_util::sync::CancellationToken;
pub use trial::{NOTHING_TO_CHANGE, Trial};

/// The shortest time between two reports of what clients wrote.
const OFTEN: Duration = Duration::from_millis(100);
/// How long an interrupted scenario may collect its evidence.
const LAST_EVIDENCE: Duration = Duration::from_millis(500);

/// Takes the index of a case and its result.
pub(crate) type OnResult<'a> = &'a mut dyn FnMut(usize, &ScenarioResult);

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

/// One run of a case. A case runs again without an exporter that crashes, on a repaired copy, and once after a stall.
#[derive(Clone)]
struct Attempt {
    index: usize,
    number: usize,
    /// Why an earlier attempt gave no verdict.
    stalled: Option<String>,
}

impl Runner {
    /// Runs all cases, those first that keep others waiting, and gives their results in the order of the cases.
    /// `finished` gets each result as it comes.
    ///
    /// Must be polled on one thread (a `LocalSet` or `block_on`): steps are not `Send`.
    pub(crate) async fn run_reporting(&self, cases: &[Case], finished: OnResult<'_>) -> Vec<ScenarioResult> {
        let mut results = Vec::with_capacity(cases.len());
        let mut open: Vec<Attempt> = (0..cases.len()).map(|index| Attempt { index, number: 1, stalled: None }).collect();
        while !open.is_empty() {
            let attempts = std::mem::take(&mut open);
            cases.iter().for_each(|case| case.subject.starts.adopt_repairs());
            for (result, attempt) in self.round(cases, &attempts, finished).await.into_iter().zip(attempts) {
                match result {
                    Ok(result) => results.push((attempt.index, result)),
                    Err(next) => open.push(next),
                }
            }
        }
        results.sort_by_key(|(index, _)| *index);
        let mut results: Vec<ScenarioResult> = results.into_iter().map(|(_, result)| result).collect();
        blocking::mark(cases, &mut results);
        cases.iter().zip(&mut results).for_each(|(case, result)| answer::withdraw_if_blocked(case, result));
        results
    }

    /// Runs these attempts. Each gives a result, or the attempt for the next round.
    async fn round(&self, cases: &[Case], attempts: &[Attempt], finished: OnResult<'_>) -> Vec<Result<ScenarioResult, Attempt>> {
        let cases: &[Case] = &attempts.iter().map(|attempt| cases[attempt.index].clone()).collect::<Vec<_>>();
        // The load of the first round may have caused the stall.
        let jobs = if attempts.iter().all(|attempt| attempt.stalled.is_some()) { self.jobs.div_ceil(4) } else { self.jobs };
        let steps = World::collection();
        let places = Arc::new(Places::of(Arc::clone(&self.provider), cases));
        let mut waiting = VecDeque::from(order_on(cases, self.provider.can_remove_nodes()).await);
        let mut running = FuturesUnordered::new();
        let mut results = vec![None; cases.len()];
        let mut weight = 0;
        loop {
            while weight < jobs
                && !self.cancel.is_cancelled()
                && let Some((index, own)) = waiting.pop_front()
            {
                // Who wants one at a time gets one at a time, whatever it takes.
                let own = if self.jobs == 1 { 1 } else { own };
                weight += own;
                let (steps, places) = (&steps, &places);
                running.push(async move { (index, own, self.case(&attempts[index], &cases[index], steps, places).await) });
            }
            let Some((index, own, result)) = running.next().await else { break };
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
                    Ok(self.result(case, left_alone(&places, case, outcome).await, Instant::now()))
                }
            });
        }
        all
    }

    async fn case(
        &self,
        attempt: &Attempt,
        case: &Case,
        steps: &Collection<World>,
        places: &Arc<Places>,
    ) -> Result<ScenarioResult, Attempt> {
        let (index, began) = (attempt.index, Instant::now());
        self.emit(Event::ScenarioStarted { index });
        let evidence = match self.store.scenario(&case.guarantee, &case.slug(), case.repetition) {
            Ok(evidence) => evidence,
            Err(error) => {
                let message = format!("{:#}", anyhow::Error::from(error));
                let outcome = Outcome::Broken { step: String::new(), message };
                let result = self.result(case, left_alone(places, case, outcome).await, began);
                self.emit(Event::ScenarioFinished { index, result: Box::new(result.clone()) });
                return Ok(result);
            }
        };
        let mut world = World::of(case.clone(), Arc::clone(places), evidence.clone());
        let ended = within_scenario(self.steps(index, case, steps, &mut world)).await;
        let (mut outcome, begun, mut failure) = within_scenario(files::judge(case, steps, &mut world, ended)).await;
        let last_step = (!begun.is_empty()).then_some(world.written_step());
        let failed_step = last_step.filter(|_| failure.is_some()).map(|index| &case.scenario.steps[index]);
        let mut tick = Tick::default();
        if outcome == Outcome::Passed {
            match self.tick(index, case, &mut world).await {
                Ok(earned) => tick = earned,
                Err(why) => {
                    (outcome, failure) = (why.clone().at(begun.first().map(|step| step.text.clone()).unwrap_or_default()), Some(why));
                }
            }
        }
        let (outcome, failure) = world.discard_if_limited().await.map_or((outcome, failure), |limit| (limit.at(String::new()), None));
        let is_due_to = |circumstance| failure.as_ref().is_some_and(|failure| failure.is_due_to(circumstance));
        let old_do_not_run = is_due_to(Circumstance::OldManifestsDoNotRun);
        let stalled = match &outcome {
            Outcome::Broken { message, .. } if attempt.stalled.is_none() && is_due_to(Circumstance::Stall) => Some(message.clone()),
            _ => None,
        };
        // Each copy shows again which exporters crash.
        let is_first_of_copy = attempt.number <= 1 + 2 * case.subject.starts.repaired_faults().len();
        let awaits_repair = world.awaits_repair();
        let again = stalled.is_some() || awaits_repair || failure.is_some() && world.has_crashing_exporter().await && is_first_of_copy;
        tokio::select! {
            () = world.gather() => {}
            () = self.cancel.cancelled().then(|()| pause(LAST_EVIDENCE)) => {}
        }
        let again = again && !self.cancel.is_cancelled();
        let interrupted = self.keeping.interrupted().filter(|_| self.cancel.is_cancelled());
        let stays = !again && self.keeping.takes(case, &outcome, world.stands(), places.are_waited_for());
        let outcome = if stays || interrupted.is_some() { outcome } else { world.leave(outcome).await };
        let outcome = match outcome {
            Outcome::Passed | Outcome::Failed { .. } if case.mutant.is_some() && !world.mutated() => {
                Outcome::Broken { step: String::new(), message: NOTHING_TO_CHANGE.into() }
            }
            outcome => outcome,
        };
        let advice = failure.as_ref().map(|failure| world.advice(failure)).unwrap_or_default();
        let mut result = self.result(case, outcome, began);
        (result.steps, result.last_step, result.retried) = (begun, last_step, attempt.stalled.clone());
        if let Some(failure) = failure {
            result.step_lines = failed_step.map(|step| case.scenario.lines(step)).unwrap_or_default();
            result.manifests = failure.places().to_vec();
            result.cause = failure.cause().cloned();
            result.findings = failure.findings().iter().map(|finding| Finding { events: Vec::new(), ..finding.clone() }).collect();
            if failure.is_blocked() {
                result.block();
            }
        } else if result.outcome == Outcome::Passed {
            tick.add_to(&mut result);
        }
        blocking::mark(std::slice::from_ref(case), std::slice::from_mut(&mut result));
        result.evidence = Some(evidence.folder().to_path_buf());
        result.notes = world.notes();
        result.findings.extend(world.warnings());
        result.fixtures = world.fixtures();
        result.history = world.history().map(Box::new);
        result.survival = world.event_row(&result).map(Box::new);
        if let Some(survival) = &mut result.survival {
            survival.details.old_do_not_run = old_do_not_run;
        }
        answer::complete(case, &mut result, advice);
        evidence::redact(self.store.redactor(), &mut result);
        if let Err(error) = evidence.close(&result).await
            // A proof that cannot be shown is none, but a violation stays one.
            && !matches!(result.outcome, Outcome::Failed { .. })
        {
            result.outcome = Outcome::Broken { step: "writing the evidence".into(), message: format!("{:#}", anyhow::Error::from(error)) };
        }
        if again {
            let why = match stalled {
                Some(_) => "after a stall",
                None if awaits_repair => "on a repaired copy",
                None => "without the exporter that crashes",
            };
            self.emit(Event::StepStarted { index, text: format!("waits to run again {why}") });
            return Err(Attempt { index, number: attempt.number + 1, stalled: stalled.or_else(|| attempt.stalled.clone()) });
        }
        self.emit(Event::ScenarioFinished { index, result: Box::new(result.clone()) });
        if stays {
            self.keeping.keep(result.clone(), world);
        } else if let Some(interrupted) = interrupted {
            interrupted.borrow_mut().push(world);
        }
        Ok(result)
    }

    async fn steps(
        &self,
        index: usize,
        case: &Case,
        steps: &Collection<World>,
        world: &mut World,
    ) -> (Outcome, Vec<StepResult>, Option<Failure>) {
        let (scenario, mut begun) = (&*case.scenario, Vec::new());
        if scenario.steps.is_empty() {
            let text =
                format!("the Rule at {}:{} is a draft; add a scenario that proves it", scenario.place.file.display(), scenario.place.line);
            // As a cause, it is not taken for that of another draft.
            let failure = Failure::skipped(&text).caused_by(Cause { text, ..Cause::default() });
            return (failure.clone().at(String::new()), begun, Some(failure));
        }
        for line in scenario.steps.iter().flat_map(|step| scenario.lines(step)) {
            self.store.redactor().learn_from_output(line.step().as_bytes());
        }
        let functions = match binding::bind(case, steps) {
            Ok(functions) => functions,
            Err(unbound) => return (unbound, begun, None),
        };
        for (number, (step, (function, _, location, context))) in scenario.steps.iter().zip(functions).enumerate() {
            let (text, fix) =
                (scenario.written(step), location.map(|location| fix_of_step(location, &context.matches)).unwrap_or_default());
            if !scenario.continues(number) {
                if text.starts_with("When ") && !self.calm.is_zero() {
                    tokio::select! {
                        () = pause(self.calm) => {}
                        never = self.follow(index, world.clients()) => match never {},
                    }
                }
                self.emit(Event::StepStarted { index, text: self.store.redactor().text(&text) });
                world.evidence().timeline("step", serde_json::json!({ "text": text }));
            }
            if let [_, .., inner] = &scenario.lines(step)[..] {
                world.evidence().timeline("inner-step", serde_json::json!({ "text": inner.step() }));
            }
            world.go_to(number);
            let (start, clients) = (Instant::now(), world.clients());
            let ended = tokio::select! {
                ended = AssertUnwindSafe(watched(self.waits_of(index), function(world, context))).catch_unwind() => ended,
                () = self.cancel.cancelled() => {
                    return (Outcome::Skipped { reason: format!("interrupted while: {text}") }, begun, None);
                }
                never = self.follow(index, clients) => match never {},
            };
            record(&mut begun, scenario, number, start.elapsed());
            if let Err(panic) = ended {
                let failure = world
                    .explained(Failure::take().unwrap_or_else(|| Failure::broken(panic_message(panic.as_ref()))))
                    .or_fixed_by(world.fitting(&fix));
                let warned = if blocking::is_base(step) { Err(failure) } else { world.warn_if_recommended(failure) };
                match warned {
                    Err(failure) => return (failure.clone().at(text), begun, Some(failure)),
                    // The remaining steps need what this one was to set up.
                    Ok(()) if role(step) != StepType::Then => break,
                    Ok(()) => {}
                }
            }
        }
        (Outcome::Passed, begun, None)
    }

    async fn tick(&self, index: usize, case: &Case, world: &mut World) -> Step<Tick> {
        tokio::select! {
            biased;
            earned = watched(self.waits_of(index), tick::earn(case, world)) => earned,
            () = self.cancel.cancelled() => Err(Failure::skipped("interrupted after the last step")),
        }
    }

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
            steps: Vec::new(),
            last_step: None,
            step_lines: Vec::new(),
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
        }
    }

    /// Passes on what a step waits for; whatever the words of a wait quote, no secret of theirs is shown.
    fn waits_of(&self, index: usize) -> impl Fn(Option<Waiting>) + Send + Sync + use<> {
        let (events, redactor) = (self.events.clone(), self.store.redactor().clone());
        move |waiting| {
            let waiting = waiting.map(|waiting| Waiting { what: redactor.text(&waiting.what), ..waiting });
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
                    let Progress { acknowledged, refused, unknown, ended } = *clients.borrow_and_update();
                    self.emit(Event::ClientsWrote { index, acknowledged, failed: refused + unknown, ended });
                }
            }
        }
        std::future::pending().await
    }

    fn emit(&self, event: Event) {
        emit(&self.events, event);
    }
}

/// Adds the step with this index to those that were begun. The steps of a definition count as its use.
fn record(begun: &mut Vec<StepResult>, scenario: &Scenario, index: usize, took: Duration) {
    match begun.last_mut().filter(|_| scenario.continues(index)) {
        Some(written) => written.took += took,
        None => begun.push(StepResult { text: scenario.written(&scenario.steps[index]), took }),
    }
}

/// The outcome of a case that was not begun, and whose place others may be using.
async fn left_alone(places: &Places, case: &Case, outcome: Outcome) -> Outcome {
    if let Err(error) = places.give_back(case, None).await {
        tracing::warn!(%error, scenario = case.slug(), "a place stays up");
    }
    outcome
}

fn emit(events: &UnboundedSender<Event>, event: Event) {
    // The listener ends before us only when its output is gone, which ends the run by other means.
    if events.send(event).is_err() {
        tracing::debug!("nobody listens to events any more");
    }
}

/// The words of a panic.
fn panic_message(panic: &(dyn Any + Send)) -> String {
    panic
        .downcast_ref::<String>()
        .cloned()
        .or_else(|| panic.downcast_ref::<&str>().map(|words| (*words).to_owned()))
        .unwrap_or_else(|| "a panic without words".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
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
        let runner =
            Runner { provider: Arc::new(Nowhere), jobs: 1, store, keeping: Keeping::default(), events, cancel, calm: Duration::ZERO };
        let began = time::Instant::now().into_std();
        let step = crate::base::wait::at_most(Duration::from_secs(9), "the answer to AUTH hunter22", std::future::pending::<()>());
        watched(runner.waits_of(3), step).await;
        let sent: Vec<(usize, Option<Waiting>)> = std::iter::from_fn(|| match received.try_recv() {
            Ok(Event::StepWaits { index, waiting }) => Some((index, waiting)),
            _ => None,
        })
        .collect();
        let waiting = Waiting { what: "the answer to AUTH [redacted]".into(), until: began + Duration::from_secs(9) };
        assert_eq!(sent, [(3, Some(waiting)), (3, None)]);
    }
}
