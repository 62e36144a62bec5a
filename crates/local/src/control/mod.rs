//! The control plane of the local target: API server, controllers and kubelets of one cluster,
//! behind `trait Target`.
//!
//! The local target imitates a Kubernetes cluster with processes on this machine.

mod addresses;
mod admission;
mod api;
mod apply;
mod autoscaler;
mod clock;
mod cluster;
mod compose_lifecycle;
mod controllers;
mod deletion;
#[cfg(test)]
mod differential;
mod events;
mod eviction;
mod fields;
mod json;
mod kernel_tuning;
mod kinds;
mod kubelet;
mod kubelet_clock;
mod machine;
mod merge;
mod node;
mod operations;
mod options;
mod pods;
mod policies;
mod random;
mod service_network;
mod store;
mod taint;
mod tasks;
mod users;

use cluster::LocalCluster;
use kubelet::Kubelets;
pub use options::{DISK, LOCAL_PATH, LocalOptions};
use redis_conformance_target::{Target, TargetError};
use std::sync::Arc;
use tokio::{sync::Mutex, task::JoinSet};

/// A private cluster on this machine. It works only inside the node process, whose Linux namespaces
/// `local::node` sets up.
pub struct LocalTarget {
    cluster: Arc<LocalCluster>,
    kubelets: Arc<Kubelets>,
    tasks: Mutex<JoinSet<()>>,
}

impl LocalTarget {
    /// Starts an empty cluster.
    ///
    /// # Errors
    /// [`TargetError::Broken`] when its network cannot be made.
    pub async fn start(options: LocalOptions) -> Result<Arc<dyn Target>, TargetError> {
        let cluster = LocalCluster::new(options).await?;
        let kubelets = Arc::default();
        let tasks = tasks::start(&cluster, &kubelets);
        Ok(Arc::new(Self { cluster, kubelets, tasks: Mutex::new(tasks) }))
    }
}

impl Drop for LocalTarget {
    /// Kills the pods in case `down` was not called. Anything left is removed when the node process
    /// ends.
    fn drop(&mut self) {
        self.kubelets.kill();
    }
}
