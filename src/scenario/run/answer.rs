//! Makes an answer of each violation: an error with the document's section, what was seen, the line
//! and the change.

use crate::{
    scenario::{
        case::{Case, DEPLOYS},
        steps::Advice,
    },
    verdicts::{
        Outcome, ScenarioResult,
        finding::{Finding, Severity},
        step_and_message,
    },
};

/// Completes the findings of a result. `advice` is that of the step that failed; a cause that a
/// rule found comes first.
pub(super) fn complete(case: &Case, result: &mut ScenarioResult, mut advice: Advice) {
    // The lines that a repair has added are not in the user's files.
    let of_findings = result.findings.iter_mut().flat_map(|finding| &mut finding.place);
    for place in of_findings.chain(&mut result.manifests).chain(&mut advice.place) {
        *place = case.subject.starts.original_place(place.clone());
    }
    let mut repaired = case.subject.repaired_errors();
    if let Some(error) =
        repaired.first().filter(|_| case.is_tagged(DEPLOYS) && result.outcome == Outcome::Passed)
    {
        let verb = if case.subject.build_repairs().is_empty() { "starts" } else { "builds" };
        let step = result.steps.first().map(|step| step.text.clone()).unwrap_or_default();
        result.outcome = Outcome::Failed {
            step,
            message: format!("only a repaired copy of the manifests {verb}"),
        };
        (result.cause, result.manifests) = (None, Vec::from_iter(error.place.clone()));
        advice = Advice { fix: error.fix.clone(), place: error.place.clone() };
    }
    if let (Outcome::Failed { message, .. }, None) = (&result.outcome, &result.survival) {
        if result.errors().next().is_none() {
            let seen = result.cause.as_ref().map_or(message, |cause| &cause.text);
            let warning = advice.into_warning(case, result.title(), seen);
            result.findings.push(Finding {
                severity: Severity::Error,
                subject: case.promise.clone(),
                ..warning
            });
        } else if let Some(cause) =
            result.findings.iter_mut().find(|finding| finding.severity == Severity::Error)
        {
            cause.fix = cause.fix.take().or(advice.fix);
        }
    }
    let (failed_step, _) = step_and_message(&result.outcome);
    for finding in &mut result.findings {
        let mut guarantees =
            case.subject.system.documents.iter().flat_map(|feature| &feature.guarantees);
        let step = if finding.severity == Severity::Error { failed_step } else { "" };
        finding.citation = guarantees
            .find(|guarantee| guarantee.id == case.guarantee)
            .and_then(|own| own.citation_of(step).map(Box::new));
    }
    // A repair that did not help leaves its fault as the cause.
    repaired.retain(|error| {
        !result.causes().any(|cause| cause.has_cause_of(error) && cause.place == error.place)
    });
    result.findings.extend(repaired);
    withdraw_if_blocked(case, result);
}

/// A blocked guarantee is not violated, so no error names it or its section. A mutant may be killed
/// by a precondition.
pub(super) fn withdraw_if_blocked(case: &Case, result: &mut ScenarioResult) {
    if result.is_blocked() && case.mutant.is_none() {
        result.findings.retain(|finding| {
            finding.id != result.guarantee || finding.severity != Severity::Error
        });
        result.findings.iter_mut().for_each(|finding| finding.citation = None);
    }
}
