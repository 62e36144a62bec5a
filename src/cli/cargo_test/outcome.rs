//! The outcome of one test.

use crate::{
    report::{Format, Run, Style},
    scenario::protocol::TestOutcome,
    verdicts::{Exit, Outcome, ScenarioResult},
};
use std::collections::BTreeSet;

impl TestOutcome {
    /// Judges a run that holds only the scenarios of one test.
    pub(super) fn of(run: &Run, is_variant: bool) -> Self {
        let (ending, verdict) = (run.exit(), &run.verdict);
        // The guarantee has a test of its own, so its variants may all be beyond the target.
        let is_optional = is_variant
            && !run.strict
            && verdict
                .scenarios
                .iter()
                .all(|scenario| matches!(scenario.outcome, Outcome::Unsupported { .. }));
        if ending.exit != Exit::Conformant && !is_optional {
            let text = Format::named("text").into_iter();
            return Self::Failed {
                report: text.map(|format| (format.render)(run, &Style::PLAIN)).collect(),
            };
        }
        let limits = verdict.scenarios.iter().filter_map(|scenario| match &scenario.outcome {
            Outcome::Unsupported { capability, reason } => {
                Some(format!("{capability}: {}", reason.replace('\n', " ")))
            }
            _ => None,
        });
        if let untested @ 1.. = limits.clone().count() {
            let limits = Vec::from_iter(limits.collect::<BTreeSet<_>>()).join("; ");
            return Self::Incomplete {
                reason: format!(
                    "{untested} of {} scenarios not tested: {limits}",
                    verdict.scenarios.len()
                ),
            };
        }
        let not_asked: BTreeSet<&str> =
            verdict.scenarios.iter().flat_map(ScenarioResult::not_asked).collect();
        if !not_asked.is_empty() {
            return Self::Incomplete {
                reason: format!(
                    "holds in part: {}",
                    Vec::from_iter(not_asked).join("; ").replace('\n', " ")
                ),
            };
        }
        let qualifiers = verdict
            .guarantees()
            .into_iter()
            .flat_map(|guarantee| guarantee.qualifiers())
            .map(|phrase| format!("holds {phrase}"));
        let tolerated = verdict
            .events()
            .any(|(_, survival)| survival.loses_earlier_writes() || survival.stays_down());
        let warnings = verdict
            .findings()
            .into_iter()
            .map(|reported| format!("{}: {}", reported.finding.label(), reported.finding.text));
        let retries = verdict
            .scenarios
            .iter()
            .flat_map(|scenario| &scenario.retried)
            .map(|reason| format!("ran twice: {reason}"));
        Self::Passed {
            notes: tolerated
                .then_some(ending.reason)
                .into_iter()
                .chain(qualifiers)
                .chain(warnings)
                .chain(retries)
                .collect(),
        }
    }
}
