//! Records the tests that a comparison did not run, could not run, or ran once for several
//! deployments.

use super::{Changes, Found, Turn};
use crate::{ScenarioResult, survival::Event};
use serde::Serialize;
use std::collections::BTreeSet;

/// The tests of one set of manifests that had not run when the command `gate` ended early.
#[derive(Clone, Debug)]
pub struct NotRun {
    pub system: String,
    /// The guarantees with at least one scenario that did not run.
    pub guarantees: Vec<String>,
    /// The events that did not run, named as for `--event`.
    pub events: Vec<String>,
}

/// Why tests could not have changed the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum WhySkipped {
    /// They did not run on the base, because their results in the change are as good as can be.
    ChangeIsClean,
    /// They ran on neither version, because the target does not carry out what differs.
    SidesAreEqual,
}

/// The tests of one set of manifests that were not needed.
#[derive(Clone, Debug)]
pub struct SkippedTests {
    pub reason: WhySkipped,
    /// The guarantees with at least one such scenario.
    pub guarantees: BTreeSet<String>,
    pub events: BTreeSet<Event>,
}

impl SkippedTests {
    pub fn new(reason: WhySkipped) -> Self {
        Self { reason, guarantees: BTreeSet::new(), events: BTreeSet::new() }
    }
}

impl Changes {
    /// Records tests that were not needed. A result of the base that was only assumed is removed.
    pub fn add_skipped(&mut self, system: &str, skipped: &SkippedTests) {
        for change in self.changes.iter_mut().filter(|change| change.system == system) {
            let is_skipped = match change.event {
                Some(event) => skipped.events.contains(&event),
                None => skipped.guarantees.contains(&change.subject),
            };
            if is_skipped && change.turn == Turn::Same {
                change.before = None;
            }
        }

        let mut known = self.skipped.iter_mut();
        match known.find(|(name, tests)| name == system && tests.reason == skipped.reason) {
            Some((_, tests)) => {
                tests.guarantees.extend(skipped.guarantees.iter().cloned());
                tests.events.extend(&skipped.events);
            }
            None => self.skipped.push((system.to_owned(), skipped.clone())),
        }
    }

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

    /// Records that the deployment `follower` uses the results of `leader`. So do the deployments
    /// that were to use those of `follower`.
    pub fn share_run(&mut self, leader: &str, follower: &str) {
        let indirect = self.deployments_sharing_results.remove(follower).unwrap_or_default();
        let followers = self.deployments_sharing_results.entry(leader.to_owned()).or_default();
        followers.push(follower.to_owned());
        followers.extend(indirect);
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
