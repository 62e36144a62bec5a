//! Decides which failed scenarios never got to their own guarantee, because another fault was in
//! the way.

use super::side_checks::Depth;
use crate::{
    plan::spec::Property,
    scenario::case::{Case, DEPLOYS, METRICS},
    verdicts::{Outcome, ScenarioResult, step_and_message, without_names},
};
use cucumber::gherkin::{Step, StepType};

/// Whether the step only reads or deploys the manifests as they are.
pub(super) fn is_base(step: &Step) -> bool {
    Property::TakesManifestsAsWritten.is_of(step)
}

fn starts_a_variant(step: &Step) -> bool {
    Property::StartsRedis.is_of(step) && !is_base(step)
}

/// Marks the results that are blocked. Each result belongs to the case with the same index.
pub(super) fn mark(cases: &[Case], results: &mut [ScenarioResult]) {
    spread_failed_deployments(cases, results);
    let failed = || {
        cases
            .iter()
            .zip(results.iter())
            .enumerate()
            .filter(|(_, (_, result))| matches!(result.outcome, Outcome::Failed { .. }))
    };
    let is_blocked =
        |case: &Case, result: &ScenarioResult| {
            if case.tests_one_redis() || case.mutant.is_some() || case.is_tagged(DEPLOYS) {
                return false;
            }
            if case.subject.crashes().iter().any(|crash| {
                result.cause.as_ref().is_some_and(|cause| cause.text == crash.cause.text)
            }) {
                return !case.is_tagged(METRICS);
            }
            // A runbook applies the user's own files, and a variant may fail before the repair is
            // known.
            if case
                .subject
                .starts
                .repaired_faults()
                .iter()
                .any(|fault| result.causes().any(|cause| cause.has_cause_of(fault)))
            {
                return true;
            }
            let precondition =
                last_step(case, result).filter(|_| ended_in_precondition(case, result));
            // A variant that fails for one guarantee alone is what that guarantee is about.
            precondition.is_some_and(|step| !starts_a_variant(step))
                || failed().filter(|(_, (_, other))| other.ends_like(result)).any(
                    |(_, (other, its))| {
                        last_step(other, its).is_some_and(is_base)
                            || precondition.is_some() && other.guarantee != case.guarantee
                    },
                )
        };
    let blocked: Vec<usize> = failed()
        .filter(|(_, (case, result))| is_blocked(case, result))
        .map(|(index, _)| index)
        .collect();
    for index in blocked {
        results[index].block();
    }
}

/// If the unchanged manifests do not deploy, the scenarios that only met the consequences get that
/// failure.
fn spread_failed_deployments(cases: &[Case], results: &mut [ScenarioResult]) {
    for (index, case) in cases
        .iter()
        .enumerate()
        .filter(|(_, case)| !case.tests_one_redis() && case.mutant.is_none())
    {
        let base = &results[index];
        if !matches!(base.outcome, Outcome::Failed { .. })
            || !last_step(case, base).is_some_and(is_base)
        {
            continue;
        }
        let base = base.clone();
        for (case, result) in
            cases.iter().zip(results.iter_mut()).filter(|(_, result)| result.system == base.system)
        {
            if let Some(step) = result.steps.last().filter(|_| follows_from(&base, case, result)) {
                result.outcome = Outcome::Failed {
                    step: step.text.clone(),
                    message: step_and_message(&base.outcome).1.to_owned(),
                };
                (result.cause, result.manifests, result.gap) =
                    (base.cause.clone(), base.manifests.clone(), None);
                result.stated_title.clone_from(&base.stated_title);
                result.findings = base.causes().cloned().collect();
            }
        }
    }
}

fn follows_from(base: &ScenarioResult, case: &Case, result: &ScenarioResult) -> bool {
    let fault = base.cause.as_ref().map_or(step_and_message(&base.outcome).1, |cause| &cause.text);
    match &result.outcome {
        // A derived variant that does not start is skipped, because our change may be the cause.
        Outcome::Skipped { reason } => without_names(reason).contains(&without_names(fault)),
        // A deployment that does not start ignores no recommendation.
        Outcome::Passed => {
            result.findings.iter().any(|finding| !finding.repaired_in_copy)
                && result.guarantee == base.guarantee
                && Depth::of(case) > Depth::Reads
        }
        // Only a wait for Redis itself asks the rules for the line.
        Outcome::Failed { .. } => {
            let is_same_crash = result.cause.as_ref().is_some_and(|cause| cause.text == fault);
            result.is_blocked() && is_same_crash && !last_step(case, result).is_some_and(is_base)
        }
        Outcome::Unsupported { .. } | Outcome::Broken { .. } => false,
    }
}

/// The step at which the scenario ended.
pub(super) fn last_step<'c>(case: &'c Case, result: &ScenarioResult) -> Option<&'c Step> {
    case.scenario.steps.get(result.last_step?)
}

pub(super) fn ended_in_precondition(case: &Case, result: &ScenarioResult) -> bool {
    result.last_step.is_some_and(|index| case.scenario.steps.role(index) == StepType::Given)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        plan::spec::Scenario,
        verdicts::{StepResult, finding::Finding},
    };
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
        mark(&cases, &mut results);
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
        mark(&cases, &mut results);
        let seen: Vec<_> =
            results.iter().map(|result| (result.is_blocked(), result.findings().len())).collect();
        assert_eq!(seen, [(true, 0), (true, 0), (false, 1), (false, 1)]);
    }

    #[test]
    fn a_fault_blocks_the_guarantees_that_are_not_about_it() {
        let rows = [
            ("", StepType::Given, "Redis runs", "0 of 3 ready", true),
            (DEPLOYS, StepType::Given, "Redis runs", "0 of 3 ready", false),
            ("", StepType::Then, "Redis is ready", "0 of 5 ready", true),
            ("", StepType::Given, "Redis runs from the variant 'tls'", "no certificate", false),
            ("", StepType::Given, "a tenant is registered", "refused", true),
            ("", StepType::Given, "one Redis is master and 2 follow it", "not in sync", true),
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
        mark(&cases, &mut results);
        assert_eq!(
            results.iter().map(ScenarioResult::is_blocked).collect::<Vec<_>>(),
            rows.map(|row| row.4)
        );
    }
}
