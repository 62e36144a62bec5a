//! Records the tests that a comparison did not run, could not run, or ran once for several
//! deployments.

use super::{Changes, Found, Turn};
use crate::ScenarioResult;

/// The tests of one set of manifests that had not run when the command `gate` ended early.
#[derive(Clone, Debug)]
pub struct NotRun {
    pub system: String,
    /// The guarantees with at least one scenario that did not run.
    pub guarantees: Vec<String>,
    /// The events that did not run, named as for `--event`.
    pub events: Vec<String>,
}

impl Changes {
    /// Records tests that did not run, and drops the good results of their guarantees: a partial
    /// run does not show that a guarantee is as good as before.
    pub fn add_not_run(&mut self, not_run: NotRun) {
        self.changes.retain(|change| {
            let is_unfinished =
                change.system == not_run.system && not_run.guarantees.contains(&change.subject);
            !is_unfinished || !matches!(change.turn, Turn::Same | Turn::Better | Turn::New)
        });
        self.not_run.push(not_run);
    }

    /// Marks a guarantee as undecided, because the change edits something that this scenario
    /// checks, and the scenario cannot run.
    pub fn mark_edited_but_untested(&mut self, system: &str, result: &ScenarioResult) {
        let changes_of_guarantee = self
            .changes
            .iter_mut()
            .filter(|change| change.system == system && change.subject == result.guarantee);
        // Turns are ordered from the worst to the best, so a result that got worse stays so.
        for change in changes_of_guarantee.filter(|change| change.turn > Turn::Unknown) {
            change.turn = Turn::Unknown;
            change.after = Some(Found::Standing(result.outcome.standing()));
            // The guarantee's other scenarios may have held at the base, but this one had no
            // verdict there either.
            if change.before.is_some_and(|before| !before.is_bad()) {
                change.before = change.after;
            }
            change.why = vec![format!(
                "the change edits what it checks, and it cannot run: {}",
                result.first_line_of_reason()
            )];
        }
    }

    /// Records that the deployment `follower` uses the results of `leader`.
    pub fn share_run(&mut self, leader: &str, follower: &str) {
        self.deployments_sharing_results
            .entry(leader.to_owned())
            .or_default()
            .push(follower.to_owned());
    }

    /// Whether any result is worse than at the base.
    pub fn has_regression(&self) -> bool {
        self.turned(&[Turn::Worse]).next().is_some()
    }

    /// Whether there is nothing to report: no result fails, is undecided or is accepted, and there
    /// is no new finding.
    pub fn is_uneventful(&self) -> bool {
        let are_settled = self
            .changes
            .iter()
            .all(|change| matches!(change.turn, Turn::Same | Turn::AsBad | Turn::Better));
        let strict = false;
        are_settled && self.undecided.is_empty() && self.findings_to_show(strict).is_empty()
    }
}
