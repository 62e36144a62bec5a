//! The node lifecycle controller: marks and taints nodes that have stopped posting their status,
//! and evicts pods whose tolerations have run out.

use super::{
    super::{
        clock,
        events::{self, EventType},
        json::{entry, holds, list, list_mut, number, set_condition, text},
        pods, taint,
    },
    ControllerContext, DEFAULT_GRACE_PERIOD,
};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

const EVENT_SOURCE: &str = "node-controller";
const UNREACHABLE_TAINT: &str = "node.kubernetes.io/unreachable";
const OUT_OF_SERVICE_TAINT: &str = "node.kubernetes.io/out-of-service";

pub(super) fn reconcile(context: &ControllerContext<'_>) {
    let monitor_grace_period = context.options.monitor_grace;
    for node in context.store.list("Node", None) {
        match context.nodes.powered_off_for(text(&node, "/metadata/name")) {
            None => mark_ready(context, &node),
            Some(off_for) if off_for < monitor_grace_period => {
                context.requeue_after(monitor_grace_period.saturating_sub(off_for));
            }
            Some(_) => mark_unreachable(context, &node),
        }
    }

    // The nodes are listed again to see the taints that were just added or removed.
    for node in context.store.list("Node", None) {
        let taints = list(&node, "/spec/taints");
        for taint in taints.iter().filter(|taint| taint["effect"] == "NoExecute") {
            for pod in pods_on(context, &node) {
                evict_if_due(context, &pod, &node, taint);
            }
        }
    }
}

fn mark_ready(context: &ControllerContext<'_>, node: &Value) {
    let has_ready_condition = holds(node, "Ready");
    if has_ready_condition && !list(node, "/spec/taints").iter().any(is_unreachable_taint) {
        return;
    }

    context.update(node, |node| {
        set_condition(node, "Ready", "True", "KubeletReady", "kubelet is posting ready status");
        list_mut(entry(&mut node["spec"], "taints")).retain(|taint| !is_unreachable_taint(taint));
    });
    record_node_status(context, node, "NodeReady", "kubelet");
}

fn is_unreachable_taint(taint: &Value) -> bool {
    text(taint, "/key") == UNREACHABLE_TAINT
}

/// Taints a node that was ready, and marks it and its pods as not ready.
fn mark_unreachable(context: &ControllerContext<'_>, node: &Value) {
    if !holds(node, "Ready") {
        return;
    }

    context.update(node, |node| {
        let message = "Kubelet stopped posting node status.";
        set_condition(node, "Ready", "Unknown", "NodeStatusUnknown", message);
        for effect in ["NoSchedule", "NoExecute"] {
            let taint =
                json!({ "key": UNREACHABLE_TAINT, "effect": effect, "timeAdded": clock::now() });
            list_mut(entry(&mut node["spec"], "taints")).push(taint);
        }
    });
    record_node_status(context, node, "NodeNotReady", EVENT_SOURCE);

    for pod in pods_on(context, node).iter().filter(|pod| pods::is_ready(pod)) {
        context.update(pod, |pod| set_condition(pod, "Ready", "False", "", ""));
        let message = "Node is not ready";
        events::record_event(
            context.store,
            pod,
            EventType::Warning,
            "NodeNotReady",
            message,
            EVENT_SOURCE,
        );
    }
}

fn record_node_status(context: &ControllerContext<'_>, node: &Value, status: &str, source: &str) {
    let message = format!("Node {} status is now: {status}", text(node, "/metadata/name"));
    events::record_event(context.store, node, EventType::Normal, status, &message, source);
}

fn pods_on(context: &ControllerContext<'_>, node: &Value) -> Vec<Arc<Value>> {
    let node_name = text(node, "/metadata/name");
    let all_pods = context.store.list("Pod", None);
    all_pods.into_iter().filter(|pod| text(pod, "/spec/nodeName") == node_name).collect()
}

/// Deletes the pod if it does not tolerate a `NoExecute` taint of its node, or no longer does.
fn evict_if_due(context: &ControllerContext<'_>, pod: &Value, node: &Value, taint: &Value) {
    let toleration = taint::find_toleration(pod, taint);
    let is_out_of_service = text(taint, "/key") == OUT_OF_SERVICE_TAINT && !holds(node, "Ready");
    if is_out_of_service && toleration.is_none() {
        // With this taint an administrator confirms that the node is off, so its pods are removed
        // without waiting for the kubelet.
        let grace_seconds = Some(0);
        pods::delete(context.store, pod, grace_seconds);
        return;
    }
    if pods::is_terminating(pod) {
        return;
    }

    let tainted_for = clock::since(&taint["timeAdded"]);
    let tolerated_for = match toleration {
        None => Duration::ZERO,
        Some(toleration) => {
            // A toleration without a time limit lasts forever.
            let Some(seconds) = number(toleration, "/tolerationSeconds") else { return };
            Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
        }
    };
    if tainted_for < tolerated_for {
        context.requeue_after(tolerated_for.saturating_sub(tainted_for));
        return;
    }

    let message = format!(
        "Marking for deletion Pod {}/{}",
        text(pod, "/metadata/namespace"),
        text(pod, "/metadata/name")
    );
    events::record_event(
        context.store,
        pod,
        EventType::Normal,
        "TaintManagerEviction",
        &message,
        "taint-eviction-controller",
    );
    pods::delete(context.store, pod, DEFAULT_GRACE_PERIOD);
}
