//! The named rows in which the formats for people explain a scenario that did not hold.

use super::{
    causes::{reason_of, step_and_message},
    nearby,
};
use crate::verdicts::{Outcome, ScenarioResult, finding::Finding};

const LONGEST_LINE: usize = 480;
/// The characters that stay at each end of a longer line.
const KEPT: usize = 220;

/// The document's section, what was expected and seen, the cause, the lines and the change, as far
/// as they are known.
pub(super) fn rows(scenario: &ScenarioResult) -> Vec<(&'static str, String)> {
    let (step, reason) = (step_and_message(&scenario.outcome).0, reason_of(scenario));
    let mut rows =
        Vec::from_iter(scenario.citation().map(|citation| ("document", citation.to_string())));
    if matches!(scenario.outcome, Outcome::Failed { .. }) {
        // Of several offenders, each keeps its location.
        let seen = match scenario.lines().collect::<Vec<_>>()[..] {
            [place] => reason.strip_suffix(&format!(", at {place}")).unwrap_or(reason),
            _ => reason,
        };
        rows.extend([
            ("expected", step.split_once(' ').map_or(step, |(_keyword, text)| text).to_owned()),
            ("seen", seen.to_owned()),
        ]);
    } else {
        rows.extend([("step", step.to_owned()), ("because", reason.to_owned())]);
    }
    rows.extend(step_lines(scenario).map(|line| ("feature", line)));
    rows.extend(scenario.cause.iter().map(|cause| ("log", cause.last_words.join("\n"))));
    rows.extend(
        scenario.causes().map(|cause| ("cause", format!("{}: {}", cause.label(), cause.text))),
    );
    rows.extend(scenario.lines().map(|place| ("manifest", place.to_string())));
    let changes = scenario
        .errors()
        .flat_map(Finding::notes)
        .filter(|(name, _)| matches!(*name, "fix" | "caution" | "values"));
    rows.extend(changes.map(|(name, text)| (name, text.to_owned())));
    rows.retain(|(_, text)| !text.is_empty());
    rows.into_iter()
        .map(|(name, text)| {
            (
                name,
                if name == "values" {
                    text
                } else {
                    text.lines().map(shortened).collect::<Vec<_>>().join("\n")
                },
            )
        })
        .collect()
}

/// Where the step stands that ended the scenario, if it has an inner step or left no verdict.
pub(super) fn step_lines(scenario: &ScenarioResult) -> impl Iterator<Item = String> {
    let is_needed =
        scenario.step_lines.len() > 1 || matches!(scenario.outcome, Outcome::Broken { .. });
    let lines = scenario.step_lines.iter().filter(move |_| is_needed);
    lines.map(|line| format!("{}:{}: {}", nearby(&line.place.file), line.place.line, line.step()))
}

/// A line without the middle of a long reply. Errors end with their reason.
pub(super) fn shortened(line: &str) -> String {
    let (mut starts, is_long) =
        (line.char_indices().map(|(at, _)| at), line.chars().count() > LONGEST_LINE);
    match starts.nth(KEPT).zip(starts.nth_back(KEPT)).filter(|_| is_long) {
        Some((head, tail)) => {
            format!("{} … (whole text in the evidence) … {}", &line[..head], &line[tail..])
        }
        None => line.to_owned(),
    }
}
