//! Compares guarantees scenario by scenario. The worst scenario decides for its guarantee.

use super::{Change, Changes, Found, Turn};
use crate::verdicts::{
    BLOCKED, Outcome, Qualifier, Reported, ScenarioResult, Standing, Verdict, finding::Finding,
    without_names,
};
use std::collections::BTreeSet;

/// The results of one system. A scenario has the same guarantee, feature and name in all of them.
pub(crate) struct GuaranteeRuns<'v> {
    pub(crate) before: &'v Verdict,
    pub(crate) after: &'v Verdict,
    /// The scenarios that the change edits or removes, as the base has them, on the new manifests.
    pub(crate) replaced: &'v Verdict,
    /// A new scenario that fails makes the change fail.
    pub(crate) new_must_hold: bool,
}

/// How one scenario turned out on the new manifests.
struct Judged<'v> {
    turn: Turn,
    result: &'v ScenarioResult,
    is_replaced: bool,
}

impl Change {
    pub(crate) fn is_of_guarantee(&self) -> bool {
        matches!(self.after.or(self.before), Some(Found::Standing(_)))
    }

    /// The id of its guarantee, or its event.
    pub(crate) fn short_name(&self) -> &str {
        if self.is_of_guarantee() { &self.subject } else { &self.what }
    }
}

impl Changes {
    pub(crate) fn add_guarantees(&mut self, system: &str, runs: &GuaranteeRuns<'_>) {
        let mut ids = BTreeSet::new();
        for result in [runs.after, runs.before, runs.replaced]
            .into_iter()
            .flat_map(|verdict| &verdict.scenarios)
        {
            if result.survival.is_none() && ids.insert(&result.guarantee) {
                self.add_guarantee(system, result, runs);
            }
        }
    }

    /// Adds the guarantee of which `first` is a scenario.
    fn add_guarantee(&mut self, system: &str, first: &ScenarioResult, runs: &GuaranteeRuns<'_>) {
        let id = first.guarantee.as_str();
        let before = standing(runs.before, id).map(Found::Standing);
        let after = standing(runs.after, id).map(Found::Standing);
        let mut change =
            Change { before, after, ..Change::of_removed_rule(system, id, &first.promise) };
        let worst = runs.judge(id).into_iter().min_by_key(|one| {
            (one.turn, one.result.outcome == Outcome::Passed, one.result.is_blocked())
        });
        if let Some(Judged { turn, result, is_replaced }) =
            worst.filter(|worst| after.is_some() || worst.turn == Turn::Worse)
        {
            change.turn = turn;
            change.place = result.manifests.first().cloned();
            if is_replaced {
                change.after = Some(Found::Standing(result.outcome.standing()));
            }
            let is_blocked = result.is_blocked()
                || runs
                    .after
                    .bypassed_fault()
                    .is_some_and(|(other, _)| std::ptr::eq(other, result));
            if is_blocked {
                let blocker = Finding::blocker(result.first_line(), change.place.clone());
                change.findings.push(self.take(Reported::new(blocker, system, None)));
            }
            if is_blocked || result.outcome != Outcome::Passed {
                let whose = if is_replaced { "with the scenario of the base: " } else { "" };
                let blocked = if is_blocked { BLOCKED } else { "" };
                let place = change
                    .place
                    .as_ref()
                    .map(ToString::to_string)
                    .filter(|place| !result.first_line().contains(place.as_str()));
                let place = place.map(|place| format!(" ({place})")).unwrap_or_default();
                change.why.push(format!("{whose}{blocked}{}{place}", result.first_line()));
            }
        }
        self.changes.push(change);

        let limits = runs.new_qualifiers(id);
        if !limits.is_empty() {
            self.leave_out(format!(
                "{id} in {system} proved less after the change: {}",
                Vec::from_iter(limits).join("; ")
            ));
        }
    }
}

impl<'v> GuaranteeRuns<'v> {
    fn judge(&self, id: &str) -> Vec<Judged<'v>> {
        let mut all = Vec::new();
        let mut unmatched: Vec<&ScenarioResult> = scenarios(self.before, id);
        unmatched.retain(|old| counterpart(self.after, old).is_none());
        for result in scenarios(self.after, id) {
            let turn = match counterpart(self.before, result) {
                Some(old) => turn_of_scenario(old, result),
                None => self.turn_of_new(result, &mut unmatched),
            };
            all.push(Judged { turn, result, is_replaced: false });
        }
        for result in scenarios(self.replaced, id)
            .into_iter()
            .filter(|result| result.outcome != Outcome::Passed)
        {
            let turn = match counterpart(self.before, result) {
                None => Turn::Unknown,
                Some(old) if old.outcome == Outcome::Passed || fails_earlier(old, result) => {
                    turn_of_scenario(old, result)
                }
                // The manifests fail it in another way, which the edit may hide.
                Some(old)
                    if fails_alike(old, result) && old.first_line() != result.first_line() =>
                {
                    Turn::Unknown
                }
                // It did not hold in the base, which may be why it is replaced.
                Some(_) => continue,
            };
            all.push(Judged { turn, result, is_replaced: true });
        }
        if let Some((result, _)) =
            self.after.bypassed_fault().filter(|(result, _)| result.guarantee == id)
        {
            let was_bad = self.before.bypassed_fault().is_some()
                || standing(self.before, id) == Some(Standing::Violated);
            all.push(Judged {
                turn: if was_bad { Turn::AsBad } else { self.turn_of_new_failure(id) },
                result,
                is_replaced: false,
            });
        }
        all
    }

    /// What limits the ticks of a guarantee only after the change, such as `nothing restarted`.
    fn new_qualifiers(&self, id: &str) -> BTreeSet<String> {
        let mut all = BTreeSet::new();
        // The limits of a second attempt come from the machine.
        for new in scenarios(self.after, id)
            .into_iter()
            .filter(|new| new.outcome == Outcome::Passed && new.retried.is_none())
        {
            let Some(old) =
                counterpart(self.before, new).filter(|old| old.outcome == Outcome::Passed)
            else {
                continue;
            };
            let known: Vec<String> = old
                .qualifiers
                .iter()
                .map(|qualifier| without_names(&qualifier.summary()))
                .collect();
            all.extend(
                new.qualifiers
                    .iter()
                    .map(Qualifier::summary)
                    .filter(|summary| !known.contains(&without_names(summary))),
            );
        }
        all
    }

    /// A scenario that the base does not have. It may be the edited form of one of the `unmatched`,
    /// which ended in the same way.
    fn turn_of_new(&self, new: &ScenarioResult, unmatched: &mut Vec<&ScenarioResult>) -> Turn {
        let id = &new.guarantee;
        let before = standing(self.before, id);
        let has_failed = new.outcome.standing() == Standing::Violated;
        let ends_alike = |old: &&ScenarioResult| fails_alike(old, new) || has_same_gap(old, new);
        if let Some(index) = unmatched.iter().position(ends_alike) {
            unmatched.swap_remove(index);
            return if has_failed { Turn::AsBad } else { Turn::Same };
        }
        match new.outcome {
            Outcome::Failed { .. } => self.turn_of_new_failure(id),
            Outcome::Skipped { .. } | Outcome::Broken { .. } => Turn::Unknown,
            _ if before.is_none() => Turn::New,
            Outcome::Unsupported { .. }
                if unmatched.iter().any(|old| old.outcome == Outcome::Passed) =>
            {
                Turn::Unknown
            }
            _ if standing(self.after, id) < before => Turn::Better,
            _ => Turn::Same,
        }
    }

    fn turn_of_new_failure(&self, id: &str) -> Turn {
        if self.new_must_hold || standing(self.before, id).is_some() {
            Turn::Worse
        } else {
            Turn::NewAndBad
        }
    }
}

/// The same scenario on both versions of the manifests.
fn turn_of_scenario(old: &ScenarioResult, new: &ScenarioResult) -> Turn {
    let was_hidden = old.is_blocked() && new.outcome.standing() == Standing::NotProven;
    if fails_earlier(old, new) {
        Turn::Worse
    } else if was_hidden || has_same_gap(old, new) {
        Turn::Same
    } else {
        Turn::of(
            Some(Found::Standing(old.outcome.standing())),
            Some(Found::Standing(new.outcome.standing())),
        )
    }
}

/// Whether both fail at the same step, whatever its numbers are.
fn fails_alike(old: &ScenarioResult, new: &ScenarioResult) -> bool {
    match (&old.outcome, &new.outcome) {
        (Outcome::Failed { step: old, .. }, Outcome::Failed { step: new, .. }) => {
            without_names(old) == without_names(new)
        }
        _ => false,
    }
}

/// Whether a step fails that held before.
fn fails_earlier(old: &ScenarioResult, new: &ScenarioResult) -> bool {
    new.outcome.standing() == Standing::Violated && new.steps.len() < old.steps.len()
}

/// Whether both are untested for one reason. A second attempt shows that the reason is in the
/// machine, and will not last.
fn has_same_gap(old: &ScenarioResult, new: &ScenarioResult) -> bool {
    match (&old.outcome, &new.outcome) {
        (Outcome::Unsupported { .. }, Outcome::Unsupported { .. }) => true,
        (Outcome::Skipped { .. }, Outcome::Skipped { .. })
        | (Outcome::Broken { .. }, Outcome::Broken { .. }) => {
            new.retried.is_none()
                && without_names(old.first_line()) == without_names(new.first_line())
        }
        _ => false,
    }
}

fn scenarios<'v>(verdict: &'v Verdict, id: &str) -> Vec<&'v ScenarioResult> {
    verdict.scenarios.iter().filter(|result| result.guarantee == id).collect()
}

fn counterpart<'v>(verdict: &'v Verdict, of: &ScenarioResult) -> Option<&'v ScenarioResult> {
    let is_it = |other: &&ScenarioResult| {
        (&other.feature, &other.scenario, other.repetition)
            == (&of.feature, &of.scenario, of.repetition)
    };
    scenarios(verdict, &of.guarantee).into_iter().find(is_it)
}

fn standing(verdict: &Verdict, id: &str) -> Option<Standing> {
    if verdict.bypassed_fault().is_some_and(|(result, _)| result.guarantee == id) {
        return Some(Standing::Violated);
    }
    verdict
        .guarantees()
        .iter()
        .filter(|guarantee| guarantee.id == id)
        .map(|guarantee| guarantee.standing)
        .max()
}
