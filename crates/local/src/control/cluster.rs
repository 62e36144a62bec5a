//! The state of one local cluster, which this tool imitates on this machine. Its API server,
//! controllers and kubelets share this state: the objects, the network and the nodes.

use super::{
    addresses, api,
    compose_lifecycle::RemovedPods,
    json,
    json::text,
    kubelet_clock::KubeletClock,
    machine,
    node::{NodePower, OBSERVER_NODE},
    options::LocalOptions,
    policies,
    store::{ApiRefusal, ClusterStore},
};
use crate::runtime::{Isolation, Network};
use futures::future::join_all;
use redis_conformance_images::{Programs, pull_policy};
use redis_conformance_manifest::{ObjectKey, defaults};
use redis_conformance_target::{ContainerRef, Order, TargetError, links::CutLinks};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, atomic::AtomicBool},
};
use tokio::{sync, sync::RwLock};

pub(super) struct LocalCluster {
    pub(super) store: ClusterStore,
    pub(super) options: LocalOptions,
    /// Decides which program runs for each image. It starts as a copy of `options.programs`. It may
    /// later choose a newer Redis, if the applied objects name a setting that needs one.
    programs: Mutex<Programs>,
    /// Says which nodes are switched on.
    pub(super) nodes: NodePower,
    pub(super) network: Arc<Network>,
    /// Locked for writing while several objects are applied, so that controllers see all of them or
    /// none.
    pub(super) apply_lock: RwLock<()>,
    /// The network links that are cut. Stays locked while the network is updated.
    pub(super) cuts: sync::Mutex<CutLinks>,
    /// Whether new volumes are created in memory, where they can be resized.
    pub(super) resizable_volumes: AtomicBool,
    pub(super) clock: KubeletClock,
    /// For each pod that became ready early because waits were shortened, the time at which a real
    /// cluster would have reported it ready. See [`redis_conformance_target::Target::skipped_until`].
    pub(super) skipped_until: Mutex<BTreeMap<ObjectKey, std::time::Instant>>,
    /// A test can order a container to stop, start or be recreated. These are the orders that no
    /// kubelet has completed yet.
    pub(super) orders: sync::watch::Sender<BTreeMap<ContainerRef, Order>>,
    /// The pods that were removed as by `docker compose down`.
    pub(super) removed_pods: RemovedPods,
    /// The first error that a kubelet had while it executed one of the `orders`. If there is one,
    /// the scenario proves nothing.
    pub(super) failed_order: OnceLock<String>,
    /// The NetworkPolicy rules in force. Stays locked while the network is updated.
    isolations: sync::Mutex<Vec<Isolation>>,
}

impl LocalCluster {
    /// Creates a cluster that has only its nodes, storage classes and built-in objects.
    pub(super) async fn new(options: LocalOptions) -> Result<Arc<Self>, TargetError> {
        let network = Network::new(&options.name).await?;
        let node_names: Vec<String> =
            (1..=options.nodes).map(|number| format!("node-{number}")).collect();

        // The observer is an extra node for the client pods of this tool. It has no Node object.
        let all_node_names = node_names.iter().cloned().chain([OBSERVER_NODE.to_owned()]);
        let cluster = Self {
            store: ClusterStore::new(),
            nodes: NodePower::new(all_node_names),
            network,
            apply_lock: RwLock::default(),
            cuts: sync::Mutex::default(),
            isolations: sync::Mutex::default(),
            resizable_volumes: AtomicBool::default(),
            clock: KubeletClock::default(),
            skipped_until: Mutex::default(),
            orders: sync::watch::Sender::default(),
            removed_pods: RemovedPods::default(),
            failed_order: OnceLock::new(),
            programs: Mutex::new(options.programs.clone()),
            options,
        };

        cluster
            .create_initial_objects(&node_names)
            .map_err(|refusal| TargetError::broken("furnishing the cluster", refusal))?;
        Ok(Arc::new(cluster))
    }

    fn create_initial_objects(&self, node_names: &[String]) -> Result<(), ApiRefusal> {
        for name in ["default", "kube-system", "kube-public", "kube-node-lease"] {
            let namespace =
                json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } });
            api::add_namespace(&self.store, namespace)?;
        }

        for name in node_names {
            self.store.create(node_object(name))?;
        }

        for storage_class in &self.options.classes {
            let mut storage_class = storage_class.clone();
            defaults::fill(&mut storage_class);
            self.store.create(storage_class)?;
        }

        for mut service in built_in_services() {
            defaults::fill(&mut service);
            self.store.create(service)?;
        }
        Ok(())
    }

    pub(super) fn programs(&self) -> MutexGuard<'_, Programs> {
        self.programs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Pulls the images of a pod concurrently, each by its pull policy, if this run uses
    /// registries.
    pub(super) async fn fetch_images(&self, pod_spec: &Value) {
        let mut pulls = Vec::new();
        for field in ["/initContainers", "/containers"] {
            for container in json::list(pod_spec, field) {
                let image = text(container, "/image");
                pulls.push(self.options.programs.fetch(image, pull_policy(container)));
            }
        }
        join_all(pulls).await;
    }

    /// Enforces the NetworkPolicies for the current pods, labels and namespaces. They are in force
    /// when this returns.
    pub(super) async fn enforce_policies(&self) -> Result<(), TargetError> {
        let mut enforced = self.isolations.lock().await;
        let desired = policies::desired_isolations(&self.store);
        if desired != *enforced {
            self.network.set_policies(&desired).await?;
            *enforced = desired;
        }
        Ok(())
    }
}

/// Returns the Services of the API server and of the DNS server.
fn built_in_services() -> [Value; 2] {
    let api_ip = addresses::API_SERVER_IP.to_string();
    let api_server = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": { "namespace": "default", "name": "kubernetes" },
        "spec": {
            "clusterIP": api_ip,
            "clusterIPs": [api_ip],
            "ports": [{ "port": 443, "protocol": "TCP", "name": "https" }]
        }
    });

    let dns_ip = addresses::DNS_SERVER_IP.to_string();
    let dns_server = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": { "namespace": "kube-system", "name": "kube-dns" },
        "spec": {
            "clusterIP": dns_ip,
            "clusterIPs": [dns_ip],
            "ports": [{ "port": 53, "protocol": "UDP" }]
        }
    });

    [api_server, dns_server]
}

/// Returns a ready Node that reports the whole capacity of this machine.
fn node_object(name: &str) -> Value {
    let labels = json!({
        "kubernetes.io/hostname": name,
        "kubernetes.io/os": "linux",
        "kubernetes.io/arch": architecture()
    });
    let capacity = json!({
        "cpu": machine::allocatable("cpu").unwrap_or(1).to_string(),
        "memory": machine::allocatable("memory").unwrap_or(0).to_string(),
        "pods": "110"
    });
    let ready_condition = json!({
        "type": "Ready",
        "status": "True",
        "reason": "KubeletReady",
        "message": "kubelet is posting ready status",
        "lastTransitionTime": super::clock::now()
    });

    json!({
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": { "name": name, "labels": labels },
        "spec": { "podCIDR": "10.244.0.0/16" },
        "status": {
            "capacity": capacity,
            "allocatable": capacity,
            "nodeInfo": {
                "architecture": architecture(),
                "operatingSystem": "linux",
                "kubeletVersion": "v1.37.0"
            },
            "addresses": [
                { "type": "InternalIP", "address": Network::NODE.to_string() },
                { "type": "Hostname", "address": name }
            ],
            "conditions": [ready_condition]
        }
    })
}

/// Returns Kubernetes' name for the architecture of this machine.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
