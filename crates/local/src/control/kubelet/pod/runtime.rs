//! Tracks the sandbox and the container processes of a pod of the local target. The sandbox holds
//! the Linux namespaces that the pod's containers share, and `Running` is the handle of a
//! container's main process.
//!
//! The pod's worker, the task that runs the pod, shares this state with the code that injects
//! faults and runs commands in containers.

use crate::runtime::{ContainerSpec, Network, Running, Sandbox, StartError};
use nix::sys::signal::Signal;
use redis_conformance_target::TargetError;
use std::{
    collections::BTreeMap,
    io,
    net::Ipv4Addr,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// The current or most recent run of a container.
#[derive(Clone, Debug, Default)]
pub(in crate::control) struct ContainerInstance {
    /// The main process. `None` once it has exited, or if it failed to start.
    pub(in crate::control) running: Option<Running>,
    /// `restartCount`.
    pub(in crate::control) restarts: u32,
    /// The log file of this run.
    pub(in crate::control) log: PathBuf,
    /// The log file of the previous run.
    pub(in crate::control) previous_log: Option<PathBuf>,
    /// Whether a fault has sent SIGKILL to this run, so that its exit is no crash.
    pub(in crate::control) was_killed: bool,
}

/// The sandbox and the container processes of a pod.
#[derive(Debug)]
pub(in crate::control) struct PodRuntime {
    node: String,
    /// Cancelled when the node loses power.
    power_lost: CancellationToken,
    /// Cancelled once nothing of the pod runs any more.
    finished: CancellationToken,
    /// Work that must complete even if its caller is cancelled. The cleanup waits for it.
    tasks: TaskTracker,
    parts: Mutex<PodParts>,
}

/// The sandbox of a pod, and the latest run of each container by name.
#[derive(Debug, Default)]
struct PodParts {
    sandbox: Option<Arc<Sandbox>>,
    containers: BTreeMap<String, ContainerInstance>,
}

/// The parts of a pod that the cleanup has to remove.
struct LiveParts {
    sandbox: Option<Arc<Sandbox>>,
    processes: Vec<Running>,
}

impl PodRuntime {
    /// Creates the state for a pod on `node`. `previous` is its state from before the node lost
    /// power, from which the logs and restart counts are kept.
    pub(in super::super) fn new(node: &str, previous: Option<&Self>) -> Self {
        let mut containers =
            previous.map_or_default(|previous| previous.parts().containers.clone());
        for instance in containers.values_mut() {
            instance.running = None;
        }

        Self {
            node: node.to_owned(),
            power_lost: CancellationToken::new(),
            finished: CancellationToken::new(),
            tasks: TaskTracker::new(),
            parts: Mutex::new(PodParts { sandbox: None, containers }),
        }
    }

    /// Returns the name of the pod's node.
    pub(in crate::control) fn node(&self) -> &str {
        &self.node
    }

    /// Returns the latest run of a container, or `None` if it was never started.
    pub(in crate::control) fn container(&self, name: &str) -> Option<ContainerInstance> {
        self.parts().containers.get(name).cloned()
    }

    /// Returns the main process of each running container.
    pub(in crate::control) fn main_processes(&self) -> Vec<Running> {
        self.parts().containers.values().filter_map(|instance| instance.running.clone()).collect()
    }

    /// Starts a container's process. The process is tracked even if the caller is cancelled.
    pub(in super::super) async fn start(
        self: &Arc<Self>,
        sandbox: Arc<Sandbox>,
        name: &str,
        restarts: u32,
        spec: ContainerSpec,
    ) -> Result<Running, StartError> {
        let runtime = self.clone();
        let name = name.to_owned();
        let log = spec.log.clone();
        let task = self.tasks.spawn(async move {
            let result = sandbox.start(spec).await;
            runtime.record_start(name, result.as_ref().ok().cloned(), restarts, log);
            result
        });
        task.await.map_err(io::Error::other)?
    }

    /// Records a new run of a container. `running` is `None` if the process failed to start.
    fn record_start(&self, name: String, running: Option<Running>, restarts: u32, log: PathBuf) {
        let mut parts = self.parts();
        let replaced = parts.containers.remove(&name);
        // The name of a log has the restart count, so a start with the same count reuses the file.
        let previous_log = replaced.map(|instance| instance.log).filter(|old_log| *old_log != log);

        // The node may have lost power while the process was starting. The power cut did not know
        // of this process yet, so it is killed here.
        if let Some(running) = &running
            && self.power_lost.is_cancelled()
            && let Err(error) = running.signal(Signal::SIGKILL)
        {
            tracing::warn!(%error, container = name, "not killed");
        }

        let instance =
            ContainerInstance { running, restarts, log, previous_log, was_killed: false };
        parts.containers.insert(name, instance);
    }

    /// Creates the pod's sandbox. The sandbox is tracked even if the caller is cancelled.
    pub(super) async fn make_sandbox(
        self: &Arc<Self>,
        network: &Arc<Network>,
        hostname: String,
        address: Option<Ipv4Addr>,
    ) -> Result<Arc<Sandbox>, TargetError> {
        let runtime = self.clone();
        let network = network.clone();
        let task = self.tasks.spawn(async move {
            let sandbox = Sandbox::create(&network, &hostname, address).await?;
            runtime.parts().sandbox = Some(sandbox.clone());
            Ok(sandbox)
        });
        task.await.map_err(|error| TargetError::broken("making a sandbox", error))?
    }

    /// Runs blocking disk work. The cleanup waits for it even if the caller is cancelled.
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.tasks.spawn_blocking(work).await.map_err(io::Error::other)?
    }

    /// Notes that a fault is about to send SIGKILL to the current run of a container.
    pub(in crate::control) fn record_kill(&self, name: &str) {
        if let Some(instance) = self.parts().containers.get_mut(name) {
            instance.was_killed = true;
        }
    }

    /// Forgets the process of a container that has exited.
    pub(in super::super) fn forget_process(&self, name: &str) {
        if let Some(instance) = self.parts().containers.get_mut(name) {
            instance.running = None;
        }
    }

    /// Resolves when the node loses power.
    pub(super) async fn until_power_loss(&self) {
        self.power_lost.cancelled().await;
    }

    /// Takes the pod off the network, so that its peers do not see its connections close.
    pub(in super::super) async fn unplug(&self) {
        let sandbox = self.parts().sandbox.clone();
        if let Some(sandbox) = sandbox
            && let Err(error) = sandbox.unplug().await
        {
            tracing::warn!(%error, "not unplugged");
        }
    }

    /// Cuts the power and sends SIGKILL to every container, without waiting.
    pub(in super::super) fn cut_power(&self) {
        self.power_lost.cancel();
        for instance in self.parts().containers.values() {
            if let Some(running) = &instance.running
                && let Err(error) = running.signal(Signal::SIGKILL)
            {
                tracing::warn!(%error, "not killed");
            }
        }
    }

    /// Cuts the power and waits until nothing of the pod runs.
    pub(in super::super) async fn cut_power_and_wait(&self) {
        self.cut_power();
        self.finished.cancelled().await;
    }

    /// Whether nothing of the pod runs any more.
    pub(in super::super) fn is_gone(&self) -> bool {
        self.finished.is_cancelled()
    }

    /// Announces that nothing of the pod runs any more.
    pub(super) fn mark_gone(&self) {
        self.finished.cancel();
    }

    /// Stops and removes all containers and the sandbox. The logs stay.
    pub(super) async fn remove_all(&self) {
        self.tasks.close();
        self.tasks.wait().await;

        let LiveParts { sandbox, processes } = self.take_live_parts();
        for running in processes {
            if let Err(error) = running.remove().await {
                tracing::warn!(%error, "a container was not removed");
            }
        }
        if let Some(sandbox) = sandbox
            && let Err(error) = sandbox.remove().await
        {
            tracing::warn!("{:#}", anyhow::Error::from(error));
        }
    }

    fn take_live_parts(&self) -> LiveParts {
        let mut parts = self.parts();
        let sandbox = parts.sandbox.take();
        let processes =
            parts.containers.values_mut().filter_map(|instance| instance.running.take()).collect();
        LiveParts { sandbox, processes }
    }

    fn parts(&self) -> MutexGuard<'_, PodParts> {
        self.parts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
