//! Keeps what a scenario applies or patches apart from the cluster's other users.
//!
//! On an existing cluster, it asks the API server for the facts that [`Guest`] needs. On kind and
//! k3d the other users are the run's own scenarios, so only the folders on the nodes are separated.

use super::{
    cluster::Cluster,
    error::cluster_failure,
    guest::{Classes, Guest, claim_specs, folders_for_files, unclaimed_volumes},
    helper_pod::{NOBODY_UID, restricted_pod, wait_for_namespace_setup},
    host_folders::may_be_file,
    kinds::ServedKind,
    scenario::{ClusterScenario, not_owned_error},
};
use kube::api::{ListParams, PostParams};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey, Place, Roles, Workload, is_operator_resource, json,
};
use redis_conformance_target::{Applied, Target as _, TargetError};
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl ClusterScenario {
    /// Returns the copies of the objects that may go to this cluster, and records how they differ.
    pub(super) async fn confine(
        &self,
        objects: &[Object],
        applied: &mut Applied,
    ) -> Result<Vec<Object>, TargetError> {
        if !self.cluster.is_existing() {
            return Ok(self.with_own_folders(objects, applied));
        }

        let mut guest = self.guest(objects).await?;
        let mut admitted = Vec::new();
        for object in objects {
            // Neither an object that an operator creates, nor one of an unknown kind, is sent.
            let is_sent = object.owning_custom_resource().is_none()
                && self.cluster.kinds.for_object(&object.json).is_some();
            admitted.extend(if is_sent { guest.admit(object)? } else { Some(object.clone()) });
        }

        for object in admitted.iter_mut().filter(|object| object.owning_custom_resource().is_none())
        {
            self.share_process_namespace(object, applied);
        }
        for class in &guest.missing_classes {
            let is_namespaced = false;
            let class = json!({ "kind": "StorageClass", "metadata": { "name": class } });
            self.names.declare(&class, is_namespaced);
        }
        self.note_host_folders(&admitted);
        for assumption in guest.assumed {
            applied.add_reported_assumption(assumption);
        }
        Ok(admitted)
    }

    /// Returns the part of a merge patch that may go to this cluster.
    pub(super) async fn confine_patch(
        &self,
        kind: &ServedKind,
        key: &ObjectKey,
        patch: &Value,
    ) -> Result<Value, TargetError> {
        if !patch.is_object() || !patch.get("metadata").is_none_or(Value::is_object) {
            return Ok(patch.clone());
        }
        let mut named = patch.clone();
        named["apiVersion"] = kind.resource.api_version.as_str().into();
        named["kind"] = key.kind.as_str().into();
        named["metadata"]["name"] = key.name.as_str().into();
        named["metadata"]["namespace"] = key.namespace.as_str().into();
        let named = [Object::made(named, Place::default())];

        let confined = if self.cluster.is_existing() {
            let mut guest = self.guest(&named).await?;
            let admitted = guest.admit_patch(&named[0])?.ok_or_else(|| not_owned_error(key))?;
            self.note_host_folders(std::slice::from_ref(&admitted));
            for assumption in guest.assumed {
                self.cluster.remark(format!("in a patch of {}", assumption.text));
            }
            admitted
        } else {
            let mut applied = Applied::default();
            let moved = self.with_own_folders(&named, &mut applied).remove(0);
            for remark in applied.remarks {
                self.cluster.remark(format!("in a patch of {remark}"));
            }
            moved
        };
        let mut confined = self.close_patch(kind, confined).await?;

        // The object has other names on the cluster.
        if let Value::Object(metadata) = &mut confined["metadata"] {
            metadata.retain(|field, _| field != "name" && field != "namespace");
        }
        Ok(confined)
    }

    fn with_own_folders(&self, objects: &[Object], applied: &mut Applied) -> Vec<Object> {
        let mut copies = objects.to_vec();
        for (written, copy) in objects.iter().zip(&mut copies) {
            let moved = self.host_folders.move_data_folders(copy);
            if !moved.is_empty() {
                self.cluster.note_host_folders();
            }

            let mut files: Vec<&str> = moved.iter().map(String::as_str).collect();
            files.retain(|at| written.at(at).is_some_and(may_be_file));
            if !files.is_empty() && Workload::of(written).is_some() {
                for record in folders_for_files(written, &files, &servers_and_claims(objects)) {
                    applied.add_reported_assumption(record);
                }
            }
        }
        copies
    }

    fn note_host_folders(&self, admitted: &[Object]) {
        let mut texts = Vec::new();
        for object in admitted.iter().filter(|object| Workload::of(object).is_some()) {
            json::every_text(&object.json, &mut texts);
        }
        if texts.iter().any(|text| self.host_folders.contains(text)) {
            self.cluster.note_host_folders();
        }
    }

    async fn guest(&self, objects: &[Object]) -> Result<Guest<'_>, TargetError> {
        let mut priority = BTreeSet::new();
        for name in priority_class_names(objects) {
            if self.cluster.has_priority_class(name).await? {
                priority.insert(name.to_owned());
            }
        }
        let storage = self.list("StorageClass", None).await?;
        let unclaimed = if objects.iter().any(may_claim_volume) {
            self.cluster.unclaimed_volumes().await?
        } else {
            Vec::new()
        };

        // A later apply may have a claim without the class that an earlier one has left out.
        let mut state = self.state();
        state.declared_storage.add(objects);
        state.servers.extend(servers_and_claims(objects));
        let declared = state.declared_storage.clone();
        let classes = Classes { storage, unclaimed, priority, declared };
        Ok(Guest::new(&self.host_folders, classes, state.servers.clone()))
    }
}

impl Cluster {
    /// Returns the volumes that a new claim could bind. A user who may not list volumes
    /// gets a remark instead.
    async fn unclaimed_volumes(&self) -> Result<Vec<Value>, TargetError> {
        let kind = self.kind("PersistentVolume")?;
        match kind.api("").list(&ListParams::default()).await {
            Ok(listed) => {
                let volumes: Vec<Value> = listed.iter().map(|one| kind.object_json(one)).collect();
                Ok(unclaimed_volumes(volumes, self.info.lent.as_deref()))
            }
            Err(kube::Error::Api(status)) if status.is_forbidden() => {
                self.remark(
                    "this user may not list PersistentVolumes, so a claim of the run can bind an \
                     unclaimed one; apply the current role"
                        .into(),
                );
                Ok(Vec::new())
            }
            Err(error) => Err(cluster_failure("listing the volumes", error)),
        }
    }

    /// Whether the cluster has a priority class. The documented roles may not read these classes,
    /// so this creates a pod with it as a dry run.
    async fn has_priority_class(&self, name: &str) -> Result<bool, TargetError> {
        let namespace = self.ensure_run_namespace().await?;
        wait_for_namespace_setup(self, &namespace).await?;

        let container = json!({ "name": "probe", "image": self.info.client_image });
        let mut pod = restricted_pod("redis-conformance-priority", NOBODY_UID, container);
        pod["spec"]["priorityClassName"] = name.into();
        let action = || format!("looking for the priority class {name}");
        let pod = serde_json::from_value(pod).map_err(|error| cluster_failure(action(), error))?;

        let dry_run = PostParams { dry_run: true, ..PostParams::default() };
        match self.kind("Pod")?.api(&namespace).create(&dry_run, &pod).await {
            Ok(_) => Ok(true),
            // The class is checked before quotas and webhooks, which may refuse the pod too.
            Err(kube::Error::Api(status)) if status.code < 500 => {
                Ok(!status.message.contains("no PriorityClass with name"))
            }
            Err(error) => Err(cluster_failure(action(), error)),
        }
    }
}

/// Returns the workloads that run a Redis or a Sentinel, and the claims that they mount.
fn servers_and_claims(objects: &[Object]) -> BTreeSet<ObjectKey> {
    let set = ManifestSet::of(objects.to_vec());
    let mut keys = BTreeSet::new();
    for server in Roles::of(&set).servers() {
        let key = &server.id.workload;
        keys.insert(key.clone());

        let Some(workload) = set.get(key).and_then(Workload::of) else { continue };
        for (_, volume) in workload.object.items_at(&format!("{}/volumes", workload.pod_spec())) {
            keys.extend(volume["persistentVolumeClaim"]["claimName"].as_str().map(|name| {
                ObjectKey { kind: "PersistentVolumeClaim".into(), name: name.into(), ..key.clone() }
            }));
        }
    }
    keys
}

fn may_claim_volume(object: &Object) -> bool {
    !claim_specs(object).is_empty() || is_operator_resource(object)
}

fn priority_class_names(objects: &[Object]) -> BTreeSet<&str> {
    let workloads = objects.iter().filter_map(Workload::of);
    workloads
        .filter_map(|pods| pods.object.str_at(&format!("{}/priorityClassName", pods.pod_spec())))
        .filter(|name| !name.is_empty())
        .collect()
}
