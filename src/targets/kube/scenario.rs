//! The part of a cluster that one scenario has for itself: namespaces and objects under names of
//! its own, and the verbs on them.

use super::{
    access::Access,
    cluster::Cluster,
    error::{broken, kept, refused},
    images::out_of_reach,
    journal::{Debt, Healing},
    kinds::Kind,
    names::Names,
    probe::decided,
    watches::Watches,
    workers::{is_apart, leaves_a_control_plane},
};
use crate::{
    manifest::{Object, ObjectKey, Place, json},
    targets::{
        Applied, Attached, Capability, ContainerRef, ExecOutput, Kill, Link, Loss, Process, Target,
        TargetError, Unsupported, links::Cuts, schedulable, status::ContainerStatus,
    },
};
use async_trait::async_trait;
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api,
    api::{DeleteParams, EvictParams, Patch, PatchParams},
};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::Ordering},
    time::{Duration, SystemTime},
};
use tokio::{
    io::AsyncRead,
    sync::{self, OwnedRwLockReadGuard, OwnedRwLockWriteGuard, watch},
};
use tokio_util::sync::CancellationToken;

/// A scenario on a cluster.
pub(super) struct Scenario {
    pub(super) cluster: Arc<Cluster>,
    pub(super) names: Names,
    pub(super) watches: Watches,
    held: Mutex<Held>,
    /// The links that are cut; held while nodes learn of a change.
    pub(super) cuts: sync::Mutex<Cuts>,
    pub(super) share: Share,
}

/// What this scenario has made, changed and heard.
#[derive(Default)]
pub(super) struct Held {
    /// Namespaces, as the manifests name them.
    pub(super) namespaces: BTreeSet<String>,
    /// Objects that are in no namespace: kind and name on the cluster.
    pub(super) objects: BTreeSet<(String, String)>,
    /// The events that a namespace of `--namespace` already had, about objects of the same names:
    /// uids.
    pub(super) events_before: BTreeSet<String>,
    /// What is to be put back, in the order in which it was changed.
    pub(super) disturbed: Vec<(Debt, Healing)>,
    /// What containers wrote that were ended.
    pub(super) heard: BTreeMap<ContainerRef, Arc<Mutex<Vec<u8>>>>,
    /// The node and the id of each frozen container. The API server forgets both when their pod is
    /// deleted.
    frozen: BTreeMap<ContainerRef, (String, String)>,
    /// It has asked how much data there is room for.
    pub(super) fills_volumes: bool,
    /// Ends what goes through an API server that loses its power.
    pub(super) power_cut: CancellationToken,
}

/// How the cluster is used; given back when this is dropped.
pub(super) enum Share {
    WithOthers { _guard: OwnedRwLockReadGuard<()> },
    Alone { _guard: OwnedRwLockWriteGuard<()> },
}

impl Cluster {
    /// A place of its own for a scenario; one that disturbs the cluster waits until it is alone
    /// there, and the others wait for it. In the one namespace that was lent each is alone.
    pub async fn scenario(self: &Arc<Self>, alone: bool) -> Arc<dyn Target> {
        let number = self.scenarios.fetch_add(1, Ordering::Relaxed);
        let (gate, lent) = (Arc::clone(&self.gate), self.given.lent.clone());
        let share = if alone || lent.is_some() {
            Share::Alone { _guard: gate.write_owned().await }
        } else {
            Share::WithOthers { _guard: gate.read_owned().await }
        };
        Arc::new(Scenario {
            cluster: Arc::clone(self),
            names: Names::new(&self.run, number).within(lent),
            watches: Watches::default(),
            held: Mutex::default(),
            cuts: sync::Mutex::default(),
            share,
        })
    }
}

impl Scenario {
    pub(super) fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The name on the cluster of a namespace of this scenario.
    pub(super) fn namespace(&self, name: &str) -> Option<String> {
        self.held().namespaces.contains(name).then(|| self.names.namespace(name))
    }

    /// Kills the frozen containers of a deleted pod. A kubelet takes several seconds for that.
    async fn kill_frozen(&self, pod: &ObjectKey) {
        let is_in_pod = |container: &ContainerRef| {
            container.namespace == pod.namespace && container.pod == pod.name
        };
        let frozen: Vec<_> =
            self.held().frozen.extract_if(.., |container, _| is_in_pod(container)).collect();
        let kills = frozen
            .iter()
            .map(|(_, (node, id))| async move { self.nodes()?.signal(node, id, Kill::Kill).await });
        for error in join_all(kills).await.into_iter().filter_map(Result::err) {
            // The deletion has succeeded, even if the node is off.
            if !matches!(error, TargetError::Missing(_)) {
                tracing::warn!(%error, "a frozen container of {pod} is left to its kubelet");
            }
        }
    }

    /// Where an object is: its kind, its namespace on the cluster and its name there. `None` where
    /// it can be nowhere.
    fn find(&self, key: &ObjectKey) -> Option<(&Kind, String, String)> {
        let kind = self.cluster.kinds.named(&key.kind)?;
        if key.kind == "Namespace" {
            return self.namespace(&key.name).map(|name| (kind, String::new(), name));
        }
        if kind.namespaced {
            return self
                .namespace(&key.namespace)
                .map(|namespace| (kind, namespace, key.name.clone()));
        }
        Some((kind, String::new(), self.names.cluster_scoped(&key.kind, &key.name)))
    }
}

#[async_trait]
impl Target for Scenario {
    fn name(&self) -> &'static str {
        self.cluster.given.target
    }

    async fn capability(&self, capability: Capability) -> Result<(), TargetError> {
        let lacks = |reason: String| Unsupported { capability: capability.clone(), reason };
        let found = match &capability {
            Capability::MemoryLimit => self.cluster.probed().await?.memory,
            Capability::RunAsUser => self.cluster.probed().await?.user,
            Capability::NodeFaults => {
                self.nodes()?;
                return self.may_disturb(capability);
            }
            Capability::Nodes(wanted) => {
                schedulable::enough(&self.list("Node", None).await?, *wanted).map_err(|few| {
                    format!("{few}; a cluster gets more as ci/kind.yaml and ci/k3d.yaml show")
                })
            }
            Capability::NetworkPolicies => decided(self.cluster.policies().await)?,
            Capability::DisruptionBudgets => decided(self.cluster.budgets().await)?,
            Capability::Partition => self.can_cut().await?,
            Capability::StorageClasses if self.cluster.given.nodes.is_some() => Ok(()),
            Capability::StorageClasses => {
                Err("others use this cluster and its storage classes".into())
            }
            Capability::VolumeExpansion => {
                let grows = self
                    .list("StorageClass", None)
                    .await?
                    .iter()
                    .any(|class| class["allowVolumeExpansion"] == true);
                if grows {
                    Ok(())
                } else {
                    Err("none of its classes allows volumes to grow".into())
                }
            }
            Capability::SharedStorage => Err("whether a volume follows its pod is known only of \
                                              classes that are bound to nodes"
                .into()),
            Capability::RootOwnedVolumes => {
                Err("its storage makes directories that everybody may write".into())
            }
            Capability::PowerLoss => Err("a killed process keeps its node's page cache".into()),
            Capability::Shell => {
                which::which("kubectl").map(drop).map_err(|_| "kubectl is not installed".into())
            }
            Capability::Program(image) => self.cluster.has_image(image, "").await?.map(|_| ()),
            Capability::Field(field) => Err(format!("{field} is not supported here")),
        };
        Ok(found.map_err(lacks)?)
    }

    async fn limit_hit(&self) -> Option<Unsupported> {
        match self.list("Pod", None).await {
            Ok(pods) => pods.iter().find_map(out_of_reach),
            Err(error) => {
                tracing::warn!(%error, "the pods cannot be checked for failed pulls");
                None
            }
        }
    }

    fn has_late_policies(&self) -> bool {
        // Only a cluster of ours is known to have the client image of this build, which waits for
        // them.
        self.cluster.given.nodes.is_some()
    }

    async fn room(&self) -> Result<u64, TargetError> {
        self.nodes().map_err(|_| crate::targets::capacity::no_room())?;
        self.held().fills_volumes = true;
        crate::targets::capacity::free_bytes(&std::env::temp_dir())
    }

    async fn apply(&self, objects: &[Object]) -> Result<Applied, TargetError> {
        self.apply_all(objects).await
    }

    async fn get(&self, key: &ObjectKey) -> Result<Option<Value>, TargetError> {
        let Some((kind, namespace, name)) = self.find(key) else { return Ok(None) };
        if key.kind == "Namespace" && self.cluster.given.lent.is_some() {
            return Ok(Some(active(&key.name)));
        }
        let object = self.watches.get(kind, &namespace, &name).await?;
        Ok(object.map(|object| self.names.incoming(Value::clone(&object))))
    }

    async fn list(&self, kind: &str, namespace: Option<&str>) -> Result<Vec<Value>, TargetError> {
        let Some(kind) = self.cluster.kinds.named(kind) else { return Ok(Vec::new()) };
        if kind.resource.kind == "Namespace" && self.cluster.given.lent.is_some() {
            return Ok(self.held().namespaces.iter().map(|name| active(name)).collect());
        }
        if !kind.namespaced {
            let all = self.watches.list(kind, "").await?;
            let seen =
                all.iter().filter(|object| self.names.is_visible(object) && !is_apart(object));
            return Ok(seen.map(|object| self.names.incoming(Value::clone(object))).collect());
        }
        let namespaces: Vec<String> = match namespace {
            Some(namespace) => self.namespace(namespace).into_iter().collect(),
            None => self.held().namespaces.iter().map(|name| self.names.namespace(name)).collect(),
        };
        let mut found = Vec::new();
        for namespace in namespaces {
            let all = self.watches.list(kind, &namespace).await?;
            let held = self.held();
            let now = all
                .iter()
                .filter(|object| !held.events_before.contains(json::text(object, "/metadata/uid")));
            found.extend(now.map(|object| self.names.incoming(Value::clone(object))));
        }
        Ok(found)
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.watches.changes()
    }

    async fn delete(&self, key: &ObjectKey, grace: Option<Duration>) -> Result<(), TargetError> {
        let (kind, namespace, name) =
            self.find(key).ok_or_else(|| TargetError::Missing(key.to_string()))?;
        if self.is_of_the_cluster(kind, key, &name) {
            return Err(not_ours(key));
        }
        self.may_change(kind, key, &namespace).await?;
        let mut parameters = DeleteParams::background();
        parameters.grace_period_seconds =
            grace.map(|grace| u32::try_from(grace.as_secs()).unwrap_or(u32::MAX));
        let deleted = kind.api(&namespace).delete(&name, &parameters).await.map_err(refused(
            key,
            &Place::default(),
            &self.names,
        ))?;
        // With its grace period over at once, the object in the answer is the one that is gone.
        let at_once = grace == Some(Duration::ZERO);
        if at_once && key.kind == "Pod" {
            self.kill_frozen(key).await;
        }
        let (gone, version) = deleted.either(
            |object| (object.metadata.uid.filter(|_| at_once), object.metadata.resource_version),
            |status| (status.details.map(|details| details.uid), None),
        );
        match gone {
            Some(uid) => self.watches.gone(kind, &namespace, &name, &uid.into()).await,
            None => self.watches.seen(kind, &namespace, version.as_deref()).await,
        }
    }

    async fn evict(&self, pod: &ObjectKey) -> Result<(), TargetError> {
        let namespace =
            self.namespace(&pod.namespace).ok_or_else(|| TargetError::Missing(pod.to_string()))?;
        let pods: Api<Pod> = Api::namespaced(self.cluster.client.clone(), &namespace);
        let kind = self.cluster.kind("Pod")?;
        self.may_change(kind, pod, &namespace).await?;
        // The answer has no version to wait for.
        let before = self.watches.get(kind, &namespace, &pod.name).await?;
        pods.evict(&pod.name, &EvictParams::default()).await.map_err(kept(pod, &self.names))?;
        let Some(before) = before else { return Ok(()) };
        self.watches.ending(kind, &namespace, &pod.name, &before["metadata"]["uid"]).await
    }

    async fn patch(&self, key: &ObjectKey, patch: &Value) -> Result<Value, TargetError> {
        let (kind, namespace, name) =
            self.find(key).ok_or_else(|| TargetError::Missing(key.to_string()))?;
        let of_the_cluster = self.is_of_the_cluster(kind, key, &name);
        if of_the_cluster {
            self.will_change_the_cluster(key, patch).await?;
        }
        self.may_change(kind, key, &namespace).await?;
        let done =
            kind.api(&namespace).patch(&name, &PatchParams::default(), &Patch::Merge(patch)).await;
        let done = done.map_err(refused(key, &Place::default(), &self.names))?;
        self.watches.seen(kind, &namespace, done.metadata.resource_version.as_deref()).await?;
        let done = kind.json(&done);
        if of_the_cluster {
            self.has_changed_the_cluster(&done)?;
        }
        Ok(self.names.incoming(done))
    }

    async fn exec(
        &self,
        container: &ContainerRef,
        command: &[&str],
        stdin: &[u8],
    ) -> Result<ExecOutput, TargetError> {
        self.run(container, command, stdin).await
    }

    async fn attach(
        &self,
        container: &ContainerRef,
        command: &[&str],
    ) -> Result<Attached, TargetError> {
        self.start(container, command).await
    }

    async fn logs(&self, container: &ContainerRef, previous: bool) -> Result<Vec<u8>, TargetError> {
        self.read_logs(container, previous).await
    }

    async fn follow_logs(
        &self,
        container: &ContainerRef,
    ) -> Result<Pin<Box<dyn AsyncRead + Send>>, TargetError> {
        self.stream_logs(container).await
    }

    async fn process(&self, container: &ContainerRef) -> Result<Process, TargetError> {
        let pod = self.pod_of_running(container).await?;
        let status = ContainerStatus::of(&pod, &container.container);
        Ok(Process {
            pod_uid: json::text(&pod, "/metadata/uid").to_owned(),
            restarts: u32::try_from(status.restarts).unwrap_or(0),
            started: status.running_since().unwrap_or(SystemTime::UNIX_EPOCH),
        })
    }

    async fn kill(&self, container: &ContainerRef, how: Kill) -> Result<(), TargetError> {
        let (node, id) = self.on_node(container).await?;
        self.remember_log(container).await?;
        self.nodes()?.signal(&node, &id, how).await
    }

    async fn freeze(&self, container: &ContainerRef) -> Result<(), TargetError> {
        let (node, id) = self.on_node(container).await?;
        self.nodes()?.hold(&node, &id, true).await?;
        self.held().frozen.insert(container.clone(), (node, id));
        Ok(())
    }

    async fn is_frozen(&self, container: &ContainerRef) -> Result<bool, TargetError> {
        let (node, id) = self.on_node(container).await?;
        self.nodes()?.is_held(&node, &id).await
    }

    async fn thaw(&self, container: &ContainerRef) -> Result<(), TargetError> {
        let (node, id) = self.on_node(container).await?;
        self.held().frozen.remove(container);
        self.nodes()?.hold(&node, &id, false).await
    }

    async fn cut(&self, links: &[Link], lost: Loss) -> Result<(), TargetError> {
        self.capability(Capability::Partition).await?;
        let mut cuts = self.cuts.lock().await;
        let wanted = cuts.with(links, lost, self).await?;
        self.cut_instead(&mut cuts, wanted).await
    }

    async fn heal(&self, links: &[Link]) -> Result<(), TargetError> {
        let mut cuts = self.cuts.lock().await;
        let wanted = cuts.without(links);
        self.cut_instead(&mut cuts, wanted).await
    }

    async fn stop_node(&self, node: &str) -> Result<(), TargetError> {
        if !leaves_a_control_plane(&self.machines().await?, node) {
            let reason = format!(
                "node {node} runs the API server as well; ci/kind.yaml and ci/k3d.yaml make \
                 clusters that keep pods away from it"
            );
            return Err(Unsupported { capability: Capability::NodeFaults, reason }.into());
        }
        self.take_power(&[node]).await
    }

    async fn start_node(&self, node: &str) -> Result<(), TargetError> {
        // All nodes that were stopped with it get their power back as well.
        self.repair_pending(|healing| matches!(healing, Healing::StartNodes { nodes } if nodes.iter().any(|stopped| stopped == node))).await
    }

    async fn restart_everything(&self) -> Result<(), TargetError> {
        self.restart_nodes().await
    }

    async fn client(&self, namespace: &str) -> Result<ContainerRef, TargetError> {
        let (container, (label, value)) =
            (ContainerRef::of_client(namespace), crate::targets::CLIENT_LABEL);
        self.client_pod(&container, &serde_json::json!({ label: value })).await.map(|()| container)
    }

    async fn client_with_labels(
        &self,
        container: &ContainerRef,
        labels: &Value,
    ) -> Result<(), TargetError> {
        self.client_pod(container, labels).await
    }

    fn host(&self, name: &str) -> String {
        self.names.host(name)
    }

    async fn shell(&self, container: &ContainerRef) -> Result<String, TargetError> {
        self.capability(Capability::Shell).await?;
        let namespace = self
            .namespace(&container.namespace)
            .ok_or_else(|| TargetError::Missing(container.to_string()))?;
        let Access { kubeconfig, context } = &self.cluster.given.access;
        let (pod, name) = (&container.pod, &container.container);
        Ok(format!(
            "kubectl --kubeconfig {} --context {context} exec -it -n {namespace} {pod} -c {name} \
             -- sh",
            kubeconfig.display()
        ))
    }

    async fn down(&self) -> Result<(), TargetError> {
        if let Err(error) = self.leave_volumes().await {
            tracing::debug!("the volumes go with their claims: {error:#}");
        }
        let namespaces = take(&mut self.held().namespaces);
        let objects = take(&mut self.held().objects);
        let mut first = self.put_back().await;
        match self.cluster.lent_namespace() {
            Some(lent) => {
                let [_, (label, value)] = self.names.labels();
                let emptied = lent.empty(&format!("{label}={value}")).await;
                first =
                    first.and(emptied.map_err(|error| broken("taking the scenario down", error)));
            }
            None => {
                for namespace in &namespaces {
                    first = first.and(self.cluster.let_go(&self.names.namespace(namespace)).await);
                }
            }
        }
        for (kind, name) in objects {
            first = first.and(self.cluster.leave(&kind, &name).await);
        }
        first
    }
}

impl Scenario {
    /// In a namespace that was lent, an object is this scenario's to change that bears its labels
    /// or was made by one that does.
    async fn may_change(
        &self,
        kind: &Kind,
        key: &ObjectKey,
        namespace: &str,
    ) -> Result<(), TargetError> {
        if self.cluster.given.lent.is_none() || !kind.namespaced {
            return Ok(());
        }
        let (mut kind, mut name) = (kind, key.name.clone());
        loop {
            let Some(there) = self.watches.get(kind, namespace, &name).await? else {
                return Ok(());
            };
            if self.names.is_ours(&there) {
                return Ok(());
            }
            let maker = json::controller(&there).ok_or_else(|| not_ours(key))?;
            kind = self.cluster.kinds.of(maker).ok_or_else(|| not_ours(key))?;
            json::text(maker, "/name").clone_into(&mut name);
        }
    }

    /// Whether an object belongs to the whole cluster and not to this scenario.
    fn is_of_the_cluster(&self, kind: &Kind, key: &ObjectKey, name: &str) -> bool {
        !kind.namespaced
            && key.kind != "Namespace"
            && !self.held().objects.contains(&(key.kind.clone(), name.to_owned()))
    }
}

/// A namespace as it is found that was lent.
fn active(name: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name }, "status": { "phase": "Active" } })
}

pub(super) fn not_ours(key: &ObjectKey) -> TargetError {
    broken(
        format!("changing {key}"),
        anyhow::anyhow!("it belongs to others and not to this scenario"),
    )
}
