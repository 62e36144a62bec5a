//! Renders the findings that only the verbose report of `gate` shows.

use crate::{
    diagnostic, shared,
    style::{Paint, Style},
};
use redis_conformance_verdicts::{Reported, change::Changes};
use std::fmt::Write as _;

/// The findings with these indices.
pub(super) fn findings_at(changes: &Changes, indices: &[usize]) -> Vec<Reported> {
    indices.iter().map(|index| changes.findings[*index].clone()).collect()
}

/// Renders all findings whose index is not in `shown`. They are numbered after the shown findings,
/// which therefore keep the numbers that they have in the short report.
pub(super) fn text(changes: &Changes, shown: &[usize], style: &Style) -> String {
    let left_out = (0..changes.findings.len()).filter(|index| !shown.contains(index));
    let (preexisting, introduced): (Vec<usize>, Vec<usize>) =
        left_out.partition(|index| changes.is_old_finding(*index));
    let mut number = shared::group(&findings_at(changes, shown)).len();

    let names_system = true;
    let mut out = String::new();
    for (heading, indices) in [("More findings", introduced), ("As before the change", preexisting)]
    {
        if indices.is_empty() {
            continue;
        }
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, heading));
        let findings = findings_at(changes, &indices);
        for fault in shared::group(&findings) {
            number += 1;
            out.push_str(&diagnostic::render_finding(number, &fault, names_system, style));
        }
    }
    out
}
