//! The lines that show a reviewer what a change does to a Rule.

use crate::verdicts::change::{EditKind, RuleEdit};

/// Of each version. The JSON report has all.
const MOST_LINES: usize = 8;

pub(super) fn heading(RuleEdit { system, id, promise, edit, .. }: &RuleEdit) -> String {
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
pub(super) fn diff(RuleEdit { before, after, .. }: &RuleEdit) -> Vec<String> {
    let start = before.iter().zip(after).take_while(|(old, new)| old == new).count();
    let end = before[start..].iter().rev().zip(after[start..].iter().rev()).take_while(|(old, new)| old == new).count();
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
