//! Saves work on a cluster that is deleted after the run: it removes workers that no scenario
//! needs, and deletes no volumes one by one.

use super::{
    cluster::Cluster,
    error::{broken, gone},
    scenario::Scenario,
    workers::is_apart,
};
use crate::{
    manifest::json,
    targets::{FEW_WORKERS, Target as _, TargetError},
};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use serde_json::{Value, json};
use std::sync::atomic::Ordering;

/// Later scenarios delete their volumes, so that a long run does not fill the disk.
const SCENARIOS_THAT_LEAVE_VOLUMES: usize = 100;

impl Cluster {
    /// Takes all but a few workers out of the cluster. No scenario may have pods on it.
    pub(crate) async fn remove_idle_workers(&self) -> Result<(), TargetError> {
        for node in idle_workers(&self.all("Node").await?, &self.all("Pod").await?) {
            let doing = || format!("taking node {node} out of the cluster");
            self.source.pause(&node).await.map_err(|error| broken(doing(), error))?;
            gone(self.kind("Node")?.api("").delete(&node, &DeleteParams::default()).await)
                .map_err(|error| broken(doing(), error))?;
        }
        Ok(())
    }

    async fn all(&self, kind: &str) -> Result<Vec<Value>, TargetError> {
        let kind = self.kind(kind)?;
        let all = kind.everywhere().list(&ListParams::default()).await;
        Ok(all
            .map_err(|error| broken(format!("listing each {}", kind.resource.kind), error))?
            .iter()
            .map(|one| kind.json(one))
            .collect())
    }
}

impl Scenario {
    /// Leaves its volumes to the end of the cluster. Their provisioner would start a pod to delete
    /// each.
    pub(super) async fn leave_volumes(&self) -> anyhow::Result<()> {
        let is_late = self.cluster.scenarios.load(Ordering::Relaxed) > SCENARIOS_THAT_LEAVE_VOLUMES;
        if self.cluster.source.stays() || self.held().fills_volumes || is_late {
            return Ok(());
        }
        let (volumes, kept) = (
            self.cluster.kind("PersistentVolume")?.api(""),
            json!({ "spec": { "persistentVolumeReclaimPolicy": "Retain" } }),
        );
        for claim in self.list("PersistentVolumeClaim", None).await? {
            // The name of a provisioned volume has the uid of its claim.
            let volume = json::text(&claim, "/spec/volumeName");
            if volume == format!("pvc-{}", json::text(&claim, "/metadata/uid")) {
                gone(volumes.patch(volume, &PatchParams::default(), &Patch::Merge(&kept)).await)?;
            }
        }
        Ok(())
    }
}

/// The workers beyond a few, first those that are not ready. One that runs a pod of the cluster
/// itself, such as its DNS, is not idle.
fn idle_workers(nodes: &[Value], pods: &[Value]) -> Vec<String> {
    let mut workers: Vec<&Value> = nodes.iter().rev().filter(|node| !is_apart(node)).collect();
    workers.sort_by_key(|node| json::holds(node, "Ready"));
    let others = || {
        pods.iter()
            .filter(|pod| json::controller(pod).is_none_or(|owner| owner["kind"] != "DaemonSet"))
    };
    let idle = workers
        .iter()
        .map(|node| json::text(node, "/metadata/name"))
        .filter(|node| others().all(|pod| pod["spec"]["nodeName"] != *node));
    idle.take(workers.len().saturating_sub(FEW_WORKERS)).map(ToOwned::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::kube::workers::OBSERVER;

    #[test]
    fn only_workers_without_pods_of_their_own_are_idle() {
        let mut nodes = ["a", "b", "c", "d", "e", "f"]
            .map(|name| json!({ "kind": "Node", "metadata": { "name": name } }));
        nodes[5]["metadata"]["labels"] = json!({ OBSERVER: "true" });
        let pod = |node, owner| json!({ "metadata": { "ownerReferences": [{ "kind": owner, "controller": true }] }, "spec": { "nodeName": node } });
        assert_eq!(
            idle_workers(&nodes, &[pod("e", "DaemonSet"), pod("d", "ReplicaSet")]),
            ["e", "c"]
        );
        assert_eq!(idle_workers(&nodes[2..], &[]), [""; 0]);
        for node in &mut nodes[1..] {
            node["status"] = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
        }
        assert_eq!(idle_workers(&nodes, &[]), ["a", "e"]);
    }
}
