//! A finding about something that the base provides and the change takes away, such as a volume.
//! It is predicted from the manifests alone, without a run.

use crate::{
    manifest::{ObjectKey, Place},
    verdicts::finding::{Basis, Finding, Fix, Severity},
};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct PredictedLoss {
    /// With the severity `Error` it blocks the change. With `Untested` the change is undecided.
    pub(super) finding: Finding,
    /// Redis cannot start without the lost object. A run would hide that, because it replaces the
    /// object with a stand-in.
    pub(super) stops_redis: bool,
}

impl PredictedLoss {
    /// Creates a loss that does not keep Redis from starting. `fix` is the advice to the user.
    pub(super) fn new(
        id: &str,
        severity: Severity,
        subject: &ObjectKey,
        place: Place,
        text: String,
        fix: &str,
    ) -> Self {
        let finding = Finding {
            title: crate::rules::title(id),
            severity,
            basis: Basis::Predicted,
            fix: Some(Fix::advice(fix.to_owned(), true)),
            ..Finding::warning(id, subject.to_string(), text, Some(place))
        };
        Self { finding, stops_redis: false }
    }
}
