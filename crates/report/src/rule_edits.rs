//! Shows a reviewer how a change edits the Gherkin `Rule`s, each of which states a guarantee. This
//! is part of the report of `gate`.

use redis_conformance_verdicts::change::{EditKind, RuleEdit};

/// The maximum number of lines shown from each version of a Rule. The JSON report has all of them.
const MAX_DIFF_LINES: usize = 8;

/// If a change adds or removes more Rules than this in one set of manifests, they share a line.
const MAX_LISTED_RULES: usize = 8;

/// Returns the heading and the diff of each edit.
pub(super) fn headings_and_diffs(edits: &[RuleEdit]) -> Vec<(String, Vec<String>)> {
    let mut entries = Vec::new();
    for group in
        edits.chunk_by(|left, right| left.system == right.system && left.edit == right.edit)
    {
        let RuleEdit { system, edit, .. } = &group[0];
        if group.len() > MAX_LISTED_RULES && matches!(edit, EditKind::Added | EditKind::Removed) {
            let verb = if *edit == EditKind::Added { "added" } else { "removed" };
            let ids: Vec<&str> = group.iter().map(|rule| rule.id.as_str()).collect();
            let summary = format!("{system}: {} Rules are {verb}: {}", ids.len(), ids.join(", "));
            entries.push((summary, Vec::new()));
        } else {
            entries.extend(group.iter().map(|rule| (heading(rule), diff(rule))));
        }
    }
    entries
}

fn heading(RuleEdit { system, id, promise, edit, .. }: &RuleEdit) -> String {
    let description = match edit {
        EditKind::Added => "is added",
        EditKind::Extended => "has more scenarios",
        EditKind::Edited => "is edited",
        EditKind::Reworded => "is reworded",
        EditKind::Moved => "is moved to another Rule or system",
        EditKind::Removed => "is removed, or loses all its scenarios",
        EditKind::DraftAdded => "is added as a draft",
        EditKind::DraftRemoved => "was a draft and is removed",
    };
    format!("{system}: {id} {description}: {promise}")
}

/// Returns the old lines with `-` and the new lines with `+`. It omits the lines that both versions
/// share at their beginning and their end.
fn diff(RuleEdit { before, after, .. }: &RuleEdit) -> Vec<String> {
    let common_prefix = before.iter().zip(after).take_while(|(old, new)| old == new).count();
    let before = &before[common_prefix..];
    let after = &after[common_prefix..];
    let from_the_end = before.iter().rev().zip(after.iter().rev());
    let common_suffix = from_the_end.take_while(|(old, new)| old == new).count();

    let mut lines = Vec::new();
    for (sign, version) in [('-', before), ('+', after)] {
        let changed = &version[..version.len() - common_suffix];
        lines.extend(changed.iter().take(MAX_DIFF_LINES).map(|line| format!("{sign} {line}")));
        if changed.len() > MAX_DIFF_LINES {
            lines.push(format!("{sign} … and {} more", changed.len() - MAX_DIFF_LINES));
        }
    }
    lines
}
