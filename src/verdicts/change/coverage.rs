//! What a comparison did not run, could not run, or ran once for several deployments.

use super::{Changes, Found, Turn};
use crate::verdicts::ScenarioResult;
use serde::Serialize;

/// What was left of a system or a deployment when the gate ended early.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct NotRun {
    pub(crate) system: String,
    /// Those with at least one scenario that did not run.
    pub(crate) guarantees: Vec<String>,
    /// As `--event` takes them.
    pub(crate) events: Vec<String>,
}

impl Changes {
    /// A guarantee that has not run whole is neither as good as before nor better.
    pub(crate) fn add_not_run(&mut self, not_run: NotRun) {
        self.changes.retain(|change| {
            let is_unfinished =
                change.system == not_run.system && not_run.guarantees.contains(&change.subject);
            !is_unfinished || !matches!(change.turn, Turn::Same | Turn::Better | Turn::New)
        });
        self.not_run.push(not_run);
    }

    /// Leaves a guarantee undecided: this scenario of it cannot run, and the change edits what it
    /// checks.
    pub(crate) fn add_unguarded(&mut self, system: &str, result: &ScenarioResult) {
        let of_guarantee = self
            .changes
            .iter_mut()
            .filter(|change| change.system == system && change.subject == result.guarantee);
        for change in of_guarantee.filter(|change| change.turn > Turn::Unknown) {
            change.turn = Turn::Unknown;
            change.after = Some(Found::Standing(result.outcome.standing()));
            // Its other scenarios may hold, but this one had no verdict at the base either.
            if change.before.is_some_and(|before| !before.is_bad()) {
                change.before = change.after;
            }
            change.why = vec![format!(
                "the change edits what it checks, and it cannot run: {}",
                result.first_line()
            )];
        }
    }

    pub(crate) fn share_run(&mut self, leader: &str, follower: &str) {
        self.shared.entry(leader.to_owned()).or_default().push(follower.to_owned());
    }

    pub(crate) fn has_regression(&self) -> bool {
        self.turned(&[Turn::Worse]).next().is_some()
    }

    /// Whether nothing fails, is open or is accepted, and there is no new finding.
    pub(crate) fn is_uneventful(&self) -> bool {
        let are_settled = self
            .changes
            .iter()
            .all(|change| matches!(change.turn, Turn::Same | Turn::AsBad | Turn::Better));
        are_settled && self.undecided.is_empty() && self.findings_to_show(false).is_empty()
    }
}
