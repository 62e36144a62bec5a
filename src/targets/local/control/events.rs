//! Events in the words of Kubernetes, counted where they repeat.

use super::{
    clock,
    json::{self, text},
    store::Store,
};
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};

/// At most so many are kept; the oldest go first.
const MOST: usize = 2000;

/// Whether an event is `Normal` or a `Warning`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    /// `Normal`.
    Normal,
    /// `Warning`.
    Warning,
}

/// Writes an event about `object`, said by `source`.
pub(super) fn record_event(
    store: &Store,
    object: &Value,
    level: Level,
    reason: &str,
    message: &str,
    source: &str,
) {
    record_event_at(store, (object, None), level, reason, message, source);
}

/// The same about a field of the object, such as `spec.containers{redis}`.
pub(super) fn record_event_at(
    store: &Store,
    (object, field): (&Value, Option<&str>),
    level: Level,
    reason: &str,
    message: &str,
    source: &str,
) {
    let level = if level == Level::Normal { "Normal" } else { "Warning" };
    let namespace = namespace(object);
    let events = store.list("Event", Some(namespace));
    if let Some(event) = events.iter().find(|event| {
        is_same_event(event, object, reason, message)
            && event["involvedObject"]["fieldPath"].as_str() == field
    }) {
        store.update(&json::key(event), |event| {
            event["count"] = json!(json::number(event, "/count").unwrap_or(1) + 1);
            event["lastTimestamp"] = clock::now();
        });
        return;
    }
    if events.len() >= MOST
        && let Some(oldest) =
            events.iter().min_by_key(|event| text(event, "/lastTimestamp").to_owned())
    {
        store.remove(&json::key(oldest));
    }
    let now = clock::now();
    let nanoseconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    let mut event = json!({
        "apiVersion": "v1", "kind": "Event",
        // Named by their time, as the API's own clients do: in the order of names they are in the
        // order of time.
        "metadata": { "namespace": namespace, "name": format!("{}.{nanoseconds:x}", text(object, "/metadata/name")) },
        "involvedObject": { "apiVersion": object["apiVersion"], "kind": object["kind"], "name": object["metadata"]["name"],
            "namespace": object["metadata"]["namespace"], "uid": object["metadata"]["uid"] },
        "type": level, "reason": reason, "message": message, "count": 1,
        "firstTimestamp": now.clone(), "lastTimestamp": now, "source": { "component": source }
    });
    if let Some(field) = field {
        event["involvedObject"]["fieldPath"] = field.into();
    }
    // Two events about one object never share a nanosecond; were it so, one of them would be
    // missing, which harms nobody.
    drop(store.create(event));
}

/// As [`record_event`], but only if the same was not said yet: for what a controller sees in each
/// round.
pub(super) fn record_event_once(
    store: &Store,
    object: &Value,
    level: Level,
    reason: &str,
    message: &str,
    source: &str,
) {
    if !store
        .list("Event", Some(namespace(object)))
        .iter()
        .any(|event| is_same_event(event, object, reason, message))
    {
        record_event(store, object, level, reason, message, source);
    }
}

/// The namespace of an object's events: in `default` if it has no namespace.
fn namespace(object: &Value) -> &str {
    Some(text(object, "/metadata/namespace"))
        .filter(|namespace| !namespace.is_empty())
        .unwrap_or("default")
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
        let store = Store::new();
        let pod =
            json!({ "kind": "Pod", "metadata": { "namespace": "n", "name": "a", "uid": "1" } });
        record_event(&store, &pod, Level::Warning, "BackOff", "Back-off", "kubelet");
        record_event(&store, &pod, Level::Warning, "BackOff", "Back-off", "kubelet");
        record_event_once(&store, &pod, Level::Warning, "BackOff", "Back-off", "kubelet");
        let events = store.list("Event", Some("n"));
        assert_eq!((events.len(), &events[0]["count"]), (1, &json!(2)));
    }

    #[test]
    fn events_about_an_object_are_listed_in_the_order_in_which_they_were_reported() {
        let store = Store::new();
        let pod =
            json!({ "kind": "Pod", "metadata": { "namespace": "n", "name": "a", "uid": "1" } });
        let reasons = ["Scheduled", "Pulled", "Created", "Started", "Killing"];
        for reason in reasons {
            record_event(&store, &pod, Level::Normal, reason, "", "kubelet");
        }
        let reasons: Vec<String> = store
            .list("Event", Some("n"))
            .iter()
            .map(|event| text(event, "/reason").to_owned())
            .collect();
        assert_eq!(reasons, reasons);
    }
}
