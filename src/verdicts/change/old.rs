//! Tracks the findings that the base has too. Human-readable reports only count these.

use super::{Changes, Turn};
use crate::verdicts::{
    Verdict,
    finding::{Basis, Finding, Severity},
    mask_numbered_words,
    rule_ids::OLD_DATA_NOT_PERSISTENT,
};
use std::collections::BTreeSet;

impl Changes {
    /// Notes which of these findings the base has, at least as severely.
    pub(super) fn mark_old_findings(&mut self, indices: &[usize], before: &Verdict) {
        let base_findings = before.findings();
        for index in indices {
            let new = &self.findings[*index].finding;
            let is_in_base = base_findings.iter().any(|old| repeats(new, &old.finding, before));

            // An upgrade loses what each new pod of both versions loses.
            let is_as_at_a_restart = new.id == OLD_DATA_NOT_PERSISTENT
                && self.turned(&[Turn::Better]).all(|change| change.subject != new.subject)
                && base_findings.iter().any(|old| old.finding.subject == new.subject);

            if is_in_base || is_as_at_a_restart {
                self.old.insert(*index);
            }
        }
    }

    pub(crate) fn is_old(&self, index: usize) -> bool {
        self.old.contains(&index)
    }

    /// The indices of the findings that are new, or that explain a result which fails, is open or
    /// is accepted.
    pub(crate) fn findings_to_show(&self, strict: bool) -> Vec<usize> {
        let mut deciding: BTreeSet<usize> = BTreeSet::new();
        for change in &self.changes {
            if change.turn.fails(strict) || change.turn.is_open() || change.turn == Turn::Accepted {
                deciding.extend(&change.findings);
            }
        }

        let mut shown = Vec::new();
        for (index, reported) in self.findings.iter().enumerate() {
            let finding = &reported.finding;
            let is_cause = finding.basis == Basis::Observed || finding.severity > Severity::Warning;
            let explains_result = is_cause && deciding.contains(&index);
            if !self.is_old(index) || finding.accepted.is_some() || explains_result {
                shown.push(index);
            }
        }
        shown
    }
}

/// Whether `new` is the same finding as `old` of the base, and no more severe.
fn repeats(new: &Finding, old: &Finding, base: &Verdict) -> bool {
    if !old.has_cause_of(new) || old.severity < new.severity {
        return false;
    }

    // All scenarios of a guarantee give their findings its id, so only the text tells them apart.
    let is_of_scenario = base.scenarios.iter().any(|scenario| scenario.guarantee == new.id);
    !is_of_scenario || mask_numbered_words(&old.text) == mask_numbered_words(&new.text)
}
