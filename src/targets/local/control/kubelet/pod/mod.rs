//! One pod on its node: volumes, sandbox, init containers, containers, and its end.

mod runtime;
mod upkeep;

use super::{
    super::{
        super::runtime::{Sandbox, storage},
        cluster::Cluster,
        events,
        events::Level,
        json,
        json::{list, number, text},
        life, pods, tuning,
    },
    security, status,
    status::Report,
    volumes,
    volumes::Volume,
};
use crate::{
    base::wait::pause,
    manifest::{ObjectKey, compose::Life},
    targets::{TargetError, Unsupported, image::Image},
};
use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, join_all, pending},
    stream::FuturesUnordered,
};
pub(in super::super) use runtime::{Instance, PodRuntime};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    future::Future,
    net::Ipv4Addr,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};
use tokio::{sync::watch, time::Instant};

/// What a container is to its pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Runs before the others, to its end.
    Init,
    /// Runs beside the others from before they start until after they ended.
    Sidecar,
    /// What the pod is for.
    Main,
}

/// When the pod's containers must have ended; `None` while it lives.
pub(super) type Stop = watch::Receiver<Option<Instant>>;

/// What a container of the pod runs on.
fn image_of(cluster: &Cluster, pod: &Value, container: &Value) -> Result<Image, Unsupported> {
    let image = cluster.programs().image(text(container, "/image"))?;
    if !crate::manifest::compose::prepares_volume(pod, container) {
        return Ok(image);
    }
    Ok(image.with_tools(crate::manifest::compose::directory_of_image(container)))
}

/// Brings the pod to life and stays with it until it is gone from its node.
pub(super) async fn run(cluster: Arc<Cluster>, pod: Arc<Value>, runtime: Arc<PodRuntime>) {
    cluster.fetch_images(&pod["spec"]).await;
    let worker = Worker::new(cluster, &pod, runtime.clone());
    let ended = tokio::select! {
        biased;
        () = runtime.powerless() => false,
        () = worker.live() => true,
    };
    worker.clear(ended).await;
    runtime.gone();
}

/// A pod's worker.
pub(super) struct Worker {
    pub(super) cluster: Arc<Cluster>,
    pub(super) key: ObjectKey,
    pub(super) uid: Value,
    pub(super) runtime: Arc<PodRuntime>,
    /// The pod as it was bound: for names and events.
    pub(super) pod: Value,
    /// `None` unless it is the container of a Compose service.
    pub(super) life: Option<Life>,
    /// What stands for the images of its containers.
    pub(super) images: BTreeMap<String, Result<Image, Unsupported>>,
    report: Mutex<Report>,
    pub(super) sandbox: OnceLock<Arc<Sandbox>>,
    pub(super) volumes: OnceLock<BTreeMap<String, Volume>>,
}

impl Worker {
    fn new(cluster: Arc<Cluster>, pod: &Value, runtime: Arc<PodRuntime>) -> Self {
        let all = || list(pod, "/spec/containers").iter().chain(list(pod, "/spec/initContainers"));
        let images: BTreeMap<_, _> = all()
            .map(|spec| (text(spec, "/name").to_owned(), image_of(&cluster, pod, spec)))
            .collect();
        let mains = || list(pod, "/spec/containers").iter().map(|spec| text(spec, "/name"));
        let without: Vec<String> = mains()
            .filter(|name| images.get(*name).is_some_and(Result::is_err))
            .map(str::to_owned)
            .collect();
        // As long as one of them runs the pod is worth having.
        let has_sidecar = list(pod, "/spec/initContainers").iter().any(status::is_sidecar);
        let left_out =
            if has_sidecar || without.len() < mains().count() { without } else { Vec::new() };
        // As the kubelet says while init containers have the floor.
        let reason = if list(pod, "/spec/initContainers").is_empty() {
            "ContainerCreating"
        } else {
            "PodInitializing"
        };
        let statuses = all().map(|spec| {
            let name = text(spec, "/name");
            let mut status = status::Container::waiting(reason);
            status.restore(pod, name);
            (name.to_owned(), status)
        });
        Self {
            key: json::key(pod),
            uid: pod["metadata"]["uid"].clone(),
            report: Mutex::new(Report {
                containers: statuses.collect(),
                left_out,
                ..Report::default()
            }),
            pod: pod.clone(),
            life: life::of(pod),
            sandbox: OnceLock::new(),
            volumes: OnceLock::new(),
            cluster,
            runtime,
            images,
        }
    }

    /// The whole life, until nothing of it is wanted any more.
    async fn live(&self) {
        let (stop, stopping) = watch::channel(None);
        tokio::select! {
            () = self.watch_for_deletion(&stop) => {}
            () = self.watch_for_deadline(&stop) => {}
            () = self.keep_volumes(&stop) => {}
            () = self.phases(stopping) => {}
        }
    }

    /// Notifies the containers when the pod is deleted, and again when less time is left for it.
    async fn watch_for_deletion(&self, stop: &watch::Sender<Option<Instant>>) {
        let mut changes = self.cluster.store.state_changes();
        let mut announced = None;
        loop {
            changes.mark_unchanged();
            let grace = match self.live_pod() {
                // Its object is gone already: by force.
                None => Some(1),
                Some(pod) if pods::is_terminating(&pod) => {
                    number(&pod, "/metadata/deletionGracePeriodSeconds")
                        .and_then(|seconds| u64::try_from(seconds).ok())
                        .or(Some(30))
                }
                Some(_) => None,
            };
            if grace.is_some() && grace != announced {
                announced = grace;
                let deadline = Instant::now() + Duration::from_secs(grace.unwrap_or(0));
                stop.send_modify(|stop| {
                    *stop = Some(stop.map_or(deadline, |before| before.min(deadline)));
                });
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    async fn watch_for_deadline(&self, stop: &watch::Sender<Option<Instant>>) {
        let Some(seconds) = number(&self.pod, "/spec/activeDeadlineSeconds")
            .and_then(|seconds| u64::try_from(seconds).ok())
        else {
            return pending().await;
        };
        pause(Duration::from_secs(seconds)).await;
        self.fail(
            stop,
            "DeadlineExceeded",
            "Pod was active on the node longer than the specified deadline".to_owned(),
            self.grace(),
        );
        pending::<()>().await;
    }

    /// Ends the containers of a pod that the kubelet gives up.
    fn fail(
        &self,
        stop: &watch::Sender<Option<Instant>>,
        reason: &'static str,
        message: String,
        grace: Duration,
    ) {
        self.report().failed.get_or_insert((reason, message));
        stop.send_modify(|stop| *stop = stop.or(Some(Instant::now() + grace)));
    }

    async fn phases(&self, mut stop: Stop) {
        self.publish();
        self.let_others_save().await;
        if !self.mount(&mut stop).await || !self.make_sandbox(&mut stop).await {
            return;
        }
        let (stop_sidecars, sidecars_stop) = watch::channel(None);
        let mut sidecars: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
        let mut initialized = true;
        for spec in list(&self.pod, "/spec/initContainers") {
            if tuning::is_left_out(&self.pod["spec"], spec) {
                self.report()
                    .containers
                    .insert(text(spec, "/name").to_owned(), status::Container::completed());
            } else if status::is_sidecar(spec) {
                sidecars.push(self.container(spec, Role::Sidecar, sidecars_stop.clone()).boxed());
                beside(&mut sidecars, self.is_started(text(spec, "/name"), &mut stop)).await;
            } else {
                beside(&mut sidecars, self.container(spec, Role::Init, stop.clone())).await;
                initialized = self.succeeded(text(spec, "/name"));
            }
            if stop.borrow().is_some() || !initialized {
                initialized = false;
                break;
            }
        }
        if initialized {
            self.report().initialized = true;
            let mains = list(&self.pod, "/spec/containers")
                .iter()
                .map(|spec| self.container(spec, Role::Main, stop.clone()));
            beside(&mut sidecars, join_all(mains)).await;
        }
        let deadline = (*stop.borrow()).unwrap_or_else(|| Instant::now() + self.grace());
        stop_sidecars.send_replace(Some(deadline));
        while sidecars.next().await.is_some() {}
        self.publish();
    }

    /// A real node needs about a second to start a pod. Here it takes milliseconds, in which the
    /// pod that this one replaces could not save what both keep on the same claim.
    async fn let_others_save(&self) {
        let mut changes = self.cluster.store.state_changes();
        let started = pause(Duration::from_secs(1));
        tokio::pin!(started);
        loop {
            changes.mark_unchanged();
            if !volumes::is_shared_with_an_ending_pod(&self.cluster.store, &self.pod) {
                return;
            }
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                () = &mut started => return,
            }
        }
    }

    /// Waits for the pod's volumes and makes them; `false` where the pod is deleted before.
    async fn mount(&self, stop: &mut Stop) -> bool {
        let mut changes = self.cluster.store.state_changes();
        loop {
            changes.mark_unchanged();
            let pod = self.live_pod().unwrap_or_else(|| Arc::new(self.pod.clone()));
            let why = match volumes::wanted(&self.cluster.store, &self.cluster.options.name, &pod) {
                Ok(wanted) => {
                    let (directory, group) = (
                        self.directory(),
                        security::fs_group(&self.pod).filter(|_| super::has_users()),
                    );
                    let resizable =
                        self.cluster.resizable_volumes.load(std::sync::atomic::Ordering::Relaxed);
                    match self
                        .runtime
                        .on_disk(move || volumes::make(&wanted, &directory, group, resizable))
                        .await
                    {
                        Ok(volumes) => return self.volumes.set(volumes).is_ok(),
                        Err(error) => format!("MountVolume.SetUp failed: {error}"),
                    }
                }
                Err((volume, why)) => {
                    format!("MountVolume.SetUp failed for volume {volume:?} : {why}")
                }
            };
            self.record_event_once(Level::Warning, "FailedMount", &why);
            tokio::select! {
                _ = changes.changed() => {}
                _ = stop.wait_for(Option::is_some) => return false,
            }
        }
    }

    async fn make_sandbox(&self, stop: &mut Stop) -> bool {
        loop {
            match self.network().await {
                Ok(()) => return true,
                Err(error) => {
                    let error = anyhow::Error::from(error);
                    tracing::warn!(pod = %self.key, "{error:#}");
                    self.record_event(
                        Level::Warning,
                        "FailedCreatePodSandBox",
                        &format!("Failed to create pod sandbox: {error:#}"),
                    );
                }
            }
            // As the kubelet, which comes back to it at its next look.
            tokio::select! {
                () = pause(Duration::from_secs(1)) => {}
                _ = stop.wait_for(Option::is_some) => return false,
            }
        }
    }

    /// Puts the pod on the network, and its policies into force before anything of it runs: they
    /// know it by its address.
    async fn network(&self) -> Result<(), TargetError> {
        if self.sandbox.get().is_none() {
            let sandbox = self
                .runtime
                .make_sandbox(
                    &self.cluster.network,
                    super::start::hostname(&self.pod),
                    self.wanted_address(),
                )
                .await?;
            self.report().address = Some(sandbox.address().to_string());
            self.sandbox.get_or_init(|| sandbox);
            self.publish();
        }
        self.cluster.enforce_policies().await
    }

    /// A Compose container has its fixed address, or after a reboot or the order `Remove` the one
    /// that it had.
    fn wanted_address(&self) -> Option<Ipv4Addr> {
        let own = self
            .life
            .as_ref()?
            .wiring
            .address
            .or_else(|| text(&self.pod, "/status/podIP").parse().ok());
        own.or_else(|| self.cluster.removals.take_address(&self.pod))
    }

    /// Ends what is left and takes it off the machine; `ended` if the pod came to its end, not its
    /// node.
    async fn clear(&self, ended: bool) {
        self.runtime.end_all().await;
        if !ended {
            let memory = format!("{}/memory", self.directory());
            remove_volume(memory).await;
            return;
        }
        self.publish();
        let mut changes = self.cluster.store.state_changes();
        loop {
            changes.mark_unchanged();
            match self.live_pod() {
                Some(pod) if pods::is_terminating(&pod) => {
                    self.cluster.store.remove(&self.key);
                    break;
                }
                None => break,
                // It ended by itself and stays until it is deleted.
                Some(_) => {}
            }
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { break },
                () = self.runtime.powerless() => return,
            }
        }
        remove_volume(self.directory()).await;
    }

    /// Where the pod's own volumes lie, by the name that `storage` takes.
    pub(super) fn directory(&self) -> String {
        format!("{}/pods/{}", self.cluster.options.name, self.uid.as_str().unwrap_or_default())
    }

    /// The pod as it is now, if it is still this one.
    pub(super) fn live_pod(&self) -> Option<Arc<Value>> {
        self.cluster.store.get(&self.key).filter(|pod| pod["metadata"]["uid"] == self.uid)
    }

    /// `terminationGracePeriodSeconds`.
    pub(super) fn grace(&self) -> Duration {
        Duration::from_secs(
            number(&self.pod, "/spec/terminationGracePeriodSeconds")
                .and_then(|seconds| u64::try_from(seconds).ok())
                .unwrap_or(30),
        )
    }

    /// Changes a container's status and reports it.
    pub(super) fn change(&self, name: &str, change: impl FnOnce(&mut status::Container)) {
        if let Some(status) = self.report().containers.get_mut(name) {
            change(status);
        }
        self.publish();
    }

    /// A look at a container's status.
    pub(super) fn status_of<T>(
        &self,
        name: &str,
        round: impl FnOnce(&status::Container) -> T,
    ) -> Option<T> {
        self.report().containers.get(name).map(round)
    }

    fn report(&self) -> MutexGuard<'_, Report> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn publish(&self) {
        let report = self.report().clone();
        if self.cluster.nodes.silent_for(self.runtime.node()).is_none() {
            self.cluster.store.update_uid(&self.key, &self.uid, |pod| report.write(pod));
        }
    }

    fn succeeded(&self, name: &str) -> bool {
        self.status_of(
            name,
            |status| matches!(&status.state, status::State::Terminated(ended) if ended.code == 0),
        )
        .unwrap_or(false)
    }

    async fn is_started(&self, name: &str, stop: &mut Stop) {
        let mut changes = self.cluster.store.state_changes();
        loop {
            changes.mark_unchanged();
            if self.status_of(name, |status| status.started).unwrap_or(false) {
                return;
            }
            tokio::select! {
                _ = changes.changed() => {}
                _ = stop.wait_for(Option::is_some) => return,
            }
        }
    }

    /// `redis-0_shop(uid)`, as the kubelet names pods in messages.
    pub(super) fn long_name(&self) -> String {
        format!(
            "{}_{}({})",
            self.key.name,
            self.key.namespace,
            self.uid.as_str().unwrap_or_default()
        )
    }

    pub(super) fn record_event(&self, level: Level, reason: &str, words: &str) {
        events::record_event(&self.cluster.store, &self.pod, level, reason, words, "kubelet");
    }

    /// A warning whose message does not name its container.
    pub(super) fn warn_of_container(&self, spec: &Value, reason: &str, words: &str) {
        let field = format!(
            "spec.{}{{{}}}",
            if status::is_sidecar(spec) { "initContainers" } else { "containers" },
            text(spec, "/name")
        );
        events::record_event_at(
            &self.cluster.store,
            (&self.pod, Some(&field)),
            Level::Warning,
            reason,
            words,
            "kubelet",
        );
    }

    pub(super) fn record_event_once(&self, level: Level, reason: &str, words: &str) {
        events::record_event_once(&self.cluster.store, &self.pod, level, reason, words, "kubelet");
    }
}

/// Drives the sidecars while something else is waited for.
async fn beside<T>(
    sidecars: &mut FuturesUnordered<BoxFuture<'_, ()>>,
    other: impl Future<Output = T>,
) -> T {
    let mut other = std::pin::pin!(other);
    loop {
        tokio::select! {
            done = &mut other => return done,
            _ = sidecars.next(), if !sidecars.is_empty() => {}
        }
    }
}

async fn remove_volume(name: String) {
    let removed = tokio::task::spawn_blocking(move || storage::remove_with_mounts(&name)).await;
    if let Ok(Err(error)) = removed {
        // It goes with the run's directory.
        tracing::warn!(%error, "a pod's volumes were not removed");
    }
}
