//! Reads the JSON report of a `verify` that `gate` or `fix` has started.

use crate::verdict::{ScenarioResult, Verdict};
use serde::Deserialize;

/// The fields that they use.
#[derive(Deserialize)]
pub(crate) struct Report {
    run: RunOf,
    exit: ExitOf,
    guarantees: Vec<GuaranteeOf>,
    remarks: Vec<String>,
}

#[derive(Deserialize)]
struct RunOf {
    interrupted: bool,
}

#[derive(Deserialize)]
struct ExitOf {
    reason: String,
}

#[derive(Deserialize)]
struct GuaranteeOf {
    scenarios: Vec<ScenarioResult>,
}

impl Report {
    /// Why the run has its exit code.
    pub(crate) fn reason(&self) -> &str {
        &self.exit.reason
    }

    pub(crate) fn into_verdict(self) -> Verdict {
        let scenarios = self.guarantees.into_iter().flat_map(|guarantee| guarantee.scenarios).collect();
        Verdict { scenarios, remarks: self.remarks, interrupted: self.run.interrupted }
    }
}
