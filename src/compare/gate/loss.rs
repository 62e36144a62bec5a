//! Something that the base provides and the change takes away, as the files alone show it.

use crate::{
    manifest::{ObjectKey, Place},
    verdicts::finding::{Basis, Finding, Fix, Severity},
};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Loss {
    /// An error blocks the change, and an untested one leaves it undecided.
    pub(super) finding: Finding,
    /// Redis cannot start without it. A run would hide that behind a stand-in.
    pub(super) stops_redis: bool,
}

impl Loss {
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
            ..Finding::warning(id, subject.to_string(), text, Some(place))
        };
        let finding = Finding {
            severity,
            basis: Basis::Predicted,
            fix: Some(Fix::advice(fix.to_owned(), true)),
            ..finding
        };
        Self { finding, stops_redis: false }
    }
}
