//! The settings of a local cluster, which this tool imitates with processes on this machine.

use redis_conformance_images::Programs;
pub use redis_conformance_manifest::{DISK, LOCAL_PATH};
use redis_conformance_target::DEFAULT_CLASS;
use serde_json::{Value, json};
use std::time::Duration;

/// The settings of a local cluster. The default is two nodes, with the timeouts of Kubernetes and
/// the storage class of kind.
#[derive(Clone, Debug)]
pub struct LocalOptions {
    /// The name used for directories, namespaces and logs. It must be unique within a process.
    pub name: String,
    /// The number of nodes. They are named `node-1`, `node-2` and so on.
    pub nodes: usize,
    /// The StorageClass objects that the cluster starts with.
    pub classes: Vec<Value>,
    /// How long a node may be unreachable before it is NotReady (`node-monitor-grace-period`).
    pub monitor_grace: Duration,
    /// How long pods tolerate an unreachable node (`default-unreachable-toleration-seconds`).
    pub toleration: Duration,
    /// How often kubelets check whether an emptyDir is too large. Every sixth time, they also
    /// refresh the files of ConfigMaps and Secrets.
    pub upkeep: Duration,
    /// The programs that run for container images.
    pub programs: Programs,
}

impl LocalOptions {
    /// Returns the default settings for a cluster of this name.
    #[must_use]
    pub fn named(name: impl Into<String>, programs: Programs) -> Self {
        Self {
            name: name.into(),
            nodes: 2,
            classes: vec![Self::standard()],
            monitor_grace: Duration::from_secs(40),
            toleration: Duration::from_secs(300),
            upkeep: Duration::from_secs(10),
            programs,
        }
    }

    /// Returns kind's default StorageClass, `standard`. Its volumes are bound to the node of their
    /// first consumer and cannot be expanded.
    #[must_use]
    pub fn standard() -> Value {
        let mut class = Self::class("standard", LOCAL_PATH, &json!({}));
        class["metadata"]["annotations"] = json!({ DEFAULT_CLASS: "true" });
        class
    }

    /// Returns a StorageClass whose volumes are created when the first pod needs them, and deleted
    /// with their claim.
    #[must_use]
    pub fn class(name: &str, provisioner: &str, parameters: &Value) -> Value {
        let mut class = json!({
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": { "name": name },
            "provisioner": provisioner,
            "reclaimPolicy": "Delete",
            "volumeBindingMode": "WaitForFirstConsumer"
        });
        if parameters.as_object().is_some_and(|parameters| !parameters.is_empty()) {
            class["parameters"] = parameters.clone();
        }
        class
    }
}
