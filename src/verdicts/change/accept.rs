//! The entries of `accept:` that let a change pass. One function names them, for the report and for
//! the decision.

use super::{Change, Changes, Found, Turn};
use crate::{
    survival::Event,
    verdicts::finding::{Basis, Finding, Severity},
};
use std::{collections::BTreeSet, path::Path};

const NOT_TESTED: &str = "not-tested";
const REMOVED: &str = "redis-removed";

impl Changes {
    /// The ids that accept a result: those of its causes, or else of its guarantee or event.
    fn ids<'c>(&'c self, change: &'c Change) -> Vec<&'c str> {
        let is_cause = |finding: &&Finding| {
            finding.basis == Basis::Observed
                || finding.severity > Severity::Warning
                || finding.accepted.is_some()
        };
        let causes =
            change.findings.iter().map(|index| &self.findings[*index].finding).filter(is_cause);
        let causes: Vec<&str> = causes.map(|finding| finding.id.as_str()).collect();
        match (change.turn, change.after.or(change.before)) {
            (_, Some(Found::Standing(_))) => vec![&change.subject],
            (Turn::Gone, _) => vec![REMOVED],
            (Turn::Unknown, _) if !change.is_loss() => vec![NOT_TESTED],
            _ if causes.is_empty() => vec![
                Event::from_words(&change.what).map_or(change.what.as_str(), |event| event.name()),
            ],
            _ => causes,
        }
    }

    /// The entries that would let the change pass: an id, and the manifests that it is for.
    pub(crate) fn to_accept(&self, strict: bool) -> BTreeSet<(&str, Option<&str>)> {
        if self.error.is_some() {
            return BTreeSet::new();
        }
        let everywhere = self.undecided.first().map(|_| NOT_TESTED);
        let mut entries: BTreeSet<_> = everywhere.iter().map(|id| (*id, None)).collect();
        for change in
            self.changes.iter().filter(|change| change.turn.fails(strict) || change.turn.is_open())
        {
            let path = Some(change.system.as_str()).filter(|path| *path != ".");
            entries.extend(
                self.ids(change)
                    .into_iter()
                    .filter(|id| everywhere != Some(*id))
                    .map(|id| (id, path)),
            );
        }

        // An entry also covers the overlays below its path.
        let is_covered = |id: &str, path: &str| {
            let mut above = Path::new(path).ancestors().skip(1);
            above.any(|folder| {
                entries.contains(&(id, folder.to_str().filter(|folder| !folder.is_empty())))
            })
        };
        entries
            .iter()
            .copied()
            .filter(|(id, path)| !path.is_some_and(|path| is_covered(id, path)))
            .collect()
    }

    /// Lets everything pass whose ids all have a `reason`.
    pub(crate) fn accept(&mut self, reason: impl Fn(&str, Option<&str>) -> Option<String>) {
        for index in 0..self.changes.len() {
            let change = &self.changes[index];
            let remark = |id| {
                Some(format!(
                    "{id} is accepted for {}: {}",
                    change.system,
                    reason(id, Some(&change.system))?
                ))
            };
            let remarks: Option<Vec<String>> = self.ids(change).into_iter().map(remark).collect();
            if let Some(remarks) =
                remarks.filter(|_| change.turn.fails(true) || change.turn.is_open())
            {
                self.remarks.extend(remarks);
                self.changes[index].turn = Turn::Accepted;
            }
        }
        let Some(reason) = reason(NOT_TESTED, None) else { return };
        let why: Vec<String> = std::mem::take(&mut self.undecided);
        if !why.is_empty() {
            self.remarks.push(format!("{NOT_TESTED} is accepted: {reason}"));
            let [system, subject, what] =
                ["the change", "untested files", "every event"].map(str::to_owned);
            let after = Some(Found::Fate(crate::survival::Fate::NotTried));
            self.changes.push(Change {
                system,
                subject,
                what,
                before: None,
                after,
                turn: Turn::Accepted,
                why,
                place: None,
                findings: Vec::new(),
            });
        }
    }
}
