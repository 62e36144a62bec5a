//! What is wrong, each beside its line of the manifests, in the formats of those who show it there: GitHub, GitLab and readers of SARIF.

use super::{
    Compared, Run,
    causes::{ids, reasons, without_names},
    style::harmless,
    terminal::nearby,
};
use crate::{
    manifest::Place,
    verdict::{
        Standing,
        change::{Change, Turn},
        survival::{Event, Fate, Outcome, Survival, Survivals},
    },
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::path::Path;

/// Something to be seen beside a line.
pub(super) struct Finding {
    /// What it is about: `HA-4`, or `survival`.
    rule: String,
    text: String,
    place: Place,
    /// It makes the run fail.
    is_error: bool,
}

/// What is about a Redis and no promise of a document.
const SURVIVAL: &str = "survival";

fn finding(rule: &str, text: &str, place: Option<&Place>, system: &str, is_error: bool) -> Finding {
    // Some readers take nothing without a line.
    let place = place.cloned().unwrap_or_else(|| Place::of_file(system));
    Finding { rule: rule.to_owned(), text: harmless(text), place, is_error }
}

/// What a run found: each cause of a loss, and each reason for which promises do not hold.
pub(super) fn of_run(run: &Run) -> Vec<Finding> {
    let mut all = Vec::new();
    for redis in run.verdict.survivals() {
        for (number, cause) in redis.causes.iter().enumerate() {
            let bad: Vec<(&Event, &Outcome<'_>)> = redis
                .results
                .iter()
                .filter(|(_, result)| matches!(result.fate, Fate::Loses | Fate::NeverStarts) && result.causes.contains(&number))
                .collect();
            if bad.is_empty() {
                continue;
            }
            let events: Vec<String> = bad.iter().map(|(event, _)| event.words()).collect();
            let what = if bad.iter().all(|(_, result)| result.fate == Fate::NeverStarts) { "does not start" } else { "loses writes" };
            let text = format!("{} {what} ({}): {}", super::survival::name(&redis), events.join(", "), cause.text);
            let is_error = bad.iter().any(|(event, _)| run.required.contains(event) || breaks(run, &redis, **event));
            all.push(finding(SURVIVAL, &text, cause.place.as_ref(), redis.system, is_error));
        }
    }
    let mut guarantees = run.verdict.guarantees();
    guarantees.retain(|guarantee| !super::survival::tells(guarantee));
    for reason in reasons(&guarantees).iter().filter(|reason| matches!(reason.standing, Standing::Violated | Standing::Broken)) {
        let blocks = if reason.blocked.is_empty() { String::new() } else { format!("; it blocks {}", ids(&reason.blocked)) };
        let text = format!("{}{blocks}", reason.headline());
        all.push(finding(&reason.guarantees[0].id, &text, reason.scenario.manifests.first(), &reason.scenario.system, true));
    }
    let bypassed = run.verdict.bypassed_fault();
    all.extend(
        bypassed.map(|(scenario, cause)| finding(&scenario.guarantee, &cause.text, scenario.manifests.first(), &scenario.system, true)),
    );
    all
}

/// Whether what the event does to the Redis breaks a promise of the manifests.
fn breaks(run: &Run, redis: &Survivals<'_>, event: Event) -> bool {
    run.verdict.scenarios.iter().any(|scenario| {
        let is_it = |survival: &Survival| (survival.redis.as_str(), survival.event) == (redis.redis, event);
        scenario.system == redis.system
            && scenario.outcome.standing() == Standing::Violated
            && scenario.survival.as_deref().is_some_and(is_it)
    })
}

/// What a change makes worse, and what is bad without it. Events that one reason treats alike share a finding.
pub(super) fn of_change(compared: &Compared) -> Vec<Finding> {
    let bad = [Turn::Worse, Turn::Unknown, Turn::Gone, Turn::NewAndBad, Turn::AsBad];
    let changes: Vec<&Change> = compared.changes.turned(&bad).collect();
    let alike = |one: &&Change, other: &&Change| {
        !one.why.is_empty() && (&one.system, &one.subject, &one.why, one.turn) == (&other.system, &other.subject, &other.why, other.turn)
    };
    let of = |changes: &[&Change]| {
        let first = changes[0];
        let what: Vec<&str> = changes.iter().map(|change| change.what.as_str()).collect();
        let why = if first.why.is_empty() { String::new() } else { format!(": {}", first.why.join("; ")) };
        let text = format!("{}, {}: {}{why}", first.subject, what.join(", "), super::change::turned(first));
        finding(SURVIVAL, &text, first.place.as_ref(), &first.system, first.turn.fails(compared.strict))
    };
    changes.chunk_by(alike).map(of).collect()
}

/// Commands by which a job of GitHub puts notes beside lines; they are obeyed on its standard output.
pub(super) fn github(findings: &[Finding]) -> String {
    let data = |text: &str| text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
    let property = |text: &str| data(text).replace(':', "%3A").replace(',', "%2C");
    let line = |Finding { rule, text, place, is_error }: &Finding| {
        let kind = if *is_error { "error" } else { "warning" };
        let (file, line) = (property(&nearby(&place.file)), place.line.max(1));
        format!("::{kind} file={file},line={line},title={}::{}\n", property(&format!("Redis: {rule}")), data(text))
    };
    findings.iter().map(line).collect()
}

/// GitLab's report of code quality.
pub(super) fn gitlab(findings: &[Finding]) -> String {
    let one = |finding: &Finding| {
        json!({
            "check_name": finding.rule,
            "description": finding.text,
            "fingerprint": fingerprint(finding),
            "severity": if finding.is_error { "major" } else { "minor" },
            "location": { "path": nearby(&finding.place.file), "lines": { "begin": finding.place.line.max(1) } },
        })
    };
    format!("{:#}\n", Value::Array(findings.iter().map(one).collect()))
}

/// SARIF 2.1.0.
pub(super) fn sarif(findings: &[Finding]) -> String {
    let mut rules: Vec<&str> = findings.iter().map(|finding| finding.rule.as_str()).collect();
    rules.sort_unstable();
    rules.dedup();
    let one = |finding: &Finding| {
        let region = json!({ "startLine": finding.place.line.max(1), "startColumn": finding.place.column.max(1) });
        let physical = json!({ "artifactLocation": { "uri": uri(&finding.place.file) }, "region": region });
        json!({
            "ruleId": finding.rule,
            "level": if finding.is_error { "error" } else { "warning" },
            "message": { "text": finding.text },
            "locations": [{ "physicalLocation": physical }],
            "partialFingerprints": { "finding/v1": fingerprint(finding) },
        })
    };
    let rules: Vec<Value> = rules.into_iter().map(|id| json!({ "id": id })).collect();
    let driver = json!({ "name": env!("CARGO_PKG_NAME"), "version": env!("CARGO_PKG_VERSION"), "rules": rules });
    let run = json!({ "tool": { "driver": driver }, "results": findings.iter().map(one).collect::<Vec<_>>() });
    format!("{:#}\n", json!({ "$schema": "https://json.schemastore.org/sarif-2.1.0.json", "version": "2.1.0", "runs": [run] }))
}

/// The same finding has the same one in the next run, though lines, times and counts differ.
fn fingerprint(finding: &Finding) -> String {
    let known = format!("{}\n{}\n{}", finding.rule, nearby(&finding.place.file), without_names(&finding.text));
    format!("{:x}", Sha256::digest(known))[..32].to_owned()
}

/// A path as an address; what may not stand there is written in numbers.
fn uri(path: &Path) -> String {
    let letter = |byte: u8| match byte {
        b'/' | b'-' | b'_' | b'.' | b'~' => char::from(byte).to_string(),
        letter if letter.is_ascii_alphanumeric() => char::from(letter).to_string(),
        other => format!("%{other:02X}"),
    };
    nearby(path).bytes().map(letter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdict::{Outcome, ScenarioResult, Verdict};

    /// A Redis that loses writes at two events for one reason, and a promise that does not hold.
    fn run() -> Run {
        let lost = |event| ScenarioResult {
            survival: Some(Box::new(Survival::sample(event, Fate::Loses, Some("the data directory is an emptyDir")))),
            ..ScenarioResult::sample("GEN-1", Outcome::Passed)
        };
        let failed = Outcome::Failed { step: "Then x".into(), message: "lost 9%,\n::error::no".into() };
        let place = Place { line: 7, column: 3, ..Place::of_file("a b/redis,1.yaml") };
        let failed = ScenarioResult { manifests: vec![place], ..ScenarioResult::sample("HA-4", failed) };
        let scenarios = vec![lost(Event::PodDeleted), lost(Event::NodeLost), failed];
        Run { required: vec![Event::NodeLost], verdict: Verdict { scenarios, ..Verdict::default() }, ..Run::sample() }
    }

    #[test]
    fn each_finding_is_one_command_whatever_its_text_says() {
        let expected = "::error file=redis.yaml,line=23,title=Redis%3A survival::StatefulSet shop/redis loses writes (pod deleted, node lost): the data directory is an emptyDir
::error file=a b/redis%2C1.yaml,line=7,title=Redis%3A HA-4::HA-4: lost 9%25,%0A::error::no
";
        assert_eq!(github(&of_run(&run())), expected);
    }

    #[test]
    fn programs_find_the_line_and_know_a_finding_again() {
        let quality: Value = serde_json::from_str(&gitlab(&of_run(&run()))).expect("is JSON");
        assert_eq!((&quality[0]["location"]["path"], &quality[0]["location"]["lines"]["begin"]), (&json!("redis.yaml"), &json!(23)));
        let sarif: Value = serde_json::from_str(&sarif(&of_run(&run()))).expect("is JSON");
        let results = &sarif["runs"][0]["results"];
        assert_eq!(results[1]["locations"][0]["physicalLocation"]["artifactLocation"]["uri"], "a%20b/redis%2C1.yaml");
        assert_eq!(results[1]["partialFingerprints"]["finding/v1"], quality[1]["fingerprint"]);
        assert_ne!(quality[0]["fingerprint"], quality[1]["fingerprint"]);
    }
}
