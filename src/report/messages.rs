//! A run as Cucumber Messages, one JSON object a line, for everything that reads runs of Gherkin:
//! <https://github.com/cucumber/messages>.

use super::{Run, Style};
use crate::verdicts::{Guarantee, Outcome, ScenarioResult};
use serde_json::{Value, json};
use std::{
    env::consts,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The version of the format that is written.
const PROTOCOL: &str = "27.0.0";

/// A step as a reader sees it.
struct Step<'s> {
    keyword: &'s str,
    /// What it is for; `And` is for the same as the step before it.
    kind: &'static str,
    text: &'s str,
    took: Duration,
    status: &'static str,
    message: String,
}

/// A guarantee.
struct Rule<'v> {
    id: String,
    /// The id of its tag.
    tag: String,
    cases: Vec<Case<'v>>,
}

/// A scenario.
struct Case<'v> {
    id: String,
    scenario: &'v ScenarioResult,
    steps: Vec<Step<'v>>,
}

/// Writes the whole run; the style is for people only.
pub(super) fn render(run: &Run, _: &Style) -> String {
    let began = crate::base::time::read(&run.started).unwrap_or(UNIX_EPOCH);
    let at = |since: Duration| timestamp(began + since);
    let guarantees = run.verdict.guarantees();
    let mut messages = vec![json!({ "meta": {
        "protocolVersion": PROTOCOL,
        "implementation": { "name": env!("CARGO_PKG_NAME"), "version": run.version },
        "runtime": { "name": run.target },
        "os": { "name": consts::OS },
        "cpu": { "name": consts::ARCH },
    } })];
    let documents: Vec<_> = super::terminal::documents(&guarantees)
        .enumerate()
        .map(|(number, document)| (document, rules(number, document)))
        .collect();
    messages.extend(documents.iter().map(|(document, rules)| gherkin(document, rules)));
    let cases = || {
        documents
            .iter()
            .flat_map(|(_, rules)| rules)
            .flat_map(|rule| rule.cases.iter().map(move |case| (rule, case)))
    };
    messages.extend(cases().map(|(rule, case)| pickle(rule, case)));
    messages.push(json!({ "testRunStarted": { "timestamp": at(Duration::ZERO) } }));
    for (_, Case { id, steps, .. }) in cases() {
        let steps = (0..steps.len()).map(|number| {
            json!({ "id": format!("{id}/test/{number}"), "pickleStepId": format!("{id}/pickle/{number}"), "stepDefinitionIds": [], "stepMatchArgumentsLists": [] })
        });
        messages.push(json!({ "testCase": { "id": format!("{id}/test"), "pickleId": format!("{id}/pickle"), "testSteps": steps.collect::<Vec<_>>() } }));
    }
    messages.extend(cases().flat_map(|(_, case)| tried(run, case, &at)));
    let ending = run.exit();
    let lines: Vec<String> = [ending.reason]
        .into_iter()
        .chain(run.verdict.exemptions.iter().map(ToString::to_string))
        .collect();
    messages
        .push(json!({ "testRunFinished": { "timestamp": at(run.took), "success": ending.exit.code() == 0, "message": lines.join("\n") } }));
    messages.iter().map(|message| format!("{message}\n")).collect()
}

/// The guarantees of a document with their scenarios; numbers stand for the document, the guarantee
/// in it and the scenario of that.
fn rules<'v>(number: usize, document: &[Guarantee<'v>]) -> Vec<Rule<'v>> {
    let rule = |(rule, guarantee): (usize, &Guarantee<'v>)| {
        let id = format!("{number}/{rule}");
        let case = |(at, scenario): (usize, &&'v ScenarioResult)| Case {
            id: format!("{id}/{at}"),
            scenario,
            steps: steps(scenario),
        };
        let cases = guarantee.scenarios.iter().enumerate().map(case).collect();
        Rule { tag: format!("{id}/0/tag"), id, cases }
    };
    document.iter().enumerate().map(rule).collect()
}

/// A scenario as it is run.
fn pickle(rule: &Rule<'_>, Case { id, scenario, steps }: &Case<'_>) -> Value {
    let step = |(number, step): (usize, &Step<'_>)| json!({ "id": format!("{id}/pickle/{number}"), "text": step.text, "type": step.kind, "astNodeIds": [format!("{id}/{number}")] });
    let steps: Vec<Value> = steps.iter().enumerate().map(step).collect();
    let tags = [json!({ "name": format!("@{}", scenario.guarantee), "astNodeId": rule.tag })];
    json!({ "pickle": {
        "id": format!("{id}/pickle"), "uri": scenario.place.file, "name": name(scenario), "language": "en", "steps": steps, "tags": tags, "astNodeIds": [id],
    } })
}

/// The document as Gherkin's own tree, as far as the run knows it: a row of an outline is a
/// scenario, and steps are those that were begun.
fn gherkin(document: &[Guarantee<'_>], rules: &[Rule<'_>]) -> Value {
    let location = |scenario: &ScenarioResult, below: usize| json!({ "line": scenario.place.line.max(1) + below as u64, "column": 1 });
    let rules = document.iter().zip(rules).map(|(guarantee, rule)| {
        let children = rule.cases.iter().map(|Case { id, scenario, steps }| {
            let steps = steps.iter().enumerate().map(|(step, Step { keyword, text, .. })| {
                let keyword_type = kind(keyword);
                json!({ "id": format!("{id}/{step}"), "location": location(scenario, step + 1), "keyword": format!("{keyword} "), "keywordType": keyword_type, "text": text })
            }).collect::<Vec<_>>();
            json!({ "scenario": {
                "id": id, "location": location(scenario, 0), "tags": [], "keyword": "Scenario", "name": name(scenario), "description": "",
                "steps": steps, "examples": [],
            } })
        });
        let first = guarantee.scenarios[0];
        let tag = json!({ "id": rule.tag, "location": location(first, 0), "name": format!("@{}", guarantee.id) });
        json!({ "rule": {
            "id": rule.id, "location": location(first, 0), "tags": [tag], "keyword": "Rule", "name": guarantee.promise,
            "description": "", "children": children.collect::<Vec<_>>(),
        } })
    });
    json!({ "gherkinDocument": {
        "uri": document[0].scenarios[0].place.file,
        "feature": {
            "location": { "line": 1, "column": 1 }, "tags": [], "language": "en", "keyword": "Feature",
            "name": format!("{} · {}", document[0].system, document[0].feature), "description": "", "children": rules.collect::<Vec<_>>(),
        },
        "comments": [],
    } })
}

/// From the beginning of a scenario to its end, with what was measured.
fn tried(
    run: &Run,
    Case { id, scenario, steps }: &Case<'_>,
    at: &impl Fn(Duration) -> Value,
) -> Vec<Value> {
    let log = super::caveats::log(&run.verdict, scenario);
    let (mut now, case) = (scenario.started, format!("{id}/try"));
    let mut messages = vec![
        json!({ "testCaseStarted": { "id": case, "testCaseId": format!("{id}/test"), "timestamp": at(now), "attempt": 0 } }),
    ];
    for (number, step) in steps.iter().enumerate() {
        let test = format!("{id}/test/{number}");
        messages.push(json!({ "testStepStarted": { "testCaseStartedId": case, "testStepId": test, "timestamp": at(now) } }));
        if number + 1 == steps.len() && !log.is_empty() {
            messages.push(json!({ "attachment": {
                "body": log.join("\n"), "contentEncoding": "IDENTITY", "mediaType": "text/x.cucumber.log+plain",
                "testCaseStartedId": case, "testStepId": test, "timestamp": at(now),
            } }));
        }
        now += step.took;
        let mut result = json!({ "duration": duration(step.took), "status": step.status });
        if !step.message.is_empty() {
            result["message"] = json!(step.message);
        }
        messages.push(json!({ "testStepFinished": { "testCaseStartedId": case, "testStepId": test, "testStepResult": result, "timestamp": at(now) } }));
    }
    let ended = (scenario.started + scenario.took).max(now);
    messages.push(json!({ "testCaseFinished": { "testCaseStartedId": case, "timestamp": at(ended), "willBeRetried": false } }));
    messages
}

/// A repetition has a name of its own.
fn name(scenario: &ScenarioResult) -> String {
    if scenario.repetition > 1 {
        format!("{} (repetition {})", scenario.scenario, scenario.repetition)
    } else {
        scenario.scenario.clone()
    }
}

/// The steps that were begun, of which the last one has the outcome; one that says why where none
/// was.
fn steps(scenario: &ScenarioResult) -> Vec<Step<'_>> {
    let (status, message) = match &scenario.outcome {
        Outcome::Passed => ("PASSED", String::new()),
        // Broken is not passed, and FAILED is the only status that all readers count as a failure.
        Outcome::Failed { message, .. } | Outcome::Broken { message, .. } => {
            ("FAILED", message.clone())
        }
        Outcome::Unsupported { capability, reason } => {
            ("SKIPPED", format!("{capability}: {reason}"))
        }
        Outcome::Skipped { reason } => ("SKIPPED", reason.clone()),
    };
    let mut purpose = "Unknown";
    let begun = scenario
        .steps
        .iter()
        .map(|step| (step.text.split_once(' ').unwrap_or(("*", &step.text)), step.took));
    let nothing =
        scenario.steps.is_empty().then_some((("*", "the scenario is tried"), Duration::ZERO));
    let mut steps: Vec<Step<'_>> = begun
        .chain(nothing)
        .map(|((keyword, text), took)| {
            purpose = if kind(keyword) == "Conjunction" { purpose } else { kind(keyword) };
            Step { keyword, kind: purpose, text, took, status: "PASSED", message: String::new() }
        })
        .collect();
    if let Some(last) = steps.last_mut() {
        (last.status, last.message) = (status, message);
    }
    steps
}

/// What Gherkin calls such a step.
fn kind(keyword: &str) -> &'static str {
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
