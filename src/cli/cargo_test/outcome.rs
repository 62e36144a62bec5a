//! Turns the results of one test's scenarios into its outcome for `cargo test`: passed, incomplete
//! or failed.
//!
//! A test covers one guarantee or one event. Variants are scenarios that test a guarantee in an
//! additional way, and they form a separate test.

use redis_conformance_report::{Format, RunReport, Style};
use redis_conformance_scenario::protocol::TestOutcome;
use redis_conformance_verdicts::{Exit, Outcome, ScenarioResult, Shortfall, Verdict};
use std::collections::BTreeSet;

/// Judges a run that holds only the scenarios of one test.
pub(super) fn test_outcome(run: &RunReport) -> TestOutcome {
    let run_exit = run.exit();
    let verdict = &run.verdict;

    if run_exit.exit != Exit::Conformant && !is_event_beyond_the_target(run) {
        let report = Format::named("text").map(|format| (format.render)(run, &Style::PLAIN));
        return TestOutcome::Failed { report: report.unwrap_or_default() };
    }

    if let Some(reason) = why_untested(verdict).or_else(|| why_partial(verdict)) {
        return TestOutcome::Incomplete { reason };
    }

    let mut notes = Vec::new();
    let has_tolerated_damage = verdict
        .event_results()
        .any(|(_, survival)| survival.loses_earlier_writes() || survival.stays_down());
    if has_tolerated_damage {
        notes.push(run_exit.reason);
    }
    notes.extend(caveats(verdict));
    TestOutcome::Passed { notes }
}

/// Whether the test is an event that the target cannot make, and that no flag asks for. Alone it
/// looks like a run without any event, which only the whole run can tell.
fn is_event_beyond_the_target(run: &RunReport) -> bool {
    let is_beyond_the_target = |scenario: &ScenarioResult| {
        scenario.survival.is_some() && scenario.shortfall() == Some(Shortfall::TargetLimit)
    };
    !run.strict && run.required.is_empty() && run.verdict.scenarios.iter().all(is_beyond_the_target)
}

/// Describes the scenarios that the target does not support. `None` if there are none.
fn why_untested(verdict: &Verdict) -> Option<String> {
    let mut untested = 0_usize;
    let mut target_limits = BTreeSet::new();
    for scenario in &verdict.scenarios {
        if let Outcome::Unsupported { capability, reason } = &scenario.outcome {
            untested += 1;
            target_limits.insert(format!("{capability}: {}", reason.replace('\n', " ")));
        }
    }
    if untested == 0 {
        return None;
    }

    let target_limits = Vec::from_iter(target_limits).join("; ");
    Some(format!("{untested} of {} scenarios not tested: {target_limits}", verdict.scenarios.len()))
}

/// Describes the checks that the scenarios left out. `None` if there are none.
fn why_partial(verdict: &Verdict) -> Option<String> {
    let skipped_checks: BTreeSet<&str> =
        verdict.scenarios.iter().flat_map(ScenarioResult::not_asked_reasons).collect();
    if skipped_checks.is_empty() {
        return None;
    }
    Some(format!("holds in part: {}", Vec::from_iter(skipped_checks).join("; ").replace('\n', " ")))
}

/// Returns the notes for a passed test: the qualifiers that limit its guarantees (such as
/// `without the container stats`), the findings, and the reasons for retries.
fn caveats(verdict: &Verdict) -> Vec<String> {
    let qualifiers = verdict
        .guarantees()
        .into_iter()
        .flat_map(|guarantee| guarantee.qualifier_descriptions())
        .map(|qualifier| format!("holds {qualifier}"));
    let findings = verdict
        .findings()
        .into_iter()
        .map(|reported| format!("{}: {}", reported.finding.label(), reported.finding.text));
    let retries = verdict
        .scenarios
        .iter()
        .flat_map(|scenario| &scenario.retried)
        .map(|reason| format!("ran twice: {reason}"));
    qualifiers.chain(findings).chain(retries).collect()
}
