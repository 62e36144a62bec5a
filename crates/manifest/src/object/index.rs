//! Indexes a manifest set (the Kubernetes objects of one deployment), so that objects can be found
//! by name, kind or label without a scan of the whole set.
//!
//! A workload is any object that runs pods. A "selecting object" is one that selects pods by their
//! labels: a Service, a PodDisruptionBudget or a NetworkPolicy.

use super::{
    json::{map, text},
    workload::{POD_INDEX_LABEL, POD_NAME_LABEL},
};
use crate::{ManifestSet, Object, ObjectKey, Workload, object::selector};
use redis_conformance_base::root::BaseFolder;
use serde_json::{Map, Value};
use std::{
    collections::{HashMap, HashSet},
    sync::OnceLock,
};

/// The kind, namespace and name of an object.
type BorrowedKey<'s> = (&'s str, &'s str, &'s str);

/// The map key for the workloads of a namespace whose pods have a certain label.
#[derive(PartialEq, Eq, Hash)]
struct LabelKey<'s> {
    namespace: &'s str,
    /// The name and value of the label. `None` stands for all workloads of the namespace.
    label: Option<(&'s str, &'s str)>,
}

/// Lookup tables for a manifest set. Every list is in the order of the set.
pub struct ObjectIndex<'s> {
    /// The set that is indexed.
    pub manifests: &'s ManifestSet,
    /// The folder that the set's file paths are relative to. A suggested fix that reads a file
    /// needs it.
    pub root: &'s BaseFolder,
    /// The policies that only a network plugin enforces, such as those of Cilium or Calico.
    pub(crate) plugin_policies: Vec<&'s Object>,
    /// The names of the environment variables that pods get for Services, by namespace. Computed on
    /// first use, because few containers refer to one.
    pub(crate) service_variables: OnceLock<HashMap<String, HashSet<String>>>,
    /// The position in the set of the first object with each key.
    positions: HashMap<BorrowedKey<'s>, usize>,
    by_kind_and_namespace: HashMap<(&'s str, &'s str), Vec<&'s Object>>,
    workloads_by_label: HashMap<LabelKey<'s>, Vec<Workload<'s>>>,
    /// The Services, PodDisruptionBudgets and NetworkPolicies that may select each workload.
    selecting_objects_by_workload: HashMap<BorrowedKey<'s>, Vec<&'s Object>>,
}

impl<'s> ObjectIndex<'s> {
    /// Indexes a set whose file paths are relative to the current directory.
    pub fn new(set: &'s ManifestSet) -> Self {
        Self::with_root(set, BaseFolder::CURRENT)
    }

    /// Indexes a set whose file paths are relative to `root`.
    pub fn with_root(set: &'s ManifestSet, root: &'s BaseFolder) -> Self {
        let count = set.objects.len();
        let plugin_policies =
            set.objects.iter().filter(|object| object.is_plugin_policy()).collect();
        let mut index = Self {
            manifests: set,
            root,
            plugin_policies,
            service_variables: OnceLock::new(),
            positions: HashMap::with_capacity(count),
            by_kind_and_namespace: HashMap::with_capacity(count),
            workloads_by_label: HashMap::with_capacity(count / 2),
            selecting_objects_by_workload: HashMap::with_capacity(count / 2),
        };

        for (position, object) in set.objects.iter().enumerate() {
            index.insert_object(position, object);
        }
        // The selecting objects come second, because they look up the workloads.
        for object in &set.objects {
            if matches!(object.kind(), "Service" | "PodDisruptionBudget" | "NetworkPolicy") {
                index.insert_selecting_object(object);
            }
        }
        index
    }

    fn insert_object(&mut self, position: usize, object: &'s Object) {
        let (kind, namespace, name) = object.borrowed_key();
        self.positions.entry((kind, namespace, name)).or_insert(position);
        self.by_kind_and_namespace.entry((kind, namespace)).or_default().push(object);

        let Some(workload) = Workload::of(object) else { return };
        for (label_name, value) in workload.labels() {
            let Some(value) = value.as_str() else { continue };
            let key = LabelKey { namespace, label: Some((label_name.as_str(), value)) };
            self.workloads_by_label.entry(key).or_default().push(workload);
        }
        let whole_namespace = LabelKey { namespace, label: None };
        self.workloads_by_label.entry(whole_namespace).or_default().push(workload);
    }

    /// Lists a Service, PodDisruptionBudget or NetworkPolicy under each workload that it may
    /// select.
    fn insert_selecting_object(&mut self, selecting_object: &'s Object) {
        let workloads = self.selectable_workloads(selecting_object);
        let mut keys: Vec<BorrowedKey<'s>> =
            workloads.iter().map(|workload| workload.object.borrowed_key()).collect();
        keys.dedup();

        for key in keys {
            self.selecting_objects_by_workload.entry(key).or_default().push(selecting_object);
        }
    }

    /// Returns the position of an object in the set.
    pub(crate) fn position(&self, kind: &str, namespace: &str, name: &str) -> Option<usize> {
        self.positions.get(&(kind, namespace, name)).copied()
    }

    /// Returns the object with this kind, namespace and name.
    pub fn named(&self, kind: &str, namespace: &str, name: &str) -> Option<&'s Object> {
        self.manifests.objects.get(self.position(kind, namespace, name)?)
    }

    pub fn get(&self, key: &ObjectKey) -> Option<&'s Object> {
        self.named(&key.kind, &key.namespace, &key.name)
    }

    /// Returns the objects in the namespace of `referrer` that `value` names.
    ///
    /// Each entry of `name_fields` is a kind, and the pointer at which `value` may name an object
    /// of that kind. If `value` is a volume, for example, one entry is
    /// `("Secret", "/secret/secretName")`.
    pub(crate) fn referenced_objects(
        &self,
        referrer: &Object,
        value: &Value,
        name_fields: &[(&str, &str)],
    ) -> impl Iterator<Item = &'s Object> {
        name_fields.iter().filter_map(|(kind, pointer)| match text(value, pointer) {
            "" => None,
            name => self.named(kind, referrer.namespace(), name),
        })
    }

    /// Returns the objects of a kind in a namespace.
    pub fn of_kind<'i>(&'i self, kind: &'i str, namespace: &'i str) -> &'i [&'i Object] {
        self.by_kind_and_namespace.get(&(kind, namespace)).map_or(&[], Vec::as_slice)
    }

    /// Returns the workloads that a Service, PodDisruptionBudget or NetworkPolicy may select.
    ///
    /// This only narrows the search, and the caller must still check the whole selector. Of the
    /// labels that the selector asks for, it takes the one that the fewest workloads have, and
    /// returns those workloads. If there is no such label, it returns all workloads of the
    /// namespace.
    pub fn selectable_workloads(&self, selecting_object: &'s Object) -> &[Workload<'s>] {
        let labels_pointer = match selecting_object.kind() {
            "Service" if map(&selecting_object.json, "/spec/selector").is_empty() => return &[],
            "Service" => "/spec/selector",
            "NetworkPolicy" => "/spec/podSelector/matchLabels",
            _ => "/spec/selector/matchLabels",
        };
        let namespace = selecting_object.namespace();

        // The labels with a pod's name and index are skipped. The StatefulSet controller adds them
        // to each pod, so a search of the pod templates for them would find nothing.
        let with_rarest_label = map(&selecting_object.json, labels_pointer)
            .iter()
            .filter(|(name, _)| *name != POD_NAME_LABEL && *name != POD_INDEX_LABEL)
            .filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)))
            .map(|label| self.workloads_with(&LabelKey { namespace, label: Some(label) }))
            .min_by_key(|workloads| workloads.len());
        with_rarest_label
            .unwrap_or_else(|| self.workloads_with(&LabelKey { namespace, label: None }))
    }

    fn workloads_with(&self, key: &LabelKey<'s>) -> &[Workload<'s>] {
        self.workloads_by_label.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns the Services, PodDisruptionBudgets or NetworkPolicies, according to `kind`, that may
    /// select the workload. As with [`Self::selectable_workloads`], the caller must still check the
    /// whole selector.
    pub fn selecting_objects<'i>(
        &'i self,
        kind: &'i str,
        workload: &Workload<'i>,
    ) -> impl Iterator<Item = &'i Object> + use<'i> {
        let key = workload.object.borrowed_key();
        let selecting_objects: &[&Object] =
            self.selecting_objects_by_workload.get(&key).map_or(&[], Vec::as_slice);
        selecting_objects.iter().copied().filter(move |object| object.kind() == kind)
    }
}

/// Whether a Service selects the pods of the workload, or one of them by its name or index.
pub fn service_selects(service: &Object, workload: &Workload<'_>) -> bool {
    selector::selects(&service.json["spec"]["selector"], workload.labels())
        || selected_pod_labels(service, workload).is_some()
}

/// Returns the labels of the one pod of a StatefulSet that a Service selects by its name or index.
/// Returns `None` for any other Service or workload.
pub(crate) fn selected_pod_labels(
    service: &Object,
    workload: &Workload<'_>,
) -> Option<Map<String, Value>> {
    let wanted_labels = map(&service.json, "/spec/selector");
    let selects_one_pod =
        wanted_labels.contains_key(POD_NAME_LABEL) || wanted_labels.contains_key(POD_INDEX_LABEL);
    if !selects_one_pod || workload.object.kind() != "StatefulSet" {
        return None;
    }

    // A Service for the pod `redis-3` belongs to the StatefulSet `redis`, even if that has only two
    // replicas so far. So for a pod name, compute the labels that this pod would have.
    let labels_of_pods = match wanted_labels.get(POD_NAME_LABEL) {
        Some(pod_name) => {
            let (_, ordinal) = pod_name.as_str()?.rsplit_once('-')?;
            vec![workload.labels_of_pod(ordinal.parse().ok()?)]
        }
        None => workload.pod_labels(),
    };
    labels_of_pods.into_iter().find(|labels| selector::holds(wanted_labels, labels))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::object::selector;
    use proptest::prelude::*;
    use serde_json::json;

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn no_service_that_selects_a_workload_is_missed(objects in prop::collection::vec(("[ab]", prop::collection::btree_map("[xyz]", "[12]", 0..3)), 0..12)) {
            let mut set = ManifestSet::default();
            for (number, (namespace, labels)) in objects.iter().enumerate() {
                let metadata = json!({ "name": number.to_string(), "namespace": namespace, "labels": labels });
                set.add(json!({ "kind": if number % 2 == 0 { "Pod" } else { "Service" }, "metadata": metadata, "spec": { "selector": labels } }));
            }
            let index = ObjectIndex::new(&set);
            for pod in set.workloads() {
                let selects = |service: &&Object| selector::selects(&service.json["spec"]["selector"], pod.labels());
                let near = set.of_kind("Service").filter(|service| service.namespace() == pod.object.namespace());
                let expected: Vec<_> = near.filter(selects).map(Object::name).collect();
                prop_assert_eq!(index.selecting_objects("Service", &pod).filter(selects).map(Object::name).collect::<Vec<_>>(), expected);
            }
        }
    }
}
