//! Decides which failed scenarios are blocked.
//!
//! A scenario is blocked if another fault stopped it before it could test its own guarantee. For
//! example, manifests that do not deploy block every scenario that needs a running Redis.
//!
//! A repaired fault is one that the run has fixed in a copy of the manifests in order to get
//! further.

use super::side_checks::ScenarioDepth;
use crate::case::{Case, DEPLOYS_TAG, METRICS_TAG};
use cucumber::gherkin::{Step, StepType};
use redis_conformance_plan::spec::Property;
use redis_conformance_verdicts::{Outcome, ScenarioResult, mask_numbered_words, step_and_message};

/// A case that has failed, with its result.
struct FailedCase<'a> {
    /// The index of the case and of its result.
    index: usize,
    case: &'a Case,
    result: &'a ScenarioResult,
}

/// Marks the results that are blocked. Each result belongs to the case with the same index.
pub(super) fn mark_blocked(cases: &[Case], results: &mut [ScenarioResult]) {
    spread_failed_deployments(cases, results);

    let mut failures = Vec::new();
    for (index, (case, result)) in cases.iter().zip(results.iter()).enumerate() {
        if has_failed(result) {
            failures.push(FailedCase { index, case, result });
        }
    }

    let blocked: Vec<usize> = failures
        .iter()
        .filter(|failed| is_blocked(failed.case, failed.result, &failures))
        .map(|failed| failed.index)
        .collect();
    for index in blocked {
        results[index].mark_blocked();
    }
}

/// Whether a failed case is blocked. `failures` holds all failed cases, including this one.
fn is_blocked(case: &Case, result: &ScenarioResult, failures: &[FailedCase<'_>]) -> bool {
    // A scenario with the tag `DEPLOYS_TAG` guarantees that the manifests start, so a failed start
    // violates it.
    if !tests_whole_manifests(case) || case.is_tagged(DEPLOYS_TAG) {
        return false;
    }
    // A metrics exporter that crashes violates the guarantees about metrics, and blocks all others.
    if is_caused_by_known_crash(case, result) {
        return !case.is_tagged(METRICS_TAG);
    }
    // The run repairs a fault only in its own copy of the manifests, so a scenario can still meet
    // it. For example, a runbook applies the user's own files, or a variant fails before the repair
    // is known.
    if is_caused_by_repaired_fault(case, result) {
        return true;
    }

    // A failed `Given` step, such as `Given a tenant is registered`, blocks the scenario. The
    // exception is a step that starts a variant, such as `Given Redis runs from the variant "tls"`:
    // that the variant starts may be just what the guarantee tests.
    let step = last_step(case, result);
    let failed_in_precondition = step.is_some() && ended_in_precondition(case, result);
    let failed_to_start_variant = step.is_some_and(starts_a_variant);
    if failed_in_precondition && !failed_to_start_variant {
        return true;
    }

    for other in failures.iter().filter(|other| other.result.has_same_cause_as(result)) {
        // The unchanged manifests fail in the same way. For example, `Then Redis is ready` fails
        // here for the reason for which `Given Redis runs` fails there.
        let is_fault_of_manifests = ended_on_unchanged_manifests(other.case, other.result);
        // A variant that also fails for another guarantee is broken in general.
        let is_broken_variant = failed_in_precondition && other.case.guarantee != case.guarantee;
        if is_fault_of_manifests || is_broken_variant {
            return true;
        }
    }
    false
}

/// Whether the case is about the user's whole system, and not about one Redis of it or a mutant.
/// The rules of this file apply only to such cases.
fn tests_whole_manifests(case: &Case) -> bool {
    !case.tests_one_redis() && case.mutant.is_none()
}

/// Whether the cause of the failure is a metrics exporter that the run has seen to crash.
fn is_caused_by_known_crash(case: &Case, result: &ScenarioResult) -> bool {
    let Some(cause) = &result.cause else { return false };
    case.subject.crashes().iter().any(|crash| crash.cause.text == cause.text)
}

fn is_caused_by_repaired_fault(case: &Case, result: &ScenarioResult) -> bool {
    let faults = case.subject.start_history.repaired_faults();
    faults.iter().any(|fault| result.rule_errors().any(|cause| cause.has_cause_of(fault)))
}

/// If the unchanged manifests do not deploy, copies that failure to the scenarios that only ran
/// into its consequences.
fn spread_failed_deployments(cases: &[Case], results: &mut [ScenarioResult]) {
    for (index, case) in cases.iter().enumerate() {
        if !tests_whole_manifests(case) {
            continue;
        }
        let result = &results[index];
        let is_failed_deployment = has_failed(result) && ended_on_unchanged_manifests(case, result);
        if !is_failed_deployment {
            continue;
        }

        let failed_deployment = result.clone();
        for (other_case, other_result) in cases.iter().zip(results.iter_mut()) {
            if other_result.system == failed_deployment.system
                && follows_from(&failed_deployment, other_case, other_result)
            {
                copy_failure(&failed_deployment, other_result);
            }
        }
    }
}

/// Makes the result fail at its last step, as the deployment did. Does nothing if no step has run.
fn copy_failure(deployment: &ScenarioResult, result: &mut ScenarioResult) {
    let Some(step) = result.steps.last() else { return };
    let (_, message) = step_and_message(&deployment.outcome);

    result.outcome = Outcome::Failed { step: step.text.clone(), message: message.to_owned() };
    result.cause.clone_from(&deployment.cause);
    result.stated_title.clone_from(&deployment.stated_title);
    // The field `manifests` holds the lines of the manifests that the failure points to.
    result.manifests.clone_from(&deployment.manifests);
    // Forget why the scenario did not try its guarantee. `mark_blocked` decides that again.
    result.gap = None;
    result.findings = deployment.rule_errors().cloned().collect();
}

/// Whether the result of the case is only a consequence of the failed `deployment`.
fn follows_from(deployment: &ScenarioResult, case: &Case, result: &ScenarioResult) -> bool {
    let (_, message) = step_and_message(&deployment.outcome);
    let fault_text = deployment.cause.as_ref().map_or(message, |cause| &cause.text);

    match &result.outcome {
        // If a variant that we derive by editing the manifests does not start, its scenario is
        // skipped, because our edit may be the cause. The edit is not to blame if the unchanged
        // manifests fail with the same words. Numbers are masked, so that "0 of 5 ready" matches
        // "0 of 3 ready".
        Outcome::Skipped { reason } => {
            mask_numbered_words(reason).contains(&mask_numbered_words(fault_text))
        }
        // A scenario whose steps are only recommended passes with a warning when they fail. For
        // example, `Given Redis runs with a base64 password` times out and warns. If the
        // deployment does not start at all, that warning would blame the wrong thing.
        Outcome::Passed => {
            let has_own_finding = result.findings.iter().any(|finding| !finding.repaired_in_copy);
            let needs_deployment = ScenarioDepth::from_case(case) > ScenarioDepth::Reads;
            has_own_finding && result.guarantee == deployment.guarantee && needs_deployment
        }
        // A step that waits for Redis, such as `Given Redis runs`, looks up the manifest line that
        // makes a pod crash. Any other step that meets the same crash is blocked without knowing
        // that line, and gets it from the failed deployment.
        Outcome::Failed { .. } => {
            let has_same_cause =
                result.cause.as_ref().is_some_and(|cause| cause.text == fault_text);
            result.is_blocked() && has_same_cause && !ended_on_unchanged_manifests(case, result)
        }
        Outcome::Unsupported { .. } | Outcome::Broken { .. } => false,
    }
}

fn has_failed(result: &ScenarioResult) -> bool {
    matches!(result.outcome, Outcome::Failed { .. })
}

fn starts_a_variant(step: &Step) -> bool {
    Property::StartsRedis.applies_to(step) && !Property::TakesManifestsAsWritten.applies_to(step)
}

/// Returns the step at which the scenario ended, or `None` if no step has run.
fn last_step<'c>(case: &'c Case, result: &ScenarioResult) -> Option<&'c Step> {
    case.scenario.steps.get(result.last_step?)
}

/// Whether the scenario ended in a step that only reads or deploys the manifests as they are.
pub(super) fn ended_on_unchanged_manifests(case: &Case, result: &ScenarioResult) -> bool {
    last_step(case, result).is_some_and(|step| Property::TakesManifestsAsWritten.applies_to(step))
}

/// Whether the scenario ended in a `Given` step.
pub(super) fn ended_in_precondition(case: &Case, result: &ScenarioResult) -> bool {
    result.last_step.is_some_and(|index| case.scenario.steps.role(index) == StepType::Given)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_plan::spec::Scenario;
    use redis_conformance_verdicts::{StepResult, finding::Finding};
    use std::{sync::Arc, time::Duration};

    fn failed(
        number: usize,
        tag: &str,
        ty: StepType,
        text: &str,
        message: &str,
    ) -> (Case, ScenarioResult) {
        let case = Case { guarantee: format!("A-{number}"), ..Case::sample("a", &[tag]) };
        let step = Step::builder().keyword(String::new()).ty(ty).value(text.into()).build();
        let scenario =
            Arc::new(Scenario { steps: vec![step].into(), ..case.scenario.as_ref().clone() });
        let mut result = ScenarioResult::sample(
            &case.guarantee,
            Outcome::Failed { step: text.into(), message: message.into() },
        );
        result.steps.push(StepResult { text: text.into(), took: Duration::ZERO });
        result.last_step = Some(0);
        (Case { scenario, ..case }, result)
    }

    #[test]
    fn a_derived_variant_is_not_blamed_for_a_fault_of_the_manifests() {
        let (cases, mut results): (Vec<_>, Vec<_>) = (0..3)
            .map(|number| failed(number, "", StepType::Given, "Redis runs", "0 of 3 ready"))
            .unzip();
        results[1].outcome =
            Outcome::Skipped { reason: "the variant does not work; 0 of 5 ready".into() };
        results[2].outcome =
            Outcome::Skipped { reason: "the variant does not work; no certificate".into() };
        mark_blocked(&cases, &mut results);
        assert_eq!(
            results.iter().map(ScenarioResult::is_blocked).collect::<Vec<_>>(),
            [true, true, false]
        );
    }

    #[test]
    fn a_failed_deployment_is_no_ignored_recommendation() {
        let steps = [
            (1, "Redis runs"),
            (1, "Redis runs with a base64 password"),
            (1, "the manifests"),
            (2, "Redis runs with these settings"),
        ];
        let (cases, mut results): (Vec<_>, Vec<_>) = steps
            .into_iter()
            .map(|(id, step)| failed(id, "", StepType::Given, step, "no pod"))
            .unzip();
        for result in &mut results[1..] {
            result.outcome = Outcome::Passed;
            result.findings.push(Finding::warning(
                &result.guarantee,
                String::new(),
                "timed out".into(),
                None,
            ));
        }
        mark_blocked(&cases, &mut results);
        let seen: Vec<_> =
            results.iter().map(|result| (result.is_blocked(), result.findings().len())).collect();
        assert_eq!(seen, [(true, 0), (true, 0), (false, 1), (false, 1)]);
    }

    #[test]
    fn a_fault_blocks_the_guarantees_that_are_not_about_it() {
        let rows = [
            ("", StepType::Given, "Redis runs", "0 of 3 ready", true),
            (DEPLOYS_TAG, StepType::Given, "Redis runs", "0 of 3 ready", false),
            ("", StepType::Then, "Redis is ready", "0 of 5 ready", true),
            ("", StepType::Given, "Redis runs from the variant 'tls'", "no certificate", false),
            ("", StepType::Given, "a tenant is registered", "refused", true),
            ("", StepType::Given, "there is one master with 2 replicas", "not in sync", true),
            ("", StepType::When, "the manifests are applied", "no such file", true),
            ("", StepType::When, "a tenant is registered", "refused", false),
            ("", StepType::Then, "every write is there", "lost", false),
            ("", StepType::Then, "every write is there", "lost", false),
        ];
        let (cases, mut results): (Vec<_>, Vec<_>) = rows
            .iter()
            .enumerate()
            .map(|(number, (tag, ty, step, message, _))| failed(number, tag, *ty, step, message))
            .unzip();
        mark_blocked(&cases, &mut results);
        assert_eq!(
            results.iter().map(ScenarioResult::is_blocked).collect::<Vec<_>>(),
            rows.map(|row| row.4)
        );
    }
}
