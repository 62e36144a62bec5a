//! Gives the manifests of a system stand-ins for what is outside their files, and remembers what
//! the files said.

use crate::{
    manifest::{
        Completed, ManifestSet, Object, ObjectKey, Place, Roles, Surroundings, complete,
        is_built_in, left_alone,
    },
    scenario::steps::{
        Step,
        stage::{Stage, apply::classes},
    },
    targets::{Capability, Manner},
};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Kinds that checks read and that need not be applied.
const MONITORING: [&str; 4] =
    ["ServiceMonitor", "PodMonitor", "PrometheusRule", "GrafanaDashboard"];

/// How the set of a scenario differs from its files.
#[derive(Clone, Debug, Default)]
pub(super) struct StandIns {
    /// Objects that no file holds.
    made: BTreeSet<ObjectKey>,
    /// Objects that were changed to fit the cluster, as the files have them.
    originals: BTreeMap<ObjectKey, Object>,
    /// Objects that checks can read and that are not applied.
    unapplied: BTreeSet<ObjectKey>,
    nodes: Vec<Value>,
    classes: Vec<Value>,
}

impl StandIns {
    fn complete(&self, objects: Vec<Object>) -> Completed {
        // A missing class is made when the set is applied, because a scenario may be about its
        // absence.
        let named = classes(&objects)
            .map(|name| json!({ "metadata": { "name": name } }))
            .filter(|_| !self.classes.is_empty());
        let classes: Vec<Value> = self.classes.iter().cloned().chain(named).collect();
        // Volumes behave as the cluster's own: a guess at a cloud's disks must not decide a
        // guarantee.
        let surroundings = Surroundings { nodes: &self.nodes, classes: &classes, has_disks: false };
        complete(&ManifestSet { objects, remarks: Vec::new() }, &surroundings)
    }

    /// Objects that a runbook applies over the `written` set, with the same changes as that set
    /// got.
    pub(super) fn fit(&self, written: &[Object], objects: &[Object]) -> Vec<Object> {
        let mut all = by_key(written.iter().chain(objects).cloned());
        all.retain(|key, _| !self.unapplied.contains(key));
        let mut completed = by_key(self.complete(all.into_values().collect()).set.objects);
        let applied = objects.iter().filter(|object| !self.unapplied.contains(&object.key()));
        applied
            .map(|object| completed.remove(&object.key()).unwrap_or_else(|| object.clone()))
            .collect()
    }
}

fn by_key(objects: impl IntoIterator<Item = Object>) -> BTreeMap<ObjectKey, Object> {
    objects.into_iter().map(|object| (object.key(), object)).collect()
}

impl Stage {
    /// The whole set with its stand-ins. Unrelated objects stay in it for checks to read, and
    /// `apply` leaves them out.
    pub(super) async fn with_stand_ins(
        &mut self,
        written: &Arc<ManifestSet>,
    ) -> Step<Arc<ManifestSet>> {
        self.keep_set(Arc::clone(written));
        let target = self.target().await?;
        let (nodes, classes) =
            (target.list("Node", None).await?, target.list("StorageClass", None).await?);
        let mut stand_ins =
            StandIns { unapplied: self.unrelated(written)?, nodes, classes, ..StandIns::default() };
        stand_ins.unapplied.extend(self.case.not_started(written));
        self.remark_on_not_started(written);
        let related: Vec<Object> = written
            .objects
            .iter()
            .filter(|object| !stand_ins.unapplied.contains(&object.key()))
            .cloned()
            .collect();
        let mut existing = self.created_by_earlier_steps(written).await?;
        // `apply` makes missing namespaces. An existing cluster has its own priority classes, and
        // the run may not add any.
        let mut named: BTreeSet<(&str, &str)> =
            related.iter().map(|object| ("Namespace", object.namespace())).collect();
        if target.capability(Capability::StorageClasses).await.is_err() {
            let classes = written.workloads().filter_map(|workload| {
                workload.object.str_at(&format!("{}/priorityClassName", workload.pod_spec()))
            });
            named.extend(classes.map(|name| ("PriorityClass", name)));
        }
        let named = named.into_iter().map(|(kind, name)| {
            Object::made(json!({ "kind": kind, "metadata": { "name": name } }), Place::default())
        });
        existing.extend(by_key(named).into_iter().filter(|(key, _)| written.get(key).is_none()));
        let completed =
            stand_ins.complete(related.into_iter().chain(existing.values().cloned()).collect());
        // Variants need the same stand-in at other lines, which a remark has in brackets.
        let known = self.case.subject.remarks();
        let is_new = |remark: &String| {
            known.iter().all(|known| known.split(" (").next() != remark.split(" (").next())
        };
        completed
            .remarks
            .into_iter()
            .filter(is_new)
            .for_each(|remark| self.case.subject.remark(remark));
        let mut completed = by_key(completed.set.objects);
        completed.retain(|key, _| !existing.contains_key(key));
        let mut set = ManifestSet { objects: Vec::new(), remarks: written.remarks.clone() };
        for object in &written.objects {
            let key = object.key();
            let is_custom = !is_built_in(object.api_version());
            let is_left_alone = is_custom || stand_ins.unapplied.contains(&key);
            let fitted = if is_left_alone { Some(object.clone()) } else { completed.remove(&key) };
            if fitted.as_ref().is_none_or(|fitted| fitted.json != object.json) {
                stand_ins.originals.insert(key.clone(), object.clone());
            }
            // No built-in guarantee needs a custom resource on the target. A team's scenario may.
            if fitted.is_none() || (is_custom && self.case.is_built_in()) {
                stand_ins.unapplied.insert(key);
            }
            set.objects.extend(fitted);
        }
        stand_ins.made = completed.keys().cloned().collect();
        set.objects.extend(completed.into_values());
        self.stand_ins = stand_ins;
        Ok(Arc::new(set))
    }

    /// A user's own features may rely on any object, so only built-in documents have unrelated
    /// ones.
    fn unrelated(&self, written: &ManifestSet) -> Step<BTreeSet<ObjectKey>> {
        let Some(system) = self.case.built_in() else { return Ok(BTreeSet::new()) };
        let (set, roles) = (self.set()?, self.roles()?);
        Ok(written.unrelated(&roles, &(system.related)(&set, &roles)))
    }

    /// What no file holds and the cluster has, such as a Secret that a runbook created.
    async fn created_by_earlier_steps(
        &mut self,
        written: &ManifestSet,
    ) -> Step<BTreeMap<ObjectKey, Object>> {
        let (target, mut existing) = (self.target().await?, BTreeMap::new());
        // A shared deployment has only the stand-ins of another scenario.
        if self.case.manner() != Manner::Looks {
            for key in
                written.missing_for(written.workloads().map(|workload| workload.object.key()))
            {
                if !self.is_stand_in(&key)
                    && let Some(live) = target.get(&key).await?
                {
                    let metadata = json!({ "name": key.name, "namespace": key.namespace });
                    let object = json!({ "apiVersion": "v1", "kind": key.kind, "metadata": metadata, "data": live["data"] });
                    existing.insert(key, Object::made(object, Place::default()));
                }
            }
        }
        Ok(existing)
    }

    /// Names the unrelated objects in one remark.
    pub(super) fn summarise_unrelated(&self, written: &ManifestSet) -> Step {
        let unrelated = self.unrelated(written)?;
        let kinds =
            unrelated.iter().map(|key| key.kind.as_str()).filter(|kind| !MONITORING.contains(kind));
        left_alone(kinds).into_iter().for_each(|remark| self.case.subject.remark(remark));
        Ok(())
    }

    /// The remarks of a target, with one line in place of those about unrelated objects that were
    /// applied for a user's own features.
    pub(super) fn condensed(&self, remarks: &[String]) -> Vec<String> {
        let mut remarks = remarks.to_vec();
        // Only a team's scenario applies unrelated objects, because its steps may need any.
        let Some(set) = self.set.as_ref().filter(|_| !self.is_complete && !self.case.is_built_in())
        else {
            return remarks;
        };
        let workloads: Vec<ObjectKey> =
            set.workloads().map(|workload| workload.object.key()).collect();
        let mut unrelated = set.unrelated(&Roles::of(set), &workloads);
        unrelated.retain(|key| !set.get(key).is_some_and(Object::is_custom_workload));
        unrelated.retain(|key| {
            let prefix = format!("{key} at ");
            !MONITORING.contains(&key.kind.as_str())
                && remarks.extract_if(.., |remark| remark.starts_with(&prefix)).count() > 0
        });
        remarks.extend(left_alone(unrelated.iter().map(|key| key.kind.as_str())));
        remarks
    }

    /// Whether the object was made for this run, because no file holds it.
    pub(in crate::scenario::steps) fn is_stand_in(&self, key: &ObjectKey) -> bool {
        self.stand_ins.made.contains(key)
    }

    /// Whether `apply` sends this object of the set to the cluster.
    pub(in crate::scenario::steps) fn is_applied(&self, key: &ObjectKey) -> bool {
        !self.stand_ins.unapplied.contains(key)
    }

    /// The set without stand-ins, for checks of what the user wrote.
    pub(crate) fn written(&self) -> Step<Arc<ManifestSet>> {
        let (mut set, StandIns { made, originals, .. }) = (self.set()?, &self.stand_ins);
        if !made.is_empty() || !originals.is_empty() {
            let objects = &mut Arc::make_mut(&mut set).objects;
            objects.retain(|object| {
                !made.contains(&object.key()) && !originals.contains_key(&object.key())
            });
            objects.extend(originals.values().cloned());
        }
        Ok(set)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            StandIns { nodes, unapplied: [objects[1].key()].into(), ..StandIns::default() };
        let [pod] = &stand_ins.fit(&[], &objects)[..] else { panic!("only the pod is applied") };
        assert_eq!(pod.json["spec"]["nodeSelector"], json!({}));
    }
}
