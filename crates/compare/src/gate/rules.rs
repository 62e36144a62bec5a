//! Follows each scenario of a system from the base, the version before a change, to the version
//! after it. `gate` uses this to pair their results and to list the edited Rules.
//!
//! A system is a named deployment with guarantees, and a guarantee is a Gherkin Rule with an id. A
//! draft is a Rule that has no steps yet. A scenario is recognised by the fingerprint of its
//! expanded steps, so it stays the same scenario if it moves or if its Rule is renamed.

use super::version::Side;
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::Place;
use redis_conformance_plan::spec::{Document, Scenario};
use redis_conformance_verdicts::{
    ScenarioResult, Verdict,
    change::{EditKind, RuleEdit},
};
use std::{collections::BTreeSet, ffi::OsString, sync::Arc};

/// One scenario of a Rule. A draft Rule has a placeholder without steps.
#[derive(Debug)]
struct RuleScenario {
    /// The id of the Rule.
    id: String,
    /// The title of the Rule.
    title: String,
    fingerprint: String,
    scenario: Arc<Scenario>,
}

impl RuleScenario {
    fn all_in(documents: &[Document]) -> Vec<Self> {
        let mut scenarios = Vec::new();
        for rule in documents.iter().flat_map(|document| &document.guarantees) {
            for scenario in &rule.scenarios {
                scenarios.push(Self {
                    id: rule.id.clone(),
                    title: rule.promise.clone(),
                    fingerprint: scenario.fingerprint(),
                    scenario: Arc::clone(scenario),
                });
            }
        }
        scenarios
    }

    fn is_draft(&self) -> bool {
        self.scenario.steps.is_empty()
    }

    /// Whether the list has the same scenario in a Rule with the same id.
    fn is_in(&self, others: &[Self]) -> bool {
        others.iter().any(|other| other.id == self.id && other.fingerprint == self.fingerprint)
    }

    fn produced(&self, result: &ScenarioResult) -> bool {
        is_result_of(result, &self.id, &self.scenario)
    }

    fn rule_heading(&self) -> String {
        format!("@{} Rule: {}", self.id, self.title)
    }
}

/// Whether the result is that of this scenario of the guarantee.
///
/// The folder of the feature file is ignored: each run has its own copy of the built-in features.
pub(super) fn is_result_of(result: &ScenarioResult, guarantee: &str, scenario: &Scenario) -> bool {
    let place = &scenario.place;
    guarantee == result.guarantee
        && place.line == result.place.line
        && place.file.file_name() == result.place.file.file_name()
}

/// Identifies a scenario of a guarantee in one version, and its results.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ScenarioKey {
    pub(super) guarantee: String,
    /// The folder is left out: each run has its own copy of the built-in features.
    file_name: Option<OsString>,
    line: u64,
}

impl ScenarioKey {
    pub(super) fn new(guarantee: &str, place: &Place) -> Self {
        let file_name = place.file.file_name().map(ToOwned::to_owned);
        Self { guarantee: guarantee.to_owned(), file_name, line: place.line }
    }
}

/// How the change edits one Rule.
struct RuleDifference {
    kind: EditKind,
    /// The lines that only the base has.
    before: Vec<String>,
    /// The lines that only the change has.
    after: Vec<String>,
}

impl RuleDifference {
    fn without_text(kind: EditKind) -> Self {
        Self { kind, before: Vec::new(), after: Vec::new() }
    }
}

/// The Rules of a system in both versions.
#[derive(Debug)]
pub(super) struct RuleVersions {
    old: Vec<RuleScenario>,
    new: Vec<RuleScenario>,
    /// The drafts of each version.
    drafts: [Vec<RuleScenario>; 2],
    /// The scenarios that other systems with the same manifests have after the change.
    in_other_systems: Vec<RuleScenario>,
}

impl RuleVersions {
    /// Takes the feature files of the system in the base and in the change, and those that
    /// `other_systems` with the same manifests have after the change.
    pub(super) fn new(old: &[Document], new: &[Document], other_systems: &[Document]) -> Self {
        let (old_drafts, old) =
            RuleScenario::all_in(old).into_iter().partition(RuleScenario::is_draft);
        let (new_drafts, new) =
            RuleScenario::all_in(new).into_iter().partition(RuleScenario::is_draft);
        let in_other_systems = RuleScenario::all_in(other_systems);
        Self { old, new, drafts: [old_drafts, new_drafts], in_other_systems }
    }

    /// Finds the same scenario after the change: in its Rule, or else in a Rule that did not have
    /// it before.
    fn successor(&self, old: &RuleScenario) -> Option<&RuleScenario> {
        let with_same_steps = || self.new.iter().filter(|new| new.fingerprint == old.fingerprint);
        let in_same_rule = with_same_steps().find(|new| new.id == old.id);
        in_same_rule.or_else(|| with_same_steps().find(|new| !new.is_in(&self.old)))
    }

    /// Returns the id that the Rule of this scenario has after the change, or `None` if the Rule
    /// has no scenario left.
    ///
    /// A Rule is recognised by its id, or else by its title under a new id, or else by the Rule to
    /// which one of its scenarios has moved.
    fn rule_id_after_change(&self, old: &RuleScenario) -> Option<&String> {
        if let Some(same_id) = self.new.iter().find(|new| new.id == old.id) {
            return Some(&same_id.id);
        }

        let mut with_new_ids = self.new.iter().filter(|new| !has_id(&self.old, &new.id));
        if let Some(same_title) = with_new_ids.find(|new| new.title == old.title) {
            return Some(&same_title.id);
        }

        let mut siblings = self.old.iter().filter(|sibling| sibling.id == old.id);
        let moved = siblings.find_map(|sibling| self.successor(sibling))?;
        Some(&moved.id)
    }

    /// Returns the id under which the report lists a scenario of the base. That is the Rule that
    /// has the scenario after the change. An edited or removed scenario stays with its own Rule,
    /// under the new id if there is one.
    fn reported_id<'r>(&'r self, old: &'r RuleScenario) -> &'r String {
        match self.successor(old) {
            Some(new) => &new.id,
            None => self.rule_id_after_change(old).unwrap_or(&old.id),
        }
    }

    /// Returns the scenarios of the base that the change edits or removes.
    fn edited_or_removed(&self) -> impl Iterator<Item = &RuleScenario> {
        self.old.iter().filter(|old| self.successor(old).is_none())
    }

    /// Returns the scenarios of the change that are new or edited.
    fn new_or_edited(&self) -> impl Iterator<Item = &RuleScenario> {
        self.new.iter().filter(|new| !self.has_predecessor(new))
    }

    fn has_predecessor(&self, new: &RuleScenario) -> bool {
        self.old
            .iter()
            .any(|old| old.fingerprint == new.fingerprint && *self.reported_id(old) == new.id)
    }

    /// Returns the fingerprints of the scenarios that the change edits or removes.
    pub(super) fn replaced_scenarios(&self) -> BTreeSet<String> {
        self.edited_or_removed().map(|old| old.fingerprint.clone()).collect()
    }

    /// Returns the ids of the Rules that gain or lose a scenario.
    pub(super) fn changed_ids(&self) -> Vec<String> {
        let losing = self.edited_or_removed().map(|old| self.reported_id(old));
        let gaining = self.new_or_edited().map(|new| &new.id);
        losing.chain(gaining).cloned().collect()
    }

    /// Returns the fingerprints of the scenarios of these Rules, in both versions.
    pub(super) fn scenarios_of(&self, ids: &[String]) -> BTreeSet<String> {
        let old = self.old.iter().filter(|old| ids.contains(self.reported_id(old)));
        let new = self.new.iter().filter(|new| ids.contains(&new.id));
        old.chain(new).map(|scenario| scenario.fingerprint.clone()).collect()
    }

    /// Whether the result is that of a scenario that the change edits or removes.
    pub(super) fn is_of_replaced(&self, result: &ScenarioResult) -> bool {
        self.old.iter().any(|old| old.produced(result) && self.successor(old).is_none())
    }

    /// Whether the result is that of a scenario that another system has after the change.
    fn is_of_moved(&self, result: &ScenarioResult) -> bool {
        self.old.iter().any(|old| old.produced(result) && old.is_in(&self.in_other_systems))
    }

    /// Returns the number of drafts after the change.
    pub(super) fn draft_count(&self) -> usize {
        self.drafts[Side::Change].len()
    }

    /// Gives each scenario the same name in the verdicts of all three runs, so that its results can
    /// be paired.
    ///
    /// `before` is the verdict of the base, and `after` that of the change. `old_on_changed` comes
    /// from running the base's scenarios on the changed manifests. Of its results, this keeps only
    /// those of the scenarios that the change edits or removes. The results of scenarios that moved
    /// to another system go to `after`.
    pub(super) fn align(
        &self,
        before: &mut Verdict,
        after: &mut Verdict,
        old_on_changed: &mut Verdict,
    ) {
        old_on_changed.scenarios.retain(|result| self.is_of_replaced(result));
        let mut moved: Vec<ScenarioResult> =
            old_on_changed.scenarios.extract_if(.., |result| self.is_of_moved(result)).collect();

        for new in &self.new {
            rename_results(&mut after.scenarios, new, &new.id);
        }
        for results in [&mut before.scenarios, &mut old_on_changed.scenarios, &mut moved] {
            for old in &self.old {
                rename_results(results, old, self.reported_id(old));
            }
        }
        after.scenarios.append(&mut moved);
    }

    /// Returns one edit for each Rule that differs, with its secrets redacted.
    pub(super) fn edits(&self, system: &str, redactor: &Redactor) -> Vec<RuleEdit> {
        let mut seen_ids = BTreeSet::new();
        let mut edits = Vec::new();
        for rule in self.new.iter().chain(&self.old).chain(self.drafts.iter().flatten()) {
            // The first scenario of a Rule stands for the whole Rule.
            if !seen_ids.insert(&rule.id) {
                continue;
            }
            let Some(difference) = self.difference_of(rule) else { continue };

            let before =
                difference.before.iter().map(|line| redactor.redact_source(line)).collect();
            let after = difference.after.iter().map(|line| redactor.redact_source(line)).collect();
            edits.push(RuleEdit {
                system: system.to_owned(),
                id: rule.id.clone(),
                promise: redactor.text(&rule.title),
                edit: difference.kind,
                before,
                after,
            });
        }
        edits
    }

    /// Describes how the change edits the Rule of this scenario. Returns `None` if there is nothing
    /// to report under its id.
    fn difference_of(&self, rule: &RuleScenario) -> Option<RuleDifference> {
        let id = &rule.id;
        let replaced = self.edited_or_removed().filter(|old| self.reported_id(old) == id);
        // A scenario that has moved to another system is not lost.
        let lost_lines = text_of(replaced.filter(|old| !old.is_in(&self.in_other_systems)));
        let gained_lines = text_of(self.new_or_edited().filter(|new| new.id == *id));

        // Several old Rules may have become this one. Prefer the one with the same id.
        let predecessors = self.old.iter().filter(|old| self.rule_id_after_change(old) == Some(id));
        let Some(old) = predecessors.min_by_key(|old| old.id != *id) else {
            // No old Rule has become this one. So it is new, or it is gone, or it is a draft.
            if has_id(&self.new, id) {
                return Some(RuleDifference::without_text(EditKind::Added));
            }
            if !lost_lines.is_empty() {
                return Some(RuleDifference {
                    kind: EditKind::Removed,
                    before: lost_lines,
                    after: gained_lines,
                });
            }
            return self.move_or_draft_edit(rule).map(RuleDifference::without_text);
        };

        if !lost_lines.is_empty() {
            Some(RuleDifference { kind: EditKind::Edited, before: lost_lines, after: gained_lines })
        } else if !gained_lines.is_empty() {
            Some(RuleDifference {
                kind: EditKind::Extended,
                before: lost_lines,
                after: gained_lines,
            })
        } else if old.id != *id || old.title != rule.title {
            Some(RuleDifference {
                kind: EditKind::Reworded,
                before: vec![old.rule_heading()],
                after: vec![rule.rule_heading()],
            })
        } else {
            None
        }
    }

    /// Classifies a Rule that has no scenario with steps after the change, and yet has lost none.
    /// Either its scenarios have moved to another Rule or system, or it is a draft.
    fn move_or_draft_edit(&self, rule: &RuleScenario) -> Option<EditKind> {
        // A Rule that only got a new id is reported under that id.
        if self.rule_id_after_change(rule).is_some_and(|new_id| !has_id(&self.old, new_id)) {
            return None;
        }

        let had_scenarios = has_id(&self.old, &rule.id);
        let was_draft = has_id(&self.drafts[Side::Base], &rule.id);
        let is_draft = has_id(&self.drafts[Side::Change], &rule.id);
        if had_scenarios {
            Some(EditKind::Moved)
        } else if !was_draft {
            Some(EditKind::DraftAdded)
        } else if !is_draft {
            Some(EditKind::DraftRemoved)
        } else {
            None
        }
    }
}

fn has_id(scenarios: &[RuleScenario], id: &str) -> bool {
    scenarios.iter().any(|scenario| scenario.id == id)
}

fn text_of<'e>(scenarios: impl Iterator<Item = &'e RuleScenario>) -> Vec<String> {
    scenarios.flat_map(|rule_scenario| rule_scenario.scenario.expanded_text()).collect()
}

/// Names the results of a scenario after its fingerprint, and moves them to the guarantee `id`. The
/// name of the feature is cleared, because a scenario that moves to another feature stays the same.
///
/// The results are numbered, because a scenario may have one for each Redis.
fn rename_results(results: &mut [ScenarioResult], scenario: &RuleScenario, id: &str) {
    let own_results = results.iter_mut().filter(|result| scenario.produced(result));
    for (number, result) in own_results.enumerate() {
        id.clone_into(&mut result.guarantee);
        result.feature.clear();
        result.scenario = format!("{} {number}", scenario.fingerprint);
    }
}
