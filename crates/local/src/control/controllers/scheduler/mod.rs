//! Finds a node for each pod, or says why there is none.
//!
//! Like kube-scheduler, it first filters the nodes and then picks the best of the rest.

mod affinity;
mod storage;

use super::{
    super::{
        events::{self, EventType},
        json::{self, labels, list, map, set_condition, text},
        pods, taint,
    },
    ControllerContext,
    node_selector::node_matches,
};
use redis_conformance_manifest::selector;
use serde_json::{Value, json};
use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

const SCHEDULER_NAME: &str = "default-scheduler";

pub(super) fn reconcile(context: &ControllerContext<'_>) {
    let mut pending = context.store.list("Pod", None);
    pending.retain(|pod| {
        pods::is_active(pod)
            && text(pod, "/spec/nodeName").is_empty()
            && pod["spec"]["schedulerName"] == SCHEDULER_NAME
    });

    // Pods whose volumes were provisioned for a node come first, so that no other pod takes their
    // place on that node. Their sort key is `false`, which sorts before `true`.
    pending.sort_by_cached_key(|pod| storage::node_reservation(context, pod).is_none());
    for pod in pending {
        let nodes = context.store.list("Node", None);
        match choose_node(context, &pod, &nodes) {
            Ok(node_name) => assign(context, &pod, &node_name),
            Err(reasons) => {
                let message = format!("0/{} nodes are available: {reasons}", nodes.len());
                mark_unschedulable(context, &pod, &message);
            }
        }
    }
}

/// Assigns the pod to the node, once all its claims are bound.
fn assign(context: &ControllerContext<'_>, pod: &Value, node_name: &str) {
    // Tell the unbound claims which node was chosen, so that their volumes are provisioned there.
    let claims_are_bound = storage::reserve(context, pod, node_name);
    if !claims_are_bound {
        // Provisioning changes objects, which starts another round. The pod is assigned then.
        return;
    }

    context.update(pod, |pod| {
        pod["spec"]["nodeName"] = node_name.into();
        set_condition(pod, "PodScheduled", "True", "", "");
    });
    let message = format!(
        "Successfully assigned {}/{} to {node_name}",
        text(pod, "/metadata/namespace"),
        text(pod, "/metadata/name")
    );
    events::record_event(
        context.store,
        pod,
        EventType::Normal,
        "Scheduled",
        &message,
        SCHEDULER_NAME,
    );
}

fn mark_unschedulable(context: &ControllerContext<'_>, pod: &Value, message: &str) {
    context
        .update(pod, |pod| set_condition(pod, "PodScheduled", "False", "Unschedulable", message));
    let reason = "FailedScheduling";
    events::record_event_once(
        context.store,
        pod,
        EventType::Warning,
        reason,
        message,
        SCHEDULER_NAME,
    );
}

/// Returns the name of the best node for the pod, or a message that says why no node fits.
fn choose_node(
    context: &ControllerContext<'_>,
    pod: &Value,
    nodes: &[Arc<Value>],
) -> Result<String, String> {
    let claims = storage::create_and_check_claims(context, pod)?;
    let other_pods: Vec<Arc<Value>> = context
        .store
        .list("Pod", None)
        .into_iter()
        .filter(|other| other["metadata"]["uid"] != pod["metadata"]["uid"])
        .filter(|other| !pods::is_finished(other))
        .map(|other| with_assumed_node(context, other))
        .collect();
    let namespaces = context.store.list("Namespace", None);
    let cluster = affinity::SchedulerView { nodes, pods: &other_pods, namespaces: &namespaces };

    let mut rejections: BTreeMap<String, usize> = BTreeMap::new();
    let mut feasible = Vec::new();
    for node in nodes {
        let rejection = node_rejection(pod, node)
            .or_else(|| storage::rejection_reason(context, &claims, node))
            .or_else(|| affinity::rejection_reason(pod, node, &cluster));
        match rejection {
            Some(reason) => *rejections.entry(reason).or_default() += 1,
            None => feasible.push(node),
        }
    }

    match feasible.into_iter().max_by_key(|node| rank(pod, node, &cluster)) {
        Some(best) => Ok(text(best, "/metadata/name").to_owned()),
        None => Err(describe_rejections(&rejections, nodes.len())),
    }
}

/// Orders the nodes that fit a pod: the greatest is chosen. The fields are compared from top to
/// bottom.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NodeRank {
    /// How well the node meets the pod's preferences.
    score: i64,
    /// The number of pods on the node that have the same controller as the new pod. Fewer are
    /// better.
    siblings: Reverse<usize>,
    /// The number of all pods on the node. Fewer are better.
    pods: Reverse<usize>,
    /// Among equal nodes, the first in the alphabet wins.
    name: Reverse<String>,
}

fn rank(pod: &Value, node: &Value, cluster: &affinity::SchedulerView<'_>) -> NodeRank {
    let name = text(node, "/metadata/name");
    let pods_on_node: Vec<&Arc<Value>> =
        cluster.pods.iter().filter(|other| text(other, "/spec/nodeName") == name).collect();
    let siblings = pods_on_node.iter().filter(|other| have_same_controller(pod, other)).count();

    NodeRank {
        score: affinity::score_node(pod, node, cluster),
        siblings: Reverse(siblings),
        pods: Reverse(pods_on_node.len()),
        name: Reverse(name.to_owned()),
    }
}

fn have_same_controller(pod: &Value, other: &Value) -> bool {
    match (json::controller(pod), json::controller(other)) {
        (Some(owner), Some(other_owner)) => owner["uid"] == other_owner["uid"],
        _ => false,
    }
}

/// Lists each reason with the number of nodes that it ruled out, in kube-scheduler's words.
fn describe_rejections(rejections: &BTreeMap<String, usize>, total: usize) -> String {
    let reasons: Vec<String> =
        rejections.iter().map(|(reason, count)| format!("{count} {reason}")).collect();
    format!(
        "{}. preemption: 0/{total} nodes are available: {total} Preemption is not helpful for \
         scheduling.",
        reasons.join(", ")
    )
}

/// If the pod's volumes are still being provisioned for a node, returns the pod as if it were
/// already on that node.
///
/// Otherwise two pods with anti-affinity could both get their volumes on the same node, and the
/// second could then never be scheduled.
fn with_assumed_node(context: &ControllerContext<'_>, pod: Arc<Value>) -> Arc<Value> {
    match storage::node_reservation(context, &pod) {
        Some(reservation) if !reservation.claims_are_bound => {
            let mut assumed = Value::clone(&pod);
            assumed["spec"]["nodeName"] = reservation.node.into();
            Arc::new(assumed)
        }
        _ => pod,
    }
}

/// Returns the reason why the node itself rejects the pod: it is cordoned, has a taint that the
/// pod does not tolerate, or is not selected by the pod. Returns `None` if it accepts the pod.
pub(super) fn node_rejection(pod: &Value, node: &Value) -> Option<String> {
    if let Some(reason) = taint_rejection(pod, node) {
        return Some(reason);
    }
    if !selects_node(pod, node) {
        return Some("node(s) didn't match Pod's node affinity/selector".into());
    }
    None
}

/// Returns the reason why a cordon or a taint keeps the pod off the node, if one does.
fn taint_rejection(pod: &Value, node: &Value) -> Option<String> {
    let cordon = json!({ "key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule" });
    if node["spec"]["unschedulable"] == true && taint::find_toleration(pod, &cordon).is_none() {
        return Some("node(s) were unschedulable".into());
    }

    for taint in list(node, "/spec/taints") {
        if taint["effect"] != "PreferNoSchedule" && taint::find_toleration(pod, taint).is_none() {
            return Some(format!(
                "node(s) had untolerated taint {{{}: {}}}",
                text(taint, "/key"),
                text(taint, "/value")
            ));
        }
    }
    None
}

/// Whether the node meets the pod's node selector and required node affinity.
fn selects_node(pod: &Value, node: &Value) -> bool {
    let matches_selector = selector::holds(map(pod, "/spec/nodeSelector"), labels(node));
    let matches_affinity = pod
        .pointer("/spec/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution")
        .is_none_or(|required| node_matches(required, node));
    matches_selector && matches_affinity
}

#[cfg(test)]
mod tests;
