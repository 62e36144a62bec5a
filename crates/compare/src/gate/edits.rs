//! The first stage of `gate`: lists the edits of a change, and says which can have an effect.
//!
//! An edit has an effect on a set if it changes an input of a run of that set. Nothing else decides
//! whether a set runs.

use super::{
    diff::Diff, inputs::RunInput, rules::RuleVersions, set::ComparedSet, state::DeploymentState,
    version::VersionCheckout,
};
use redis_conformance_verdicts::change::{AccountedEdit, Changes, EditState};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

impl ComparedSet {
    /// Returns the inputs of its runs that differ between the versions.
    pub(super) fn edited_inputs(&self) -> BTreeSet<&RunInput> {
        let no_inputs = BTreeMap::new();
        let [old, new] = self
            .states
            .each_ref()
            .map(|state| state.as_ref().map_or(&no_inputs, |state| &state.run_inputs));
        let inputs = self.states.iter().flatten().flat_map(|state| state.run_inputs.keys());
        inputs.filter(|input| old.get(input) != new.get(input)).collect()
    }

    /// Returns the ids of the Rules that gain or lose a scenario.
    fn edited_guarantees(&self) -> BTreeSet<String> {
        self.rules.iter().flat_map(RuleVersions::changed_ids).collect()
    }

    /// Whether an edit has an effect on its runs.
    pub(super) fn needs_run(&self) -> bool {
        !self.edited_inputs().is_empty() || !self.edited_guarantees().is_empty()
    }

    /// Names the edits that a run must test.
    pub(super) fn edits_to_test(&self) -> Vec<String> {
        let names = self.object_names();
        let mut edits = Vec::new();
        for input in self.edited_inputs() {
            edits.push(match input {
                RunInput::Object(key) => names.get(key).unwrap_or(key).clone(),
                RunInput::Clients => "the clients of Redis".to_owned(),
                RunInput::Settings => "the settings of the config file".to_owned(),
                RunInput::File(file) => file.display().to_string(),
                RunInput::Variant(name) => format!("the variant {name}"),
            });
        }
        edits.extend(self.edited_guarantees());
        edits
    }

    /// Names the edited objects that no run depends on.
    fn edits_without_effect(&self) -> Vec<String> {
        let [old, new] = self
            .states
            .each_ref()
            .map(|state| state.as_ref().map_or_default(|state| state.rendered.manifests.hashes()));
        let edited_inputs = self.edited_inputs();
        let mut tested_keys = BTreeSet::new();
        if edited_inputs.contains(&RunInput::Clients) {
            tested_keys.extend(self.states.iter().flatten().flat_map(client_keys));
        }

        let mut names = self.object_names();
        names.retain(|key, _| old.get(key) != new.get(key) && !tested_keys.contains(key));
        names.retain(|key, _| !edited_inputs.contains(&RunInput::Object(key.clone())));
        names.into_values().collect()
    }

    /// Returns the name that reports give each object, by its key.
    fn object_names(&self) -> BTreeMap<String, String> {
        let objects =
            self.states.iter().flatten().flat_map(|state| &state.rendered.manifests.objects);
        objects.map(|object| (object.key().to_string(), object.report_name())).collect()
    }

    /// Returns this set and the overlays that are tested as it.
    pub(super) fn with_copies(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.copies)
    }
}

fn client_keys(state: &DeploymentState) -> Vec<String> {
    let keys = state.applications.client_objects(&state.rendered.manifests);
    keys.iter().map(ToString::to_string).collect()
}

/// Records the edits that need no run, and returns the sets that have others.
pub(super) fn settle_without_runs(
    mut sets: Vec<ComparedSet>,
    diff: &Diff,
    change: &VersionCheckout,
    changes: &mut Changes,
) -> Vec<ComparedSet> {
    for set in sets.iter().flat_map(ComparedSet::with_copies) {
        for subject in set.edits_without_effect() {
            let reason = "no run depends on what differs";
            changes.edits.push(without_effect(Some(set), subject, reason));
        }
    }

    sets.retain(ComparedSet::needs_run_or_has_losses);
    for file in &diff.changed {
        if let Some(reason) = why_file_has_no_effect(file, &sets, diff, change, changes) {
            changes.edits.push(without_effect(None, file.display().to_string(), reason));
        }
    }
    sets
}

/// Returns `None` if the edits of one of the `sets`, or one that cannot be tested, may come from
/// this file.
fn why_file_has_no_effect(
    file: &Path,
    sets: &[ComparedSet],
    diff: &Diff,
    change: &VersionCheckout,
    changes: &Changes,
) -> Option<&'static str> {
    let mut sets = sets.iter().flat_map(ComparedSet::with_copies);
    if sets.any(|set| set.requires(file) || set.may_read(file) || set.runs_file(file)) {
        return None;
    }
    if !diff.edits(file) {
        return Some("only comments and layout differ");
    }

    let mut places = changes.findings.iter().filter_map(|reported| reported.finding.place.as_ref());
    let has_finding =
        places.any(|place| change.path_in_repository(&place.file).as_deref() == Some(file));
    if has_finding || !changes.undecided.is_empty() {
        return None;
    }
    Some("it changes no object that Redis needs")
}

fn without_effect(set: Option<&ComparedSet>, subject: String, reason: &str) -> AccountedEdit {
    AccountedEdit {
        system: set.map(|set| set.name.clone()),
        subject: Some(subject),
        state: EditState::WithoutEffect { reason: reason.to_owned() },
    }
}
