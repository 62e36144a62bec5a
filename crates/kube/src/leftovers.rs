//! Removes or reports the storage that does not go with a run's namespaces: volumes of a class with
//! the reclaim policy `Retain`, and the private folders on the nodes.

use super::{
    cluster::Cluster,
    error::{cluster_failure, ignore_if_gone},
    host_folders::run_prefix,
    scenario::ClusterScenario,
};
use kube::{
    ResourceExt as _,
    api::{ListParams, Patch, PatchParams},
};
use redis_conformance_manifest::json;
use redis_conformance_target::{Target as _, TargetError};
use serde_json::json;
use std::{mem::take, sync::atomic::Ordering};

impl Cluster {
    /// Notes that a pod may have created a private folder on its node.
    pub(super) fn note_host_folders(&self) {
        self.has_host_folders.store(true, Ordering::Relaxed);
        // Removing them would take a pod that runs as root on each node.
        if self.is_existing() {
            self.remark(format!(
                "the folders {}* stay on the nodes that ran pods with a hostPath; delete them there",
                run_prefix(&self.run_id)
            ));
        }
    }

    /// Deletes the run's private folders, if the run controls the nodes.
    pub(super) async fn delete_host_folders(&self) -> Result<(), TargetError> {
        let Some(nodes) = &self.info.nodes else { return Ok(()) };
        if !self.has_host_folders.load(Ordering::Relaxed) {
            return Ok(());
        }

        let listed = self.kind("Node")?.api("").list_metadata(&ListParams::default()).await;
        for node in listed.map_err(|error| cluster_failure("listing the nodes", error))? {
            nodes.delete_folders(&node.name_any(), &run_prefix(&self.run_id)).await?;
        }
        Ok(())
    }
}

impl ClusterScenario {
    /// Notes the volumes that were created for the scenario's claims and would outlive them. Call it
    /// before a claim is deleted.
    pub(super) async fn note_retained_volumes(&self) -> Result<(), TargetError> {
        if !self.cluster.source.stays() {
            return Ok(());
        }

        let classes = self.list("StorageClass", None).await?;
        let retaining: Vec<&str> = classes
            .iter()
            .filter(|class| class["reclaimPolicy"] == "Retain")
            .map(|class| json::text(class, "/metadata/name"))
            .collect();
        if retaining.is_empty() {
            return Ok(());
        }

        for claim in self.list("PersistentVolumeClaim", None).await? {
            // A provisioned volume has the uid of its claim in its name. Any other is not ours.
            let volume = json::text(&claim, "/spec/volumeName");
            let is_ours = volume.ends_with(json::text(&claim, "/metadata/uid"));
            if is_ours && retaining.contains(&json::text(&claim, "/spec/storageClassName")) {
                self.state().retained_volumes.insert(volume.to_owned());
            }
        }
        Ok(())
    }

    /// Lets the retained volumes go with their claims. A user who may not change volumes gets a
    /// remark instead.
    pub(super) async fn release_retained_volumes(&self) -> Result<(), TargetError> {
        self.note_retained_volumes().await?;
        let volumes = take(&mut self.state().retained_volumes);

        let api = self.cluster.kind("PersistentVolume")?.api("");
        let delete = Patch::Merge(json!({ "spec": { "persistentVolumeReclaimPolicy": "Delete" } }));
        for volume in volumes {
            match ignore_if_gone(api.patch(&volume, &PatchParams::default(), &delete).await) {
                Ok(()) => {}
                Err(kube::Error::Api(status)) if status.is_forbidden() => {
                    self.cluster.remark(format!(
                        "PersistentVolume {volume} stays, because its class retains volumes; ask \
                         an administrator to delete it and its storage"
                    ));
                }
                Err(error) => return Err(cluster_failure(format!("releasing {volume}"), error)),
            }
        }
        Ok(())
    }
}
