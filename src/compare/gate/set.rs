//! Manifests under one name, before and after a change.

use super::{
    gaps::Gap,
    state::{State, claims},
};
use crate::{
    manifest::{Object, ObjectKey, compose::in_compose_words},
    verdicts::change::UNLESS_MIGRATED,
};
use std::{collections::BTreeSet, path::PathBuf};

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
    /// The Redis workloads whose claims a deployment tool would delete or leave behind even if their objects are equal, each with the reason.
    pub(super) pruned: Vec<(ObjectKey, String)>,
}

impl Set {
    pub(super) fn put(&mut self, side: usize, state: Option<State>) {
        (self.names[side], self.states[side]) = (state.as_ref().map(|state| state.name.clone()), state);
    }

    /// Whether it has a Redis in that version, or may have one.
    pub(super) fn exists(&self, side: usize) -> bool {
        self.states[side].is_some() || !self.gaps[side].is_empty()
    }

    /// The Redis workloads for which nothing differs, if something differs for another one.
    pub(super) fn unchanged(&self) -> Vec<String> {
        let [Some(old), Some(new)] = self.states.each_ref().map(|state| state.as_ref().map(State::by_redis)) else { return Vec::new() };
        new.iter().filter(|(redis, content)| old.get(*redis) == Some(content) && old != new).map(|(redis, _)| redis.clone()).collect()
    }

    pub(super) fn contents(&self) -> [Option<&String>; 2] {
        self.states.each_ref().map(|state| state.as_ref().map(|state| &state.content))
    }

    pub(super) fn differs(&self) -> bool {
        let [before, after] = self.contents();
        before != after || !self.pruned.is_empty()
    }

    /// The workloads that are evident caches in both versions, and whose claims or snapshots the change alters.
    pub(super) fn caches_with_other_storage(&self) -> Vec<ObjectKey> {
        let [Some(before), Some(after)] = &self.states else { return Vec::new() };
        let differs = |key: &ObjectKey| {
            let [old, new] = [before, after].map(|state| state.evident_caches.get(key).map(|saves| (*saves, claims(&state.needed, key))));
            new.is_some() && old != new
        };
        before.evident_caches.keys().filter(|key| differs(key)).cloned().collect()
    }

    /// A sentence for each claim that Redis no longer mounts, or that a deployment tool would delete. The `caches` may drop theirs.
    pub(super) fn claims_at_risk(&self, caches: &[ObjectKey]) -> Vec<String> {
        let [Some(before), Some(after)] = &self.states else { return Vec::new() };
        let of_caches: Vec<String> = caches.iter().flat_map(|key| claims(&before.needed, key)).collect();
        let left = before.claims.difference(&after.claims).filter(|claim| !of_caches.contains(claim));
        let left = left.map(|claim| format!("Redis in {} no longer mounts the {claim}: what is on it stays behind", self.name));
        let is_deleted = |old: &&Object| {
            let annotation = |object: &Object, name: &str| object.json["metadata"]["annotations"][name].to_string();
            let is_used = match old.kind() {
                "Namespace" => after.needed.workloads().any(|workload| workload.object.namespace() == old.name()),
                _ => after.missing.contains(&old.key()),
            };
            let is_recreated = |object: &Object| {
                ["Force=true", "Replace=true"].iter().all(|option| annotation(object, "argocd.argoproj.io/sync-options").contains(*option))
            };
            match after.needed.get(&old.key()) {
                Some(new) => annotation(new, "helm.sh/hook").contains("upgrade") || is_recreated(new) && !is_recreated(old),
                None => is_used && !before.protected.contains(&old.key()),
            }
        };
        let deleted = before.needed.of_kind("PersistentVolumeClaim").chain(before.needed.of_kind("Namespace")).filter(is_deleted);
        let deleted = deleted.map(|old| format!("Helm or a pruning apply would delete {}, which has the data of {}", old.key(), self.name));
        let is_of_compose = after.needed.objects.iter().any(Object::is_of_compose);
        let pruned = self.pruned.iter().filter(|(redis, _)| !caches.contains(redis));
        left.chain(deleted)
            .chain(pruned.map(|(redis, reason)| format!("{reason}, which loses the data of {redis} in {}", self.name)))
            .map(|text| if is_of_compose { in_compose_words(&text) } else { text })
            .map(|text| text + UNLESS_MIGRATED)
            .collect()
    }

    /// The images that the change brings into a set that existed before.
    pub(super) fn new_images(&self) -> impl Iterator<Item = &str> {
        let images = |side: usize| {
            let containers = self.states[side].iter().flat_map(|state| state.needed.workloads()).flat_map(|workload| workload.containers());
            containers.filter_map(|container| container.json["image"].as_str()).collect::<BTreeSet<_>>()
        };
        let old = images(0);
        images(1).into_iter().filter(move |image| !old.is_empty() && !old.contains(image))
    }
}
