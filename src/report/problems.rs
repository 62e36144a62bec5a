//! What to fix, in the order in which to fix it. Each cause is one problem, however many guarantees it affects. It renders nothing.

use super::{
    causes::{Reason, reason_of, reasons},
    shared::{self, Shared},
    style::harmless,
};
use crate::verdicts::{
    Guarantee, Outcome, Reported, ScenarioResult, Standing, Verdict,
    finding::{Finding, Severity},
};
use std::cmp::Reverse;

/// How soon a problem must be fixed, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// An error that keeps guarantees from being tried, or that the run got past only with a repaired copy.
    Blocker,
    Error,
    NoVerdict,
    NotTested,
    Warning,
}

/// Where a problem's details are.
#[derive(Debug)]
pub(super) enum Source<'g, 'v> {
    /// Scenarios that did not pass.
    Failure(Reason<'g, 'v>),
    /// A scenario that passed without a container that crashes.
    Crash(&'v ScenarioResult),
    /// A finding that is not the cause of a failed scenario.
    Finding(Shared<'g>),
}

/// One thing to fix.
#[derive(Debug)]
pub(super) struct Problem<'g, 'v> {
    pub(super) urgency: Urgency,
    pub(super) source: Source<'g, 'v>,
    /// All that it violates, blocks or puts a warning on, in the order of the run.
    pub(super) affected: Vec<&'g Guarantee<'v>>,
}

/// The problems of a run, by urgency and then by how many guarantees they affect. `findings` are those of [`Verdict::findings`].
pub(super) fn to_fix<'g, 'v>(verdict: &'v Verdict, guarantees: &'g [Guarantee<'v>], findings: &'g [Reported]) -> Vec<Problem<'g, 'v>> {
    let mut sources: Vec<(Urgency, Source<'g, 'v>)> = Vec::new();
    for reason in reasons(guarantees) {
        if let Some(urgency) = urgency_of_reason(&reason, verdict.interrupted) {
            sources.push((urgency, Source::Failure(reason)));
        }
    }
    sources.extend(verdict.bypassed_fault().map(|(scenario, _)| (Urgency::Blocker, Source::Crash(scenario))));
    for fault in shared::group(findings) {
        let is_reported = |one: &Reported| sources.iter().any(|(_, source)| source.covers(&one.system, &one.finding));
        let is_new = |one: &Reported| !is_reported(one) && !only_repeats_a_failure(verdict, one);
        if is_new(fault.first) || fault.also.iter().copied().any(is_new) {
            sources.push((urgency_of_finding(&fault.first.finding), Source::Finding(fault)));
        }
    }
    let mut problems = Vec::new();
    for (urgency, source) in sources {
        let affected = guarantees.iter().filter(|guarantee| guarantee.scenarios.iter().any(|scenario| source.affects(scenario))).collect();
        problems.push(Problem { urgency, source, affected });
    }
    problems.sort_by_key(|problem| (problem.urgency, Reverse(problem.affected.len())));
    problems
}

/// `None` if there is nothing to fix: the target or the manifests lack something, or the run was interrupted.
fn urgency_of_reason(reason: &Reason<'_, '_>, interrupted: bool) -> Option<Urgency> {
    match reason.standing {
        Standing::Violated if reason.blocked.is_empty() => Some(Urgency::Error),
        Standing::Violated => Some(Urgency::Blocker),
        Standing::Broken => Some(Urgency::NoVerdict),
        Standing::Undecided if !interrupted && !reason.scenario.is_absent() && reason.snippet().is_none() => Some(Urgency::NotTested),
        _ => None,
    }
}

fn urgency_of_finding(finding: &Finding) -> Urgency {
    match finding.severity {
        Severity::Error if finding.repaired_in_copy => Urgency::Blocker,
        Severity::Error => Urgency::Error,
        Severity::Untested => Urgency::NotTested,
        Severity::Warning => Urgency::Warning,
    }
}

/// A violation that no rule explains has an error with the id of its guarantee.
fn only_repeats_a_failure(verdict: &Verdict, reported: &Reported) -> bool {
    let has_its_id = |scenario: &ScenarioResult| scenario.guarantee == reported.finding.id && scenario.outcome != Outcome::Passed;
    reported.finding.severity == Severity::Error && verdict.scenarios.iter().any(has_its_id)
}

/// Whether two findings are one cause. Warnings of steps have the id of their guarantee, so only their texts tell.
fn is_same_cause(one: &Finding, other: &Finding) -> bool {
    let is_same_error = one.severity == Severity::Error && (&one.id, &one.subject) == (&other.id, &other.subject);
    one.place == other.place && (is_same_error || one.text == other.text)
}

impl Source<'_, '_> {
    /// Whether its details say what this finding says.
    fn covers(&self, system: &str, finding: &Finding) -> bool {
        match self {
            Self::Failure(Reason { scenario, .. }) => {
                scenario.system == system && scenario.errors().any(|error| is_same_cause(error, finding))
            }
            Self::Crash(_) => false,
            Self::Finding(fault) => {
                let mut all = [&fault.first].into_iter().chain(&fault.also);
                all.any(|known| known.system == system && is_same_cause(&known.finding, finding))
            }
        }
    }

    fn affects(&self, scenario: &ScenarioResult) -> bool {
        let ends_by_it = match self {
            Self::Failure(reason) => reason.is_of(scenario),
            Self::Crash(first) => scenario.system == first.system && scenario.cause == first.cause,
            Self::Finding(_) => false,
        };
        ends_by_it || scenario.findings.iter().any(|finding| self.covers(&scenario.system, finding))
    }
}

impl Problem<'_, '_> {
    /// What is wrong: the cause that a rule found, or else what was seen.
    pub(super) fn text(&self) -> String {
        let scenario = match &self.source {
            Source::Finding(fault) => return harmless(&fault.first.finding.text),
            Source::Failure(reason) => reason.scenario,
            Source::Crash(scenario) => scenario,
        };
        let cause = scenario.causes().next().or(scenario.errors().next());
        harmless(cause.map_or(reason_of(scenario), |cause| &cause.text))
    }

    pub(super) fn affects(&self, guarantee: &Guarantee<'_>) -> bool {
        self.affected.iter().any(|own| own.is_about(guarantee.system, guarantee.feature, &guarantee.id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{manifest::Place, report::causes::ids};

    fn finding(id: &str, severity: Severity, text: &str) -> Finding {
        Finding { severity, ..Finding::warning(id, String::new(), text.into(), Some(Place::of_file("a.yaml"))) }
    }

    fn passed(id: &str, finding: Finding) -> ScenarioResult {
        ScenarioResult { findings: vec![finding], ..ScenarioResult::sample(id, Outcome::Passed) }
    }

    fn failed(id: &str, message: &str) -> ScenarioResult {
        let outcome = Outcome::Failed { step: "Then it holds".into(), message: message.into() };
        ScenarioResult { findings: vec![finding(id, Severity::Error, message)], ..ScenarioResult::sample(id, outcome) }
    }

    fn listed(scenarios: Vec<ScenarioResult>) -> Vec<String> {
        let verdict = Verdict { scenarios, ..Verdict::default() };
        let (guarantees, findings) = (verdict.guarantees(), verdict.findings());
        to_fix(&verdict, &guarantees, &findings).iter().map(|problem| format!("{}: {}", ids(&problem.affected), problem.text())).collect()
    }

    #[test]
    fn blockers_come_before_errors_and_errors_before_warnings() {
        let mut blocked = ScenarioResult { findings: Vec::new(), ..failed("A-6", "no start") };
        blocked.block();
        let scenarios = vec![
            passed("A-1", finding("A-1", Severity::Warning, "no budget")),
            ScenarioResult::sample("A-2", Outcome::Broken { step: String::new(), message: "no answer".into() }),
            failed("A-3", "no claim"),
            failed("A-4", "no password"),
            failed("A-5", "no password"),
            blocked,
        ];
        let expected = ["A-6: no start", "A-4, A-5: no password", "A-3: no claim", "A-2: no answer", "A-1: no budget"];
        assert_eq!(listed(scenarios), expected);
    }

    #[test]
    fn a_cause_is_one_problem_for_all_guarantees_that_have_it() {
        let quorum = |severity, text| finding("quorum", severity, text);
        let scenarios = vec![
            passed("A-1", finding("A-1", Severity::Warning, "no budget")),
            passed("A-2", finding("A-2", Severity::Warning, "no budget")),
            passed("A-3", quorum(Severity::Warning, "the quorum may be too high")),
            ScenarioResult { findings: vec![quorum(Severity::Error, "the quorum is too high")], ..failed("A-4", "no failover") },
        ];
        assert_eq!(listed(scenarios), ["A-3, A-4: the quorum is too high", "A-1, A-2: no budget"]);
    }

    #[test]
    fn an_error_of_a_scenario_that_passed_is_a_problem() {
        assert_eq!(listed(vec![passed("A-1", finding("oom", Severity::Error, "the limit is too low"))]), ["A-1: the limit is too low"]);
    }
}
