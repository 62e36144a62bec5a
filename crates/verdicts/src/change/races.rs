//! Finds the regressions that a race may have caused. Such a regression counts only if it repeats.
//!
//! Each [`Change`] holds both results of one event or one guarantee. A regression is a result with
//! the turn `Worse`. Its subject is the Redis workload or the guarantee.

use super::{Change, Changes, Found, Turn};
use crate::rule_ids;
use redis_conformance_observation::{events::Event, result::Fate};
use std::collections::BTreeSet;

impl Changes {
    /// Returns the indices of a system's regressions that timing may have caused.
    /// `is_deterministic` says whether the run has left timing nothing to decide.
    pub fn possible_races(
        &self,
        system: &str,
        is_deterministic: impl Fn(&Change) -> bool,
    ) -> Vec<usize> {
        let mut indices = Vec::new();
        for (index, change) in self.changes.iter().enumerate() {
            let is_regression = change.system == system && change.turn == Turn::Worse;
            if is_regression && self.may_be_race(change, &is_deterministic) {
                indices.push(index);
            }
        }
        indices
    }

    fn may_be_race(&self, change: &Change, is_deterministic: &impl Fn(&Change) -> bool) -> bool {
        let was_tried = !matches!(change.after, None | Some(Found::Fate(Fate::NotTried)));
        if !was_tried || self.is_blocked(change) {
            return false;
        }

        if self.misses_a_time_limit(change) {
            return true;
        }

        // The events that run only on request are too costly to repeat, and their comparison
        // already allows for races.
        let event = change.event;
        if event.is_some_and(Event::is_opt_in) {
            return false;
        }

        let pods_overlap = change
            .findings
            .iter()
            .any(|index| self.findings[*index].finding.id == rule_ids::PODS_OVERLAP);
        pods_overlap || !is_deterministic(change)
    }

    /// Whether the change keeps the earlier writes, and a measured time is over its limit.
    /// A busy machine can cause that, with any number of pods.
    fn misses_a_time_limit(&self, change: &Change) -> bool {
        let time_limits = [rule_ids::OUTAGE_TOO_LONG, rule_ids::LOSS_TOO_LARGE];
        let mut ids = change.findings.iter().map(|index| self.findings[*index].finding.id.as_str());
        let keeps_writes = change.after == Some(Found::Fate(Fate::Keeps));
        keeps_writes && ids.any(|id| time_limits.contains(&id))
    }

    /// Returns the turn that this comparison has for the guarantee or event of `change`, which
    /// comes from another comparison. Of several runs, the worst turn counts. Returns `None` if
    /// there was no run.
    pub fn turn_of(&self, change: &Change) -> Option<Turn> {
        let same_test_results = self
            .changes
            .iter()
            .filter(|other| other.subject == change.subject && other.what == change.what);
        same_test_results.map(|other| other.turn).min()
    }

    /// Adds a remark that names the possible races at `indices`. They were not repeated and stay
    /// regressions, because another regression has already decided the exit code.
    pub fn note_unrepeated_races(&mut self, indices: impl Iterator<Item = usize>) {
        let changes = indices.map(|index| &self.changes[index]);
        let names: BTreeSet<String> = changes.map(|change| self.name_of(change)).collect();
        if !names.is_empty() {
            self.remarks.push(format!(
                "worse in one run and not repeated, so a race may be the cause: {}",
                Vec::from_iter(names).join(", ")
            ));
        }
    }

    /// Withdraws the regression at `index`, unless `repeated` has it too. `repeated` compares a new
    /// run of both versions.
    pub fn withdraw_unless_repeated(&mut self, index: usize, repeated: &Self) {
        let change = &self.changes[index];
        let (turn, explanation) = match repeated.turn_of(change) {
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
        let event_or_guarantee =
            if change.is_of_guarantee() { what.clone() } else { self.name_of(change) };
        self.remarks.push(self.with_written_names(
            system,
            &format!(
                "{subject} in {system}: {event_or_guarantee} was worse in one run and {explanation}"
            ),
        ));
        self.changes[index].turn = turn;
    }
}
