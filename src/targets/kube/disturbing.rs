//! What a scenario that has the cluster for itself changes of it: its nodes and its default class;
//! each is put back.

use super::{
    error::broken,
    journal::{Debt, Healing},
    nodes::Nodes,
    repair::repair,
    scenario::{Scenario, Share, not_ours},
};
use crate::{
    base::wait::{Look, Until},
    manifest::{ObjectKey, json},
    targets::{Capability, DEFAULT_CLASS, Target as _, TargetError, Unsupported},
};
use serde_json::{Value, json};
use std::{
    future::ready,
    mem::take,
    sync::Arc,
    time::{Duration, SystemTime},
};

/// A whole cluster is restarted.
const RESTART: Duration = Duration::from_secs(300);

impl Scenario {
    /// Whether this scenario may disturb the whole cluster.
    pub(super) fn may_disturb(&self, capability: Capability) -> Result<(), TargetError> {
        if self.cluster.given.nodes.is_none() {
            let reason =
                "others use this cluster; kind and k3d make one that may be disturbed".into();
            return Err(Unsupported { capability, reason }.into());
        }
        if matches!(self.share, Share::WithOthers { .. }) {
            return Err(broken(
                "disturbing the cluster",
                anyhow::anyhow!("other scenarios run on it at the same time"),
            ));
        }
        Ok(())
    }

    pub(super) fn nodes(&self) -> Result<&Nodes, Unsupported> {
        let reason = || "the nodes of this cluster cannot be stopped or started".into();
        self.cluster
            .given
            .nodes
            .as_ref()
            .ok_or_else(|| Unsupported { capability: Capability::NodeFaults, reason: reason() })
    }

    /// Writes down how a thing is put back, before it is changed.
    pub(super) fn owe(&self, healing: Healing) -> Result<(), TargetError> {
        let debt = self
            .cluster
            .journal
            .owes(healing.clone())
            .map_err(|error| broken("recording a fault to undo", error))?;
        self.held().disturbed.push((debt, healing));
        Ok(())
    }

    /// It is as it was.
    fn healed(&self, debt: Debt) -> Result<(), TargetError> {
        self.held().disturbed.retain(|(other, _)| *other != debt);
        self.cluster
            .journal
            .healed(debt)
            .map_err(|error| broken("recording that a fault was undone", error))
    }

    /// What is owed and is meant by this.
    pub(super) fn owed(&self, is_meant: impl Fn(&Healing) -> bool) -> Vec<(Debt, Healing)> {
        self.held().disturbed.iter().filter(|(_, healing)| is_meant(healing)).cloned().collect()
    }

    async fn repair_one(&self, healing: &Healing) -> Result<(), TargetError> {
        let kinds = ready(Ok(Arc::clone(&self.cluster.kinds)));
        repair(healing, kinds)
            .await
            .map_err(|error| broken("putting back what a fault has changed", error))
    }

    /// Puts back what is owed and is meant by this.
    pub(super) async fn repair_pending(
        &self,
        is_meant: impl Fn(&Healing) -> bool,
    ) -> Result<(), TargetError> {
        for (debt, healing) in self.owed(is_meant) {
            self.repair_one(&healing).await?;
            self.healed(debt)?;
        }
        Ok(())
    }

    /// All nodes, those included that are for the control plane or for clients alone.
    pub(super) async fn machines(&self) -> Result<Vec<Arc<Value>>, TargetError> {
        self.watches.list(self.cluster.kind("Node")?, "").await
    }

    /// Takes power from nodes.
    pub(super) async fn take_power(&self, nodes: &[&str]) -> Result<(), TargetError> {
        self.capability(Capability::NodeFaults).await?;
        let nodes = self.nodes()?.by_address(nodes).await?;
        self.owe(Healing::StartNodes { nodes: nodes.clone() })?;
        let names: Vec<&str> = nodes.iter().map(String::as_str).collect();
        self.nodes()?.power_off(&names, &self.cluster.journal).await
    }

    /// Takes the power of all nodes, and gives it back: pods are started again in place, from their
    /// volumes. The clients' node is among them: left alone it would know the addresses from before
    /// for as long as its line to the API server that went seems to stand.
    pub(super) async fn restart_nodes(&self) -> Result<(), TargetError> {
        // Before anything is lost: what pods have in emptyDirs goes first.
        self.capability(Capability::NodeFaults).await?;
        let nodes = self.machines().await?;
        let names: Vec<&str> =
            nodes.iter().filter_map(|node| node["metadata"]["name"].as_str()).collect();
        self.drop_scratch(&names).await?;
        self.take_power(&names).await?;
        let off = SystemTime::now();
        take(&mut self.held().power_cut).cancel();
        self.watches.forget();
        let owed = self.owed(|healing| matches!(healing, Healing::StartNodes { .. }));
        for (_, healing) in &owed {
            self.repair_one(healing).await?;
        }
        Until::within(RESTART)
            .on(self.changes())
            .met::<_, TargetError, _>("every node to tell that it is there again", || async {
                let now = self.machines().await?;
                let silent: Vec<&str> = now
                    .iter()
                    .filter(|node| !has_spoken(node, off))
                    .filter_map(|it| it["metadata"]["name"].as_str())
                    .collect();
                Ok(if silent.is_empty() {
                    Look::Ready(())
                } else {
                    Look::NotYet(format!("not from {}", silent.join(", ")))
                })
            })
            .await?;
        self.clients_run_again(off).await?;
        // Not before: a `clean` that repairs it must know that the API server has but begun to
        // start.
        owed.into_iter().try_for_each(|(debt, _)| self.healed(debt))
    }

    /// A machine that gets its power back still has what pods had written to emptyDirs; one that
    /// comes in its place has volumes alone, and those are what is to be kept.
    async fn drop_scratch(&self, nodes: &[&str]) -> Result<(), TargetError> {
        let pods = self.list("Pod", None).await?;
        for pod in &pods {
            let node = json::text(pod, "/spec/nodeName");
            if nodes.contains(&node) {
                self.nodes()?.drop_scratch(node, json::text(pod, "/metadata/uid")).await?;
            }
        }
        Ok(())
    }

    /// Objects of the whole cluster stay as they are, but for whether a class is the default and
    /// whether a node takes pods: how that is put back is written down before it is changed.
    pub(super) async fn will_change_the_cluster(
        &self,
        key: &ObjectKey,
        patch: &Value,
    ) -> Result<(), TargetError> {
        match key.kind.as_str() {
            "StorageClass" if mark(patch).is_some() => {
                self.may_disturb(Capability::StorageClasses)?;
                let is_owed = |healing: &Healing| matches!(healing, Healing::DefaultClass { class, .. } if *class == key.name);
                if !self.owed(is_owed).is_empty() {
                    return Ok(());
                }
                let class =
                    self.get(key).await?.ok_or_else(|| TargetError::Missing(key.to_string()))?;
                let mark = mark(&class).and_then(|mark| mark.as_str().map(ToOwned::to_owned));
                self.owe(Healing::DefaultClass { class: key.name.clone(), mark })
            }
            "Node" if patch == &json!({ "spec": { "unschedulable": true } }) => {
                self.may_disturb(Capability::NodeFaults)?;
                self.owe(Healing::Uncordon { node: key.name.clone() })
            }
            "Node"
                if patch == &json!({ "spec": { "unschedulable": null } })
                    && !self.owed(is_cordon_of(&key.name)).is_empty() =>
            {
                Ok(())
            }
            _ => Err(not_ours(key)),
        }
    }

    /// A node that takes pods owes nothing any more.
    pub(super) fn has_changed_the_cluster(&self, object: &Value) -> Result<(), TargetError> {
        if object["kind"] != "Node" || object["spec"]["unschedulable"] == true {
            return Ok(());
        }
        for (debt, _) in self.owed(is_cordon_of(json::text(object, "/metadata/name"))) {
            self.healed(debt)?;
        }
        Ok(())
    }

    /// Puts back what is still as this scenario left it, the last first; the first problem is
    /// reported, and nothing is left out for it.
    pub(super) async fn put_back(&self) -> Result<(), TargetError> {
        let mut first = Ok(());
        for (debt, healing) in self.owed(|_| true).into_iter().rev() {
            first = first.and(self.repair_one(&healing).await.and_then(|()| self.healed(debt)));
        }
        first
    }
}

fn is_cordon_of(name: &str) -> impl Fn(&Healing) -> bool {
    move |healing| matches!(healing, Healing::Uncordon { node } if node == name)
}

/// Whether the annotation of the default class is there, and what it says.
fn mark(object: &Value) -> Option<Value> {
    object["metadata"]["annotations"].get(DEFAULT_CLASS).cloned()
}

/// Whether a node is Ready and has said so since then.
fn has_spoken(node: &Value, since: SystemTime) -> bool {
    let Some(ready) = json::condition(node, "Ready") else { return false };
    let spoke = ready["lastHeartbeatTime"].as_str().and_then(crate::base::time::read);
    ready["status"] == "True" && spoke.is_some_and(|spoke| spoke > since)
}
