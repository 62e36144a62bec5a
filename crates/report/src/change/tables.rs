//! Arranges the results of a `gate` comparison in tables. Equal rows are merged, and so are equal
//! tables.
//!
//! An event's result is its [`Fate`], and a guarantee's is its [`Standing`].

use crate::{
    diagnostic::references_to,
    problem_list::{Detail, FULL_REPORT_FILE},
    shared::FindingNumbers,
    style::plural,
};
use redis_conformance_verdicts::{
    Standing,
    change::{Change, Changes, Found, Turn},
    finding::Severity,
    survival::Fate,
};
use std::path::Path;

/// The most unchanged results to list by name. More are only counted.
const MAX_LISTED_NAMES: usize = 8;
/// If more guarantees than this get worse, one edit is the likely cause, and only the first gives
/// its reason.
const MAX_EXPLAINED_GUARANTEES: usize = 3;

/// A table of the guarantees of one system, or of the events of one Redis.
pub(super) struct ChangeTable {
    /// The systems or Redis workloads that the table is about. There are several if their tables
    /// had the same text and were merged.
    owners: Vec<TableOwner>,
    pub(super) rows: Vec<ChangeRow>,
    /// The lines for the results that need no row.
    pub(super) unchanged: Vec<String>,
}

/// The system or the Redis whose results a table shows.
#[derive(PartialEq)]
struct TableOwner {
    /// The Redis, in a table of events. It is `None` in a table of guarantees.
    redis: Option<String>,
    system: String,
}

/// Events or guarantees that have the same result for the same reason.
pub(super) struct ChangeRow {
    pub(super) label: String,
    pub(super) result: String,
    /// The numbers of its findings, such as `[1] [2]`, or else the reason itself.
    pub(super) why: String,
    pub(super) turn: Turn,
    /// The findings that explain the row, as positions in the list of shown findings.
    pub(super) findings: Vec<usize>,
}

impl ChangeTable {
    /// Builds the tables of all results. `shown` has the indices of the findings that the report
    /// shows, and `numbers` has their numbers in the report.
    pub(super) fn build_all(
        changes: &Changes,
        shown: &[usize],
        numbers: &FindingNumbers,
        detail: Detail,
    ) -> Vec<Self> {
        let mut tables: Vec<Self> = Vec::new();
        for (owner, owner_results) in by_owner(changes) {
            let (unchanged_results, differing): (Vec<&Change>, Vec<&Change>) =
                owner_results.into_iter().partition(|change| is_unchanged(changes, change));
            let mut rows = Vec::new();
            for change in &differing {
                let row = ChangeRow::new(changes, change, shown, numbers);
                add_row(&mut rows, row, changes, change, detail);
            }

            // If all events of a Redis were merged into one row, the label need not list them.
            let all_events_differ_from_base =
                owner.redis.is_some() && unchanged_results.is_empty() && differing.len() > 1;
            if all_events_differ_from_base && let [row] = rows.as_mut_slice() {
                row.label = "every event".into();
            }

            let table = Self {
                owners: vec![owner],
                rows,
                unchanged: unchanged_lines(changes, &unchanged_results),
            };
            match tables.iter_mut().find(|known| known.has_same_text_as(&table)) {
                Some(known) => known.owners.extend(table.owners),
                None => tables.push(table),
            }
        }
        // Tables with rows come first, and then guarantees come before events.
        tables.sort_by_key(|table| (table.rows.is_empty(), table.owners[0].redis.is_some()));
        tables
    }

    fn has_same_text_as(&self, other: &Self) -> bool {
        self.unchanged == other.unchanged
            && self.rows.iter().map(ChangeRow::cells).eq(other.rows.iter().map(ChangeRow::cells))
    }

    /// Returns a title such as `Deployment shop/redis in k8s/{dev, prod}`.
    pub(super) fn title(&self) -> String {
        let mut parts = Vec::new();
        for owners in self.owners.chunk_by(|one, next| one.redis == next.redis) {
            let systems = folder_list(owners.iter().map(|owner| &owner.system));
            parts.push(match &owners[0].redis {
                Some(redis) => format!("{redis} in {systems}"),
                None => systems,
            });
        }
        parts.join("; ")
    }
}

/// Joins paths into a list such as `k8s, k8s/overlays/{dev, test, prod}`. A folder is named only
/// once if three or more neighbouring paths are in it.
pub(super) fn folder_list<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    let paths: Vec<&Path> = names.into_iter().map(Path::new).collect();
    let mut parts = Vec::new();
    for siblings in paths.chunk_by(|one, next| one.parent() == next.parent()) {
        match siblings[0].parent() {
            Some(folder) if siblings.len() > 2 && folder.file_name().is_some() => {
                let names: Vec<_> = siblings
                    .iter()
                    .map(|path| path.file_name().unwrap_or_default().to_string_lossy())
                    .collect();
                parts.push(format!("{}/{{{}}}", folder.display(), names.join(", ")));
            }
            _ => parts.extend(siblings.iter().map(|path| path.display().to_string())),
        }
    }
    parts.join(", ")
}

impl ChangeRow {
    fn new(changes: &Changes, change: &Change, shown: &[usize], numbers: &FindingNumbers) -> Self {
        let mut findings: Vec<usize> =
            change.findings.iter().filter_map(|index| shown.binary_search(index).ok()).collect();
        // A test that could not be compared gives its own reason instead of citing findings.
        if change.turn == Turn::Unknown && !change.is_explained_by_findings() {
            findings.clear();
        }
        let why = match change.turn {
            _ if !findings.is_empty() => references_to(&findings, numbers),
            Turn::Gone | Turn::Better => String::new(),
            Turn::AsBad if !change.findings.is_empty() => String::new(),
            _ => changes.with_written_names(&change.system, &change.why.join("; ")),
        };
        Self {
            label: row_label(changes, change),
            result: describe_change(changes, change),
            why,
            turn: change.turn,
            findings,
        }
    }

    fn cells(&self) -> [&String; 3] {
        [&self.label, &self.result, &self.why]
    }
}

/// Whether the change breaks too many guarantees of a system to explain each.
pub(super) fn breaks_many_guarantees(changes: &Changes, system: &str) -> bool {
    changes
        .turned(&[Turn::Worse])
        .filter(|change| change.system == system && change.is_of_guarantee())
        .count()
        > MAX_EXPLAINED_GUARANTEES
}

/// Adds a row, or merges it into an existing row with the same result and reason.
fn add_row(
    rows: &mut Vec<ChangeRow>,
    mut row: ChangeRow,
    changes: &Changes,
    change: &Change,
    detail: Detail,
) {
    let find_equal_row = |row: &ChangeRow| {
        rows.iter().position(|known| known.result == row.result && known.why == row.why)
    };
    // If one edit violates ten guarantees, each with its own message, ten rows would bury the
    // cause. So only the first gives its reason. The others all get the same reference to the full
    // report, which merges them into one row below.
    let has_same_result_for_other_reason =
        find_equal_row(&row).is_none() && rows.iter().any(|known| known.result == row.result);
    let is_one_of_many = change.is_of_guarantee()
        && has_same_result_for_other_reason
        && breaks_many_guarantees(changes, &change.system);
    if is_one_of_many && detail != Detail::Verbose {
        let why = format!("{FULL_REPORT_FILE} in the evidence folder says why");
        row = ChangeRow { label: change.subject.clone(), why, findings: Vec::new(), ..row };
    }

    match find_equal_row(&row) {
        Some(index) if change.is_of_guarantee() => {
            rows[index].label += &format!("; {}", change.subject);
        }
        Some(index) => rows[index].label += &format!(", {}", row.label),
        None => rows.push(row),
    }
}

fn by_owner(changes: &Changes) -> Vec<(TableOwner, Vec<&Change>)> {
    let mut groups: Vec<(TableOwner, Vec<&Change>)> = Vec::new();
    for change in &changes.changes {
        let redis = match change.subject.as_str() {
            _ if change.is_of_guarantee() => None,
            "" => Some("Redis".to_owned()),
            subject => Some(changes.with_written_names(&change.system, subject)),
        };
        let owner = TableOwner { redis, system: change.system.clone() };
        match groups.iter_mut().find(|(known, _)| *known == owner) {
            Some((_, members)) => members.push(change),
            None => groups.push((owner, vec![change])),
        }
    }
    groups
}

/// Returns the label of a row: the event, or the id and text of the guarantee.
pub(super) fn row_label(changes: &Changes, change: &Change) -> String {
    if change.is_of_guarantee() {
        format!("{} {}", change.subject, change.what)
    } else {
        changes.name_of(change)
    }
}

/// Describes how a result differs from that of the base: `keeps all writes → LOSES writes`.
pub(crate) fn describe_change(changes: &Changes, change: &Change) -> String {
    let before = result_label(change, change.before);
    let after = if changes.is_blocked(change) {
        "BLOCKED".into()
    } else if keeps_only_earlier_writes(changes, change) {
        "keeps earlier writes".into()
    } else {
        result_label(change, change.after)
    };

    match change.turn {
        Turn::Worse => describe_worse(change, &before, after),
        Turn::Unknown if changes.is_blocked(change) => format!("not tested: {after}"),
        Turn::Unknown => describe_unknown(change, &before, after),
        Turn::Better => transition(&before, after),

        Turn::Accepted if change.is_predicted_loss => "ACCEPTED".into(),
        Turn::Accepted if change.is_of_guarantee() && change.after.is_none() => {
            "ACCEPTED; no longer tested".into()
        }
        Turn::Accepted if change.after.is_none() => {
            changes.words(&change.system).fill("ACCEPTED; no longer in the {manifests}")
        }
        Turn::Accepted => format!("ACCEPTED; {after}"),

        Turn::Gone if change.is_of_guarantee() => "NO LONGER TESTED".into(),
        Turn::Gone => changes
            .words(&change.system)
            .fill("no longer in the {manifests}; is its data still needed?"),

        // The result is worse, but perhaps only because the base won a race that both have.
        Turn::AsBad if change.fate_got_worse() => format!("{after}, depending on timing"),
        // The result itself may be good, such as `keeps all writes`, while a finding is an error.
        Turn::AsBad if !change.after.is_some_and(Found::is_bad) => "FAILS, as before".into(),
        Turn::AsBad if has_new_warning(changes, change) => {
            format!("{after}, as before; NEW WARNING")
        }
        Turn::AsBad => format!("{after}, as before"),

        Turn::NewAndBad if !change.after.is_some_and(Found::is_bad) => "FAILS (new)".into(),
        Turn::New | Turn::NewAndBad => format!("{after} (new)"),

        // The result is the same, but the guarantee's Rule was edited.
        Turn::Same if !is_unchanged(changes, change) => format!("{after}, as edited"),
        Turn::Same => after,
    }
}

/// Whether the change brings a warning about the event of this result.
fn has_new_warning(changes: &Changes, change: &Change) -> bool {
    let Some(event) = change.event else { return false };
    let new_indices = change.findings.iter().filter(|index| !changes.has_old_cause(**index));
    new_indices
        .map(|index| &changes.findings[*index].finding)
        .filter(|finding| !finding.is_hint && finding.accepted.is_none())
        .any(|finding| finding.severity == Severity::Warning && finding.events.contains(&event))
}

fn keeps_only_earlier_writes(changes: &Changes, change: &Change) -> bool {
    let is_shown = matches!(change.turn, Turn::Worse | Turn::Better | Turn::Accepted);
    is_shown && change.after == Some(Found::Fate(Fate::Keeps)) && changes.loses_in_flight(change)
}

/// Describes the result of one version. The text is empty if that version has no result.
fn result_label(change: &Change, result: Option<Found>) -> String {
    let is_failover = change.event.is_some_and(|event| event.traits().master_fault.is_some());
    match result {
        Some(Found::Fate(Fate::Waits)) if is_failover => {
            "waits for its master, then keeps all writes".into()
        }
        Some(result) => result.to_string(),
        None => String::new(),
    }
}

fn describe_worse(change: &Change, before: &str, after: String) -> String {
    if change.is_of_guarantee() && change.before.is_none() {
        format!("{after} (new)")
    } else if change.is_of_guarantee() && !change.fate_got_worse() {
        // For example, it is violated in both versions, but now at an earlier step.
        format!("{after} in a new way")
    } else if change.after.is_none() {
        // The base has a result for a failover, and the new version has none.
        "no replica can take over any more".into()
    } else if change.after == Some(Found::Fate(Fate::NotTried)) {
        // The event did not run, so only a finding, such as a predicted loss, makes it worse.
        "NEW ERROR".into()
    } else if change.fate_got_worse() {
        transition(before, after)
    } else {
        format!("{after}, with a NEW ERROR")
    }
}

/// Describes a result that could not be compared with that of the base.
fn describe_unknown(change: &Change, before: &str, after: String) -> String {
    let was_tried = change.after != Some(Found::Fate(Fate::NotTried));
    if change.is_predicted_loss {
        "UNDECIDED".into()
    } else if change.after == Some(Found::Fate(Fate::NeverStarts)) {
        "not tested: NEVER STARTS".into()
    } else if before == after && was_tried && !change.findings.is_empty() {
        // Both runs gave the same result, but there are findings, such as a worker that could not
        // be tested. Showing only `keeps all writes` would look like a pass.
        "not tested".into()
    } else if change.before.is_none() {
        format!("{after} (new)")
    } else {
        transition(before, after)
    }
}

fn transition(before: &str, after: String) -> String {
    if before == after { after } else { format!("{before} → {after}") }
}

/// The lines for the results that did not change. Long lists are counted.
fn unchanged_lines(changes: &Changes, unchanged_results: &[&Change]) -> Vec<String> {
    let (untested, good): (Vec<&Change>, Vec<&Change>) =
        unchanged_results.iter().copied().partition(|change| is_untested(change));
    let mut lines = Vec::new();
    for (label, results) in [("as good as before", good), ("not tested, as before", untested)] {
        let Some(first) = results.first() else { continue };
        let noun = if first.is_of_guarantee() { "guarantee" } else { "event" };
        let names: Vec<String> = results.iter().map(|change| row_label(changes, change)).collect();
        lines.push(format!(
            "{label}: {}",
            if names.len() > MAX_LISTED_NAMES {
                plural(names.len(), noun)
            } else {
                names.join(", ")
            }
        ));
    }
    lines
}

/// Whether a result is the same as before, and so needs no row of its own. A guarantee whose Rule
/// was edited always gets a row, because it may now hold only by promising less.
pub(super) fn is_unchanged(changes: &Changes, change: &Change) -> bool {
    change.turn == Turn::Same && !changes.edited_rules().contains(&change.subject.as_str())
}

pub(super) fn is_untested(change: &Change) -> bool {
    matches!(
        change.after,
        Some(Found::Standing(Standing::NotProven | Standing::Undecided | Standing::Broken))
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::{
        Verdict,
        survival::{Event, Survival},
    };

    fn describe(before: &Survival, after: &Survival) -> String {
        let [before, after] = [before, after].map(|result| Verdict::of_events([result.clone()]));
        let mut changes = Changes::default();
        changes.add_events("compose.yaml", &before, &after);
        describe_change(&changes, &changes.changes[0])
    }

    #[test]
    fn an_old_loss_does_not_hide_a_new_warning() {
        let losing = Survival::sample(Event::NodeRebooted, Fate::Loses, None);
        let mut stays_down = losing.clone().with("stays-down", Severity::Warning, "It stays down.");
        stays_down.details.findings[0].events = vec![Event::NodeRebooted];

        assert_eq!(describe(&losing, &stays_down), "LOSES writes, as before; NEW WARNING");
        assert_eq!(describe(&stays_down, &stays_down), "LOSES writes, as before");
    }
}
