//! Records the findings about things that applying a change takes away, such as a route to Redis.
//!
//! `gate` compares two versions of the manifests: the base and the change. It predicts these losses
//! by comparing the files, and not by running them, so they have no result in the base.

use super::{Change, Changes, Found, Turn};
use crate::{Reported, finding::Severity, survival::Fate};

/// Stands in the `what` field of a predicted loss, where other results name their event, such as
/// `pod deleted`.
const APPLYING: &str = "applying the change";

impl Change {
    /// Whether this result was added for a predicted loss, and does not come from a run.
    pub fn is_predicted_loss(&self) -> bool {
        self.what == APPLYING
    }
}

impl Changes {
    /// Adds the finding for a predicted loss. Unless the user has accepted the finding, an error
    /// fails the change, and the severity `Untested` leaves it undecided. A warning gets no result
    /// of its own.
    pub fn add_predicted_loss(&mut self, mut reported: Reported) {
        let Reported { finding, system, of_compose: is_from_compose, .. } = &mut reported;
        if *is_from_compose {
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
            let finding_index = self.findings.len();
            self.changes.push(Change {
                system: system.clone(),
                subject: finding.subject.clone(),
                what: APPLYING.into(),
                before: None,
                after: Some(Found::Fate(Fate::NotTried)),
                turn,
                why: vec![finding.text.clone()],
                place: finding.place.clone(),
                findings: vec![finding_index],
            });
        }
        self.findings.push(reported);
    }
}
