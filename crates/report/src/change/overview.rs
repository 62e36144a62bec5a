//! Writes the sentences about a `gate` comparison as a whole: the heading of its merge request
//! comment, and the list of tests that did not run.

use super::tables::{describe_change, folder_list, row_label};
use crate::style::plural;
use redis_conformance_verdicts::{
    Ending, Exit,
    change::{Change, Changes, Turn},
};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the heading. It names the first guarantee that the change breaks, or else an event that
/// got worse. Results that were already bad appear only in the table.
pub(super) fn heading(changes: &Changes, ending: &Ending) -> String {
    let (guarantees, events): (Vec<&Change>, Vec<&Change>) =
        changes.turned(&[Turn::Worse]).partition(|change| change.is_of_guarantee());
    let first_unblocked = guarantees.iter().find(|change| !changes.is_blocked(change));
    let regression = if let Some(first) = first_unblocked.or(guarantees.first()) {
        let others = guarantees.len() - 1;
        let more = and_more(others, &plural(others, "more guarantee"));
        format!("{}{more}{}", row_label(changes, first), leading_cause(changes))
    } else if let Some(first) = events.iter().min_by_key(|change| !change.fate_got_worse()) {
        // An event whose effect on the data got worse is preferred to one with only a new finding.
        let subjects: BTreeSet<_> = events.iter().map(|change| &change.subject).collect();
        let others = subjects.len() - 1;
        describe_harm(changes, first) + &and_more(others, &format!("{others} more Redis"))
    } else if ending.exit == Exit::Conformant {
        return changes.heading_of_pass();
    } else {
        return ending.reason.lines().next().unwrap_or_default().to_owned();
    };

    if changes.error.is_some() {
        format!("unfinished, and worse so far: {regression}")
    } else {
        format!("worse than before: {regression}")
    }
}

/// Returns the title of the first finding as a second sentence, if that is a rule's new cause. The
/// text of a guarantee says what should hold, and not what the edit does.
fn leading_cause(changes: &Changes) -> String {
    match changes.findings.first() {
        Some(first) if first.finding.is_from_rule() && !changes.has_old_cause(0) => {
            format!(". {}", first.finding.title())
        }
        _ => String::new(),
    }
}

fn and_more(count: usize, words: &str) -> String {
    if count == 0 { String::new() } else { format!(" (and {words})") }
}

/// Describes how an event got worse for a Redis.
fn describe_harm(changes: &Changes, change: &Change) -> String {
    let redis = changes.with_written_names(&change.system, &change.subject);
    let event = row_label(changes, change);
    if change.loses_writes() && change.fate_got_worse() {
        return format!("{redis} loses writes ({event})");
    }

    // The findings that the edit has caused come first.
    let first_new = change.findings.iter().find(|index| !changes.is_old_finding(**index));
    match first_new.map(|index| &changes.findings[*index].finding) {
        Some(finding) => format!("{redis}: {}", finding.title()),
        None => format!("{redis}: {} ({event})", describe_change(changes, change)),
    }
}

/// Returns a sentence for each shared run, and one for all tests that an early end skipped.
pub(super) fn coverage(changes: &Changes) -> Vec<String> {
    let mut lines = Vec::new();
    for (tested_deployment, equal_deployments) in &changes.deployments_sharing_results {
        lines.push(format!(
            "The same Redis as in {tested_deployment}, so they share its run: {}.",
            folder_list(equal_deployments)
        ));
    }

    let mut skipped = Vec::new();
    let mut systems_by_events = BTreeMap::<_, Vec<&String>>::new();
    for not_run in &changes.not_run {
        if not_run.events.is_empty() {
            skipped.push(format!(
                "some or all scenarios of {} in {}",
                not_run.guarantees.join(", "),
                not_run.system
            ));
        } else {
            systems_by_events.entry(not_run.events.join(", ")).or_default().push(&not_run.system);
        }
    }
    skipped.extend(
        systems_by_events
            .into_iter()
            .map(|(events, systems)| format!("the events ({events}) in {}", folder_list(systems))),
    );
    if !skipped.is_empty() {
        let why = if changes.error.is_some() { "the gate ended early" } else { "of --fail-fast" };
        lines.push(format!("Not run, because {why}: {}.", skipped.join("; ")));
    }
    lines
}
