//! Matches nodes against the node affinity of a pod or a PersistentVolume.
//!
//! The scheduler and the volume controller both use these functions.

use super::super::json::{labels, list};
use redis_conformance_manifest::selector;
use serde_json::{Map, Value};

/// Whether the volume may be used on the node.
pub(super) fn volume_allows_node(volume: &Value, node: &Value) -> bool {
    volume
        .pointer("/spec/nodeAffinity/required")
        .is_none_or(|required| node_matches(required, node))
}

/// Whether the node matches any of the selector's `nodeSelectorTerms`.
pub(super) fn node_matches(node_selector: &Value, node: &Value) -> bool {
    list(node_selector, "/nodeSelectorTerms").iter().any(|term| term_matches(term, node))
}

/// Whether the node meets all requirements of a term. An empty term matches no node.
fn term_matches(term: &Value, node: &Value) -> bool {
    let on_labels = list(term, "/matchExpressions");
    let on_fields = list(term, "/matchFields");
    if on_labels.is_empty() && on_fields.is_empty() {
        return false;
    }

    let fields = Map::from_iter([("metadata.name".to_owned(), node["metadata"]["name"].clone())]);
    on_labels.iter().all(|requirement| selector::meets(requirement, labels(node)))
        && on_fields.iter().all(|requirement| selector::meets(requirement, &fields))
}
