//! Compares guarantees scenario by scenario. The worst scenario decides for its guarantee.
//!
//! A fault is bypassed if a scenario passed only because it ran without a crashing container, and
//! no other scenario reports that crash. The guarantee then counts as violated.

use super::{Change, Changes, Found, Turn};
use crate::{
    Outcome, Reported, ScenarioResult, Shortfall, Standing, Verdict, blocked::BLOCKED_LABEL,
    finding::Finding, mask_numbered_words, qualifier,
};
use redis_conformance_base::assumption::AssumptionKind;
use std::collections::{BTreeMap, BTreeSet};

/// The runs of one system's guarantees. A scenario has the same guarantee, feature and name in all
/// of these runs.
pub struct GuaranteeRuns<'v> {
    pub before: &'v Verdict,
    pub after: &'v Verdict,
    /// The results of running the base's form of each edited or removed scenario on the new
    /// manifests.
    pub replaced: &'v Verdict,
    /// Whether a failure counts as worse even if the base does not have its guarantee.
    pub new_guarantees_must_hold: bool,
}

/// [`GuaranteeRuns`] with the results of each run grouped by guarantee.
struct IndexedRuns<'v> {
    before: IndexedRun<'v>,
    after: IndexedRun<'v>,
    replaced: IndexedRun<'v>,
    new_guarantees_must_hold: bool,
}

#[derive(Default)]
struct IndexedRun<'v> {
    scenarios: BTreeMap<&'v str, Vec<&'v ScenarioResult>>,
    standings: BTreeMap<String, Standing>,
    /// The scenario that passed only because a crashing container was left out.
    bypassing: Option<&'v ScenarioResult>,
}

impl<'v> IndexedRun<'v> {
    fn new(verdict: &'v Verdict) -> Self {
        let bypassing = verdict.bypassed_crash().map(|(result, _)| result);
        let mut run = Self { bypassing, ..Self::default() };
        for result in &verdict.scenarios {
            run.scenarios.entry(&result.guarantee).or_default().push(result);
        }
        for guarantee in verdict.guarantees() {
            let worst = run.standings.entry(guarantee.id).or_insert(guarantee.standing);
            *worst = guarantee.standing.max(*worst);
        }
        if let Some(result) = bypassing {
            run.standings.insert(result.guarantee.clone(), Standing::Violated);
        }
        run
    }

    fn scenarios_of(&self, id: &str) -> Vec<&'v ScenarioResult> {
        self.scenarios.get(id).cloned().unwrap_or_default()
    }

    /// Finds the same scenario and repetition as that of a result of another run.
    fn counterpart(&self, result: &ScenarioResult) -> Option<&'v ScenarioResult> {
        self.scenarios.get(result.guarantee.as_str())?.iter().copied().find(|other| {
            other.feature == result.feature
                && other.scenario == result.scenario
                && other.repetition == result.repetition
        })
    }

    /// Returns the status of a guarantee, or `None` if the run does not have it.
    fn standing(&self, id: &str) -> Option<Standing> {
        self.standings.get(id).copied()
    }
}

/// The result of one scenario on the new manifests, and how it compares with the base.
struct ComparedScenario<'v> {
    turn: Turn,
    result: &'v ScenarioResult,
    /// Whether the change edits or removes the scenario, so that this is a run of its old wording
    /// on the new manifests.
    is_replaced: bool,
}

impl ComparedScenario<'_> {
    /// Returns a key that sorts the worst scenario first. Among scenarios with the same turn, those
    /// that did not pass come first, and among these the ones that were not blocked.
    fn sort_key(&self) -> (Turn, bool, bool) {
        (self.turn, self.result.outcome == Outcome::Passed, self.result.is_blocked())
    }
}

impl Change {
    /// Whether this result belongs to a guarantee, and not to an event such as a deleted pod.
    pub fn is_of_guarantee(&self) -> bool {
        matches!(self.after.or(self.before), Some(Found::Standing(_)))
    }

    /// Returns the id of the guarantee, or the name of the event.
    pub fn short_name(&self) -> &str {
        if self.is_of_guarantee() { &self.subject } else { &self.what }
    }
}

impl Changes {
    /// Adds one result for each guarantee that any of the runs has.
    pub fn add_guarantees(&mut self, system: &str, runs: &GuaranteeRuns<'_>) {
        let indexed = IndexedRuns {
            before: IndexedRun::new(runs.before),
            after: IndexedRun::new(runs.after),
            replaced: IndexedRun::new(runs.replaced),
            new_guarantees_must_hold: runs.new_guarantees_must_hold,
        };

        let mut seen_ids = BTreeSet::new();
        for result in [runs.after, runs.before, runs.replaced]
            .into_iter()
            .flat_map(|verdict| &verdict.scenarios)
        {
            // `add_events` compares the scenarios that test an event.
            let tests_event = result.survival.is_some();
            if !tests_event && seen_ids.insert(&result.guarantee) {
                self.add_guarantee(system, result, &indexed);
            }
        }
    }

    /// Adds the result of the guarantee that `first_scenario` belongs to.
    fn add_guarantee(
        &mut self,
        system: &str,
        first_scenario: &ScenarioResult,
        runs: &IndexedRuns<'_>,
    ) {
        let id = first_scenario.guarantee.as_str();
        let before = runs.before.standing(id).map(Found::Standing);
        let after = runs.after.standing(id).map(Found::Standing);

        // The guarantee counts as removed, unless a scenario gives it another turn below.
        let mut change = Change {
            before,
            after,
            ..Change::for_removed_rule(system, id, &first_scenario.promise)
        };

        let worst = runs.compare_scenarios(id).into_iter().min_by_key(ComparedScenario::sort_key);
        // A guarantee that the change removes stays `Gone`, unless its old scenarios show that the
        // new manifests also break it.
        if let Some(worst) = worst
            && (after.is_some() || worst.turn == Turn::Worse)
        {
            self.apply_worst_scenario(&mut change, &worst, &runs.after);
        }
        self.changes.push(change);

        let new_caveats = runs.new_caveats(id);
        if !new_caveats.is_empty() {
            self.note_untested(format!(
                "{id} in {system} proved less after the change: {}",
                Vec::from_iter(new_caveats).join("; ")
            ));
        }
    }

    /// Gives `change` the turn, location and reason of the scenario that decides its guarantee.
    fn apply_worst_scenario(
        &mut self,
        change: &mut Change,
        worst: &ComparedScenario<'_>,
        after: &IndexedRun<'_>,
    ) {
        let result = worst.result;
        change.turn = worst.turn;
        change.place = result.manifests.first().cloned();
        if worst.is_replaced {
            change.after = Some(Found::Standing(result.outcome.standing()));
        }

        // A scenario that passed only because a crashing container was left out counts as blocked
        // by that crash.
        let passed_by_bypass =
            || after.bypassing.is_some_and(|bypassing| std::ptr::eq(bypassing, result));
        let is_blocked = result.is_blocked() || passed_by_bypass();
        if is_blocked {
            let blocker =
                Finding::blocking_fault(result.first_line_of_reason(), change.place.clone());
            let index = self.add_finding(Reported::new(blocker, &change.system, None));
            change.findings.push(index);
        }

        if is_blocked || result.outcome != Outcome::Passed {
            let base_prefix =
                if worst.is_replaced { "with the scenario of the base: " } else { "" };
            let blocked_prefix = if is_blocked { BLOCKED_LABEL } else { "" };
            let place_suffix = match change.place.as_ref().map(ToString::to_string) {
                Some(place) if !result.first_line_of_reason().contains(&place) => {
                    format!(" ({place})")
                }
                _ => String::new(),
            };
            change.why.push(format!(
                "{base_prefix}{blocked_prefix}{}{place_suffix}",
                result.first_line_of_reason()
            ));
        }
    }
}

impl<'v> IndexedRuns<'v> {
    /// Compares each scenario of the guarantee with its counterpart in the base.
    fn compare_scenarios(&self, id: &str) -> Vec<ComparedScenario<'v>> {
        let mut compared = Vec::new();

        let mut unmatched_old: Vec<&ScenarioResult> = self.before.scenarios_of(id);
        unmatched_old.retain(|old| self.after.counterpart(old).is_none());
        for result in self.after.scenarios_of(id) {
            let turn = match self.before.counterpart(result) {
                Some(old) => turn_of_scenario(old, result),
                None => self.turn_of_new(result, &mut unmatched_old),
            };
            compared.push(ComparedScenario { turn, result, is_replaced: false });
        }

        for result in self.replaced.scenarios_of(id) {
            if let Some(turn) = self.turn_of_replaced(result) {
                compared.push(ComparedScenario { turn, result, is_replaced: true });
            }
        }

        // A scenario that passed only because a crashing container was left out counts as a
        // failure.
        if let Some(result) = self.after.bypassing
            && result.guarantee == id
        {
            let was_bad = self.before.bypassing.is_some()
                || self.before.standing(id) == Some(Standing::Violated);
            let turn = if was_bad { Turn::AsBad } else { self.turn_of_new_failure(id) };
            compared.push(ComparedScenario { turn, result, is_replaced: false });
        }
        compared
    }

    /// Judges a scenario that the change edits or removes, by the `result` of its old wording on
    /// the new manifests. This shows whether the edit hides a regression. Returns `None` if it
    /// hides none.
    fn turn_of_replaced(&self, result: &ScenarioResult) -> Option<Turn> {
        if result.outcome == Outcome::Passed {
            return None;
        }
        let Some(old) = self.before.counterpart(result) else { return Some(Turn::Unknown) };

        if old.outcome == Outcome::Passed || fails_earlier(old, result) {
            Some(turn_of_scenario(old, result))
        } else if fails_alike(old, result)
            && old.first_line_of_reason() != result.first_line_of_reason()
        {
            // The same step now fails with another message, and the edit may hide that failure.
            Some(Turn::Unknown)
        } else {
            // The scenario did not hold in the base either, which may be why it is replaced.
            None
        }
    }

    /// Returns the caveats that passing scenarios have only after the change, such as
    /// `nothing restarted`.
    fn new_caveats(&self, id: &str) -> BTreeSet<String> {
        let mut summaries = BTreeSet::new();
        for new in self.after.scenarios_of(id) {
            // If a scenario had to run twice, its caveats are due to the machine, not the change.
            if new.outcome != Outcome::Passed || new.retried.is_some() {
                continue;
            }
            let Some(old) = self.before.counterpart(new) else { continue };
            if old.outcome != Outcome::Passed {
                continue;
            }

            let old_summaries: Vec<String> = old
                .qualifiers
                .iter()
                .map(|assumption| mask_numbered_words(&qualifier::summary(assumption)))
                .collect();
            for summary in new.qualifiers.iter().map(qualifier::summary) {
                if !old_summaries.contains(&mask_numbered_words(&summary)) {
                    summaries.insert(summary);
                }
            }
        }
        summaries
    }

    /// Judges a scenario that the base does not have. `unmatched_old` holds the scenarios that only
    /// the base has. If one of them ended in the same way, the new scenario counts as its edited
    /// form, and the old one is taken off the list.
    fn turn_of_new(&self, new: &ScenarioResult, unmatched_old: &mut Vec<&ScenarioResult>) -> Turn {
        let id = &new.guarantee;
        let base_standing = self.before.standing(id);
        let has_failed = new.outcome.standing() == Standing::Violated;
        let ends_alike =
            |old: &&ScenarioResult| fails_alike(old, new) || are_untested_alike(old, new);
        if let Some(index) = unmatched_old.iter().position(ends_alike) {
            unmatched_old.swap_remove(index);
            return if has_failed { Turn::AsBad } else { Turn::Same };
        }

        match new.outcome {
            Outcome::Failed { .. } => self.turn_of_new_failure(id),
            Outcome::Broken { .. } => Turn::Unknown,
            _ if new.shortfall().is_some_and(|lack| lack != Shortfall::TargetLimit) => {
                Turn::Unknown
            }
            _ if base_standing.is_none() => Turn::New,
            // The change may have replaced a scenario that passed by one that cannot run here.
            Outcome::Unsupported { .. }
                if unmatched_old.iter().any(|old| old.outcome == Outcome::Passed) =>
            {
                Turn::Unknown
            }
            // The guarantee as a whole has improved: standings sort with the best first.
            _ if self.after.standing(id) < base_standing => Turn::Better,
            _ => Turn::Same,
        }
    }

    /// Judges a failure that has no counterpart in the base.
    fn turn_of_new_failure(&self, id: &str) -> Turn {
        if self.new_guarantees_must_hold || self.before.standing(id).is_some() {
            Turn::Worse
        } else {
            Turn::NewAndBad
        }
    }
}

/// Compares the results of one scenario on both versions of the manifests.
fn turn_of_scenario(old: &ScenarioResult, new: &ScenarioResult) -> Turn {
    // An unrelated fault stopped the scenario in the base. With that fault gone, it turns out that
    // the scenario cannot run here at all. That is not due to the change.
    let base_hid_missing_proof = old.is_blocked() && new.outcome.standing() == Standing::NotProven;
    if fails_earlier(old, new) {
        Turn::Worse
    } else if holds_in_part(new) && old.outcome == Outcome::Passed && !holds_in_part(old) {
        Turn::Unknown
    } else if base_hid_missing_proof || are_untested_alike(old, new) || supplies_variant(old, new) {
        Turn::Same
    } else {
        Turn::between(
            Some(Found::Standing(old.outcome.standing())),
            Some(Found::Standing(new.outcome.standing())),
        )
    }
}

/// Whether the base passed only with a part of a derived variant, such as a network policy, that
/// the change has of its own. The base did not keep that promise, so the change cannot lose it.
fn supplies_variant(old: &ScenarioResult, new: &ScenarioResult) -> bool {
    let is_hindered = matches!(new.outcome, Outcome::Skipped { .. })
        && new.assumed.iter().any(|record| record.kind == AssumptionKind::UnconfirmedVariant);
    let has_additions = |result: &ScenarioResult| {
        result.assumed.iter().any(|record| record.kind == AssumptionKind::Added)
    };
    old.outcome == Outcome::Passed && is_hindered && has_additions(old) && !has_additions(new)
}

/// Whether the scenario passed without asking every member that it covers.
fn holds_in_part(result: &ScenarioResult) -> bool {
    result.outcome == Outcome::Passed && result.shortfall().is_some()
}

/// Whether both scenarios fail at the same step. Words with digits in the step's text are ignored.
fn fails_alike(old: &ScenarioResult, new: &ScenarioResult) -> bool {
    match (&old.outcome, &new.outcome) {
        (Outcome::Failed { step: old, .. }, Outcome::Failed { step: new, .. }) => {
            mask_numbered_words(old) == mask_numbered_words(new)
        }
        _ => false,
    }
}

/// Whether `new` fails at a step that `old` got past. `steps` lists only the steps that ran.
fn fails_earlier(old: &ScenarioResult, new: &ScenarioResult) -> bool {
    new.outcome.standing() == Standing::Violated && new.steps.len() < old.steps.len()
}

/// Whether both scenarios are untested for the same reason. This is not the case if `new` ran
/// twice: a second attempt shows that the reason lies in the machine, and will not last.
fn are_untested_alike(old: &ScenarioResult, new: &ScenarioResult) -> bool {
    match (&old.outcome, &new.outcome) {
        (Outcome::Unsupported { .. }, Outcome::Unsupported { .. }) => true,
        (Outcome::Passed, Outcome::Passed) => holds_in_part(old) && holds_in_part(new),
        (Outcome::Skipped { .. }, Outcome::Skipped { .. })
        | (Outcome::Broken { .. }, Outcome::Broken { .. }) => {
            new.retried.is_none()
                && mask_numbered_words(old.first_line_of_reason())
                    == mask_numbered_words(new.first_line_of_reason())
        }
        _ => false,
    }
}
