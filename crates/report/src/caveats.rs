//! Collects the caveats of a passing verdict: assumptions, retries, refuted claims of a document,
//! and the use of our example servers. This module renders nothing.
//!
//! "Our example" is the deployment that this tool ships for a built-in system. The section "Not
//! asked" lists the members that a step left out when it queried the servers.

use redis_conformance_manifest::Remark;
use redis_conformance_verdicts::{Guarantee, Note, NoteKind, Outcome, ScenarioResult, Verdict};
use std::collections::{BTreeMap, BTreeSet};

/// Sentences with the guarantees that they are about.
type Lines<'g, 'v> = Vec<(Vec<&'g Guarantee<'v>>, &'v str)>;

/// Returns the text of a note, after the label of its kind.
pub(super) fn labelled_note(note: &Note) -> String {
    let label = match note.kind {
        NoteKind::Observation => "",
        NoteKind::Refutation => "refuted as written: ",
        NoteKind::Departure => "our example departs from the document: ",
    };
    format!("{label}{}", note.text)
}

/// Returns the sections that have lines, each with its title.
pub(super) fn sections<'g, 'v>(
    guarantees: &'g [Guarantee<'v>],
) -> impl Iterator<Item = (&'static str, Lines<'g, 'v>)> {
    [
        ("Not asked", by_sentence(guarantees, |scenario| scenario.not_asked_reasons().collect())),
        ("Assumed", by_sentence(guarantees, |scenario| scenario.assumption_reasons().collect())),
        ("Retried: the first attempt gave no verdict", by_sentence(guarantees, retry_reasons)),
        ("Where the document is wrong", refuted_claims(guarantees)),
        ("Where our example departs from its document", by_sentence(guarantees, departures)),
        (
            "Tested with our example servers, not with your images",
            by_sentence(guarantees, example_servers),
        ),
    ]
    .into_iter()
    .filter(|(_, lines)| !lines.is_empty())
}

fn retry_reasons(scenario: &ScenarioResult) -> Vec<&str> {
    Vec::from_iter(scenario.retried.as_deref())
}

/// Returns the claims of documents that scenarios refuted, in the order of the guarantees.
fn refuted_claims<'g, 'v>(guarantees: &'g [Guarantee<'v>]) -> Lines<'g, 'v> {
    let mut lines = Lines::new();
    for guarantee in guarantees {
        let scenarios = guarantee.scenarios.iter().copied();
        let claims: BTreeSet<&str> =
            scenarios.flat_map(|scenario| scenario.notes_of(NoteKind::Refutation)).collect();
        for claim in claims {
            lines.push((vec![guarantee], claim));
        }
    }
    lines
}

/// Returns the example servers that replaced the user's images, if the scenario passed or failed.
fn example_servers(scenario: &ScenarioResult) -> Vec<&str> {
    if !matches!(scenario.outcome, Outcome::Passed | Outcome::Failed { .. }) {
        return Vec::new();
    }
    let fixtures = scenario.fixtures.iter().map(String::as_str);
    // The object store is the backend of a test tenant, and replaces none of the user's images.
    fixtures.filter(|name| *name != "object-store").collect()
}

/// Returns the notes on where our example departs from its document.
pub(super) fn departures(scenario: &ScenarioResult) -> Vec<&str> {
    scenario.notes_of(NoteKind::Departure).collect()
}

/// Returns an extra section for a verbose report, with the assumptions that are shown nowhere else.
/// Returns `None` if there are none. `remarks` are the sentences that the report already prints
/// about the run as a whole.
pub(super) fn other_assumptions<'g, 'v>(
    guarantees: &'g [Guarantee<'v>],
    remarks: &[Remark],
) -> Option<(&'static str, Lines<'g, 'v>)> {
    let mut lines = by_sentence(guarantees, unlisted_assumptions);
    lines.retain(|(_, text)| remarks.iter().all(|remark| remark.text != *text));
    if lines.is_empty() {
        return None;
    }
    Some(("Other differences from production", lines))
}

/// Returns the assumptions that neither "Assumed" nor "Not asked" lists.
fn unlisted_assumptions(scenario: &ScenarioResult) -> Vec<&str> {
    let listed: Vec<&str> =
        scenario.assumption_reasons().chain(scenario.not_asked_reasons()).collect();
    let texts = scenario.assumed.iter().map(|record| record.text.as_str());
    texts.filter(|text| !listed.contains(text)).collect()
}

/// Returns each distinct sentence, sorted, with the guarantees whose scenarios have it.
/// `sentences_of` picks the sentences from a scenario.
fn by_sentence<'g, 'v>(
    guarantees: &'g [Guarantee<'v>],
    sentences_of: fn(&ScenarioResult) -> Vec<&str>,
) -> Lines<'g, 'v> {
    let mut grouped = BTreeMap::<&str, Vec<_>>::new();
    for guarantee in guarantees {
        let distinct: BTreeSet<&str> =
            guarantee.scenarios.iter().copied().flat_map(sentences_of).collect();
        for sentence in distinct {
            grouped.entry(sentence).or_default().push(guarantee);
        }
    }
    grouped.into_iter().map(|(sentence, guarantees)| (guarantees, sentence)).collect()
}

/// Returns a scenario's log for formats that list tests: its retry, limits, measurements, findings
/// and notes.
pub(super) fn log(verdict: &Verdict, scenario: &ScenarioResult) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(why) = &scenario.retried {
        lines.push(format!("retried: {why}"));
    }
    lines.extend(scenario.qualifier_descriptions());
    lines.extend(scenario.not_asked_reasons().map(str::to_owned));
    if let Some(survival) = scenario.survival.as_deref() {
        lines.extend(super::survival::detail_lines(survival));
    }
    lines.extend(verdict.revised_findings_of(scenario).iter().map(ToString::to_string));
    lines.extend(scenario.notes.iter().map(labelled_note));
    lines
}
