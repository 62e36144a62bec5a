//! One pod on its node: volumes, sandbox, init containers, containers, and its end.
//!
//! Each pod has a [`PodWorker`], which takes it through these stages and reports its status to the
//! store of the cluster's objects. The sandbox holds the Linux namespaces that the pod's containers
//! share. A `spec` is a container's entry in the pod's manifest.

mod runtime;
mod upkeep;

use super::{
    super::{
        super::runtime::{Sandbox, storage},
        cluster::LocalCluster,
        compose_lifecycle, events,
        events::EventType,
        json,
        json::{list, number, text},
        kernel_tuning,
        kubelet_clock::Entry,
        pods,
    },
    security, status,
    status::{PodFailure, PodStatusReport},
    volumes,
    volumes::PreparedVolume,
};
use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, join_all, pending},
    stream::FuturesUnordered,
};
use redis_conformance_base::wait::pause;
use redis_conformance_images::Image;
use redis_conformance_manifest::{ObjectKey, compose, compose::ContainerLifecycle};
use redis_conformance_target::{TargetError, Unsupported};
pub(in super::super) use runtime::{ContainerInstance, PodRuntime};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    future::Future,
    net::Ipv4Addr,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, atomic::Ordering},
    time::Duration,
};
use tokio::{sync::watch, time::Instant};

const DEFAULT_GRACE_PERIOD: Duration = Duration::from_secs(30);
/// The grace period of a pod whose object was deleted by force.
const FORCED_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// Roughly the time that a real node needs to start a pod.
const REAL_POD_START_TIME: Duration = Duration::from_secs(1);
const SANDBOX_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The role of a container in its pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RoleInPod {
    /// Runs to completion before the main containers start.
    Init,
    /// Starts before the main containers and stops after them.
    Sidecar,
    /// An entry of `spec.containers`.
    Main,
}

/// Receives the deadline by which the pod's containers must have exited. The value is `None` until
/// the pod is stopped.
pub(super) type StopReceiver = watch::Receiver<Option<Instant>>;

/// Stops the pod by setting the deadline of its containers.
type StopSender = watch::Sender<Option<Instant>>;

/// The reason why a worker stopped running its pod.
enum WorkerEnd {
    PodEnded,
    PowerLost,
}

/// Runs a pod until it is gone from its node. `hold` lasts until its containers can start.
pub(super) async fn run(
    cluster: Arc<LocalCluster>,
    pod: Arc<Value>,
    runtime: Arc<PodRuntime>,
    hold: Entry,
) {
    cluster.fetch_images(&pod["spec"]).await;
    let worker = PodWorker::new(cluster, &pod, runtime.clone());
    let end = tokio::select! {
        biased;
        () = runtime.until_power_loss() => WorkerEnd::PowerLost,
        () = worker.run_pod(hold) => WorkerEnd::PodEnded,
    };

    runtime.remove_all().await;
    match end {
        WorkerEnd::PodEnded => worker.clean_up_when_deleted().await,
        WorkerEnd::PowerLost => worker.remove_memory_volumes().await,
    }
    runtime.mark_gone();
}

/// Runs one pod and reports its status.
pub(super) struct PodWorker {
    pub(super) cluster: Arc<LocalCluster>,
    pub(super) key: ObjectKey,
    pub(super) uid: Value,
    pub(super) runtime: Arc<PodRuntime>,
    /// The pod as it was when it was bound to its node. [`Self::live_pod`] returns the current one.
    pub(super) pod: Value,
    /// The lifecycle settings of a Compose service. `None` for an ordinary pod.
    pub(super) compose_lifecycle: Option<ContainerLifecycle>,
    /// The image of each container, or the reason why it cannot run here, by container name.
    pub(super) images: BTreeMap<String, Result<Image, Unsupported>>,
    /// The pod's current status, which the worker writes to the store after each change.
    report: Mutex<PodStatusReport>,
    /// Set once the pod has joined the network.
    pub(super) sandbox: OnceLock<Arc<Sandbox>>,
    /// The volumes by name. Set once they are created.
    pub(super) volumes: OnceLock<BTreeMap<String, PreparedVolume>>,
    /// The names of the containers that start Redis or a Sentinel. Set when first needed.
    pub(super) server_names: OnceLock<Vec<String>>,
}

impl PodWorker {
    fn new(cluster: Arc<LocalCluster>, pod: &Value, runtime: Arc<PodRuntime>) -> Self {
        let images: BTreeMap<_, _> = all_containers(pod)
            .map(|spec| (text(spec, "/name").to_owned(), resolve_image(&cluster, pod, spec)))
            .collect();
        let report = PodStatusReport {
            containers: initial_statuses(pod),
            left_out_containers: left_out_containers(pod, &images),
            ..PodStatusReport::default()
        };

        Self {
            key: json::key(pod),
            uid: pod["metadata"]["uid"].clone(),
            report: Mutex::new(report),
            pod: pod.clone(),
            compose_lifecycle: compose_lifecycle::read_from_pod(pod),
            sandbox: OnceLock::new(),
            volumes: OnceLock::new(),
            server_names: OnceLock::new(),
            cluster,
            runtime,
            images,
        }
    }

    /// Runs the pod to its end, while watching for reasons to stop it.
    async fn run_pod(&self, hold: Entry) {
        let (stop_sender, stop) = watch::channel(None);
        // The first three branches only set a deadline through `stop_sender`, and keep running. The
        // pod ends when `run_stages` does.
        tokio::select! {
            () = self.watch_for_deletion(&stop_sender) => {}
            () = self.watch_for_deadline(&stop_sender) => {}
            () = self.maintain_volumes(&stop_sender) => {}
            () = self.run_stages(stop, hold) => {}
        }
    }

    /// Notifies the containers when the pod is deleted, and again if its grace period shrinks.
    async fn watch_for_deletion(&self, stop: &StopSender) {
        let mut changes = self.cluster.store.state_changes();
        let mut announced_grace = None;
        loop {
            changes.mark_unchanged();
            if let Some(grace) = self.deletion_grace_period()
                && announced_grace != Some(grace)
            {
                announced_grace = Some(grace);
                let deadline = Instant::now() + grace;
                // A deadline can only move to an earlier time.
                stop.send_modify(|current| {
                    *current = Some(current.unwrap_or(deadline).min(deadline));
                });
            }

            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns the grace period of the pod's deletion, or `None` if it is not being deleted.
    fn deletion_grace_period(&self) -> Option<Duration> {
        // Only a forced deletion removes the object while the pod still runs.
        let Some(pod) = self.live_pod() else { return Some(FORCED_GRACE_PERIOD) };
        if !pods::is_terminating(&pod) {
            return None;
        }
        let grace = duration_at(&pod, "/metadata/deletionGracePeriodSeconds");
        Some(grace.unwrap_or(DEFAULT_GRACE_PERIOD))
    }

    /// Fails the pod when its `activeDeadlineSeconds` have passed. Never resolves.
    async fn watch_for_deadline(&self, stop: &StopSender) {
        if let Some(active_deadline) = duration_at(&self.pod, "/spec/activeDeadlineSeconds") {
            pause(active_deadline).await;
            let message = "Pod was active on the node longer than the specified deadline";
            self.fail(stop, "DeadlineExceeded", message.to_owned(), self.grace_period());
        }
        pending::<()>().await;
    }

    /// Marks the pod as failed and stops its containers. An earlier failure or deadline is kept.
    fn fail(&self, stop: &StopSender, reason: &'static str, message: String, grace: Duration) {
        self.report().failure.get_or_insert(PodFailure { reason, message });
        stop.send_modify(|deadline| {
            deadline.get_or_insert(Instant::now() + grace);
        });
    }

    /// Prepares the pod, runs its init and main containers, and then stops its sidecars.
    async fn run_stages(&self, mut stop: StopReceiver, hold: Entry) {
        self.publish_status();
        self.let_predecessor_save().await;
        if !self.mount_volumes(&mut stop).await || !self.make_sandbox(&mut stop).await {
            return;
        }
        drop(hold);

        let (sidecar_stop_sender, sidecar_stop) = watch::channel(None);
        let mut sidecars: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
        let is_initialized =
            self.run_init_containers(&mut sidecars, &sidecar_stop, &mut stop).await;

        if is_initialized {
            self.report().initialized = true;
            let main_containers = list(&self.pod, "/spec/containers")
                .iter()
                .map(|spec| self.run_container(spec, RoleInPod::Main, stop.clone()));
            alongside_sidecars(&mut sidecars, join_all(main_containers)).await;
        }

        // Stop the sidecars, and wait until they have exited.
        let deadline = (*stop.borrow()).unwrap_or_else(|| Instant::now() + self.grace_period());
        sidecar_stop_sender.send_replace(Some(deadline));
        while sidecars.next().await.is_some() {}
        self.publish_status();
    }

    /// Runs the init containers in order, and adds the sidecars among them to `sidecars`. Returns
    /// `false` if an init container fails or the pod is stopped.
    async fn run_init_containers<'a>(
        &'a self,
        sidecars: &mut FuturesUnordered<BoxFuture<'a, ()>>,
        sidecar_stop: &StopReceiver,
        stop: &mut StopReceiver,
    ) -> bool {
        for spec in list(&self.pod, "/spec/initContainers") {
            let name = text(spec, "/name");
            if kernel_tuning::is_skipped(&self.pod["spec"], spec) {
                // An init container that only tunes the kernel is not run, and counts as completed.
                self.report()
                    .containers
                    .insert(name.to_owned(), status::ReportedContainer::completed());
            } else if status::is_sidecar(spec) {
                sidecars.push(
                    self.run_container(spec, RoleInPod::Sidecar, sidecar_stop.clone()).boxed(),
                );
                alongside_sidecars(sidecars, self.await_started(name, stop)).await;
            } else {
                let init_container = self.run_container(spec, RoleInPod::Init, stop.clone());
                alongside_sidecars(sidecars, init_container).await;

                let has_succeeded = self
                    .read_status(name, status::ReportedContainer::has_succeeded)
                    .unwrap_or(false);
                if !has_succeeded {
                    return false;
                }
            }

            if stop.borrow().is_some() {
                return false;
            }
        }
        true
    }

    /// Gives a terminating pod that uses the same claim time to save its data.
    ///
    /// A real node needs about a second to start a pod. Here it takes milliseconds, which would be
    /// too short for the pod that this one replaces.
    async fn let_predecessor_save(&self) {
        let mut changes = self.cluster.store.state_changes();
        let timeout = pause(REAL_POD_START_TIME);
        tokio::pin!(timeout);
        loop {
            changes.mark_unchanged();
            if !volumes::shares_claim_with_terminating_pod(&self.cluster.store, &self.pod) {
                return;
            }
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                () = &mut timeout => return,
            }
        }
    }

    /// Prepares the pod's volumes. After a failure, tries again whenever the store changes. Returns
    /// `false` if the pod is stopped first.
    async fn mount_volumes(&self, stop: &mut StopReceiver) -> bool {
        let mut changes = self.cluster.store.state_changes();
        loop {
            changes.mark_unchanged();
            match self.prepare_volumes().await {
                // `set` cannot fail, because the volumes are mounted only once.
                Ok(volumes) => return self.volumes.set(volumes).is_ok(),
                Err(message) => self.record_event_once(EventType::Warning, "FailedMount", &message),
            }

            tokio::select! {
                _ = changes.changed() => {}
                _ = stop.wait_for(Option::is_some) => return false,
            }
        }
    }

    /// Creates the directories of the pod's volumes. The error is the message of a `FailedMount`.
    async fn prepare_volumes(&self) -> Result<BTreeMap<String, PreparedVolume>, String> {
        let pod = self.live_pod().unwrap_or_else(|| Arc::new(self.pod.clone()));
        let plans =
            match volumes::plan_volumes(&self.cluster.store, &self.cluster.options.name, &pod) {
                Ok(plans) => plans,
                Err((volume, reason)) => {
                    return Err(format!(
                        "MountVolume.SetUp failed for volume {volume:?} : {reason}"
                    ));
                }
            };

        let directory = self.directory();
        let group = self.volume_group();
        let resizable = self.cluster.resizable_volumes.load(Ordering::Relaxed);
        self.runtime
            .run_blocking(move || volumes::create_volumes(&plans, &directory, group, resizable))
            .await
            .map_err(|error| format!("MountVolume.SetUp failed: {error}"))
    }

    /// Returns the pod's `fsGroup`, or `None` if it has none or this machine cannot apply it.
    fn volume_group(&self) -> Option<u32> {
        let group = security::fs_group(&self.pod)?;
        super::can_switch_users().then_some(group)
    }

    /// Creates the pod's sandbox, and retries until that succeeds. Returns `false` if the pod is
    /// stopped first.
    async fn make_sandbox(&self, stop: &mut StopReceiver) -> bool {
        loop {
            match self.join_network().await {
                Ok(()) => return true,
                Err(error) => {
                    let error = anyhow::Error::from(error);
                    tracing::warn!(pod = %self.key, "{error:#}");
                    let message = format!("Failed to create pod sandbox: {error:#}");
                    self.record_event(EventType::Warning, "FailedCreatePodSandBox", &message);
                }
            }

            // A real kubelet also tries again, the next time that it syncs the pod.
            tokio::select! {
                () = pause(SANDBOX_RETRY_INTERVAL) => {}
                _ = stop.wait_for(Option::is_some) => return false,
            }
        }
    }

    /// Puts the pod on the network, and enforces the NetworkPolicies before any of its containers
    /// runs. The policies need the pod's address, so they are enforced after the sandbox exists.
    async fn join_network(&self) -> Result<(), TargetError> {
        // The sandbox exists already if an earlier attempt failed only to enforce the policies.
        if self.sandbox.get().is_none() {
            let hostname = super::start::hostname(&self.pod);
            let address = self.requested_address();
            let sandbox =
                self.runtime.make_sandbox(&self.cluster.network, hostname, address).await?;

            self.report().address = Some(sandbox.address().to_string());
            self.sandbox.get_or_init(|| sandbox);
            self.publish_status();
        }
        self.cluster.enforce_policies().await
    }

    /// Returns the address that a Compose container must get: its fixed address, or the one that it
    /// had before a reboot or before `docker compose down`. `None` means that any address will do.
    fn requested_address(&self) -> Option<Ipv4Addr> {
        let fixed_address = self.compose_lifecycle.as_ref()?.wiring.address;
        fixed_address
            .or_else(|| text(&self.pod, "/status/podIP").parse().ok())
            .or_else(|| self.cluster.removed_pods.take_address(&self.pod))
    }

    /// Removes the emptyDir volumes with `medium: Memory`, which do not survive a power loss.
    async fn remove_memory_volumes(&self) {
        remove_volume(format!("{}/memory", self.directory())).await;
    }

    /// Publishes the final status and waits until the pod is deleted. Then removes its object and
    /// its own volumes.
    async fn clean_up_when_deleted(&self) {
        self.publish_status();

        let mut changes = self.cluster.store.state_changes();
        loop {
            changes.mark_unchanged();
            match self.live_pod() {
                Some(pod) if pods::is_terminating(&pod) => {
                    self.cluster.store.remove(&self.key);
                    break;
                }
                None => break,
                // The pod ended by itself, and stays until it is deleted.
                Some(_) => {}
            }
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { break },
                () = self.runtime.until_power_loss() => return,
            }
        }

        remove_volume(self.directory()).await;
    }

    /// Returns the directory of the pod's own volumes, as a name for the `storage` module.
    pub(super) fn directory(&self) -> String {
        format!("{}/pods/{}", self.cluster.options.name, self.uid.as_str().unwrap_or_default())
    }

    /// Returns the pod's current object, or `None` if it is gone or another pod has taken its name.
    pub(super) fn live_pod(&self) -> Option<Arc<Value>> {
        self.cluster.store.get(&self.key).filter(|pod| pod["metadata"]["uid"] == self.uid)
    }

    /// Returns the pod's `terminationGracePeriodSeconds`.
    pub(super) fn grace_period(&self) -> Duration {
        let grace = duration_at(&self.pod, "/spec/terminationGracePeriodSeconds");
        grace.unwrap_or(DEFAULT_GRACE_PERIOD)
    }

    /// Changes a container's status and publishes the pod's status.
    pub(super) fn update_status(
        &self,
        name: &str,
        update: impl FnOnce(&mut status::ReportedContainer),
    ) {
        if let Some(status) = self.report().containers.get_mut(name) {
            update(status);
        }
        self.publish_status();
    }

    /// Reads from a container's status. Returns `None` if the pod has no such container.
    pub(super) fn read_status<T>(
        &self,
        name: &str,
        read: impl FnOnce(&status::ReportedContainer) -> T,
    ) -> Option<T> {
        self.report().containers.get(name).map(read)
    }

    fn report(&self) -> MutexGuard<'_, PodStatusReport> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes the pod's status to the store. A node without power reports nothing, so the stored
    /// status then stays as it was.
    fn publish_status(&self) {
        let report = self.report().clone();
        if self.cluster.nodes.powered_off_for(self.runtime.node()).is_none() {
            self.cluster.store.update_if_same_uid(&self.key, &self.uid, |pod| report.write(pod));
        }
    }

    /// Waits until a container is reported as started, or the pod is stopped.
    async fn await_started(&self, name: &str, stop: &mut StopReceiver) {
        let mut changes = self.cluster.store.state_changes();
        loop {
            changes.mark_unchanged();
            if self.read_status(name, |status| status.started).unwrap_or(false) {
                return;
            }
            tokio::select! {
                _ = changes.changed() => {}
                _ = stop.wait_for(Option::is_some) => return,
            }
        }
    }

    /// Returns the name that the kubelet uses for the pod in messages: `redis-0_shop(uid)`.
    pub(super) fn name_in_messages(&self) -> String {
        let uid = self.uid.as_str().unwrap_or_default();
        format!("{}_{}({uid})", self.key.name, self.key.namespace)
    }

    pub(super) fn record_event(&self, level: EventType, reason: &str, message: &str) {
        events::record_event(&self.cluster.store, &self.pod, level, reason, message, "kubelet");
    }

    /// Records an event with the container's field path, for messages that do not name their
    /// container.
    pub(super) fn record_container_event(
        &self,
        spec: &Value,
        level: EventType,
        reason: &str,
        message: &str,
    ) {
        let section = if status::is_sidecar(spec) { "initContainers" } else { "containers" };
        let field_path = format!("spec.{section}{{{}}}", text(spec, "/name"));
        events::record_event_at(
            &self.cluster.store,
            (&self.pod, Some(&field_path)),
            level,
            reason,
            message,
            "kubelet",
        );
    }

    pub(super) fn record_event_once(&self, level: EventType, reason: &str, message: &str) {
        let store = &self.cluster.store;
        events::record_event_once(store, &self.pod, level, reason, message, "kubelet");
    }
}

fn all_containers(pod: &Value) -> impl Iterator<Item = &Value> {
    list(pod, "/spec/containers").iter().chain(list(pod, "/spec/initContainers"))
}

/// Returns the image that a container runs on this machine.
fn resolve_image(
    cluster: &LocalCluster,
    pod: &Value,
    container: &Value,
) -> Result<Image, Unsupported> {
    let image = cluster.programs().image(text(container, "/image"))?;
    if !compose::prepares_volume(pod, container) {
        return Ok(image);
    }

    // The conversion from Compose has added this init container to prepare a volume, for example to
    // set its owner. Docker does that without any tool of the image, so the container gets the
    // tools of this machine if the image lacks them.
    Ok(image.with_tools(compose::directory_of_image(container)))
}

/// Returns the status of each container before the worker starts it, by name.
fn initial_statuses(pod: &Value) -> BTreeMap<String, status::ReportedContainer> {
    let has_init_containers = !list(pod, "/spec/initContainers").is_empty();
    let reason = if has_init_containers { "PodInitializing" } else { "ContainerCreating" };

    let mut statuses = BTreeMap::new();
    for spec in all_containers(pod) {
        let name = text(spec, "/name");
        let mut status = status::ReportedContainer::waiting(reason);
        // If the node has rebooted, the pod still has the container's earlier restart count.
        status.restore(pod, name);
        statuses.insert(name.to_owned(), status);
    }
    statuses
}

/// Returns the main containers whose images cannot run here, such as an exporter beside Redis. The
/// pod's phase and readiness ignore them.
///
/// If nothing of the pod can run, no container is left out, so that the pod does not count as
/// ready.
fn left_out_containers(
    pod: &Value,
    images: &BTreeMap<String, Result<Image, Unsupported>>,
) -> Vec<String> {
    let main_specs = list(pod, "/spec/containers");
    let unsupported: Vec<String> = main_specs
        .iter()
        .map(|spec| text(spec, "/name"))
        .filter(|name| images.get(*name).is_some_and(Result::is_err))
        .map(str::to_owned)
        .collect();

    let has_sidecar = list(pod, "/spec/initContainers").iter().any(status::is_sidecar);
    let has_supported_container = unsupported.len() < main_specs.len();
    if has_sidecar || has_supported_container { unsupported } else { Vec::new() }
}

/// Reads a number of seconds. Returns `None` if the field is missing or negative.
fn duration_at(pod: &Value, pointer: &str) -> Option<Duration> {
    let seconds = u64::try_from(number(pod, pointer)?).ok()?;
    Some(Duration::from_secs(seconds))
}

/// Awaits `work` while it keeps polling the futures of the sidecars.
async fn alongside_sidecars<T>(
    sidecars: &mut FuturesUnordered<BoxFuture<'_, ()>>,
    work: impl Future<Output = T>,
) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            output = &mut work => return output,
            _ = sidecars.next(), if !sidecars.is_empty() => {}
        }
    }
}

async fn remove_volume(name: String) {
    let removed = tokio::task::spawn_blocking(move || storage::remove_with_mounts(&name)).await;
    if let Ok(Err(error)) = removed {
        // A warning is enough: the volumes are removed later, with the run's directory.
        tracing::warn!(%error, "a pod's volumes were not removed");
    }
}
