//! Adds the findings that no scenario reports to the verdict of a system under test (the subject).
//!
//! These are the predictions, which the command `check` derives from the manifests without running
//! them, the crashes at startup that another fault has hidden, and the faults of connections.

use crate::case::{Case, Subject};
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::{ManifestSet, ObjectIndex, Roles, compose::Wording};
use redis_conformance_rules as rules;
use redis_conformance_rules::Category;
use redis_conformance_verdicts::{
    Outcome, Reported, ScenarioResult, Standing, Verdict,
    excerpt::Excerpts,
    finding::{Finding, Severity},
    redaction::redact_finding,
    rule_ids::CONNECTION_NOT_TESTED,
    survival::Fate,
};
use std::collections::BTreeMap;

/// What a run has tested, which decides what it takes over from `check`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RunScope {
    /// All scenarios of a system's features.
    AllScenarios,
    /// Only some of them. The errors of `check` become warnings, because the exit code of such a
    /// run is about the selected scenarios.
    SomeScenarios,
    /// Only events, as in `verify PATH`. They confirm or refute most findings of `check`.
    Events,
}

/// How far the events of a run got.
struct EventReach<'s> {
    has_error: bool,
    /// For each Redis of the table of events, whether an event has hit it in a healthy deployment.
    is_reached: BTreeMap<&'s str, bool>,
}

impl<'s> EventReach<'s> {
    fn of(scenarios: &[&'s ScenarioResult]) -> Self {
        let mut is_reached = BTreeMap::new();
        let mut unhealthy = Vec::new();
        for scenario in scenarios {
            let Some(row) = &scenario.survival else { continue };
            let never_ran = row.fate == Fate::NeverStarts && row.acknowledged == 0;
            *is_reached.entry(row.redis.as_str()).or_default() |=
                row.fate != Fate::NotTried && !never_ran;

            // Most events also run on an unhealthy deployment. A failover fails before its fault.
            let is_failover =
                row.event.traits().master_fault.is_some() && !row.details.only_workers;
            let is_violated = scenario.outcome.standing() == Standing::Violated;
            if is_failover && is_violated && row.fate == Fate::NotTried {
                unhealthy.push((row.redis.as_str(), false));
            }
        }
        is_reached.extend(unhealthy);

        let mut findings = scenarios.iter().flat_map(|scenario| scenario.findings());
        Self { has_error: findings.any(|finding| finding.severity == Severity::Error), is_reached }
    }

    /// Whether an error kept the events from testing some Redis.
    fn is_stopped_by_error(&self) -> bool {
        self.has_error && (self.is_reached.is_empty() || self.is_reached.values().any(|it| !it))
    }

    /// Whether the events could neither confirm nor refute this finding of `check`.
    fn cannot_decide(&self, finding: &Finding, roles: &Roles) -> bool {
        // No event connects from another machine.
        if rules::category(&finding.id) == Category::OpenPort {
            return true;
        }

        let has_reached_none = !self.is_reached.values().any(|is_reached| *is_reached);
        let concerns_unreached = rules::concerned_redis(roles, finding).any(|redis| {
            self.is_reached.get(redis.server.id.workload.to_string().as_str()) == Some(&false)
        });
        self.has_error && (has_reached_none || concerns_unreached)
    }
}

/// Adds the subject's findings that none of its scenarios reports to the verdict.
pub async fn add_other_findings(
    verdict: &mut Verdict,
    subject: &Subject,
    redactor: &Redactor,
    scope: RunScope,
) {
    let Ok(manifests) = subject.manifests().await else { return };
    let system = &subject.system.name;
    let scenarios: Vec<&ScenarioResult> =
        verdict.scenarios.iter().filter(|scenario| scenario.system == *system).collect();
    let reach = (scope == RunScope::Events).then(|| EventReach::of(&scenarios));

    let mut reported: Vec<Finding> =
        scenarios.iter().flat_map(|scenario| scenario.findings()).collect();
    let of_connections = verdict.other_findings.iter().filter(|other| other.system == *system);
    reported.extend(of_connections.map(|other| other.finding.clone()));
    let mut start_errors = Vec::new();
    if reach.as_ref().is_none_or(EventReach::is_stopped_by_error) {
        start_errors = unreported_start_errors(subject, &scenarios, &reported, redactor);
    }
    reported.extend(start_errors.iter().cloned());

    let comes_from_guarantee =
        |finding: &Finding| scenarios.iter().any(|scenario| scenario.guarantee == finding.id);
    let mut predictions =
        not_yet_reported(subject.predictions().await, &reported, comes_from_guarantee);
    let roles = Roles::of(&manifests);
    if let Some(reach) = &reach {
        predictions.retain(|finding| reach.cannot_decide(finding, &roles));
    }
    fit_to_subject(&mut predictions, subject, &manifests, &roles, redactor).await;
    for finding in &mut predictions {
        accept(subject, finding);
        if scope == RunScope::SomeScenarios {
            finding.severity = Severity::Warning;
        }
    }

    start_errors.extend(predictions);
    add_to_verdict(verdict, system, &manifests, start_errors, redactor);
}

/// Adds the findings of a case that only tried the connections of a system. Call it before
/// [`add_other_findings`], which then does not predict what this case has seen.
pub async fn add_connection_findings(
    verdict: &mut Verdict,
    case: &Case,
    result: &ScenarioResult,
    redactor: &Redactor,
) {
    let subject = case.subject.as_ref();
    let system = &subject.system.name;
    let Ok(manifests) = subject.manifests().await else { return };
    let roles = Roles::of(&manifests);

    let mut findings = result.findings.clone();
    findings.retain(|finding| {
        finding.id == CONNECTION_NOT_TESTED || rules::is_about_connection(finding)
    });
    let has_ended_early = result.outcome != Outcome::Passed
        && findings.iter().all(|finding| finding.severity == Severity::Warning);
    // If Redis does not start, the guarantees say so already.
    if has_ended_early && !has_guarantee_without_pass(verdict, system) {
        for connection in case.required_connections().await {
            let reason = result.first_line_of_reason();
            findings.push(Finding::connection_not_tested(&connection, reason));
        }
    }

    fit_to_subject(&mut findings, subject, &manifests, &roles, redactor).await;
    for finding in &mut findings {
        accept(subject, finding);
    }
    add_to_verdict(verdict, system, &manifests, findings, redactor);
}

/// Whether a guarantee of the system keeps the run from passing.
fn has_guarantee_without_pass(verdict: &Verdict, system: &str) -> bool {
    let failed = verdict.scenarios.iter().filter(|scenario| {
        matches!(scenario.outcome, Outcome::Failed { .. } | Outcome::Broken { .. })
    });
    failed.chain(verdict.untested_scenarios()).any(|scenario| scenario.system == system)
}

fn add_to_verdict(
    verdict: &mut Verdict,
    system: &str,
    manifests: &ManifestSet,
    findings: Vec<Finding>,
    redactor: &Redactor,
) {
    let mut excerpts = Excerpts::default();
    let wording = Wording::of(&manifests.objects);
    for mut finding in findings {
        redact_finding(redactor, &mut excerpts, &mut finding);
        let excerpt = finding.excerpt.clone();
        verdict
            .other_findings
            .push(Reported { wording: wording.clone(), ..Reported::new(finding, system, excerpt) });
    }
}

/// Returns the errors from starting the manifests that are neither the cause of a scenario's result
/// nor among the `reported` findings. Each is returned once.
fn unreported_start_errors(
    subject: &Subject,
    scenarios: &[&ScenarioResult],
    reported: &[Finding],
    redactor: &Redactor,
) -> Vec<Finding> {
    let mut unreported: Vec<Finding> = Vec::new();
    for (error, cause) in subject.start_history.errors() {
        let cause_text = cause.map(|cause| redactor.text(&cause.text));
        let is_cause_of_scenario = scenarios
            .iter()
            .filter_map(|scenario| scenario.cause.as_ref())
            .any(|scenario_cause| Some(&scenario_cause.text) == cause_text.as_ref());
        if is_cause_of_scenario {
            continue;
        }

        let is_reported = reported
            .iter()
            .chain(&unreported)
            .any(|other| other.has_cause_of(&error) && other.place == error.place);
        if !is_reported {
            unreported.push(error);
        }
    }
    unreported
}

/// Drops the findings of `check` that contradict what the scenarios have shown of the use of Redis.
/// If the manifests come from Helm releases, points the others at the chart values.
async fn fit_to_subject(
    findings: &mut Vec<Finding>,
    subject: &Subject,
    manifests: &ManifestSet,
    roles: &Roles,
    redactor: &Redactor,
) {
    let index = ObjectIndex::new(manifests);
    let applications = subject.applications().await;
    manifests.register_secrets(redactor);
    applications.register_secrets(redactor);

    // With several Redis, the scenarios may be about another one than the finding.
    if roles.redis.len() == 1 {
        findings.retain(|finding| !subject.shown_use.contradicts(finding));
    }

    if let Some(releases) = subject.releases() {
        Box::pin(rules::point_predictions_at_values(
            findings,
            (&index, roles),
            |redis| subject.config.usage(&applications, redis),
            releases,
            redactor,
        ))
        .await;
    }
}

/// Makes the finding a warning if the config file accepts it.
fn accept(subject: &Subject, finding: &mut Finding) {
    let reason = finding
        .files_for_accept(&subject.system.manifests)
        .find_map(|file| subject.config.acceptance(&finding.id, file))
        .map(|acceptance| acceptance.reason.clone());
    if reason.is_some() {
        finding.severity = Severity::Warning;
    }
    finding.accepted = reason;
}

/// Returns the predictions whose cause is not among the `reported` findings.
///
/// `comes_from_guarantee` says whether a finding comes from a violated guarantee rather than from a
/// rule of `check`. Such a finding covers a prediction on the same line of the manifests, if that
/// is the only prediction there.
fn not_yet_reported(
    predictions: &[Finding],
    reported: &[Finding],
    comes_from_guarantee: impl Fn(&Finding) -> bool,
) -> Vec<Finding> {
    let mut unreported = Vec::new();
    for predicted in predictions {
        // `Untested` marks what `check` cannot decide from the files. The scenarios have tested
        // that since, except for connections: no scenario enforces the policy of a network plugin.
        let was_tested =
            predicted.severity == Severity::Untested && !rules::is_about_connection(predicted);
        if was_tested {
            continue;
        }

        let is_alone_on_line = predicted.place.is_some()
            && predictions.iter().filter(|other| other.place == predicted.place).count() == 1;
        let covers_line = |other: &Finding| {
            is_alone_on_line && comes_from_guarantee(other) && other.place == predicted.place
        };
        let is_reported = reported
            .iter()
            .filter(|other| other.severity >= predicted.severity)
            .any(|other| other.has_cause_of(predicted) || covers_line(other));
        if !is_reported {
            unreported.push(predicted.clone());
        }
    }
    unreported
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::Place;

    #[test]
    fn a_cause_that_the_run_has_is_not_predicted_again() {
        let at = |id: &str, line| {
            Finding::warning(
                id,
                "redis".into(),
                String::new(),
                Some(Place { line, ..Place::of_file("a.yaml") }),
            )
        };
        let predictions = [
            at("observed", 1),
            at("violated", 2),
            at("one", 3),
            at("another", 3),
            at("beside-a-crash", 4),
        ];
        let known = [at("observed", 9), at("A-1", 2), at("A-1", 3), at("crash", 4)];
        let left = not_yet_reported(&predictions, &known, |finding| finding.id == "A-1");
        assert_eq!(
            left.iter().map(|finding| finding.id.as_str()).collect::<Vec<_>>(),
            ["one", "another", "beside-a-crash"]
        );
        let error = Finding { severity: Severity::Error, ..at("observed", 1) };
        assert_eq!(
            not_yet_reported(&[error], &known, |_| false).len(),
            1,
            "a warning does not stand for an error"
        );
    }
}
