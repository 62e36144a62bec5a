//! Groups the failures and findings of a run into problems, in the order in which to fix them.
//!
//! One cause often shows up several times: as a failed scenario, as a crash and as a finding of a
//! rule. Each of these is a *source*. The sources of one cause are merged into one problem with one
//! number, which all report formats share. This module renders nothing.
//!
//! The lifetime `'v` borrows from the `Verdict`, and `'g` from the guarantees and findings in
//! `ProblemInputs`.

use super::{
    causes::{Reason, cause_text, mask_numbered_words, reasons, sorted_guarantees},
    shared::{self, FindingGroup},
    style::strip_control_chars,
    survival::has_event_table,
};
use redis_conformance_manifest::Place;
use redis_conformance_verdicts::{
    Guarantee, Outcome, Reported, ScenarioResult, Standing, Verdict,
    finding::{Finding, Severity},
};
use std::cmp::Reverse;

/// The number of problems that are shown in full, unless the user asks for all.
pub(super) const MAX_SHOWN_IN_FULL: usize = 5;

/// How soon a problem must be fixed, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// An error that keeps guarantees from being tested, or that the run got past only by fixing it
    /// in a copy of the manifests.
    Blocker,
    Error,
    /// The test itself failed.
    NoVerdict,
    NotTested,
    Warning,
}

impl Urgency {
    pub(super) fn is_error(self) -> bool {
        self <= Self::Error
    }

    /// Returns the heading of the report's section. What could not be tested is no fault of the
    /// manifests, so it has a heading of its own.
    pub(super) fn heading(self) -> &'static str {
        match self {
            Self::Blocker | Self::Error => "What to fix first",
            Self::NoVerdict | Self::NotTested => "What could not be tested",
            Self::Warning => "What to look at",
        }
    }
}

/// A failure or finding that supplies the details of a problem.
#[derive(Debug)]
pub(super) enum ProblemSource<'g, 'v> {
    /// Scenarios that did not pass.
    Failure(Reason<'g, 'v>),
    /// A scenario that passed only because a crashing container was left out.
    Crash(&'v ScenarioResult),
    /// A finding that is not the cause of a failed scenario.
    Finding(FindingGroup<'g>),
}

/// How much a source says about its cause, from most to least.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SourceRank {
    KnownCause,
    BareFinding,
    BlockedByKnownCause,
    UnknownCause,
    BlockedByUnknownCause,
}

/// One thing to fix.
#[derive(Debug)]
pub(super) struct ReportedProblem<'g, 'v> {
    /// The position in the report, counted from 1. It is 0 until the problems are sorted.
    pub(super) number: usize,
    pub(super) urgency: Urgency,
    /// The source that says most about the cause.
    pub(super) source: ProblemSource<'g, 'v>,
    /// Further failures and findings with the same cause.
    pub(super) further_sources: Vec<ProblemSource<'g, 'v>>,
    /// The guarantees that it violates, blocks or puts a warning on.
    pub(super) affected: Vec<&'g Guarantee<'v>>,
    /// Indices into [`ProblemInputs::findings`].
    pub(super) findings: Vec<usize>,
}

/// The guarantees and findings of a run, from which its problems are derived.
pub(super) struct ProblemInputs<'v> {
    verdict: &'v Verdict,
    /// Sorted by id. The tests of built-in events, such as a deleted pod, are left out, because the
    /// report shows them in a table of their own.
    pub(super) guarantees: Vec<Guarantee<'v>>,
    pub(super) findings: Vec<Reported>,
}

impl<'v> ProblemInputs<'v> {
    pub(super) fn new(verdict: &'v Verdict) -> Self {
        let mut guarantees = sorted_guarantees(verdict);
        guarantees.retain(|guarantee| !has_event_table(guarantee));
        Self { verdict, guarantees, findings: verdict.findings() }
    }

    /// Returns the numbered problems, sorted by urgency and then by how many guarantees they
    /// affect.
    pub(super) fn problems(&self) -> Vec<ReportedProblem<'_, 'v>> {
        let mut problems = merge_by_cause(self.sources());
        for problem in &mut problems {
            for guarantee in &self.guarantees {
                if guarantee.scenarios.iter().any(|scenario| problem.affects_scenario(scenario)) {
                    problem.affected.push(guarantee);
                }
            }
        }

        problems.sort_by_key(|problem| (problem.urgency, Reverse(problem.affected.len())));
        for (index, problem) in problems.iter_mut().enumerate() {
            problem.number = index + 1;
        }

        for index in 0..self.findings.len() {
            if let Some(owner) = self.owner_of(index, &problems) {
                problems[owner].findings.push(index);
            }
        }
        problems
    }

    fn sources(&self) -> Vec<(Urgency, ProblemSource<'_, 'v>)> {
        let mut sources = Vec::new();
        for reason in reasons(&self.guarantees) {
            if let Some(urgency) = urgency_of_reason(&reason, self.verdict.interrupted) {
                sources.push((urgency, ProblemSource::Failure(reason)));
            }
        }

        if let Some((scenario, _)) = self.verdict.bypassed_crash() {
            sources.push((Urgency::Blocker, ProblemSource::Crash(scenario)));
        }

        for group in shared::group(&self.findings) {
            let is_listed_as_failure =
                group.all().all(|reported| only_repeats_a_failure(self.verdict, reported));
            if !is_listed_as_failure {
                sources.push((
                    urgency_of_finding(&group.first.finding),
                    ProblemSource::Finding(group),
                ));
            }
        }
        sources
    }

    /// Returns the position of the problem that the finding at `index` belongs to.
    fn owner_of(&self, index: usize, problems: &[ReportedProblem<'_, '_>]) -> Option<usize> {
        for (position, problem) in problems.iter().enumerate() {
            if problem.sources().any(|source| source.has_finding_at(index)) {
                return Some(position);
            }
        }

        // Otherwise the finding belongs to the problem that ended its scenario.
        let Reported { system, finding, .. } = &self.findings[index];
        let mut scenarios = self.verdict.scenarios.iter();
        let failed = scenarios
            .find(|scenario| scenario.system == *system && scenario.findings.contains(finding))?;
        problems.iter().position(|problem| problem.caused_failure_of(failed))
    }
}

/// Merges the sources that have the same cause into one problem each. The problems are not numbered
/// yet.
fn merge_by_cause<'g, 'v>(
    mut sources: Vec<(Urgency, ProblemSource<'g, 'v>)>,
) -> Vec<ReportedProblem<'g, 'v>> {
    // The first source of a cause represents the others, so a warning must not precede an error.
    sources.sort_by_key(|(urgency, source)| {
        // Among blockers and errors, only the rank decides.
        let urgency = if *urgency == Urgency::Blocker { Urgency::Error } else { *urgency };
        (urgency, source.rank())
    });
    let mut problems: Vec<ReportedProblem<'g, 'v>> = Vec::new();
    for (urgency, source) in sources {
        if let Some(existing) = problems.iter_mut().find(|existing| existing.explains(&source)) {
            existing.urgency = existing.urgency.min(urgency);
            existing.further_sources.push(source);
        } else {
            problems.push(ReportedProblem {
                number: 0,
                urgency,
                source,
                further_sources: Vec::new(),
                affected: Vec::new(),
                findings: Vec::new(),
            });
        }
    }
    problems
}

/// Returns the problem that kept a scenario from passing.
pub(super) fn find_for_scenario<'p, 'g, 'v>(
    problems: &'p [ReportedProblem<'g, 'v>],
    scenario: &ScenarioResult,
) -> Option<&'p ReportedProblem<'g, 'v>> {
    if let Some(problem) = problems.iter().find(|problem| problem.caused_failure_of(scenario)) {
        return Some(problem);
    }
    // The scenario of a built-in event, such as a deleted pod, is linked to a problem only through
    // its findings.
    let error = scenario
        .findings()
        .into_iter()
        .find(|finding| finding.severity == Severity::Error && !finding.repaired_in_copy)?;
    find_for_finding(problems, &scenario.system, &error)
}

/// The problem that a finding of this system belongs to.
pub(super) fn find_for_finding<'p, 'g, 'v>(
    problems: &'p [ReportedProblem<'g, 'v>],
    system: &str,
    finding: &Finding,
) -> Option<&'p ReportedProblem<'g, 'v>> {
    let exact = problems.iter().find(|problem| problem.lists_finding(system, finding));
    exact.or_else(|| {
        problems.iter().find(|problem| problem.has_finding_with_cause_of(system, finding))
    })
}

/// Maps the index of each finding to the number of its problem.
pub(super) fn numbers_by_finding(problems: &[ReportedProblem<'_, '_>]) -> shared::FindingNumbers {
    problems
        .iter()
        .flat_map(|problem| problem.findings.iter().map(|index| (*index, problem.number)))
        .collect()
}

/// Returns the urgency of scenarios that did not pass for one reason. Returns `None` if there is
/// nothing to fix: the environment, the manifests or the config file lack something, or the run was
/// interrupted.
fn urgency_of_reason(reason: &Reason<'_, '_>, interrupted: bool) -> Option<Urgency> {
    match reason.standing {
        Standing::Violated if reason.blocked.is_empty() => Some(Urgency::Error),
        Standing::Violated => Some(Urgency::Blocker),
        Standing::Broken => Some(Urgency::NoVerdict),
        Standing::Undecided => {
            let manifests_lack_it = reason.scenario.is_absent();
            let config_file_lacks_it = reason.config_suggestion().is_some();
            if interrupted || manifests_lack_it || config_file_lacks_it {
                None
            } else {
                Some(Urgency::NotTested)
            }
        }
        _ => None,
    }
}

pub(super) fn urgency_of_finding(finding: &Finding) -> Urgency {
    match finding.severity {
        Severity::Error if finding.repaired_in_copy => Urgency::Blocker,
        Severity::Error => Urgency::Error,
        Severity::Untested => Urgency::NotTested,
        Severity::Warning => Urgency::Warning,
    }
}

/// Whether the finding says no more than that its scenario failed.
///
/// If no rule explains why a guarantee such as `HA-2` is violated, the scenario gets an error with
/// the id `HA-2`. The failed scenario is a source already, so that error must not be a second one.
fn only_repeats_a_failure(verdict: &Verdict, reported: &Reported) -> bool {
    let is_failure_with_same_id = |scenario: &ScenarioResult| {
        scenario.guarantee == reported.finding.id && scenario.outcome != Outcome::Passed
    };
    reported.finding.severity == Severity::Error
        && verdict.scenarios.iter().any(is_failure_with_same_id)
}

/// Whether two findings have one cause.
///
/// The finding of a rule has the rule's id, which names the cause. The finding of a failed step has
/// the id of its guarantee, such as `HA-2`, so it can only be compared by its text or its fix.
fn is_same_cause(first: &Finding, second: &Finding) -> bool {
    if first.place != second.place {
        return false;
    }
    if first.is_from_rule() && second.is_from_rule() {
        return first.has_cause_of(second);
    }
    if first.id == second.id {
        return first.subject == second.subject && first.text == second.text;
    }
    let is_same_edit = first.place.is_some() && has_same_fix(first, second);
    is_same_edit || first.text == second.text
}

fn has_same_fix(first: &Finding, second: &Finding) -> bool {
    match (&first.fix, &second.fix) {
        (Some(first_fix), Some(second_fix)) => first_fix.text == second_fix.text,
        _ => false,
    }
}

impl<'v> ProblemSource<'_, 'v> {
    fn scenario(&self) -> Option<&'v ScenarioResult> {
        match self {
            Self::Failure(Reason { scenario, .. }) | Self::Crash(scenario) => Some(scenario),
            Self::Finding(_) => None,
        }
    }

    /// The findings that its details show, each with its system.
    pub(super) fn findings(&self) -> Vec<(&str, &Finding)> {
        match self {
            Self::Failure(Reason { scenario, .. }) => {
                scenario.errors().map(|error| (scenario.system.as_str(), error)).collect()
            }
            Self::Crash(_) => Vec::new(),
            Self::Finding(group) => {
                group.all().map(|reported| (reported.system.as_str(), &reported.finding)).collect()
            }
        }
    }

    /// Whether this is a group of findings that has the finding at `index`.
    fn has_finding_at(&self, index: usize) -> bool {
        matches!(self, Self::Finding(group) if group.indices.contains(&index))
    }

    /// Returns a sort key that is lower for sources that say more about their cause.
    ///
    /// A scenario whose cause a rule found comes before a bare finding, unless it was blocked: it
    /// failed because of a fault that its guarantee is not about.
    fn rank(&self) -> SourceRank {
        let Some(scenario) = self.scenario() else { return SourceRank::BareFinding };
        let has_known_cause = scenario.rule_errors().next().is_some();
        match (has_known_cause, scenario.is_blocked()) {
            (true, false) => SourceRank::KnownCause,
            (true, true) => SourceRank::BlockedByKnownCause,
            (false, false) => SourceRank::UnknownCause,
            (false, true) => SourceRank::BlockedByUnknownCause,
        }
    }

    /// Whether one of its findings has the same cause as `finding`.
    fn has_finding_with_cause_of(&self, system: &str, finding: &Finding) -> bool {
        self.findings().into_iter().any(|(own_system, own_finding)| {
            own_system == system && is_same_cause(own_finding, finding)
        })
    }

    /// Whether this source accounts for every cause of `other`, so that both are one problem.
    fn explains(&self, other: &Self) -> bool {
        let other_findings = other.findings();
        if !other_findings.is_empty()
            && other_findings
                .iter()
                .all(|(system, finding)| self.has_finding_with_cause_of(system, finding))
        {
            return true;
        }
        // A failure or a crash has a scenario, and a bare finding has none.
        match (self.scenario(), other.scenario()) {
            // A failure explains the findings that only repeat it.
            (Some(own_scenario), None) => other_findings.iter().all(|(system, finding)| {
                *system == own_scenario.system && repeats_failure_of(finding, own_scenario)
            }),
            // A rule found the other scenario's cause, and it was not among our findings above.
            (_, Some(other_scenario)) if other_scenario.rule_errors().next().is_some() => false,
            (Some(own_scenario), Some(other_scenario)) => {
                is_same_crash(own_scenario, other_scenario)
            }
            // A finding explains a scenario whose crash it quotes.
            (None, Some(other_scenario)) => self.findings().iter().any(|(system, finding)| {
                *system == other_scenario.system && quotes_crash(finding, other_scenario)
            }),
            (None, None) => false,
        }
    }

    /// Whether it made the scenario fail, or is a crash that had to be left out for it to pass.
    fn caused_failure_of(&self, scenario: &ScenarioResult) -> bool {
        match self {
            Self::Failure(reason) => reason.is_cause_of(scenario),
            Self::Crash(crashed) => {
                scenario.system == crashed.system && scenario.cause == crashed.cause
            }
            Self::Finding(_) => false,
        }
    }

    pub(super) fn title(&self) -> String {
        strip_control_chars(&match self {
            Self::Failure(Reason { scenario, .. }) | Self::Crash(scenario) => scenario.title(),
            Self::Finding(group) => group.first.finding.title(),
        })
    }

    /// Returns the location of the first manifest line that must be edited.
    pub(super) fn place(&self) -> Option<&Place> {
        match self {
            Self::Failure(Reason { scenario, .. }) | Self::Crash(scenario) => {
                scenario.lines_to_edit().next()
            }
            Self::Finding(group) => group.first.finding.place.as_ref(),
        }
    }
}

/// A crash in a form that can be compared between scenarios.
#[derive(PartialEq)]
struct CrashSignature {
    /// The description of the container's crash, in lower case.
    description: String,
    /// The last lines of the log, without times and addresses.
    log: Vec<String>,
}

/// Returns `None` if nothing crashed, or if the scenario neither passed nor failed.
fn crash_signature(scenario: &ScenarioResult) -> Option<CrashSignature> {
    if !matches!(scenario.outcome, Outcome::Passed | Outcome::Failed { .. }) {
        return None;
    }
    let cause = scenario.cause.as_ref()?;
    Some(CrashSignature {
        description: cause.text.to_lowercase(),
        log: cause.last_words.iter().map(|line| mask_numbered_words(line)).collect(),
    })
}

/// Whether two scenarios met the same crash, even if their steps point at different lines of the
/// manifests.
fn is_same_crash(first: &ScenarioResult, second: &ScenarioResult) -> bool {
    if first.system != second.system {
        return false;
    }
    let crash = crash_signature(first);
    crash.is_some() && crash == crash_signature(second)
}

/// Whether the finding's text describes the scenario's crash. An error must quote the log too:
/// after a repair, the same container may crash for another reason.
fn quotes_crash(finding: &Finding, scenario: &ScenarioResult) -> bool {
    let Some(crash) = crash_signature(scenario) else { return false };
    let text = mask_numbered_words(&finding.text);
    let quotes_log = crash.log.iter().all(|line| text.contains(line.as_str()));
    let names_crash = finding.text.to_lowercase().contains(&crash.description);
    names_crash && (finding.severity == Severity::Warning || quotes_log)
}

/// Whether the finding only repeats why the scenario failed.
///
/// It does if it quotes the scenario's crash. It also does if it is a warning of the same
/// guarantee, and fixing one of the scenario's errors fixes the warning too.
fn repeats_failure_of(finding: &Finding, scenario: &ScenarioResult) -> bool {
    let is_warning_of_guarantee =
        finding.severity == Severity::Warning && finding.id == scenario.guarantee;
    let needs_no_other_edit = is_warning_of_guarantee
        && finding.place.is_some()
        && scenario.errors().any(|error| is_fixed_along_with(finding, error));
    needs_no_other_edit || quotes_crash(finding, scenario)
}

/// Whether the warning is on the error's line and has no fix of its own.
fn is_fixed_along_with(warning: &Finding, error: &Finding) -> bool {
    error.place == warning.place && (warning.fix.is_none() || has_same_fix(error, warning))
}

impl<'g, 'v> ReportedProblem<'g, 'v> {
    pub(super) fn sources(&self) -> impl Iterator<Item = &ProblemSource<'g, 'v>> {
        std::iter::once(&self.source).chain(&self.further_sources)
    }

    /// Whether `other` adds no cause to one of its sources.
    fn explains(&self, other: &ProblemSource<'g, 'v>) -> bool {
        self.sources().any(|source| source.explains(other))
    }

    /// Whether its details show exactly this finding.
    fn lists_finding(&self, system: &str, finding: &Finding) -> bool {
        self.sources().any(|source| source.findings().contains(&(system, finding)))
    }

    /// Whether its details show a finding with the same cause.
    fn has_finding_with_cause_of(&self, system: &str, finding: &Finding) -> bool {
        self.sources().any(|source| source.has_finding_with_cause_of(system, finding))
    }

    /// Whether it made the scenario fail, or is a crash that had to be left out for it to pass.
    pub(super) fn caused_failure_of(&self, scenario: &ScenarioResult) -> bool {
        self.sources().any(|source| source.caused_failure_of(scenario))
    }

    /// Whether it ended the scenario or is the cause of one of the scenario's findings.
    fn affects_scenario(&self, scenario: &ScenarioResult) -> bool {
        self.caused_failure_of(scenario)
            || scenario
                .findings
                .iter()
                .any(|finding| self.has_finding_with_cause_of(&scenario.system, finding))
    }

    /// Returns the number and title, such as `[1] Sentinel cannot resolve its master's name`.
    pub(super) fn headline(&self) -> String {
        format!("[{}] {}", self.number, self.source.title())
    }

    /// Returns the cause that a rule found, or else the symptom that the scenario saw.
    pub(super) fn text(&self) -> String {
        let scenario = match &self.source {
            ProblemSource::Finding(group) => return strip_control_chars(&group.first.finding.text),
            ProblemSource::Failure(reason) => reason.scenario,
            ProblemSource::Crash(scenario) => scenario,
        };
        let cause = scenario.rule_errors().next().or(scenario.errors().next());
        strip_control_chars(cause.map_or(cause_text(scenario), |cause| &cause.text))
    }

    pub(super) fn affects(&self, guarantee: &Guarantee<'_>) -> bool {
        self.affected
            .iter()
            .any(|affected| affected.is_about(guarantee.system, guarantee.feature, &guarantee.id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causes::ids;
    use redis_conformance_verdicts::{Cause, finding::Fix};

    fn finding(id: &str, severity: Severity, text: &str) -> Finding {
        Finding {
            severity,
            ..Finding::warning(id, String::new(), text.into(), Some(Place::of_file("a.yaml")))
        }
    }

    fn passed(id: &str, finding: Finding) -> ScenarioResult {
        ScenarioResult { findings: vec![finding], ..ScenarioResult::sample(id, Outcome::Passed) }
    }

    fn failed(id: &str, message: &str) -> ScenarioResult {
        let outcome = Outcome::Failed { step: "Then it holds".into(), message: message.into() };
        ScenarioResult {
            findings: vec![finding(id, Severity::Error, message)],
            ..ScenarioResult::sample(id, outcome)
        }
    }

    fn listed(scenarios: Vec<ScenarioResult>) -> Vec<String> {
        let verdict = Verdict { scenarios, ..Verdict::default() };
        ProblemInputs::new(&verdict)
            .problems()
            .iter()
            .map(|problem| format!("{}: {}", ids(&problem.affected), problem.text()))
            .collect()
    }

    #[test]
    fn blockers_come_before_errors_and_errors_before_warnings() {
        let mut blocked = ScenarioResult { findings: Vec::new(), ..failed("A-6", "no start") };
        blocked.mark_blocked();
        let scenarios = vec![
            passed("A-1", finding("A-1", Severity::Warning, "no budget")),
            ScenarioResult::sample(
                "A-2",
                Outcome::Broken { step: String::new(), message: "no answer".into() },
            ),
            failed("A-3", "no claim"),
            failed("A-4", "no password"),
            failed("A-5", "no password"),
            blocked,
        ];
        let expected = [
            "A-6: no start",
            "A-4, A-5: no password",
            "A-3: no claim",
            "A-2: no answer",
            "A-1: no budget",
        ];
        assert_eq!(listed(scenarios), expected);
    }

    #[test]
    fn a_cause_is_one_problem_for_all_guarantees_that_have_it() {
        let quorum = |severity, text| Finding {
            title: Some("No quorum".into()),
            ..finding("quorum", severity, text)
        };
        let scenarios = vec![
            passed("A-1", finding("A-1", Severity::Warning, "no budget")),
            passed("A-2", finding("A-2", Severity::Warning, "no budget")),
            passed("A-3", quorum(Severity::Warning, "the quorum may be too high")),
            ScenarioResult {
                findings: vec![quorum(Severity::Error, "the quorum is too high")],
                ..failed("A-4", "no failover")
            },
        ];
        assert_eq!(listed(scenarios), ["A-3, A-4: the quorum is too high", "A-1, A-2: no budget"]);
    }

    #[rstest::rstest]
    #[case::same_edit(Severity::Error, "Set it.", &["A-2, A-10: no name"])]
    #[case::another_edit(Severity::Error, "Remove it.", &["A-10: no name", "A-2: no start"])]
    #[case::a_warning_never_speaks_for_an_error(Severity::Warning, "Set it.", &["A-2, A-10: no start"])]
    fn a_failure_that_needs_the_edit_of_a_rule_shares_its_number(
        #[case] severity: Severity,
        #[case] fix: &str,
        #[case] expected: &[&str],
    ) {
        let mut of_rule = finding("resolve", severity, "no name");
        of_rule.title = Some("No name".into());
        of_rule.fix = Some(Fix::advice("Set it.".into(), true));
        let mut failure = failed("A-2", "no start");
        failure.findings[0].fix = Some(Fix::advice(fix.into(), true));
        assert_eq!(listed(vec![passed("A-10", of_rule), failure]), expected);
    }

    #[rstest::rstest]
    #[case(Severity::Warning, "no such flag", 1)]
    #[case(Severity::Error, "no such file", 1)]
    #[case(Severity::Error, "no such flag", 2)]
    fn a_finding_that_quotes_a_crash_shares_its_number(
        #[case] severity: Severity,
        #[case] log: &str,
        #[case] count: usize,
    ) {
        let cause = Cause {
            text: "a sidecar crashes".into(),
            last_words: vec!["12:01 no such file".into()],
            ..Cause::default()
        };
        let crashed = ScenarioResult { cause: Some(cause), ..failed("A-1", "no start") };
        let quoted =
            finding("crash", severity, &format!("A sidecar crashes; its log: 12:07 {log}."));
        assert_eq!(listed(vec![crashed, passed("A-2", quoted)]).len(), count);
    }

    #[test]
    fn two_failures_of_one_guarantee_at_one_line_are_two_problems() {
        assert_eq!(
            listed(vec![failed("A-1", "no claim"), failed("A-1", "no probe")]),
            ["A-1: no claim", "A-1: no probe"]
        );
    }

    #[test]
    fn an_error_of_a_scenario_that_passed_is_a_problem() {
        assert_eq!(
            listed(vec![passed("A-1", finding("oom", Severity::Error, "the limit is too low"))]),
            ["A-1: the limit is too low"]
        );
    }
}
