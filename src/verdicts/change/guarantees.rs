//! Compares guarantees scenario by scenario. The worst scenario decides for its guarantee.

use super::{Change, Changes, Found, Turn};
use crate::verdicts::{
    BLOCKED, Outcome, Qualifier, Reported, ScenarioResult, Standing, Verdict, finding::Finding,
    mask_numbered_words,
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

impl Judged<'_> {
    /// Sorts the worst scenario first. Within one turn, one that did not pass comes first, and then
    /// one that was not blocked.
    fn rank(&self) -> (Turn, bool, bool) {
        (self.turn, self.result.outcome == Outcome::Passed, self.result.is_blocked())
    }
}

impl Change {
    pub(crate) fn is_of_guarantee(&self) -> bool {
        matches!(self.after.or(self.before), Some(Found::Standing(_)))
    }

    /// Returns the id of the guarantee, or the name of the event.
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
            Change { before, after, ..Change::for_removed_rule(system, id, &first.promise) };

        let worst = runs.judge(id).into_iter().min_by_key(Judged::rank);
        if let Some(worst) = worst
            && (after.is_some() || worst.turn == Turn::Worse)
        {
            self.apply_worst_scenario(&mut change, &worst, runs.after);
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

    /// Gives `change` the turn, location and reason of the scenario that decides its guarantee.
    fn apply_worst_scenario(&mut self, change: &mut Change, worst: &Judged<'_>, after: &Verdict) {
        let result = worst.result;
        change.turn = worst.turn;
        change.place = result.manifests.first().cloned();
        if worst.is_replaced {
            change.after = Some(Found::Standing(result.outcome.standing()));
        }

        let is_blocked = result.is_blocked()
            || after.bypassed_fault().is_some_and(|(other, _)| std::ptr::eq(other, result));
        if is_blocked {
            let blocker = Finding::blocker(result.first_line(), change.place.clone());
            let index = self.add_finding(Reported::new(blocker, &change.system, None));
            change.findings.push(index);
        }

        if is_blocked || result.outcome != Outcome::Passed {
            let whose = if worst.is_replaced { "with the scenario of the base: " } else { "" };
            let blocked = if is_blocked { BLOCKED } else { "" };
            let place = match change.place.as_ref().map(ToString::to_string) {
                Some(place) if !result.first_line().contains(&place) => format!(" ({place})"),
                _ => String::new(),
            };
            change.why.push(format!("{whose}{blocked}{}{place}", result.first_line()));
        }
    }
}

impl<'v> GuaranteeRuns<'v> {
    /// Compares each scenario of the guarantee with its counterpart in the base.
    fn judge(&self, id: &str) -> Vec<Judged<'v>> {
        let mut judged = Vec::new();

        let mut unmatched: Vec<&ScenarioResult> = scenarios(self.before, id);
        unmatched.retain(|old| counterpart(self.after, old).is_none());
        for result in scenarios(self.after, id) {
            let turn = match counterpart(self.before, result) {
                Some(old) => turn_of_scenario(old, result),
                None => self.turn_of_new(result, &mut unmatched),
            };
            judged.push(Judged { turn, result, is_replaced: false });
        }

        for result in scenarios(self.replaced, id) {
            if let Some(turn) = self.turn_of_replaced(result) {
                judged.push(Judged { turn, result, is_replaced: true });
            }
        }

        if let Some((result, _)) = self.after.bypassed_fault()
            && result.guarantee == id
        {
            let was_bad = self.before.bypassed_fault().is_some()
                || standing(self.before, id) == Some(Standing::Violated);
            let turn = if was_bad { Turn::AsBad } else { self.turn_of_new_failure(id) };
            judged.push(Judged { turn, result, is_replaced: false });
        }
        judged
    }

    /// Judges a scenario that the change edits or removes. `None` if it does not count.
    fn turn_of_replaced(&self, result: &ScenarioResult) -> Option<Turn> {
        if result.outcome == Outcome::Passed {
            return None;
        }
        let Some(old) = counterpart(self.before, result) else { return Some(Turn::Unknown) };

        if old.outcome == Outcome::Passed || fails_earlier(old, result) {
            Some(turn_of_scenario(old, result))
        } else if fails_alike(old, result) && old.first_line() != result.first_line() {
            // The manifests fail it in another way, which the edit may hide.
            Some(Turn::Unknown)
        } else {
            // It did not hold in the base, which may be why it is replaced.
            None
        }
    }

    /// Returns the caveats that passing scenarios have only after the change, such as
    /// `nothing restarted`.
    fn new_qualifiers(&self, id: &str) -> BTreeSet<String> {
        let mut summaries = BTreeSet::new();
        for new in scenarios(self.after, id) {
            // The caveats of a second attempt come from the machine.
            if new.outcome != Outcome::Passed || new.retried.is_some() {
                continue;
            }
            let Some(old) = counterpart(self.before, new) else { continue };
            if old.outcome != Outcome::Passed {
                continue;
            }

            let known: Vec<String> = old
                .qualifiers
                .iter()
                .map(|qualifier| mask_numbered_words(&qualifier.summary()))
                .collect();
            for summary in new.qualifiers.iter().map(Qualifier::summary) {
                if !known.contains(&mask_numbered_words(&summary)) {
                    summaries.insert(summary);
                }
            }
        }
        summaries
    }

    /// Judges a scenario that the base does not have. If one of the `unmatched` scenarios of the
    /// base ended in the same way, the new one counts as its edited form.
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

/// Compares the results of one scenario on both versions of the manifests.
fn turn_of_scenario(old: &ScenarioResult, new: &ScenarioResult) -> Turn {
    let was_hidden = old.is_blocked() && new.outcome.standing() == Standing::NotProven;
    if fails_earlier(old, new) {
        Turn::Worse
    } else if was_hidden || has_same_gap(old, new) {
        Turn::Same
    } else {
        Turn::between(
            Some(Found::Standing(old.outcome.standing())),
            Some(Found::Standing(new.outcome.standing())),
        )
    }
}

/// Whether both fail at the same step, whatever its numbers are.
fn fails_alike(old: &ScenarioResult, new: &ScenarioResult) -> bool {
    match (&old.outcome, &new.outcome) {
        (Outcome::Failed { step: old, .. }, Outcome::Failed { step: new, .. }) => {
            mask_numbered_words(old) == mask_numbered_words(new)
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
                && mask_numbered_words(old.first_line()) == mask_numbered_words(new.first_line())
        }
        _ => false,
    }
}

fn scenarios<'v>(verdict: &'v Verdict, id: &str) -> Vec<&'v ScenarioResult> {
    verdict.scenarios.iter().filter(|result| result.guarantee == id).collect()
}

/// Finds the same scenario and repetition in another verdict.
fn counterpart<'v>(verdict: &'v Verdict, result: &ScenarioResult) -> Option<&'v ScenarioResult> {
    scenarios(verdict, &result.guarantee).into_iter().find(|other| {
        other.feature == result.feature
            && other.scenario == result.scenario
            && other.repetition == result.repetition
    })
}

/// Returns the status of a guarantee, or `None` if the verdict does not have it.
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
