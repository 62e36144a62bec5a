//! Turns each violated guarantee into an error that the user can act on.
//!
//! The error names the section of the document that states the guarantee, what was observed, the
//! line in the manifests and the fix.
//!
//! If the user's manifests do not build or start, the run may go on with a repaired copy of them.
//! The errors that were repaired are reported here too.

use crate::{
    case::{Case, DEPLOYS_TAG},
    steps::Advice,
};
use redis_conformance_verdicts::{
    Outcome, ScenarioResult,
    finding::{Finding, Severity},
    step_and_message,
};

/// Completes the findings of a result. `advice` is the fix and the location that the failed step
/// suggests. A cause that a diagnostic rule has found takes precedence over it.
pub(super) fn complete_findings(case: &Case, result: &mut ScenarioResult, mut advice: Advice) {
    map_to_original_lines(case, result, &mut advice);

    let mut repaired_errors = case.subject.repaired_errors();
    let claims_to_deploy = case.is_tagged(DEPLOYS_TAG) && result.outcome == Outcome::Passed;
    if claims_to_deploy && let Some(error) = repaired_errors.first() {
        fail_because_of_repair(case, result, error);
        advice = Advice { fix: error.fix.clone(), place: error.place.clone() };
    }

    // `survival` is set if the scenario tested whether acknowledged writes survive.
    if result.survival.is_none() {
        add_advice(case, result, advice);
    }
    add_citations(case, result);

    // If a repair did not help, its fault is already reported as the cause.
    repaired_errors.retain(|error| !is_reported_as_cause(result, error));
    result.findings.extend(repaired_errors);

    withdraw_if_blocked(case, result);
}

/// Maps each location from the repaired copy back to the user's files, which lack the lines that a
/// repair has added.
fn map_to_original_lines(case: &Case, result: &mut ScenarioResult, advice: &mut Advice) {
    let finding_locations = result.findings.iter_mut().flat_map(|finding| &mut finding.place);
    for location in finding_locations.chain(&mut result.manifests).chain(&mut advice.place) {
        *location = case.subject.start_history.original_place(location.clone());
    }
}

/// Fails a scenario that checks whether the manifests deploy, because only a repaired copy does.
fn fail_because_of_repair(case: &Case, result: &mut ScenarioResult, error: &Finding) {
    let verb = if case.subject.build_repairs().is_empty() { "starts" } else { "builds" };
    let step = result.steps.first().map_or_default(|step| step.text.clone());

    result.outcome =
        Outcome::Failed { step, message: format!("only a repaired copy of the manifests {verb}") };
    result.cause = None;
    result.manifests = Vec::from_iter(error.place.clone());
}

/// Gives a failed result an error that is built from the advice. If the result has an error
/// already, the advice only supplies a missing fix.
fn add_advice(case: &Case, result: &mut ScenarioResult, advice: Advice) {
    let Outcome::Failed { .. } = result.outcome else { return };

    if result.errors().next().is_none() {
        let message = result.labelled_message();
        let observed = result.cause.as_ref().map_or(&message, |cause| &cause.text);
        let warning = advice.into_warning(case, result.title(), observed);
        let error = Finding { severity: Severity::Error, subject: case.promise.clone(), ..warning };
        result.findings.push(error);
        return;
    }

    let first_error =
        result.findings.iter_mut().find(|finding| finding.severity == Severity::Error);
    if let Some(error) = first_error
        && error.fix.is_none()
    {
        error.fix = advice.fix;
    }
}

/// Makes each finding cite the section of the document that states the case's guarantee.
fn add_citations(case: &Case, result: &mut ScenarioResult) {
    let documents = &case.subject.system.documents;
    let guarantee = documents
        .iter()
        .flat_map(|document| &document.guarantees)
        .find(|guarantee| guarantee.id == case.guarantee);

    let (failed_step, _) = step_and_message(&result.outcome);
    for finding in &mut result.findings {
        let step = if finding.severity == Severity::Error { failed_step } else { "" };
        let citation = guarantee.and_then(|guarantee| guarantee.citation_for_step(step));
        finding.citation = citation.map(Box::new);
    }
}

fn is_reported_as_cause(result: &ScenarioResult, error: &Finding) -> bool {
    result.rule_errors().any(|cause| cause.has_cause_of(error) && cause.place == error.place)
}

/// Removes the guarantee's own errors and all citations from a blocked result. A result is blocked
/// if another fault kept the scenario from testing its guarantee, which is then not violated.
///
/// Results under a mutant (a deliberate mistake in the manifests) stay as they are, because a
/// failed precondition may be what detects the mutant.
pub(super) fn withdraw_if_blocked(case: &Case, result: &mut ScenarioResult) {
    if !result.is_blocked() || case.mutant.is_some() {
        return;
    }

    result
        .findings
        .retain(|finding| finding.id != result.guarantee || finding.severity != Severity::Error);
    for finding in &mut result.findings {
        finding.citation = None;
    }
}
