//! Leaves out an exporter that crashes. It keeps the pods of Redis from being ready, and would hide
//! every other fault.

use crate::{
    manifest::{Object, Workload},
    scenario::{
        case::{Crash, DEPLOYS},
        steps::{
            Failure, Step,
            stage::{Stage, live::pods_of},
        },
    },
    survival::fault::key_of,
    targets::{Manner, RESTARTS, WithoutProgram, status::ContainerStatus},
};
use serde_json::Value;

impl From<Crash> for Failure {
    fn from(Crash { exporter, cause, places, .. }: Crash) -> Self {
        let title = format!("container {} of {} crash-loops", exporter.container, exporter.owner);
        Self::violated(&cause.text).titled(&title).standing_at(places).caused_by(cause)
    }
}

impl Stage {
    /// The exporters that crashed in another scenario with the same manifests. A scenario about
    /// deploying them keeps them, unless it shares its deployment.
    pub(super) fn exporters_to_leave_out(&self) -> Vec<WithoutProgram> {
        let mut crashes = self.case.subject.crashes();
        let keeps_them = self.case.is_tagged(DEPLOYS) && self.case.manner() != Manner::Looks;
        crashes.retain(|crash| {
            !keeps_them && self.set.as_ref().is_some_and(|set| set.hashes() == crash.manifests)
        });
        crashes.into_iter().map(|crash| crash.exporter).collect()
    }

    /// The crashes of the exporters that this scenario runs without.
    pub(crate) fn left_out_exporters(&self) -> Vec<Crash> {
        let mut crashes = self.case.subject.crashes();
        crashes.retain(|crash| {
            self.applied
                .as_ref()
                .is_some_and(|applied| applied.without_program.contains(&crash.exporter))
        });
        crashes
    }

    /// Records the exporters that crash beside a Redis or a Sentinel. Returns whether another
    /// attempt would leave out one that ran here.
    pub(in crate::scenario::steps) async fn find_crashing_exporters(&mut self) -> Step<bool> {
        if self.is_complete || self.case.mutant.is_some() || self.applied.is_none() {
            return Ok(false);
        }
        let (set, roles, target) = (self.set()?, self.roles()?, self.target().await?);
        for id in roles.exporters.iter().map(|exporter| &exporter.id) {
            let Some(object) = set
                .get(&id.workload)
                .filter(|_| roles.servers().any(|server| server.id.workload == id.workload))
            else {
                continue;
            };
            let pods = pods_of(target.as_ref(), &id.workload).await?;
            let Some((pod, obstacle)) = pods.iter().find_map(|pod| {
                Some((
                    key_of(pod).name,
                    ContainerStatus::of(pod, &id.name).obstacle(false, RESTARTS)?,
                ))
            }) else {
                continue;
            };
            let failure = self.not_started(object, &pod, &obstacle).await;
            let Some(cause) = failure.cause().filter(|_| failure.is_violation()).cloned() else {
                continue;
            };
            let image =
                object.str_at(&format!("{}/image", id.pointer)).unwrap_or_default().to_owned();
            let exporter = WithoutProgram {
                owner: id.workload.clone(),
                container: id.name.clone(),
                image,
                reason: Some(cause.text.clone()),
            };
            self.case.subject.record_crash(Crash {
                manifests: set.hashes(),
                exporter,
                cause,
                places: failure.places().to_vec(),
            });
        }
        let applied = self.applied()?;
        Ok(self
            .exporters_to_leave_out()
            .iter()
            .any(|exporter| !applied.without_program.contains(exporter)))
    }

    /// A step that needs an exporter which was left out fails by its crash; the target lacks
    /// nothing.
    pub(in crate::scenario::steps) fn blame_exporter(&self, failure: Failure) -> Failure {
        match self
            .left_out_exporters()
            .into_iter()
            .find(|crash| failure.lacks_program(&crash.exporter.image))
        {
            Some(crash) => crash.into(),
            None => failure,
        }
    }
}

/// The objects without these containers.
pub(super) fn without(mut objects: Vec<Object>, exporters: &[WithoutProgram]) -> Vec<Object> {
    for (exporter, list) in exporters
        .iter()
        .flat_map(|exporter| [(exporter, "initContainers"), (exporter, "containers")])
    {
        if let Some(object) = objects.iter_mut().find(|object| object.key() == exporter.owner)
            && let Some(pod) = Workload::of(object).map(|workload| workload.pod_spec())
            && let Some(Value::Array(containers)) =
                object.json.pointer_mut(&format!("{pod}/{list}"))
        {
            containers.retain(|container| container["name"] != exporter.container.as_str());
        }
    }
    objects
}
