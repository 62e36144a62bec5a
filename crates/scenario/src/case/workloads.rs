//! Determines which workloads of its manifests a [`Case`], one scenario on one system, starts.
//!
//! In the config file, the `start` key of a system can list the only workloads that start beside
//! Redis.

use super::Case;
use redis_conformance_manifest::{ManifestSet, Object, ObjectKey, Roles};
use std::collections::BTreeSet;

impl Case {
    /// Returns the workload names under the system's `start` key in the config file. `None` without
    /// that key, and for the generic features, which apply to any manifests.
    pub fn allowed_to_start(&self) -> Option<&[String]> {
        if self.is_generic() {
            return None;
        }
        self.subject.config.systems.start.get(&self.subject.system.name).map(Vec::as_slice)
    }

    /// Returns the workloads that the `start` key leaves out.
    pub(crate) fn excluded_workloads(&self, set: &ManifestSet) -> BTreeSet<ObjectKey> {
        let Some(names) = self.allowed_to_start() else { return BTreeSet::new() };
        let is_named = |object: &Object| names.iter().any(|name| object.is_called(name));
        set.non_redis_workloads(&Roles::of(set))
            .into_iter()
            .filter(|object| !is_named(object))
            .map(Object::key)
            .collect()
    }

    /// Returns the workloads that the case may start from this set, as a report names them.
    pub(crate) async fn started_workloads(&self, set: &ManifestSet) -> Vec<String> {
        let objects = self.deployed_objects(set).await;
        objects.iter().filter(|object| object.starts_pods()).map(Object::report_name).collect()
    }

    /// Returns the objects that the case may deploy from this set.
    pub(crate) async fn deployed_objects(&self, set: &ManifestSet) -> Vec<Object> {
        let roles = Roles::of(set);
        let mut left_out = self.excluded_workloads(set);
        // A system that comes with the program knows which workloads belong to it.
        if let Some(system) = self.built_in() {
            let related = (system.related_workloads)(set, &roles);
            left_out.extend(set.unrelated(&roles, &related));
        }

        let mut objects = if self.tests_one_redis() {
            let needed_by_redis = set.relevant(&roles);
            needed_by_redis.set.objects
        } else {
            set.objects.clone()
        };

        // Of the applications that use Redis, only those that the user allows to run are started.
        // They are called workers.
        if self.tagged_event().is_some() || self.runs_applications() {
            self.subject.applications().await.remove_pure_clients(&mut objects);
        }
        if self.runs_applications() {
            let workers = self.subject.workers().await;
            let started =
                workers.set.objects.iter().filter(|object| workers.starts_workload(object.name()));
            objects.extend(started.cloned());
        }

        objects.retain(|object| !left_out.contains(&object.key()));
        objects
    }
}
