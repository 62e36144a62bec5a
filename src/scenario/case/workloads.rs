//! Which workloads of its manifests a case starts.

use super::Case;
use crate::manifest::{ManifestSet, Object, ObjectKey, Roles};
use std::collections::BTreeSet;

impl Case {
    /// The names under the key `start` of its system; `None` without that key.
    pub(crate) fn allowed_to_start(&self) -> Option<&[String]> {
        self.subject
            .config
            .systems
            .start
            .get(&self.subject.system.name)
            .filter(|_| !self.is_generic())
            .map(Vec::as_slice)
    }

    /// The workloads that this key leaves out.
    pub(crate) fn not_started(&self, set: &ManifestSet) -> BTreeSet<ObjectKey> {
        let Some(names) = self.allowed_to_start() else { return BTreeSet::new() };
        let is_named = |object: &Object| names.iter().any(|name| object.is_called(name));
        set.beside_redis(&Roles::of(set))
            .into_iter()
            .filter(|object| !is_named(object))
            .map(Object::key)
            .collect()
    }

    /// The workloads that it may start if it deploys this set, as a report calls them.
    pub(crate) async fn started(&self, set: &ManifestSet) -> Vec<String> {
        self.deployed(set)
            .await
            .iter()
            .filter(|object| object.starts_pods())
            .map(Object::subject)
            .collect()
    }

    /// The objects that it may run if it deploys this set.
    pub(crate) async fn deployed(&self, set: &ManifestSet) -> Vec<Object> {
        let roles = Roles::of(set);
        let mut left_out = self.not_started(set);
        if let Some(system) = self.built_in() {
            left_out.extend(set.unrelated(&roles, &(system.related)(set, &roles)));
        }
        let mut objects = if self.tests_one_redis() {
            set.relevant(&roles).set.objects
        } else {
            set.objects.clone()
        };
        if self.tagged_event().is_some() || self.runs_applications() {
            self.subject.applications().await.remove_from(&mut objects);
        }
        if self.runs_applications() {
            let workers = self.subject.workers().await;
            objects.extend(
                workers.set.objects.iter().filter(|object| workers.starts(object.name())).cloned(),
            );
        }
        objects.retain(|object| !left_out.contains(&object.key()));
        objects
    }
}
