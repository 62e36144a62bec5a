//! The lines that show a reviewer what a change does to a Rule.

use crate::verdicts::change::{EditKind, RuleEdit};

/// Of each version. The JSON report has all.
const MOST_LINES: usize = 8;

/// More added or removed Rules than this share a line.
const MOST_RULES: usize = 8;

/// The heading and the diff of each edit.
pub(super) fn listed(edits: &[RuleEdit]) -> Vec<(String, Vec<String>)> {
    let mut all = Vec::new();
    for alike in edits.chunk_by(|one, next| one.system == next.system && one.edit == next.edit) {
        let RuleEdit { system, edit, .. } = &alike[0];
        if alike.len() > MOST_RULES && matches!(edit, EditKind::Added | EditKind::Removed) {
            let verb = if *edit == EditKind::Added { "added" } else { "removed" };
            let ids: Vec<&str> = alike.iter().map(|rule| rule.id.as_str()).collect();
            all.push((
                format!("{system}: {} Rules are {verb}: {}", ids.len(), ids.join(", ")),
                Vec::new(),
            ));
        } else {
            all.extend(alike.iter().map(|rule| (heading(rule), diff(rule))));
        }
    }
    all
}

fn heading(RuleEdit { system, id, promise, edit, .. }: &RuleEdit) -> String {
    let what = match edit {
        EditKind::Added => "is added",
        EditKind::Extended => "has more scenarios",
        EditKind::Edited => "is edited",
        EditKind::Reworded => "is reworded",
        EditKind::Moved => "is moved to another Rule or system",
        EditKind::Removed => "is removed, or loses all its scenarios",
        EditKind::DraftAdded => "is added as a draft",
        EditKind::DraftRemoved => "was a draft and is removed",
    };
    format!("{system}: {id} {what}: {promise}")
}

/// Both versions, without the lines that they share at their beginning and their end.
fn diff(RuleEdit { before, after, .. }: &RuleEdit) -> Vec<String> {
    let start = before.iter().zip(after).take_while(|(old, new)| old == new).count();
    let end = before[start..]
        .iter()
        .rev()
        .zip(after[start..].iter().rev())
        .take_while(|(old, new)| old == new)
        .count();
    let mut lines = Vec::new();
    for (sign, version) in [('-', before), ('+', after)] {
        let own = &version[start..version.len() - end];
        lines.extend(own.iter().take(MOST_LINES).map(|line| format!("{sign} {line}")));
        if own.len() > MOST_LINES {
            lines.push(format!("{sign} … and {} more", own.len() - MOST_LINES));
        }
    }
    lines
}
