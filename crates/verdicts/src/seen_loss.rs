//! Makes the last line of a run name the lost writes that nothing forbids. It changes no exit code.

use super::{Ending, Exit, Outcome, ScenarioResult, Verdict, id_order};

impl Verdict {
    /// Adds the losses that the run saw to the reason of an ending without a failure.
    pub(super) fn with_seen_loss(&self, ending: Ending) -> Ending {
        let is_run_of_events = self.scenarios.iter().all(|scenario| scenario.survival.is_some());
        let at_events = match ending.exit {
            // The reason of such a run is about its writes already.
            Exit::Conformant if is_run_of_events => None,
            Exit::Conformant | Exit::Undecided => self.describe_accepted_loss(),
            _ => return ending,
        };

        let mut parts = vec![ending.reason];
        parts.extend(self.describe_loss_in_guarantees());
        parts.extend(at_events);
        Ending { exit: ending.exit, reason: parts.join("; ") }
    }

    fn describe_loss_in_guarantees(&self) -> Option<String> {
        let losing = self.scenarios.iter().filter(|scenario| passes_with_loss(scenario));
        let mut ids: Vec<&str> = losing.map(|scenario| scenario.guarantee.as_str()).collect();
        if ids.is_empty() {
            return None;
        }

        ids.sort_by_cached_key(|id| id_order(id));
        ids.dedup();
        Some(format!("writes are lost in {}", ids.join(", ")))
    }
}

/// Whether the scenario of a guarantee passed although acknowledged writes were lost.
fn passes_with_loss(scenario: &ScenarioResult) -> bool {
    let has_loss = scenario.history.as_ref().is_some_and(|history| history.loss.is_some());
    has_loss && scenario.survival.is_none() && scenario.outcome == Outcome::Passed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        history::{History, Loss, Span},
        survival::{Event, Fate, Survival},
    };

    fn losing_guarantee() -> ScenarioResult {
        let loss = Loss { span: Span::default(), writes: 300, total: true };
        ScenarioResult {
            history: Some(Box::new(History { loss: Some(loss), ..History::default() })),
            ..ScenarioResult::sample("A-2", Outcome::Passed)
        }
    }

    #[test]
    fn the_last_line_names_a_guarantee_that_holds_with_a_loss() {
        let scenarios = vec![ScenarioResult::sample("A-1", Outcome::Passed), losing_guarantee()];
        let ending = Verdict { scenarios, ..Verdict::default() }.exit_with_required(false, &[]);
        assert_eq!(ending.exit, Exit::Conformant);
        assert_eq!(ending.reason, "all 2 guarantees hold; writes are lost in A-2");
    }

    #[rstest::rstest]
    #[case::only_events(None)]
    #[case::beside_a_guarantee(Some(Outcome::Passed))]
    #[case::beside_a_gap(Some(Outcome::Skipped { reason: "left out".into() }))]
    fn the_last_line_names_the_loss_at_an_event_once(#[case] other: Option<Outcome>) {
        let mut verdict =
            Verdict::of_events([Survival::sample(Event::PodDeleted, Fate::Loses, None)]);
        verdict.scenarios.extend(other.map(|outcome| ScenarioResult::sample("A-1", outcome)));

        let reason = verdict.exit_with_required(false, &[]).reason;
        assert_eq!(reason.matches("writes are lost").count(), 1, "{reason}");
    }
}
