//! Which nodes take ordinary pods now, read from a node alike on every target.

use crate::manifest::json;
use serde_json::Value;

/// Whether a pod that tolerates nothing in particular can be put there.
pub(super) fn takes_pods(node: &Value) -> bool {
    let is_free =
        json::list(node, "/spec/taints").iter().all(|taint| taint["effect"] == "PreferNoSchedule");
    is_free && json::holds(node, "Ready") && node["spec"]["unschedulable"] != true
}

/// Whether so many nodes take pods; the error says which do.
pub(super) fn enough<'a>(
    nodes: impl IntoIterator<Item = &'a Value>,
    wanted: u32,
) -> Result<(), String> {
    let free: Vec<&str> = nodes
        .into_iter()
        .filter(|node| takes_pods(node))
        .map(|node| json::text(node, "/metadata/name"))
        .collect();
    match &free[..] {
        enough if enough.len() >= wanted as usize => Ok(()),
        [] => Err("no node takes pods now".into()),
        few => Err(format!("of its nodes only {} takes pods now", few.join(", "))),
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
        assert_eq!(takes_pods(&node(ready, &spec)), takes);
    }

    #[test]
    fn too_few_nodes_are_named() {
        let (free, silent) = (node("True", &json!({})), node("False", &json!({})));
        assert_eq!(enough([&free, &free], 2), Ok(()));
        assert_eq!(enough([&free, &silent], 2), Err("of its nodes only a takes pods now".into()));
        assert_eq!(enough([&silent], 1), Err("no node takes pods now".into()));
    }
}
