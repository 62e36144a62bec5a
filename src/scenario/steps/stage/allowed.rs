//! Holds a scenario to the workloads that the key `start` of its system names.

use crate::{
    config_file::not_under_start,
    manifest::{ManifestSet, Object, ObjectKey},
    scenario::steps::{Failure, Step, stage::Stage},
};
use std::{collections::BTreeSet, sync::Arc};

impl Stage {
    /// The workloads of the scenario's manifests that may not start.
    pub(in crate::scenario::steps) fn not_started_by_config(&self) -> BTreeSet<ObjectKey> {
        self.set.as_ref().map(|set| self.case.not_started(set)).unwrap_or_default()
    }

    /// Gives no verdict for a step that needs one of them.
    pub(in crate::scenario::steps) fn may_start(&self, workload: &ObjectKey) -> Step {
        if !self.not_started_by_config().contains(workload) {
            return Ok(());
        }
        let name = self.set()?.get(workload).map(Object::subject).unwrap_or_default();
        Err(Failure::broken(not_under_start(&name)))
    }

    /// The set without the workloads that may not start.
    pub(super) fn only_started(&self, mut set: Arc<ManifestSet>) -> Arc<ManifestSet> {
        let not_started = self.case.not_started(&set);
        if !not_started.is_empty() {
            Arc::make_mut(&mut set).objects.retain(|object| !not_started.contains(&object.key()));
        }
        set
    }

    pub(super) fn remark_on_not_started(&self, set: &ManifestSet) {
        let names: Vec<String> = self
            .case
            .not_started(set)
            .iter()
            .filter_map(|key| set.get(key))
            .map(Object::subject)
            .collect();
        if !names.is_empty() {
            self.case.subject.remark(format!(
                "not started, because `start` in the config file leaves them out: {}",
                names.join(", ")
            ));
        }
    }
}
