//! Records the findings about things that applying a change takes away, such as a route to Redis.
//!
//! `gate` predicts these losses by comparing the files, and not by running them, so they have no
//! result in the base.

use super::{Change, Changes, Found, Turn};
use crate::{
    Reported,
    finding::{Basis, Severity},
    survival::Fate,
};
use redis_conformance_manifest::normalize_path;

/// Stands in the `what` field of a predicted loss, where other results name their event, such as
/// `pod deleted`.
const APPLYING: &str = "applying the change";

impl Changes {
    /// Adds the finding for a predicted loss. Unless the user has accepted the finding, an error
    /// fails the change, and the severity `Untested` leaves it undecided. A warning gets no result
    /// of its own.
    pub fn add_predicted_loss(&mut self, reported: Reported) {
        let system = reported.system.clone();
        self.findings.push(reported);
        self.add_result_of_prediction(self.findings.len() - 1, system);
    }

    /// Adds a finding that `check` has only after the change, unless a run has judged its cause. An
    /// error fails the change, like a predicted loss.
    pub fn add_prediction(&mut self, reported: Reported) {
        let system = normalize_path(reported.system.as_ref());
        let is_same_cause = |known: &Reported| {
            known.finding.has_cause_of(&reported.finding)
                && normalize_path(known.system.as_ref()) == system
        };
        let Some(index) = self.findings.iter().position(is_same_cause) else {
            return self.add_predicted_loss(reported);
        };
        if reported.finding.severity < Severity::Error || self.is_judged(index) {
            return;
        }

        if self.findings[index].finding.severity < Severity::Error {
            self.findings[index].finding = reported.finding;
        }
        self.old_finding_indices.remove(&index);
        self.old_cause_indices.remove(&index);
        self.add_result_of_prediction(index, reported.system);
    }

    /// Whether the finding already decides a result, or a run has shown that it is no regression:
    /// it is only a warning there, or the base has it too.
    fn is_judged(&self, index: usize) -> bool {
        let finding = &self.findings[index].finding;
        let is_error = finding.severity == Severity::Error;
        if finding.basis == Basis::Observed && (!is_error || self.is_old_finding(index)) {
            return true;
        }
        is_error && self.turned(&[Turn::Worse]).any(|change| change.findings.contains(&index))
    }

    fn add_result_of_prediction(&mut self, finding_index: usize, system: String) {
        let Reported { finding, wording, .. } = &mut self.findings[finding_index];
        if wording.of_compose {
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
                system,
                subject: finding.subject.clone(),
                what: APPLYING.into(),
                event: None,
                before: None,
                after: Some(Found::Fate(Fate::NotTried)),
                turn,
                why: vec![finding.text.clone()],
                place: finding.place.clone(),
                findings: vec![finding_index],
                is_predicted_loss: true,
                question: None,
            });
        }
    }
}
