//! Records Kubernetes events in the cluster that this tool imitates on this machine. A repeated
//! event raises the count of the first one.

use super::{
    clock,
    json::{self, text},
    store::ClusterStore,
};
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};

/// The maximum number of events in a namespace. The oldest are removed first.
const MAX_EVENTS: usize = 2000;

/// The `type` of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EventType {
    Normal,
    Warning,
}

impl EventType {
    fn as_str(self) -> &'static str {
        match self {
            Self::Normal => "Normal",
            Self::Warning => "Warning",
        }
    }
}

/// Records an event about `object`. `component` is the one that reports it, such as the kubelet.
pub(super) fn record_event(
    store: &ClusterStore,
    object: &Value,
    event_type: EventType,
    reason: &str,
    message: &str,
    component: &str,
) {
    let field_path = None;
    record_event_at(store, (object, field_path), event_type, reason, message, component);
}

/// Like [`record_event`], but may name a field of the object, such as `spec.containers{redis}`.
pub(super) fn record_event_at(
    store: &ClusterStore,
    (object, field_path): (&Value, Option<&str>),
    event_type: EventType,
    reason: &str,
    message: &str,
    component: &str,
) {
    let events = store.list("Event", Some(event_namespace(object)));
    let earlier = events.iter().find(|event| {
        is_same_event(event, object, reason, message)
            && event["involvedObject"]["fieldPath"].as_str() == field_path
    });
    if let Some(earlier) = earlier {
        store.update(&json::key(earlier), count_repetition);
        return;
    }

    if events.len() >= MAX_EVENTS
        && let Some(oldest) =
            events.iter().min_by_key(|event| text(event, "/lastTimestamp").to_owned())
    {
        store.remove(&json::key(oldest));
    }

    let mut event = new_event(object, event_type, reason, message, component);
    if let Some(field_path) = field_path {
        event["involvedObject"]["fieldPath"] = field_path.into();
    }
    // This fails only if two events about one object share a nanosecond. Losing one is harmless.
    drop(store.create(event));
}

/// Like [`record_event`], but does nothing if the event exists. Use it for a state that a
/// controller sees each time it reconciles.
pub(super) fn record_event_once(
    store: &ClusterStore,
    object: &Value,
    event_type: EventType,
    reason: &str,
    message: &str,
    component: &str,
) {
    let events = store.list("Event", Some(event_namespace(object)));
    let is_recorded = events.iter().any(|event| is_same_event(event, object, reason, message));
    if !is_recorded {
        record_event(store, object, event_type, reason, message, component);
    }
}

fn new_event(
    object: &Value,
    event_type: EventType,
    reason: &str,
    message: &str,
    component: &str,
) -> Value {
    let now = clock::now();
    // Kubernetes' own clients also put the time in the name, so that events sort by time.
    let nanoseconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    let name = format!("{}.{nanoseconds:x}", text(object, "/metadata/name"));

    json!({
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": { "namespace": event_namespace(object), "name": name },
        "involvedObject": {
            "apiVersion": object["apiVersion"],
            "kind": object["kind"],
            "name": object["metadata"]["name"],
            "namespace": object["metadata"]["namespace"],
            "uid": object["metadata"]["uid"]
        },
        "type": event_type.as_str(),
        "reason": reason,
        "message": message,
        "count": 1,
        "firstTimestamp": now.clone(),
        "lastTimestamp": now,
        "source": { "component": component }
    })
}

fn count_repetition(event: &mut Value) {
    event["count"] = json!(json::number(event, "/count").unwrap_or(1) + 1);
    event["lastTimestamp"] = clock::now();
}

/// Returns the namespace for an object's events, which is `default` for a cluster-scoped object.
fn event_namespace(object: &Value) -> &str {
    match text(object, "/metadata/namespace") {
        "" => "default",
        namespace => namespace,
    }
}

fn is_same_event(event: &Value, object: &Value, reason: &str, message: &str) -> bool {
    event["involvedObject"]["uid"] == object["metadata"]["uid"]
        && event["reason"] == reason
        && event["message"] == message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_repeats_is_counted() {
        let store = ClusterStore::new();
        let pod =
            json!({ "kind": "Pod", "metadata": { "namespace": "n", "name": "a", "uid": "1" } });
        record_event(&store, &pod, EventType::Warning, "BackOff", "Back-off", "kubelet");
        record_event(&store, &pod, EventType::Warning, "BackOff", "Back-off", "kubelet");
        record_event_once(&store, &pod, EventType::Warning, "BackOff", "Back-off", "kubelet");
        let events = store.list("Event", Some("n"));
        assert_eq!((events.len(), &events[0]["count"]), (1, &json!(2)));
    }

    #[test]
    fn events_about_an_object_are_listed_in_the_order_in_which_they_were_reported() {
        let store = ClusterStore::new();
        let pod =
            json!({ "kind": "Pod", "metadata": { "namespace": "n", "name": "a", "uid": "1" } });
        let reasons = ["Scheduled", "Pulled", "Created", "Started", "Killing"];
        for reason in reasons {
            record_event(&store, &pod, EventType::Normal, reason, "", "kubelet");
        }
        let listed: Vec<String> = store
            .list("Event", Some("n"))
            .iter()
            .map(|event| text(event, "/reason").to_owned())
            .collect();
        assert_eq!(listed, reasons);
    }
}
