//! Records findings about things that applying a change takes away. They come from comparing the
//! files, so they have no result in the base.

use super::{Change, Changes, Found, Turn};
use crate::verdicts::{Reported, finding::Severity, survival::Fate};

/// Shown where other results name their event.
const APPLYING: &str = "applying the change";

impl Change {
    pub(crate) fn is_loss(&self) -> bool {
        self.what == APPLYING
    }
}

impl Changes {
    /// Adds such a finding. Unless it is accepted, an error fails the change and an untested
    /// finding leaves it undecided.
    pub(crate) fn add_loss(&mut self, mut reported: Reported) {
        let Reported { finding, system, of_compose, .. } = &mut reported;
        if *of_compose {
            self.of_compose.insert(system.clone());
        }

        let turn = match finding.severity {
            Severity::Warning => None,
            _ if finding.accepted.is_some() => Some(Turn::Accepted),
            Severity::Untested => Some(Turn::Unknown),
            Severity::Error => Some(Turn::Worse),
        };
        if finding.accepted.is_some() {
            finding.severity = Severity::Warning;
        }

        if let Some(turn) = turn {
            self.changes.push(Change {
                system: system.clone(),
                subject: finding.subject.clone(),
                what: APPLYING.into(),
                before: None,
                after: Some(Found::Fate(Fate::NotTried)),
                turn,
                why: vec![finding.text.clone()],
                place: finding.place.clone(),
                findings: vec![self.findings.len()],
            });
        }
        self.findings.push(reported);
    }
}
