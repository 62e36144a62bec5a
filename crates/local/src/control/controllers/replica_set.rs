//! The ReplicaSet controller: creates and deletes pods until `spec.replicas` of them are active.

use super::{
    super::{
        events::{self, EventType},
        json::{self, labels, map, number, set_condition, text},
        pods,
        store::ApiRefusal,
    },
    ControllerContext, DEFAULT_GRACE_PERIOD, is_available_or_requeue,
};
use redis_conformance_manifest::selector;
use serde_json::{Value, json};
use std::sync::Arc;

const EVENT_SOURCE: &str = "replicaset-controller";

pub(super) fn reconcile(context: &ControllerContext<'_>, set: &Value) {
    let desired = usize::try_from(number(set, "/spec/replicas").unwrap_or(1)).unwrap_or(0);
    let mut active = pods::controlled_by(context.store, set);
    active.retain(|pod| pods::is_active(pod));

    let mut failure = None;
    while active.len() < desired {
        match create_pod(context, set) {
            Ok(pod) => active.push(pod),
            Err(refusal) => {
                failure = Some(refusal.to_string());
                break;
            }
        }
    }

    if active.len() > desired {
        active.sort_by_key(|pod| DeletionRank::for_pod(pod));
        for pod in active.split_off(desired) {
            delete_pod(context, set, &pod);
        }
    }

    update_status(context, set, &active, failure.as_deref());
}

fn create_pod(context: &ControllerContext<'_>, set: &Value) -> Result<Arc<Value>, ApiRefusal> {
    let store = context.store;
    let pod = pods::from_template(set, &set["spec"]["template"], &pods::generated_name(set));
    let created = pods::create(store, pod, context.options.toleration);

    match &created {
        Ok(pod) => {
            let message = format!("Created pod: {}", text(pod, "/metadata/name"));
            events::record_event(
                store,
                set,
                EventType::Normal,
                "SuccessfulCreate",
                &message,
                EVENT_SOURCE,
            );
        }
        Err(refusal) => {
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
    created
}

fn delete_pod(context: &ControllerContext<'_>, set: &Value, pod: &Value) {
    pods::delete(context.store, pod, DEFAULT_GRACE_PERIOD);
    let message = format!("Deleted pod: {}", text(pod, "/metadata/name"));
    events::record_event(
        context.store,
        set,
        EventType::Normal,
        "SuccessfulDelete",
        &message,
        EVENT_SOURCE,
    );
}

/// Writes the pod counts to the ReplicaSet's status. `failure` is the reason why a pod could not be
/// created in this round.
fn update_status(
    context: &ControllerContext<'_>,
    set: &Value,
    active: &[Arc<Value>],
    failure: Option<&str>,
) {
    let ready = active.iter().filter(|pod| pods::is_ready(pod)).count();
    let min_ready_seconds = number(set, "/spec/minReadySeconds").unwrap_or(0);
    let available = active
        .iter()
        .filter(|pod| is_available_or_requeue(context, pod, min_ready_seconds))
        .count();
    let template_labels = map(set, "/spec/template/metadata/labels");
    let fully_labeled =
        active.iter().filter(|pod| selector::holds(template_labels, labels(pod))).count();

    context.update(set, |set| {
        set["status"]["replicas"] = json!(active.len());
        set["status"]["fullyLabeledReplicas"] = json!(fully_labeled);
        set["status"]["readyReplicas"] = json!(ready);
        set["status"]["availableReplicas"] = json!(available);
        set["status"]["observedGeneration"] = set["metadata"]["generation"].clone();

        match failure {
            Some(message) => set_condition(set, "ReplicaFailure", "True", "FailedCreate", message),
            None => json::clear_condition(set, "ReplicaFailure"),
        }
    });
}

/// Orders pods for scaling down: the greatest are deleted, so scheduled, running, ready and older
/// pods are kept. The fields are compared from top to bottom.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct DeletionRank {
    is_unscheduled: bool,
    /// 0 for `Running`, 1 for `Unknown`, and 2 for any other phase.
    phase: u8,
    is_not_ready: bool,
    created_at: String,
}

impl DeletionRank {
    fn for_pod(pod: &Value) -> Self {
        let phase = match text(pod, "/status/phase") {
            "Running" => 0,
            "Unknown" => 1,
            _ => 2,
        };
        Self {
            is_unscheduled: text(pod, "/spec/nodeName").is_empty(),
            phase,
            is_not_ready: !pods::is_ready(pod),
            created_at: text(pod, "/metadata/creationTimestamp").to_owned(),
        }
    }
}
