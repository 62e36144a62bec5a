//! Makes the last line of a run name the lost writes that nothing forbids. It changes no exit code.

use super::{Ending, Exit, Outcome, ScenarioResult, Standing, Verdict, id_order};

impl Verdict {
    /// Adds the losses that the run saw to the reason, unless a failure stands for them.
    pub(super) fn with_seen_loss(&self, ending: Ending) -> Ending {
        let is_run_of_events = self.scenarios.iter().all(|scenario| scenario.survival.is_some());
        let at_events = match ending.exit {
            // The reason of such a run is about its writes already.
            Exit::Conformant if is_run_of_events => None,
            Exit::Conformant | Exit::Undecided => self.describe_accepted_loss(),
            Exit::Violated => self.describe_loss_beside_errors(),
            _ => return ending,
        };

        let mut parts = vec![ending.reason];
        parts.extend(self.describe_loss_in_guarantees());
        parts.extend(at_events);
        Ending { exit: ending.exit, reason: parts.join("; ") }
    }

    /// Says that events lost writes and passed. The table names them, and the reason names those
    /// that failed.
    fn describe_loss_beside_errors(&self) -> Option<String> {
        let has_passed_with_loss = self.event_results().any(|(scenario, survival)| {
            let has_loss = survival.loses_earlier_writes() || survival.lost_in_flight().is_some();
            has_loss && scenario.outcome.standing() == Standing::Holds
        });
        has_passed_with_loss.then(|| "other writes are lost".to_owned())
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
    let has_loss = scenario.history.as_ref().is_some_and(|history| history.has_loss());
    has_loss && scenario.survival.is_none() && scenario.outcome == Outcome::Passed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        finding::Severity,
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

    #[test]
    fn the_last_line_names_a_loss_that_no_error_stands_for() {
        let lost = |event| Survival::sample(event, Fate::Loses, None);
        let failed = lost(Event::PodDeleted).with("no-volume", Severity::Error, "It is lost.");
        let verdict = Verdict::of_events([lost(Event::ContainerKilled), failed]);

        let ending = verdict.exit_with_required(false, &[]);
        assert_eq!(ending.exit, Exit::Violated);
        assert_eq!(ending.reason, "1 error (no-volume) at pod-deleted; other writes are lost");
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
