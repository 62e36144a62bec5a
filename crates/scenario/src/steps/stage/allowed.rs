//! Enforces the key `start` of the config file, which lists the workloads that a scenario may
//! start.
//!
//! The other workloads are removed from the scenario's manifests before they are applied, and a
//! step that needs one of them gives no verdict. These methods extend [`ScenarioStage`].

use crate::steps::{Failure, StepResult, stage::ScenarioStage};
use redis_conformance_manifest::{ManifestSet, Object, ObjectKey};
use redis_conformance_plan::config_file::not_started_message;
use std::{collections::BTreeSet, sync::Arc};

impl ScenarioStage {
    /// Returns the workloads of the scenario's manifests that may not start.
    pub(in crate::steps) fn not_started_by_config(&self) -> BTreeSet<ObjectKey> {
        self.set.as_ref().map_or_default(|manifests| self.case.excluded_workloads(manifests))
    }

    /// Fails if the workload may not start. A step that needs it is then inconclusive ("broken"),
    /// and reports no violation.
    pub(in crate::steps) fn require_may_start(&self, workload: &ObjectKey) -> StepResult {
        if !self.not_started_by_config().contains(workload) {
            return Ok(());
        }
        let name_in_report = self.set()?.get(workload).map_or_default(Object::report_name);
        Err(Failure::broken(not_started_message(&name_in_report)))
    }

    /// Returns the manifests without the workloads that may not start.
    pub(super) fn without_excluded_workloads(
        &self,
        mut manifests: Arc<ManifestSet>,
    ) -> Arc<ManifestSet> {
        let excluded = self.case.excluded_workloads(&manifests);
        if !excluded.is_empty() {
            Arc::make_mut(&mut manifests)
                .objects
                .retain(|object| !excluded.contains(&object.key()));
        }
        manifests
    }

    /// Adds a note about the whole system to the report, which names the workloads that may not
    /// start.
    pub(super) fn remark_on_not_started(&self, manifests: &ManifestSet) {
        let excluded = self.case.excluded_workloads(manifests);
        let names: Vec<String> =
            excluded.iter().filter_map(|key| manifests.get(key)).map(Object::report_name).collect();
        if !names.is_empty() {
            self.case.subject.remark(format!(
                "not started, because `start` in the config file leaves them out: {}",
                names.join(", ")
            ));
        }
    }
}
