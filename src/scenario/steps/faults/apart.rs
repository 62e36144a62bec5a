//! Decides what keeps two pods on different nodes. On a cluster with free nodes they may be apart
//! without any rule.

use crate::manifest::{
    ManifestSet, json,
    network_policy::NAMESPACE_NAME,
    selector::{self, spreading_terms},
};
use serde_json::Value;

/// The labels that tell the nodes of a usual cluster apart.
const TOPOLOGY_KEYS: [&str; 2] = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"];
const REQUIRED: &str =
    "/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution";

/// What keeps pods apart, the weakest first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Separation {
    Chance,
    /// A rule that has no effect unless the nodes have this label.
    NodeLabel(String),
    /// A rule that gives way when nodes are scarce.
    Preference,
    Required,
}

impl Separation {
    /// That of the weakest pair.
    pub(super) fn of_all(set: &ManifestSet, pods: &[Value]) -> Self {
        let mut weakest = Self::Required;
        for (index, pod) in pods.iter().enumerate() {
            for other in &pods[..index] {
                if !exclude_each_other(pod, other) {
                    weakest = weakest
                        .min(Self::asked_by(set, pod, other).max(Self::asked_by(set, other, pod)));
                }
            }
        }
        weakest
    }

    /// The strongest rule by which a pod avoids another.
    pub(super) fn asked_by(set: &ManifestSet, pod: &Value, other: &Value) -> Self {
        let terms = spreading_terms(pod).filter(|term| selects(set, term, pod, other));
        terms.map(|term| Self::of_term(term, pod)).max().unwrap_or(Self::Chance)
    }

    fn of_term(term: &Value, pod: &Value) -> Self {
        let key = json::text(term, "/topologyKey");
        if !TOPOLOGY_KEYS.contains(&key) {
            Self::NodeLabel(key.to_owned())
        } else if json::list(pod, REQUIRED).contains(term) {
            Self::Required
        } else {
            Self::Preference
        }
    }
}

fn selects(set: &ManifestSet, term: &Value, owner: &Value, other: &Value) -> bool {
    if !selector::matches(&term["labelSelector"], json::labels(other)) {
        return false;
    }

    let namespace = json::text(other, "/metadata/namespace");
    let named = json::list(term, "/namespaces");
    if named.is_empty() && term["namespaceSelector"].is_null() {
        return namespace == json::text(owner, "/metadata/namespace");
    }

    let written = set.of_kind("Namespace").find(|object| object.name() == namespace);
    let mut labels = written.map(|object| json::labels(&object.json).clone()).unwrap_or_default();
    labels.insert(NAMESPACE_NAME.into(), namespace.into());
    named.iter().any(|name| name == namespace)
        || selector::matches(&term["namespaceSelector"], &labels)
}

/// Whether no node can take both, even without a rule about other pods.
fn exclude_each_other(pod: &Value, other: &Value) -> bool {
    let is_one_daemon_set = json::controller(pod).is_some_and(|owner| {
        owner["kind"] == "DaemonSet" && json::controller(other) == Some(owner)
    });
    let share_a_port = host_ports(pod).any(|port| host_ports(other).any(|its| its == port));
    let wanted = json::map(other, "/spec/nodeSelector");
    let want_other_nodes = json::map(pod, "/spec/nodeSelector")
        .iter()
        .any(|(key, value)| wanted.get(key).is_some_and(|its| its != value));
    is_one_daemon_set || share_a_port || want_other_nodes
}

fn host_ports(pod: &Value) -> impl Iterator<Item = u64> {
    let ports = json::list(pod, "/spec/containers")
        .iter()
        .flat_map(|container| json::list(container, "/ports"));
    ports.filter_map(|port| port["hostPort"].as_u64()).filter(|port| *port > 0)
}
