//! Turns results into annotations on lines of the manifests, and renders them as GitHub workflow
//! commands, as a GitLab Code Quality report or as SARIF.
//!
//! The results come from `verify` (a run), `check` (a prediction) or `gate` (a comparison of two
//! versions).

use super::{
    Compared, Predicted, RunReport,
    causes::{Reason, ids, mask_numbered_words, reasons},
    problems::{self, ProblemInputs, ReportedProblem},
    shared,
    style::strip_control_chars,
    terminal::nearby,
};
use percent_encoding::{AsciiSet, utf8_percent_encode};
use redis_conformance_base::{build, percent};
use redis_conformance_manifest::{Place, normalize_path};
use redis_conformance_verdicts::{
    Reported, SURVIVAL_RULE_ID, ScenarioResult, Standing,
    change::{Change, Turn},
    finding::Severity,
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::path::{Path, PathBuf};

/// A message that a CI system shows beside a line of a manifest.
pub(super) struct CiAnnotation {
    /// The id of a guarantee, such as `HA-4`, or of a finding.
    rule: String,
    /// The number and the title of its problem.
    headline: String,
    text: String,
    place: Place,
    /// Whether it makes the run fail.
    is_error: bool,
    /// The text that, together with the rule and the file, is hashed into the fingerprint. CI
    /// systems recognize an annotation from run to run by its fingerprint.
    identity: String,
}

/// Creates an annotation that does not fail the run. Without a `place`, it is put on the file of
/// `system`.
fn new_annotation(
    rule: &str,
    headline: &str,
    text: &str,
    place: Option<&Place>,
    system: &str,
) -> CiAnnotation {
    // Some consumers reject an annotation that has no location.
    let place = place.cloned().unwrap_or_else(|| Place::of_file(system));
    CiAnnotation {
        rule: rule.to_owned(),
        headline: strip_control_chars(headline),
        text: strip_control_chars(text),
        place,
        is_error: false,
        identity: mask_numbered_words(&strip_control_chars(text)),
    }
}

/// Returns the annotations for findings about Redis. Both callbacks get the index of a finding:
/// `headline_of` returns its headline, and `fails` says whether it makes the run fail.
///
/// Each finding gets one annotation, except that a warning that fails the run gets two.
fn annotate_findings(
    findings: &[Reported],
    headline_of: impl Fn(usize, &Reported) -> String,
    fails: impl Fn(usize) -> bool,
) -> Vec<CiAnnotation> {
    let mut annotations = Vec::new();
    for (index, reported) in findings.iter().enumerate() {
        let Reported { finding, system, .. } = reported;
        let headline = headline_of(index, reported);
        let text = annotation_text(reported);
        let place = finding.place.as_ref();

        // Consumers drop annotations that share a fingerprint, so several in one file are numbered.
        let similar_above = count_similar_above(reported, findings);
        let identity = format!("{}\n{similar_above}", finding.subject);

        // A warning can fail the run, for example if it explains lost writes under
        // `--require pod-deleted`, or if `gate` finds that a result got worse. It then stays a
        // warning under its own rule, and an error is put beside it. That error has the rule
        // `survival`, which stands for any loss or failure.
        let fails_run = fails(index);
        let is_failing_warning =
            fails_run && finding.severity == Severity::Warning && finding.id != SURVIVAL_RULE_ID;
        if is_failing_warning {
            let first_line = text.lines().next().unwrap_or_default();
            let mut failure =
                new_annotation(SURVIVAL_RULE_ID, &headline, first_line, place, system);
            failure.is_error = true;
            failure.identity = format!("{} {identity}", finding.id);
            annotations.push(failure);
        }

        let mut annotation = new_annotation(&finding.id, &headline, &text, place, system);
        annotation.is_error = fails_run && !is_failing_warning;
        annotation.identity = identity;
        annotations.push(annotation);
    }
    annotations
}

/// Returns the subject, events and text of a finding, followed by a line for each note.
fn annotation_text(reported: &Reported) -> String {
    let finding = &reported.finding;
    let subject = if finding.subject.is_empty() { "Redis" } else { &finding.subject };
    let events: Vec<String> = finding.events.iter().map(|event| event.words()).collect();
    let events =
        if events.is_empty() { String::new() } else { format!(" ({})", events.join(", ")) };

    let mut text = format!("{subject}{events}: {}", finding.text);
    text.extend(finding.notes().map(|(name, note)| format!("\n{name}: {note}")));
    text
}

/// Counts the findings with the same id and subject that are further up in the same file.
fn count_similar_above(reported: &Reported, findings: &[Reported]) -> usize {
    let file = location(reported).file;
    let mut count = 0;
    for other in findings {
        let is_similar = other.finding.id == reported.finding.id
            && other.finding.subject == reported.finding.subject;
        let is_above = other.finding.place < reported.finding.place;
        if is_similar && is_above && location(other).file == file {
            count += 1;
        }
    }
    count
}

/// Returns the location of a finding, or the file of its system if it has none.
fn location(reported: &Reported) -> Place {
    reported.finding.place.clone().unwrap_or_else(|| Place::of_file(&reported.system))
}

/// Returns the annotations of a run: its findings, each reason why guarantees do not hold, and the
/// guarantees that the user exempted from testing.
pub(super) fn annotate_run(run: &RunReport) -> Vec<CiAnnotation> {
    let results = ProblemInputs::new(&run.verdict);
    let problems = results.problems();
    let headline = |_: usize, reported: &Reported| finding_headline(&problems, reported);

    let findings = &results.findings;
    let required_loss_causes = causes_of_required_losses(run, findings);
    let mut annotations = annotate_findings(findings, headline, |index| {
        findings[index].finding.severity == Severity::Error || required_loss_causes.contains(&index)
    });

    // An event is a built-in disruption, such as a deleted pod. In a run without events, most
    // errors explain a failed guarantee, and the next loop annotates them under that guarantee. To
    // avoid duplicates, only the errors of no guarantee, such as build errors, are kept here.
    let ran_events = run.verdict.event_and_worker_results().next().is_some();
    if !ran_events {
        annotations.retain(|annotation| !annotation.is_error);
        let other_errors = run.verdict.errors_without_guarantee();
        let always_fails = |_: usize| true;
        annotations.extend(annotate_findings(&other_errors, headline, always_fails));
    }

    for reason in reasons(&results.guarantees) {
        if matches!(reason.standing, Standing::Violated | Standing::Broken) {
            annotations.push(annotate_failure(&reason, &problems));
        }
    }

    for exemption in &run.verdict.exemptions {
        annotations.push(new_annotation(
            &exemption.guarantee,
            "A guarantee is exempt",
            &exemption.to_string(),
            Some(&exemption.place),
            &exemption.system,
        ));
    }

    // If a container such as a sidecar keeps crashing, the run takes it out and goes on. The
    // scenario may then pass, but the crash still fails the run.
    if let Some((scenario, cause)) = run.verdict.bypassed_crash() {
        let annotation = new_annotation(
            &scenario.guarantee,
            &scenario_headline(&problems, scenario),
            &cause.text,
            scenario.manifests.first(),
            &scenario.system,
        );
        annotations.push(CiAnnotation { is_error: true, ..annotation });
    }

    if let Some(ending) = run.early_ending() {
        let annotation = new_annotation("run", "The run did not finish", &ending.reason, None, ".");
        annotations.push(CiAnnotation { is_error: true, ..annotation });
    }
    relative_to_repository(annotations)
}

/// Returns the headline of the finding's problem, or else the finding's own title.
fn finding_headline(problems: &[ReportedProblem<'_, '_>], reported: &Reported) -> String {
    match problems::find_for_finding(problems, &reported.system, &reported.finding) {
        Some(problem) => problem.headline(),
        None => reported.finding.title(),
    }
}

/// Returns the headline of the scenario's problem, or else the scenario's own title.
fn scenario_headline(problems: &[ReportedProblem<'_, '_>], scenario: &ScenarioResult) -> String {
    match problems::find_for_scenario(problems, scenario) {
        Some(problem) => problem.headline(),
        None => scenario.title(),
    }
}

/// Returns the indices of the findings that explain a loss in an event that the run requires.
fn causes_of_required_losses(run: &RunReport, findings: &[Reported]) -> Vec<usize> {
    let survivals = run.verdict.survivals();
    let mut indices = Vec::new();
    for (event, result) in survivals.iter().flat_map(|redis| &redis.results) {
        if run.required.contains(event) && result.worst.fails_requirement() {
            indices.extend(result.relevant_finding_indices(findings));
        }
    }
    indices
}

/// Returns one annotation for all scenarios that failed or gave no verdict for the same `reason`.
/// Its text also names the guarantees that this reason blocked, which means that it kept them from
/// being tested.
fn annotate_failure(reason: &Reason<'_, '_>, problems: &[ReportedProblem<'_, '_>]) -> CiAnnotation {
    let blocked_note = if reason.blocked.is_empty() {
        String::new()
    } else {
        format!("; it blocks {}", ids(&reason.blocked))
    };
    let scenario = reason.scenario;
    let text = format!("{}{blocked_note}", reason.headline());
    let mut annotation = new_annotation(
        &reason.guarantees[0].id,
        &scenario_headline(problems, scenario),
        &text,
        scenario.lines_to_edit().next(),
        &scenario.system,
    );
    annotation.is_error = true;

    for (name, text) in super::violation::rows(scenario) {
        if matches!(name, "document" | "cause" | "fix" | "caution" | "values") {
            annotation.text.push_str(&strip_control_chars(&format!("\n{name}: {text}")));
        }
    }
    annotation
}

/// Returns the annotations for findings that were predicted without a run.
pub(super) fn annotate_prediction(predicted: &Predicted) -> Vec<CiAnnotation> {
    let problem_numbers = shared::numbers(&predicted.findings);

    // With `check --strict`, a failing warning must itself become an error, and not get a second
    // annotation. So no finding is passed as failing, which gives exactly one annotation for each
    // finding, and the errors are marked afterwards.
    let never_fails = |_: usize| false;
    let mut annotations = annotate_findings(
        &predicted.findings,
        |index, reported| shared::headline(reported, problem_numbers.get(&index)),
        never_fails,
    );
    for (annotation, reported) in annotations.iter_mut().zip(&predicted.findings) {
        annotation.is_error = predicted.fails(reported);
    }
    relative_to_repository(annotations)
}

/// Makes the paths relative to the root of the Git repository that holds the working directory.
fn relative_to_repository(annotations: Vec<CiAnnotation>) -> Vec<CiAnnotation> {
    let working_directory = std::env::current_dir().unwrap_or_default();
    let root = working_directory
        .ancestors()
        .find(|folder| folder.join(".git").exists())
        .unwrap_or(&working_directory);
    prefix_paths(working_directory.strip_prefix(root).unwrap_or(Path::new("")), annotations)
}

/// Puts `folder` before each path, because CI systems resolve paths from the repository's root.
fn prefix_paths(folder: &Path, mut annotations: Vec<CiAnnotation>) -> Vec<CiAnnotation> {
    for annotation in &mut annotations {
        let relative_file = nearby(&annotation.place.file);
        let mut path = normalize_path(&folder.join(relative_file));
        // Normalizing turns `.`, the root of the repository, into an empty path.
        if path.iter().next().is_none() {
            path = PathBuf::from(".");
        }
        annotation.place.file = path.into();
    }
    annotations
}

/// Returns the annotations of `gate`, errors first. `gate` compares the manifests before a change
/// (the base) with those after it.
///
/// Each `Change` value is the result of one event or guarantee in both versions, and its `turn`
/// says how the two compare. A bad result is annotated through the findings that explain it. Bad
/// results without findings get annotations of their own, and neighbours with the same reason share
/// one.
pub(super) fn annotate_comparison(compared: &Compared) -> Vec<CiAnnotation> {
    let bad_turns = [Turn::Worse, Turn::Unknown, Turn::Gone, Turn::NewAndBad, Turn::AsBad];
    let (without_findings, with_findings): (Vec<&Change>, Vec<&Change>) =
        compared.changes.turned(&bad_turns).partition(|change| change.findings.is_empty());

    let mut failing_findings: Vec<usize> = Vec::new();
    for change in with_findings {
        if change.turn.fails(compared.strict) {
            failing_findings.extend(&change.findings);
        }
    }
    let headlines = super::change::headlines(compared);
    let mut annotations = annotate_findings(
        &compared.changes.findings,
        |index, _| headlines[index].clone(),
        |index| failing_findings.contains(&index),
    );

    for group in without_findings.chunk_by(|first, second| have_same_reason(first, second)) {
        annotations.push(annotate_changes(compared, group));
    }
    if let Some(error) = &compared.changes.error {
        let headline = "The change could not be tested";
        let annotation = new_annotation("gate", headline, &error.reason, None, ".");
        annotations.push(CiAnnotation { is_error: true, ..annotation });
    }

    // Without a line, an annotation is on its system, which may be a name or a folder.
    for CiAnnotation { place, .. } in &mut annotations {
        if let Some(file) = compared.changes.main_files.get(&normalize_path(&place.file))
            && *place == Place::of_file(&*place.file)
        {
            *place = Place::of_file(file);
        }
    }

    annotations.sort_by_key(|annotation| !annotation.is_error);
    prefix_paths(&compared.folder, annotations)
}

/// Whether two results of one subject changed in the same way, for the same known reason.
fn have_same_reason(first: &Change, second: &Change) -> bool {
    let same_subject = first.system == second.system && first.subject == second.subject;
    let same_reason = !first.why.is_empty() && first.why == second.why;
    same_subject && same_reason && first.turn == second.turn
}

/// Returns one annotation for a non-empty group of changes that have the same reason.
fn annotate_changes(compared: &Compared, changes: &[&Change]) -> CiAnnotation {
    let first = changes[0];
    let events: Vec<&str> = changes.iter().map(|change| change.what.as_str()).collect();
    let why =
        if first.why.is_empty() { String::new() } else { format!(": {}", first.why.join("; ")) };
    let text = format!(
        "{}, {}: {}{why}",
        first.subject,
        events.join(", "),
        super::change::describe_change(&compared.changes, first)
    );
    let title = title_of_turn(first.turn);
    let annotation =
        new_annotation(SURVIVAL_RULE_ID, title, &text, first.place.as_ref(), &first.system);
    CiAnnotation { is_error: first.turn.fails(compared.strict), ..annotation }
}

/// Returns the headline for a result that compares with that of the base as `turn` says.
fn title_of_turn(turn: Turn) -> &'static str {
    match turn {
        Turn::Worse => "The change makes a result worse",
        Turn::Gone => "The change removes something that was tested",
        Turn::NewAndBad => "The change adds something with a bad result",
        Turn::AsBad => "A result is as bad as before the change",
        _ => "The effect of the change is not known",
    }
}

/// Renders GitHub workflow commands. A job that prints them on its standard output gets
/// annotations beside the lines.
pub(super) fn github(annotations: &[CiAnnotation]) -> String {
    annotations.iter().map(github_command).collect()
}

fn github_command(annotation: &CiAnnotation) -> String {
    let CiAnnotation { rule, headline, text, place, is_error, .. } = annotation;
    let kind = if *is_error { "error" } else { "warning" };
    let file = escape_github_property(&nearby(&place.file));
    // The location of a whole file has line 0, but CI systems count from 1.
    let line = place.line.max(1);
    let title = escape_github_property(&format!("{headline} ({rule})"));
    format!("::{kind} file={file},line={line},title={title}::{}\n", escape_github_data(text))
}

fn escape_github_data(text: &str) -> String {
    text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A")
}

fn escape_github_property(text: &str) -> String {
    escape_github_data(text).replace(':', "%3A").replace(',', "%2C")
}

/// Renders a GitLab Code Quality report.
pub(super) fn gitlab(annotations: &[CiAnnotation]) -> String {
    format!("{:#}\n", Value::Array(annotations.iter().map(gitlab_issue).collect()))
}

fn gitlab_issue(annotation: &CiAnnotation) -> Value {
    json!({
        "check_name": annotation.rule,
        "description": format!("{}\n{}", annotation.headline, annotation.text),
        "fingerprint": fingerprint(annotation),
        "severity": if annotation.is_error { "major" } else { "minor" },
        "location": {
            "path": nearby(&annotation.place.file),
            "lines": { "begin": annotation.place.line.max(1) },
        },
    })
}

/// Renders a SARIF 2.1.0 log.
pub(super) fn sarif(annotations: &[CiAnnotation]) -> String {
    let mut rules: Vec<&str> =
        annotations.iter().map(|annotation| annotation.rule.as_str()).collect();
    rules.sort_unstable();
    rules.dedup();
    let rules: Vec<Value> = rules.into_iter().map(|id| json!({ "id": id })).collect();

    let driver = json!({
        "name": build::NAME,
        "version": env!("CARGO_PKG_VERSION"),
        "rules": rules,
    });
    let results: Vec<Value> = annotations.iter().map(sarif_result).collect();
    let log = json!({
        "$schema": "https://json.schemastore.org/sarif-2.1.0.json",
        "version": "2.1.0",
        "runs": [{ "tool": { "driver": driver }, "results": results }],
    });
    format!("{log:#}\n")
}

fn sarif_result(annotation: &CiAnnotation) -> Value {
    let place = &annotation.place;
    let region = json!({ "startLine": place.line.max(1), "startColumn": place.column.max(1) });
    let physical = json!({ "artifactLocation": { "uri": uri(&place.file) }, "region": region });
    json!({
        "ruleId": annotation.rule,
        "level": if annotation.is_error { "error" } else { "warning" },
        "message": { "text": format!("{}\n{}", annotation.headline, annotation.text) },
        "locations": [{ "physicalLocation": physical }],
        "partialFingerprints": { "finding/v1": fingerprint(annotation) },
    })
}

/// Returns a hash that stays the same in the next run, even if lines, times and counts differ.
fn fingerprint(annotation: &CiAnnotation) -> String {
    const HEX_DIGITS: usize = 32;

    let key =
        format!("{}\n{}\n{}", annotation.rule, nearby(&annotation.place.file), annotation.identity);
    hex::encode(Sha256::digest(key))[..HEX_DIGITS].to_owned()
}

/// Returns a path as a percent-encoded URI.
fn uri(path: &Path) -> String {
    const ESCAPED_IN_PATH: &AsciiSet = &percent::ESCAPED.remove(b'/');
    utf8_percent_encode(&nearby(path), ESCAPED_IN_PATH).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::{
        Outcome, Verdict,
        survival::{Event, Fate, Survival},
    };

    /// A Redis that loses writes at two events for one reason, and a guarantee that does not hold.
    fn run() -> RunReport {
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
        RunReport {
            required: vec![Event::NodeLost],
            verdict: Verdict { scenarios, ..Verdict::default() },
            ..RunReport::sample()
        }
    }

    /// The annotations of [`run`], as if the test ran at the top of the repository.
    fn annotations() -> Vec<CiAnnotation> {
        let mut annotations = annotate_run(&run());
        for CiAnnotation { place, .. } in &mut annotations {
            let file = place.file.strip_prefix("crates/report").unwrap_or(&place.file);
            place.file = file.to_owned().into();
        }
        annotations
    }

    #[test]
    fn each_finding_is_one_command_whatever_its_text_says() {
        let expected = "::error file=redis.yaml,line=23,title=[2] The data directory is an \
                        emptyDir (survival)::StatefulSet shop/redis (pod deleted, node lost): the \
                        data directory is an emptyDir
::error file=a b/redis%2C1.yaml,line=7,title=[1] Not met%3A x (HA-4)::HA-4: lost \
                        9%25,%0A::error::no
";
        assert_eq!(github(&annotations()), expected);
    }

    #[test]
    fn programs_find_the_line_and_know_a_finding_again() {
        let quality: Value = serde_json::from_str(&gitlab(&annotations())).expect("is JSON");
        assert_eq!(
            (&quality[0]["location"]["path"], &quality[0]["location"]["lines"]["begin"]),
            (&json!("redis.yaml"), &json!(23))
        );
        let sarif: Value = serde_json::from_str(&sarif(&annotations())).expect("is JSON");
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
                &annotate_run(&RunReport {
                    verdict: Verdict::of_events([survival]),
                    ..RunReport::sample()
                })[0],
            )
        };
        assert_eq!(of("a", "one", 1), of("a", "another", 2));
        assert_ne!(of("a", "one", 1), of("b", "one", 1));
    }
}
