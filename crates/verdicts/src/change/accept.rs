//! Applies the `accept:` entries of the config file to a comparison, and suggests the entries that
//! would let a change pass. Both get their ids from one function, so that they agree.
//!
//! A [`Change`] is the result of one event or one guarantee in both versions. A result is *open* if
//! its effect on the data is unknown.

use super::{Change, Changes, Found, Turn};
use crate::finding::{Basis, Severity};
use redis_conformance_observation::result::Fate;
use std::{collections::BTreeSet, path::Path};

/// The id that accepts a result or a file that could not be tested.
const NOT_TESTED: &str = "not-tested";
/// The id that accepts the removal of a Redis.
const REDIS_REMOVED: &str = "redis-removed";

impl Changes {
    /// Returns the ids that the config file must list to accept a result: those of its causes, or
    /// else that of its guarantee or its event.
    fn ids_to_accept<'c>(&'c self, change: &'c Change) -> Vec<&'c str> {
        let mut indices: Vec<usize> = Vec::new();
        for index in &change.findings {
            let finding = &self.findings[*index].finding;
            // A warning that was only predicted from the manifests has not caused this result. An
            // accepted finding still counts, because accepting it has made it a warning.
            let is_cause = finding.basis == Basis::Observed
                || finding.severity > Severity::Warning
                || finding.accepted.is_some();
            if is_cause {
                indices.push(*index);
            }
        }

        // Beside a new cause, those that the base has too need no entry.
        if indices.iter().any(|index| !self.is_old_finding(*index)) {
            indices.retain(|index| !self.is_old_finding(*index));
        }
        let causes: Vec<&str> =
            indices.iter().map(|index| self.findings[*index].finding.id.as_str()).collect();

        match (change.turn, change.after.or(change.before)) {
            // The result is that of a guarantee, whose id is the subject.
            (_, Some(Found::Standing(_))) => vec![&change.subject],
            (Turn::Gone, _) => vec![REDIS_REMOVED],
            (Turn::Unknown, _) if !change.is_explained_by_findings() => vec![NOT_TESTED],
            // Without causes, the id is the name of the event: `pod deleted` becomes `pod-deleted`.
            _ if causes.is_empty() => {
                vec![change.event.map_or(change.what.as_str(), |event| event.name())]
            }
            _ => causes,
        }
    }

    /// Returns the entries that would let the change pass. Each is an id and the path of the
    /// manifests that it applies to; `None` stands for all manifests.
    pub fn suggested_accept_entries(&self, strict: bool) -> BTreeSet<(&str, Option<&str>)> {
        if self.error.is_some() {
            return BTreeSet::new();
        }

        let mut entries = BTreeSet::new();
        let has_untested_files = !self.undecided.is_empty();
        if has_untested_files {
            entries.insert((NOT_TESTED, None));
        }

        for change in &self.changes {
            let blocks_the_change = change.turn.fails(strict) || change.turn.is_open();
            if !blocks_the_change {
                continue;
            }

            // The manifests at `.` are the whole folder, so their entry needs no path.
            let path = if change.system == "." { None } else { Some(change.system.as_str()) };
            for id in self.ids_to_accept(change) {
                let is_accepted_everywhere = has_untested_files && id == NOT_TESTED;
                if !is_accepted_everywhere {
                    entries.insert((id, path));
                }
            }
        }

        entries.iter().copied().filter(|&(id, path)| !is_covered(&entries, id, path)).collect()
    }

    /// Accepts every failing or undecided result whose ids all have a reason. `reason_for` looks up
    /// the user's reason for an id and a path.
    pub fn accept(&mut self, reason_for: impl Fn(&str, Option<&str>) -> Option<String>) {
        for index in 0..self.changes.len() {
            let change = &self.changes[index];
            let Some(remarks) = self.acceptance_remarks(change, &reason_for) else { continue };
            // A result that fails only with `--strict` can be accepted too.
            let strict = true;
            if change.turn.fails(strict) || change.turn.is_open() {
                self.remarks.extend(remarks);
                self.changes[index].turn = Turn::Accepted;
            }
        }

        if let Some(reason) = reason_for(NOT_TESTED, None) {
            self.accept_untested_files(&reason);
        }
    }

    /// Returns a remark for each id of the result, or `None` if any of them is not accepted.
    fn acceptance_remarks(
        &self,
        change: &Change,
        reason_for: &impl Fn(&str, Option<&str>) -> Option<String>,
    ) -> Option<Vec<String>> {
        let mut remarks = Vec::new();
        for id in self.ids_to_accept(change) {
            let reason = reason_for(id, Some(&change.system))?;
            remarks.push(format!("{id} is accepted for {}: {reason}", change.system));
        }
        Some(remarks)
    }

    /// Turns the manifests that could not be tested into one accepted result.
    fn accept_untested_files(&mut self, reason: &str) {
        let why = std::mem::take(&mut self.undecided);
        if why.is_empty() {
            return;
        }

        for untested_reason in &why {
            self.accept_edits(untested_reason);
        }
        self.remarks.push(format!("{NOT_TESTED} is accepted: {reason}"));
        self.changes.push(Change {
            system: "the change".to_owned(),
            subject: "untested files".to_owned(),
            what: "every event".to_owned(),
            event: None,
            before: None,
            after: Some(Found::Fate(Fate::NotTried)),
            turn: Turn::Accepted,
            why,
            place: None,
            findings: Vec::new(),
            is_predicted_loss: false,
            question: None,
        });
    }
}

/// Whether a parent folder of `path` has an entry for `id`. An entry also covers the overlays below
/// its path.
fn is_covered(entries: &BTreeSet<(&str, Option<&str>)>, id: &str, path: Option<&str>) -> bool {
    let Some(path) = path else { return false };
    for parent in Path::new(path).ancestors().skip(1) {
        // The last ancestor is the empty path. It becomes `None`: the entry for all manifests.
        let parent = parent.to_str().filter(|parent| !parent.is_empty());
        if entries.contains(&(id, parent)) {
            return true;
        }
    }
    false
}
