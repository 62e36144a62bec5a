//! The findings that the base has too. Reports for people only count them.

use super::{Changes, Turn};
use crate::verdicts::{
    Verdict,
    finding::{Basis, Finding, Severity},
    rule_ids::OLD_DATA_NOT_PERSISTENT,
    without_names,
};
use std::collections::BTreeSet;

impl Changes {
    /// Notes which of these findings the base has, at least as severely.
    pub(super) fn note_old(&mut self, indices: &[usize], before: &Verdict) {
        let of_base = before.findings();
        for index in indices {
            let new = &self.findings[*index].finding;
            // All scenarios of a guarantee give their findings its id.
            let is_of_scenario =
                before.scenarios.iter().any(|scenario| scenario.guarantee == new.id);
            let has_its_text = |old: &Finding| {
                !is_of_scenario || without_names(&old.text) == without_names(&new.text)
            };
            let is_same = |old: &Finding| {
                old.has_cause_of(new) && old.severity >= new.severity && has_its_text(old)
            };
            // An upgrade loses what each new pod of both versions loses.
            let is_as_at_a_restart = new.id == OLD_DATA_NOT_PERSISTENT
                && self.turned(&[Turn::Better]).all(|one| one.subject != new.subject);
            if of_base.iter().any(|old| {
                is_same(&old.finding) || is_as_at_a_restart && old.finding.subject == new.subject
            }) {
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
        let deciding = self.changes.iter().filter(|one| {
            one.turn.fails(strict) || one.turn.is_open() || one.turn == Turn::Accepted
        });
        let deciding: BTreeSet<usize> =
            deciding.flat_map(|one| one.findings.iter().copied()).collect();
        let is_shown = |index: &usize| {
            let finding = &self.findings[*index].finding;
            let is_cause = finding.basis == Basis::Observed || finding.severity > Severity::Warning;
            !self.is_old(*index)
                || finding.accepted.is_some()
                || is_cause && deciding.contains(index)
        };
        (0..self.findings.len()).filter(is_shown).collect()
    }
}
