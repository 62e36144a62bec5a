//! The tasks that keep a cluster in step with its objects: controllers, network and kubelets.

use super::{cluster::Cluster, controllers, json, json::text, kubelet::Kubelets, plane};
use crate::{
    base::wait::pause,
    targets::local::runtime::{Names, storage},
};
use serde_json::Value;
use std::{collections::BTreeMap, future::pending, sync::Arc};
use tokio::task::JoinSet;

pub(super) fn start(cluster: &Arc<Cluster>, kubelets: &Arc<Kubelets>) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(control(cluster.clone()));
    tasks.spawn(carry(cluster.clone()));
    tasks.spawn(host(cluster.clone(), kubelets.clone()));
    tasks
}

/// Controllers look at each change, and when one of them asked to.
async fn control(cluster: Arc<Cluster>) {
    let mut changes = cluster.store.state_changes();
    loop {
        changes.mark_unchanged();
        let again = {
            let _all_or_nothing = cluster.gate.read().await;
            controllers::reconcile(&cluster.store, &cluster.options, &cluster.nodes)
        };
        let due = async {
            match again {
                Some(again) => pause(again).await,
                None => pending().await,
            }
        };
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = due => {}
        }
    }
}

/// The network follows the objects; disks of volumes that are gone are emptied.
async fn carry(cluster: Arc<Cluster>) {
    let mut changes = cluster.store.state_changes();
    let mut known = (Vec::new(), Names::default());
    let mut disks: BTreeMap<String, String> = BTreeMap::new();
    loop {
        changes.mark_unchanged();
        let wanted = plane::desired(&cluster.store);
        for address in plane::host_addresses(&cluster.store) {
            if let Err(error) = cluster.network.add_host_address(address).await {
                tracing::error!("{:#}", anyhow::Error::from(error));
            }
        }
        if wanted.1 != known.1 {
            cluster.network.set_names(wanted.1.clone());
        }
        if wanted.0 != known.0
            && let Err(error) = cluster.network.set_services(&wanted.0).await
        {
            tracing::error!("{:#}", anyhow::Error::from(error));
        }
        known = wanted;
        if let Err(error) = cluster.enforce_policies().await {
            tracing::error!("{:#}", anyhow::Error::from(error));
        }
        let now: BTreeMap<String, String> = cluster
            .store
            .list("PersistentVolume", None)
            .iter()
            .filter_map(|volume| {
                Some((
                    text(volume, "/metadata/uid").to_owned(),
                    disk(&cluster.options.name, volume)?,
                ))
            })
            .collect();
        for (uid, directory) in std::mem::replace(&mut disks, now) {
            if !disks.contains_key(&uid) {
                let removed =
                    tokio::task::spawn_blocking(move || storage::remove(&directory)).await;
                if let Ok(Err(error)) = removed {
                    tracing::warn!(%error, "a volume was not removed");
                }
            }
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// The directory of a volume that a provisioner made and that goes with it.
fn disk(cluster: &str, volume: &Value) -> Option<String> {
    if volume["spec"]["persistentVolumeReclaimPolicy"] != "Delete"
        || !json::has(volume, "/metadata/annotations/pv.kubernetes.io~1provisioned-by")
    {
        return None;
    }
    let handle = text(volume, "/spec/csi/volumeHandle");
    if !handle.is_empty() {
        return Some(format!("{cluster}/disks/{handle}"));
    }
    let node =
        text(volume, "/spec/nodeAffinity/required/nodeSelectorTerms/0/matchExpressions/0/values/0");
    let path = text(volume, "/spec/hostPath/path").trim_start_matches('/');
    (!node.is_empty() && !path.is_empty()).then(|| format!("{cluster}/nodes/{node}/{path}"))
}

/// Kubelets look at each change.
async fn host(cluster: Arc<Cluster>, kubelets: Arc<Kubelets>) {
    let mut changes = cluster.store.state_changes();
    loop {
        changes.mark_unchanged();
        {
            let _all_or_nothing = cluster.gate.read().await;
            kubelets.reconcile(&cluster);
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}
