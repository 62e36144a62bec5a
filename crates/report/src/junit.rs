//! Renders results as JUnit XML, in the form that Jenkins (junit-10.xsd) and GitLab read: a suite
//! for each feature, and a test case for each scenario.
//!
//! A scenario tests a guarantee of a system, or whether a Redis survives an event such as a deleted
//! pod.

use super::{
    Compared, Predicted, RunReport, Style,
    change::describe_change,
    problems::{self, ProblemInputs, ReportedProblem},
    shared,
    terminal::nearby,
};
use quick_junit::{
    NonSuccessKind::{Error, Failure},
    Report, TestCase, TestCaseStatus as Status, TestSuite,
};
use redis_conformance_verdicts::{
    Ending, Exit, Outcome, Reported, ScenarioResult,
    change::Change,
    finding::Severity,
    rule_ids,
    survival::{Event, Survival},
};
use std::collections::BTreeMap;

/// Renders the report of `verify`.
pub(super) fn render(run: &RunReport, _: &Style) -> String {
    let mut report = Report::new("redis-conformance");
    report.set_time(run.took);
    let results = ProblemInputs::new(&run.verdict);
    let problems = results.problems();
    // An interrupted run has one error, and the scenarios that it left out are skipped.
    let untested =
        if run.verdict.interrupted { Vec::new() } else { run.verdict.untested_scenarios() };

    for scenarios in group_by_feature(&run.verdict.scenarios) {
        report.add_test_suite(feature_suite(&scenarios, &untested, run, &problems));
    }

    // Findings that belong to no scenario get a suite each. Hints are minor findings that reports
    // only count.
    let build_errors = run.verdict.build_errors();
    let other_findings =
        run.verdict.other_findings.iter().filter(|reported| !reported.finding.is_hint);
    for reported in build_errors.iter().chain(other_findings) {
        let mut suite = TestSuite::new(reported.system.as_str());
        suite.add_test_case(finding_case(reported, &problems));
        report.add_test_suite(suite);
    }

    // A guarantee that the user exempted from testing appears as a skipped case.
    for exemption in &run.verdict.exemptions {
        let mut status = Status::skipped();
        status.set_type("exempt").set_message(exemption.to_string());
        let class = format!("{}.{}", exemption.system, exemption.guarantee);
        let mut suite = TestSuite::new(exemption.system.as_str());
        suite.add_test_case(new_test_case(&class, "exempt", status, &[]));
        report.add_test_suite(suite);
    }

    if let Some(ending) = run.early_ending() {
        add_ending(&mut report, "the run finishes", ending);
    }
    fail_with_the_run(&mut report, run.exit());
    xml(&report)
}

/// Adds an error if the run does not pass, and no test case shows that.
fn fail_with_the_run(report: &mut Report, ending: Ending) {
    if ending.exit != Exit::Conformant && report.failures + report.errors == 0 {
        add_ending(report, "the run passes", ending);
    }
}

/// Adds a test case about the whole run, with the reason for its exit code as an error.
fn add_ending(report: &mut Report, name: &str, ending: Ending) {
    let mut status = Status::non_success(Error);
    status.set_type(ending.exit.to_string()).set_message(ending.reason);
    let mut suite = TestSuite::new("redis-conformance");
    suite.add_test_case(new_test_case("run", name, status, &[]));
    report.add_test_suite(suite);
}

/// Groups scenarios by system and feature, in the order of their first appearance.
fn group_by_feature(scenarios: &[ScenarioResult]) -> Vec<Vec<&ScenarioResult>> {
    let mut groups: Vec<Vec<&ScenarioResult>> = Vec::new();
    for scenario in scenarios {
        let existing = groups.iter_mut().find(|group| {
            group[0].system == scenario.system && group[0].feature == scenario.feature
        });
        match existing {
            Some(group) => group.push(scenario),
            None => groups.push(vec![scenario]),
        }
    }
    groups
}

/// Returns the suite for the scenarios of one feature, of which there must be at least one.
/// `untested` has the scenarios that keep the run from passing.
fn feature_suite(
    scenarios: &[&ScenarioResult],
    untested: &[&ScenarioResult],
    run: &RunReport,
    problems: &[ReportedProblem<'_, '_>],
) -> TestSuite {
    let first = scenarios[0];
    let mut suite = TestSuite::new(format!("{} · {}", first.system, first.feature));
    suite.set_time(scenarios.iter().map(|scenario| scenario.took).sum());
    suite.extra.insert("timestamp".into(), run.started.as_str().into());
    suite.extra.insert("file".into(), first.place.file.display().to_string().into());

    let mut properties = vec![
        ("run", run.id.as_str()),
        ("target", run.target.as_str()),
        ("version", run.version.as_str()),
    ];
    properties.extend(run.verdict.remarks.iter().map(|remark| ("remark", remark.text.as_str())));
    suite.add_properties(properties);

    for &scenario in scenarios {
        let status = if untested.iter().any(|other| std::ptr::eq(*other, scenario)) {
            untested_status(scenario)
        } else {
            scenario_status(scenario, run, problems)
        };
        suite.add_test_case(scenario_case(scenario, status, run, problems));
    }
    suite
}

/// Returns the test case for a finding that belongs to no scenario.
fn finding_case(reported: &Reported, problems: &[ReportedProblem<'_, '_>]) -> TestCase {
    let Reported { system, finding, .. } = reported;
    // If the manifests cannot be rendered, the run may repair a copy of them and go on. The test
    // case for that error is named after the file, as in `kustomization.yaml builds`.
    let is_build_error = finding.repaired_in_copy && finding.id == rule_ids::MANIFESTS_DO_NOT_START;
    let name = if is_build_error {
        format!("{} builds", finding.subject)
    } else {
        format!("{}: {}", finding.subject, finding.id)
    };
    let headline = match problems::find_for_finding(problems, system, finding) {
        Some(problem) => problem.headline(),
        None => finding.title(),
    };

    if finding.severity == Severity::Error {
        let mut status = Status::non_success(Failure);
        status.set_type("violated").set_message(headline).set_description(finding.to_string());
        new_test_case(system, &name, status, &[])
    } else {
        new_test_case(system, &name, Status::success(), &[headline, finding.to_string()])
    }
}

/// Renders the report of `gate`, which compares the manifests before a change (`base`) with those
/// after it (`head`). There is a case for each event of a Redis and for each guarantee.
pub(super) fn change(comparison: &Compared, _: &Style) -> String {
    let all_results = &comparison.changes;
    let mut suite =
        TestSuite::new(format!("{} compared with {}", comparison.head, comparison.base));
    let headlines = super::change::headlines(comparison);
    for compared_result in &all_results.changes {
        suite.add_test_case(change_case(compared_result, comparison, &headlines));
    }

    for reason in &all_results.undecided {
        suite.add_test_case(not_compared_case("not tested", Status::non_success(Error), reason));
    }
    for omitted in &all_results.not_run {
        suite.add_test_case(not_compared_case("not run", Status::skipped(), &omitted.system));
    }
    if let Some(error) = &all_results.error {
        suite.add_test_case(not_compared_case(
            "not tested",
            Status::non_success(Error),
            &error.reason,
        ));
    }

    let mut report = Report::new("redis-conformance gate");
    report.add_test_suite(suite);
    fail_with_the_run(&mut report, all_results.exit(comparison.strict));
    xml(&report)
}

/// Returns the test case for the result of one event or guarantee in both versions. `change.turn`
/// says how the two compare, for example worse or the same. `headlines` has an entry for each
/// finding of the comparison.
fn change_case(change: &Change, comparison: &Compared, headlines: &[String]) -> TestCase {
    let all_results = &comparison.changes;
    let fails = change.turn.fails(comparison.strict);
    let is_undecided = change.turn.is_open();
    let mut status = if fails {
        Status::non_success(Failure)
    } else if is_undecided {
        Status::non_success(Error)
    } else {
        Status::success()
    };
    status.set_message(describe_change(all_results, change)).set_description(change.why.join("\n"));
    if fails {
        status.set_type("worse");
    }

    let mut output = Vec::new();
    for &index in &change.findings {
        output.push(headlines[index].clone());
        output.push(all_results.findings[index].finding.to_string());
    }
    new_test_case(&change.system, &format!("{}: {}", change.subject, change.what), status, &output)
}

/// Returns a test case for something that the gate could not compare.
fn not_compared_case(name: &str, mut status: Status, reason: &str) -> TestCase {
    status.set_message(reason);
    new_test_case("gate", name, status, &[])
}

/// Renders the report of `check`: a case for each finding, and one that always passes and has the
/// summary of the check as its name.
pub(super) fn predicted(predicted: &Predicted, _: &Style) -> String {
    const NAME: &str = "redis-conformance check";
    let mut suite = TestSuite::new(NAME);
    suite.add_test_case(new_test_case("check", &predicted.exit().reason, Status::success(), &[]));

    let problem_numbers = shared::numbers(&predicted.findings);
    for (index, reported) in predicted.findings.iter().enumerate() {
        let headline = shared::headline(reported, problem_numbers.get(&index));
        let name = format!("{}: {}", reported.finding.subject, reported.finding.id);
        let text = reported.finding.to_string();
        let test_case = if predicted.fails(reported) {
            let mut status = Status::non_success(Failure);
            status.set_message(headline).set_description(text);
            new_test_case(&reported.system, &name, status, &[])
        } else {
            new_test_case(&reported.system, &name, Status::success(), &[headline, text])
        };
        suite.add_test_case(test_case);
    }
    xml(Report::new(NAME).add_test_suite(suite))
}

/// Returns the result of the scenario's event if it fails the run only because of `--require`.
///
/// A scenario can pass although writes are lost, if the manifests do not promise to keep them. With
/// `--require pod-deleted`, such a loss in that event is a failure.
fn required_loss<'s>(scenario: &'s ScenarioResult, required: &[Event]) -> Option<&'s Survival> {
    let survival = scenario.survival.as_deref()?;
    let is_required = required.contains(&survival.event);
    if is_required && scenario.outcome == Outcome::Passed && survival.fails_requirement() {
        Some(survival)
    } else {
        None
    }
}

/// Describes the result of an event: `StatefulSet shop/redis pod-deleted: loses; 300 of 300 writes
/// lost; the data directory /data is an emptyDir (redis.yaml:23)`.
fn describe_survival(survival: &Survival) -> String {
    let mut parts = vec![format!("{} of {} writes lost", survival.lost, survival.acknowledged)];
    if let Some(writes) = survival.lost_in_flight() {
        parts.push(format!("{} lost during the event", writes.lost));
    }
    parts.extend(survival.causes.iter().map(ToString::to_string));
    format!("{} {}: {}; {}", survival.redis, survival.event, survival.fate, parts.join("; "))
}

fn scenario_case(
    scenario: &ScenarioResult,
    status: Status,
    run: &RunReport,
    problems: &[ReportedProblem<'_, '_>],
) -> TestCase {
    let output = scenario_output(scenario, run, problems);
    let repetition =
        if scenario.repetition > 1 { format!(" #{}", scenario.repetition) } else { String::new() };
    let name = format!("{}: {}{repetition}", scenario.promise, scenario.scenario);
    let class = format!("{}.{}", scenario.system, scenario.guarantee);

    let mut case = new_test_case(&class, &name, status, &output);
    case.set_time(scenario.took);
    case
}

/// Returns the error for a scenario that had to be tested, and was not or only in part.
fn untested_status(scenario: &ScenarioResult) -> Status {
    let reason = if scenario.outcome == Outcome::Passed {
        Vec::from_iter(scenario.not_asked_reasons()).join("; ")
    } else {
        scenario.labelled_message()
    };
    let message = format!("not tested: {reason}");
    let description = describe_ending(scenario, None, &reason);
    with_explanation(Status::non_success(Error), "not-tested", &message, description)
}

fn scenario_status(
    scenario: &ScenarioResult,
    run: &RunReport,
    problems: &[ReportedProblem<'_, '_>],
) -> Status {
    match &scenario.outcome {
        Outcome::Passed => {
            let Some(survival) = required_loss(scenario, &run.required) else {
                return Status::success();
            };
            let message = format!("--require {}: {}", survival.event, describe_survival(survival));
            let description = describe_ending(scenario, None, &message);
            with_explanation(Status::non_success(Failure), "lost", &message, description)
        }
        Outcome::Failed { step, .. } => {
            let headline = scenario_headline(scenario, problems);
            let description =
                describe_ending(scenario, Some(step.as_str()), &scenario.labelled_message());
            let status = Status::non_success(Failure);
            // A scenario is blocked if it failed because of a fault that its guarantee is not
            // about, such as a Redis that does not start.
            if scenario.is_blocked() {
                with_explanation(status, "blocked", &format!("blocked: {headline}"), description)
            } else {
                with_explanation(status, "violated", &headline, description)
            }
        }
        // The test itself failed, so there is no verdict on the manifests.
        Outcome::Broken { step, message } => {
            let headline = scenario_headline(scenario, problems);
            let description = describe_ending(scenario, Some(step.as_str()), message);
            with_explanation(Status::non_success(Error), "broken", &headline, description)
        }
        Outcome::Unsupported { capability, reason } => {
            let message = format!("not tested: {capability}");
            let description = describe_ending(scenario, None, reason);
            with_explanation(Status::skipped(), "not-proven-here", &message, description)
        }
        Outcome::Skipped { reason } => with_explanation(
            Status::skipped(),
            "left-out",
            reason,
            describe_ending(scenario, None, reason),
        ),
    }
}

/// Adds a type, the first line of `message` and a description to a status.
fn with_explanation(mut status: Status, kind: &str, message: &str, description: String) -> Status {
    let first_line = message.lines().next().unwrap_or_default();
    status.set_type(kind).set_message(first_line).set_description(description);
    status
}

fn scenario_headline(scenario: &ScenarioResult, problems: &[ReportedProblem<'_, '_>]) -> String {
    match problems::find_for_scenario(problems, scenario) {
        Some(problem) => problem.headline(),
        None => scenario.title(),
    }
}

/// Returns the lines of a scenario's `system-out`.
fn scenario_output(
    scenario: &ScenarioResult,
    run: &RunReport,
    problems: &[ReportedProblem<'_, '_>],
) -> Vec<String> {
    let mut output = Vec::new();
    // A scenario that tested only the workers (the applications that use Redis) says nothing about
    // the data, so it gets no line about lost writes.
    if let Some(survival) = &scenario.survival
        && !survival.details.only_workers
    {
        output.push(describe_survival(survival));
    }

    // Each problem is named once, in the order of the numbers.
    let mut headlines = BTreeMap::new();
    for finding in &run.verdict.revised_findings_of(scenario) {
        if let Some(problem) = problems::find_for_finding(problems, &scenario.system, finding) {
            headlines.insert(problem.number, problem.headline());
        }
    }
    output.extend(headlines.into_values());

    output.extend(super::caveats::log(&run.verdict, scenario));
    output.extend(scenario.fixtures.iter().map(|fixture| format!("with fixture {fixture}")));
    output
}

/// Creates a test case. `output` becomes its `system-out`.
fn new_test_case(class: &str, name: &str, status: Status, output: &[String]) -> TestCase {
    let mut case = TestCase::new(name, status);
    case.set_classname(class);
    if !output.is_empty() {
        case.system_out = Some(output.join("\n").into());
    }
    case
}

/// Describes where and why a scenario ended. `step` is the step that ended it, if one did.
fn describe_ending(scenario: &ScenarioResult, step: Option<&str>, message: &str) -> String {
    let mut lines = vec![scenario.place.to_string()];
    for line in [step.unwrap_or_default(), message] {
        if !line.is_empty() {
            lines.push(line.to_owned());
        }
    }
    lines.extend(super::violation::step_lines(scenario).map(|line| format!("feature {line}")));
    lines.extend(scenario.manifests.iter().map(|place| format!("manifest {place}")));
    lines.extend(scenario.evidence.iter().map(|path| format!("evidence {}", nearby(path))));
    lines.join("\n")
}

/// Serializes the report, and adjusts the XML for the tools that read it.
#[expect(clippy::expect_used, reason = "writing to memory cannot fail")]
fn xml(report: &Report) -> String {
    let xml = report.to_string().expect("XML");

    // Jenkins' schema has no `skipped` on the root.
    let xml = xml.replacen(&format!(r#" skipped="{}""#, report.skipped), "", 1);

    // XML cannot hold these two characters.
    xml.replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_base::capability::Capability;
    use redis_conformance_verdicts::{Verdict, survival::Fate};

    #[test]
    fn a_loss_at_a_required_event_is_a_failure() {
        let survival = Survival::sample(
            Event::PodDeleted,
            Fate::Loses,
            Some("the data directory /data is an emptyDir"),
        );
        let scenario = ScenarioResult {
            survival: Some(Box::new(survival)),
            ..ScenarioResult::sample("GEN-2", Outcome::Passed)
        };
        let verdict = Verdict { scenarios: vec![scenario], ..Verdict::default() };
        let mut run = RunReport { verdict, ..RunReport::sample() };
        assert!(!render(&run, &Style::PLAIN).contains("<failure"));
        run.required = vec![Event::PodDeleted];
        let rendered = render(&run, &Style::PLAIN);
        assert!(
            rendered.contains(r#"failures="1""#)
                && rendered.contains(r#"<failure message="--require pod-deleted: "#)
                && rendered.contains(r#" type="lost">"#),
            "{rendered}"
        );
    }

    #[rstest::rstest]
    #[case::a_limit_of_the_target(Capability::PowerLoss, false, r#"type="not-proven-here""#, 0)]
    #[case::strict(Capability::PowerLoss, true, r#"name="the run passes""#, 1)]
    #[case::a_missing_tool(Capability::Program("promtool".into()), false, r#"type="not-tested""#, 1)]
    fn the_report_has_an_error_if_the_run_does_not_pass(
        #[case] capability: Capability,
        #[case] strict: bool,
        #[case] text: &str,
        #[case] errors: usize,
    ) {
        let outcomes = [Outcome::Passed, Outcome::Unsupported { capability, reason: "no".into() }];
        let scenarios = outcomes.map(|outcome| ScenarioResult::sample("A-1", outcome)).into();
        let verdict = Verdict { scenarios, ..Verdict::default() };
        let rendered = render(&RunReport { verdict, strict, ..RunReport::sample() }, &Style::PLAIN);
        assert!(rendered.contains(text), "{rendered}");
        assert_eq!(rendered.matches("<error ").count(), errors, "{rendered}");
    }

    #[test]
    fn what_xml_or_the_schema_cannot_hold_is_left_out() {
        let xml = xml(&Report::new("a<b> & \"c\"\u{1b}[0m\0\u{ffff}"));
        assert!(
            xml.contains(
                "<testsuites name=\"a&lt;b&gt; &amp; &quot;c&quot;\u{fffd}\" tests=\"0\" \
                 failures=\"0\" errors=\"0\">"
            ),
            "{xml}"
        );
    }
}
