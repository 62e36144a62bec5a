//! Filters and scores nodes by pod affinity, pod anti-affinity and topology spread constraints.
//!
//! A *term* is one such rule in a pod's spec, and that pod is the term's *owner*. A term selects
//! other pods by their labels, and has a `topologyKey`, which names a node label. The nodes that
//! have the same value for that label form a *domain*, such as a zone.

use super::super::super::{
    json::{labels, list, number, text},
    pods, taint,
};
use redis_conformance_manifest::selector;
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// The objects that the scheduler considers while it places one pod.
pub(super) struct SchedulerView<'a> {
    pub(super) nodes: &'a [Arc<Value>],
    /// All other pods that have not finished.
    pub(super) pods: &'a [Arc<Value>],
    pub(super) namespaces: &'a [Arc<Value>],
}

impl SchedulerView<'_> {
    /// Returns the pod's node, or `None` if the pod is not on any.
    fn node_of(&self, pod: &Value) -> Option<&Value> {
        let name = text(pod, "/spec/nodeName");
        if name.is_empty() {
            return None;
        }
        let node = self.nodes.iter().find(|node| text(node, "/metadata/name") == name)?;
        Some(&**node)
    }

    /// Returns the domain of the pod's node under a topology key.
    fn domain_of(&self, pod: &Value, topology_key: &str) -> Option<&str> {
        label(self.node_of(pod)?, topology_key)
    }

    /// Counts the pods that the term selects and that run in the same domain as `node`. Returns
    /// `None` if the node lacks the term's topology label.
    fn count_in_domain(&self, owner: &Value, term: &Value, node: &Value) -> Option<usize> {
        let key = text(term, "/topologyKey");
        let domain = label(node, key)?;
        let selected = self.pods.iter().filter(|pod| self.selects(owner, term, pod));
        Some(selected.filter(|pod| self.domain_of(pod, key) == Some(domain)).count())
    }

    /// Whether a term of the pod `owner` selects `pod`.
    fn selects(&self, owner: &Value, term: &Value, pod: &Value) -> bool {
        self.covers_namespace(owner, term, text(pod, "/metadata/namespace"))
            && selector::matches(&term["labelSelector"], labels(pod))
            && fits_label_keys(owner, term, pod)
    }

    /// Whether a term applies to a namespace. By default it applies only to that of its owner.
    fn covers_namespace(&self, owner: &Value, term: &Value, namespace: &str) -> bool {
        let listed = list(term, "/namespaces");
        let namespace_selector = &term["namespaceSelector"];
        if listed.is_empty() && namespace_selector.is_null() {
            return namespace == text(owner, "/metadata/namespace");
        }
        if listed.iter().any(|name| name == namespace) {
            return true;
        }

        self.namespaces
            .iter()
            .filter(|object| text(object, "/metadata/name") == namespace)
            .any(|object| selector::matches(namespace_selector, labels(object)))
    }
}

/// Whether `pod` shares the owner's value for each of the term's `matchLabelKeys`, and for none of
/// its `mismatchLabelKeys`. A key that the owner lacks is ignored.
fn fits_label_keys(owner: &Value, term: &Value, pod: &Value) -> bool {
    let is_shared = |key: &Value| {
        let key = key.as_str()?;
        Some(Some(label(owner, key)?) == label(pod, key))
    };
    list(term, "/matchLabelKeys").iter().filter_map(is_shared).all(|shared| shared)
        && !list(term, "/mismatchLabelKeys").iter().filter_map(is_shared).any(|shared| shared)
}

/// Returns the reason why other pods rule the node out for this pod, or `None` if they do not.
pub(super) fn rejection_reason(
    pod: &Value,
    node: &Value,
    cluster: &SchedulerView<'_>,
) -> Option<String> {
    for term in required_terms(pod, "podAntiAffinity") {
        if cluster.count_in_domain(pod, term, node).unwrap_or(0) > 0 {
            return Some("node(s) didn't match pod anti-affinity rules".into());
        }
    }

    if cluster.pods.iter().any(|other| repels(other, pod, node, cluster)) {
        return Some("node(s) didn't satisfy existing pods anti-affinity rules".into());
    }

    for term in required_terms(pod, "podAffinity") {
        if !meets_affinity_term(pod, term, node, cluster) {
            return Some("node(s) didn't match pod affinity rules".into());
        }
    }

    list(pod, "/spec/topologySpreadConstraints")
        .iter()
        .filter(|constraint| constraint["whenUnsatisfiable"] != "ScheduleAnyway")
        .find_map(|constraint| spread_violation(pod, constraint, node, cluster))
}

/// Returns the pod's required terms of this `kind`, which is `podAffinity` or `podAntiAffinity`.
fn required_terms<'a>(pod: &'a Value, kind: &str) -> &'a [Value] {
    list(pod, &format!("/spec/affinity/{kind}/{REQUIRED}"))
}

/// Whether the anti-affinity of an existing pod keeps the new pod off the node.
fn repels(existing: &Value, pod: &Value, node: &Value, cluster: &SchedulerView<'_>) -> bool {
    required_terms(existing, "podAntiAffinity").iter().any(|term| {
        let key = text(term, "/topologyKey");
        let domain = label(node, key);
        let is_same_domain = domain.is_some() && domain == cluster.domain_of(existing, key);
        is_same_domain && cluster.selects(existing, term, pod)
    })
}

/// Whether the node's domain has a pod that this affinity term of `pod` asks to be near.
fn meets_affinity_term(
    pod: &Value,
    term: &Value,
    node: &Value,
    cluster: &SchedulerView<'_>,
) -> bool {
    let Some(matches_in_domain) = cluster.count_in_domain(pod, term, node) else {
        return false;
    };
    if matches_in_domain > 0 {
        return true;
    }

    // Pods with the label `app: redis` may ask to be near pods with that same label. The first of
    // them has no such pod to be near, so it may go anywhere. Otherwise none could ever start.
    let has_match_anywhere = cluster
        .pods
        .iter()
        .any(|other| cluster.selects(pod, term, other) && cluster.node_of(other).is_some());
    !has_match_anywhere && cluster.selects(pod, term, pod)
}

/// Returns the reason why a topology spread constraint rules the node out, if it does.
fn spread_violation(
    pod: &Value,
    constraint: &Value,
    node: &Value,
    cluster: &SchedulerView<'_>,
) -> Option<String> {
    let key = text(constraint, "/topologyKey");
    let Some(domain) = label(node, key) else {
        return Some(
            "node(s) didn't match pod topology spread constraints (missing required label)".into(),
        );
    };

    let mut pods_by_domain: BTreeMap<&str, i64> = cluster
        .nodes
        .iter()
        .filter(|node| counts_for_spread(pod, constraint, node))
        .filter_map(|node| Some((label(node, key)?, 0)))
        .collect();
    for other in cluster.pods.iter().filter(|other| cluster.selects(pod, constraint, other)) {
        if !pods::is_terminating(other)
            && let Some(other_domain) = cluster.domain_of(other, key)
            && let Some(count) = pods_by_domain.get_mut(other_domain)
        {
            *count += 1;
        }
    }

    // The skew is how many more pods this domain would have than the emptiest one.
    let selects_itself = selector::matches(&constraint["labelSelector"], labels(pod));
    let count_with_new_pod =
        pods_by_domain.get(domain).copied().unwrap_or(0) + i64::from(selects_itself);
    let min_count = pods_by_domain.values().copied().min().unwrap_or(0);
    let max_skew = number(constraint, "/maxSkew").unwrap_or(1);
    if count_with_new_pod - min_count > max_skew {
        return Some("node(s) didn't match pod topology spread constraints".into());
    }
    None
}

/// Whether the node's domain takes part in the skew. By default a cordoned or tainted node does,
/// although it takes no pod. So an emptied node can keep pods off all the others.
fn counts_for_spread(pod: &Value, constraint: &Value, node: &Value) -> bool {
    let is_left_out_by_taint =
        constraint["nodeTaintsPolicy"] == "Honor" && super::taint_rejection(pod, node).is_some();
    super::selects_node(pod, node) && !is_left_out_by_taint
}

/// Scores a node by the pod's soft rules and the node's soft taints. A higher score is better.
pub(super) fn score_node(pod: &Value, node: &Value, cluster: &SchedulerView<'_>) -> i64 {
    let weight = |entry: &Value| number(entry, "/weight").unwrap_or(1);
    let mut score = 0;

    for entry in list(pod, &format!("/spec/affinity/nodeAffinity/{PREFERRED}")) {
        let selector = json!({ "nodeSelectorTerms": [entry["preference"]] });
        if super::node_matches(&selector, node) {
            score += weight(entry);
        }
    }

    for (kind, sign) in [("podAffinity", 1), ("podAntiAffinity", -1)] {
        for entry in list(pod, &format!("/spec/affinity/{kind}/{PREFERRED}")) {
            let count = cluster.count_in_domain(pod, &entry["podAffinityTerm"], node).unwrap_or(0);
            score += sign * weight(entry) * i64::try_from(count).unwrap_or(i64::MAX);
        }
    }

    for constraint in list(pod, "/spec/topologySpreadConstraints") {
        if constraint["whenUnsatisfiable"] == "ScheduleAnyway" {
            let count = cluster.count_in_domain(pod, constraint, node).unwrap_or(0);
            score -= i64::try_from(count).unwrap_or(i64::MAX);
        }
    }

    for taint in list(node, "/spec/taints") {
        if taint["effect"] == "PreferNoSchedule" && taint::find_toleration(pod, taint).is_none() {
            score -= 1;
        }
    }
    score
}

fn label<'a>(node: &'a Value, key: &str) -> Option<&'a str> {
    node["metadata"]["labels"].get(key).and_then(Value::as_str)
}
