//! Manifests under one name, before and after a change.

use super::{
    diff::reads,
    gaps::Gap,
    loss::Loss,
    rules::Rules,
    state::{State, claims},
};
use crate::{manifest::ObjectKey, scenario::case::Case};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

#[derive(Debug, Default)]
pub(super) struct Set {
    /// As the report names it: where it is after the change.
    pub(super) name: String,
    /// What `verify` takes, in each version that has it.
    pub(super) names: [Option<String>; 2],
    pub(super) states: [Option<State>; 2],
    /// The files that it is made from in either version, from the top of the repository.
    pub(super) sources: BTreeSet<PathBuf>,
    pub(super) gaps: [Vec<Gap>; 2],
    /// Only one version has a deployment of this name.
    pub(super) is_unpaired: bool,
    /// It is a kustomization or has releases, so files can drop out of it and stay where they are.
    pub(super) applies_others: bool,
    /// It is a built-in system that cannot run at the base, and the change edits the manifests that
    /// it had there.
    pub(super) edits_undeclared_built_in: bool,
    /// What the change takes away, even if the objects are equal.
    pub(super) losses: Vec<Loss>,
    /// Only the guarantees of a system have them. Its events are other sets.
    pub(super) rules: Option<Rules>,
}

impl Set {
    pub(super) fn put(&mut self, side: usize, state: Option<State>) {
        (self.names[side], self.states[side]) =
            (state.as_ref().map(|state| state.name.clone()), state);
    }

    /// Whether it has a Redis in that version, or may have one.
    pub(super) fn exists(&self, side: usize) -> bool {
        self.states[side].is_some() || !self.gaps[side].is_empty()
    }

    /// The Redis workloads for which nothing differs, if something differs for another one.
    pub(super) fn unchanged(&self) -> Vec<String> {
        let [Some(old), Some(new)] =
            self.states.each_ref().map(|state| state.as_ref().map(State::by_redis))
        else {
            return Vec::new();
        };
        new.iter()
            .filter(|(redis, content)| old.get(*redis) == Some(content) && old != new)
            .map(|(redis, _)| redis.clone())
            .collect()
    }

    pub(super) fn contents(&self) -> [Option<&String>; 2] {
        self.states.each_ref().map(|state| state.as_ref().map(|state| &state.content))
    }

    /// Whether a run may show a difference.
    pub(super) fn has_other_content(&self) -> bool {
        let [before, after] = self.contents();
        before != after
    }

    pub(super) fn needs_run(&self) -> bool {
        self.has_other_content()
            || self.rules.as_ref().is_some_and(|rules| !rules.changed_ids().is_empty())
    }

    /// Whether both versions have a Redis, and what it needs differs.
    pub(super) fn alters_redis(&self) -> bool {
        matches!(&self.states, [Some(old), Some(new)] if old.hashes != new.hashes)
    }

    pub(super) fn has_guarantees(&self) -> bool {
        self.states.iter().flatten().any(|state| state.has_guarantees)
    }

    /// Whether a run with another version of this file would not test the change.
    pub(super) fn requires(&self, file: &Path) -> bool {
        reads(&self.sources, file)
            || self.states.iter().flatten().any(|state| reads(&state.required_files, file))
    }

    /// Whether only shell steps need this file, and find the same in both versions of it.
    pub(super) fn is_same_for_steps(&self, file: &Path) -> bool {
        let [before, after] = self.states.each_ref().map(|state| state.as_ref()?.files.get(file));
        before == after && !reads(&self.sources, file)
    }

    /// Whether its scenarios can read this file in either version.
    pub(super) fn may_read(&self, file: &Path) -> bool {
        self.states.iter().flatten().any(|state| state.files.contains_key(file))
    }

    /// The scenarios of its guarantees in both versions.
    pub(super) fn cases(&self) -> Vec<Case> {
        self.states.iter().flatten().flat_map(State::cases).collect()
    }

    pub(super) fn differs(&self) -> bool {
        self.needs_run() || !self.losses.is_empty()
    }

    /// The workloads that are evident caches in both versions, and whose claims or snapshots the
    /// change alters.
    pub(super) fn caches_with_other_storage(&self) -> Vec<ObjectKey> {
        let [Some(before), Some(after)] = &self.states else { return Vec::new() };
        let differs = |key: &ObjectKey| {
            let [old, new] = [before, after].map(|state| {
                state.evident_caches.get(key).map(|saves| (*saves, claims(&state.needed, key)))
            });
            new.is_some() && old != new
        };
        before.evident_caches.keys().filter(|key| differs(key)).cloned().collect()
    }

    /// The images that the change brings into a set that existed before.
    pub(super) fn new_images(&self) -> impl Iterator<Item = &str> {
        let images = |side: usize| {
            let containers = self.states[side]
                .iter()
                .flat_map(|state| state.needed.workloads())
                .flat_map(|workload| workload.containers());
            containers
                .filter_map(|container| container.json["image"].as_str())
                .collect::<BTreeSet<_>>()
        };
        let old = images(0);
        images(1).into_iter().filter(move |image| !old.is_empty() && !old.contains(image))
    }
}
