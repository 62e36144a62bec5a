//! Finds objects by name, kind or label without reading the whole set each time.

use super::{
    json::{map, text},
    workload::{POD_INDEX, POD_NAME},
};
use crate::{
    base::root::Root,
    manifest::{ManifestSet, Object, ObjectKey, Workload, object::selector},
};
use serde_json::{Map, Value};
use std::{
    collections::{HashMap, HashSet},
    sync::OnceLock,
};

/// Kind, namespace and name.
type Key<'s> = (&'s str, &'s str, &'s str);
/// Namespace, and the key and value of a label; `None` stands for any labels.
type Label<'s> = (&'s str, Option<(&'s str, &'s str)>);

/// A set, indexed. Lists are in the order of the set.
pub(crate) struct Index<'s> {
    pub(crate) all: &'s ManifestSet,
    /// Where the files of its places begin, for a repair that reads one.
    pub(crate) root: &'s Root,
    pub(in crate::manifest) plugin_policies: Vec<&'s Object>,
    /// The names of the variables of Services, by namespace. Few containers ask for one.
    pub(in crate::manifest) service_variables: OnceLock<HashMap<String, HashSet<String>>>,
    positions: HashMap<Key<'s>, usize>,
    /// By kind and namespace.
    kinds: HashMap<(&'s str, &'s str), Vec<&'s Object>>,
    workloads: HashMap<Label<'s>, Vec<Workload<'s>>>,
    /// By workload.
    selectors: HashMap<Key<'s>, Vec<&'s Object>>,
}

impl<'s> Index<'s> {
    pub(crate) fn of(all: &'s ManifestSet) -> Self {
        Self::under(all, Root::CURRENT)
    }

    pub(crate) fn under(all: &'s ManifestSet, root: &'s Root) -> Self {
        let count = all.objects.len();
        let (positions, kinds) = (HashMap::with_capacity(count), HashMap::with_capacity(count));
        let (workloads, selectors) =
            (HashMap::with_capacity(count / 2), HashMap::with_capacity(count / 2));
        let plugin_policies =
            all.objects.iter().filter(|object| object.is_plugin_policy()).collect();
        let mut index = Self {
            all,
            root,
            plugin_policies,
            service_variables: OnceLock::new(),
            positions,
            kinds,
            workloads,
            selectors,
        };
        for (position, object) in all.objects.iter().enumerate() {
            let key @ (kind, namespace, _) = object.borrowed_key();
            index.positions.entry(key).or_insert(position);
            index.kinds.entry((kind, namespace)).or_default().push(object);
            let Some(workload) = Workload::of(object) else { continue };
            let labels = workload
                .labels()
                .iter()
                .filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)));
            for label in labels.map(Some).chain([None]) {
                index.workloads.entry((namespace, label)).or_default().push(workload);
            }
        }
        for object in all.objects.iter().filter(|object| {
            matches!(object.kind(), "Service" | "PodDisruptionBudget" | "NetworkPolicy")
        }) {
            let mut selected: Vec<Key<'s>> = index
                .candidates(object)
                .iter()
                .map(|workload| workload.object.borrowed_key())
                .collect();
            selected.dedup();
            selected
                .into_iter()
                .for_each(|workload| index.selectors.entry(workload).or_default().push(object));
        }
        index
    }

    pub(in crate::manifest) fn position(
        &self,
        kind: &str,
        namespace: &str,
        name: &str,
    ) -> Option<usize> {
        self.positions.get(&(kind, namespace, name)).copied()
    }

    pub(crate) fn named(&self, kind: &str, namespace: &str, name: &str) -> Option<&'s Object> {
        self.all.objects.get(self.position(kind, namespace, name)?)
    }

    pub(crate) fn get(&self, key: &ObjectKey) -> Option<&'s Object> {
        self.named(&key.kind, &key.namespace, &key.name)
    }

    /// The objects beside `of` that a value names, given their kinds and the pointers to their
    /// names.
    pub(in crate::manifest) fn referred_to(
        &self,
        of: &Object,
        value: &Value,
        names: &[(&str, &str)],
    ) -> impl Iterator<Item = &'s Object> {
        names
            .iter()
            .filter(|(_, name)| !text(value, name).is_empty())
            .filter_map(|(kind, name)| self.named(kind, of.namespace(), text(value, name)))
    }

    pub(crate) fn of_kind<'i>(&'i self, kind: &'i str, namespace: &'i str) -> &'i [&'i Object] {
        self.kinds.get(&(kind, namespace)).map_or(&[], Vec::as_slice)
    }

    /// The workloads that a Service, budget or policy may select: those with the rarest label that
    /// it asks for.
    pub(crate) fn candidates(&self, selector: &'s Object) -> &[Workload<'s>] {
        let pointer = match selector.kind() {
            "Service" if map(&selector.json, "/spec/selector").is_empty() => return &[],
            "Service" => "/spec/selector",
            "NetworkPolicy" => "/spec/podSelector/matchLabels",
            _ => "/spec/selector/matchLabels",
        };
        let wanted = map(&selector.json, pointer)
            .iter()
            .filter(|(name, _)| *name != POD_NAME && *name != POD_INDEX);
        let labels = wanted
            .filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)))
            .map(Some)
            .chain([None]);
        let with = |label| {
            self.workloads.get(&(selector.namespace(), label)).map_or(&[][..], Vec::as_slice)
        };
        labels.map(with).min_by_key(|workloads| workloads.len()).unwrap_or_default()
    }

    /// The objects of a kind that have the workload among their [`Self::candidates`].
    pub(crate) fn selectors<'i>(
        &'i self,
        kind: &'i str,
        workload: &Workload<'i>,
    ) -> impl Iterator<Item = &'i Object> + use<'i> {
        let all: &[&Object] =
            self.selectors.get(&workload.object.borrowed_key()).map_or(&[], Vec::as_slice);
        all.iter().copied().filter(move |object| object.kind() == kind)
    }
}

/// Whether a Service leads to pods of the workload, or to one of them by its name or index.
pub(crate) fn leads_to(service: &Object, workload: &Workload<'_>) -> bool {
    selector::selects(&service.json["spec"]["selector"], workload.labels())
        || single_pod(service, workload).is_some()
}

/// The labels of the pod of a StatefulSet that a Service selects by its name or index.
pub(in crate::manifest) fn single_pod(
    service: &Object,
    workload: &Workload<'_>,
) -> Option<Map<String, Value>> {
    let wanted = map(&service.json, "/spec/selector");
    let selects_one = wanted.contains_key(POD_NAME) || wanted.contains_key(POD_INDEX);
    if !selects_one || workload.object.kind() != "StatefulSet" {
        return None;
    }

    // A name shows which StatefulSet is meant, even if it does not have that pod yet.
    let pods = match wanted.get(POD_NAME) {
        Some(name) => {
            vec![workload.labels_of_pod(name.as_str()?.rsplit_once('-')?.1.parse().ok()?)]
        }
        None => workload.pod_labels(),
    };
    pods.into_iter().find(|labels| selector::holds(wanted, labels))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::object::selector;
    use proptest::prelude::*;
    use serde_json::json;

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn no_service_that_selects_a_workload_is_missed(objects in prop::collection::vec(("[ab]", prop::collection::btree_map("[xyz]", "[12]", 0..3)), 0..12)) {
            let mut set = ManifestSet::default();
            for (number, (namespace, labels)) in objects.iter().enumerate() {
                let metadata = json!({ "name": number.to_string(), "namespace": namespace, "labels": labels });
                set.add(json!({ "kind": if number % 2 == 0 { "Pod" } else { "Service" }, "metadata": metadata, "spec": { "selector": labels } }));
            }
            let index = Index::of(&set);
            for pod in set.workloads() {
                let selects = |service: &&Object| selector::selects(&service.json["spec"]["selector"], pod.labels());
                let near = set.of_kind("Service").filter(|service| service.namespace() == pod.object.namespace());
                let expected: Vec<_> = near.filter(selects).map(Object::name).collect();
                prop_assert_eq!(index.selectors("Service", &pod).filter(selects).map(Object::name).collect::<Vec<_>>(), expected);
            }
        }
    }
}
