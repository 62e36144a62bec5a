//! Renders a run as [Cucumber Messages](https://github.com/cucumber/messages), one JSON object per
//! line, which Cucumber's reporting tools read.
//!
//! A document is the list of the guarantees of one feature.
//!
//! The protocol describes a scenario three times: as a node of a Gherkin document, as a "pickle"
//! (the scenario compiled for running) and as a test case. These refer to each other by ids, which
//! are built here from positions. For example, `0/2/1` is scenario 1 of guarantee 2 in document 0.
//! Its pickle is `0/2/1/pickle`, its test case is `0/2/1/test`, and its execution is `0/2/1/try`.
//! The id of a step adds the step's position, as in `0/2/1/pickle/3`.

use super::{RunReport, Style};
use redis_conformance_base::build;
use redis_conformance_verdicts::{Guarantee, Outcome, ScenarioResult};
use serde_json::{Value, json};
use std::{
    env::consts,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The version of the format that is written.
const PROTOCOL: &str = "27.0.0";

/// A step with its result, in the terms of the protocol.
struct MessageStep<'s> {
    keyword: &'s str,
    /// The pickle step's type. `And` and `But` have the type of the step before them.
    kind: &'static str,
    text: &'s str,
    took: Duration,
    status: &'static str,
    message: String,
}

impl<'s> MessageStep<'s> {
    fn passed(keyword: &'s str, kind: &'static str, text: &'s str, took: Duration) -> Self {
        Self { keyword, kind, text, took, status: "PASSED", message: String::new() }
    }
}

/// A guarantee as a Gherkin `Rule`.
struct MessageRule<'v> {
    id: String,
    /// The id of its tag.
    tag: String,
    cases: Vec<MessageCase<'v>>,
}

/// A scenario as a test case.
struct MessageCase<'v> {
    id: String,
    scenario: &'v ScenarioResult,
    steps: Vec<MessageStep<'v>>,
}

/// Renders the whole run. The style does not apply to this format.
pub(super) fn render(run: &RunReport, _: &Style) -> String {
    let run_start = redis_conformance_base::time::read(&run.started).unwrap_or(UNIX_EPOCH);
    let guarantees = run.verdict.guarantees();
    let mut messages = vec![meta(run)];

    let mut all_rules = Vec::new();
    for (number, document) in super::terminal::documents(&guarantees).enumerate() {
        let document_rules = rules(number, document);
        messages.push(gherkin_document(document, &document_rules));
        all_rules.extend(document_rules);
    }

    let mut cases: Vec<&MessageCase<'_>> = Vec::new();
    for rule in &all_rules {
        for case in &rule.cases {
            messages.push(pickle(rule, case));
            cases.push(case);
        }
    }

    messages.push(json!({ "testRunStarted": { "timestamp": timestamp(run_start) } }));
    messages.extend(cases.iter().copied().map(test_case));
    for case in cases {
        messages.extend(execution_messages(run, case, run_start));
    }
    messages.push(run_finished(run, run_start));

    messages.iter().map(|message| format!("{message}\n")).collect()
}

fn meta(run: &RunReport) -> Value {
    json!({ "meta": {
        "protocolVersion": PROTOCOL,
        "implementation": { "name": build::NAME, "version": run.version },
        "runtime": { "name": run.target },
        "os": { "name": consts::OS },
        "cpu": { "name": consts::ARCH },
    } })
}

fn run_finished(run: &RunReport, run_start: SystemTime) -> Value {
    let ending = run.exit();
    let mut lines = vec![ending.reason];
    lines.extend(run.verdict.exemptions.iter().map(ToString::to_string));
    json!({ "testRunFinished": {
        "timestamp": timestamp(run_start + run.took),
        "success": ending.exit.code() == 0,
        "message": lines.join("\n"),
    } })
}

/// Gives ids to the guarantees and scenarios of the document with this number.
fn rules<'v>(document_number: usize, document: &[Guarantee<'v>]) -> Vec<MessageRule<'v>> {
    let mut rules = Vec::new();
    for (rule_number, guarantee) in document.iter().enumerate() {
        let rule_id = format!("{document_number}/{rule_number}");
        let mut cases = Vec::new();
        for (case_number, &scenario) in guarantee.scenarios.iter().enumerate() {
            let case_id = format!("{rule_id}/{case_number}");
            cases.push(MessageCase { id: case_id, scenario, steps: steps(scenario) });
        }
        rules.push(MessageRule { tag: format!("{rule_id}/0/tag"), id: rule_id, cases });
    }
    rules
}

fn pickle(rule: &MessageRule<'_>, case: &MessageCase<'_>) -> Value {
    let MessageCase { id, scenario, steps } = case;
    let mut pickle_steps = Vec::new();
    for (number, step) in steps.iter().enumerate() {
        pickle_steps.push(json!({
            "id": format!("{id}/pickle/{number}"),
            "text": step.text,
            "type": step.kind,
            "astNodeIds": [format!("{id}/{number}")],
        }));
    }

    let tag = json!({ "name": format!("@{}", scenario.guarantee), "astNodeId": rule.tag });
    json!({ "pickle": {
        "id": format!("{id}/pickle"),
        "uri": scenario.place.file,
        "name": name(scenario),
        "language": "en",
        "steps": pickle_steps,
        "tags": [tag],
        "astNodeIds": [id],
    } })
}

fn test_case(case: &MessageCase<'_>) -> Value {
    let id = &case.id;
    let mut test_steps = Vec::new();
    for number in 0..case.steps.len() {
        test_steps.push(json!({
            "id": format!("{id}/test/{number}"),
            "pickleStepId": format!("{id}/pickle/{number}"),
            "stepDefinitionIds": [],
            "stepMatchArgumentsLists": [],
        }));
    }

    json!({ "testCase": {
        "id": format!("{id}/test"),
        "pickleId": format!("{id}/pickle"),
        "testSteps": test_steps,
    } })
}

/// Returns the document's syntax tree, as far as the run knows it: each row of an outline is a
/// scenario, and only the steps that were started appear.
fn gherkin_document(document: &[Guarantee<'_>], rules: &[MessageRule<'_>]) -> Value {
    let children: Vec<Value> =
        document.iter().zip(rules).map(|(guarantee, rule)| gherkin_rule(guarantee, rule)).collect();
    let first = &document[0];
    json!({ "gherkinDocument": {
        "uri": first.scenarios[0].place.file,
        "feature": {
            "location": { "line": 1, "column": 1 },
            "tags": [],
            "language": "en",
            "keyword": "Feature",
            "name": format!("{} · {}", first.system, first.feature),
            "description": "",
            "children": children,
        },
        "comments": [],
    } })
}

fn gherkin_rule(guarantee: &Guarantee<'_>, rule: &MessageRule<'_>) -> Value {
    let children: Vec<Value> = rule.cases.iter().map(gherkin_scenario).collect();
    let first = guarantee.scenarios[0];
    let tag = json!({
        "id": rule.tag,
        "location": location(first, 0),
        "name": format!("@{}", guarantee.id),
    });
    json!({ "rule": {
        "id": rule.id,
        "location": location(first, 0),
        "tags": [tag],
        "keyword": "Rule",
        "name": guarantee.promise,
        "description": "",
        "children": children,
    } })
}

fn gherkin_scenario(case: &MessageCase<'_>) -> Value {
    let MessageCase { id, scenario, steps } = case;
    let mut step_nodes = Vec::new();
    for (number, step) in steps.iter().enumerate() {
        step_nodes.push(json!({
            "id": format!("{id}/{number}"),
            "location": location(scenario, number + 1),
            "keyword": format!("{} ", step.keyword),
            "keywordType": keyword_type(step.keyword),
            "text": step.text,
        }));
    }

    json!({ "scenario": {
        "id": id,
        "location": location(scenario, 0),
        "tags": [],
        "keyword": "Scenario",
        "name": name(scenario),
        "description": "",
        "steps": step_nodes,
        "examples": [],
    } })
}

/// Returns a Gherkin location that is `lines_below` the scenario's first line. The callers assume
/// that the steps follow that line directly, one per line.
fn location(scenario: &ScenarioResult, lines_below: usize) -> Value {
    json!({ "line": scenario.place.line.max(1) + lines_below as u64, "column": 1 })
}

/// Returns the messages from the start of a scenario to its end. The scenario's log is attached to
/// its last step.
fn execution_messages(
    run: &RunReport,
    case: &MessageCase<'_>,
    run_start: SystemTime,
) -> Vec<Value> {
    let MessageCase { id, scenario, steps } = case;
    let log = super::caveats::log(&run.verdict, scenario);
    let execution_id = format!("{id}/try");
    // Only the duration of each step is recorded, so its timestamps are found by adding them up.
    let scenario_start = run_start + scenario.started;
    let mut step_time = scenario_start;
    let mut messages = vec![json!({ "testCaseStarted": {
        "id": execution_id,
        "testCaseId": format!("{id}/test"),
        "timestamp": timestamp(step_time),
        "attempt": 0,
    } })];

    for (number, step) in steps.iter().enumerate() {
        let step_id = format!("{id}/test/{number}");
        messages.push(json!({ "testStepStarted": {
            "testCaseStartedId": execution_id,
            "testStepId": step_id,
            "timestamp": timestamp(step_time),
        } }));

        if number + 1 == steps.len() && !log.is_empty() {
            messages.push(json!({ "attachment": {
                "body": log.join("\n"),
                "contentEncoding": "IDENTITY",
                "mediaType": "text/x.cucumber.log+plain",
                "testCaseStartedId": execution_id,
                "testStepId": step_id,
                "timestamp": timestamp(step_time),
            } }));
        }

        step_time += step.took;
        messages.push(json!({ "testStepFinished": {
            "testCaseStartedId": execution_id,
            "testStepId": step_id,
            "testStepResult": step_result(step),
            "timestamp": timestamp(step_time),
        } }));
    }

    // The scenario must not appear to end before its last step.
    let ended = (scenario_start + scenario.took).max(step_time);
    messages.push(json!({ "testCaseFinished": {
        "testCaseStartedId": execution_id,
        "timestamp": timestamp(ended),
        "willBeRetried": false,
    } }));
    messages
}

fn step_result(step: &MessageStep<'_>) -> Value {
    let mut result = json!({ "duration": duration(step.took), "status": step.status });
    if !step.message.is_empty() {
        result["message"] = json!(step.message);
    }
    result
}

/// Returns the scenario's name, with the number of the repetition after the first.
fn name(scenario: &ScenarioResult) -> String {
    if scenario.repetition > 1 {
        format!("{} (repetition {})", scenario.scenario, scenario.repetition)
    } else {
        scenario.scenario.clone()
    }
}

/// Returns the steps that were started. The last one carries the scenario's outcome, so a
/// placeholder is added if no step was started.
fn steps(scenario: &ScenarioResult) -> Vec<MessageStep<'_>> {
    // A scenario stops at the step that fails, so all steps before the last one have passed. The
    // status of the last one is set below.
    let mut steps = Vec::new();
    let mut step_kind = "Unknown";
    for step in &scenario.steps {
        let (keyword, text) = step.text.split_once(' ').unwrap_or(("*", &step.text));
        if keyword_type(keyword) != "Conjunction" {
            step_kind = keyword_type(keyword);
        }
        steps.push(MessageStep::passed(keyword, step_kind, text, step.took));
    }
    if steps.is_empty() {
        steps.push(MessageStep::passed("*", step_kind, "the scenario is tried", Duration::ZERO));
    }

    let (status, message) = match &scenario.outcome {
        Outcome::Passed => ("PASSED", String::new()),
        // `Broken` means that the test itself failed. It must not pass, and FAILED is the only
        // status that all tools count as a failure.
        Outcome::Failed { .. } | Outcome::Broken { .. } => ("FAILED", scenario.labelled_message()),
        Outcome::Unsupported { capability, reason } => {
            ("SKIPPED", format!("{capability}: {reason}"))
        }
        Outcome::Skipped { reason } => ("SKIPPED", reason.clone()),
    };
    if let Some(last) = steps.last_mut() {
        last.status = status;
        last.message = message;
    }
    steps
}

/// Returns Gherkin's `keywordType` for a keyword.
fn keyword_type(keyword: &str) -> &'static str {
    match keyword {
        "Given" => "Context",
        "When" => "Action",
        "Then" => "Outcome",
        "And" | "But" => "Conjunction",
        _ => "Unknown",
    }
}

fn duration(time: Duration) -> Value {
    json!({ "seconds": time.as_secs(), "nanos": time.subsec_nanos() })
}

fn timestamp(time: SystemTime) -> Value {
    duration(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}
