//! What is wrong, each beside its line of the manifests, in the formats of those who show it there:
//! GitHub, GitLab and readers of SARIF.

use super::{
    Compared, Predicted, Run,
    causes::{ids, reasons, without_names},
    problems::{self, Problem, Results},
    shared,
    style::harmless,
    terminal::nearby,
};
use crate::{
    manifest::{Place, normal},
    verdicts::{
        Reported, SURVIVAL, ScenarioResult, Standing,
        change::{Change, Turn},
        finding::Severity,
    },
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::path::Path;

/// Something to be seen beside a line.
pub(super) struct Finding {
    /// What it is about: `HA-4`, or the id of a finding.
    rule: String,
    /// The number and the title of its problem.
    headline: String,
    text: String,
    place: Place,
    /// It makes the run fail.
    is_error: bool,
    /// With the rule and the file, it identifies the finding from run to run.
    identity: String,
}

fn finding(
    rule: &str,
    headline: &str,
    text: &str,
    place: Option<&Place>,
    system: &str,
    is_error: bool,
) -> Finding {
    // Some readers take nothing without a line.
    let place = place.cloned().unwrap_or_else(|| Place::of_file(system));
    Finding {
        rule: rule.to_owned(),
        headline: harmless(headline),
        text: harmless(text),
        place,
        is_error,
        identity: without_names(&harmless(text)),
    }
}

/// The findings about Redis. `fails` says whether the one at an index makes the run fail.
fn of_rules(
    all: &[Reported],
    headline: impl Fn(usize, &Reported) -> String,
    fails: impl Fn(usize) -> bool,
) -> Vec<Finding> {
    let file = |one: &Reported| {
        one.finding.place.clone().unwrap_or_else(|| Place::of_file(&one.system)).file
    };
    let key = |one: &Reported| (one.finding.id.clone(), one.finding.subject.clone(), file(one));
    let note = |(index, reported): (usize, &Reported)| {
        let Reported { finding: found, system, .. } = reported;
        let events: Vec<String> = found.events.iter().map(|event| event.words()).collect();
        let events =
            if events.is_empty() { String::new() } else { format!(" ({})", events.join(", ")) };
        let mut text = format!(
            "{}{events}: {}",
            if found.subject.is_empty() { "Redis" } else { &found.subject },
            found.text
        );
        text.extend(found.notes().map(|(name, note)| format!("\n{name}: {note}")));
        // Readers drop findings that share a fingerprint, so several in one file are numbered.
        let above = all
            .iter()
            .filter(|other| key(other) == key(reported) && other.finding.place < found.place)
            .count();
        let noted = |rule: &str, text: &str, is_error, identity| Finding {
            identity,
            ..finding(
                rule,
                &headline(index, reported),
                text,
                found.place.as_ref(),
                system,
                is_error,
            )
        };
        // A warning fails a run only by `--require` or in a gate. That failure is a result of its
        // own.
        let is_required =
            fails(index) && found.severity == Severity::Warning && found.id != SURVIVAL;
        let identity = format!("{}\n{above}", found.subject);
        let failure = is_required.then(|| {
            noted(
                SURVIVAL,
                text.lines().next().unwrap_or_default(),
                true,
                format!("{} {identity}", found.id),
            )
        });
        failure.into_iter().chain([noted(&found.id, &text, fails(index) && !is_required, identity)])
    };
    all.iter().enumerate().flat_map(note).collect()
}

/// What a run found: each cause of a loss, and each reason for which promises do not hold.
pub(super) fn of_run(run: &Run) -> Vec<Finding> {
    let results = Results::of(&run.verdict);
    let problems = results.problems();
    let of_finding = |_: usize, one: &Reported| {
        problems::of_finding(&problems, &one.system, &one.finding)
            .map_or_else(|| one.finding.title(), Problem::headline)
    };
    let of_scenario = |one: &ScenarioResult| {
        problems::of_scenario(&problems, one).map_or_else(|| one.title(), Problem::headline)
    };
    let findings = &results.findings;
    let survivals = run.verdict.survivals();
    let events = survivals.iter().flat_map(|redis| &redis.results);
    let lost =
        events.filter(|(event, result)| run.required.contains(event) && result.worst.loses());
    let required: Vec<usize> = lost.flat_map(|(_, result)| result.explained_by(findings)).collect();
    let mut all = of_rules(findings, of_finding, |index| {
        findings[index].finding.severity == Severity::Error || required.contains(&index)
    });
    // The error of a guarantee is reported with it.
    if run.verdict.rows().next().is_none() {
        all.retain(|noted| !noted.is_error);
        all.extend(of_rules(&run.verdict.errors_without_guarantee(), of_finding, |_| true));
    }
    for reason in reasons(&results.guarantees)
        .iter()
        .filter(|reason| matches!(reason.standing, Standing::Violated | Standing::Broken))
    {
        let blocks = if reason.blocked.is_empty() {
            String::new()
        } else {
            format!("; it blocks {}", ids(&reason.blocked))
        };
        let scenario = reason.scenario;
        let text = format!("{}{blocks}", reason.headline());
        let mut noted = finding(
            &reason.guarantees[0].id,
            &of_scenario(scenario),
            &text,
            scenario.lines().next(),
            &scenario.system,
            true,
        );
        let rows = super::violation::rows(scenario).into_iter().filter(|(name, _)| {
            matches!(*name, "document" | "cause" | "fix" | "caution" | "values")
        });
        noted.text.extend(rows.map(|(name, text)| harmless(&format!("\n{name}: {text}"))));
        all.push(noted);
    }
    for exemption in &run.verdict.exemptions {
        all.push(finding(
            &exemption.guarantee,
            "A guarantee is exempt",
            &exemption.to_string(),
            Some(&exemption.place),
            &exemption.system,
            false,
        ));
    }
    if let Some((scenario, cause)) = run.verdict.bypassed_fault() {
        all.push(finding(
            &scenario.guarantee,
            &of_scenario(scenario),
            &cause.text,
            scenario.manifests.first(),
            &scenario.system,
            true,
        ));
    }
    from_the_top(all)
}

pub(super) fn of_predicted(predicted: &Predicted) -> Vec<Finding> {
    let numbers = shared::numbers(&predicted.findings);
    let mut all = of_rules(
        &predicted.findings,
        |index, reported| shared::headline(reported, numbers.get(&index)),
        |_| false,
    );
    for (noted, reported) in all.iter_mut().zip(&predicted.findings) {
        noted.is_error = predicted.fails(reported);
    }
    from_the_top(all)
}

fn from_the_top(all: Vec<Finding>) -> Vec<Finding> {
    let here = std::env::current_dir().unwrap_or_default();
    let top = here.ancestors().find(|folder| folder.join(".git").exists()).unwrap_or(&here);
    below(here.strip_prefix(top).unwrap_or(Path::new("")), all)
}

/// The findings with paths from the top of the repository, where their readers look for them.
fn below(folder: &Path, mut all: Vec<Finding>) -> Vec<Finding> {
    for finding in &mut all {
        finding.place.file = Some(normal(&folder.join(nearby(&finding.place.file))))
            .filter(|path| path.iter().next().is_some())
            .unwrap_or(".".into())
            .into();
    }
    all
}

/// What a change makes worse, and what is bad without it. Events that one reason treats alike share
/// a finding.
pub(super) fn of_change(compared: &Compared) -> Vec<Finding> {
    let bad = [Turn::Worse, Turn::Unknown, Turn::Gone, Turn::NewAndBad, Turn::AsBad];
    let (changes, explained): (Vec<&Change>, Vec<&Change>) =
        compared.changes.turned(&bad).partition(|change| change.findings.is_empty());
    let alike = |one: &&Change, other: &&Change| {
        !one.why.is_empty()
            && (&one.system, &one.subject, &one.why, one.turn)
                == (&other.system, &other.subject, &other.why, other.turn)
    };
    let of = |changes: &[&Change]| {
        let first = changes[0];
        let what: Vec<&str> = changes.iter().map(|change| change.what.as_str()).collect();
        let why = if first.why.is_empty() {
            String::new()
        } else {
            format!(": {}", first.why.join("; "))
        };
        let text = format!(
            "{}, {}: {}{why}",
            first.subject,
            what.join(", "),
            super::change::turned(&compared.changes, first)
        );
        finding(
            SURVIVAL,
            title_of_turn(first.turn),
            &text,
            first.place.as_ref(),
            &first.system,
            first.turn.fails(compared.strict),
        )
    };
    let fails = |index| {
        explained
            .iter()
            .any(|change| change.turn.fails(compared.strict) && change.findings.contains(&index))
    };
    let headlines = super::change::headlines(compared);
    let mut all = of_rules(&compared.changes.findings, |index, _| headlines[index].clone(), fails);
    all.extend(changes.chunk_by(alike).map(of));
    all.extend(compared.changes.error.iter().map(|error| {
        finding("gate", "The change could not be tested", &error.reason, None, ".", true)
    }));
    all.sort_by_key(|finding| !finding.is_error);
    below(&compared.folder, all)
}

fn title_of_turn(turn: Turn) -> &'static str {
    match turn {
        Turn::Worse => "The change makes a result worse",
        Turn::Gone => "The change removes something that was tested",
        Turn::NewAndBad => "The change adds something with a bad result",
        Turn::AsBad => "A result is as bad as before the change",
        _ => "The effect of the change is not known",
    }
}

/// Commands by which a job of GitHub puts notes beside lines; they are obeyed on its standard
/// output.
pub(super) fn github(findings: &[Finding]) -> String {
    let data = |text: &str| text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
    let property = |text: &str| data(text).replace(':', "%3A").replace(',', "%2C");
    let line = |Finding { rule, headline, text, place, is_error, .. }: &Finding| {
        let kind = if *is_error { "error" } else { "warning" };
        let (file, line) = (property(&nearby(&place.file)), place.line.max(1));
        format!(
            "::{kind} file={file},line={line},title={}::{}\n",
            property(&format!("{headline} ({rule})")),
            data(text)
        )
    };
    findings.iter().map(line).collect()
}

/// GitLab's report of code quality.
pub(super) fn gitlab(findings: &[Finding]) -> String {
    let one = |finding: &Finding| {
        json!({
            "check_name": finding.rule,
            "description": format!("{}\n{}", finding.headline, finding.text),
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
        let physical =
            json!({ "artifactLocation": { "uri": uri(&finding.place.file) }, "region": region });
        json!({
            "ruleId": finding.rule,
            "level": if finding.is_error { "error" } else { "warning" },
            "message": { "text": format!("{}\n{}", finding.headline, finding.text) },
            "locations": [{ "physicalLocation": physical }],
            "partialFingerprints": { "finding/v1": fingerprint(finding) },
        })
    };
    let rules: Vec<Value> = rules.into_iter().map(|id| json!({ "id": id })).collect();
    let driver = json!({ "name": env!("CARGO_PKG_NAME"), "version": env!("CARGO_PKG_VERSION"), "rules": rules });
    let run = json!({ "tool": { "driver": driver }, "results": findings.iter().map(one).collect::<Vec<_>>() });
    format!(
        "{:#}\n",
        json!({ "$schema": "https://json.schemastore.org/sarif-2.1.0.json", "version": "2.1.0", "runs": [run] })
    )
}

/// The same finding has the same one in the next run, though lines, times and counts differ.
fn fingerprint(finding: &Finding) -> String {
    let known = format!("{}\n{}\n{}", finding.rule, nearby(&finding.place.file), finding.identity);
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
    use crate::verdicts::{
        Outcome, Verdict,
        survival::{Event, Fate, Survival},
    };

    /// A Redis that loses writes at two events for one reason, and a guarantee that does not hold.
    fn run() -> Run {
        let lost = |event| ScenarioResult {
            survival: Some(Box::new(Survival::sample(
                event,
                Fate::Loses,
                Some("the data directory is an emptyDir"),
            ))),
            ..ScenarioResult::sample("GEN-1", Outcome::Passed)
        };
        let failed =
            Outcome::Failed { step: "Then x".into(), message: "lost 9%,\n::error::no".into() };
        let place = Place { line: 7, column: 3, ..Place::of_file("a b/redis,1.yaml") };
        let failed =
            ScenarioResult { manifests: vec![place], ..ScenarioResult::sample("HA-4", failed) };
        let scenarios = vec![lost(Event::PodDeleted), lost(Event::NodeLost), failed];
        Run {
            required: vec![Event::NodeLost],
            verdict: Verdict { scenarios, ..Verdict::default() },
            ..Run::sample()
        }
    }

    #[test]
    fn each_finding_is_one_command_whatever_its_text_says() {
        let expected = "::error file=redis.yaml,line=23,title=[2] The data directory is an \
                        emptyDir (survival)::StatefulSet shop/redis (pod deleted, node lost): the \
                        data directory is an emptyDir
::error file=a b/redis%2C1.yaml,line=7,title=[1] Not met%3A x (HA-4)::HA-4: lost \
                        9%25,%0A::error::no
";
        assert_eq!(github(&of_run(&run())), expected);
    }

    #[test]
    fn programs_find_the_line_and_know_a_finding_again() {
        let quality: Value = serde_json::from_str(&gitlab(&of_run(&run()))).expect("is JSON");
        assert_eq!(
            (&quality[0]["location"]["path"], &quality[0]["location"]["lines"]["begin"]),
            (&json!("redis.yaml"), &json!(23))
        );
        let sarif: Value = serde_json::from_str(&sarif(&of_run(&run()))).expect("is JSON");
        let results = &sarif["runs"][0]["results"];
        assert_eq!(
            results[1]["locations"][0]["physicalLocation"]["artifactLocation"]["uri"],
            "a%20b/redis%2C1.yaml"
        );
        assert_eq!(results[1]["partialFingerprints"]["finding/v1"], quality[1]["fingerprint"]);
        assert_ne!(quality[0]["fingerprint"], quality[1]["fingerprint"]);
    }

    #[test]
    fn a_fingerprint_depends_on_neither_wording_nor_line() {
        let of = |id, text, line| {
            let mut survival =
                Survival::sample(Event::Rollout, Fate::Loses, None).with(id, Severity::Error, text);
            survival.details.findings[0].place =
                Some(Place { line, ..Place::of_file("redis.yaml") });
            fingerprint(
                &of_run(&Run { verdict: Verdict::of_events([survival]), ..Run::sample() })[0],
            )
        };
        assert_eq!(of("a", "one", 1), of("a", "another", 2));
        assert_ne!(of("a", "one", 1), of("b", "one", 1));
    }
}
