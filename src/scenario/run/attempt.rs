//! Decides whether a case runs again, and why.

use super::end::End;
use crate::{
    scenario::{
        case::Case,
        steps::{Circumstance, World},
    },
    verdicts::Outcome,
};

/// One run of a case.
#[derive(Clone)]
pub(super) struct Attempt {
    /// The index of the case.
    pub(super) index: usize,
    /// From 1.
    number: usize,
    /// Why an earlier attempt gave no verdict.
    pub(super) stalled: Option<String>,
}

/// Why the result of an attempt does not count.
pub(super) enum Retry {
    /// With the message of the attempt. It happens only once.
    AfterStall(String),
    OnRepairedCopy,
    WithoutExporter,
}

impl Attempt {
    pub(super) fn first(index: usize) -> Self {
        Self { index, number: 1, stalled: None }
    }

    pub(super) fn next(&self, retry: Retry) -> Self {
        let stalled = match retry {
            Retry::AfterStall(message) => Some(message),
            Retry::OnRepairedCopy | Retry::WithoutExporter => self.stalled.clone(),
        };
        Self { index: self.index, number: self.number + 1, stalled }
    }

    /// Why the case must run again after this attempt. The deployment must still be up.
    pub(super) async fn retry(&self, case: &Case, world: &mut World, end: &End) -> Option<Retry> {
        if let Outcome::Broken { message, .. } = &end.outcome
            && end.is_due_to(Circumstance::Stall)
            && self.stalled.is_none()
        {
            return Some(Retry::AfterStall(message.clone()));
        }
        if world.awaits_repair() {
            return Some(Retry::OnRepairedCopy);
        }
        // Each copy shows again which exporters crash.
        let is_first_of_copy = self.number <= 1 + 2 * case.subject.starts.repaired_faults().len();
        let has_crashing_exporter = end.failure.is_some() && world.has_crashing_exporter().await;
        (has_crashing_exporter && is_first_of_copy).then_some(Retry::WithoutExporter)
    }
}

impl Retry {
    /// What the progress shows meanwhile.
    pub(super) fn status(&self) -> &'static str {
        match self {
            Self::AfterStall(_) => "waits to run again after a stall",
            Self::OnRepairedCopy => "waits to run again on a repaired copy",
            Self::WithoutExporter => "waits to run again without the exporter that crashes",
        }
    }
}
