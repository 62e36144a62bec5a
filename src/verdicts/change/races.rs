//! A difference that a race can cause counts only if it repeats.

use super::{Change, Changes, Found, Turn};
use crate::{
    survival::{Event, Fate},
    verdicts::rule_ids,
};
use std::collections::BTreeSet;

impl Changes {
    /// Returns the indices of a system's regressions that timing may have caused. `is_single` says
    /// whether a subject has only one pod.
    pub(crate) fn possible_races(
        &self,
        system: &str,
        is_single: impl Fn(&str) -> bool,
    ) -> Vec<usize> {
        let mut indices = Vec::new();
        for (index, change) in self.changes.iter().enumerate() {
            let is_regression = change.system == system && change.turn == Turn::Worse;
            if is_regression && self.may_be_race(change, &is_single) {
                indices.push(index);
            }
        }
        indices
    }

    fn may_be_race(&self, change: &Change, is_single: &impl Fn(&str) -> bool) -> bool {
        let was_tried = !matches!(change.after, None | Some(Found::Fate(Fate::NotTried)));
        if !was_tried || self.is_blocked(change) {
            return false;
        }

        // These events are too costly to repeat, and the comparison allows for their races.
        if Event::from_words(&change.what).is_some_and(Event::is_on_request) {
            return false;
        }

        let pods_overlap = change
            .findings
            .iter()
            .any(|index| self.findings[*index].finding.id == rule_ids::PODS_OVERLAP);
        pods_overlap || !is_single(&change.subject)
    }

    /// Returns the turn of the same guarantee or event in this comparison, or the worst one if it
    /// ran several times. `None` if it did not run.
    pub(crate) fn turn_of(&self, change: &Change) -> Option<Turn> {
        let same = self
            .changes
            .iter()
            .filter(|other| other.subject == change.subject && other.what == change.what);
        same.map(|other| other.turn).min()
    }

    /// Names the possible races with these indices, which stay worse because another regression has
    /// decided the exit code.
    pub(crate) fn add_unrepeated(&mut self, indices: impl Iterator<Item = usize>) {
        let changes = indices.map(|index| &self.changes[index]);
        let names: BTreeSet<String> = changes
            .map(|change| self.in_input_terms(&change.system, change.short_name()))
            .collect();
        if !names.is_empty() {
            self.remarks.push(format!(
                "worse in one run and not repeated, so a race may be the cause: {}",
                Vec::from_iter(names).join(", ")
            ));
        }
    }

    /// Withdraws the result with this index, unless it is worse in a new run of both versions too.
    pub(crate) fn confirm(&mut self, index: usize, again: &Self) {
        let change = &self.changes[index];
        let (turn, why) = match again.turn_of(change) {
            Some(Turn::Worse) => return,
            None | Some(Turn::Unknown | Turn::Gone) => {
                (Turn::Unknown, "could not be repeated; run gate again")
            }
            Some(_) => (
                Turn::AsBad,
                "not in the next, so a race decides it; `verify --repeat 10` shows how often",
            ),
        };

        let Change { system, subject, what, .. } = change;
        self.remarks.push(self.in_input_terms(
            system,
            &format!("{subject} in {system}: {what} was worse in one run and {why}"),
        ));
        self.changes[index].turn = turn;
    }
}
