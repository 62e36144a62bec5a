//! Links that are cut on the cluster's nodes, where each scenario has packet filters of its own;
//! they go with it.

use super::{journal::Healing, scenario::Scenario};
use crate::{
    manifest::json,
    targets::{
        Target as _, TargetError,
        links::{self, Cuts},
    },
};
use std::collections::BTreeSet;

impl Scenario {
    /// Why links cannot be cut here, if so.
    pub(super) async fn can_cut(&self) -> Result<Result<(), String>, TargetError> {
        let Some(nodes) = &self.cluster.given.nodes else {
            return Ok(Err("the nodes of this cluster are not accessible".into()));
        };
        let all = self.list("Node", None).await?;
        // They are made of one image.
        let node = all.first().map(|node| json::text(node, "/metadata/name")).unwrap_or_default();
        let lack = "its nodes have no nft, as those of older versions of kind and k3s";
        Ok(if nodes.has_filters(node).await? { Ok(()) } else { Err(lack.into()) })
    }

    /// Cuts these links and no others, each on the node of the pod that gets the packets: there all
    /// of them come by.
    pub(super) async fn cut_instead(
        &self,
        cuts: &mut Cuts,
        wanted: Cuts,
    ) -> Result<(), TargetError> {
        let (before, after) = (cuts.by_node(), wanted.by_node());
        let nodes: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
        for node in nodes.into_iter().filter(|node| before.get(*node) != after.get(*node)) {
            let is_cut_here = |healing: &Healing| matches!(healing, Healing::OpenLinks { node: cut, .. } if cut == node);
            let Some(ways) = after.get(node) else {
                self.repair_pending(is_cut_here).await?;
                continue;
            };
            // What is lost on these ways, and nothing else of this scenario's.
            let table = self.table();
            if self.owed(is_cut_here).is_empty() {
                self.owe(Healing::OpenLinks { node: node.clone(), table: table.clone() })?;
            }
            self.nodes()?.filter(node, &links::rules(&table, ways), &self.cluster.journal).await?;
        }
        *cuts = wanted;
        Ok(())
    }

    /// The name of its packet filters, which no other scenario on the cluster has.
    fn table(&self) -> String {
        let [_, (_, scenario)] = self.names.labels();
        format!("redis-conformance-{scenario}")
    }
}
