//! The endpoint controllers: keep the Endpoints and EndpointSlices of each Service up to date.
//!
//! A Service with a selector gets both from the pods that it selects. For any other Service,
//! Endpoints that were written by hand are mirrored into EndpointSlices.

use super::{
    super::{
        json::{self, labels, list, map, text},
        pods, random,
    },
    ControllerContext,
};
use redis_conformance_manifest::{compose, selector};
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc};

/// How many characters of a hash end the name of an EndpointSlice.
const NAME_SUFFIX_LENGTH: usize = 5;

/// The content of one EndpointSlice: endpoints that have the same ports.
#[derive(Default)]
struct SliceContent {
    ports: Vec<Value>,
    endpoints: Vec<Value>,
}

pub(super) fn reconcile(context: &ControllerContext<'_>) {
    for service in context.store.list("Service", None) {
        let pod_selector = map(&service, "/spec/selector");
        if pod_selector.is_empty() || service["spec"]["type"] == "ExternalName" {
            mirror_endpoints(context, &service);
            continue;
        }

        let mut selected = context.store.list("Pod", Some(text(&service, "/metadata/namespace")));
        selected.retain(|pod| {
            let has_selected_labels = selector::holds(pod_selector, labels(pod));
            has_selected_labels && !text(pod, "/status/podIP").is_empty() && !pods::is_finished(pod)
        });
        sync_slices(context, &service, &selected);
        sync_endpoints(context, &service, &selected);
    }
}

/// Writes the Service's EndpointSlices for the `selected` pods, and deletes those that are left
/// over.
fn sync_slices(context: &ControllerContext<'_>, service: &Value, selected: &[Arc<Value>]) {
    let namespace = text(service, "/metadata/namespace");
    let service_name = text(service, "/metadata/name");
    // Start with all slices of the Service. The loop takes out those that are still needed, and the
    // rest is deleted.
    let mut stale = context.store.list("EndpointSlice", Some(namespace));
    stale.retain(|slice| json::is_controlled_by(slice, service));

    for (index, content) in group_by_ports(service, selected).into_iter().enumerate() {
        let hash = random::hash(&format!("{}{index}", text(service, "/metadata/uid")));
        let slice_name = format!("{service_name}-{}", &hash[..NAME_SUFFIX_LENGTH]);
        stale.retain(|slice| text(slice, "/metadata/name") != slice_name);

        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "addressType": "IPv4",
            "metadata": {
                "name": slice_name,
                "namespace": namespace,
                "ownerReferences": json::owner_reference(service),
                "labels": {
                    "kubernetes.io/service-name": service_name,
                    "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"
                }
            },
            "endpoints": content.endpoints,
            "ports": content.ports
        });
        create_or_update(context, &slice, &["endpoints", "ports"]);
    }

    for slice in stale {
        context.store.remove(&json::key(&slice));
    }
}

/// Groups the pods into slices, one for each set of port numbers. A named `targetPort` can have
/// another number in each pod. A Service without any endpoint gets one empty slice.
fn group_by_ports(service: &Value, selected: &[Arc<Value>]) -> Vec<SliceContent> {
    let mut groups: BTreeMap<String, SliceContent> = BTreeMap::new();
    for pod in selected {
        let ports = resolve_ports(service, pod);
        // The pod has none of the Service's ports, for example if `targetPort` is a misspelt name.
        if ports.is_empty() && !list(service, "/spec/ports").is_empty() {
            continue;
        }

        let ports_as_text = Value::from(ports.clone()).to_string();
        let group = groups
            .entry(ports_as_text)
            .or_insert_with(|| SliceContent { ports, endpoints: Vec::new() });
        group.endpoints.push(slice_endpoint(service, pod));
    }

    if groups.is_empty() {
        return vec![SliceContent::default()];
    }
    groups.into_values().collect()
}

fn slice_endpoint(service: &Value, pod: &Value) -> Value {
    let serving = is_serving(pod);
    let terminating = pods::is_terminating(pod);
    let ready = publishes_not_ready(service) || (serving && !terminating);

    let endpoint = json!({
        "addresses": [pod["status"]["podIP"]],
        "conditions": { "ready": ready, "serving": serving, "terminating": terminating }
    });
    with_pod_reference(endpoint, service, pod)
}

/// Writes the Service's Endpoints object for the `selected` pods. Pods with the same ports share a
/// subset.
fn sync_endpoints(context: &ControllerContext<'_>, service: &Value, selected: &[Arc<Value>]) {
    let publish_all = publishes_not_ready(service);
    let mut subsets: BTreeMap<String, Value> = BTreeMap::new();
    for pod in selected.iter().filter(|pod| publish_all || !pods::is_terminating(pod)) {
        let ports = resolve_ports(service, pod);
        let ports_as_text = Value::from(ports.clone()).to_string();
        let subset = subsets.entry(ports_as_text).or_insert_with(|| json!({ "ports": ports }));

        let field = if publish_all || is_serving(pod) { "addresses" } else { "notReadyAddresses" };
        let address = with_pod_reference(json!({ "ip": pod["status"]["podIP"] }), service, pod);
        json::list_mut(&mut subset[field]).push(address);
    }

    let endpoints = json!({
        "apiVersion": "v1",
        "kind": "Endpoints",
        "metadata": {
            "name": service["metadata"]["name"],
            "namespace": service["metadata"]["namespace"],
            "ownerReferences": json::owner_reference(service)
        },
        "subsets": subsets.into_values().collect::<Vec<_>>()
    });
    create_or_update(context, &endpoints, &["subsets"]);
}

/// Mirrors the hand-written Endpoints of a Service without a selector into EndpointSlices.
fn mirror_endpoints(context: &ControllerContext<'_>, service: &Value) {
    let namespace = text(service, "/metadata/namespace");
    let service_name = text(service, "/metadata/name");
    let key = json::key_of("Endpoints", namespace, service_name);
    let Some(endpoints) = context.store.get(&key) else { return };

    let manager = "endpointslicemirroring-controller.k8s.io";
    for (index, subset) in list(&endpoints, "/subsets").iter().enumerate() {
        let mirrored: Vec<Value> = list(subset, "/addresses").iter().map(mirror_address).collect();
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "addressType": "IPv4",
            "metadata": {
                "name": format!("{service_name}-mirror-{index}"),
                "namespace": namespace,
                "ownerReferences": json::owner_reference(&endpoints),
                "labels": {
                    "kubernetes.io/service-name": service_name,
                    "endpointslice.kubernetes.io/managed-by": manager
                }
            },
            "endpoints": mirrored,
            "ports": subset["ports"]
        });
        create_or_update(context, &slice, &["endpoints", "ports"]);
    }
}

fn mirror_address(address: &Value) -> Value {
    json!({
        "addresses": [address["ip"]],
        "conditions": { "ready": true, "serving": true, "terminating": false }
    })
}

/// Returns the Service's ports with their numbers on this pod, leaving out those that it lacks.
fn resolve_ports(service: &Value, pod: &Value) -> Vec<Value> {
    let mut resolved = Vec::new();
    for port in list(service, "/spec/ports") {
        let Some(number) = target_port(port, pod) else { continue };
        let mut entry =
            json!({ "name": text(port, "/name"), "port": number, "protocol": protocol(port) });
        if json::has(port, "/appProtocol") {
            entry["appProtocol"] = port["appProtocol"].clone();
        }
        resolved.push(entry);
    }
    resolved
}

/// Returns the number of the pod's port to which a Service port leads, or `None` if the target is
/// a name that no container declares.
fn target_port(service_port: &Value, pod: &Value) -> Option<Value> {
    let target = &service_port["targetPort"];
    if target.is_null() || *target == 0 {
        return Some(service_port["port"].clone());
    }
    let Some(name) = target.as_str() else {
        return Some(target.clone());
    };

    let containers = list(pod, "/spec/containers").iter().chain(list(pod, "/spec/initContainers"));
    for port in containers.flat_map(|container| list(container, "/ports")) {
        if port["name"] == name && protocol(port) == protocol(service_port) {
            return Some(port["containerPort"].clone());
        }
    }
    // The name may be a number in quotes, such as `"6379"`.
    name.parse::<u16>().ok().map(Value::from)
}

fn protocol(port: &Value) -> &str {
    port["protocol"].as_str().unwrap_or("TCP")
}

fn publishes_not_ready(service: &Value) -> bool {
    service["spec"]["publishNotReadyAddresses"] == true
}

/// Whether the pod takes traffic. If the pod was converted from a Docker Compose service, it only
/// has to run, because Docker resolves the name of a running container whether it is healthy or
/// not.
fn is_serving(pod: &Value) -> bool {
    let is_from_compose = pod["metadata"]["labels"].get(compose::SERVICE_LABEL).is_some();
    pods::is_ready(pod)
        || (is_from_compose && json::has(pod, "/status/containerStatuses/0/state/running"))
}

/// Adds the pod and its node to an address. It also adds the pod's hostname if the pod names this
/// Service as its `subdomain`, as the pods of a StatefulSet name their headless Service.
fn with_pod_reference(mut address: Value, service: &Value, pod: &Value) -> Value {
    address["nodeName"] = pod["spec"]["nodeName"].clone();
    address["targetRef"] = json!({
        "kind": "Pod",
        "namespace": pod["metadata"]["namespace"],
        "name": pod["metadata"]["name"],
        "uid": pod["metadata"]["uid"]
    });

    let hostname = text(pod, "/spec/hostname");
    if !hostname.is_empty() && text(pod, "/spec/subdomain") == text(service, "/metadata/name") {
        address["hostname"] = hostname.into();
    }
    address
}

/// Creates the object. If it exists, updates only the given top-level fields.
fn create_or_update(context: &ControllerContext<'_>, object: &Value, fields: &[&str]) {
    let updated = context.store.update(&json::key(object), |live| {
        for field in fields {
            live[*field] = object[*field].clone();
        }
    });
    if updated.is_none() {
        // This cannot fail with a conflict: nothing else creates objects between the two calls.
        drop(context.store.create(object.clone()));
    }
}
