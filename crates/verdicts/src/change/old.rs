//! Tracks the old findings: the problems that the manifests already had before the change.
//!
//! Reports for humans show the new findings, and only give the number of most old ones.

use super::{Changes, Turn};
use crate::{
    Reported, Verdict,
    finding::{Basis, Finding, Severity},
    mask_numbered_words,
    rule_ids::OLD_DATA_NOT_PERSISTENT,
};
use std::collections::BTreeSet;

impl Changes {
    /// Marks each finding at `indices` as old if the base has it too, with at least the same
    /// severity.
    pub(super) fn mark_old_findings(&mut self, indices: &[usize], base: &Verdict) {
        let base_findings = base.findings();
        let base_hints = base.hints();
        for index in indices {
            let new = &self.findings[*index].finding;
            let is_in_base =
                base_findings.iter().any(|old| is_repeat_of_base(new, &old.finding, base));

            // This finding says that the restart which applies the change loses the data. That is
            // nothing new if both versions lose the data whenever the pod is replaced.
            let is_usual_restart_loss = new.id == OLD_DATA_NOT_PERSISTENT
                && self.turned(&[Turn::Better]).all(|change| change.subject != new.subject)
                && base_findings.iter().any(|old| old.finding.subject == new.subject);

            if is_in_base || is_usual_restart_loss {
                self.old_finding_indices.insert(*index);
            }

            let mut old_causes = base_findings.iter().chain(&base_hints);
            if new.is_from_rule() && old_causes.any(|old| old.finding.has_cause_of(new)) {
                self.old_cause_indices.insert(*index);
            }
        }
    }

    /// Marks the cause of each warning as old for which `is_old` holds.
    pub fn mark_old_warnings(&mut self, is_old: impl Fn(&Reported) -> bool) {
        for (index, reported) in self.findings.iter().enumerate() {
            if reported.finding.severity == Severity::Warning && is_old(reported) {
                self.old_cause_indices.insert(index);
            }
        }
    }

    /// Whether the base also has the finding with this index.
    pub fn is_old_finding(&self, index: usize) -> bool {
        self.old_finding_indices.contains(&index)
    }

    /// Whether the base has the cause of this finding too, even if it does less harm there.
    pub fn has_old_cause(&self, index: usize) -> bool {
        self.is_old_finding(index) || self.old_cause_indices.contains(&index)
    }

    /// Whether the finding can explain a result. A warning that is only predicted cannot.
    fn is_cause(&self, index: usize) -> bool {
        let finding = &self.findings[index].finding;
        finding.basis == Basis::Observed || finding.severity > Severity::Warning
    }

    /// Returns the indices of the findings that a report shows: those that are new or accepted, and
    /// those that explain a failing, undecided or accepted result. A regression with a new cause
    /// needs no old one. With `strict`, every bad result fails.
    pub fn findings_to_show(&self, strict: bool) -> Vec<usize> {
        let mut of_deciding_results: BTreeSet<usize> = BTreeSet::new();
        for change in &self.changes {
            let is_new_cause =
                |index: &usize| self.is_cause(*index) && !self.is_old_finding(*index);
            if change.turn == Turn::Worse && !strict && change.findings.iter().any(is_new_cause) {
                continue;
            }
            if change.turn.fails(strict) || change.turn.is_open() || change.turn == Turn::Accepted {
                of_deciding_results.extend(&change.findings);
            }
        }

        let mut shown = Vec::new();
        for (index, reported) in self.findings.iter().enumerate() {
            let finding = &reported.finding;
            let explains_result = self.is_cause(index) && of_deciding_results.contains(&index);
            if !self.is_old_finding(index) || finding.accepted.is_some() || explains_result {
                shown.push(index);
            }
        }
        shown
    }
}

/// Whether `new` is the same finding as `old` of the base, and no more severe.
fn is_repeat_of_base(new: &Finding, old: &Finding, base: &Verdict) -> bool {
    if !old.has_cause_of(new) || old.severity < new.severity {
        return false;
    }

    // All scenarios of a guarantee give their findings its id, so only the text tells them apart.
    let is_from_scenario = base.scenarios.iter().any(|scenario| scenario.guarantee == new.id);
    !is_from_scenario || mask_numbered_words(&old.text) == mask_numbered_words(&new.text)
}
