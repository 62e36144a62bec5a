//! Which nodes are for what is tested, and which of them the cluster can do without.

use crate::manifest::json;
use serde_json::{Value, json};
use std::sync::Arc;

/// The label of the node that runs the clients and nothing that is tested, where there is one. It
/// may be the key of its taint too.
pub(super) const OBSERVER: &str = "redis-conformance.io/observer";
/// The label of a node that runs a control plane, and the key of the taint that keeps pods away
/// from it.
const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
/// With fewer a control plane does not outlive the loss of one.
const QUORUM: usize = 3;

/// The tolerations of a pod that runs on the clients' node. That node may run the control plane.
pub(super) fn tolerations(has_observer: bool) -> Value {
    [OBSERVER]
        .into_iter()
        .chain(has_observer.then_some(CONTROL_PLANE))
        .map(|key| json!({ "key": key, "operator": "Exists" }))
        .collect()
}

/// Whether an object is a node that is for the control plane or for clients alone: how a cluster is
/// run is no matter of what runs on it.
pub(super) fn is_apart(object: &Value) -> bool {
    let is_tainted = || {
        json::list(object, "/spec/taints")
            .iter()
            .any(|taint| taint["key"] == CONTROL_PLANE && taint["effect"] == "NoSchedule")
    };
    object["kind"] == "Node" && (json::labels(object).contains_key(OBSERVER) || is_tainted())
}

/// Whether the cluster outlives the loss of a node: one that takes pods may run its API server as
/// well.
pub(super) fn leaves_a_control_plane(nodes: &[Arc<Value>], lost: &str) -> bool {
    let planes: Vec<&str> = nodes
        .iter()
        .filter(|node| json::labels(node).contains_key(CONTROL_PLANE))
        .map(|node| json::text(node, "/metadata/name"))
        .collect();
    !planes.contains(&lost) || planes.len() >= QUORUM
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, label: Option<&str>, taint: Option<&str>) -> Arc<Value> {
        let mut node =
            json!({ "kind": "Node", "metadata": { "name": name, "labels": {} }, "spec": {} });
        if let Some(label) = label {
            node["metadata"]["labels"][label] = "".into();
        }
        if let Some(taint) = taint {
            node["spec"]["taints"] = json!([{ "key": taint, "effect": "NoSchedule" }]);
        }
        Arc::new(node)
    }

    #[test]
    fn what_is_for_the_control_plane_or_for_clients_alone_stands_apart() {
        assert!(is_apart(&node("a", Some(CONTROL_PLANE), Some(CONTROL_PLANE))));
        assert!(is_apart(&node("a", Some(OBSERVER), Some(OBSERVER))));
        assert!(
            !is_apart(&node("a", Some(CONTROL_PLANE), None)),
            "the one node of a cluster takes pods"
        );
        assert!(
            !is_apart(&node("a", None, Some("node.kubernetes.io/unschedulable"))),
            "a cordoned one is still seen"
        );
    }

    #[test]
    fn the_only_control_plane_cannot_be_spared() {
        let plane = |name: &str| node(name, Some(CONTROL_PLANE), None);
        let nodes = [plane("a"), node("b", None, None)];
        assert!(!leaves_a_control_plane(&nodes, "a") && leaves_a_control_plane(&nodes, "b"));
        assert!(
            !leaves_a_control_plane(&[plane("a"), plane("b")], "a"),
            "the other has no majority"
        );
        assert!(leaves_a_control_plane(&[plane("a"), plane("b"), plane("c")], "a"));
    }
}
