//! Applies the objects of a scenario to its *target*, the cluster or local environment that runs
//! them.
//!
//! Manifests often use a namespace or a storage class that none of their files defines. These are
//! created first.
//!
//! Objects and containers that the target does not run are mentioned in a remark. Each way in which
//! the run differs from production is also recorded as an [`Assumption`], which may limit the
//! scenario's verdict.

use crate::steps::{
    Failure, StepResult, needs_applications,
    stage::{ScenarioStage, assumed, changes, exporters, obstacles::containers_redis_needs},
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind},
    capability::Capability,
};
use redis_conformance_manifest::{
    Object, ObjectKey, Place, Platform, RemarkKind, Surroundings, stand_in_class,
};
use redis_conformance_target::{
    Applied, RefusedObject, TargetError, WithoutProgram, apply_accepted,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl ScenarioStage {
    /// Applies objects, and before them the namespaces and storage classes that they use and that
    /// do not exist. Scenarios that share an environment apply them only once.
    pub async fn apply(&mut self, objects: &[Object]) -> StepResult {
        // Skip the scenario if Redis would start with settings that the run has made up.
        if self.set.is_some() {
            self.require_real_server_config()?;
        }
        let objects: Vec<Object> =
            objects.iter().filter(|object| self.is_applied(&object.key())).cloned().collect();
        // Any change since the manifests were loaded is a difference from production.
        if let Some(loaded_manifests) = &self.set_as_loaded {
            self.assumptions.extend(changes::between(loaded_manifests, &objects));
        }

        let applied = self.apply_once(&objects).await?;
        self.assumptions.extend(assumed::assumptions_for_applied(self, &applied, &objects));
        self.applied = Some(applied);
        Ok(())
    }

    /// Applies the objects, unless another scenario has already applied them to the environment
    /// that both share.
    async fn apply_once(&mut self, objects: &[Object]) -> StepResult<Applied> {
        let Some(shared_result) = self.environments.applied(&self.case) else {
            // This scenario has an environment of its own.
            return self.apply_with_prerequisites(objects).await;
        };

        // The first scenario to get here applies its objects. The others wait for its result.
        let first_apply = shared_result.get_or_try_init(|| async {
            let applied = self.apply_with_prerequisites(objects).await?;
            Ok::<_, Failure>((objects.to_vec(), applied))
        });
        let (shared_objects, applied) = first_apply.await?;

        let shared_json = shared_objects.iter().map(|object| &object.json);
        let own_json = objects.iter().map(|object| &object.json);
        if shared_json.ne(own_json) {
            return Err(Failure::broken(
                "scenarios that are tagged @shared apply the same manifests, and this one others",
            ));
        }
        Ok(applied.clone())
    }

    /// Applies the missing namespaces and storage classes together with the objects. Exporters that
    /// are known to crash are left out.
    async fn apply_with_prerequisites(&mut self, objects: &[Object]) -> StepResult<Applied> {
        let target = self.target().await?;
        let mut to_apply = self.missing_namespaces(objects).await?;
        to_apply.extend(self.missing_storage_classes(objects).await?);
        to_apply.extend(self.with_later_workloads_stopped(objects)?);
        let crashing_exporters = self.exporters_to_leave_out();
        let to_apply = exporters::remove_from(to_apply, &crashing_exporters);

        let mut applied = target.apply(&to_apply).await?;
        self.remark_on_what_does_not_run(&applied, &to_apply);
        for WithoutProgram { owner, container, .. } in &crashing_exporters {
            let awaits_readiness =
                Platform::of(objects.iter().find(|object| object.key() == *owner)).awaits_readiness;
            let effect = if awaits_readiness {
                "; on a cluster it keeps its pod from being ready"
            } else {
                ""
            };
            self.case.subject.remark(format!(
                "{owner}, container {container}, does not start and was left out to test the \
                 rest{effect}"
            ));
        }
        applied.without_program.extend(crashing_exporters);
        Ok(applied)
    }

    /// Applies objects as `kubectl` does, which goes on when one is refused. Only the refusal of
    /// `required` is a failure.
    pub(in crate::steps) async fn apply_what_is_accepted(
        &mut self,
        objects: &[Object],
        required: &ObjectKey,
    ) -> StepResult {
        self.require_real_server_config()?;
        let target = self.target().await?;
        let mut to_apply = self.missing_namespaces(objects).await?;
        to_apply.extend_from_slice(objects);
        let (applied, refusals) = apply_accepted(target.as_ref(), to_apply.clone()).await?;

        for RefusedObject { key, place, reason } in refusals {
            if key == *required {
                let error = TargetError::Refused { key, place: place.clone(), reason };
                return Err(Failure::from(error).standing_at([place]));
            }
            let text = format!(
                "{key} ({place}) was left out, because the API server refuses it: {reason}"
            );
            assumed::announce(
                self,
                Assumption::harmless(AssumptionKind::Removed, key.to_string(), text),
            );
            self.refused_objects.push(RefusedObject { key, place, reason });
        }

        self.record_applied(&applied, &to_apply);
        Ok(())
    }

    /// Records the target's report on objects that have been applied already, for example by the
    /// code that upgrades a deployment.
    pub(in crate::steps) fn record_applied(&mut self, applied: &Applied, objects: &[Object]) {
        self.remark_on_what_does_not_run(applied, objects);
        self.assumptions.extend(assumed::assumptions_for_applied(self, applied, objects));
        self.applied = Some(applied.clone());
    }

    /// Adds remarks to the report about everything that the target has accepted but does not run.
    pub(in crate::steps) fn remark_on_what_does_not_run(
        &self,
        applied: &Applied,
        objects: &[Object],
    ) {
        for remark in applied.other_remarks() {
            self.case.subject.remark(remark);
        }
        self.report_inactive(&applied.inactive);

        let needed_containers = self.containers_that_redis_needs();
        for WithoutProgram { owner, container, image, reason } in &applied.without_program {
            // A step that starts such a workload reports the missing program itself.
            if is_scaled_to_zero(objects, owner) {
                continue;
            }
            // If Redis needs the container, the first step fails and quotes the target's reason. A
            // remark would only repeat it.
            let is_needed = needed_containers
                .iter()
                .any(|(workload, name)| workload == owner && name == container);
            if is_needed && reason.is_some() {
                continue;
            }

            let reason = reason.clone().unwrap_or_else(|| no_program_reason(image));
            let remark = format!("{owner}, container {container}, is not started: {reason}");
            self.case.subject.remark(RemarkKind::NotStarted.remark(remark));
        }
    }

    /// Returns the workload and the name of each container without which Redis cannot run.
    fn containers_that_redis_needs(&self) -> Vec<(ObjectKey, String)> {
        match (self.set(), self.roles(), self.redis()) {
            (Ok(manifests), Ok(roles), Ok(redis)) => {
                containers_redis_needs(&manifests, &roles, &redis)
                    .iter()
                    .map(|container| (redis.workload.clone(), container.name().to_owned()))
                    .collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the objects, with zero replicas for the workloads that a later step starts.
    fn with_later_workloads_stopped(&self, objects: &[Object]) -> StepResult<Vec<Object>> {
        let mut objects = objects.to_vec();
        let Some(manifests) = &self.set else {
            return Ok(objects);
        };

        let roles = self.roles()?;
        let mut stopped = self.services_run_as_jobs()?;
        if !self.starts_all_applications() {
            for system in self.built_ins().systems() {
                stopped.extend((system.started_on_demand)(manifests, &roles));
            }
        }

        for object in objects.iter_mut().filter(|object| stopped.contains(&object.key())) {
            object.json["spec"]["replicas"] = json!(0);
        }
        Ok(objects)
    }

    /// Whether all applications start with Redis. They do if a step names a workload or sends to a
    /// Service, because that application may need any other.
    pub(super) fn starts_all_applications(&self) -> bool {
        let names_application = self.case.scenario.steps.iter().any(needs_applications);
        // The steps of a system that comes with this program start its example servers when they
        // need them. The steps in a user's own feature cannot do that.
        !self.case.is_built_in() && (names_application || self.has_own_code())
    }

    /// Whether a cluster-scoped object is among the objects, or exists in the cluster.
    async fn has_cluster_object(
        &mut self,
        objects: &[Object],
        kind: &str,
        name: &str,
    ) -> StepResult<bool> {
        let in_a_file = objects.iter().any(|object| object.kind() == kind && object.name() == name);
        let no_namespace = "";
        Ok(in_a_file || self.live_object(kind, no_namespace, name).await?.is_some())
    }

    /// Returns a Namespace object for each namespace that the objects use and that neither they nor
    /// the cluster have. Each is also recorded as an assumption, so the caller must apply them.
    pub(in crate::steps) async fn missing_namespaces(
        &mut self,
        objects: &[Object],
    ) -> StepResult<Vec<Object>> {
        let used: BTreeSet<&str> =
            objects.iter().map(Object::namespace).filter(|name| !name.is_empty()).collect();

        let mut namespaces = Vec::new();
        for name in used {
            if self.has_cluster_object(objects, "Namespace", name).await? {
                continue;
            }
            assumed::announce(self, made_for_run_assumption(format!("namespace {name}")));
            let json =
                json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } });
            namespaces.push(Object::made(json, Place::default()));
        }
        Ok(namespaces)
    }

    /// Returns a StorageClass object for each class that a claim needs and that neither the objects
    /// nor the cluster have. Each is also recorded as an assumption, so the caller must apply them.
    async fn missing_storage_classes(&mut self, objects: &[Object]) -> StepResult<Vec<Object>> {
        let used: BTreeSet<&str> = claimed_storage_classes(objects).collect();

        let mut storage_classes = Vec::new();
        for name in used {
            let must_be_absent = self.absent_class.as_deref() == Some(name);
            if must_be_absent || has_volume_of(objects, name) {
                continue;
            }
            if self.has_cluster_object(objects, "StorageClass", name).await? {
                continue;
            }
            let (class, behavior) = self.new_storage_class(name, objects).await?;
            // A target that may create no class uses one of its own instead, and records that.
            if self.target().await?.capability(Capability::StorageClasses).await.is_ok() {
                let mut assumption = made_for_run_assumption(format!("storage class {name}"));
                assumption.text = format!("{}: {behavior}", assumption.text);
                assumed::announce(self, assumption);
            }
            storage_classes.push(class);
        }
        Ok(storage_classes)
    }

    /// Returns the StorageClass that an event would get under this name for the claims of these
    /// objects, and how its volumes behave.
    pub(in crate::steps) async fn new_storage_class(
        &mut self,
        name: &str,
        objects: &[Object],
    ) -> StepResult<(Object, String)> {
        let target = self.target().await?;
        let classes = target.list("StorageClass", None).await?;
        if classes.is_empty() {
            return Err(Failure::broken("the cluster has no storage class to start from"));
        }

        let has_disks = target.capability(Capability::RootOwnedVolumes).await.is_ok();
        let cluster = Surroundings { nodes: &[], classes: &classes, has_disks };
        let (class, behavior) = stand_in_class(name, objects, &cluster);
        Ok((Object::made(class, Place::default()), behavior))
    }
}

fn is_scaled_to_zero(objects: &[Object], workload: &ObjectKey) -> bool {
    objects.iter().any(|object| object.json["spec"]["replicas"] == 0 && object.key() == *workload)
}

/// Returns the message that no local program can run in place of an image, and how to name one.
fn no_program_reason(image: &str) -> String {
    format!(
        "nothing here stands for its image; in redis-conformance.yaml:  images: {{ \"{image}\": \
         /path/to/program }}"
    )
}

/// Returns the assumption for an object that the run has created because no file defines it.
fn made_for_run_assumption(subject: String) -> Assumption {
    let text = format!("{subject} is in no file; it was made for this run");
    Assumption::harmless(AssumptionKind::Invented, subject, text)
}

/// Returns the storage classes that claims and claim templates name. A claim that names its volume
/// does not count.
pub(super) fn claimed_storage_classes(objects: &[Object]) -> impl Iterator<Item = &str> {
    let claims = objects
        .iter()
        .filter(|object| object.kind() == "PersistentVolumeClaim")
        .map(|claim| &claim.json);
    let templates = objects.iter().filter_map(claim_templates).flatten();
    claims
        .chain(templates)
        .filter(|claim| !names_volume(claim))
        .filter_map(|claim| claim["spec"]["storageClassName"].as_str())
        .filter(|class| !class.is_empty())
}

fn claim_templates(object: &Object) -> Option<&Vec<Value>> {
    object.json.pointer("/spec/volumeClaimTemplates")?.as_array()
}

fn names_volume(claim: &Value) -> bool {
    claim["spec"]["volumeName"].as_str().is_some_and(|name| !name.is_empty())
}

/// Whether the objects have a PersistentVolume of this class. Claims bind to that volume, so the
/// class need not exist.
fn has_volume_of(objects: &[Object], class: &str) -> bool {
    objects.iter().any(|object| {
        object.kind() == "PersistentVolume" && object.json["spec"]["storageClassName"] == class
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::case::{Case, Environments, Provider};
    use async_trait::async_trait;
    use redis_conformance_evidence::{Clock, Store};
    use redis_conformance_manifest::ManifestSet;
    use redis_conformance_target::{Target, fake::FakeTarget};
    use std::sync::Arc;

    struct Fakes;

    #[async_trait]
    impl Provider for Fakes {
        async fn start(&self, _name: &str, _alone: bool) -> Result<Arc<dyn Target>, TargetError> {
            Ok(Arc::new(FakeTarget::default()))
        }
    }

    #[tokio::test]
    async fn who_shares_a_deployment_and_applies_other_manifests_is_told() {
        let folder = tempfile::tempdir().expect("a folder");
        let store = Store::open(folder.path(), "r", Clock::start()).expect("opens");
        let cases = ["a", "b", "c"].map(|scenario| Case::sample(scenario, &["shared"]));
        let places = Arc::new(Environments::of(Arc::new(Fakes), &cases));
        let mut applied = Vec::new();
        for (case, policy) in cases.into_iter().zip(["noeviction", "noeviction", "allkeys-lru"]) {
            let evidence = store.scenario(&case.guarantee, &case.slug(), 1).expect("a folder");
            let map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "redis" }, "data": { "policy": policy } });
            let mut stage = ScenarioStage::new(case, Arc::clone(&places), evidence);
            applied.push(stage.apply(&[Object::made(map, Place::default())]).await);
        }
        let [Ok(()), Ok(()), Err(refused)] = &applied[..] else { panic!("{applied:?}") };
        assert!(format!("{refused:?}").contains("apply the same manifests"), "{refused:?}");
    }

    #[test]
    fn the_classes_that_claims_name_are_known() {
        let text = "apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: a }
spec: { storageClassName: gp2 }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: b }
spec: { storageClassName: '' }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: c }
spec: { storageClassName: manual, volumeName: v }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: d }
spec: { volumeClaimTemplates: [{ metadata: { name: e }, spec: { storageClassName: fast } }] }
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: f }
spec: { storageClassName: fast }
";
        let set = ManifestSet::parse(text, "a.yaml").expect("manifests");
        assert_eq!(claimed_storage_classes(&set.objects).collect::<Vec<_>>(), ["gp2", "fast"]);
        assert!(has_volume_of(&set.objects, "fast") && !has_volume_of(&set.objects, "gp2"));
    }
}
