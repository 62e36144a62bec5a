//! Which nodes a pod or a volume selects.

use super::super::json::{labels, list};
use crate::manifest::selector;
use serde_json::{Map, Value};

/// Whether the volume may be used on the node.
pub(super) fn volume_is_for(volume: &Value, node: &Value) -> bool {
    volume
        .pointer("/spec/nodeAffinity/required")
        .is_none_or(|required| node_matches(required, node))
}

/// Whether a node selector (`nodeSelectorTerms`) chooses the node.
pub(super) fn node_matches(selector: &Value, node: &Value) -> bool {
    let fields = Map::from_iter([("metadata.name".to_owned(), node["metadata"]["name"].clone())]);
    list(selector, "/nodeSelectorTerms").iter().any(|term| {
        let (expressions, by_field) = (list(term, "/matchExpressions"), list(term, "/matchFields"));
        (!expressions.is_empty() || !by_field.is_empty())
            && expressions.iter().all(|expression| selector::meets(expression, labels(node)))
            && by_field.iter().all(|expression| selector::meets(expression, &fields))
    })
}
