//! Finds the scheduling rule that keeps pods on different nodes.
//!
//! On a cluster with free nodes, pods may land on different nodes without any rule. So a step that
//! sees them apart also asks whether the manifests require that.
//!
//! A *spreading term* is an anti-affinity term of a pod, required or preferred, or one of its
//! topology spread constraints.

use redis_conformance_manifest::{
    ManifestSet, json, network_policy::NAMESPACE_NAME, selector, selector::spreading_terms,
};
use serde_json::Value;

/// The labels in which the nodes of a usual cluster differ.
const TOPOLOGY_KEYS: [&str; 2] = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"];
const REQUIRED_ANTI_AFFINITY: &str =
    "/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution";

/// The reason why pods run on different nodes. The variants go from the weakest to the strongest.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PodSeparation {
    /// No rule keeps them apart.
    Chance,
    /// A rule whose `topologyKey` is this unusual label. It has no effect unless the nodes have the
    /// label.
    NodeLabel(String),
    /// A rule that the scheduler ignores when nodes are scarce.
    Preference,
    /// The scheduler cannot put them on one node.
    Required,
}

impl PodSeparation {
    /// Returns the weakest separation between any two of the pods.
    pub(super) fn weakest_among(manifests: &ManifestSet, pods: &[Value]) -> Self {
        let mut weakest = Self::Required;
        for (index, pod) in pods.iter().enumerate() {
            for other in &pods[..index] {
                if cannot_share_node(pod, other) {
                    continue;
                }
                let strongest = Self::requested_by(manifests, pod, other)
                    .max(Self::requested_by(manifests, other, pod));
                weakest = weakest.min(strongest);
            }
        }
        weakest
    }

    /// Returns the strongest rule by which `pod` avoids `other`.
    pub(super) fn requested_by(manifests: &ManifestSet, pod: &Value, other: &Value) -> Self {
        let terms = spreading_terms(pod).filter(|term| selects(manifests, term, pod, other));
        terms.map(|term| Self::from_term(term, pod)).max().unwrap_or(Self::Chance)
    }

    fn from_term(term: &Value, pod: &Value) -> Self {
        let topology_key = json::text(term, "/topologyKey");
        if !TOPOLOGY_KEYS.contains(&topology_key) {
            Self::NodeLabel(topology_key.to_owned())
        } else if json::list(pod, REQUIRED_ANTI_AFFINITY).contains(term) {
            Self::Required
        } else {
            Self::Preference
        }
    }
}

/// Whether a spreading term of the pod `owner` selects `other`, by its labels and its namespace.
fn selects(manifests: &ManifestSet, term: &Value, owner: &Value, other: &Value) -> bool {
    if !selector::matches(&term["labelSelector"], json::labels(other)) {
        return false;
    }

    let namespace = json::text(other, "/metadata/namespace");
    let listed_namespaces = json::list(term, "/namespaces");
    if listed_namespaces.is_empty() && term["namespaceSelector"].is_null() {
        return namespace == json::text(owner, "/metadata/namespace");
    }

    let mut namespace_labels = manifests
        .of_kind("Namespace")
        .find(|object| object.name() == namespace)
        .map_or_default(|object| json::labels(&object.json).clone());
    // Kubernetes gives each namespace a label with its name.
    namespace_labels.insert(NAMESPACE_NAME.into(), namespace.into());
    listed_namespaces.iter().any(|name| name == namespace)
        || selector::matches(&term["namespaceSelector"], &namespace_labels)
}

/// Whether no node can take both pods, even without an anti-affinity rule.
fn cannot_share_node(pod: &Value, other: &Value) -> bool {
    let share_a_daemon_set = json::controller(pod).is_some_and(|owner| {
        owner["kind"] == "DaemonSet" && json::controller(other) == Some(owner)
    });
    let share_a_host_port =
        host_ports(pod).any(|port| host_ports(other).any(|other_port| other_port == port));
    share_a_daemon_set || share_a_host_port || have_conflicting_node_selectors(pod, other)
}

fn have_conflicting_node_selectors(pod: &Value, other: &Value) -> bool {
    let other_selector = json::map(other, "/spec/nodeSelector");
    json::map(pod, "/spec/nodeSelector")
        .iter()
        .any(|(key, value)| other_selector.get(key).is_some_and(|other_value| other_value != value))
}

fn host_ports(pod: &Value) -> impl Iterator<Item = u64> {
    let ports = json::list(pod, "/spec/containers")
        .iter()
        .flat_map(|container| json::list(container, "/ports"));
    ports.filter_map(|port| port["hostPort"].as_u64()).filter(|port| *port > 0)
}
