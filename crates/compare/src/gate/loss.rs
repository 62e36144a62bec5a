//! A finding of `gate` about something that the manifests provide before a change and no longer
//! after it, such as a volume. It is predicted from the manifests alone, without a run.

use redis_conformance_manifest::{ObjectKey, Place};
use redis_conformance_verdicts::finding::{Basis, Finding, Fix, Severity};

/// Something that the change takes away from a Redis or its clients.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct PredictedLoss {
    /// With the severity `Error`, the finding blocks the change. With `Untested`, `gate` reports
    /// that it cannot decide.
    pub(super) finding: Finding,
    /// Whether Redis cannot start without the lost object. A run would hide that, because it makes
    /// up a placeholder for the missing object.
    pub(super) stops_redis: bool,
}

impl PredictedLoss {
    /// Creates a loss that does not keep Redis from starting. `fix` is the advice to the user.
    pub(super) fn new(
        rule_id: &str,
        severity: Severity,
        subject: &ObjectKey,
        place: Place,
        text: String,
        fix: &str,
    ) -> Self {
        let safe_for_existing_data = true;
        let finding = Finding {
            title: redis_conformance_rules::title(rule_id),
            severity,
            basis: Basis::Predicted,
            fix: Some(Fix::advice(fix.to_owned(), safe_for_existing_data)),
            ..Finding::warning(rule_id, subject.to_string(), text, Some(place))
        };
        Self { finding, stops_redis: false }
    }
}
