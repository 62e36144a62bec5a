//! Guarantees that could not be tried because of another fault. They fail the run as violated ones
//! do, and reports list them separately.

use super::{
    Cause, Guarantee, Outcome, ScenarioResult, Verdict,
    cause::BLOCKED,
    finding::{Finding, GuaranteeGap, Severity},
    step_and_message,
};
use crate::manifest::Place;

impl ScenarioResult {
    /// Marks a failed scenario as blocked.
    pub(crate) fn block(&mut self) {
        if !self.is_blocked()
            && let Outcome::Failed { message, .. } = &mut self.outcome
        {
            message.insert_str(0, BLOCKED);
            self.gap = Some(GuaranteeGap::Blocked);
        }
    }

    /// Whether it failed by a fault that its guarantee is not about.
    pub(crate) fn is_blocked(&self) -> bool {
        self.gap == Some(GuaranteeGap::Blocked)
    }

    /// Returns the first line of the reason why the scenario did not pass.
    pub(super) fn first_line(&self) -> &str {
        let reason = match &self.cause {
            Some(cause) => cause.text.as_str(),
            None => step_and_message(&self.outcome).1,
        };
        reason.lines().next().unwrap_or_default()
    }
}

impl Finding {
    /// A fault that blocks guarantees, as `gate` lists it.
    pub(super) fn blocker(text: &str, place: Option<Place>) -> Self {
        Self {
            severity: Severity::Error,
            gap: Some(GuaranteeGap::Blocked),
            ..Self::warning("blocked", String::new(), text.to_owned(), place)
        }
    }
}

impl<'v> Guarantee<'v> {
    /// Its first failed scenario, if all that failed are blocked.
    pub(crate) fn blocked_by(&self) -> Option<&'v ScenarioResult> {
        let scenarios = self.scenarios.iter().copied();
        let mut failed =
            scenarios.filter(|scenario| matches!(scenario.outcome, Outcome::Failed { .. }));
        let first = failed.next()?;
        (first.is_blocked() && failed.all(ScenarioResult::is_blocked)).then_some(first)
    }

    /// Whether it failed only by faults that it is not about.
    pub(crate) fn is_blocked(&self) -> bool {
        self.blocked_by().is_some()
    }
}

impl Verdict {
    /// How many guarantees are blocked. [`Verdict::counts`] has them among the violated ones.
    pub(crate) fn blocked(&self) -> usize {
        self.guarantees().iter().filter(|guarantee| guarantee.is_blocked()).count()
    }

    /// A scenario that passed only without a crashing container, if no scenario failed by that
    /// crash. The run fails all the same.
    pub(crate) fn bypassed_fault(&self) -> Option<(&ScenarioResult, &Cause)> {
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
    use crate::verdicts::{Exit, change::Changes};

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
        scenario.block();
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
        blocked.block();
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
