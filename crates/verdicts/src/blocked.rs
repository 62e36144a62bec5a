//! Marks and counts the guarantees that are *blocked*: they could not be tried because of another
//! fault, such as a Redis that does not start.
//!
//! A blocked guarantee fails the run as a violated one does, but reports list it separately.

use super::{
    Cause, Guarantee, Outcome, ScenarioResult, Verdict,
    finding::{Finding, GuaranteeGap, Severity},
    step_and_message,
};
use redis_conformance_manifest::Place;

/// Begins the texts about a blocked scenario. It is only written, and never read back.
pub(super) const BLOCKED_LABEL: &str = "blocked: ";

impl ScenarioResult {
    /// Marks a failed scenario as blocked.
    pub fn mark_blocked(&mut self) {
        if matches!(self.outcome, Outcome::Failed { .. }) {
            self.gap = Some(GuaranteeGap::Blocked);
        }
    }

    /// Whether the scenario failed because of a fault that its guarantee is not about.
    pub fn is_blocked(&self) -> bool {
        self.gap == Some(GuaranteeGap::Blocked)
    }

    /// Returns the message of the outcome for a reader, who must see if the scenario is blocked.
    pub fn labelled_message(&self) -> String {
        let (_step, message) = step_and_message(&self.outcome);
        let label = if self.is_blocked() { BLOCKED_LABEL } else { "" };
        format!("{label}{message}")
    }

    /// Returns the first line of the reason why the scenario did not pass.
    pub fn first_line_of_reason(&self) -> &str {
        let reason = match &self.cause {
            Some(cause) => cause.text.as_str(),
            None => {
                let (_step, message) = step_and_message(&self.outcome);
                message
            }
        };
        reason.lines().next().unwrap_or_default()
    }
}

impl Finding {
    /// Returns the finding with which the command `gate` lists a fault that blocks guarantees.
    pub(super) fn blocking_fault(text: &str, place: Option<Place>) -> Self {
        Self {
            severity: Severity::Error,
            blocks_guarantees: true,
            ..Self::warning("blocked", String::new(), text.to_owned(), place)
        }
    }
}

impl<'v> Guarantee<'v> {
    /// Returns the first failed scenario of the guarantee, if all its failed scenarios are blocked.
    pub fn blocked_by(&self) -> Option<&'v ScenarioResult> {
        let scenarios = self.scenarios.iter().copied();
        let mut failed =
            scenarios.filter(|scenario| matches!(scenario.outcome, Outcome::Failed { .. }));
        let first = failed.next()?;
        (first.is_blocked() && failed.all(ScenarioResult::is_blocked)).then_some(first)
    }

    /// Whether the guarantee failed only because of faults that it is not about.
    pub fn is_blocked(&self) -> bool {
        self.blocked_by().is_some()
    }
}

impl Verdict {
    /// Returns the number of blocked guarantees. [`Verdict::counts`] counts them as violated.
    pub fn blocked_count(&self) -> usize {
        self.guarantees().iter().filter(|guarantee| guarantee.is_blocked()).count()
    }

    /// Returns a scenario that passed only because the run took out a crashing container, with that
    /// crash as the cause. A crash that another scenario reports as its failure is skipped. Such a
    /// crash fails the run, although the scenario passed.
    pub fn bypassed_crash(&self) -> Option<(&ScenarioResult, &Cause)> {
        for scenario in &self.scenarios {
            if scenario.outcome == Outcome::Passed
                && let Some(cause) = &scenario.cause
                && !self.is_reported_by_a_scenario(cause)
            {
                return Some((scenario, cause));
            }
        }
        None
    }

    /// Whether a scenario that did not pass has this cause.
    fn is_reported_by_a_scenario(&self, cause: &Cause) -> bool {
        self.scenarios
            .iter()
            .filter(|scenario| scenario.outcome != Outcome::Passed)
            .filter_map(|scenario| scenario.cause.as_ref())
            .any(|reported| reported.text == cause.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Exit, change::Changes};

    fn verdict(scenarios: &[&ScenarioResult]) -> Verdict {
        Verdict { scenarios: scenarios.iter().copied().cloned().collect(), ..Verdict::default() }
    }

    #[test]
    fn no_message_blocks_a_scenario_and_the_mark_survives_json() {
        let mut scenario = ScenarioResult::sample(
            "A-1",
            Outcome::Failed { step: String::new(), message: "blocked: by a proxy".into() },
        );
        assert!(!scenario.is_blocked());
        assert_eq!(scenario.first_line_of_reason(), "blocked: by a proxy");
        scenario.mark_blocked();
        let read: ScenarioResult =
            serde_json::from_value(serde_json::json!(scenario)).expect("a scenario");
        assert!(read.is_blocked() && verdict(&[&read]).findings().is_empty());
    }

    #[test]
    fn a_blocked_guarantee_and_a_bypassed_crash_fail_the_run_and_the_gate() {
        let passed = ScenarioResult::sample("A-1", Outcome::Passed);
        let failed = ScenarioResult::sample(
            "A-1",
            Outcome::Failed { step: String::new(), message: "no pod".into() },
        );
        let mut blocked = failed.clone();
        blocked.mark_blocked();
        let bypassed = ScenarioResult {
            cause: Some(Cause { text: "it crashes".into(), ..Cause::default() }),
            ..passed.clone()
        };
        for (after, reason) in [
            (verdict(&[&blocked]), "1 guarantee is blocked by another fault: A-1"),
            (verdict(&[&blocked, &failed]), "A-1 is violated"),
            (verdict(&[&bypassed]), "it crashes"),
        ] {
            let ending = after.exit(false);
            assert_eq!((ending.exit, ending.reason.as_str()), (Exit::Violated, reason));
            let mut changes = Changes::default();
            changes.add("mcp", &verdict(&[&passed]), &after);
            assert_eq!(changes.exit(false).exit, Exit::Violated, "{reason}");
            assert_eq!(changes.is_blocked(&changes.changes[0]), reason != "A-1 is violated");
        }
    }
}
