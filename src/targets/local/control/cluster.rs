//! One cluster: its objects, its network and its nodes.

use super::{
    addresses, api, json,
    json::text,
    life::Removals,
    machine,
    node::{Nodes, OBSERVER},
    options::LocalOptions,
    policies,
    store::Store,
};
use crate::{
    manifest::{ObjectKey, defaults},
    targets::{
        ContainerRef, Order, Skip, TargetError,
        image::{Programs, pull_policy},
        links::Cuts,
        local::runtime::{Isolation, Network},
    },
};
use futures::future::join_all;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, OnceLock, atomic::AtomicBool},
};
use tokio::{sync, sync::RwLock};

/// One cluster.
pub(super) struct Cluster {
    pub(super) store: Store,
    pub(super) options: LocalOptions,
    /// Those of the options, fitted to all that was applied.
    programs: Mutex<Programs>,
    pub(super) nodes: Nodes,
    pub(super) network: Arc<Network>,
    /// Held for writing while many objects come in at once: controllers then see all or none of
    /// them.
    pub(super) gate: RwLock<()>,
    /// The links that are cut; held while the network learns of a change.
    pub(super) cuts: sync::Mutex<Cuts>,
    /// New volumes are in memory, where they can be resized.
    pub(super) resizable_volumes: AtomicBool,
    pub(super) skip: Mutex<Skip>,
    /// See [`crate::targets::Target::skipped_until`].
    pub(super) skipped_until: Mutex<BTreeMap<ObjectKey, std::time::Instant>>,
    /// The orders that no kubelet has carried out to their end.
    pub(super) orders: sync::watch::Sender<BTreeMap<ContainerRef, Order>>,
    pub(super) removals: Removals,
    /// The first failure of a kubelet to carry out an order. The scenario then proves nothing.
    pub(super) failed_order: OnceLock<String>,
    /// What the network drops by policies; held while it learns of a change.
    isolations: sync::Mutex<Vec<Isolation>>,
}

impl Cluster {
    pub(super) fn programs(&self) -> MutexGuard<'_, Programs> {
        self.programs.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    pub(super) fn skips_waits(&self) -> Skip {
        *self.skip.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Pulls the images of a pod side by side, each by its policy, where this run has registries.
    pub(super) async fn fetch_images(&self, pod: &Value) {
        let containers =
            ["/initContainers", "/containers"].into_iter().flat_map(|field| json::list(pod, field));
        let pulls: Vec<_> = containers
            .map(|container| {
                self.options.programs.fetch(text(container, "/image"), pull_policy(container))
            })
            .collect();
        join_all(pulls).await;
    }

    /// An empty cluster with its nodes, namespaces and classes.
    pub(super) async fn new(options: LocalOptions) -> Result<Arc<Self>, TargetError> {
        let network = Network::new(&options.name).await?;
        let names: Vec<String> =
            (1..=options.nodes).map(|number| format!("node-{number}")).collect();
        let cluster = Self {
            store: Store::new(),
            nodes: Nodes::new(names.iter().cloned().chain([OBSERVER.to_owned()])),
            network,
            gate: RwLock::default(),
            cuts: sync::Mutex::default(),
            isolations: sync::Mutex::default(),
            resizable_volumes: AtomicBool::default(),
            skip: Mutex::default(),
            skipped_until: Mutex::default(),
            orders: sync::watch::Sender::default(),
            removals: Removals::default(),
            failed_order: OnceLock::new(),
            programs: Mutex::new(options.programs.clone()),
            options,
        };
        cluster
            .furnish(&names)
            .map_err(|refusal| TargetError::broken("furnishing the cluster", refusal))?;
        Ok(Arc::new(cluster))
    }

    fn furnish(&self, nodes: &[String]) -> Result<(), super::store::Refusal> {
        for namespace in ["default", "kube-system", "kube-public", "kube-node-lease"] {
            api::add_namespace(
                &self.store,
                json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": namespace } }),
            )?;
        }
        for name in nodes {
            self.store.create(node(name))?;
        }
        for class in &self.options.classes {
            let mut class = class.clone();
            defaults::fill(&mut class);
            self.store.create(class)?;
        }
        for (namespace, name, address, port, protocol) in [
            ("default", "kubernetes", addresses::KUBERNETES, 443, "TCP"),
            ("kube-system", "kube-dns", addresses::DNS, 53, "UDP"),
        ] {
            let mut service = json!({
                "apiVersion": "v1", "kind": "Service", "metadata": { "namespace": namespace, "name": name },
                "spec": { "clusterIP": address.to_string(), "clusterIPs": [address.to_string()], "ports": [{ "port": port, "protocol": protocol }] }
            });
            if name == "kubernetes" {
                service["spec"]["ports"][0]["name"] = "https".into();
            }
            defaults::fill(&mut service);
            self.store.create(service)?;
        }
        Ok(())
    }

    /// Policies count once this returns, for pods, labels and namespaces as they are now.
    pub(super) async fn enforce_policies(&self) -> Result<(), TargetError> {
        let mut enforced = self.isolations.lock().await;
        let wanted = policies::desired(&self.store);
        if wanted != *enforced {
            self.network.set_policies(&wanted).await?;
            *enforced = wanted;
        }
        Ok(())
    }
}

fn node(name: &str) -> Value {
    let capacity = json!({
        "cpu": machine::allocatable("cpu").unwrap_or(1).to_string(), "memory": machine::allocatable("memory").unwrap_or(0).to_string(), "pods": "110"
    });
    json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": { "name": name, "labels": { "kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "kubernetes.io/arch": architecture() } },
        "spec": { "podCIDR": "10.244.0.0/16" },
        "status": {
            "capacity": capacity, "allocatable": capacity, "nodeInfo": { "architecture": architecture(), "operatingSystem": "linux", "kubeletVersion": "v1.34.0" },
            "addresses": [{ "type": "InternalIP", "address": Network::NODE.to_string() }, { "type": "Hostname", "address": name }],
            "conditions": [{ "type": "Ready", "status": "True", "reason": "KubeletReady", "message": "kubelet is posting ready status",
                "lastTransitionTime": super::clock::now() }]
        }
    })
}

fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
