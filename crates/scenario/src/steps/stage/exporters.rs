//! Leaves out a metrics exporter that crash-loops. Such a sidecar keeps the pods of Redis from
//! becoming ready, and would hide every other fault.
//!
//! A crash is recorded in the case's `subject`, which all scenarios of a system share. Later
//! scenarios then apply the manifests without that container. They list it as [`WithoutProgram`],
//! like any container that cannot run.

use crate::{
    case::{DEPLOYS_TAG, ExporterCrash},
    steps::{
        Failure, StepResult,
        stage::{ScenarioStage, live::pods_of},
    },
};
use redis_conformance_manifest::{ManifestSet, Object, Workload, roles::ContainerId};
use redis_conformance_target::{Manner, WithoutProgram};
use serde_json::Value;

impl From<ExporterCrash> for Failure {
    fn from(ExporterCrash { exporter, cause, places, .. }: ExporterCrash) -> Self {
        let title = format!("container {} of {} crash-loops", exporter.container, exporter.owner);
        Self::violated(&cause.text).titled(&title).standing_at(places).caused_by(cause)
    }
}

impl ScenarioStage {
    /// Returns the exporters that crashed in another scenario with the same manifests.
    ///
    /// A scenario that tests whether the manifests deploy keeps its exporters, because their crash
    /// is what it should find. It cannot keep them if it shares its deployment, since all scenarios
    /// that share one must apply the same objects.
    pub(super) fn exporters_to_leave_out(&self) -> Vec<WithoutProgram> {
        let shares_deployment = self.case.manner() == Manner::Looks;
        let keeps_exporters = self.case.is_tagged(DEPLOYS_TAG) && !shares_deployment;
        if keeps_exporters {
            return Vec::new();
        }

        let Some(set) = &self.set else { return Vec::new() };
        let mut crashes = self.case.subject.crashes();
        crashes.retain(|crash| set.hashes() == crash.manifest_hashes);
        crashes.into_iter().map(|crash| crash.exporter).collect()
    }

    /// Returns the crashes of the exporters that this scenario runs without.
    pub(crate) fn left_out_exporters(&self) -> Vec<ExporterCrash> {
        let Some(applied) = &self.applied else { return Vec::new() };
        let mut crashes = self.case.subject.crashes();
        crashes.retain(|crash| applied.without_program.contains(&crash.exporter));
        crashes
    }

    /// Records the exporters that crash beside a Redis or a Sentinel. Returns whether another
    /// attempt would leave out an exporter that ran in this one.
    pub(in crate::steps) async fn record_crashing_exporters(&mut self) -> StepResult<bool> {
        // Crashes are recorded only for the user's whole manifests, and not for a reduced set or
        // for a mutant, which is a deliberate mistake that the run has put into them.
        let runs_whole_manifests = !self.has_only_needed_objects && self.case.mutant.is_none();
        if !runs_whole_manifests || self.applied.is_none() {
            return Ok(false);
        }
        let set = self.set()?;
        let roles = self.roles()?;
        let target = self.target().await?;

        for id in roles.exporters.iter().map(|exporter| &exporter.id) {
            let Some(object) = set.get(&id.workload) else { continue };
            let is_beside_server = roles.servers().any(|server| server.id.workload == id.workload);
            if !is_beside_server {
                continue;
            }

            let pods = pods_of(target.as_ref(), &id.workload).await?;
            if let Some(failure) = self.container_start_failure(object, &pods, &id.name).await
                && let Some(crash) = exporter_crash(&set, object, id, &failure)
            {
                self.case.subject.record_crash(crash);
            }
        }

        let applied = self.applied()?;
        let to_leave_out = self.exporters_to_leave_out();
        Ok(to_leave_out.iter().any(|exporter| !applied.without_program.contains(exporter)))
    }

    /// Replaces the failure of a step that needs a left-out exporter with that exporter's crash.
    /// Otherwise the report would say that the target lacks a program.
    pub(in crate::steps) fn blame_exporter(&self, failure: Failure) -> Failure {
        let crashes = self.left_out_exporters();
        match crashes.into_iter().find(|crash| failure.lacks_program(&crash.exporter.image)) {
            Some(crash) => crash.into(),
            None => failure,
        }
    }
}

/// Converts the failed start of an exporter into a crash that other scenarios can look up. `None`
/// unless the failure is a violation with a known cause.
fn exporter_crash(
    set: &ManifestSet,
    workload: &Object,
    id: &ContainerId,
    failure: &Failure,
) -> Option<ExporterCrash> {
    if !failure.is_violation() {
        return None;
    }
    let cause = failure.cause()?.clone();

    let image = workload.str_at(&format!("{}/image", id.pointer)).unwrap_or_default().to_owned();
    let exporter = WithoutProgram {
        owner: id.workload.clone(),
        container: id.name.clone(),
        image,
        reason: Some(cause.text.clone()),
    };
    Some(ExporterCrash {
        manifest_hashes: set.hashes(),
        exporter,
        cause,
        places: failure.places().to_vec(),
    })
}

/// Returns the objects without the containers of these exporters.
pub(super) fn remove_from(mut objects: Vec<Object>, exporters: &[WithoutProgram]) -> Vec<Object> {
    for exporter in exporters {
        if let Some(object) = objects.iter_mut().find(|object| object.key() == exporter.owner) {
            remove_container(object, &exporter.container);
        }
    }
    objects
}

fn remove_container(object: &mut Object, name: &str) {
    let Some(pod_spec_pointer) = Workload::of(object).map(|workload| workload.pod_spec()) else {
        return;
    };
    for list in ["initContainers", "containers"] {
        if let Some(Value::Array(containers)) =
            object.json.pointer_mut(&format!("{pod_spec_pointer}/{list}"))
        {
            containers.retain(|container| container["name"] != name);
        }
    }
}
