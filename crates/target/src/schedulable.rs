//! Decides from their Node objects which nodes can run ordinary pods. All targets use this code.

use redis_conformance_manifest::json;
use serde_json::Value;

/// Whether a pod without tolerations can be scheduled on the node.
pub(super) fn is_schedulable(node: &Value) -> bool {
    let has_blocking_taint =
        json::list(node, "/spec/taints").iter().any(|taint| taint["effect"] != "PreferNoSchedule");
    let is_cordoned = node["spec"]["unschedulable"] == true;
    json::holds(node, "Ready") && !has_blocking_taint && !is_cordoned
}

/// Checks that at least `min_count` nodes are schedulable. The error names those that are.
pub fn require_nodes<'a>(
    nodes: impl IntoIterator<Item = &'a Value>,
    min_count: u32,
) -> Result<(), String> {
    let schedulable: Vec<&str> = nodes
        .into_iter()
        .filter(|node| is_schedulable(node))
        .map(|node| json::text(node, "/metadata/name"))
        .collect();

    if schedulable.len() >= min_count as usize {
        Ok(())
    } else if schedulable.is_empty() {
        Err("no node takes pods now".into())
    } else {
        Err(format!("of its nodes only {} takes pods now", schedulable.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    fn node(ready: &str, spec: &Value) -> Value {
        json!({ "metadata": { "name": "a" }, "spec": spec, "status": { "conditions": [{ "type": "Ready", "status": ready }] } })
    }

    #[rstest]
    #[case::free("True", json!({}), true)]
    #[case::silent("Unknown", json!({}), false)]
    #[case::cordoned("True", json!({ "unschedulable": true }), false)]
    #[case::for_others("True", json!({ "taints": [{ "key": "gpu", "effect": "NoSchedule" }] }), false)]
    #[case::not_liked("True", json!({ "taints": [{ "key": "old", "effect": "PreferNoSchedule" }] }), true)]
    fn a_node_takes_pods_that_is_ready_and_keeps_nobody_away(
        #[case] ready: &str,
        #[case] spec: Value,
        #[case] takes: bool,
    ) {
        assert_eq!(is_schedulable(&node(ready, &spec)), takes);
    }

    #[test]
    fn too_few_nodes_are_named() {
        let (free, silent) = (node("True", &json!({})), node("False", &json!({})));
        assert_eq!(require_nodes([&free, &free], 2), Ok(()));
        assert_eq!(
            require_nodes([&free, &silent], 2),
            Err("of its nodes only a takes pods now".into())
        );
        assert_eq!(require_nodes([&silent], 1), Err("no node takes pods now".into()));
    }
}
