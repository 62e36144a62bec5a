//! A difference that a race can cause counts only if it repeats.

use super::{Change, Changes, Found, Turn};
use crate::{
    survival::{Event, Fate},
    verdicts::rule_ids,
};
use std::collections::BTreeSet;

impl Changes {
    /// The worse results of a system that timing may have decided. `is_single` says whether a
    /// subject has only one pod.
    pub(crate) fn possible_races(
        &self,
        system: &str,
        is_single: impl Fn(&str) -> bool,
    ) -> Vec<usize> {
        let may_race = |change: &Change| {
            let overlaps = change
                .findings
                .iter()
                .any(|index| self.findings[*index].finding.id == rule_ids::PODS_OVERLAP);
            let has_run = !matches!(change.after, None | Some(Found::Fate(Fate::NotTried)))
                && !self.is_blocked(change);
            // These events are too costly to repeat, and `Seen::turn` knows their races.
            let is_at_a_limit = Event::from_words(&change.what).is_some_and(Event::is_on_request);
            has_run && !is_at_a_limit && (overlaps || !is_single(&change.subject))
        };
        let worse = self
            .changes
            .iter()
            .enumerate()
            .filter(|(_, change)| change.system == system && change.turn == Turn::Worse);
        worse.filter(|(_, change)| may_race(change)).map(|(index, _)| index).collect()
    }

    /// How the same guarantee or event turned out here; the worst if it ran several times.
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
        let names: BTreeSet<String> =
            changes.map(|change| self.worded(&change.system, change.short_name())).collect();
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
        self.remarks.push(self.worded(
            system,
            &format!("{subject} in {system}: {what} was worse in one run and {why}"),
        ));
        self.changes[index].turn = turn;
    }
}
