//! Implements [`Target`] for the local cluster: the operations that steps perform on its objects,
//! containers, network and nodes.
//!
//! All processes of the cluster run inside one helper process, which `local::node` also calls the
//! node. A client pod runs on the observer, an extra node that no fault affects. `facts()` says
//! which features work on this machine.

use super::{
    super::{
        node,
        runtime::{ExecError, FreezeError, Running, facts, power, storage},
    },
    DISK, LOCAL_PATH, LocalTarget, api, apply, deletion, eviction, fields, json,
    json::{key_of, text},
    kubelet,
    kubelet::ContainerInstance,
    merge,
    node::OBSERVER_NODE,
    pods,
    store::ApiRefusal,
    users,
};
use async_trait::async_trait;
use nix::sys::signal::Signal;
use redis_conformance_base::{
    capability::Capability,
    wait::{Look, Until},
};
use redis_conformance_images::CLIENT_IMAGE;
use redis_conformance_manifest::{Object, ObjectKey, Place};
use redis_conformance_registry::Pull;
use redis_conformance_target::{
    Applied, Attached, CLIENT_LABEL, ContainerRef, Disk, ExecOutput, IgnoredField, Kill, Link,
    Loss, Order, Process, RESTARTS, Skip, Target, TargetError, Unsupported, Volume, capacity,
    permanent_obstacle, schedulable,
};
use serde_json::{Value, json};
use std::{
    io,
    path::{Path, PathBuf},
    pin::Pin,
    sync::{Arc, PoisonError, atomic::Ordering},
    time::Duration,
};
use tokio::{io::AsyncRead, sync::watch};

/// How long a client pod may take to become ready. It takes milliseconds unless the machine is
/// overloaded.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);
/// A shell's exit code for a command that cannot be executed.
const EXIT_NOT_EXECUTABLE: i32 = 126;
/// A shell's exit code for a command that does not exist.
const EXIT_NOT_FOUND: i32 = 127;

// The arguments of `set_power`.
const POWER_ON: bool = true;
const POWER_OFF: bool = false;

#[async_trait]
impl Target for LocalTarget {
    fn name(&self) -> &'static str {
        "local"
    }

    async fn capability(&self, capability: Capability) -> Result<(), TargetError> {
        // `None` means that the capability is available.
        let missing_reason = match &capability {
            Capability::MemoryLimit => facts().memory_limit.clone().err(),
            Capability::RunAsUser => facts().run_as_user.clone().err(),
            Capability::PowerLoss => power::tracing_obstacle()
                .await
                .map_err(|error| TargetError::broken("trying ptrace", error))?,
            Capability::NodeFaults
            | Capability::Partition
            | Capability::StorageClasses
            | Capability::RootOwnedVolumes
            | Capability::DisruptionBudgets => None,
            Capability::Nodes(node_count) => {
                let nodes = self.cluster.store.list("Node", None);
                schedulable::require_nodes(nodes.iter().map(|node| &**node), *node_count).err()
            }
            Capability::NetworkPolicies => match self.cluster.network.try_policies().await {
                Ok(()) => None,
                Err(error) => Some(format!(
                    "connections cannot be filtered: {error}; it takes nftables and a kernel that \
                     tracks connections"
                )),
            },
            Capability::VolumeExpansion if self.has_storage_class(is_expandable) => None,
            Capability::VolumeExpansion => {
                Some("none of its classes has a resizer, as kind's `standard` has none".into())
            }
            Capability::SharedStorage if self.has_storage_class(is_shared) => None,
            Capability::SharedStorage => Some(
                "volumes stay on the node of their first pod, as with kind's `standard`".into(),
            ),
            Capability::Shell => require_nsenter().err(),
            Capability::Program(image) => {
                self.cluster.options.programs.fetch(image, Pull::IfNotPresent).await;
                // This fails with its own reason if neither the image nor a stand-in can run.
                self.cluster.options.programs.image(image)?;
                None
            }
            Capability::Field(field) => Some(format!("{field} is not supported here")),
        };

        match missing_reason {
            Some(reason) => Err(Unsupported { capability, reason }.into()),
            None => Ok(()),
        }
    }

    /// Returns an operation that has failed on this machine although a cluster or Docker would
    /// allow it. That is an order to stop, start or recreate a container, or a change of user.
    async fn limit_hit(&self) -> Option<Unsupported> {
        if let Some(reason) = self.cluster.failed_order.get().cloned() {
            return Some(Unsupported {
                capability: Capability::Field("the life of a Compose container".into()),
                reason,
            });
        }
        users::refusal_in_logs(self).await
    }

    async fn image_volumes(&self, image: &str) -> Option<Vec<PathBuf>> {
        let programs = &self.cluster.options.programs;
        programs.fetch(image, Pull::IfNotPresent).await;
        let unpacked = programs.image(image).ok()?.unpacked?;
        Some(unpacked.config().volumes.clone())
    }

    async fn apply(&self, objects: &[Object]) -> Result<Applied, TargetError> {
        if objects.iter().any(|object| object.kind() == "NetworkPolicy") {
            self.capability(Capability::NetworkPolicies).await?;
        }

        let pod_specs = objects
            .iter()
            .filter_map(|object| object.json.pointer(fields::pod_spec_pointer(object.kind())?));
        let pulls: Vec<_> = pod_specs.map(|spec| self.cluster.fetch_images(spec)).collect();
        futures::future::join_all(pulls).await;

        let _apply_guard = self.cluster.apply_lock.write().await;
        let applied = apply::apply(&self.cluster, objects)?;
        self.cluster.enforce_policies().await?;
        Ok(applied)
    }

    async fn get(&self, key: &ObjectKey) -> Result<Option<Value>, TargetError> {
        Ok(self.cluster.store.get(key).map(|object| Value::clone(&object)))
    }

    async fn list(&self, kind: &str, namespace: Option<&str>) -> Result<Vec<Value>, TargetError> {
        let objects = self.cluster.store.list(kind, namespace);
        Ok(objects.iter().map(|object| Value::clone(object)).collect())
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.cluster.store.changes()
    }

    async fn delete(&self, key: &ObjectKey, grace: Option<Duration>) -> Result<(), TargetError> {
        let object = self.stored_object(key)?;
        deletion::delete(&self.cluster.store, &object, grace.map(|grace| grace.as_secs()));
        self.cluster.enforce_policies().await
    }

    async fn evict(&self, pod: &ObjectKey) -> Result<(), TargetError> {
        let object = self.stored_object(pod)?;
        eviction::evict(&self.cluster.store, &object)
            .map_err(|reason| TargetError::Kept { pod: pod.clone(), reason })
    }

    async fn patch(&self, key: &ObjectKey, patch: &Value) -> Result<Value, TargetError> {
        let live = self.stored_object(key)?;
        let mut changed = Value::clone(&live);
        merge::patch(&mut changed, patch);

        let patched =
            api::update(&self.cluster.store, &live, changed, self.cluster.options.toleration)
                .map_err(|refusal| refused(key, &refusal))?;
        self.cluster.enforce_policies().await?;
        Ok(Value::clone(&patched))
    }

    async fn exec(
        &self,
        container: &ContainerRef,
        command: &[&str],
        stdin: &[u8],
    ) -> Result<ExecOutput, TargetError> {
        let running = self.main_process(container)?;
        let command: Vec<String> = command.iter().map(|word| (*word).to_owned()).collect();

        // The command gets no extra environment variables and no timeout.
        match running.exec(&command, &[], stdin, None).await {
            Ok(output) => Ok(output),
            Err(ExecError::NotFound(message)) => Ok(failed_exec(EXIT_NOT_FOUND, message)),
            Err(ExecError::NotPermitted(message)) => Ok(failed_exec(EXIT_NOT_EXECUTABLE, message)),
            Err(ExecError::NotRunning) => Err(not_running(container)),
            Err(error) => Err(TargetError::broken(
                format!("running {} in {}", command.join(" "), container.pod),
                error,
            )),
        }
    }

    async fn attach(
        &self,
        container: &ContainerRef,
        command: &[&str],
    ) -> Result<Attached, TargetError> {
        let running = self.main_process(container)?;
        let command: Vec<String> = command.iter().map(|word| (*word).to_owned()).collect();
        running.attach(&command).await.map_err(|error| match error {
            ExecError::NotRunning => not_running(container),
            error => TargetError::broken(
                format!("starting {} in {}", command.join(" "), container.pod),
                error,
            ),
        })
    }

    async fn logs(&self, container: &ContainerRef, previous: bool) -> Result<Vec<u8>, TargetError> {
        let (_pod, instance) = self.instance(container)?;
        let log = if previous {
            let name = format!(
                "previous terminated container {} of pod {}/{}",
                container.container, container.namespace, container.pod
            );
            instance.previous_log.ok_or(TargetError::Missing(name))?
        } else {
            instance.log
        };

        match tokio::fs::read(&log).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(TargetError::broken(format!("reading {}", log.display()), error)),
            Ok(contents) => Ok(contents),
        }
    }

    async fn follow_logs(
        &self,
        container: &ContainerRef,
    ) -> Result<Pin<Box<dyn AsyncRead + Send>>, TargetError> {
        let log = self.main_process(container)?.follow_log().await;
        log.map_err(|error| TargetError::broken(format!("following the log of {container}"), error))
    }

    async fn process(&self, container: &ContainerRef) -> Result<Process, TargetError> {
        let (pod, instance) = self.instance(container)?;
        let restarts = instance.restarts;
        Ok(Process {
            pod_uid: text(&pod, "/metadata/uid").to_owned(),
            restarts,
            started: running_process(instance, container)?.started(),
        })
    }

    async fn kill(&self, container: &ContainerRef, how: Kill) -> Result<(), TargetError> {
        let signal = match how {
            Kill::Term => Signal::SIGTERM,
            Kill::Kill => Signal::SIGKILL,
        };
        let (pod, instance) = self.instance(container)?;
        let running = running_process(instance, container)?;
        // The kubelet must not count this exit as a crash.
        if signal == Signal::SIGKILL
            && let Some(runtime) = self.kubelets.pod(text(&pod, "/metadata/uid"))
        {
            runtime.record_kill(&container.container);
        }

        running.signal(signal).map_err(|error| {
            TargetError::broken(format!("sending {signal} to {}", container.pod), error)
        })
    }

    /// Overrides the container's restart policy, as `docker stop` or `docker start` would. Sends no
    /// signal.
    async fn order(&self, container: &ContainerRef, order: Order) -> Result<(), TargetError> {
        // `Remove` (`docker compose down`) needs no action of the kubelet. The pod is only
        // remembered, so that its successor gets the same address.
        if order == Order::Remove {
            let pods = self.cluster.store.list("Pod", Some(&container.namespace));
            if let Some(pod) = pods.iter().find(|pod| text(pod, "/metadata/name") == container.pod)
            {
                self.cluster.removed_pods.add(pod);
            }
            return Ok(());
        }

        // The closure returns whether the kubelets must be woken. A repeated order wakes none.
        self.cluster.orders.send_if_modified(|orders| {
            let previous = orders.insert(container.clone(), order);
            previous != Some(order)
        });
        Ok(())
    }

    async fn freeze(&self, container: &ContainerRef) -> Result<(), TargetError> {
        self.main_process(container)?.freeze().await.map_err(|error| freeze_error(container, error))
    }

    async fn is_frozen(&self, container: &ContainerRef) -> Result<bool, TargetError> {
        Ok(self.main_process(container)?.frozen())
    }

    async fn thaw(&self, container: &ContainerRef) -> Result<(), TargetError> {
        self.main_process(container)?.thaw().await.map_err(|error| freeze_error(container, error))
    }

    async fn cut(&self, links: &[Link], loss: Loss) -> Result<(), TargetError> {
        let mut cuts = self.cluster.cuts.lock().await;
        let new_cuts = cuts.with_cut(links, loss, self).await?;
        self.cluster.network.set_cuts(&new_cuts.losses()).await?;
        *cuts = new_cuts;
        Ok(())
    }

    async fn heal(&self, links: &[Link]) -> Result<(), TargetError> {
        let mut cuts = self.cluster.cuts.lock().await;
        let new_cuts = cuts.with_healed(links);
        self.cluster.network.set_cuts(&new_cuts.losses()).await?;
        *cuts = new_cuts;
        Ok(())
    }

    async fn stop_node(&self, node: &str) -> Result<(), TargetError> {
        self.require_worker_node(node)?;
        let was_on = self.cluster.nodes.set_power(node, POWER_OFF);
        if was_on {
            self.kubelets.cut_power(|pod| pod.node() == node).await;
            self.cluster.store.wake_subscribers();
        }
        Ok(())
    }

    async fn start_node(&self, node: &str) -> Result<(), TargetError> {
        self.require_worker_node(node)?;
        let was_off = self.cluster.nodes.set_power(node, POWER_ON);
        if was_off {
            self.cluster.store.wake_subscribers();
        }
        Ok(())
    }

    /// Stops all nodes at once and starts them again, as when a cluster is shut down and set up
    /// again on its disks.
    ///
    /// Controllers recreate their pods, with new UIDs and addresses, and pods without a controller
    /// are applied again. The data in claims survives, but that in `emptyDir` volumes does not.
    /// Client pods are not touched.
    async fn restart_everything(&self) -> Result<(), TargetError> {
        let cluster = &self.cluster;
        // Keeps the controllers and kubelets from reacting until the restart is complete.
        let pause_guard = cluster.apply_lock.write().await;

        let nodes = cluster.store.list("Node", None);
        for node in &nodes {
            cluster.nodes.set_power(text(node, "/metadata/name"), POWER_OFF);
        }
        self.kubelets.cut_power(|pod| pod.node() != OBSERVER_NODE).await;

        self.reset_pods()?;

        for node in &nodes {
            cluster.nodes.set_power(text(node, "/metadata/name"), POWER_ON);
        }
        drop(pause_guard);
        cluster.store.wake_subscribers();
        Ok(())
    }

    /// Returns the container of the client pod. The first call creates that pod, on the node that
    /// no fault affects.
    async fn client(&self, namespace: &str) -> Result<ContainerRef, TargetError> {
        let container = ContainerRef::of_client(namespace);
        let (label, value) = CLIENT_LABEL;
        self.client_with_labels(&container, &json!({ label: value })).await?;
        Ok(container)
    }

    async fn client_with_labels(
        &self,
        container: &ContainerRef,
        labels: &Value,
    ) -> Result<(), TargetError> {
        let store = &self.cluster.store;
        let key = key_of("Pod", &container.namespace, &container.pod);
        if store.get(&key).is_none() {
            let pod = client_pod(container, labels);
            match pods::create(store, pod, self.cluster.options.toleration) {
                Ok(_) | Err(ApiRefusal::AlreadyExists(_)) => {}
                Err(refusal) => return Err(refused(&key, &refusal)),
            }
        }

        Until::within(CLIENT_TIMEOUT)
            .on(store.state_changes())
            .met("the client pod to be ready", || async { self.poll_client_pod(&key, container) })
            .await
    }

    /// Makes root the owner of all volumes that are provisioned from now on, as on a cloud disk. To
    /// that end, the storage classes change from directories to disks.
    async fn new_volumes_belong_to_root(&self) -> Result<(), TargetError> {
        let store = &self.cluster.store;
        for class in store.list("StorageClass", None) {
            if class["provisioner"] == LOCAL_PATH {
                store.update(&json::key(&class), |class| class["provisioner"] = DISK.into());
            }
        }
        Ok(())
    }

    /// Returns the free disk space in bytes.
    async fn room(&self) -> Result<u64, TargetError> {
        capacity::free_bytes(node::run_directory())
    }

    /// Does nothing, because limits are always enforced here: by a cgroup, or else by polling.
    async fn enforce_memory_limits(&self) -> Result<(), TargetError> {
        Ok(())
    }

    fn ignored_fields(&self) -> &'static [IgnoredField] {
        &IgnoredField::ALL
    }

    /// Chooses the waits that the kubelets shorten from now on, such as probe delays.
    fn skip_waits(&self, skip: Skip) {
        self.cluster.clock.set_skip(skip);
        self.cluster.skipped_until.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Returns the time at which a pod would have become ready, if skipped waits made it ready
    /// earlier.
    fn skipped_until(&self, pod: &ObjectKey) -> Option<std::time::Instant> {
        self.cluster.skipped_until.lock().unwrap_or_else(PoisonError::into_inner).get(pod).copied()
    }

    async fn make_volumes_resizable(&self) -> Result<(), TargetError> {
        self.cluster.resizable_volumes.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn volume(
        &self,
        container: &ContainerRef,
        directory: &str,
    ) -> Result<Box<dyn Volume>, TargetError> {
        let source = self.volume_source(container, directory)?;
        let Some(volume) = storage::MemoryVolume::containing(&source) else {
            let missing = format!("resizable volume at {directory} in {container}");
            return Err(TargetError::Missing(missing));
        };
        Ok(Box::new(volume))
    }

    async fn watch_disk(
        &self,
        container: &ContainerRef,
        directory: &str,
    ) -> Result<watch::Receiver<Disk>, TargetError> {
        let source = self.volume_source(container, directory)?;
        let (pod, _) = self.instance(container)?;

        let pids = self.pids_with_write_access(&pod, &source);
        power::watch(&source, &pids)
            .await
            .map_err(|error| TargetError::broken(format!("tracing {container}"), error))
    }

    /// Returns a command with which the user can open a shell in the container.
    ///
    /// The command runs `nsenter` twice. The first enters the namespaces of the helper process that
    /// holds the whole cluster. The second enters the container by the PID that its process has
    /// there. The shell runs as the container's root, which can see more than the container's user.
    async fn shell(&self, container: &ContainerRef) -> Result<String, TargetError> {
        let pid = self.main_process(container)?.pid();
        require_nsenter()
            .map_err(|reason| Unsupported { capability: Capability::Shell, reason })?;
        let Some(node_pid) = node::outside_pid() else {
            let error = io::Error::other("its number outside is unknown");
            return Err(TargetError::broken("naming the node", error));
        };

        Ok(format!(
            "nsenter --preserve-credentials -U -m -p -t {node_pid} nsenter -m -u -i -n -p -t {pid} \
             sh"
        ))
    }

    async fn down(&self) -> Result<(), TargetError> {
        self.tasks.lock().await.shutdown().await;
        self.kubelets.stop_all().await;

        let name = self.cluster.options.name.clone();
        // Resizable volumes are mounted file systems, which must be unmounted first.
        let has_mounts = self.cluster.resizable_volumes.load(Ordering::Relaxed);
        let removal = tokio::task::spawn_blocking(move || remove_cluster_files(&name, has_mounts));
        removal
            .await
            .map_err(io::Error::other)
            .flatten()
            .map_err(|error| TargetError::broken("removing the cluster's volumes and logs", error))
    }
}

impl LocalTarget {
    /// Returns the stored object, or fails if it does not exist.
    fn stored_object(&self, key: &ObjectKey) -> Result<Arc<Value>, TargetError> {
        self.cluster.store.get(key).ok_or_else(|| TargetError::Missing(key.to_string()))
    }

    /// Returns the container's pod, and the kubelet's state of the container.
    fn instance(
        &self,
        container: &ContainerRef,
    ) -> Result<(Arc<Value>, ContainerInstance), TargetError> {
        let ContainerRef { namespace, pod, container } = container;
        let Some(object) = self.cluster.store.get(&key_of("Pod", namespace, pod)) else {
            return Err(TargetError::Missing(format!("pod {namespace}/{pod}")));
        };

        let runtime = self.kubelets.pod(text(&object, "/metadata/uid"));
        let Some(instance) = runtime.and_then(|runtime| runtime.container(container)) else {
            let missing = format!("container {container} of pod {namespace}/{pod}");
            return Err(TargetError::Missing(missing));
        };
        Ok((object, instance))
    }

    /// Returns the container's main process, or fails if the container is not running.
    fn main_process(&self, container: &ContainerRef) -> Result<Running, TargetError> {
        let (_pod, instance) = self.instance(container)?;
        running_process(instance, container)
    }

    /// Returns the path on this machine of the volume that holds a directory of the container.
    fn volume_source(
        &self,
        container: &ContainerRef,
        directory: &str,
    ) -> Result<PathBuf, TargetError> {
        let running = self.main_process(container)?;
        // Mounts are sorted by depth, so the last match is the innermost one.
        let mount =
            running.mounts().iter().rfind(|mount| Path::new(directory).starts_with(&mount.target));
        mount
            .map(|mount| mount.source.clone())
            .ok_or_else(|| TargetError::Missing(format!("volume at {directory} in {container}")))
    }

    /// Returns the PIDs in all containers of the pod that can write to the volume at `source`.
    fn pids_with_write_access(&self, pod: &Value, source: &Path) -> Vec<i32> {
        let Some(runtime) = self.kubelets.pod(text(pod, "/metadata/uid")) else {
            return Vec::new();
        };
        runtime
            .main_processes()
            .into_iter()
            .filter(|container| can_write_to(container, source))
            .flat_map(|container| container.processes())
            .map(|process| process.pid)
            .collect()
    }

    /// Fails unless the node exists and may be stopped, which the observer node may not.
    fn require_worker_node(&self, node: &str) -> Result<(), TargetError> {
        if self.cluster.nodes.has(node) && node != OBSERVER_NODE {
            Ok(())
        } else {
            Err(TargetError::Missing(format!("node {node}")))
        }
    }

    fn has_storage_class(&self, predicate: fn(&Value) -> bool) -> bool {
        self.cluster.store.list("StorageClass", None).iter().any(|class| predicate(class))
    }

    /// Removes all pods but the client pods. Creates the active pods that have no controller again,
    /// since nothing else would.
    fn reset_pods(&self) -> Result<(), TargetError> {
        let store = &self.cluster.store;
        let mut bare_pods = Vec::new();
        for pod in store.list("Pod", None) {
            if text(&pod, "/spec/nodeName") == OBSERVER_NODE {
                continue;
            }
            if json::controller(&pod).is_none() && pods::is_active(&pod) {
                bare_pods.push(pod_manifest(&pod));
            }
            store.remove(&json::key(&pod));
        }

        for pod in bare_pods {
            pods::create(store, pod, self.cluster.options.toleration)
                .map_err(|refusal| TargetError::broken("recreating a pod", refusal))?;
        }
        Ok(())
    }

    /// Checks once whether the client pod is ready. Fails if it can never become ready.
    fn poll_client_pod(
        &self,
        key: &ObjectKey,
        container: &ContainerRef,
    ) -> Result<Look<()>, TargetError> {
        let pod = self.stored_object(key)?;
        if let Some(obstacle) = permanent_obstacle(&pod, &container.container, RESTARTS) {
            let error = io::Error::other(obstacle.words);
            return Err(TargetError::broken("starting the client pod", error));
        }
        if pods::is_ready(&pod) {
            return Ok(Look::Ready(()));
        }

        let status = json::condition(&pod, "Ready").unwrap_or(&pod["status"]);
        Ok(Look::NotYet(status.to_string()))
    }
}

fn is_expandable(class: &Value) -> bool {
    class["allowVolumeExpansion"] == true
        && class["provisioner"] == DISK
        && class["parameters"]["resizer"] == "true"
}

fn is_shared(class: &Value) -> bool {
    class["provisioner"] == DISK && class["parameters"]["shared"] == "true"
}

/// Whether the container has a writable mount of `source`, or of a path above or below it.
fn can_write_to(container: &Running, source: &Path) -> bool {
    container
        .mounts()
        .iter()
        .filter(|mount| !mount.read_only)
        .any(|mount| mount.source.starts_with(source) || source.starts_with(&mount.source))
}

fn client_pod(container: &ContainerRef, labels: &Value) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": container.pod, "namespace": container.namespace, "labels": labels },
        "spec": {
            "nodeName": OBSERVER_NODE,
            "terminationGracePeriodSeconds": 1,
            "enableServiceLinks": false,
            "containers": [{ "name": container.container, "image": CLIENT_IMAGE }]
        }
    })
}

/// Returns the pod as it was applied, without the fields that the cluster added.
fn pod_manifest(pod: &Value) -> Value {
    let mut manifest = pod.clone();
    if let Some(fields) = manifest.as_object_mut() {
        fields
            .retain(|name, _| matches!(name.as_str(), "apiVersion" | "kind" | "metadata" | "spec"));
    }
    if let Some(metadata) = manifest["metadata"].as_object_mut() {
        metadata.retain(|name, _| {
            matches!(name.as_str(), "name" | "namespace" | "labels" | "annotations")
        });
    }
    if let Some(spec) = manifest["spec"].as_object_mut() {
        spec.shift_remove("nodeName");
    }
    manifest
}

/// Removes the volumes and logs of a cluster.
fn remove_cluster_files(cluster_name: &str, has_mounts: bool) -> io::Result<()> {
    if has_mounts {
        storage::remove_with_mounts(cluster_name)?;
    } else {
        storage::remove(cluster_name)?;
    }

    match std::fs::remove_dir_all(kubelet::log_directory(cluster_name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Checks for `nsenter`, which is needed to open a shell in a container from outside.
fn require_nsenter() -> Result<(), String> {
    match which::which("nsenter") {
        Ok(_) => Ok(()),
        Err(_) => Err("nsenter is not installed (package util-linux)".into()),
    }
}

fn running_process(
    instance: ContainerInstance,
    container: &ContainerRef,
) -> Result<Running, TargetError> {
    instance
        .running
        .filter(|running| running.exit().is_none())
        .ok_or_else(|| not_running(container))
}

/// Returns the output of a command that could not be started.
fn failed_exec(code: i32, message: String) -> ExecOutput {
    ExecOutput { code, stdout: Vec::new(), stderr: message.into_bytes() }
}

/// Converts the API server's refusal of an object that does not come from a manifest file.
fn refused(key: &ObjectKey, refusal: &ApiRefusal) -> TargetError {
    TargetError::Refused {
        key: key.clone(),
        place: Place::of_file("(no file)"),
        reason: refusal.to_string(),
    }
}

fn not_running(container: &ContainerRef) -> TargetError {
    let ContainerRef { namespace, pod, container } = container;
    TargetError::Missing(format!("running container {container} of pod {namespace}/{pod}"))
}

fn freeze_error(container: &ContainerRef, error: FreezeError) -> TargetError {
    match error {
        FreezeError::NotRunning => not_running(container),
        FreezeError::TimedOut(timed_out) => timed_out.into(),
        FreezeError::Signal(error) => {
            TargetError::broken(format!("stopping the processes of {}", container.pod), error)
        }
    }
}
