//! Takes one case from an empty world to its result.

use super::{
    NOTHING_TO_CHANGE, Round, Runner, answer,
    attempt::{Attempt, Retry},
    blocking,
    end::End,
    files, give_back_unused, left_alone,
    load::Meter,
    tick,
};
use crate::{
    base::{
        assumption::{Assumption, Kind},
        wait::{pause, watched},
    },
    plan::spec::Guarantee,
    report::{
        Event,
        evidence::{self, Evidence, EvidenceError},
    },
    scenario::{
        case::{Case, Places},
        steps::{Circumstance, Failure, World, recommendations, stage::assumed, survival::judge},
    },
    verdicts::{DEPARTS, Outcome, ScenarioResult},
};
use futures::FutureExt as _;
use std::{
    cell::RefCell,
    slice,
    sync::Arc,
    time::{Duration, Instant},
};

/// How long an interrupted scenario may collect its evidence.
const LAST_EVIDENCE: Duration = Duration::from_millis(500);

/// What has become of the deployment after its scenario.
enum Teardown<'r> {
    Done,
    /// It stays up for the user.
    Kept,
    /// The run was interrupted. It joins these worlds, which go down after the report.
    Postponed(&'r RefCell<Vec<World>>),
}

impl Runner {
    /// Gives the result of the case, or the attempt for the next round.
    pub(super) async fn case(
        &self,
        attempt: &Attempt,
        case: &Case,
        round: &Round<'_>,
    ) -> Result<ScenarioResult, Attempt> {
        let places = &round.places;
        let index = attempt.index;
        if awaits_repair(case) {
            return Err(self.postpone(attempt, case, places).await);
        }

        let began = Instant::now();
        let load = Meter::start();
        self.emit(Event::ScenarioStarted { index });
        let mut world = match self.store.scenario(&case.guarantee, &case.slug(), case.repetition) {
            Ok(evidence) => World::of(case.clone(), Arc::clone(places), evidence),
            Err(error) => {
                return Ok(self.finish_without_evidence(index, case, places, error).await);
            }
        };

        // Find the outcome.
        let mut end = self.steps(index, case, &mut world).await;
        files::judge(case, &mut world, &mut end).await;
        self.earn_tick(index, case, &mut world, &mut end).await;
        if let Some(limit) = judge::discard_if_limited(&mut world, &end.outcome).await {
            end.discard(limit);
        }

        // Take what only the running deployment can tell, and take it down.
        let mut retry = self.find_retry(attempt, case, round, &load, &mut world, &mut end).await;
        self.gather_evidence(&mut world).await;
        if self.cancel.is_cancelled() {
            retry = None;
        }
        let teardown = self.tear_down(case, places, &mut world, &mut end, retry.is_none()).await;

        // Write the result.
        require_mutation(case, &world, &mut end);
        let mut result = ScenarioResult {
            retried: attempt.reason.clone(),
            ..self.result(case, end.outcome.clone(), began)
        };
        complete_result(case, &mut world, end, &mut result);
        self.close_evidence(world.evidence(), &mut result).await;
        attempt.keep_what_was_seen_earlier(&mut result);
        if retry.is_none() && !self.cancel.is_cancelled() {
            retry = Retry::after_long_outage(round, &result);
        }
        match retry {
            Some(retry) => Err(self.run_again(attempt, retry, &result)),
            None => Ok(self.finish(index, result, world, &teardown)),
        }
    }

    /// If all steps have passed, asks the questions about the whole run.
    async fn earn_tick(&self, index: usize, case: &Case, world: &mut World, end: &mut End) {
        if end.outcome != Outcome::Passed {
            return;
        }
        let earned = tokio::select! {
            biased;
            earned = watched(self.waits_of(index), tick::earn(case, world)) => earned,
            () = self.cancel.cancelled() => Err(Failure::skipped("interrupted after the last step")),
        };
        match earned {
            Ok(tick) => end.tick = tick,
            Err(failure) => end.fail(failure),
        }
    }

    async fn find_retry(
        &self,
        attempt: &Attempt,
        case: &Case,
        round: &Round<'_>,
        load: &Meter,
        world: &mut World,
        end: &mut End,
    ) -> Option<Retry> {
        // A mutant is meant to fail, and its baseline has passed under the same load.
        let may_be_our_load = round.is_crowded && case.mutant.is_none();
        let overload = load.overload().filter(|_| may_be_our_load);
        if let Some(retry) = attempt.retry(case, world, end, overload.as_deref()).await {
            return tokio::select! {
                retry = retry.with_lost_writes(round, case, world, end) => Some(retry),
                () = self.cancel.cancelled() => None,
            };
        }
        if !may_be_our_load || !self.is_only_late(attempt.index, case, world, end).await {
            return None;
        }
        // This leaves the warnings about the whole run in the world, and the next attempt keeps
        // them.
        let mut if_in_time = End::new(Outcome::Passed);
        self.earn_tick(attempt.index, case, world, &mut if_in_time).await;
        Retry::after_late_step(end).filter(|_| if_in_time.outcome == Outcome::Passed)
    }

    async fn gather_evidence(&self, world: &mut World) {
        tokio::select! {
            () = world.gather() => {}
            () = self.cancel.cancelled().then(|()| pause(LAST_EVIDENCE)) => {}
        }
    }

    async fn tear_down(
        &self,
        case: &Case,
        places: &Places,
        world: &mut World,
        end: &mut End,
        is_last_attempt: bool,
    ) -> Teardown<'_> {
        if is_last_attempt
            && self.keeping.takes(case, &end.outcome, world.stands(), places.are_waited_for())
        {
            return Teardown::Kept;
        }
        if let Some(worlds) = self.keeping.interrupted().filter(|_| self.cancel.is_cancelled()) {
            return Teardown::Postponed(worlds);
        }
        end.outcome = world.leave(end.outcome.clone()).await;
        Teardown::Done
    }

    /// Takes the secrets out of the result, and writes it.
    async fn close_evidence(&self, evidence: &Evidence, result: &mut ScenarioResult) {
        evidence::redact(self.store.redactor(), result);
        if let Err(error) = evidence.close(result).await
            // A proof that cannot be shown is none, but a violation stays one.
            && !matches!(result.outcome, Outcome::Failed { .. })
        {
            result.outcome = without_evidence("writing the evidence", error);
        }
    }

    /// Leaves an attempt that has not begun to the next round.
    async fn postpone(&self, attempt: &Attempt, case: &Case, places: &Places) -> Attempt {
        give_back_unused(places, case).await;
        self.emit(Event::StepStarted {
            index: attempt.index,
            text: Retry::OnRepairedCopy.status().to_owned(),
        });
        attempt.clone()
    }

    fn run_again(&self, attempt: &Attempt, retry: Retry, result: &ScenarioResult) -> Attempt {
        self.emit(Event::StepStarted { index: attempt.index, text: retry.status().to_owned() });
        attempt.next(retry, result)
    }

    fn finish(
        &self,
        index: usize,
        result: ScenarioResult,
        world: World,
        teardown: &Teardown<'_>,
    ) -> ScenarioResult {
        self.emit(Event::ScenarioFinished { index, result: Box::new(result.clone()) });
        match teardown {
            Teardown::Done => {}
            Teardown::Kept => self.keeping.keep(result.clone(), world),
            Teardown::Postponed(worlds) => worlds.borrow_mut().push(world),
        }
        result
    }

    async fn finish_without_evidence(
        &self,
        index: usize,
        case: &Case,
        places: &Places,
        error: EvidenceError,
    ) -> ScenarioResult {
        let result = self.result(
            case,
            left_alone(places, case, without_evidence("", error)).await,
            Instant::now(),
        );
        self.emit(Event::ScenarioFinished { index, result: Box::new(result.clone()) });
        result
    }
}

/// Whether the case would deploy a fault that another start has confirmed, and that the copy of the
/// next round does not have.
fn awaits_repair(case: &Case) -> bool {
    case.subject.starts.has_new_repairs() && case.mutant.is_none() && !case.reads_only_files()
}

fn without_evidence(step: &str, error: EvidenceError) -> Outcome {
    Outcome::Broken { step: step.to_owned(), message: format!("{:#}", anyhow::Error::from(error)) }
}

/// A verdict says nothing about a mutant that has changed nothing.
fn require_mutation(case: &Case, world: &World, end: &mut End) {
    let has_verdict = matches!(end.outcome, Outcome::Passed | Outcome::Failed { .. });
    if has_verdict && case.mutant.is_some() && !world.mutated() {
        end.outcome = Outcome::Broken { step: String::new(), message: NOTHING_TO_CHANGE.into() };
    }
}

/// The records of the steps, of the findings, and of a repetition.
fn all_records(world: &mut World, result: &ScenarioResult) -> Vec<Assumption> {
    let of_event = result.survival.iter().flat_map(|survival| &survival.details.findings);
    for finding in result.findings.iter().chain(of_event) {
        world.stage.assumed.extend(finding.assumed.iter().cloned());
    }
    if let Some(why) = &result.retried {
        world.stage.assumed.add(Assumption::harmless(
            Kind::Repeated,
            "attempt",
            format!("the scenario ran again: {why}"),
        ));
    }
    assumed::records(&world.stage)
}

/// Adds how the scenario ended, what its steps have left in the world, and the advice.
fn complete_result(case: &Case, world: &mut World, end: End, result: &mut ScenarioResult) {
    let advice = end.failure.as_ref().map(|failure| world.advice(failure)).unwrap_or_default();
    let old_do_not_run = end.is_due_to(Circumstance::OldManifestsDoNotRun);
    if end.is_due_to(Circumstance::Assumption) {
        judge::discard_event(world);
    }
    world.stage.assumed.extend(end.failure.as_ref().and_then(Failure::record).cloned());
    end.add_to(result);
    blocking::mark(slice::from_ref(case), slice::from_mut(result));
    result.evidence = Some(world.evidence().folder().to_path_buf());
    result.notes = world.notes();
    result.notes.extend(departures(case));
    result.findings.extend(recommendations::warnings(world));
    result.fixtures = world.fixtures();
    result.history = world.history().map(Box::new);
    result.survival = world.event_row(result).map(Box::new);
    if let Some(survival) = &mut result.survival {
        survival.details.old_do_not_run = old_do_not_run;
    }
    result.assumed = all_records(world, result);
    answer::complete(case, result, advice);
}

fn departures(case: &Case) -> Vec<String> {
    let guarantees = case.subject.system.documents.iter().flat_map(|document| &document.guarantees);
    let own = guarantees.filter(|guarantee| guarantee.id == case.guarantee);
    own.flat_map(Guarantee::departures).map(|text| format!("{DEPARTS}{text}")).collect()
}
