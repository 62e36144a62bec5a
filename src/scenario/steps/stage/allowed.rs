//! Enforces the key `start` of the config file, which lists the workloads of a system that a
//! scenario may start.

use crate::{
    config_file::not_under_start,
    manifest::{ManifestSet, Object, ObjectKey},
    scenario::steps::{Failure, StepResult, stage::ScenarioStage},
};
use std::{collections::BTreeSet, sync::Arc};

impl ScenarioStage {
    /// Returns the workloads of the scenario's manifests that may not start.
    pub(in crate::scenario::steps) fn not_started_by_config(&self) -> BTreeSet<ObjectKey> {
        self.set.as_ref().map(|set| self.case.excluded_workloads(set)).unwrap_or_default()
    }

    /// Fails if the workload may not start. A step that needs it then gives no verdict.
    pub(in crate::scenario::steps) fn require_may_start(&self, workload: &ObjectKey) -> StepResult {
        if !self.not_started_by_config().contains(workload) {
            return Ok(());
        }
        let name = self.set()?.get(workload).map(Object::subject).unwrap_or_default();
        Err(Failure::broken(not_under_start(&name)))
    }

    /// Returns the set without the workloads that may not start.
    pub(super) fn only_started(&self, mut set: Arc<ManifestSet>) -> Arc<ManifestSet> {
        let not_started = self.case.excluded_workloads(&set);
        if !not_started.is_empty() {
            Arc::make_mut(&mut set).objects.retain(|object| !not_started.contains(&object.key()));
        }
        set
    }

    /// Adds a remark to the report that names the workloads that may not start.
    pub(super) fn remark_on_not_started(&self, set: &ManifestSet) {
        let not_started = self.case.excluded_workloads(set);
        let names: Vec<String> =
            not_started.iter().filter_map(|key| set.get(key)).map(Object::subject).collect();
        if !names.is_empty() {
            self.case.subject.remark(format!(
                "not started, because `start` in the config file leaves them out: {}",
                names.join(", ")
            ));
        }
    }
}
