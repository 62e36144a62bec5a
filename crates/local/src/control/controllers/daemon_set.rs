//! The DaemonSet controller: runs one pod on each node that accepts it.

use super::{
    super::{
        events::{self, EventType},
        json::{self, entry, list_mut, number, text},
        pods, random,
    },
    ControllerContext, DEFAULT_GRACE_PERIOD,
    rollout::{self, Rounding},
    scheduler,
};
use serde_json::{Value, json};
use std::sync::Arc;

const EVENT_SOURCE: &str = "daemonset-controller";
const HASH_LABEL: &str = "/metadata/labels/controller-revision-hash";

/// The key and the effect of each taint that all daemon pods tolerate.
const TOLERATED_TAINTS: &[(&str, &str)] = &[
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
];

/// Numbers of nodes, by the state of their daemon pod.
#[derive(Default)]
struct DaemonCounts {
    /// Nodes that should run the pod.
    desired: i64,
    /// Nodes that have the pod.
    scheduled: usize,
    ready: usize,
    /// Nodes whose pod has the current template.
    updated: usize,
    /// Nodes whose pod is missing or not ready.
    unavailable: usize,
}

pub(super) fn reconcile(context: &ControllerContext<'_>, set: &Value) {
    let template_hash = random::hash(&set["spec"]["template"].to_string());
    let owned_pods = pods::controlled_by(context.store, set);

    let mut counts = DaemonCounts::default();
    let mut outdated = Vec::new();
    for node in context.store.list("Node", None) {
        let new_pod = daemon_pod(set);
        let is_rejected = scheduler::node_rejection(&new_pod, &node).is_some();
        if is_rejected {
            continue;
        }
        counts.desired += 1;

        let node_name = text(&node, "/metadata/name");
        let existing = owned_pods
            .iter()
            .find(|pod| text(pod, "/spec/nodeName") == node_name && !pods::is_finished(pod));
        let Some(pod) = existing else {
            counts.unavailable += 1;
            create_pod(context, set, new_pod, node_name, &template_hash);
            continue;
        };

        counts.scheduled += 1;
        if pods::is_ready(pod) {
            counts.ready += 1;
        } else {
            counts.unavailable += 1;
        }
        if text(pod, HASH_LABEL) == template_hash {
            counts.updated += 1;
        } else if !pods::is_terminating(pod) {
            outdated.push(Arc::clone(pod));
        }
    }

    if set["spec"]["updateStrategy"]["type"] != "OnDelete" {
        delete_outdated(context, set, &outdated, &counts);
    }
    for pod in &owned_pods {
        if pods::is_finished(pod) && !pods::is_terminating(pod) {
            pods::delete(context.store, pod, DEFAULT_GRACE_PERIOD);
        }
    }
    update_status(context, set, &counts);
}

/// Builds a pod from the template, with the tolerations that all daemon pods get.
fn daemon_pod(set: &Value) -> Value {
    let mut pod = pods::from_template(set, &set["spec"]["template"], &pods::generated_name(set));
    let tolerations = list_mut(entry(&mut pod["spec"], "tolerations"));
    for (key, effect) in TOLERATED_TAINTS {
        tolerations.push(json!({ "key": key, "operator": "Exists", "effect": effect }));
    }
    pod
}

fn create_pod(
    context: &ControllerContext<'_>,
    set: &Value,
    mut pod: Value,
    node_name: &str,
    template_hash: &str,
) {
    pod["spec"]["nodeName"] = node_name.into();
    json::set(&mut pod, HASH_LABEL, template_hash.into());

    let store = context.store;
    if let Err(refusal) = pods::create(store, pod, context.options.toleration) {
        let message = format!("Error creating: {refusal}");
        events::record_event_once(
            store,
            set,
            EventType::Warning,
            "FailedCreate",
            &message,
            EVENT_SOURCE,
        );
    }
}

/// Deletes as many outdated pods as `maxUnavailable` allows. A later round replaces them.
fn delete_outdated(
    context: &ControllerContext<'_>,
    set: &Value,
    outdated: &[Arc<Value>],
    counts: &DaemonCounts,
) {
    let setting = &set["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"];
    let max_unavailable =
        rollout::resolve_int_or_percent(setting, counts.desired, Rounding::Up).unwrap_or(1);
    let deletable_count =
        usize::try_from(max_unavailable).unwrap_or(1).saturating_sub(counts.unavailable);

    for pod in outdated.iter().take(deletable_count) {
        pods::delete(context.store, pod, DEFAULT_GRACE_PERIOD);
    }
}

fn update_status(context: &ControllerContext<'_>, set: &Value, counts: &DaemonCounts) {
    context.update(set, |set| {
        set["status"] = json!({
            "observedGeneration": number(set, "/metadata/generation"),
            "desiredNumberScheduled": counts.desired,
            "currentNumberScheduled": counts.scheduled,
            "numberMisscheduled": 0,
            "numberReady": counts.ready,
            "numberAvailable": counts.ready,
            "updatedNumberScheduled": counts.updated,
            "numberUnavailable": counts.unavailable
        });
    });
}
