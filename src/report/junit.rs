//! JUnit XML as Jenkins' schema (junit-10.xsd) and GitLab read it: one suite a document, one case a scenario.

use super::{Compared, Predicted, Run, Style, change::turned, terminal::nearby};
use crate::verdict::{
    Outcome, ScenarioResult,
    survival::{Event, Survival},
};
use std::{
    fmt::{self, Write as _},
    time::Duration,
};

/// Writes the whole report; the style is for people only.
pub(super) fn render(run: &Run, _: &Style) -> String {
    let mut documents: Vec<((&str, &str), Vec<&ScenarioResult>)> = Vec::new();
    for scenario in &run.verdict.scenarios {
        let document = (scenario.system.as_str(), scenario.feature.as_str());
        match documents.iter_mut().find(|(known, _)| *known == document) {
            Some((_, scenarios)) => scenarios.push(scenario),
            None => documents.push((document, vec![scenario])),
        }
    }
    let all: Vec<&ScenarioResult> = run.verdict.scenarios.iter().collect();
    let fails = |scenario: &ScenarioResult| matches!(scenario.outcome, Outcome::Failed { .. }) || lost(scenario, &run.required).is_some();
    let mut out = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let _ = writeln!(
        out,
        r#"<testsuites name="redis-conformance" tests="{}" failures="{}" errors="{}" time="{}">"#,
        all.len(),
        count(&all, fails),
        count(&all, |scenario| matches!(scenario.outcome, Outcome::Broken { .. })),
        seconds(run.took),
    );
    for ((system, feature), scenarios) in documents {
        let _ = writeln!(
            out,
            r#"  <testsuite name="{}" tests="{}" failures="{}" errors="{}" skipped="{}" time="{}" timestamp="{}" file="{}">"#,
            Xml(&format!("{system} · {feature}")),
            scenarios.len(),
            count(&scenarios, fails),
            count(&scenarios, |scenario| matches!(scenario.outcome, Outcome::Broken { .. })),
            count(&scenarios, |scenario| matches!(scenario.outcome, Outcome::Skipped { .. } | Outcome::Unsupported { .. })),
            seconds(scenarios.iter().map(|scenario| scenario.took).sum()),
            Xml(&run.started),
            Xml(&scenarios.first().map(|scenario| scenario.place.file.display().to_string()).unwrap_or_default()),
        );
        properties(&mut out, run);
        for scenario in scenarios {
            case(&mut out, scenario, run);
        }
        out.push_str("  </testsuite>\n");
    }
    out.push_str("</testsuites>\n");
    out
}

/// Writes what a change does: a case for each event of a Redis and for each promise, which fails if it lets the change fail.
pub(super) fn change(compared: &Compared, _: &Style) -> String {
    let all = &compared.changes.changes;
    let failures = all.iter().filter(|change| change.turn.fails(compared.strict)).count();
    let skipped = all.iter().filter(|change| change.turn.is_open()).count() + compared.changes.undecided.len();
    let mut out = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let errors = compared.changes.error.iter().count();
    let tests = all.len() + compared.changes.undecided.len() + errors;
    let _ = writeln!(out, r#"<testsuites name="redis-conformance gate" tests="{tests}" failures="{failures}" errors="{errors}">"#);
    let name = format!("{} compared with {}", compared.head, compared.base);
    let _ =
        writeln!(out, r#"  <testsuite name="{}" tests="{tests}" failures="{failures}" errors="{errors}" skipped="{skipped}">"#, Xml(&name));
    for change in all {
        let _ = writeln!(
            out,
            r#"    <testcase classname="{}" name="{}">"#,
            Xml(&change.system),
            Xml(&format!("{}: {}", change.subject, change.what))
        );
        let (words, why) = (turned(change), change.why.join("\n"));
        if change.turn.fails(compared.strict) {
            let _ = writeln!(out, r#"      <failure type="worse" message="{}">{}</failure>"#, Xml(&words), Xml(&why));
        } else if change.turn.is_open() {
            let _ = writeln!(out, r#"      <skipped message="{}">{}</skipped>"#, Xml(&words), Xml(&why));
        }
        let findings: Vec<String> = change.findings.iter().map(|&index| compared.changes.findings[index].finding.to_string()).collect();
        if !findings.is_empty() {
            let _ = writeln!(out, "      <system-out>{}</system-out>", Xml(&findings.join("\n")));
        }
        out.push_str("    </testcase>\n");
    }
    for reason in &compared.changes.undecided {
        let _ = writeln!(out, r#"    <testcase classname="gate" name="not decided"><skipped message="{}"/></testcase>"#, Xml(reason));
    }
    if let Some(error) = &compared.changes.error {
        let _ = writeln!(out, r#"    <testcase classname="gate" name="not tested"><error message="{}"/></testcase>"#, Xml(&error.reason));
    }
    out.push_str("  </testsuite>\n</testsuites>\n");
    out
}

/// Writes what `check` predicts: a case for each finding, and one for the check as a whole.
pub(super) fn predicted(predicted: &Predicted, _: &Style) -> String {
    let (tests, failures) = (predicted.findings.len() + 1, predicted.findings.iter().filter(|reported| predicted.fails(reported)).count());
    let counts = format!(r#"name="redis-conformance check" tests="{tests}" failures="{failures}" errors="0""#);
    let mut out = format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites {counts}>\n  <testsuite {counts}>\n");
    let _ = writeln!(out, r#"    <testcase classname="check" name="{}"/>"#, Xml(&predicted.exit().reason));
    for reported in &predicted.findings {
        let (finding, element) = (&reported.finding, if predicted.fails(reported) { "failure" } else { "system-out" });
        let (name, text) = (format!("{}: {}", finding.subject, finding.id), finding.to_string());
        let (system, name, text) = (Xml(&reported.system), Xml(&name), Xml(&text));
        let _ = writeln!(out, r#"    <testcase classname="{system}" name="{name}"><{element}>{text}</{element}></testcase>"#);
    }
    out + "  </testsuite>\n</testsuites>\n"
}

fn properties(out: &mut String, run: &Run) {
    out.push_str("    <properties>\n");
    let known = [("run", &run.id), ("target", &run.target), ("version", &run.version)];
    let remarks = run.verdict.remarks.iter().map(|remark| ("remark", remark));
    for (name, value) in known.into_iter().chain(remarks) {
        let _ = writeln!(out, r#"      <property name="{name}" value="{}"/>"#, Xml(value));
    }
    out.push_str("    </properties>\n");
}

/// What a passed scenario shows to be lost at an event that every Redis must survive.
fn lost<'s>(scenario: &'s ScenarioResult, required: &[Event]) -> Option<&'s Survival> {
    let survival = scenario.survival.as_deref().filter(|survival| required.contains(&survival.event))?;
    (scenario.outcome == Outcome::Passed && survival.loses()).then_some(survival)
}

/// `StatefulSet shop/redis pod-deleted: loses; 300 of 300 writes lost; the data directory /data is an emptyDir (redis.yaml:23)`.
fn words(survival: &Survival) -> String {
    let writes = format!("{} of {} writes lost", survival.lost, survival.acknowledged);
    let in_flight = survival.lost_in_flight().map(|writes| format!("{} lost during the event", writes.lost));
    let told = std::iter::once(writes).chain(in_flight).chain(survival.causes.iter().map(ToString::to_string)).collect::<Vec<_>>();
    format!("{} {}: {}; {}", survival.redis, survival.event, survival.fate, told.join("; "))
}

fn case(out: &mut String, scenario: &ScenarioResult, run: &Run) {
    let repetition = if scenario.repetition > 1 { format!(" #{}", scenario.repetition) } else { String::new() };
    let _ = writeln!(
        out,
        r#"    <testcase classname="{}.{}" name="{}" time="{}">"#,
        Xml(&scenario.system),
        Xml(&scenario.guarantee),
        Xml(&format!("{}: {}{repetition}", scenario.promise, scenario.scenario)),
        seconds(scenario.took),
    );
    let mut element = |name: &str, kind: &str, message: &str, text: &str| {
        let message = Xml(message.lines().next().unwrap_or_default());
        let _ = writeln!(out, r#"      <{name} type="{kind}" message="{message}">{}</{name}>"#, Xml(text));
    };
    match &scenario.outcome {
        Outcome::Passed => {
            if let Some(survival) = lost(scenario, &run.required) {
                let message = format!("--require {}: {}", survival.event, words(survival));
                element("failure", "lost", &message, &told(scenario, "", &message));
            }
        }
        Outcome::Failed { step, message } => {
            element("failure", if scenario.is_blocked() { "blocked" } else { "violated" }, message, &told(scenario, step, message));
        }
        Outcome::Broken { step, message } => element("error", "broken", message, &told(scenario, step, message)),
        Outcome::Unsupported { capability, reason } => {
            element("skipped", "not-proven-here", &format!("not proven: {capability}"), &told(scenario, "", reason));
        }
        Outcome::Skipped { reason } => element("skipped", "left-out", reason, &told(scenario, "", reason)),
    }
    let fixtures = scenario.fixtures.iter().map(|fixture| format!("with fixture {fixture}"));
    let survival = scenario.survival.iter().map(|survival| words(survival));
    let told: Vec<String> = survival.chain(super::caveats::log(&run.verdict, scenario)).chain(fixtures).collect();
    if !told.is_empty() {
        let _ = writeln!(out, "      <system-out>{}</system-out>", Xml(&told.join("\n")));
    }
    out.push_str("    </testcase>\n");
}

fn told(scenario: &ScenarioResult, step: &str, message: &str) -> String {
    let mut lines = vec![scenario.place.to_string()];
    lines.extend([step, message].into_iter().filter(|line| !line.is_empty()).map(ToOwned::to_owned));
    lines.extend(scenario.manifests.iter().map(|place| format!("manifest {place}")));
    lines.extend(scenario.evidence.iter().map(|path| format!("evidence {}", nearby(path))));
    lines.join("\n")
}

fn count(scenarios: &[&ScenarioResult], wanted: impl Fn(&ScenarioResult) -> bool) -> usize {
    scenarios.iter().filter(|scenario| wanted(scenario)).count()
}

fn seconds(time: Duration) -> String {
    format!("{:.3}", time.as_secs_f64())
}

/// Text for an attribute or an element; what XML cannot hold at all becomes a replacement character.
struct Xml<'a>(&'a str);

impl fmt::Display for Xml<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for letter in self.0.chars() {
            match letter {
                '&' => f.write_str("&amp;")?,
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '"' => f.write_str("&quot;")?,
                '\n' | '\t' => f.write_char(letter)?,
                '\0'..='\u{1f}' | '\u{fffe}' | '\u{ffff}' => f.write_char('\u{fffd}')?,
                _ => f.write_char(letter)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdict::{Verdict, survival::Fate};

    #[test]
    fn a_loss_at_a_required_event_is_a_failure() {
        let survival = Survival::sample(Event::PodDeleted, Fate::Loses, Some("the data directory /data is an emptyDir"));
        let scenario = ScenarioResult { survival: Some(Box::new(survival)), ..ScenarioResult::sample("GEN-2", Outcome::Passed) };
        let verdict = Verdict { scenarios: vec![scenario], ..Verdict::default() };
        let mut run = Run { verdict, ..Run::sample() };
        assert!(!render(&run, &Style::PLAIN).contains("<failure"));
        run.required = vec![Event::PodDeleted];
        let told = render(&run, &Style::PLAIN);
        assert!(told.contains(r#"failures="1""#) && told.contains(r#"<failure type="lost" message="--require pod-deleted: "#), "{told}");
    }

    #[test]
    fn what_xml_cannot_hold_is_replaced() {
        assert_eq!(Xml("a<b> & \"c\"\u{1b}[0m\0\n").to_string(), "a&lt;b&gt; &amp; &quot;c&quot;\u{fffd}[0m\u{fffd}\n");
    }
}
