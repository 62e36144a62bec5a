//! Completes the manifests of a system with stand-ins, and remembers what the files said.
//!
//! Manifests often rely on things outside their files, such as a Secret or a node label. The run
//! creates the missing objects, which are called *stand-ins*, and changes others to fit the
//! cluster. [`ScenarioStage::written_manifests`] undoes both, for checks of the user's own text.
//!
//! An object is *unrelated* if neither Redis nor its clients need it.

use crate::{
    case::{Case, Subject},
    steps::{
        StepResult,
        stage::{ScenarioStage, apply::claimed_storage_classes},
    },
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind},
    capability::Capability,
};
use redis_conformance_manifest::{
    CompletedSet, ManifestSet, Object, ObjectKey, Place, Platform, Remark, Roles, Surroundings,
    complete_set, describe_unrelated_objects, is_built_in, provisions_disks,
};
use redis_conformance_plan::spec::Property;
use redis_conformance_target::{InactiveObject, Manner, Target};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The kinds of monitoring objects. Checks read them, but they need not be applied.
const MONITORING_KINDS: [&str; 4] =
    ["ServiceMonitor", "PodMonitor", "PrometheusRule", "GrafanaDashboard"];

/// How the set of a scenario differs from its files.
#[derive(Clone, Debug, Default)]
pub(super) struct SetStandIns {
    /// The stand-ins: objects that were generated because no file holds them.
    generated: BTreeSet<ObjectKey>,
    /// The original form of each object that was changed to fit the cluster.
    originals: BTreeMap<ObjectKey, Object>,
    /// Objects that checks can read and that are not applied.
    unapplied: BTreeSet<ObjectKey>,
    /// The nodes of the cluster.
    nodes: Vec<Value>,
    /// The storage classes of the cluster.
    classes: Vec<Value>,
    /// Whether the cluster can imitate a cloud's disks.
    has_disks: bool,
}

impl SetStandIns {
    /// Adds stand-ins to the objects, and changes them to fit the cluster.
    fn complete(&self, objects: Vec<Object>) -> CompletedSet {
        // A claim may name a storage class, such as `fast-ssd`, that the cluster lacks. It counts
        // as present here, so that the claim keeps it. The class is created only when the set is
        // applied, because a scenario may be about its absence.
        let mut storage_classes = self.classes.clone();
        if !self.classes.is_empty() {
            let named = claimed_storage_classes(&objects)
                .map(|name| json!({ "metadata": { "name": name } }));
            storage_classes.extend(named);
        }

        let surroundings = Surroundings {
            nodes: &self.nodes,
            classes: &storage_classes,
            has_disks: self.has_disks,
        };
        complete_set(&ManifestSet::of(objects), &surroundings)
    }

    /// Changes the objects that a runbook applies so that they fit the cluster, in the same way as
    /// the `written` set. A runbook is the shell commands in the system's README.
    ///
    /// `written` only supplies the context, such as a Secret that the runbook's objects refer to.
    /// None of its objects is returned, and neither is any stand-in.
    pub(super) fn fit_runbook_objects(
        &self,
        written: &[Object],
        runbook_objects: &[Object],
    ) -> Vec<Object> {
        let mut merged = by_key(written.iter().chain(runbook_objects).cloned());
        merged.retain(|key, _| !self.unapplied.contains(key));
        let completed = self.complete(merged.into_values().collect());
        let mut completed = by_key(completed.set.objects);

        runbook_objects
            .iter()
            .filter(|object| !self.unapplied.contains(&object.key()))
            .map(|object| completed.remove(&object.key()).unwrap_or_else(|| object.clone()))
            .collect()
    }

    /// Builds the scenario's set: the `completed` form of each written object, followed by the new
    /// stand-ins. Remembers how that set differs from `written`.
    fn build_set(
        &mut self,
        written: &ManifestSet,
        mut completed: BTreeMap<ObjectKey, Object>,
        case: &Case,
    ) -> ManifestSet {
        let mut objects = Vec::new();
        for object in &written.objects {
            let key = object.key();
            let is_custom_resource = !is_built_in(object.api_version());
            let stays_unchanged = is_custom_resource || self.unapplied.contains(&key);
            // `None` means that the object was dropped when the set was fitted to the cluster.
            let fitted =
                if stays_unchanged { Some(object.clone()) } else { completed.remove(&key) };

            let is_dropped_or_changed =
                fitted.as_ref().is_none_or(|fitted| fitted.json != object.json);
            if is_dropped_or_changed {
                self.originals.insert(key.clone(), object.clone());
            }
            // No built-in guarantee needs a custom resource in the cluster. A user's scenario may.
            if fitted.is_none() || (is_custom_resource && case.is_built_in()) {
                self.unapplied.insert(key);
            }
            objects.extend(fitted);
        }

        // The loop has taken the written objects out of `completed`, which leaves the stand-ins.
        self.generated = completed.keys().cloned().collect();
        objects.extend(completed.into_values());
        written.with_objects(objects)
    }
}

fn by_key(objects: impl IntoIterator<Item = Object>) -> BTreeMap<ObjectKey, Object> {
    objects.into_iter().map(|object| (object.key(), object)).collect()
}

/// Returns a placeholder for each namespace and priority class that is in no file and must not get
/// a stand-in. A placeholder has only a kind and a name, and makes `complete` take the object as
/// present.
async fn placeholders(
    target: &dyn Target,
    written: &ManifestSet,
    applied_objects: &[Object],
) -> BTreeMap<ObjectKey, Object> {
    // `apply` creates missing namespaces.
    let mut objects: Vec<Object> =
        applied_objects.iter().map(|object| placeholder("Namespace", object.namespace())).collect();

    // A target that lacks this capability is an existing cluster. It has its own priority classes,
    // and the run may not add any.
    if target.capability(Capability::StorageClasses).await.is_err() {
        for workload in written.workloads() {
            let pointer = format!("{}/priorityClassName", workload.pod_spec());
            if let Some(name) = workload.object.str_at(&pointer) {
                objects.push(placeholder("PriorityClass", name));
            }
        }
    }

    objects.retain(|object| written.get(&object.key()).is_none());
    by_key(objects)
}

/// Returns a record for each class of cloud disks, on a target that has only folders of a node in
/// their place.
fn disks_that_stay_on_their_node(objects: &[Object]) -> Vec<Assumption> {
    let mut records = Vec::new();
    for name in claimed_storage_classes(objects).collect::<BTreeSet<_>>() {
        let class = objects.iter().find(|it| it.kind() == "StorageClass" && it.name() == name);
        if provisions_disks(name, class.and_then(|class| class.str_at("/provisioner"))) {
            let subject = format!("storage class {name}");
            let text = format!(
                "the volumes of {subject} follow their pod, and here they stay on their node; \
                 --target local moves them"
            );
            records.push(Assumption::hindering(AssumptionKind::Invented, subject, text));
        }
    }
    records
}

fn placeholder(kind: &str, name: &str) -> Object {
    Object::made(json!({ "kind": kind, "metadata": { "name": name } }), Place::default())
}

/// Adds the remarks that the system under test does not have yet. Locations are not compared,
/// because each variant of the manifests needs the same stand-in at other lines.
fn add_new_remarks(subject: &Subject, remarks: Vec<Remark>) {
    let known = subject.remarks_with_kinds();
    for remark in remarks {
        if remark.subject.is_none() || known.iter().all(|known| known.subject != remark.subject) {
            subject.remark(remark);
        }
    }
}

impl ScenarioStage {
    /// Returns the whole set with its stand-ins. Unrelated objects stay in it for checks to read,
    /// and `apply` leaves them out.
    pub(super) async fn complete_with_stand_ins(
        &mut self,
        written: &Arc<ManifestSet>,
    ) -> StepResult<Arc<ManifestSet>> {
        // The calls below read the stage's current set and its roles, so make this set current.
        self.replace_set(Arc::clone(written));
        let target = self.target().await?;
        let nodes = target.list("Node", None).await?;
        let classes = target.list("StorageClass", None).await?;
        let has_disks = target.capability(Capability::RootOwnedVolumes).await.is_ok();

        let mut unapplied = self.unrelated(written)?;
        unapplied.extend(self.case.excluded_workloads(written));
        self.remark_on_not_started(written);
        let mut objects = written.objects.clone();
        objects.retain(|object| !unapplied.contains(&object.key()));
        // An existing cluster has its own disks.
        let pins_disks = !has_disks && target.capability(Capability::StorageClasses).await.is_ok();
        if pins_disks && self.case.scenario.steps.any_has(Property::NeedsNodes) {
            self.assumptions.extend(disks_that_stay_on_their_node(&objects));
        }
        let mut stand_ins =
            SetStandIns { unapplied, nodes, classes, has_disks, ..SetStandIns::default() };

        // These objects are passed to `complete` only so that it creates no stand-ins for them.
        let mut existing = self.created_by_earlier_steps(written).await?;
        existing.extend(placeholders(target.as_ref(), written, &objects).await);
        objects.extend(existing.values().cloned());

        let completed = stand_ins.complete(objects);
        add_new_remarks(&self.case.subject, completed.remarks);
        let mut completed = by_key(completed.set.objects);
        completed.retain(|key, _| !existing.contains_key(key));

        let set = stand_ins.build_set(written, completed, &self.case);
        self.stand_ins = stand_ins;
        Ok(Arc::new(set))
    }

    /// Returns the objects that the guarantees of a built-in system do not need. For a user's own
    /// features there are none, because those may rely on any object.
    fn unrelated(&self, written: &ManifestSet) -> StepResult<BTreeSet<ObjectKey>> {
        let Some(system) = self.case.built_in() else { return Ok(BTreeSet::new()) };
        let set = self.set()?;
        let roles = self.roles()?;
        let related = (system.related_workloads)(&set, &roles);
        Ok(written.unrelated(&roles, &related))
    }

    /// Returns the needed objects that are in no file but exist in the cluster, such as a Secret
    /// that a runbook created.
    async fn created_by_earlier_steps(
        &mut self,
        written: &ManifestSet,
    ) -> StepResult<BTreeMap<ObjectKey, Object>> {
        let target = self.target().await?;
        let mut existing = BTreeMap::new();
        // Scenarios that only read (`Looks`) share one deployment. An object that exists there and
        // is in no file is only the stand-in of another scenario.
        let shares_deployment = self.case.manner() == Manner::Looks;
        if shares_deployment {
            return Ok(existing);
        }

        let missing =
            written.missing_for(written.workloads().map(|workload| workload.object.key()));
        for key in missing {
            if !self.is_stand_in(&key)
                && let Some(live) = target.get(&key).await?
            {
                let object = json!({
                    "apiVersion": "v1",
                    "kind": key.kind,
                    "metadata": { "name": key.name, "namespace": key.namespace },
                    "data": live["data"],
                });
                existing.insert(key, Object::made(object, Place::default()));
            }
        }
        Ok(existing)
    }

    /// Names the unrelated objects in one remark.
    pub(super) fn summarise_unrelated(&self, written: &ManifestSet) -> StepResult {
        let unrelated = self.unrelated(written)?;
        let kinds = unrelated
            .iter()
            .map(|key| key.kind.as_str())
            .filter(|kind| !MONITORING_KINDS.contains(kind));
        if let Some(remark) = describe_unrelated_objects(kinds, written.platform()) {
            self.case.subject.remark(remark);
        }
        Ok(())
    }

    /// Reports the objects that have no effect on the target. The unrelated ones, such as an
    /// Ingress of another application, get one summary.
    pub(super) fn report_inactive(&self, objects: &[InactiveObject]) {
        if objects.is_empty() {
            return;
        }

        let unrelated = self.unrelated_to_summarise();
        let mut summarised_kinds = Vec::new();
        for object in objects {
            if unrelated.contains(&object.key) {
                summarised_kinds.push(object.key.kind.as_str());
            } else {
                self.case.subject.record_inactive(object.clone());
            }
        }
        // Only Kubernetes has objects without an effect.
        let kubernetes = Platform::of(None);
        if let Some(summary) = describe_unrelated_objects(summarised_kinds.into_iter(), kubernetes)
        {
            self.case.subject.remark(summary);
        }
    }

    /// Returns the unrelated objects, except workloads such as a Rollout, and monitoring objects.
    fn unrelated_to_summarise(&self) -> BTreeSet<ObjectKey> {
        // Only a user's own scenario applies unrelated objects, because its steps may need any.
        if self.has_only_needed_objects || self.case.is_built_in() {
            return BTreeSet::new();
        }
        let Some(set) = &self.set else { return BTreeSet::new() };

        let workloads: Vec<ObjectKey> =
            set.workloads().map(|workload| workload.object.key()).collect();
        set.unrelated(&Roles::of(set), &workloads)
            .into_iter()
            .filter(|key| !set.get(key).is_some_and(Object::is_custom_workload))
            .filter(|key| !MONITORING_KINDS.contains(&key.kind.as_str()))
            .collect()
    }

    /// Whether the object was made for this run, because no file holds it.
    pub(in crate::steps) fn is_stand_in(&self, key: &ObjectKey) -> bool {
        self.stand_ins.generated.contains(key)
    }

    /// Whether `apply` sends this object of the set to the cluster.
    pub(in crate::steps) fn is_applied(&self, key: &ObjectKey) -> bool {
        !self.stand_ins.unapplied.contains(key)
    }

    /// Returns the set without stand-ins, for checks of what the user wrote.
    pub fn written_manifests(&self) -> StepResult<Arc<ManifestSet>> {
        let mut set = self.set()?;
        let SetStandIns { generated, originals, .. } = &self.stand_ins;
        if generated.is_empty() && originals.is_empty() {
            return Ok(set);
        }

        let objects = &mut Arc::make_mut(&mut set).objects;
        objects.retain(|object| {
            !generated.contains(&object.key()) && !originals.contains_key(&object.key())
        });
        objects.extend(originals.values().cloned());
        Ok(set)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("gp3", true)]
    #[case("local-path", false)]
    fn a_disk_that_cannot_follow_its_pod_explains_a_failure(
        #[case] class: &str,
        #[case] explains: bool,
    ) {
        let claim =
            json!({ "kind": "PersistentVolumeClaim", "spec": { "storageClassName": class } });
        let records = disks_that_stay_on_their_node(&[Object::made(claim, Place::default())]);
        assert_eq!(records.iter().any(Assumption::explains_failure), explains);
    }

    #[test]
    fn what_a_runbook_applies_fits_the_nodes_and_replaces_no_secret() {
        let text = "{ apiVersion: v1, kind: Pod, metadata: { name: a }, spec: { nodeSelector: { \
                    pool: db }, containers: [{ name: a, envFrom: [{ secretRef: { name: tls } }] \
                    }] } }
---
{ apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: { name: blog } }";
        let objects = ManifestSet::parse(text, "a.yaml").expect("manifests").objects;
        let nodes = vec![json!({ "metadata": { "name": "one" } })];
        let stand_ins =
            SetStandIns { nodes, unapplied: [objects[1].key()].into(), ..SetStandIns::default() };
        let [pod] = &stand_ins.fit_runbook_objects(&[], &objects)[..] else {
            panic!("only the pod is applied")
        };
        assert_eq!(pod.json["spec"]["nodeSelector"], json!({}));
    }
}
