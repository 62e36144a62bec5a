//! What a change takes away. The files show it, so it has no result in the base.

use super::{Change, Changes, Found, Turn};
use crate::verdicts::{Reported, finding::Severity, survival::Fate};

/// Stands in the place of an event.
const WHAT: &str = "applying the change";

impl Change {
    pub(crate) fn is_loss(&self) -> bool {
        self.what == WHAT
    }
}

impl Changes {
    /// An error blocks the change and an untested finding leaves it undecided, unless it is
    /// accepted.
    pub(crate) fn add_loss(&mut self, mut reported: Reported) {
        let Reported { finding, system, of_compose, .. } = &mut reported;
        self.of_compose.extend(of_compose.then(|| system.clone()));
        let turn = match finding.severity {
            Severity::Warning => None,
            _ if finding.accepted.is_some() => Some(Turn::Accepted),
            Severity::Untested => Some(Turn::Unknown),
            Severity::Error => Some(Turn::Worse),
        };
        finding.severity =
            if finding.accepted.is_some() { Severity::Warning } else { finding.severity };
        let change = turn.map(|turn| Change {
            system: system.clone(),
            subject: finding.subject.clone(),
            what: WHAT.into(),
            before: None,
            after: Some(Found::Fate(Fate::NotTried)),
            turn,
            why: vec![finding.text.clone()],
            place: finding.place.clone(),
            findings: vec![self.findings.len()],
        });
        self.changes.extend(change);
        self.findings.push(reported);
    }
}
