//! JUnit XML as Jenkins' schema (junit-10.xsd) and GitLab read it: a suite for each document, a
//! case for each scenario.

use super::{
    Compared, Predicted, Run, Style,
    change::turned,
    problems::{self, Problem, Results},
    shared,
    terminal::nearby,
};
use crate::verdicts::{
    Outcome, Reported, ScenarioResult,
    finding::Severity,
    rule_ids,
    survival::{Event, Survival},
};
use quick_junit::{
    NonSuccessKind::{Error, Failure},
    Report, TestCase, TestCaseStatus as Status, TestSuite,
};
use std::collections::BTreeMap;

/// Writes the report of `verify`.
pub(super) fn render(run: &Run, _: &Style) -> String {
    let mut report = Report::new("redis-conformance");
    report.set_time(run.took);
    let results = Results::of(&run.verdict);
    let problems = results.problems();
    let mut documents: Vec<Vec<&ScenarioResult>> = Vec::new();
    for scenario in &run.verdict.scenarios {
        match documents.iter_mut().find(|known| {
            (&known[0].system, &known[0].feature) == (&scenario.system, &scenario.feature)
        }) {
            Some(scenarios) => scenarios.push(scenario),
            None => documents.push(vec![scenario]),
        }
    }
    for scenarios in documents {
        let mut suite =
            TestSuite::new(format!("{} · {}", scenarios[0].system, scenarios[0].feature));
        suite.set_time(scenarios.iter().map(|scenario| scenario.took).sum());
        suite.extra.insert("timestamp".into(), run.started.as_str().into());
        suite.extra.insert("file".into(), scenarios[0].place.file.display().to_string().into());
        let properties =
            [("run", &run.id), ("target", &run.target), ("version", &run.version)].into_iter();
        let properties =
            properties.chain(run.verdict.remarks.iter().map(|remark| ("remark", remark)));
        suite.add_properties(properties.map(|(name, value)| (name, value.as_str())));
        suite.add_test_cases(
            scenarios.iter().map(|scenario| scenario_case(scenario, run, &problems)),
        );
        report.add_test_suite(suite);
    }
    let others = run.verdict.other_findings.iter().filter(|reported| !reported.finding.is_hint);
    for Reported { system, finding, .. } in run.verdict.build_errors().iter().chain(others) {
        let is_of_build =
            finding.repaired_in_copy && finding.id == rule_ids::MANIFESTS_DO_NOT_START;
        let name = if is_of_build {
            format!("{} builds", finding.subject)
        } else {
            format!("{}: {}", finding.subject, finding.id)
        };
        let headline = problems::of_finding(&problems, system, finding)
            .map_or_else(|| finding.title(), Problem::headline);
        let mut suite = TestSuite::new(system.as_str());
        suite.add_test_case(if finding.severity == Severity::Error {
            let mut status = Status::non_success(Failure);
            status.set_type("violated").set_message(headline).set_description(finding.to_string());
            case(system, &name, status, &[])
        } else {
            case(system, &name, Status::success(), &[headline, finding.to_string()])
        });
        report.add_test_suite(suite);
    }
    for exemption in &run.verdict.exemptions {
        let mut status = Status::skipped();
        status.set_type("exempt").set_message(exemption.to_string());
        let mut suite = TestSuite::new(exemption.system.as_str());
        suite.add_test_case(case(
            &format!("{}.{}", exemption.system, exemption.guarantee),
            "exempt",
            status,
            &[],
        ));
        report.add_test_suite(suite);
    }
    xml(&report)
}

/// Writes the report of `gate`: a case for each event of a Redis and for each guarantee.
pub(super) fn change(compared: &Compared, _: &Style) -> String {
    let (changes, mut suite) = (
        &compared.changes,
        TestSuite::new(format!("{} compared with {}", compared.head, compared.base)),
    );
    let headlines = super::change::headlines(compared);
    for change in &changes.changes {
        let mut status = match change.turn {
            turn if turn.fails(compared.strict) => Status::non_success(Failure),
            turn if turn.is_open() => Status::skipped(),
            _ => Status::success(),
        };
        status.set_message(turned(changes, change)).set_description(change.why.join("\n"));
        if change.turn.fails(compared.strict) {
            status.set_type("worse");
        }
        let lines = |&index: &usize| {
            [headlines[index].clone(), changes.findings[index].finding.to_string()]
        };
        let findings: Vec<String> = change.findings.iter().flat_map(lines).collect();
        suite.add_test_case(case(
            &change.system,
            &format!("{}: {}", change.subject, change.what),
            status,
            &findings,
        ));
    }
    let undecided =
        changes.undecided.iter().map(|reason| ("not tested", Status::skipped(), reason));
    let not_run = changes.not_run.iter().map(|left| ("not run", Status::skipped(), &left.system));
    let error =
        changes.error.iter().map(|error| ("not tested", Status::non_success(Error), &error.reason));
    for (name, mut status, reason) in undecided.chain(not_run).chain(error) {
        status.set_message(reason.as_str());
        suite.add_test_case(case("gate", name, status, &[]));
    }
    xml(Report::new("redis-conformance gate").add_test_suite(suite))
}

/// Writes the report of `check`: a case for each finding, and one for the check as a whole.
pub(super) fn predicted(predicted: &Predicted, _: &Style) -> String {
    const NAME: &str = "redis-conformance check";
    let mut suite = TestSuite::new(NAME);
    suite.add_test_case(case("check", &predicted.exit().reason, Status::success(), &[]));
    let numbers = shared::numbers(&predicted.findings);
    for (index, reported) in predicted.findings.iter().enumerate() {
        let headline = shared::headline(reported, numbers.get(&index));
        let (name, text) = (
            format!("{}: {}", reported.finding.subject, reported.finding.id),
            reported.finding.to_string(),
        );
        suite.add_test_case(if predicted.fails(reported) {
            let mut status = Status::non_success(Failure);
            status.set_message(headline).set_description(text);
            case(&reported.system, &name, status, &[])
        } else {
            case(&reported.system, &name, Status::success(), &[headline, text])
        });
    }
    xml(Report::new(NAME).add_test_suite(suite))
}

/// What a passed scenario shows to be lost at an event that every Redis must survive.
fn lost<'s>(scenario: &'s ScenarioResult, required: &[Event]) -> Option<&'s Survival> {
    let survival =
        scenario.survival.as_deref().filter(|survival| required.contains(&survival.event))?;
    (scenario.outcome == Outcome::Passed && survival.loses()).then_some(survival)
}

/// `StatefulSet shop/redis pod-deleted: loses; 300 of 300 writes lost; the data directory /data is
/// an emptyDir (redis.yaml:23)`.
fn words(survival: &Survival) -> String {
    let writes = format!("{} of {} writes lost", survival.lost, survival.acknowledged);
    let in_flight =
        survival.lost_in_flight().map(|writes| format!("{} lost during the event", writes.lost));
    let parts = std::iter::once(writes)
        .chain(in_flight)
        .chain(survival.causes.iter().map(ToString::to_string))
        .collect::<Vec<_>>();
    format!("{} {}: {}; {}", survival.redis, survival.event, survival.fate, parts.join("; "))
}

fn scenario_case(scenario: &ScenarioResult, run: &Run, problems: &[Problem<'_, '_>]) -> TestCase {
    let headline = || {
        problems::of_scenario(problems, scenario)
            .map_or_else(|| scenario.title(), Problem::headline)
    };
    let explained = |mut status: Status, kind: &str, message: &str, step: &str, text: &str| {
        status
            .set_type(kind)
            .set_message(message.lines().next().unwrap_or_default())
            .set_description(details(scenario, step, text));
        status
    };
    let status = match &scenario.outcome {
        Outcome::Passed => lost(scenario, &run.required).map_or_else(Status::success, |survival| {
            let message = format!("--require {}: {}", survival.event, words(survival));
            explained(Status::non_success(Failure), "lost", &message, "", &message)
        }),
        Outcome::Failed { step, message } if scenario.is_blocked() => explained(
            Status::non_success(Failure),
            "blocked",
            &format!("blocked: {}", headline()),
            step,
            message,
        ),
        Outcome::Failed { step, message } => {
            explained(Status::non_success(Failure), "violated", &headline(), step, message)
        }
        Outcome::Broken { step, message } => {
            explained(Status::non_success(Error), "broken", &headline(), step, message)
        }
        Outcome::Unsupported { capability, reason } => explained(
            Status::skipped(),
            "not-proven-here",
            &format!("not tested: {capability}"),
            "",
            reason,
        ),
        Outcome::Skipped { reason } => explained(Status::skipped(), "left-out", reason, "", reason),
    };
    let fixtures = scenario.fixtures.iter().map(|fixture| format!("with fixture {fixture}"));
    let survival = scenario
        .survival
        .iter()
        .filter(|survival| !survival.details.only_workers)
        .map(|survival| words(survival));
    let findings = run.verdict.findings_of(scenario);
    let own = findings
        .iter()
        .filter_map(|finding| problems::of_finding(problems, &scenario.system, finding));
    let headlines: BTreeMap<usize, String> =
        own.map(|problem| (problem.number, problem.headline())).collect();
    let output: Vec<String> = survival
        .chain(headlines.into_values())
        .chain(super::caveats::log(&run.verdict, scenario))
        .chain(fixtures)
        .collect();
    let repetition =
        if scenario.repetition > 1 { format!(" #{}", scenario.repetition) } else { String::new() };
    let name = format!("{}: {}{repetition}", scenario.promise, scenario.scenario);
    let mut case =
        case(&format!("{}.{}", scenario.system, scenario.guarantee), &name, status, &output);
    case.set_time(scenario.took);
    case
}

fn case(class: &str, name: &str, status: Status, output: &[String]) -> TestCase {
    let mut case = TestCase::new(name, status);
    case.set_classname(class);
    case.system_out = (!output.is_empty()).then(|| output.join("\n").into());
    case
}

fn details(scenario: &ScenarioResult, step: &str, message: &str) -> String {
    let mut lines = vec![scenario.place.to_string()];
    lines
        .extend([step, message].into_iter().filter(|line| !line.is_empty()).map(ToOwned::to_owned));
    lines.extend(super::violation::step_lines(scenario).map(|line| format!("feature {line}")));
    lines.extend(scenario.manifests.iter().map(|place| format!("manifest {place}")));
    lines.extend(scenario.evidence.iter().map(|path| format!("evidence {}", nearby(path))));
    lines.join("\n")
}

#[expect(
    clippy::expect_used,
    reason = "writing to memory cannot fail, and the expression is a constant"
)]
fn xml(report: &Report) -> String {
    // Jenkins' schema has no `skipped` on the root, and XML cannot hold these two characters.
    let xml = report.to_string().expect("XML").replacen(
        &format!(r#" skipped="{}""#, report.skipped),
        "",
        1,
    );
    let xml = xml.replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}");
    // These attributes come first in released reports, which scripts may search as text.
    let second = regex::Regex::new(r#"(<[a-z]+)( [a-z]+="[^"]*")( (?:classname|type)="[^"]*")"#)
        .expect("an expression");
    second.replace_all(&xml, "$1$3$2").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdicts::{Verdict, survival::Fate};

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
        let mut run = Run { verdict, ..Run::sample() };
        assert!(!render(&run, &Style::PLAIN).contains("<failure"));
        run.required = vec![Event::PodDeleted];
        let rendered = render(&run, &Style::PLAIN);
        assert!(
            rendered.contains(r#"failures="1""#)
                && rendered.contains(r#"<failure type="lost" message="--require pod-deleted: "#),
            "{rendered}"
        );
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
