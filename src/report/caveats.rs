//! What a green verdict does not say by itself: retries, refuted claims of a document, and the use
//! of our example servers. It renders nothing.

use crate::verdicts::{DEPARTS, Guarantee, Outcome, REFUTED, ScenarioResult, Verdict};
use std::collections::{BTreeMap, BTreeSet};

/// Sentences with the guarantees that they are about.
type Lines<'g, 'v> = Vec<(Vec<&'g Guarantee<'v>>, &'v str)>;

/// The sections that have lines, each with its title.
pub(super) fn sections<'g, 'v>(
    guarantees: &'g [Guarantee<'v>],
) -> impl Iterator<Item = (&'static str, Lines<'g, 'v>)> {
    let (mut refuted, mut servers) = (Lines::new(), BTreeMap::<&str, Vec<_>>::new());
    for guarantee in guarantees {
        let scenarios = || guarantee.scenarios.iter().copied();
        let claims: BTreeSet<&str> = scenarios()
            .flat_map(|scenario| &scenario.notes)
            .filter_map(|note| note.strip_prefix(REFUTED))
            .collect();
        refuted.extend(claims.into_iter().map(|claim| (vec![guarantee], claim)));
        let decided = scenarios().filter(|scenario| {
            matches!(scenario.outcome, Outcome::Passed | Outcome::Failed { .. })
        });
        for server in decided.flat_map(|scenario| &scenario.fixtures).collect::<BTreeSet<_>>() {
            servers.entry(server).or_default().push(guarantee);
        }
    }
    // It is the backend of a test tenant, and replaces none of the user's images.
    servers.remove("object-store");
    let servers = servers.into_iter().map(|(server, guarantees)| (guarantees, server)).collect();
    [
        ("Not asked", by_sentence(guarantees, |scenario| scenario.not_asked().collect())),
        ("Assumed", by_sentence(guarantees, |scenario| scenario.helps().collect())),
        (
            "Retried: the first attempt gave no verdict",
            by_sentence(guarantees, |scenario| Vec::from_iter(scenario.retried.as_deref())),
        ),
        ("Where the document is wrong", refuted),
        ("Where our example departs from its document", by_sentence(guarantees, departures)),
        ("Tested with our example servers, not with your images", servers),
    ]
    .into_iter()
    .filter(|(_, lines)| !lines.is_empty())
}

pub(super) fn departures(scenario: &ScenarioResult) -> Vec<&str> {
    scenario.notes.iter().filter_map(|note| note.strip_prefix(DEPARTS)).collect()
}

/// The records that no other section has, for a verbose report.
pub(super) fn other_records<'g, 'v>(
    guarantees: &'g [Guarantee<'v>],
    remarks: &[String],
) -> Option<(&'static str, Lines<'g, 'v>)> {
    let mut lines = by_sentence(guarantees, unnamed_records);
    lines.retain(|(_, text)| remarks.iter().all(|remark| remark != text));
    (!lines.is_empty()).then_some(("Other differences from production", lines))
}

fn unnamed_records(scenario: &ScenarioResult) -> Vec<&str> {
    let texts = scenario.assumed.iter().map(|record| record.text.as_str());
    texts
        .filter(|text| scenario.helps().chain(scenario.not_asked()).all(|named| named != *text))
        .collect()
}

fn by_sentence<'g, 'v>(
    guarantees: &'g [Guarantee<'v>],
    sentences: fn(&ScenarioResult) -> Vec<&str>,
) -> Lines<'g, 'v> {
    let mut all = BTreeMap::<&str, Vec<_>>::new();
    for guarantee in guarantees {
        for sentence in
            guarantee.scenarios.iter().copied().flat_map(sentences).collect::<BTreeSet<_>>()
        {
            all.entry(sentence).or_default().push(guarantee);
        }
    }
    all.into_iter().map(|(sentence, guarantees)| (guarantees, sentence)).collect()
}

/// The log of a scenario in formats that list tests: its retry, measurements, findings and notes.
pub(super) fn log(verdict: &Verdict, scenario: &ScenarioResult) -> Vec<String> {
    let retried = scenario.retried.iter().map(|why| format!("retried: {why}"));
    let measured = scenario.survival.as_deref().into_iter().flat_map(super::survival::details);
    let findings = verdict.findings_of(scenario);
    let limits =
        scenario.qualifier_phrases().into_iter().chain(scenario.not_asked().map(str::to_owned));
    retried
        .chain(limits)
        .chain(measured)
        .chain(findings.iter().map(ToString::to_string))
        .chain(scenario.notes.iter().cloned())
        .collect()
}
