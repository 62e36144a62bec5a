//! The kubelets of all nodes: a worker for each pod that is bound to a node with power.
//!
//! A test can cut the power of a simulated node.
//!
//! A worker is a task that prepares the volumes of its pod, runs and probes the containers, and
//! writes the pod's status to the store, which holds the objects of the cluster.

mod alpine;
mod backoff;
mod container;
mod environment;
mod fields;
mod pod;
mod probe;
mod probe_loops;
mod rest;
mod security;
mod start;
mod status;
mod volumes;

use super::{
    super::{
        node,
        runtime::{self, Network},
    },
    cluster::LocalCluster,
    json::text,
    pods,
};
pub(super) use pod::{ContainerInstance, PodRuntime};
use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::task::JoinHandle;

/// The address that all nodes share. Probes come from this address.
const NODE_ADDRESS: Ipv4Addr = Network::NODE;

/// The pods that run on this machine, by UID.
#[derive(Default)]
pub(super) struct Kubelets {
    pods: Mutex<BTreeMap<String, TrackedPod>>,
}

/// A pod's processes, and the task that runs the pod.
struct TrackedPod {
    runtime: Arc<PodRuntime>,
    worker: JoinHandle<()>,
}

impl TrackedPod {
    /// Whether the pod's worker still has work to do.
    fn is_alive(&self) -> bool {
        !self.runtime.is_gone() && !self.worker.is_finished()
    }
}

impl Kubelets {
    /// Returns the sandbox and processes of a pod, or `None` if no worker is tracked for it.
    pub(super) fn pod(&self, uid: &str) -> Option<Arc<PodRuntime>> {
        self.lock().get(uid).map(|tracked| tracked.runtime.clone())
    }

    /// Starts a worker for each pod that needs one, and forgets deleted pods whose worker is done.
    pub(super) fn reconcile(&self, cluster: &Arc<LocalCluster>) {
        let stored_pods = cluster.store.list("Pod", None);
        let mut tracked = self.lock();
        tracked.retain(|uid, pod| {
            pod.is_alive() || stored_pods.iter().any(|stored| text(stored, "/metadata/uid") == uid)
        });

        for pod in stored_pods {
            let uid = text(&pod, "/metadata/uid");
            let node = text(&pod, "/spec/nodeName");
            let is_on_running_node = !node.is_empty() && cluster.nodes.is_up(node);
            if !is_on_running_node || tracked.get(uid).is_some_and(TrackedPod::is_alive) {
                continue;
            }

            // A pod has an earlier runtime if a worker ran it before, as before a power loss.
            let previous_runtime = tracked.get(uid).map(|pod| pod.runtime.clone());
            // A finished pod gets a worker only to complete its deletion.
            let awaits_deletion = previous_runtime.is_none() && pods::is_terminating(&pod);
            if pods::is_finished(&pod) && !awaits_deletion {
                continue;
            }

            let runtime = Arc::new(PodRuntime::new(node, previous_runtime.as_deref()));
            let hold = cluster.clock.hold();
            let worker =
                tokio::spawn(pod::run(cluster.clone(), pod.clone(), runtime.clone(), hold));
            tracked.insert(uid.to_owned(), TrackedPod { runtime, worker });
        }
    }

    /// Cuts the power of the affected pods. Returns once none of their processes runs.
    pub(super) async fn cut_power(&self, is_affected: impl Fn(&PodRuntime) -> bool) {
        let affected: Vec<Arc<PodRuntime>> = self
            .lock()
            .values()
            .filter(|pod| is_affected(&pod.runtime))
            .map(|pod| pod.runtime.clone())
            .collect();

        // All pods leave the network first, so that none of them sees another one stop.
        futures::future::join_all(affected.iter().map(|pod| pod.unplug())).await;
        Self::power_off(&affected).await;
    }

    /// Stops every pod, and returns once no worker is left.
    ///
    /// The pods are not taken off the network first. That would cost the kernel tens of
    /// milliseconds, and nothing observes the order in which they stop.
    pub(super) async fn stop_all(&self) {
        let runtimes: Vec<Arc<PodRuntime>> =
            self.lock().values().map(|pod| pod.runtime.clone()).collect();
        Self::power_off(&runtimes).await;

        let workers: Vec<JoinHandle<()>> =
            std::mem::take(&mut *self.lock()).into_values().map(|pod| pod.worker).collect();
        for worker in workers {
            // A worker that panicked has reported that already.
            drop(worker.await);
        }
    }

    /// Kills all the pods before it waits for any of them.
    async fn power_off(pods: &[Arc<PodRuntime>]) {
        for pod in pods {
            pod.cut_power();
        }
        for pod in pods {
            pod.cut_power_and_wait().await;
        }
    }

    /// Kills every process without waiting.
    pub(super) fn kill(&self) {
        for pod in self.lock().values() {
            pod.runtime.cut_power();
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, TrackedPod>> {
        self.pods.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether processes and files can belong to other users and groups on this machine.
fn can_switch_users() -> bool {
    runtime::facts().run_as_user.is_ok()
}

/// Returns the directory that holds the container logs of a cluster.
pub(super) fn log_directory(cluster: &str) -> PathBuf {
    node::run_directory().join("logs").join(cluster)
}
