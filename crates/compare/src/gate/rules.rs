//! Follows each scenario of a system from the base, the version before a change, to the version
//! after it. `gate` uses this to pair their results and to list the edited Rules.
//!
//! A draft is a Rule that has no steps yet. A scenario is recognised by the fingerprint of its
//! expanded steps, so it stays the same scenario if it moves or if its Rule is renamed.

use super::version::Side;
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::Place;
use redis_conformance_plan::spec::{Document, Scenario, removed_safeguard};
use redis_conformance_scenario::case::Case;
use redis_conformance_verdicts::{
    ScenarioResult, Verdict,
    change::{EditKind, RuleEdit},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    sync::Arc,
};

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

    fn key(&self) -> ScenarioKey {
        ScenarioKey::new(&self.id, &self.scenario.place)
    }

    fn rule_heading(&self) -> String {
        format!("@{} Rule: {}", self.id, self.title)
    }
}

/// The scenarios of one version, in the order of their files, with indices into that list.
#[derive(Debug, Default)]
struct ScenarioList {
    all: Vec<RuleScenario>,
    by_id: BTreeMap<String, Vec<usize>>,
    by_key: BTreeMap<ScenarioKey, usize>,
    /// The first scenario with each id and fingerprint.
    by_id_and_steps: BTreeMap<(String, String), usize>,
}

impl ScenarioList {
    fn new(all: Vec<RuleScenario>) -> Self {
        let mut list = Self::default();
        for (index, scenario) in all.iter().enumerate() {
            list.by_id.entry(scenario.id.clone()).or_default().push(index);
            list.by_key.entry(scenario.key()).or_insert(index);
            let id_and_steps = (scenario.id.clone(), scenario.fingerprint.clone());
            list.by_id_and_steps.entry(id_and_steps).or_insert(index);
        }
        Self { all, ..list }
    }

    fn has_id(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    fn indices_of(&self, id: &str) -> impl Iterator<Item = usize> {
        self.by_id.get(id).into_iter().flatten().copied()
    }

    /// Whether it has the same scenario in a Rule with the same id.
    fn contains(&self, scenario: &RuleScenario) -> bool {
        self.by_id_and_steps.contains_key(&(scenario.id.clone(), scenario.fingerprint.clone()))
    }

    fn index_of_result(&self, result: &ScenarioResult) -> Option<usize> {
        self.by_key.get(&ScenarioKey::of_result(result)).copied()
    }
}

/// What becomes of a scenario of the base.
#[derive(Debug)]
struct ScenarioFuture {
    /// Whether the change edits or removes it.
    is_replaced: bool,
    /// The id of its Rule after the change. `None` if that Rule has no scenario left.
    rule_id: Option<String>,
    /// The id under which the report lists it. That is the Rule that has the scenario after the
    /// change. A replaced scenario stays with its own Rule, under the new id if there is one.
    reported_id: String,
}

/// Follows each scenario of `old` into `new`.
///
/// A scenario is found in its Rule, or else in a Rule that did not have it before. A Rule is
/// recognised by its id, or else by its title under a new id, or else by the Rule to which one of
/// its scenarios has moved.
fn follow_scenarios(old: &ScenarioList, new: &ScenarioList) -> Vec<ScenarioFuture> {
    let mut gaining_ids = BTreeMap::new();
    let mut new_ids_by_title = BTreeMap::new();
    for scenario in &new.all {
        if !old.contains(scenario) {
            gaining_ids.entry(&scenario.fingerprint).or_insert(&scenario.id);
        }
        if !old.has_id(&scenario.id) {
            new_ids_by_title.entry(&scenario.title).or_insert(&scenario.id);
        }
    }

    let mut successor_ids = Vec::new();
    let mut first_successor_ids = BTreeMap::new();
    for scenario in &old.all {
        let in_same_rule = new.contains(scenario).then_some(&scenario.id);
        let successor_id = in_same_rule.or(gaining_ids.get(&scenario.fingerprint).copied());
        if let Some(id) = successor_id {
            first_successor_ids.entry(&scenario.id).or_insert(id);
        }
        successor_ids.push(successor_id);
    }

    let mut futures = Vec::new();
    for (scenario, successor_id) in old.all.iter().zip(&successor_ids) {
        let same_id = new.has_id(&scenario.id).then_some(&scenario.id);
        let rule_id = same_id
            .or(new_ids_by_title.get(&scenario.title).copied())
            .or(first_successor_ids.get(&scenario.id).copied());
        futures.push(ScenarioFuture {
            is_replaced: successor_id.is_none(),
            rule_id: rule_id.cloned(),
            reported_id: successor_id.or(rule_id).unwrap_or(&scenario.id).clone(),
        });
    }
    futures
}

/// The scenarios that make up one Rule of the report.
#[derive(Default)]
struct RuleHistory<'r> {
    /// The scenarios of the base whose Rule has become this one.
    predecessors: Vec<&'r RuleScenario>,
    lost: Vec<&'r RuleScenario>,
    gained: Vec<&'r RuleScenario>,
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

    pub(super) fn of_case(case: &Case) -> Self {
        Self::new(&case.guarantee, &case.scenario.place)
    }

    pub(super) fn of_result(result: &ScenarioResult) -> Self {
        Self::new(&result.guarantee, &result.place)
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
    old: ScenarioList,
    new: ScenarioList,
    /// One entry for each scenario of `old`.
    futures: Vec<ScenarioFuture>,
    /// The drafts of each version.
    drafts: [ScenarioList; 2],
    /// The scenarios that other systems with the same manifests have after the change.
    in_other_systems: ScenarioList,
}

impl RuleVersions {
    /// Takes the feature files of the system in the base and in the change, and those that
    /// `other_systems` with the same manifests have after the change.
    pub(super) fn new(old: &[Document], new: &[Document], other_systems: &[Document]) -> Self {
        let (old_drafts, old) =
            RuleScenario::all_in(old).into_iter().partition(RuleScenario::is_draft);
        let (new_drafts, new) =
            RuleScenario::all_in(new).into_iter().partition(RuleScenario::is_draft);
        let [old, new] = [old, new].map(ScenarioList::new);
        Self {
            futures: follow_scenarios(&old, &new),
            old,
            new,
            drafts: [old_drafts, new_drafts].map(ScenarioList::new),
            in_other_systems: ScenarioList::new(RuleScenario::all_in(other_systems)),
        }
    }

    fn old_with_futures(&self) -> impl Iterator<Item = (&RuleScenario, &ScenarioFuture)> {
        self.old.all.iter().zip(&self.futures)
    }

    /// Returns the scenarios of the base that the change edits or removes.
    fn edited_or_removed(&self) -> impl Iterator<Item = (&RuleScenario, &ScenarioFuture)> {
        self.old_with_futures().filter(|(_, future)| future.is_replaced)
    }

    /// Returns the scenarios of the change that are new or edited.
    fn new_or_edited(&self) -> impl Iterator<Item = &RuleScenario> {
        let kept: BTreeSet<(&String, &String)> = self
            .old_with_futures()
            .map(|(old, future)| (&future.reported_id, &old.fingerprint))
            .collect();
        self.new.all.iter().filter(move |new| !kept.contains(&(&new.id, &new.fingerprint)))
    }

    /// Returns the fingerprints of the scenarios that the change edits or removes.
    pub(super) fn replaced_scenarios(&self) -> BTreeSet<String> {
        self.edited_or_removed().map(|(old, _)| old.fingerprint.clone()).collect()
    }

    /// Returns the ids of the Rules that gain or lose a scenario.
    pub(super) fn changed_ids(&self) -> Vec<String> {
        let losing = self.edited_or_removed().map(|(_, future)| &future.reported_id);
        let gaining = self.new_or_edited().map(|new| &new.id);
        losing.chain(gaining).cloned().collect()
    }

    /// Returns the fingerprints of the scenarios of these Rules, in both versions.
    pub(super) fn scenarios_of(&self, ids: &[String]) -> BTreeSet<String> {
        let ids = BTreeSet::from_iter(ids);
        let old = self.old_with_futures().filter(|(_, future)| ids.contains(&future.reported_id));
        let new = self.new.all.iter().filter(|new| ids.contains(&new.id));
        old.map(|(old, _)| old).chain(new).map(|scenario| scenario.fingerprint.clone()).collect()
    }

    /// Whether the result is that of a scenario that the change edits or removes.
    pub(super) fn is_of_replaced(&self, result: &ScenarioResult) -> bool {
        self.old.index_of_result(result).is_some_and(|index| self.futures[index].is_replaced)
    }

    /// Whether the result is that of a scenario that only the change has in this wording.
    pub(super) fn is_of_new_or_edited(&self, result: &ScenarioResult) -> bool {
        let key = ScenarioKey::of_result(result);
        self.new_or_edited().any(|scenario| scenario.key() == key)
    }

    /// Whether the result is that of a scenario that another system has after the change.
    fn is_of_moved(&self, result: &ScenarioResult) -> bool {
        let index = self.old.index_of_result(result);
        index.is_some_and(|index| self.in_other_systems.contains(&self.old.all[index]))
    }

    /// Returns the number of drafts after the change.
    pub(super) fn draft_count(&self) -> usize {
        self.drafts[Side::Change].all.len()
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

        rename_results(&mut after.scenarios, &self.new, |index| &self.new.all[index].id);
        for results in [&mut before.scenarios, &mut old_on_changed.scenarios, &mut moved] {
            rename_results(results, &self.old, |index| &self.futures[index].reported_id);
        }
        after.scenarios.append(&mut moved);
    }

    /// Returns one edit for each Rule that differs, with its secrets redacted.
    pub(super) fn edits(&self, system: &str, redactor: &Redactor) -> Vec<RuleEdit> {
        let mut histories = self.histories();
        let mut seen_ids = BTreeSet::new();
        let mut edits = Vec::new();
        let lists = [&self.new, &self.old].into_iter().chain(&self.drafts);
        for rule in lists.flat_map(|list| &list.all) {
            // The first scenario of a Rule stands for the whole Rule.
            if !seen_ids.insert(&rule.id) {
                continue;
            }
            let history = histories.remove(&rule.id).unwrap_or_default();
            let Some(difference) = self.difference_of(rule, &history) else { continue };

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
                removed_step: self
                    .removed_step(&rule.id, &history)
                    .map(|step| redactor.redact_source(step)),
            });
        }
        edits
    }

    /// Returns a check or fault that the edited scenarios of a Rule lose, with nothing in its place.
    fn removed_step<'r>(&'r self, id: &str, history: &RuleHistory<'r>) -> Option<&'r str> {
        if history.lost.is_empty() || !self.new.has_id(id) {
            return None;
        }

        let mut old: Vec<&Scenario> = history.lost.iter().map(|lost| &*lost.scenario).collect();
        for (kept, future) in self.old_with_futures() {
            if !future.is_replaced && future.reported_id == id {
                old.push(&kept.scenario);
            }
        }
        let new: Vec<&Scenario> =
            self.new.indices_of(id).map(|index| &*self.new.all[index].scenario).collect();
        removed_safeguard(&old, &new)
    }

    /// Groups the scenarios by the id under which the report lists them.
    fn histories(&self) -> BTreeMap<&String, RuleHistory<'_>> {
        let mut histories = BTreeMap::<_, RuleHistory<'_>>::new();
        for (old, future) in self.old_with_futures() {
            if let Some(id) = &future.rule_id {
                histories.entry(id).or_default().predecessors.push(old);
            }
            // A scenario that has moved to another system is not lost.
            if future.is_replaced && !self.in_other_systems.contains(old) {
                histories.entry(&future.reported_id).or_default().lost.push(old);
            }
        }
        for new in self.new_or_edited() {
            histories.entry(&new.id).or_default().gained.push(new);
        }
        histories
    }

    /// Describes how the change edits the Rule of this scenario. Returns `None` if there is nothing
    /// to report under its id.
    fn difference_of(
        &self,
        rule: &RuleScenario,
        history: &RuleHistory<'_>,
    ) -> Option<RuleDifference> {
        let id = &rule.id;
        let lost_lines = text_of(&history.lost);
        let gained_lines = text_of(&history.gained);

        // Several old Rules may have become this one. Prefer the one with the same id.
        let Some(old) = history.predecessors.iter().min_by_key(|old| old.id != *id) else {
            // No old Rule has become this one. So it is new, or it is gone, or it is a draft.
            if self.new.has_id(id) {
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
        let first_scenario = self.old.indices_of(&rule.id).next();
        let new_id = first_scenario.and_then(|index| self.futures[index].rule_id.as_ref());
        if new_id.is_some_and(|new_id| !self.old.has_id(new_id)) {
            return None;
        }

        let had_scenarios = self.old.has_id(&rule.id);
        let was_draft = self.drafts[Side::Base].has_id(&rule.id);
        let is_draft = self.drafts[Side::Change].has_id(&rule.id);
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

fn text_of(scenarios: &[&RuleScenario]) -> Vec<String> {
    scenarios.iter().flat_map(|rule_scenario| rule_scenario.scenario.expanded_text()).collect()
}

/// Names the results of each scenario after its fingerprint, and moves them to the guarantee that
/// `id_at` gives for its index. The name of the feature is cleared, because a scenario that moves
/// to another feature stays the same.
///
/// The results are numbered, because a scenario may have one for each Redis.
fn rename_results<'r>(
    results: &mut [ScenarioResult],
    scenarios: &ScenarioList,
    id_at: impl Fn(usize) -> &'r String,
) {
    let mut counts = vec![0_usize; scenarios.all.len()];
    for result in results {
        let Some(index) = scenarios.index_of_result(result) else { continue };
        result.guarantee.clone_from(id_at(index));
        result.feature.clear();
        result.scenario = format!("{} {}", scenarios.all[index].fingerprint, counts[index]);
        counts[index] += 1;
    }
}
