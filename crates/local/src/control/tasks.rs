//! The background tasks that keep a cluster in step with its objects: one for the controllers, one
//! for the network and disks, one for the kubelets and one for their clock.
//!
//! A disk is the directory that holds the data of a PersistentVolume.

use super::{
    cluster::LocalCluster, controllers, json, json::text, kubelet::Kubelets, service_network,
};
use crate::runtime::{Names, ServiceRule, storage};
use redis_conformance_base::wait::pause;
use serde_json::Value;
use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};
use tokio::task::JoinSet;

pub(super) fn start(cluster: &Arc<LocalCluster>, kubelets: &Arc<Kubelets>) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(run_controllers(cluster.clone()));
    tasks.spawn(sync_network_and_disks(cluster.clone()));
    tasks.spawn(run_kubelets(cluster.clone(), kubelets.clone()));
    tasks.spawn(run_clock(cluster.clone()));
    tasks
}

async fn run_clock(cluster: Arc<LocalCluster>) {
    cluster.clock.run(cluster.store.state_changes(), &cluster.apply_lock).await;
}

/// Runs the controllers after each change, and after the delay that one of them asks for.
async fn run_controllers(cluster: Arc<LocalCluster>) {
    let mut changes = cluster.store.state_changes();
    loop {
        changes.mark_unchanged();
        let requeue_after = {
            let _apply_guard = cluster.apply_lock.read().await;
            controllers::reconcile(&cluster.store, &cluster.options, &cluster.nodes)
        };

        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = pause_or_wait_forever(requeue_after) => {}
        }
    }
}

async fn pause_or_wait_forever(delay: Option<Duration>) {
    match delay {
        Some(delay) => pause(delay).await,
        None => pending().await,
    }
}

/// Runs the kubelets after each change.
async fn run_kubelets(cluster: Arc<LocalCluster>, kubelets: Arc<Kubelets>) {
    let mut changes = cluster.store.state_changes();
    loop {
        changes.mark_unchanged();
        {
            let _apply_guard = cluster.apply_lock.read().await;
            kubelets.reconcile(&cluster);
        }

        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// After each change, updates the network and removes the directories of deleted volumes.
async fn sync_network_and_disks(cluster: Arc<LocalCluster>) {
    let mut changes = cluster.store.state_changes();
    let mut network_config = ServiceNetworkConfig::default();
    let mut known_disks: BTreeMap<String, String> = BTreeMap::new();
    loop {
        changes.mark_unchanged();
        update_network(&cluster, &mut network_config).await;

        let current_disks = disks_by_volume_uid(&cluster);
        for (uid, directory) in known_disks {
            if !current_disks.contains_key(&uid) {
                remove_disk(directory).await;
            }
        }
        known_disks = current_disks;

        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// The forwarding rules and DNS records that were last sent to the network.
#[derive(Default)]
struct ServiceNetworkConfig {
    rules: Vec<ServiceRule>,
    /// The DNS records.
    names: Names,
}

async fn update_network(cluster: &LocalCluster, last_sent: &mut ServiceNetworkConfig) {
    let (rules, dns_records) = service_network::desired_rules_and_records(&cluster.store);

    for address in service_network::host_addresses(&cluster.store) {
        if let Err(error) = cluster.network.add_host_address(address).await {
            tracing::error!("{:#}", anyhow::Error::from(error));
        }
    }

    if dns_records != last_sent.names {
        cluster.network.set_names(dns_records.clone());
    }
    if rules != last_sent.rules
        && let Err(error) = cluster.network.set_services(&rules).await
    {
        tracing::error!("{:#}", anyhow::Error::from(error));
    }
    *last_sent = ServiceNetworkConfig { rules, names: dns_records };

    if let Err(error) = cluster.enforce_policies().await {
        tracing::error!("{:#}", anyhow::Error::from(error));
    }
}

/// Returns the directories that are to be deleted with their PersistentVolumes, each under the UID
/// of its volume.
fn disks_by_volume_uid(cluster: &LocalCluster) -> BTreeMap<String, String> {
    let mut disks = BTreeMap::new();
    for volume in cluster.store.list("PersistentVolume", None) {
        if let Some(directory) = disk_directory(&cluster.options.name, &volume) {
            disks.insert(text(&volume, "/metadata/uid").to_owned(), directory);
        }
    }
    disks
}

/// Returns the directory of a volume, if a provisioner created the volume and its reclaim policy is
/// `Delete`.
fn disk_directory(cluster_name: &str, volume: &Value) -> Option<String> {
    let is_provisioned =
        json::has(volume, "/metadata/annotations/pv.kubernetes.io~1provisioned-by");
    if !is_provisioned || volume["spec"]["persistentVolumeReclaimPolicy"] != "Delete" {
        return None;
    }

    let handle = text(volume, "/spec/csi/volumeHandle");
    if !handle.is_empty() {
        return Some(format!("{cluster_name}/disks/{handle}"));
    }

    let node =
        text(volume, "/spec/nodeAffinity/required/nodeSelectorTerms/0/matchExpressions/0/values/0");
    let path = text(volume, "/spec/hostPath/path").trim_start_matches('/');
    if node.is_empty() || path.is_empty() {
        return None;
    }
    Some(format!("{cluster_name}/nodes/{node}/{path}"))
}

async fn remove_disk(directory: String) {
    let result = tokio::task::spawn_blocking(move || storage::remove(&directory)).await;
    if let Ok(Err(error)) = result {
        tracing::warn!(%error, "a volume was not removed");
    }
}
