//! Faults that affect the whole cluster: stopping or cordoning nodes, and changing the default
//! storage class.
//!
//! Only a scenario that has the cluster to itself may cause them. Before each change, its repair is
//! written to the journal. A [`Debt`] is the id of such an entry: the journal `owes` the repair
//! until it is `healed`.

use super::{
    error::cluster_failure,
    journal::{Debt, RepairAction},
    nodes::Nodes,
    repair::repair,
    scenario::{ClusterLock, ClusterScenario, not_owned_error},
};
use redis_conformance_base::{
    capability::Capability,
    wait::{Look, Until},
};
use redis_conformance_manifest::{ObjectKey, json};
use redis_conformance_target::{DEFAULT_CLASS, Target as _, TargetError, Unsupported};
use serde_json::{Value, json};
use std::{
    future::ready,
    mem::take,
    sync::Arc,
    time::{Duration, SystemTime},
};

/// How long the nodes may take to be ready after the whole cluster was restarted.
const RESTART_TIMEOUT: Duration = Duration::from_secs(300);

impl ClusterScenario {
    /// Fails unless the cluster belongs to this run and no other scenario is using it.
    pub(super) fn check_exclusive_use(&self, capability: Capability) -> Result<(), TargetError> {
        let is_existing_cluster = self.cluster.info.nodes.is_none();
        if is_existing_cluster {
            let reason =
                "others use this cluster; kind and k3d make one that may be disturbed".into();
            return Err(Unsupported { capability, reason }.into());
        }
        if matches!(self.cluster_lock, ClusterLock::Shared { .. }) {
            return Err(cluster_failure(
                "disturbing the cluster",
                anyhow::anyhow!("other scenarios run on it at the same time"),
            ));
        }
        Ok(())
    }

    /// Returns the handle that controls the nodes. An existing cluster has none.
    pub(super) fn nodes(&self) -> Result<&Nodes, Unsupported> {
        let Some(nodes) = &self.cluster.info.nodes else {
            let reason =
                "the nodes of an existing cluster cannot be stopped or started; use --target kind"
                    .into();
            return Err(Unsupported { capability: Capability::NodeFaults, reason });
        };
        Ok(nodes)
    }

    /// Records a pending repair in the journal and in this scenario. Call it before the change.
    pub(super) fn record_repair(&self, action: RepairAction) -> Result<(), TargetError> {
        let id = self
            .cluster
            .journal
            .owes(action.clone())
            .map_err(|error| cluster_failure("recording a fault to undo", error))?;
        self.state().pending_repairs.push((id, action));
        Ok(())
    }

    /// Records that a repair is no longer pending.
    fn mark_repaired(&self, id: Debt) -> Result<(), TargetError> {
        self.state().pending_repairs.retain(|(pending_id, _)| *pending_id != id);
        self.cluster
            .journal
            .healed(id)
            .map_err(|error| cluster_failure("recording that a fault was undone", error))
    }

    /// Returns this scenario's pending repairs that match `predicate`, oldest first.
    pub(super) fn pending_repairs(
        &self,
        predicate: impl Fn(&RepairAction) -> bool,
    ) -> Vec<(Debt, RepairAction)> {
        self.state()
            .pending_repairs
            .iter()
            .filter(|(_, action)| predicate(action))
            .cloned()
            .collect()
    }

    /// Performs a repair without marking it as done.
    async fn repair_one(&self, action: &RepairAction) -> Result<(), TargetError> {
        // `repair` takes a future because the `clean` command connects only if a repair needs it.
        // Here the cluster is connected already.
        let kinds_future = ready(Ok(Arc::clone(&self.cluster.kinds)));
        repair(action, kinds_future)
            .await
            .map_err(|error| cluster_failure("putting back what a fault has changed", error))
    }

    /// Performs the pending repairs that match `predicate`.
    pub(super) async fn repair_pending(
        &self,
        predicate: impl Fn(&RepairAction) -> bool,
    ) -> Result<(), TargetError> {
        for (id, action) in self.pending_repairs(predicate) {
            self.repair_one(&action).await?;
            self.mark_repaired(id)?;
        }
        Ok(())
    }

    /// Returns all nodes, including those reserved for the control plane or for clients.
    pub(super) async fn all_nodes(&self) -> Result<Vec<Arc<Value>>, TargetError> {
        self.watches.list(self.cluster.kind("Node")?, "").await
    }

    /// Powers the nodes off, after recording that they must be started again.
    pub(super) async fn power_off_nodes(&self, nodes: &[&str]) -> Result<(), TargetError> {
        // This fails unless the scenario may disturb nodes.
        self.capability(Capability::NodeFaults).await?;

        // Docker gives a starting container the lowest free address. If the nodes start in the
        // order of their addresses, each gets its old one back.
        let in_start_order = self.nodes()?.sort_by_address(nodes).await?;
        self.record_repair(RepairAction::StartNodes { nodes: in_start_order.clone() })?;

        self.note_node_loss();
        let names: Vec<&str> = in_start_order.iter().map(String::as_str).collect();
        self.nodes()?.power_off(&names, &self.cluster.journal).await
    }

    /// Powers all nodes off and on again. Pods restart in place, from their volumes.
    ///
    /// The node that is reserved for client pods is restarted too. Otherwise it would not notice
    /// that its connection to the API server is dead, and would keep using the addresses from
    /// before the restart.
    pub(super) async fn restart_nodes(&self) -> Result<(), TargetError> {
        // Fail now if the scenario may not disturb nodes, because deleting the emptyDirs cannot be
        // undone.
        self.capability(Capability::NodeFaults).await?;
        let nodes = self.all_nodes().await?;
        let names: Vec<&str> =
            nodes.iter().filter_map(|node| node["metadata"]["name"].as_str()).collect();
        self.delete_empty_dirs_on(&names).await?;

        self.power_off_nodes(&names).await?;
        let powered_off_at = SystemTime::now();
        // End the streams and watches that went through the stopped API server. Streams end when
        // the token `power_cut` is cancelled, and `take` leaves a fresh token for later streams.
        take(&mut self.state().power_cut).cancel();
        self.watches.stop_all();

        // Powering off has recorded the repairs that start the nodes again.
        let restarts =
            self.pending_repairs(|action| matches!(action, RepairAction::StartNodes { .. }));
        for (_, action) in &restarts {
            self.repair_one(action).await?;
        }
        Until::within(RESTART_TIMEOUT)
            .on(self.changes())
            .met("every node to tell that it is there again", || {
                self.poll_nodes_ready(powered_off_at)
            })
            .await?;
        self.wait_for_clients_to_restart(powered_off_at).await?;

        // Only now are the repairs done. If the run is killed earlier, `clean` must know that the
        // API server may still be starting.
        for (id, _) in restarts {
            self.mark_repaired(id)?;
        }
        Ok(())
    }

    /// Checks once whether every node has reported that it is ready after `since`.
    async fn poll_nodes_ready(&self, since: SystemTime) -> Result<Look<()>, TargetError> {
        let nodes = self.all_nodes().await?;
        let unready_nodes: Vec<&str> = nodes
            .iter()
            .filter(|node| !has_reported_ready(node, since))
            .filter_map(|node| node["metadata"]["name"].as_str())
            .collect();
        if unready_nodes.is_empty() {
            Ok(Look::Ready(()))
        } else {
            Ok(Look::NotYet(format!("not from {}", unready_nodes.join(", "))))
        }
    }

    /// Deletes the emptyDir volumes of this scenario's pods on these nodes.
    ///
    /// A restarted machine would still have that data, but a replacement would not. Only persistent
    /// volumes are meant to survive.
    async fn delete_empty_dirs_on(&self, nodes: &[&str]) -> Result<(), TargetError> {
        let pods = self.list("Pod", None).await?;
        for pod in &pods {
            let node = json::text(pod, "/spec/nodeName");
            if nodes.contains(&node) {
                self.nodes()?.delete_empty_dirs(node, json::text(pod, "/metadata/uid")).await?;
            }
        }
        Ok(())
    }

    /// Checks a patch to an object that belongs to the whole cluster, and records how to undo it.
    ///
    /// A scenario may change which storage class is the default, cordon a node, and uncordon a node
    /// that it has cordoned. Any other patch is an error.
    pub(super) async fn before_cluster_patch(
        &self,
        key: &ObjectKey,
        patch: &Value,
    ) -> Result<(), TargetError> {
        let is_cordon = patch == &json!({ "spec": { "unschedulable": true } });
        let is_uncordon = patch == &json!({ "spec": { "unschedulable": null } });
        match key.kind.as_str() {
            "StorageClass" if default_class_annotation(patch).is_some() => {
                self.check_exclusive_use(Capability::StorageClasses)?;
                self.record_default_class(key).await
            }
            "Node" if is_cordon => {
                self.check_exclusive_use(Capability::NodeFaults)?;
                self.record_repair(RepairAction::Uncordon { node: key.name.clone() })
            }
            "Node" if is_uncordon && self.has_cordoned(&key.name) => Ok(()),
            _ => Err(not_owned_error(key)),
        }
    }

    /// Whether this scenario has cordoned the node and has yet to uncordon it.
    fn has_cordoned(&self, node: &str) -> bool {
        !self.pending_repairs(uncordons(node)).is_empty()
    }

    /// Records how to restore a storage class's default annotation. Only the first patch to a class
    /// records this, because later ones no longer see the original value.
    async fn record_default_class(&self, key: &ObjectKey) -> Result<(), TargetError> {
        let is_recorded = !self.pending_repairs(restores_class(&key.name)).is_empty();
        if is_recorded {
            return Ok(());
        }

        let class = self.get(key).await?.ok_or_else(|| TargetError::Missing(key.to_string()))?;
        let original_annotation =
            default_class_annotation(&class).and_then(Value::as_str).map(ToOwned::to_owned);
        self.record_repair(RepairAction::DefaultClass {
            class: key.name.clone(),
            mark: original_annotation,
        })
    }

    /// Updates the pending repairs after a patch: a node that is schedulable again no longer needs
    /// to be uncordoned.
    pub(super) fn after_cluster_patch(&self, patched: &Value) -> Result<(), TargetError> {
        let is_schedulable_node =
            patched["kind"] == "Node" && patched["spec"]["unschedulable"] != true;
        if !is_schedulable_node {
            return Ok(());
        }

        for (id, _) in self.pending_repairs(uncordons(json::text(patched, "/metadata/name"))) {
            self.mark_repaired(id)?;
        }
        Ok(())
    }

    /// Performs all pending repairs, newest first. A failure does not stop the others, and the
    /// first error is returned.
    pub(super) async fn undo_all_faults(&self) -> Result<(), TargetError> {
        let mut first_failure = Ok(());
        for (id, action) in self.pending_repairs(|_| true).into_iter().rev() {
            let repaired = self.repair_one(&action).await.and_then(|()| self.mark_repaired(id));
            first_failure = first_failure.and(repaired);
        }
        first_failure
    }
}

/// Returns a predicate for the repairs that uncordon this node.
fn uncordons(name: &str) -> impl Fn(&RepairAction) -> bool {
    move |action| matches!(action, RepairAction::Uncordon { node } if node == name)
}

/// Returns a predicate for the repairs that restore this storage class's default annotation.
fn restores_class(name: &str) -> impl Fn(&RepairAction) -> bool {
    move |action| matches!(action, RepairAction::DefaultClass { class, .. } if class == name)
}

/// Returns the annotation that marks the default storage class, if the object or patch has it.
fn default_class_annotation(object: &Value) -> Option<&Value> {
    object["metadata"]["annotations"].get(DEFAULT_CLASS)
}

/// Whether a node is Ready, with a heartbeat later than `since`.
fn has_reported_ready(node: &Value, since: SystemTime) -> bool {
    let Some(condition) = json::condition(node, "Ready") else { return false };
    let heartbeat =
        condition["lastHeartbeatTime"].as_str().and_then(redis_conformance_base::time::read);
    condition["status"] == "True" && heartbeat.is_some_and(|time| time > since)
}
