//! The verbs of the local target: what steps do to the cluster, its objects, its containers and its
//! nodes.

use super::{
    super::{
        node,
        runtime::{ExecError, FreezeError, Running, facts, power, storage},
    },
    DISK, LOCAL_PATH, LocalTarget, api, apply, deletion, eviction, fields, json,
    json::{key_of, text},
    kubelet,
    kubelet::Instance,
    merge,
    node::OBSERVER,
    pods,
    store::Refusal,
    users,
};
use crate::{
    base::wait::{Look, Until},
    manifest::{Object, ObjectKey, Place},
    targets::{
        Applied, Attached, CLIENT_LABEL, Capability, ContainerRef, Disk, ExecOutput, Kill, Link,
        Loss, Order, Process, RESTARTS, Target, TargetError, Unsupported, Volume, capacity,
        image::CLIENT_IMAGE, image_store::Pull, permanent_obstacle, schedulable,
    },
};
use async_trait::async_trait;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::{
    io,
    path::{Path, PathBuf},
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::{io::AsyncRead, sync::watch};

/// A pod is started within milliseconds; more is a machine that does not come to anything.
const CLIENT_LIMIT: Duration = Duration::from_secs(60);

#[async_trait]
impl Target for LocalTarget {
    fn name(&self) -> &'static str {
        "local"
    }

    async fn capability(&self, capability: Capability) -> Result<(), TargetError> {
        let classes = || self.cluster.store.list("StorageClass", None);
        let reason = match &capability {
            Capability::MemoryLimit => facts().memory_limit.clone().err(),
            Capability::RunAsUser => facts().run_as_user.clone().err(),
            Capability::PowerLoss => power::obstacle()
                .await
                .map_err(|error| TargetError::broken("trying ptrace", error))?,
            Capability::NodeFaults
            | Capability::Partition
            | Capability::StorageClasses
            | Capability::RootOwnedVolumes
            | Capability::DisruptionBudgets => None,
            Capability::Nodes(wanted) => {
                let nodes = self.cluster.store.list("Node", None);
                schedulable::enough(nodes.iter().map(|node| &**node), *wanted).err()
            }
            Capability::NetworkPolicies => {
                let lacking = |error| {
                    format!(
                        "connections cannot be filtered: {error}; it takes nftables and a kernel \
                         that tracks connections"
                    )
                };
                self.cluster.network.try_policies().await.err().map(lacking)
            }
            Capability::VolumeExpansion => {
                let grows = |class: &Arc<Value>| {
                    class["allowVolumeExpansion"] == true
                        && class["provisioner"] == DISK
                        && class["parameters"]["resizer"] == "true"
                };
                (!classes().iter().any(grows)).then(|| {
                    "none of its classes has a resizer, as kind's `standard` has none".into()
                })
            }
            Capability::SharedStorage => {
                let shared = |class: &Arc<Value>| {
                    class["provisioner"] == DISK && class["parameters"]["shared"] == "true"
                };
                (!classes().iter().any(shared)).then(|| {
                    "volumes stay on the node of their first pod, as with kind's `standard`".into()
                })
            }
            Capability::Shell => nsenter().err(),
            Capability::Program(image) => {
                self.cluster.options.programs.fetch(image, Pull::IfNotPresent).await;
                return Ok(self.cluster.options.programs.image(image).map(|_| ())?);
            }
            Capability::Field(field) => Some(format!("{field} is not supported here")),
        };
        reason.map_or(Ok(()), |reason| Err(Unsupported { capability, reason }.into()))
    }

    async fn limit_hit(&self) -> Option<Unsupported> {
        if let Some(reason) = self.cluster.failed_order.get().cloned() {
            return Some(Unsupported {
                capability: Capability::Field("the life of a Compose container".into()),
                reason,
            });
        }
        users::refused(self).await
    }

    async fn image_volumes(&self, image: &str) -> Option<Vec<std::path::PathBuf>> {
        let programs = &self.cluster.options.programs;
        programs.fetch(image, Pull::IfNotPresent).await;
        Some(programs.image(image).ok()?.unpacked?.config().volumes.clone())
    }

    async fn apply(&self, objects: &[Object]) -> Result<Applied, TargetError> {
        if objects.iter().any(|object| object.kind() == "NetworkPolicy") {
            self.capability(Capability::NetworkPolicies).await?;
        }
        let pods = objects
            .iter()
            .filter_map(|object| object.json.pointer(fields::pod_spec(object.kind())?));
        let pulls: Vec<_> = pods.map(|pod| self.cluster.fetch_images(pod)).collect();
        futures::future::join_all(pulls).await;
        let _all_or_nothing = self.cluster.gate.write().await;
        let applied = apply::apply(&self.cluster, objects)?;
        self.cluster.enforce_policies().await?;
        Ok(applied)
    }

    async fn get(&self, key: &ObjectKey) -> Result<Option<Value>, TargetError> {
        Ok(self.cluster.store.get(key).map(|object| Value::clone(&object)))
    }

    async fn list(&self, kind: &str, namespace: Option<&str>) -> Result<Vec<Value>, TargetError> {
        Ok(self
            .cluster
            .store
            .list(kind, namespace)
            .iter()
            .map(|object| Value::clone(object))
            .collect())
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.cluster.store.changes()
    }

    async fn delete(&self, key: &ObjectKey, grace: Option<Duration>) -> Result<(), TargetError> {
        let object = self.live(key)?;
        deletion::delete(&self.cluster.store, &object, grace.map(|grace| grace.as_secs()));
        self.cluster.enforce_policies().await
    }

    async fn evict(&self, pod: &ObjectKey) -> Result<(), TargetError> {
        let object = self.live(pod)?;
        eviction::evict(&self.cluster.store, &object)
            .map_err(|reason| TargetError::Kept { pod: pod.clone(), reason })
    }

    async fn patch(&self, key: &ObjectKey, patch: &Value) -> Result<Value, TargetError> {
        let live = self.live(key)?;
        let mut changed = Value::clone(&live);
        merge::patch(&mut changed, patch);
        let patched =
            api::change(&self.cluster.store, &live, changed, self.cluster.options.toleration)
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
        let running = self.running(container)?;
        let command: Vec<String> = command.iter().map(|word| (*word).to_owned()).collect();
        let failed = |code, words: String| {
            Ok(ExecOutput { code, stdout: Vec::new(), stderr: words.into_bytes() })
        };
        match running.exec(&command, &[], stdin, None).await {
            Ok(output) => Ok(output),
            Err(ExecError::NotFound(words)) => failed(127, words),
            Err(ExecError::NotPermitted(words)) => failed(126, words),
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
        let running = self.running(container)?;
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
        let (_, instance) = self.instance(container)?;
        let log = if previous {
            let name = format!(
                "previous terminated container {} of pod {}/{}",
                container.container, container.namespace, container.pod
            );
            instance.previous.ok_or(TargetError::Missing(name))?
        } else {
            instance.log
        };
        match tokio::fs::read(&log).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            other => other
                .map_err(|error| TargetError::broken(format!("reading {}", log.display()), error)),
        }
    }

    async fn follow_logs(
        &self,
        container: &ContainerRef,
    ) -> Result<Pin<Box<dyn AsyncRead + Send>>, TargetError> {
        let log = self.running(container)?.follow_log().await;
        log.map_err(|error| TargetError::broken(format!("following the log of {container}"), error))
    }

    async fn process(&self, container: &ContainerRef) -> Result<Process, TargetError> {
        let (pod, instance) = self.instance(container)?;
        let restarts = instance.restarts;
        Ok(Process {
            pod_uid: text(&pod, "/metadata/uid").to_owned(),
            restarts,
            started: alive(instance, container)?.started(),
        })
    }

    async fn kill(&self, container: &ContainerRef, how: Kill) -> Result<(), TargetError> {
        let signal = match how {
            Kill::Term => Signal::SIGTERM,
            Kill::Kill => Signal::SIGKILL,
        };
        let sent = self.running(container)?.signal(signal);
        sent.map_err(|error| {
            TargetError::broken(format!("sending {signal} to {}", container.pod), error)
        })
    }

    async fn order(&self, container: &ContainerRef, order: Order) -> Result<(), TargetError> {
        if order == Order::Remove {
            let pods = self.cluster.store.list("Pod", Some(&container.namespace));
            if let Some(pod) = pods.iter().find(|pod| text(pod, "/metadata/name") == container.pod)
            {
                self.cluster.removals.add(pod);
            }
            return Ok(());
        }
        self.cluster
            .orders
            .send_if_modified(|all| all.insert(container.clone(), order) != Some(order));
        Ok(())
    }

    async fn freeze(&self, container: &ContainerRef) -> Result<(), TargetError> {
        self.running(container)?.freeze().await.map_err(|error| not_frozen(container, error))
    }

    async fn is_frozen(&self, container: &ContainerRef) -> Result<bool, TargetError> {
        Ok(self.running(container)?.frozen())
    }

    async fn thaw(&self, container: &ContainerRef) -> Result<(), TargetError> {
        self.running(container)?.thaw().await.map_err(|error| not_frozen(container, error))
    }

    async fn cut(&self, links: &[Link], lost: Loss) -> Result<(), TargetError> {
        let mut cuts = self.cluster.cuts.lock().await;
        let wanted = cuts.with(links, lost, self).await?;
        self.cluster.network.set_cuts(&wanted.ways()).await?;
        *cuts = wanted;
        Ok(())
    }

    async fn heal(&self, links: &[Link]) -> Result<(), TargetError> {
        let mut cuts = self.cluster.cuts.lock().await;
        let wanted = cuts.without(links);
        self.cluster.network.set_cuts(&wanted.ways()).await?;
        *cuts = wanted;
        Ok(())
    }

    async fn stop_node(&self, node: &str) -> Result<(), TargetError> {
        self.known(node)?;
        if self.cluster.nodes.set_power(node, false) {
            self.kubelets.cut_power(|pod| pod.node() == node).await;
            self.cluster.store.nudge();
        }
        Ok(())
    }

    async fn start_node(&self, node: &str) -> Result<(), TargetError> {
        self.known(node)?;
        if self.cluster.nodes.set_power(node, true) {
            self.cluster.store.nudge();
        }
        Ok(())
    }

    /// Stops everything at once, keeps only volumes, and starts again: pods are recreated by their
    /// controllers (with new UIDs and addresses, as when a cluster is shut down and set up again on
    /// its disks), pods without a controller are applied again. What claims hold stays, `emptyDir`
    /// does not. Client pods are not touched.
    async fn restart_everything(&self) -> Result<(), TargetError> {
        let cluster = &self.cluster;
        let stopped_time = cluster.gate.write().await;
        let nodes: Vec<String> = cluster
            .store
            .list("Node", None)
            .iter()
            .map(|node| text(node, "/metadata/name").to_owned())
            .collect();
        for node in &nodes {
            cluster.nodes.set_power(node, false);
        }
        self.kubelets.cut_power(|pod| pod.node() != OBSERVER).await;
        let mut bare = Vec::new();
        for pod in cluster.store.list("Pod", None) {
            if text(&pod, "/spec/nodeName") == OBSERVER {
                continue;
            }
            if json::controller(&pod).is_none() && pods::is_active(&pod) {
                bare.push(again(&pod));
            }
            cluster.store.remove(&json::key(&pod));
        }
        for pod in bare {
            pods::create(&cluster.store, pod, cluster.options.toleration)
                .map_err(|refusal| TargetError::broken("recreating a pod", refusal))?;
        }
        for node in &nodes {
            cluster.nodes.set_power(node, true);
        }
        drop(stopped_time);
        cluster.store.nudge();
        Ok(())
    }

    /// Made at the first call, on the node that no fault reaches.
    async fn client(&self, namespace: &str) -> Result<ContainerRef, TargetError> {
        let (container, (label, value)) = (ContainerRef::of_client(namespace), CLIENT_LABEL);
        self.client_with_labels(&container, &json!({ label: value })).await.map(|()| container)
    }

    async fn client_with_labels(
        &self,
        container: &ContainerRef,
        labels: &Value,
    ) -> Result<(), TargetError> {
        let (namespace, store) = (&container.namespace, &self.cluster.store);
        let key = key_of("Pod", namespace, &container.pod);
        if store.get(&key).is_none() {
            let pod = json!({
                "apiVersion": "v1", "kind": "Pod",
                "metadata": { "name": container.pod, "namespace": namespace, "labels": labels },
                "spec": { "nodeName": OBSERVER, "terminationGracePeriodSeconds": 1, "enableServiceLinks": false,
                    "containers": [{ "name": container.container, "image": CLIENT_IMAGE }] }
            });
            match pods::create(store, pod, self.cluster.options.toleration) {
                Ok(_) | Err(Refusal::AlreadyExists(_)) => {}
                Err(refusal) => return Err(refused(&key, &refusal)),
            }
        }
        Until::within(CLIENT_LIMIT)
            .on(store.state_changes())
            .met("the client pod to be ready", || async {
                let pod = self.live(&key)?;
                if let Some(obstacle) = permanent_obstacle(&pod, &container.container, RESTARTS) {
                    return Err(TargetError::broken(
                        "starting the client pod",
                        io::Error::other(obstacle.words),
                    ));
                }
                Ok(if pods::is_ready(&pod) {
                    Look::Ready(())
                } else {
                    Look::NotYet(
                        json::condition(&pod, "Ready").unwrap_or(&pod["status"]).to_string(),
                    )
                })
            })
            .await
    }

    async fn new_volumes_belong_to_root(&self) -> Result<(), TargetError> {
        // As if the cluster had been set up with disks in the place of directories; what is
        // provisioned already stays as it is.
        for class in self
            .cluster
            .store
            .list("StorageClass", None)
            .iter()
            .filter(|class| class["provisioner"] == LOCAL_PATH)
        {
            self.cluster
                .store
                .update(&json::key(class), |class| class["provisioner"] = DISK.into());
        }
        Ok(())
    }

    async fn room(&self) -> Result<u64, TargetError> {
        capacity::free_bytes(node::run_directory())
    }

    async fn enforce_memory_limits(&self) -> Result<(), TargetError> {
        Ok(())
    }

    fn skip_waits(&self, skip: crate::targets::Skip) {
        *self.cluster.skip.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = skip;
        self.cluster
            .skipped_until
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
            .clear();
    }

    fn skipped_until(&self, pod: &ObjectKey) -> Option<std::time::Instant> {
        self.cluster
            .skipped_until
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
            .get(pod)
            .copied()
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
        let volume = storage::InMemory::around(&self.source_of(container, directory)?);
        Ok(Box::new(volume.ok_or_else(|| {
            TargetError::Missing(format!("resizable volume at {directory} in {container}"))
        })?))
    }

    async fn watch_disk(
        &self,
        container: &ContainerRef,
        directory: &str,
    ) -> Result<watch::Receiver<Disk>, TargetError> {
        let (source, (pod, _)) = (self.source_of(container, directory)?, self.instance(container)?);
        let shares = |other: &Running| {
            other.mounts().iter().any(|mount| {
                !mount.read_only
                    && (mount.source.starts_with(&source) || source.starts_with(&mount.source))
            })
        };
        let containers = self
            .kubelets
            .pod(text(&pod, "/metadata/uid"))
            .map(|pod| pod.running())
            .unwrap_or_default();
        let pids: Vec<i32> = containers
            .into_iter()
            .filter(shares)
            .flat_map(|running| running.processes())
            .map(|process| process.pid)
            .collect();
        power::watch(&source, &pids)
            .await
            .map_err(|error| TargetError::broken(format!("tracing {container}"), error))
    }

    /// Twice nsenter: the first enters the node, where the second finds the container's process
    /// under the number that it has here. As root of the container, who sees more than its user
    /// does.
    async fn shell(&self, container: &ContainerRef) -> Result<String, TargetError> {
        let pid = self.running(container)?.pid();
        nsenter().map_err(|reason| Unsupported { capability: Capability::Shell, reason })?;
        let node = node::outside().ok_or_else(|| {
            TargetError::broken(
                "naming the node",
                io::Error::other("its number outside is unknown"),
            )
        })?;
        Ok(format!(
            "nsenter --preserve-credentials -U -m -p -t {node} nsenter -m -u -i -n -p -t {pid} sh"
        ))
    }

    async fn down(&self) -> Result<(), TargetError> {
        self.tasks.lock().await.shutdown().await;
        self.kubelets.end().await;
        let (name, has_mounts) = (
            self.cluster.options.name.clone(),
            self.cluster.resizable_volumes.load(Ordering::Relaxed),
        );
        let removed = tokio::task::spawn_blocking(move || {
            if has_mounts { storage::remove_with_mounts(&name) } else { storage::remove(&name) }?;
            match std::fs::remove_dir_all(kubelet::logs(&name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                other => other,
            }
        });
        let removed = removed.await.map_err(io::Error::other).flatten();
        removed
            .map_err(|error| TargetError::broken("removing the cluster's volumes and logs", error))
    }
}

impl LocalTarget {
    fn live(&self, key: &ObjectKey) -> Result<Arc<Value>, TargetError> {
        self.cluster.store.get(key).ok_or_else(|| TargetError::Missing(key.to_string()))
    }

    fn instance(&self, container: &ContainerRef) -> Result<(Arc<Value>, Instance), TargetError> {
        let ContainerRef { namespace, pod, container } = container;
        let object = self.cluster.store.get(&key_of("Pod", namespace, pod));
        let object =
            object.ok_or_else(|| TargetError::Missing(format!("pod {namespace}/{pod}")))?;
        let runtime = self.kubelets.pod(text(&object, "/metadata/uid"));
        let instance = runtime.and_then(|runtime| runtime.container(container));
        instance.map(|instance| (object, instance)).ok_or_else(|| {
            TargetError::Missing(format!("container {container} of pod {namespace}/{pod}"))
        })
    }

    fn running(&self, container: &ContainerRef) -> Result<Running, TargetError> {
        alive(self.instance(container)?.1, container)
    }

    /// Where the volume that holds a directory of the container is on this machine.
    fn source_of(&self, container: &ContainerRef, directory: &str) -> Result<PathBuf, TargetError> {
        let running = self.running(container)?;
        let mount =
            running.mounts().iter().rfind(|mount| Path::new(directory).starts_with(&mount.target));
        mount
            .map(|mount| mount.source.clone())
            .ok_or_else(|| TargetError::Missing(format!("volume at {directory} in {container}")))
    }

    fn known(&self, node: &str) -> Result<(), TargetError> {
        if self.cluster.nodes.has(node) && node != OBSERVER {
            Ok(())
        } else {
            Err(TargetError::Missing(format!("node {node}")))
        }
    }
}

fn refused(key: &ObjectKey, refusal: &Refusal) -> TargetError {
    TargetError::Refused {
        key: key.clone(),
        place: Place::of_file("(no file)"),
        reason: refusal.to_string(),
    }
}

fn alive(instance: Instance, container: &ContainerRef) -> Result<Running, TargetError> {
    instance
        .running
        .filter(|running| running.exit().is_none())
        .ok_or_else(|| not_running(container))
}

fn not_running(container: &ContainerRef) -> TargetError {
    let ContainerRef { namespace, pod, container } = container;
    TargetError::Missing(format!("running container {container} of pod {namespace}/{pod}"))
}

fn not_frozen(container: &ContainerRef, error: FreezeError) -> TargetError {
    match error {
        FreezeError::NotRunning => not_running(container),
        FreezeError::TimedOut(timed_out) => timed_out.into(),
        FreezeError::Signal(error) => {
            TargetError::broken(format!("stopping the processes of {}", container.pod), error)
        }
    }
}

/// Why no shell can be opened from outside, if so.
fn nsenter() -> Result<(), String> {
    which::which("nsenter")
        .map(drop)
        .map_err(|_| "nsenter is not installed (package util-linux)".into())
}

/// The pod as it was applied, without what the cluster added.
fn again(pod: &Value) -> Value {
    let mut again = pod.clone();
    if let Some(fields) = again.as_object_mut() {
        fields
            .retain(|name, _| matches!(name.as_str(), "apiVersion" | "kind" | "metadata" | "spec"));
    }
    if let Some(metadata) = again["metadata"].as_object_mut() {
        metadata.retain(|name, _| {
            matches!(name.as_str(), "name" | "namespace" | "labels" | "annotations")
        });
    }
    if let Some(spec) = again["spec"].as_object_mut() {
        spec.shift_remove("nodeName");
    }
    again
}
