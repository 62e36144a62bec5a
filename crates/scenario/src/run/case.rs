//! Runs one attempt of one case (a scenario on one set of manifests), from start to result.
//!
//! The stages are: run the steps, decide whether to retry, collect the evidence, tear down the
//! deployment and write the result. The `World` owns the deployment.

use super::{
    Round, Runner,
    attempt::{CaseAttempt, Retry},
    blocking,
    end::ScenarioEnd,
    files, final_checks,
    load::LoadMeter,
    release_unused_environment, violations,
};
use crate::{
    case::{Case, Environments},
    steps::{Circumstance, Failure, World, recommendations, stage::assumed, survival::judge},
};
use futures::FutureExt as _;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind},
    open_files,
    wait::{pause, watched},
};
use redis_conformance_evidence::{Evidence, EvidenceError};
use redis_conformance_plan::spec::Guarantee;
use redis_conformance_verdicts::{
    Note, NoteKind, Outcome, ScenarioResult, progress::Event, redaction::redact,
};
use std::{
    cell::RefCell,
    slice,
    sync::Arc,
    time::{Duration, Instant},
};

/// How long an interrupted scenario may collect its evidence.
const EVIDENCE_GRACE_PERIOD: Duration = Duration::from_millis(500);

/// The state of the deployment after its scenario.
enum Teardown<'r> {
    Done,
    /// The deployment stays up for the user.
    Kept,
    /// The run was interrupted. The world joins this list, which is torn down after the report.
    Postponed(&'r RefCell<Vec<World>>),
}

impl Runner {
    /// Runs one attempt. Returns its result, or `Err` with the attempt to make in a later round.
    pub(super) async fn run_case(
        &self,
        attempt: &CaseAttempt,
        case: &Case,
        round: &Round<'_>,
    ) -> Result<ScenarioResult, CaseAttempt> {
        let environments = &round.environments;
        let index = attempt.index;
        if awaits_repair(case) {
            return Err(self.postpone(attempt, case, environments).await);
        }

        let started_at = Instant::now();
        let load_meter = LoadMeter::start();
        self.emit(Event::ScenarioStarted { index });
        let mut world = match self.store.scenario(&case.guarantee, &case.slug(), case.repetition) {
            Ok(evidence) => World::of(case.clone(), Arc::clone(environments), evidence),
            Err(error) => {
                return Ok(self.finish_without_evidence(index, case, environments, error).await);
            }
        };

        // Run the steps. `end` says how the scenario ended, and each later check may change it.
        let mut end = self.run_steps(index, case, &mut world).await;
        files::check_after_failed_start(case, &mut world, &mut end).await;
        self.confirm_pass(index, case, &mut world, &mut end).await;
        discard_if_blocked(&mut world, &mut end).await;
        // The verdict does not count if this machine ran out of a resource, such as open files.
        if let Some(resource_limit_failure) =
            judge::discard_if_limited(&mut world, &end.outcome).await
        {
            end.discard(resource_limit_failure);
        }

        // Do everything that needs the running deployment, then tear it down.
        let mut retry =
            self.check_for_retry(attempt, case, round, &load_meter, &mut world, &mut end).await;
        self.gather_evidence(&mut world).await;
        // An interrupted run has no later round, so this attempt is the last.
        if self.cancel.is_cancelled() {
            retry = None;
        }
        let is_last_attempt = retry.is_none();
        let teardown =
            self.tear_down(case, environments, &mut world, &mut end, is_last_attempt).await;

        // Write the result.
        discard_verdict_if_not_mutated(case, &world, &mut end);
        let mut result = ScenarioResult {
            retried: attempt.load_retry_reason.clone(),
            ..self.new_result(case, end.outcome.clone(), started_at)
        };
        complete_result(case, &mut world, end, &mut result);
        self.close_evidence(world.evidence(), &mut result).await;
        attempt.merge_earlier_attempts(&mut result);

        // One more reason for a retry shows only in the finished result: an outage that was longer
        // than the user allows.
        if retry.is_none() && !self.cancel.is_cancelled() {
            retry = Retry::after_long_outage(round, &result);
        }
        match retry {
            Some(retry) => Err(self.announce_retry(attempt, retry, &result)),
            None => Ok(self.finish(index, result, world, &teardown)),
        }
    }

    /// If all steps have passed, runs the checks on the whole run. They may still fail the
    /// scenario.
    async fn confirm_pass(
        &self,
        index: usize,
        case: &Case,
        world: &mut World,
        end: &mut ScenarioEnd,
    ) {
        if end.outcome != Outcome::Passed {
            return;
        }

        // `watched` shows in the progress display what the checks are waiting for.
        let checked = tokio::select! {
            biased;
            checked = watched(
                self.wait_reporter(index),
                final_checks::check_whole_run(case, world),
            ) => checked,
            () = self.cancel.cancelled() => {
                Err(Failure::skipped("interrupted after the last step"))
            }
        };
        match checked {
            Ok(pass) => end.pass = pass,
            Err(failure) => end.fail(failure),
        }
    }

    /// Returns the reason to run the case again, or `None` if this attempt counts. The deployment
    /// must still be up.
    async fn check_for_retry(
        &self,
        attempt: &CaseAttempt,
        case: &Case,
        round: &Round<'_>,
        load_meter: &LoadMeter,
        world: &mut World,
        end: &mut ScenarioEnd,
    ) -> Option<Retry> {
        // Our parallel scenarios can be to blame only if several ran at once. They never excuse
        // the failure of a mutant: it is meant to fail, and the same scenario without the mutant
        // has passed under the same load.
        let may_be_our_load = round.is_crowded && case.mutant.is_none();
        let overload = if may_be_our_load { load_meter.overload() } else { None };
        if let Some(retry) = attempt.needed_retry(case, world, end, overload.as_deref()).await {
            return tokio::select! {
                retry = retry.check_for_lost_writes(round, case, world, end) => Some(retry),
                () = self.cancel.cancelled() => None,
            };
        }

        if !may_be_our_load {
            return None;
        }

        // A step that was merely too slow gets a retry, but only if the rest of the scenario is
        // sound. To find out, run the remaining steps and then the checks on the whole run.
        let is_only_late = self.run_steps_after_late_one(attempt.index, case, world, end).await;
        if !is_only_late {
            return None;
        }

        // The checks need an end that has passed, so they get a scratch one. They also leave their
        // warnings in the world, and the next attempt keeps those.
        let mut end_if_in_time = ScenarioEnd::new(Outcome::Passed);
        self.confirm_pass(attempt.index, case, world, &mut end_if_in_time).await;
        if end_if_in_time.outcome != Outcome::Passed {
            return None;
        }
        Retry::after_late_step(end)
    }

    /// Stops the scenario's clients, and collects the logs and other evidence. After an
    /// interruption, gives up when the grace period is over.
    async fn gather_evidence(&self, world: &mut World) {
        tokio::select! {
            () = world.gather() => {}
            () = self.cancel.cancelled().then(|()| pause(EVIDENCE_GRACE_PERIOD)) => {}
        }
    }

    /// Removes the deployment, unless `--keep` leaves it up for the user, or the run was
    /// interrupted and removes it after the report.
    async fn tear_down(
        &self,
        case: &Case,
        environments: &Environments,
        world: &mut World,
        end: &mut ScenarioEnd,
        is_last_attempt: bool,
    ) -> Teardown<'_> {
        if is_last_attempt {
            let is_deployed = world.stands();
            // On a shared cluster, a disruptive case waits until all other deployments are gone.
            let blocks_others = environments.are_waited_for();
            if self.keeping.try_reserve(case, &end.outcome, is_deployed, blocks_others) {
                return Teardown::Kept;
            }
        }

        if self.cancel.is_cancelled()
            && let Some(worlds_to_remove_later) = self.keeping.interrupted()
        {
            return Teardown::Postponed(worlds_to_remove_later);
        }

        // `leave` removes the deployment. If it cannot, its error replaces the outcome, unless the
        // scenario has already failed.
        end.outcome = world.leave(end.outcome.clone()).await;
        Teardown::Done
    }

    /// Redacts the secrets in the result, and writes it to the evidence.
    async fn close_evidence(&self, evidence: &Evidence, result: &mut ScenarioResult) {
        redact(self.store.redactor(), result);
        let Err(error) = evidence.close((self.result_json)(result)).await else { return };

        // A pass without evidence does not count, but a violation does.
        if !matches!(result.outcome, Outcome::Failed { .. }) {
            result.outcome = evidence_error_outcome("writing the evidence", error);
        }
    }

    /// Moves an attempt that has not started to the next round.
    async fn postpone(
        &self,
        attempt: &CaseAttempt,
        case: &Case,
        environments: &Environments,
    ) -> CaseAttempt {
        release_unused_environment(environments, case).await;
        self.emit(Event::StepStarted {
            index: attempt.index,
            text: Retry::OnRepairedCopy.status().to_owned(),
        });
        attempt.clone()
    }

    /// Reports that the case will be retried, and returns its next attempt.
    fn announce_retry(
        &self,
        attempt: &CaseAttempt,
        retry: Retry,
        result: &ScenarioResult,
    ) -> CaseAttempt {
        self.emit(Event::StepStarted { index: attempt.index, text: retry.status().to_owned() });
        attempt.next(retry, result)
    }

    /// Reports the final result, and stores the world if its deployment is still up.
    fn finish(
        &self,
        index: usize,
        result: ScenarioResult,
        world: World,
        teardown: &Teardown<'_>,
    ) -> ScenarioResult {
        // The progress must not show a failed precondition as a mutant that was noticed.
        let mut shown = result.clone();
        let case = &world.stage.case;
        if case.mutant.is_some() && super::blocking::ended_in_precondition(case, &result) {
            shown.mark_blocked();
        }
        self.emit(Event::ScenarioFinished { index, result: Box::new(shown) });
        match teardown {
            Teardown::Done => {}
            Teardown::Kept => self.keeping.keep(result.clone(), world),
            Teardown::Postponed(worlds) => worlds.borrow_mut().push(world),
        }
        result
    }

    /// Ends a case that cannot start because its evidence cannot be stored.
    async fn finish_without_evidence(
        &self,
        index: usize,
        case: &Case,
        environments: &Environments,
        error: EvidenceError,
    ) -> ScenarioResult {
        // No step has run, so the outcome names none.
        let outcome = evidence_error_outcome("", error);
        release_unused_environment(environments, case).await;

        let result = self.new_result(case, outcome, Instant::now());
        self.emit(Event::ScenarioFinished { index, result: Box::new(result.clone()) });
        result
    }
}

/// Whether the case should wait for the next round. Another case has confirmed a fault in the
/// manifests that this one would deploy, and the next round runs on a repaired copy.
fn awaits_repair(case: &Case) -> bool {
    case.subject.start_history.has_new_repairs()
        && case.mutant.is_none()
        && !case.reads_only_files()
}

/// Returns the outcome of a scenario whose evidence (its logs and other files) cannot be stored.
fn evidence_error_outcome(step: &str, error: EvidenceError) -> Outcome {
    let message = format!("{:#}", anyhow::Error::from(error));
    let message = open_files::explain_failure(&message).unwrap_or(message);
    Outcome::Broken { step: step.to_owned(), message }
}

/// Discards a failure that may be due to a connection which the run has blocked.
async fn discard_if_blocked(world: &mut World, end: &mut ScenarioEnd) {
    let (Outcome::Failed { message, .. } | Outcome::Broken { message, .. }) = &end.outcome else {
        return;
    };
    let Some(failure) = &end.failure else { return };

    let reason = match assumed::explain_by_network(&world.stage, failure).await {
        Ok(None) => return,
        Ok(Some(record)) => {
            let reason = Failure::skipped(format!("{}; {message}", record.text));
            world.stage.assumptions.add(record);
            reason
        }
        Err(error) => Failure::broken(format!("{message}; {error}")),
    };
    judge::discard_event(world);
    end.discard(reason);
}

/// Discards the verdict if the case has a mutant that changed nothing, because it then says nothing
/// about that mutant.
fn discard_verdict_if_not_mutated(case: &Case, world: &World, end: &mut ScenarioEnd) {
    let has_verdict = matches!(end.outcome, Outcome::Passed | Outcome::Failed { .. });
    if has_verdict && case.mutant.is_some() && !world.mutated() {
        end.outcome = Outcome::Broken {
            step: String::new(),
            message: "the mutant found nothing to change".into(),
        };
        end.mutant_changed_nothing = true;
    }
}

/// Adds the assumptions of the findings and of a retry to those that the steps recorded in the
/// world, and returns them all. An assumption is a way in which the run differed from production.
fn collect_assumptions(world: &mut World, result: &ScenarioResult) -> Vec<Assumption> {
    let event_findings = result.survival.iter().flat_map(|survival| &survival.details.findings);
    for finding in result.findings.iter().chain(event_findings) {
        world.stage.assumptions.extend(finding.assumed.iter().cloned());
    }

    if let Some(reason) = &result.retried {
        world.stage.assumptions.add(Assumption::harmless(
            AssumptionKind::Repeated,
            "attempt",
            format!("the scenario ran again: {reason}"),
        ));
    }
    assumed::all_assumptions(&world.stage)
}

/// Fills in the result: how the scenario ended, the data that its steps left in the world, and the
/// advice for its failure.
fn complete_result(case: &Case, world: &mut World, end: ScenarioEnd, result: &mut ScenarioResult) {
    let advice = end.failure.as_ref().map_or_default(|failure| world.advice(failure));
    let old_manifests_do_not_run = end.is_due_to(Circumstance::OldManifestsDoNotRun);
    // The measurements do not count if a difference from production may have decided the verdict.
    if end.is_due_to(Circumstance::Assumption) {
        judge::discard_event(world);
    }
    world.stage.assumptions.extend(end.failure.as_ref().and_then(Failure::assumption).cloned());

    end.add_to(result);
    // Mark the result as blocked if it shows by itself that another fault stopped the scenario.
    // After the last round, the runner does this again and compares all results.
    blocking::mark_blocked(slice::from_ref(case), slice::from_mut(result));

    result.evidence = Some(world.evidence().folder().to_path_buf());
    result.notes = world.notes();
    result.notes.extend(departure_notes(case));
    result.findings.extend(recommendations::warnings(world));
    result.fixtures = world.fixtures();
    result.history = world.history().map(Box::new);
    // `survival` holds the measurements of a built-in event, such as a deleted pod or an upgrade.
    result.survival = world.take_event_row(result).map(Box::new);
    if let Some(survival) = &mut result.survival {
        survival.details.old_do_not_run = old_manifests_do_not_run;
    }

    result.assumed = collect_assumptions(world, result);
    violations::complete_findings(case, result, advice);
}

/// Returns a note for each point in which the case's guarantee differs from the specification
/// document that it is based on.
fn departure_notes(case: &Case) -> Vec<Note> {
    let guarantees = case.subject.system.documents.iter().flat_map(|document| &document.guarantees);
    guarantees
        .filter(|guarantee| guarantee.id == case.guarantee)
        .flat_map(Guarantee::departures)
        .map(|text| NoteKind::Departure.note(text))
        .collect()
}
