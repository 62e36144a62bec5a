//! A difference that a race can cause counts only if it repeats.

use super::{Change, Changes, Found, Turn};
use crate::{
    survival::{Event, Fate},
    verdicts::rule_ids,
};

impl Changes {
    /// The worse results of a system that timing may have decided. `is_single` says whether a subject has only one pod.
    pub(crate) fn possible_races(&self, system: &str, is_single: impl Fn(&str) -> bool) -> Vec<usize> {
        let may_race = |change: &Change| {
            let overlaps = change.findings.iter().any(|index| self.findings[*index].finding.id == rule_ids::PODS_OVERLAP);
            let has_run = !matches!(change.after, None | Some(Found::Fate(Fate::NotTried))) && !self.is_blocked(change);
            // These events are too costly to repeat, and `Seen::turn` knows their races.
            let is_at_a_limit = Event::from_words(&change.what).is_some_and(Event::is_on_request);
            has_run && !is_at_a_limit && (overlaps || !is_single(&change.subject))
        };
        let worse = self.changes.iter().enumerate().filter(|(_, change)| change.system == system && change.turn == Turn::Worse);
        worse.filter(|(_, change)| may_race(change)).map(|(index, _)| index).collect()
    }

    /// Withdraws those of the `results` that are not worse in a new run of both versions.
    pub(crate) fn confirm(&mut self, results: &[usize], again: &Self) {
        for index in results {
            let Change { system, subject, what, .. } = &self.changes[*index];
            let repeated = again.changes.iter().filter(|other| (&other.subject, &other.what) == (subject, what));
            let (turn, why) = match repeated.map(|other| other.turn).min() {
                Some(Turn::Worse) => continue,
                None | Some(Turn::Unknown | Turn::Gone) => (Turn::Unknown, "could not be repeated; run gate again"),
                Some(_) => (Turn::AsBad, "not in the next, so a race decides it; `verify --repeat 10` shows how often"),
            };
            self.remarks.push(self.worded(system, &format!("{subject} in {system}: {what} was worse in one run and {why}")));
            self.changes[*index].turn = turn;
        }
    }
}
