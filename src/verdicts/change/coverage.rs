//! Records the tests that a comparison did not run, could not run, or ran once for several
//! deployments.

use super::{Changes, Found, Turn};
use crate::verdicts::ScenarioResult;
use serde::Serialize;

/// The tests of a system or deployment that had not run when the gate ended early.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct NotRun {
    pub(crate) system: String,
    /// The guarantees with at least one scenario that did not run.
    pub(crate) guarantees: Vec<String>,
    /// The events that did not run, named as for `--event`.
    pub(crate) events: Vec<String>,
}

impl Changes {
    /// Records tests that did not run, and drops the good results of their guarantees: a partial
    /// run does not show that a guarantee is as good as before.
    pub(crate) fn add_not_run(&mut self, not_run: NotRun) {
        self.changes.retain(|change| {
            let is_unfinished =
                change.system == not_run.system && not_run.guarantees.contains(&change.subject);
            !is_unfinished || !matches!(change.turn, Turn::Same | Turn::Better | Turn::New)
        });
        self.not_run.push(not_run);
    }

    /// Marks a guarantee as undecided, because the change edits something that this scenario
    /// checks, and the scenario cannot run.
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

    /// Records that the deployment `follower` uses the results of `leader`.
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
