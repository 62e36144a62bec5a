//! Guarantees that could not be tried because of another fault. They fail the run as violated ones
//! do, and reports name them apart.

use super::{
    Cause, Guarantee, Outcome, ScenarioResult, Verdict,
    cause::BLOCKED,
    finding::{Finding, Gap, Severity},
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
            self.gap = Some(Gap::Blocked);
        }
    }

    /// Whether it failed by a fault that its guarantee is not about.
    pub(crate) fn is_blocked(&self) -> bool {
        self.gap == Some(Gap::Blocked)
    }

    /// Why it did not pass.
    pub(super) fn first_line(&self) -> &str {
        self.cause
            .as_ref()
            .map_or(step_and_message(&self.outcome).1, |cause| &cause.text)
            .lines()
            .next()
            .unwrap_or_default()
    }
}

impl Finding {
    /// A fault that blocks guarantees, as `gate` lists it.
    pub(super) fn blocker(text: &str, place: Option<Place>) -> Self {
        Self {
            severity: Severity::Error,
            gap: Some(Gap::Blocked),
            ..Self::warning("blocked", String::new(), text.to_owned(), place)
        }
    }
}

impl<'v> Guarantee<'v> {
    /// Its first failed scenario, if all that failed are blocked.
    pub(crate) fn blocked_by(&self) -> Option<&'v ScenarioResult> {
        let failed = || {
            self.scenarios
                .iter()
                .copied()
                .filter(|scenario| matches!(scenario.outcome, Outcome::Failed { .. }))
        };
        failed().next().filter(|_| failed().all(ScenarioResult::is_blocked))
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
        let caused = || {
            self.scenarios.iter().filter_map(|scenario| Some((scenario, scenario.cause.as_ref()?)))
        };
        let is_reported = |cause: &Cause| {
            caused().any(|(other, its)| other.outcome != Outcome::Passed && its.text == cause.text)
        };
        caused()
            .find(|(scenario, cause)| scenario.outcome == Outcome::Passed && !is_reported(cause))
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
