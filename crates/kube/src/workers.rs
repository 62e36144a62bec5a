//! Tells worker nodes from the nodes that are reserved for the control plane or for clients, and
//! decides which nodes a cluster can lose.
//!
//! The clients are the test's own pods, which write to Redis and read the data back.

use redis_conformance_manifest::json;
use serde_json::{Value, json};
use std::sync::Arc;

/// The label of the observer node, which runs the clients and none of the pods under test. It may
/// also be the key of that node's taint. Not every cluster has an observer node.
pub(super) const OBSERVER_LABEL: &str = "redis-conformance.io/observer";
/// The label of a control plane node, and the key of the taint that keeps pods off it.
const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
/// A control plane needs at least this many nodes to survive the loss of one.
const MIN_REDUNDANT_CONTROL_PLANE: usize = 3;

/// Returns the tolerations for one of the test's own pods. If the cluster has an observer node,
/// they include the taint of the control plane, which that node may also run.
pub(super) fn tolerations(has_observer: bool) -> Value {
    let mut taints = vec![OBSERVER_LABEL];
    if has_observer {
        taints.push(CONTROL_PLANE);
    }
    taints.into_iter().map(|key| json!({ "key": key, "operator": "Exists" })).collect()
}

/// Puts a pod on the observer node if the cluster has one. It then survives the loss of any other.
pub(super) fn place_beyond_faults(pod_spec: &mut Value, has_observer: bool) {
    pod_spec["tolerations"] = tolerations(has_observer);
    if has_observer {
        pod_spec["nodeSelector"] = json!({ OBSERVER_LABEL: "true" });
    }
}

/// Puts a pod beside the control plane if it can, which no fault stops.
pub(super) fn place_beside_control_plane(pod_spec: &mut Value) {
    let has_label = json!({ "key": CONTROL_PLANE, "operator": "Exists" });
    let preference = json!({ "weight": 100, "preference": { "matchExpressions": [has_label] } });
    pod_spec["affinity"]["nodeAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"] =
        json!([preference]);
    pod_spec["tolerations"] = json!([has_label]);
}

/// Whether the object is a node that is reserved for the control plane or for clients. Scenarios do
/// not see such nodes, because they do not concern the workloads under test.
pub(super) fn is_reserved_node(object: &Value) -> bool {
    if object["kind"] != "Node" {
        return false;
    }
    json::labels(object).contains_key(OBSERVER_LABEL) || has_control_plane_taint(object)
}

fn has_control_plane_taint(node: &Value) -> bool {
    json::list(node, "/spec/taints")
        .iter()
        .any(|taint| taint["key"] == CONTROL_PLANE && taint["effect"] == "NoSchedule")
}

/// Whether the control plane survives the loss of `lost_node`. A node that accepts pods may also
/// run the API server.
pub(super) fn control_plane_survives(nodes: &[Arc<Value>], lost_node: &str) -> bool {
    let control_plane: Vec<&str> = nodes
        .iter()
        .filter(|node| json::labels(node).contains_key(CONTROL_PLANE))
        .map(|node| json::text(node, "/metadata/name"))
        .collect();
    !control_plane.contains(&lost_node) || control_plane.len() >= MIN_REDUNDANT_CONTROL_PLANE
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
        assert!(is_reserved_node(&node("a", Some(CONTROL_PLANE), Some(CONTROL_PLANE))));
        assert!(is_reserved_node(&node("a", Some(OBSERVER_LABEL), Some(OBSERVER_LABEL))));
        assert!(
            !is_reserved_node(&node("a", Some(CONTROL_PLANE), None)),
            "the one node of a cluster takes pods"
        );
        assert!(
            !is_reserved_node(&node("a", None, Some("node.kubernetes.io/unschedulable"))),
            "a cordoned one is still seen"
        );
    }

    #[test]
    fn the_only_control_plane_cannot_be_spared() {
        let plane = |name: &str| node(name, Some(CONTROL_PLANE), None);
        let nodes = [plane("a"), node("b", None, None)];
        assert!(!control_plane_survives(&nodes, "a") && control_plane_survives(&nodes, "b"));
        assert!(
            !control_plane_survives(&[plane("a"), plane("b")], "a"),
            "the other has no majority"
        );
        assert!(control_plane_survives(&[plane("a"), plane("b"), plane("c")], "a"));
    }
}
