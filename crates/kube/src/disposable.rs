//! Saves work on a Kubernetes cluster that is deleted after the run.
//!
//! Worker nodes that no scenario needs are removed, and volumes are not deleted one by one.

use super::{
    cluster::Cluster,
    error::{cluster_failure, ignore_if_gone},
    scenario::ClusterScenario,
    workers::is_reserved_node,
};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use redis_conformance_manifest::json;
use redis_conformance_target::{SMALL_CLUSTER_WORKERS, Target as _, TargetError};
use serde_json::{Value, json};
use std::sync::atomic::Ordering;

/// How many scenarios may leave their volumes behind. Later ones delete theirs, so that a long run
/// does not fill the disk.
const SCENARIOS_THAT_LEAVE_VOLUMES: usize = 100;

impl Cluster {
    /// Takes all but a few workers out of the cluster. Call it only while no scenario has pods.
    pub async fn remove_idle_workers(&self) -> Result<(), TargetError> {
        let nodes = self.list_cluster_wide("Node").await?;
        let pods = self.list_cluster_wide("Pod").await?;

        for node in idle_workers(&nodes, &pods) {
            let error_context = || format!("taking node {node} out of the cluster");
            self.source
                .pause(&node)
                .await
                .map_err(|error| cluster_failure(error_context(), error))?;

            let node_api = self.kind("Node")?.api("");
            let deleted = node_api.delete(&node, &DeleteParams::default()).await;
            ignore_if_gone(deleted).map_err(|error| cluster_failure(error_context(), error))?;
        }
        Ok(())
    }

    async fn list_cluster_wide(&self, kind: &str) -> Result<Vec<Value>, TargetError> {
        let kind = self.kind(kind)?;
        let objects =
            kind.cluster_wide_api().list(&ListParams::default()).await.map_err(|error| {
                cluster_failure(format!("listing each {}", kind.resource.kind), error)
            })?;
        Ok(objects.iter().map(|object| kind.object_json(object)).collect())
    }
}

impl ClusterScenario {
    /// Keeps this scenario's volumes until the cluster is deleted. Otherwise their provisioner
    /// would start a pod to delete each of them.
    pub(super) async fn retain_volumes(&self) -> anyhow::Result<()> {
        let is_long_run = self.cluster.next_scenario_number.load(Ordering::Relaxed)
            > SCENARIOS_THAT_LEAVE_VOLUMES;
        let cluster_outlives_run = self.cluster.source.stays();
        if cluster_outlives_run || self.state().fills_volumes || is_long_run {
            return Ok(());
        }

        let volumes = self.cluster.kind("PersistentVolume")?.api("");
        let retain = json!({ "spec": { "persistentVolumeReclaimPolicy": "Retain" } });
        for claim in self.list("PersistentVolumeClaim", None).await? {
            // A dynamically provisioned volume is named after the uid of its claim.
            let volume = json::text(&claim, "/spec/volumeName");
            if volume == format!("pvc-{}", json::text(&claim, "/metadata/uid")) {
                ignore_if_gone(
                    volumes.patch(volume, &PatchParams::default(), &Patch::Merge(&retain)).await,
                )?;
            }
        }
        Ok(())
    }
}

/// Returns the names of the idle workers that can be removed while [`SMALL_CLUSTER_WORKERS`]
/// remain. Workers that are not ready come first.
fn idle_workers(nodes: &[Value], pods: &[Value]) -> Vec<String> {
    let mut workers: Vec<&Value> =
        nodes.iter().rev().filter(|node| !is_reserved_node(node)).collect();
    workers.sort_by_key(|node| json::holds(node, "Ready"));

    let surplus = workers.len().saturating_sub(SMALL_CLUSTER_WORKERS);
    workers
        .iter()
        .map(|node| json::text(node, "/metadata/name"))
        .filter(|name| is_idle(name, pods))
        .take(surplus)
        .map(ToOwned::to_owned)
        .collect()
}

/// Whether a node runs only DaemonSet pods. A node that runs the cluster's DNS, for example, is not
/// idle.
fn is_idle(node: &str, pods: &[Value]) -> bool {
    pods.iter().filter(|pod| pod["spec"]["nodeName"] == node).all(belongs_to_daemon_set)
}

fn belongs_to_daemon_set(pod: &Value) -> bool {
    json::controller(pod).is_some_and(|owner| owner["kind"] == "DaemonSet")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workers::OBSERVER_LABEL;

    #[test]
    fn only_workers_without_pods_of_their_own_are_idle() {
        let mut nodes = ["a", "b", "c", "d", "e", "f"]
            .map(|name| json!({ "kind": "Node", "metadata": { "name": name } }));
        nodes[5]["metadata"]["labels"] = json!({ OBSERVER_LABEL: "true" });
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
