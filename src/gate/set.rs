//! Manifests under one name, before and after a change.

use super::version::State;
use crate::manifest::{Object, compose::in_compose_words};
use std::{collections::BTreeSet, path::PathBuf};

#[derive(Debug)]
pub(super) struct Set {
    /// As the report names it: where it is after the change.
    pub(super) name: String,
    /// What `verify` takes, in each version that has it.
    pub(super) names: [Option<String>; 2],
    pub(super) states: [Option<State>; 2],
    /// The files that it is made from in either version, from the top of the repository.
    pub(super) sources: BTreeSet<PathBuf>,
}

impl Set {
    pub(super) fn contents(&self) -> [Option<&String>; 2] {
        self.states.each_ref().map(|state| state.as_ref().map(|state| &state.content))
    }

    pub(super) fn differs(&self) -> bool {
        let [before, after] = self.contents();
        before != after
    }

    /// A sentence for each claim that Redis no longer mounts, or that a deployment tool would delete.
    pub(super) fn claims_at_risk(&self) -> Vec<String> {
        let [Some(before), Some(after)] = &self.states else { return Vec::new() };
        let left = before.claims.difference(&after.claims);
        let left = left.map(|claim| format!("Redis in {} no longer mounts the claim {claim}: what is on it stays behind", self.name));
        let is_deleted = |old: &&Object| {
            let annotation = |object: &Object, name: &str| object.json["metadata"]["annotations"][name].to_string();
            let is_used = match old.kind() {
                "Namespace" => after.needed.workloads().any(|workload| workload.object.namespace() == old.name()),
                _ => after.missing.contains(&old.key()),
            };
            match after.needed.get(&old.key()) {
                Some(new) => annotation(new, "helm.sh/hook").contains("upgrade"),
                None => is_used && !annotation(old, "helm.sh/resource-policy").contains("keep"),
            }
        };
        let deleted = before.needed.of_kind("PersistentVolumeClaim").chain(before.needed.of_kind("Namespace")).filter(is_deleted);
        let deleted = deleted.map(|old| format!("Helm or a pruning apply would delete {}, which has the data of {}", old.key(), self.name));
        let is_of_compose = after.needed.objects.iter().any(Object::is_of_compose);
        left.chain(deleted).map(|text| if is_of_compose { in_compose_words(&text) } else { text }).collect()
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
