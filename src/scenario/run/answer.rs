//! Makes an answer of each violation: an error with the document's section, what was seen, the line and the change.

use crate::{
    rules,
    scenario::{
        case::{Case, DEPLOYS},
        steps::Advice,
    },
    verdicts::{
        Outcome, ScenarioResult,
        finding::{Finding, Severity},
    },
};

/// Completes the findings of a result. `advice` is that of the step that failed; a cause that a rule found comes first.
pub(super) fn complete(case: &Case, result: &mut ScenarioResult, mut advice: Advice) {
    let build_errors: Vec<Finding> = case.subject.build_repairs().iter().map(rules::repaired_build).collect();
    if let Some(error) = build_errors.first().filter(|_| case.is_tagged(DEPLOYS) && result.outcome == Outcome::Passed) {
        let step = result.steps.first().map(|step| step.text.clone()).unwrap_or_default();
        result.outcome = Outcome::Failed { step, message: "only a repaired copy of the manifests builds".into() };
        (result.cause, result.manifests) = (None, Vec::from_iter(error.place.clone()));
        advice = Advice { fix: error.fix.clone(), place: error.place.clone() };
    }
    if let (Outcome::Failed { message, .. }, None) = (&result.outcome, &result.survival) {
        if result.errors().next().is_none() {
            let seen = result.cause.as_ref().map_or(message, |cause| &cause.text);
            result.findings.push(Finding { severity: Severity::Error, subject: case.promise.clone(), ..advice.into_warning(case, seen) });
        } else if let Some(cause) = result.findings.iter_mut().find(|finding| finding.severity == Severity::Error) {
            cause.fix = cause.fix.take().or(advice.fix);
        }
    }
    for finding in &mut result.findings {
        let mut guarantees = case.subject.system.documents.iter().flat_map(|feature| &feature.guarantees);
        finding.citation = guarantees.find(|guarantee| guarantee.id == case.guarantee).and_then(|own| own.citation().map(Box::new));
    }
    result.findings.extend(build_errors);
    withdraw_if_blocked(case, result);
}

/// A blocked guarantee is not violated, so no error names it or its section. A mutant may be killed by a precondition.
pub(super) fn withdraw_if_blocked(case: &Case, result: &mut ScenarioResult) {
    if result.is_blocked() && case.mutant.is_none() {
        result.findings.retain(|finding| finding.id != result.guarantee || finding.severity != Severity::Error);
        result.findings.iter_mut().for_each(|finding| finding.citation = None);
    }
}
