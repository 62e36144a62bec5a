//! Renders the findings of a comparison that only the verbose report shows.

use crate::{
    report::{
        diagnostic, shared,
        style::{Paint, Style},
    },
    verdicts::{Reported, change::Changes},
};
use std::fmt::Write as _;

/// The findings with these indices.
pub(super) fn findings_at(changes: &Changes, indices: &[usize]) -> Vec<Reported> {
    indices.iter().map(|index| changes.findings[*index].clone()).collect()
}

/// Renders all findings that are not `shown`. They are numbered after the shown ones, so that those
/// keep the numbers they have in the terminal.
pub(super) fn text(changes: &Changes, shown: &[usize], style: &Style) -> String {
    let left_out = (0..changes.findings.len()).filter(|index| !shown.contains(index));
    let (old, new): (Vec<usize>, Vec<usize>) = left_out.partition(|index| changes.is_old(*index));
    let mut number = shared::group(&findings_at(changes, shown)).len();

    let mut out = String::new();
    for (heading, indices) in [("More findings", new), ("As before the change", old)] {
        if indices.is_empty() {
            continue;
        }
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, heading));
        let findings = findings_at(changes, &indices);
        for fault in shared::group(&findings) {
            number += 1;
            out.push_str(&diagnostic::text(number, &fault, true, style));
        }
    }
    out
}
