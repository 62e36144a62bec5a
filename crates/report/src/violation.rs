//! Builds the named rows, such as `expected` and `seen`, with which the human-readable reports
//! explain a scenario that did not pass.

use super::{
    causes::{cause_text, step_and_message},
    nearby,
};
use redis_conformance_verdicts::{Outcome, ScenarioResult, finding::Finding};

/// A line with more characters than this is cut in the middle.
const MAX_LINE_CHARS: usize = 480;
/// The characters that stay at each end of a longer line.
const KEPT_CHARS_PER_END: usize = 220;

/// Returns the label and text of each row that is known: the section of the specification that the
/// scenario cites, the expected and the actual result, the cause, the manifest lines and the fix.
pub(super) fn rows(scenario: &ScenarioResult) -> Vec<(&'static str, String)> {
    let (step, _message) = step_and_message(&scenario.outcome);
    let reason = cause_text(scenario);

    let mut rows = Vec::new();
    if let Some(citation) = scenario.citation() {
        rows.push(("document", citation.to_string()));
    }
    if matches!(scenario.outcome, Outcome::Failed { .. }) {
        let expected = step.split_once(' ').map_or(step, |(_keyword, text)| text);
        // A single location is cut from the message, because the `manifest` row shows it. A message
        // about several objects keeps the location of each.
        let seen = match scenario.lines_to_edit().collect::<Vec<_>>()[..] {
            [place] => reason.strip_suffix(&format!(", at {place}")).unwrap_or(reason),
            _ => reason,
        };
        rows.push(("expected", expected.to_owned()));
        rows.push(("seen", seen.to_owned()));
    } else {
        rows.push(("step", step.to_owned()));
        rows.push(("because", reason.to_owned()));
    }

    rows.extend(step_lines(scenario).map(|line| ("feature", line)));
    rows.extend(scenario.cause.iter().map(|cause| ("log", cause.last_words.join("\n"))));
    for cause in scenario.rule_errors() {
        rows.push(("cause", format!("{}: {}", cause.label(), cause.text)));
    }
    rows.extend(scenario.lines_to_edit().map(|place| ("manifest", place.to_string())));
    for (name, text) in scenario.errors().flat_map(Finding::notes) {
        if matches!(name, "fix" | "caution" | "values") {
            rows.push((name, text.to_owned()));
        }
    }

    rows.retain(|(_, text)| !text.is_empty());
    for (name, text) in &mut rows {
        // The row `values` has YAML to paste, so it is never cut.
        if *name != "values" {
            *text = text.lines().map(shortened).collect::<Vec<_>>().join("\n");
        }
    }
    rows
}

/// Returns the feature file's lines for the step that ended the scenario. They are only needed if
/// that step is defined in terms of another step, or if the test itself failed.
pub(super) fn step_lines(scenario: &ScenarioResult) -> impl Iterator<Item = String> {
    let is_needed =
        scenario.step_lines.len() > 1 || matches!(scenario.outcome, Outcome::Broken { .. });
    let lines = if is_needed { scenario.step_lines.as_slice() } else { &[] };
    lines.iter().map(|line| {
        format!("{}:{}: {}", nearby(&line.place.file), line.place.line, line.with_keyword())
    })
}

/// Cuts the middle out of a long line. The end stays, because errors end with their reason.
pub(super) fn shortened(line: &str) -> String {
    if line.chars().count() <= MAX_LINE_CHARS {
        return line.to_owned();
    }

    let offsets: Vec<usize> = line.char_indices().map(|(offset, _)| offset).collect();
    let head = &line[..offsets[KEPT_CHARS_PER_END]];
    let tail = &line[offsets[offsets.len() - 1 - KEPT_CHARS_PER_END]..];
    format!("{head} … (whole text in the evidence) … {tail}")
}
