//! Follows each scenario of a system from the base to the change, by its expanded steps.

use crate::{
    base::redact::Redactor,
    plan::spec::{Document, Scenario},
    verdicts::{
        ScenarioResult, Verdict,
        change::{EditKind, RuleEdit},
    },
};
use std::{collections::BTreeSet, sync::Arc};

/// One scenario, or the stand-in for those of a draft.
#[derive(Debug)]
struct Entry {
    id: String,
    promise: String,
    fingerprint: String,
    scenario: Arc<Scenario>,
}

impl Entry {
    fn all_of(documents: &[Document]) -> Vec<Self> {
        let mut all = Vec::new();
        for rule in documents.iter().flat_map(|document| &document.guarantees) {
            for scenario in &rule.scenarios {
                let fingerprint = scenario.fingerprint();
                all.push(Self {
                    id: rule.id.clone(),
                    promise: rule.promise.clone(),
                    fingerprint,
                    scenario: Arc::clone(scenario),
                });
            }
        }
        all
    }

    fn is_in(&self, version: &[Self]) -> bool {
        version.iter().any(|other| other.id == self.id && other.fingerprint == self.fingerprint)
    }

    fn gave(&self, result: &ScenarioResult) -> bool {
        is_result_of(result, &self.id, &self.scenario)
    }
}

/// The folder does not count: each run has its own copy of the built-in features.
pub(super) fn is_result_of(result: &ScenarioResult, guarantee: &str, scenario: &Scenario) -> bool {
    let place = &scenario.place;
    guarantee == result.guarantee
        && place.line == result.place.line
        && place.file.file_name() == result.place.file.file_name()
}

/// The Rules of a system in both versions.
#[derive(Debug)]
pub(super) struct Rules {
    old: Vec<Entry>,
    new: Vec<Entry>,
    drafts: [Vec<Entry>; 2],
    /// After the change, those of the other systems with the same manifests.
    elsewhere: Vec<Entry>,
}

impl Rules {
    pub(super) fn of(old: &[Document], new: &[Document], elsewhere: &[Document]) -> Self {
        let is_draft = |entry: &Entry| entry.scenario.steps.is_empty();
        let (old_drafts, old) = Entry::all_of(old).into_iter().partition(is_draft);
        let (new_drafts, new) = Entry::all_of(new).into_iter().partition(is_draft);
        Self { old, new, drafts: [old_drafts, new_drafts], elsewhere: Entry::all_of(elsewhere) }
    }

    /// The same scenario after the change: in its Rule, or in one that did not have it before.
    fn successor(&self, old: &Entry) -> Option<&Entry> {
        let equal = || self.new.iter().filter(|new| new.fingerprint == old.fingerprint);
        equal().find(|new| new.id == old.id).or_else(|| equal().find(|new| !new.is_in(&self.old)))
    }

    /// The id that the Rule of this scenario has after the change; `None` if it has no scenario
    /// left.
    fn new_id(&self, old: &Entry) -> Option<&String> {
        let by_id = self.new.iter().find(|new| new.id == old.id);
        let by_name = || {
            self.new.iter().find(|new| new.promise == old.promise && !has_id(&self.old, &new.id))
        };
        let by_scenario = || {
            self.old
                .iter()
                .filter(|sibling| sibling.id == old.id)
                .find_map(|sibling| self.successor(sibling))
        };
        by_id.or_else(by_name).or_else(by_scenario).map(|new| &new.id)
    }

    /// The id under which the report has a scenario of the base.
    fn reported_id<'r>(&'r self, old: &'r Entry) -> &'r String {
        self.successor(old).map(|new| &new.id).or_else(|| self.new_id(old)).unwrap_or(&old.id)
    }

    fn replaced(&self) -> impl Iterator<Item = &Entry> {
        self.old.iter().filter(|old| self.successor(old).is_none())
    }

    fn added(&self) -> impl Iterator<Item = &Entry> {
        self.new.iter().filter(|new| {
            !self
                .old
                .iter()
                .any(|old| old.fingerprint == new.fingerprint && *self.reported_id(old) == new.id)
        })
    }

    /// The fingerprints of the scenarios that the change edits or removes.
    pub(super) fn replaced_scenarios(&self) -> BTreeSet<String> {
        self.replaced().map(|old| old.fingerprint.clone()).collect()
    }

    /// The Rules that gain or lose a scenario.
    pub(super) fn changed_ids(&self) -> Vec<String> {
        self.replaced()
            .map(|old| self.reported_id(old))
            .chain(self.added().map(|new| &new.id))
            .cloned()
            .collect()
    }

    /// The fingerprints of the scenarios of these Rules, in both versions.
    pub(super) fn scenarios_of(&self, ids: &[String]) -> BTreeSet<String> {
        let old = self.old.iter().filter(|old| ids.contains(self.reported_id(old)));
        old.chain(self.new.iter().filter(|new| ids.contains(&new.id)))
            .map(|entry| entry.fingerprint.clone())
            .collect()
    }

    pub(super) fn is_of_replaced(&self, result: &ScenarioResult) -> bool {
        self.old.iter().any(|old| old.gave(result) && self.successor(old).is_none())
    }

    /// After the change.
    pub(super) fn draft_count(&self) -> usize {
        self.drafts[1].len()
    }

    /// Gives each scenario one name in all three verdicts. `replaced` keeps only those that the
    /// change edits or removes.
    pub(super) fn align(&self, before: &mut Verdict, after: &mut Verdict, replaced: &mut Verdict) {
        replaced.scenarios.retain(|result| self.is_of_replaced(result));
        let has_moved = |result: &mut ScenarioResult| {
            self.old.iter().any(|old| old.gave(result) && old.is_in(&self.elsewhere))
        };
        let mut moved: Vec<ScenarioResult> = replaced.scenarios.extract_if(.., has_moved).collect();
        rename(&mut after.scenarios, self.new.iter().map(|new| (new, &new.id)));
        for results in [&mut before.scenarios, &mut replaced.scenarios, &mut moved] {
            rename(results, self.old.iter().map(|old| (old, self.reported_id(old))));
        }
        after.scenarios.append(&mut moved);
    }

    /// One entry for each Rule that differs.
    pub(super) fn edits(&self, system: &str, redactor: &Redactor) -> Vec<RuleEdit> {
        let mut ids = BTreeSet::new();
        let mut edits = Vec::new();
        for rule in self
            .new
            .iter()
            .chain(&self.old)
            .chain(self.drafts.iter().flatten())
            .filter(|entry| ids.insert(entry.id.clone()))
        {
            let Some((edit, texts)) = self.edit_of(rule) else { continue };
            let [before, after] =
                texts.map(|lines| lines.iter().map(|line| redactor.source(line)).collect());
            let promise = redactor.text(&rule.promise);
            edits.push(RuleEdit {
                system: system.to_owned(),
                id: rule.id.clone(),
                promise,
                edit,
                before,
                after,
            });
        }
        edits
    }

    /// What happens to the Rule of this entry, with the text that only each version has.
    fn edit_of(&self, rule: &Entry) -> Option<(EditKind, [Vec<String>; 2])> {
        let id = &rule.id;
        let lost = text_of(
            self.replaced()
                .filter(|old| self.reported_id(old) == id && !old.is_in(&self.elsewhere)),
        );
        let gained = text_of(self.added().filter(|new| new.id == *id));
        let was = self
            .old
            .iter()
            .filter(|old| self.new_id(old) == Some(id))
            .min_by_key(|old| old.id != *id);
        let kind = match was {
            Some(_) if !lost.is_empty() => return Some((EditKind::Edited, [lost, gained])),
            Some(_) if !gained.is_empty() => return Some((EditKind::Extended, [lost, gained])),
            Some(old) if old.id == *id && old.promise == rule.promise => return None,
            Some(old) => {
                return Some((
                    EditKind::Reworded,
                    [old, rule].map(|one| vec![format!("@{} Rule: {}", one.id, one.promise)]),
                ));
            }
            None if has_id(&self.new, id) => EditKind::Added,
            None if !lost.is_empty() => return Some((EditKind::Removed, [lost, gained])),
            // The Rule with its new id reports it.
            None if self.new_id(rule).is_some_and(|new| !has_id(&self.old, new)) => return None,
            None if has_id(&self.old, id) => EditKind::Moved,
            None if !has_id(&self.drafts[0], id) => EditKind::DraftAdded,
            None if !has_id(&self.drafts[1], id) => EditKind::DraftRemoved,
            None => return None,
        };
        Some((kind, [Vec::new(), Vec::new()]))
    }
}

fn has_id(version: &[Entry], id: &str) -> bool {
    version.iter().any(|entry| entry.id == id)
}

fn text_of<'e>(entries: impl Iterator<Item = &'e Entry>) -> Vec<String> {
    entries.flat_map(|entry| entry.scenario.expanded_text()).collect()
}

/// Names the results of each entry after its fingerprint, under the given id. A scenario may have
/// one result for each Redis.
fn rename<'e>(
    results: &mut [ScenarioResult],
    entries: impl Iterator<Item = (&'e Entry, &'e String)>,
) {
    for (entry, id) in entries {
        for (number, result) in results.iter_mut().filter(|result| entry.gave(result)).enumerate() {
            result.guarantee.clone_from(id);
            result.feature.clear();
            result.scenario = format!("{} {number}", entry.fingerprint);
        }
    }
}
