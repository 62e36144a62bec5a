//! Implements [`Target`] for one scenario on a Kubernetes cluster.
//!
//! Scenarios share the cluster, so each one gets its own copies of the manifests' namespaces and
//! cluster-scoped objects, under unique names. Steps only see the names from the manifests:
//! [`NameTranslator`] translates in both directions.
//!
//! With `--namespace`, the user lends the run one existing namespace (`info.lent`), and all objects
//! go there. `info.nodes` is `Some` only on kind and k3d, whose nodes the run controls.

use super::{
    cluster::Cluster,
    error::{classify_eviction_error, classify_request_error, cluster_failure},
    fence::{self, NetworkState},
    guest::DeclaredStorage,
    host_folders::HostFolders,
    images::unreachable_image,
    journal::{Debt, RepairAction},
    kinds::ServedKind,
    names::NameTranslator,
    probe::probe_verdict,
    watches::Watches,
    workers::{control_plane_survives, is_reserved_node},
};
use async_trait::async_trait;
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api,
    api::{DeleteParams, EvictParams, Patch, PatchParams},
};
use redis_conformance_base::{
    assumption::{Assumption, ProposedVerdict},
    capability::Capability,
};
use redis_conformance_manifest::{Object, ObjectKey, Place, is_built_in, json};
use redis_conformance_target::{
    Applied, Attached, CLIENT_LABEL, ContainerRef, ExecOutput, ForeignServer, Kill, Link, Loss,
    OwnAddresses, Process, Signalled, Target, TargetError, Unsupported, capacity, links::CutLinks,
    schedulable, status::ContainerStatus,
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

/// The [`Target`] of one scenario on a cluster.
pub(super) struct ClusterScenario {
    pub(super) cluster: Arc<Cluster>,
    pub(super) names: NameTranslator,
    pub(super) host_folders: HostFolders,
    pub(super) watches: Watches,
    state: Mutex<ClusterScenarioState>,
    /// The network links between pods that the scenario has made to drop packets. The lock is held
    /// while the nodes apply a change.
    pub(super) cuts: sync::Mutex<CutLinks>,
    /// Keeps other scenarios out if this one needs the cluster to itself.
    pub(super) cluster_lock: ClusterLock,
}

/// The objects, faults and logs that a scenario keeps track of.
#[derive(Default)]
pub(super) struct ClusterScenarioState {
    /// The scenario's namespaces, by their names in the manifests.
    pub(super) namespaces: BTreeSet<String>,
    /// The scenario's cluster-scoped objects, by kind and name on the cluster.
    pub(super) cluster_scoped_objects: BTreeSet<(String, String)>,
    /// The `apiVersion` in which the scenario has applied each kind.
    pub(super) api_versions: BTreeMap<String, String>,
    /// The UIDs of the events that the namespace of `--namespace` had before this scenario. They
    /// are about earlier objects of the same names.
    pub(super) earlier_event_uids: BTreeSet<String>,
    /// The storage classes and volumes of the manifests. An existing cluster gets none of them.
    pub(super) declared_storage: DeclaredStorage,
    /// The workloads that run a Redis or a Sentinel on an existing cluster, and their claims.
    pub(super) servers: BTreeSet<ObjectKey>,
    /// The names of the scenario's volumes that their class would keep.
    pub(super) retained_volumes: BTreeSet<String>,
    /// The changes to the cluster that must be undone, oldest first, each with its id in the run's
    /// journal.
    pub(super) pending_repairs: Vec<(Debt, RepairAction)>,
    /// The pods whose processes the scenario may kill or freeze.
    pub(super) signalled: Option<Signalled>,
    /// The recorded logs of containers that the scenario has killed.
    pub(super) recorded_logs: BTreeMap<ContainerRef, Arc<Mutex<Vec<u8>>>>,
    /// The node and the ID of each frozen container. The API server forgets both when the pod is
    /// deleted.
    pub(super) frozen: BTreeMap<ContainerRef, ContainerOnNode>,
    /// Whether the scenario has asked how much space there is for data, and so may fill its
    /// volumes. If so, they are deleted when it ends, and not left until the cluster is deleted.
    pub(super) fills_volumes: bool,
    pub(super) network: NetworkState,
    /// Cancelled when the API server loses power, to end the streams that go through it.
    pub(super) power_cut: CancellationToken,
}

/// Identifies a container to the container runtime of its node.
pub(super) struct ContainerOnNode {
    pub(super) node: String,
    /// The runtime's ID of the container.
    pub(super) id: String,
}

/// A scenario's shared or exclusive lock on the cluster. Dropping it releases the lock.
pub(super) enum ClusterLock {
    Shared { _guard: OwnedRwLockReadGuard<()> },
    Exclusive { _guard: OwnedRwLockWriteGuard<()> },
}

/// Where an object of the manifests is on the cluster.
struct ObjectLocation<'a> {
    kind: &'a ServedKind,
    /// Empty for a cluster-scoped object.
    namespace: String,
    name: String,
}

impl Cluster {
    /// Returns the target for a new scenario.
    ///
    /// A scenario that disrupts the cluster sets `alone`: it waits until no other scenario runs,
    /// and later scenarios wait for it. With `--namespace`, every scenario runs alone.
    pub async fn scenario(self: &Arc<Self>, alone: bool) -> Arc<dyn Target> {
        let number = self.next_scenario_number.fetch_add(1, Ordering::Relaxed);
        let fixed_namespace = self.info.lent.clone();

        let sharing_lock = Arc::clone(&self.sharing_lock);
        let held_lock = if alone || fixed_namespace.is_some() {
            ClusterLock::Exclusive { _guard: sharing_lock.write_owned().await }
        } else {
            ClusterLock::Shared { _guard: sharing_lock.read_owned().await }
        };

        Arc::new(ClusterScenario {
            cluster: Arc::clone(self),
            names: NameTranslator::new(&self.run_id, number).with_fixed_namespace(fixed_namespace),
            host_folders: HostFolders::new(&self.run_id, number),
            watches: Watches::default(),
            state: Mutex::default(),
            cuts: sync::Mutex::default(),
            cluster_lock: held_lock,
        })
    }
}

impl ClusterScenario {
    pub(super) fn state(&self) -> MutexGuard<'_, ClusterScenarioState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the name that a namespace of the manifests has on the cluster, or `None` if the
    /// scenario does not have that namespace.
    pub(super) fn namespace_on_cluster(&self, name: &str) -> Option<String> {
        self.state().namespaces.contains(name).then(|| self.names.namespace(name))
    }

    /// Returns a live object as steps see it: with the names of the manifests, and without what
    /// closes its network.
    pub(super) fn to_manifest_view(&self, live: &Value) -> Value {
        self.names.to_manifest_names(fence::as_written(live.clone()))
    }

    /// Returns the kind of this name. Among custom kinds of the same name, it is the one that the
    /// scenario has applied.
    fn kind_named(&self, name: &str) -> Option<&ServedKind> {
        let preferred = self.cluster.kinds.named(name)?;
        if is_built_in(&preferred.resource.api_version) {
            return Some(preferred);
        }

        let applied = json!({ "apiVersion": self.state().api_versions.get(name), "kind": name });
        self.cluster.kinds.for_object(&applied).or(Some(preferred))
    }

    /// Returns where an object would be on the cluster. Returns `None` if the cluster does not
    /// serve its kind, or the scenario does not have its namespace.
    fn locate(&self, key: &ObjectKey) -> Option<ObjectLocation<'_>> {
        let kind = self.kind_named(&key.kind)?;
        if key.kind == "Namespace" {
            let name = self.namespace_on_cluster(&key.name)?;
            return Some(ObjectLocation { kind, namespace: String::new(), name });
        }
        if kind.namespaced {
            let namespace = self.namespace_on_cluster(&key.namespace)?;
            return Some(ObjectLocation { kind, namespace, name: key.name.clone() });
        }

        let name = self.names.cluster_scoped(&key.kind, &key.name);
        Some(ObjectLocation { kind, namespace: String::new(), name })
    }

    /// Lists the objects of a cluster-scoped kind. Leaves out the objects of other scenarios, and
    /// the nodes that are reserved for the control plane or for the test's clients.
    async fn list_cluster_scoped(&self, kind: &ServedKind) -> Result<Vec<Value>, TargetError> {
        let objects = self.watches.list(kind, "").await?;
        let visible = objects
            .iter()
            .filter(|object| self.names.is_visible(object) && !is_reserved_node(object));
        Ok(visible.map(|object| self.names.to_manifest_names(Value::clone(object))).collect())
    }

    /// Lists the objects of a kind in a namespace on the cluster, except events from before this
    /// scenario and the objects that close the network.
    async fn list_namespaced(
        &self,
        kind: &ServedKind,
        namespace: &str,
    ) -> Result<Vec<Value>, TargetError> {
        let objects = self.watches.list(kind, namespace).await?;
        let old_events = &self.state().earlier_event_uids;
        let current = objects
            .iter()
            .filter(|object| !old_events.contains(json::text(object, "/metadata/uid")))
            .filter(|object| !fence::is_own_object(object));
        Ok(current.map(|object| self.to_manifest_view(object)).collect())
    }

    async fn find_limit(&self) -> Result<Option<Unsupported>, TargetError> {
        let pods = self.list("Pod", None).await?;
        match pods.iter().find_map(unreachable_image) {
            None if self.cluster.is_existing() => self.lack_of_room(&pods).await,
            missing_image => Ok(missing_image),
        }
    }

    /// Checks that a storage class allows volume expansion. The inner error says that none does.
    async fn check_volume_expansion(&self) -> Result<Result<(), String>, TargetError> {
        let classes = self.list("StorageClass", None).await?;
        if classes.iter().any(|class| class["allowVolumeExpansion"] == true) {
            Ok(Ok(()))
        } else {
            Ok(Err("none of its classes allows volumes to grow".into()))
        }
    }

    /// Fails if the scenario may not change an object in the namespace of `--namespace`. There, the
    /// object or one of its controlling owners must have the scenario's labels.
    async fn ensure_may_change(
        &self,
        kind: &ServedKind,
        key: &ObjectKey,
        namespace: &str,
    ) -> Result<(), TargetError> {
        if self.cluster.info.lent.is_none() || !kind.namespaced {
            return Ok(());
        }

        // Follow the owner references upwards. For example, a pod lacks the labels, and so does its
        // ReplicaSet, but the Deployment that the scenario has applied has them.
        let mut kind = kind;
        let mut name = key.name.clone();
        while let Some(object) = self.watches.get(kind, namespace, &name).await? {
            if self.names.has_scenario_labels(&object) {
                break;
            }
            let owner = json::controller(&object).ok_or_else(|| not_owned_error(key))?;
            kind = self.cluster.kinds.for_object(owner).ok_or_else(|| not_owned_error(key))?;
            json::text(owner, "/name").clone_into(&mut name);
        }
        Ok(())
    }

    /// Whether an object belongs to the whole cluster and not to this scenario, as a node does.
    /// `cluster_name` is the object's name on the cluster.
    fn belongs_to_cluster(&self, kind: &ServedKind, key: &ObjectKey, cluster_name: &str) -> bool {
        if kind.namespaced || key.kind == "Namespace" {
            return false;
        }
        !self.state().cluster_scoped_objects.contains(&(key.kind.clone(), cluster_name.to_owned()))
    }

    /// Deletes the scenario's namespaces, or only its objects in the namespace of `--namespace`.
    /// Continues after an error, and returns the first one.
    async fn clean_up_namespaces(&self, namespaces: &BTreeSet<String>) -> Result<(), TargetError> {
        if let Some(fixed_namespace) = self.cluster.existing_namespace() {
            let [_run_label, (scenario_label, value)] = self.names.labels();
            let emptied =
                fixed_namespace.delete_matching(&format!("{scenario_label}={value}")).await;
            return emptied.map_err(|error| cluster_failure("taking the scenario down", error));
        }

        let mut result = Ok(());
        for namespace in namespaces {
            let deleted = self.cluster.delete_namespace(&self.names.namespace(namespace)).await;
            result = result.and(deleted);
        }
        result
    }
}

#[async_trait]
impl Target for ClusterScenario {
    fn name(&self) -> &'static str {
        self.cluster.info.target
    }

    /// Fails with [`Unsupported`] if this cluster cannot do what a scenario needs.
    async fn capability(&self, capability: Capability) -> Result<(), TargetError> {
        // `support` is `Ok`, or the reason why the cluster lacks the capability.
        let support = match &capability {
            Capability::MemoryLimit => self.cluster.probe_results().await?.memory,
            Capability::RunAsUser => self.cluster.probe_results().await?.user,
            Capability::NodeFaults => {
                // Fails unless the run controls the nodes.
                self.nodes()?;
                return self.check_exclusive_use(capability);
            }
            Capability::Nodes(wanted) => {
                let nodes = self.list("Node", None).await?;
                schedulable::require_nodes(&nodes, *wanted).map_err(|shortage| {
                    format!("{shortage}; a cluster gets more as ci/kind.yaml and ci/k3d.yaml show")
                })
            }
            Capability::NetworkPolicies => {
                probe_verdict(self.cluster.check_network_policies().await)?
            }
            Capability::DisruptionBudgets => {
                probe_verdict(self.cluster.check_disruption_budgets().await)?
            }
            Capability::Partition => self.check_partition_support().await?,
            Capability::StorageClasses if self.cluster.info.nodes.is_some() => Ok(()),
            Capability::StorageClasses => {
                Err("others use this cluster and its storage classes; use --target kind".into())
            }
            Capability::VolumeExpansion => self.check_volume_expansion().await?,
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
            Capability::Program(image) => {
                let default_pull_policy = "";
                self.cluster.ensure_image(image, default_pull_policy).await?.map(|_| ())
            }
            Capability::Field(field) => Err(format!("{field} is not supported here")),
        };

        support.map_err(|reason| Unsupported { capability, reason }.into())
    }

    /// Returns why the scenario proves nothing, if the cluster lacks a pod's image or room for it.
    async fn limit_hit(&self) -> Option<Unsupported> {
        self.find_limit().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "the pods cannot be checked for limits of the cluster");
            None
        })
    }

    async fn own_addresses(&self) -> Result<Option<OwnAddresses>, TargetError> {
        self.find_own_addresses().await.map(Some)
    }

    fn note_foreign_server(&self, server: ForeignServer) {
        self.state().network.foreign_servers.insert(server);
    }

    async fn network_assumptions(
        &self,
        verdict: ProposedVerdict,
    ) -> Result<Vec<Assumption>, TargetError> {
        self.find_network_assumptions(verdict).await
    }

    fn new_node_timeout(&self) -> Duration {
        self.cluster.new_node_timeout()
    }

    fn has_late_policies(&self) -> bool {
        // A NetworkPolicy may apply to a new pod only some seconds after its start, as on k3s.
        // Waiting for that takes the client image of this build. Only a kind or k3d cluster is
        // known to have that image, so other clusters answer no.
        self.cluster.info.nodes.is_some()
    }

    /// Returns how many bytes of data fit on this machine. Unsupported unless the nodes run here.
    ///
    /// A scenario asks this before it writes a lot of data, so the call also sets `fills_volumes`.
    async fn room(&self) -> Result<u64, TargetError> {
        self.nodes().map_err(|_| capacity::fill_unsupported())?;
        self.state().fills_volumes = true;
        capacity::free_bytes(&std::env::temp_dir())
    }

    async fn apply(&self, objects: &[Object]) -> Result<Applied, TargetError> {
        self.apply_all(objects).await
    }

    async fn get(&self, key: &ObjectKey) -> Result<Option<Value>, TargetError> {
        let Some(ObjectLocation { kind, namespace, name }) = self.locate(key) else {
            return Ok(None);
        };
        // With `--namespace`, the manifests' Namespace does not exist, so steps get a made-up one.
        if key.kind == "Namespace" && self.cluster.info.lent.is_some() {
            return Ok(Some(active_namespace(&key.name)));
        }

        let object = self.watches.get(kind, &namespace, &name).await?;
        let visible = object.filter(|object| !fence::is_own_object(object));
        Ok(visible.map(|object| self.to_manifest_view(&object)))
    }

    async fn list(&self, kind: &str, namespace: Option<&str>) -> Result<Vec<Value>, TargetError> {
        let Some(kind) = self.kind_named(kind) else { return Ok(Vec::new()) };
        if kind.resource.kind == "Namespace" && self.cluster.info.lent.is_some() {
            return Ok(self.state().namespaces.iter().map(|name| active_namespace(name)).collect());
        }
        if !kind.namespaced {
            return self.list_cluster_scoped(kind).await;
        }

        let namespaces: Vec<String> = match namespace {
            Some(namespace) => self.namespace_on_cluster(namespace).into_iter().collect(),
            None => self.state().namespaces.iter().map(|name| self.names.namespace(name)).collect(),
        };
        let mut objects = Vec::new();
        for namespace in namespaces {
            objects.extend(self.list_namespaced(kind, &namespace).await?);
        }
        Ok(objects)
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.watches.changes()
    }

    async fn delete(&self, key: &ObjectKey, grace: Option<Duration>) -> Result<(), TargetError> {
        let ObjectLocation { kind, namespace, name } =
            self.locate(key).ok_or_else(|| TargetError::Missing(key.to_string()))?;
        if self.belongs_to_cluster(kind, key, &name) {
            return Err(not_owned_error(key));
        }
        self.ensure_may_change(kind, key, &namespace).await?;
        if ["Namespace", "PersistentVolumeClaim", "StatefulSet"].contains(&key.kind.as_str()) {
            self.note_retained_volumes().await?;
        }

        // A shell in the container can be reached only while its pod exists.
        let is_immediate = grace == Some(Duration::ZERO);
        let kills_frozen = is_immediate && key.kind == "Pod";
        if kills_frozen && self.cluster.is_existing() {
            self.kill_frozen(key).await;
        }

        let mut parameters = DeleteParams::background();
        parameters.grace_period_seconds =
            grace.map(|grace| u32::try_from(grace.as_secs()).unwrap_or(u32::MAX));
        if kills_frozen && let Some(pod) = self.watches.get(kind, &namespace, &name).await? {
            let node = json::text(&pod, "/spec/nodeName");
            let is_node_stopped =
                !self.pending_repairs(|entry| starts_node(entry, node)).is_empty();
            parameters.grace_period_seconds =
                Some(self.forced_grace_seconds(&pod, is_node_stopped));
        }
        let response = kind.api(&namespace).delete(&name, &parameters).await;
        let response =
            response.map_err(classify_request_error(key, &Place::default(), &self.names))?;

        if kills_frozen {
            self.kill_frozen(key).await;
        }

        // Wait until the cache shows the deletion. The response has one of two forms. `Left` is the
        // object itself, which is still terminating unless it had no grace period. `Right` is a
        // status about an object that is gone.
        let gone_uid = response.as_ref().either(
            |object| {
                if parameters.grace_period_seconds == Some(0) {
                    object.metadata.uid.clone()
                } else {
                    None
                }
            },
            |status| status.details.as_ref().map(|details| details.uid.clone()),
        );
        if let Some(uid) = gone_uid {
            self.watches.wait_until_gone(kind, &namespace, &name, &uid.into()).await?;
        } else {
            // The object is still terminating, so wait for the version that says so.
            let version = response.left().and_then(|object| object.metadata.resource_version);
            self.watches.wait_for_version(kind, &namespace, version.as_deref()).await?;
        }

        if key.kind == "NetworkPolicy" {
            self.update_own_policies(&key.namespace).await?;
        }
        Ok(())
    }

    async fn evict(&self, pod: &ObjectKey) -> Result<(), TargetError> {
        let namespace = self
            .namespace_on_cluster(&pod.namespace)
            .ok_or_else(|| TargetError::Missing(pod.to_string()))?;
        let pods: Api<Pod> = Api::namespaced(self.cluster.eviction_client.clone(), &namespace);
        let kind = self.cluster.kind("Pod")?;
        self.ensure_may_change(kind, pod, &namespace).await?;

        // The response has no resource version to wait for, so follow the pod by its UID.
        let pod_before_eviction = self.watches.get(kind, &namespace, &pod.name).await?;
        pods.evict(&pod.name, &EvictParams::default())
            .await
            .map_err(classify_eviction_error(pod, &self.names))?;
        let Some(pod_before_eviction) = pod_before_eviction else { return Ok(()) };
        self.watches
            .wait_until_terminating(
                kind,
                &namespace,
                &pod.name,
                &pod_before_eviction["metadata"]["uid"],
            )
            .await
    }

    async fn patch(&self, key: &ObjectKey, patch: &Value) -> Result<Value, TargetError> {
        let ObjectLocation { kind, namespace, name } =
            self.locate(key).ok_or_else(|| TargetError::Missing(key.to_string()))?;
        let changes_cluster = self.belongs_to_cluster(kind, key, &name);
        if changes_cluster {
            // This allows only a few patches, such as cordoning a node, and records how to undo
            // them.
            self.before_cluster_patch(key, patch).await?;
        }
        self.ensure_may_change(kind, key, &namespace).await?;

        let patch = self.confine_patch(kind, key, patch).await?;
        let response =
            kind.api(&namespace).patch(&name, &PatchParams::default(), &Patch::Merge(patch)).await;
        let patched =
            response.map_err(classify_request_error(key, &Place::default(), &self.names))?;
        self.watches
            .wait_for_version(kind, &namespace, patched.metadata.resource_version.as_deref())
            .await?;

        let patched = kind.object_json(&patched);
        if changes_cluster {
            // If the patch has uncordoned a node, this drops the repair that would do so later.
            self.after_cluster_patch(&patched)?;
        }
        if key.kind == "NetworkPolicy" {
            self.update_own_policies(&key.namespace).await?;
        }
        Ok(self.to_manifest_view(&patched))
    }

    async fn exec(
        &self,
        container: &ContainerRef,
        command: &[&str],
        stdin: &[u8],
    ) -> Result<ExecOutput, TargetError> {
        self.run_command(container, command, stdin).await
    }

    async fn attach(
        &self,
        container: &ContainerRef,
        command: &[&str],
    ) -> Result<Attached, TargetError> {
        self.attach_command(container, command).await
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
        let pod = self.running_pod(container).await?;
        let status = ContainerStatus::for_container(&pod, &container.container);
        Ok(Process {
            pod_uid: json::text(&pod, "/metadata/uid").to_owned(),
            restarts: u32::try_from(status.restarts).unwrap_or(0),
            started: status.running_since().unwrap_or(SystemTime::UNIX_EPOCH),
        })
    }

    fn prepare_for_signals(&self, signalled: Signalled) {
        self.state().signalled = Some(signalled);
    }

    async fn kill(&self, container: &ContainerRef, signal: Kill) -> Result<(), TargetError> {
        self.kill_container(container, signal).await
    }

    async fn freeze(&self, container: &ContainerRef) -> Result<(), TargetError> {
        self.freeze_container(container).await
    }

    async fn is_frozen(&self, container: &ContainerRef) -> Result<bool, TargetError> {
        self.is_stopped(container).await
    }

    async fn thaw(&self, container: &ContainerRef) -> Result<(), TargetError> {
        self.thaw_container(container).await
    }

    async fn cut(&self, links: &[Link], loss: Loss) -> Result<(), TargetError> {
        self.capability(Capability::Partition).await?;
        let mut cuts = self.cuts.lock().await;
        let wanted = cuts.with_cut(links, loss, self).await?;
        self.replace_cuts(&mut cuts, wanted).await
    }

    async fn heal(&self, links: &[Link]) -> Result<(), TargetError> {
        let mut cuts = self.cuts.lock().await;
        let wanted = cuts.with_healed(links);
        self.replace_cuts(&mut cuts, wanted).await
    }

    async fn stop_node(&self, node: &str) -> Result<(), TargetError> {
        if !control_plane_survives(&self.all_nodes().await?, node) {
            let reason = format!(
                "node {node} runs the API server as well; ci/kind.yaml and ci/k3d.yaml make \
                 clusters that keep pods away from it"
            );
            return Err(Unsupported { capability: Capability::NodeFaults, reason }.into());
        }
        self.power_off_nodes(&[node]).await
    }

    async fn start_node(&self, node: &str) -> Result<(), TargetError> {
        // This also starts the nodes that were stopped together with this one.
        self.repair_pending(|entry| starts_node(entry, node)).await
    }

    async fn restart_everything(&self) -> Result<(), TargetError> {
        self.restart_nodes().await
    }

    async fn client(&self, namespace: &str) -> Result<ContainerRef, TargetError> {
        let container = ContainerRef::of_client(namespace);
        let (label, value) = CLIENT_LABEL;
        self.ensure_client_pod(&container, &json!({ label: value })).await?;
        Ok(container)
    }

    async fn client_with_labels(
        &self,
        container: &ContainerRef,
        labels: &Value,
    ) -> Result<(), TargetError> {
        self.ensure_client_pod(container, labels).await
    }

    fn host(&self, name: &str) -> String {
        self.names.host(name)
    }

    async fn shell(&self, container: &ContainerRef) -> Result<String, TargetError> {
        self.capability(Capability::Shell).await?;
        let namespace = self
            .namespace_on_cluster(&container.namespace)
            .ok_or_else(|| TargetError::Missing(container.to_string()))?;

        Ok(format!(
            "{} exec -it -n {namespace} {} -c {} -- sh",
            self.cluster.info.access.kubectl(),
            container.pod,
            container.container
        ))
    }

    /// Undoes the scenario's faults, and deletes what it has created.
    async fn down(&self) -> Result<(), TargetError> {
        // Deleting a volume starts a pod, so it saves time to leave the volumes until the cluster
        // is deleted. If that fails, they are deleted as usual.
        if let Err(error) = self.retain_volumes().await {
            tracing::debug!("the volumes go with their claims: {error:#}");
        }
        let released = self.release_retained_volumes().await;
        let namespaces = take(&mut self.state().namespaces);
        let objects = take(&mut self.state().cluster_scoped_objects);

        // Every stage runs even if an earlier one fails. The first error is returned.
        let mut result = self.undo_all_faults().await.and(released);
        result = result.and(self.clean_up_namespaces(&namespaces).await);
        for (kind, name) in objects {
            result = result.and(self.cluster.release_shared_object(&kind, &name).await);
        }
        result
    }
}

/// Whether a journal entry starts `node` again.
fn starts_node(entry: &RepairAction, node: &str) -> bool {
    matches!(entry, RepairAction::StartNodes { nodes } if nodes.iter().any(|stopped| stopped == node))
}

/// Returns the Namespace object that steps see in place of the namespace of `--namespace`.
fn active_namespace(name: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Namespace",
        "metadata": { "name": name },
        "status": { "phase": "Active" },
    })
}

/// Returns the error for an attempt to change an object that the scenario does not own.
pub(super) fn not_owned_error(key: &ObjectKey) -> TargetError {
    cluster_failure(
        format!("changing {key}"),
        anyhow::anyhow!("it belongs to others and not to this scenario"),
    )
}
