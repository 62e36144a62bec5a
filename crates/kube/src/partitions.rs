//! Cuts network links between pods with nftables rules on the cluster's nodes. On an existing
//! cluster, `pod_filters` does it instead.
//!
//! Each scenario has its own nftables table, which is removed when the scenario ends. Before a node
//! gets the table, its removal is recorded as a pending repair in the run's journal, so that it can
//! be done even after the run is killed.

use super::{journal::RepairAction, scenario::ClusterScenario};
use redis_conformance_manifest::json;
use redis_conformance_target::{Target as _, TargetError, links, links::CutLinks};
use std::collections::BTreeSet;

impl ClusterScenario {
    /// Checks whether links can be cut on this cluster. The inner error says why not.
    pub(super) async fn check_partition_support(&self) -> Result<Result<(), String>, TargetError> {
        let Some(docker_nodes) = &self.cluster.info.nodes else {
            return self.check_pod_filters().await;
        };

        // All nodes run the same image, so it is enough to check one.
        let nodes = self.list("Node", None).await?;
        let name = nodes.first().map_or_default(|node| json::text(node, "/metadata/name"));
        if !docker_nodes.has_nftables(name).await? {
            let reason = "its nodes have no nft, as those of older versions of kind and k3s";
            return Ok(Err(reason.into()));
        }
        Ok(Ok(()))
    }

    /// Replaces the `current` cuts with the `wanted` ones.
    ///
    /// Packets are dropped on the node of the receiving pod, because all of them pass through it.
    pub(super) async fn replace_cuts(
        &self,
        current: &mut CutLinks,
        wanted: CutLinks,
    ) -> Result<(), TargetError> {
        if self.cluster.is_existing() {
            self.replace_pod_filters(current, &wanted).await?;
            *current = wanted;
            return Ok(());
        }

        let before = current.by_node();
        let after = wanted.by_node();
        let nodes: BTreeSet<&String> = before.keys().chain(after.keys()).collect();

        for node in nodes {
            if before.get(node) == after.get(node) {
                continue;
            }

            let is_for_node = |repair: &RepairAction| opens_links_on(repair, node);
            let Some(dropped_traffic) = after.get(node) else {
                // No link on this node is cut any more. The pending repair removes the node's
                // table.
                self.repair_pending(is_for_node).await?;
                continue;
            };

            let table = self.nftables_table();
            if self.pending_repairs(is_for_node).is_empty() {
                self.record_repair(RepairAction::OpenLinks {
                    node: node.clone(),
                    table: table.clone(),
                })?;
            }

            // These rules replace all earlier rules of this scenario on the node.
            let rules = links::drop_packets_script(&table, dropped_traffic);
            self.nodes()?.load_rules(node, &rules, &self.cluster.journal).await?;
        }

        *current = wanted;
        Ok(())
    }

    /// Returns the name of this scenario's nftables table, which is unique on the cluster.
    fn nftables_table(&self) -> String {
        let [_run_label, (_scenario_label, scenario_id)] = self.names.labels();
        format!("redis-conformance-{scenario_id}")
    }
}

/// Whether the repair restores the links on this node.
fn opens_links_on(repair: &RepairAction, node_name: &str) -> bool {
    matches!(repair, RepairAction::OpenLinks { node, .. } if node == node_name)
}
