//! Decides whether a Service without a selector leads to a workload, by the Endpoints and
//! EndpointSlices of the manifests.
//!
//! The module `openings` needs this to find the Services that expose Redis outside the cluster.

use crate::steps::stage::services::services;
use redis_conformance_manifest::{
    ManifestSet, Object, Workload,
    json::{list, map, text},
};
use serde_json::Value;

/// A port of the workload to which a Service leads.
pub(super) struct SelectedPort {
    pub(super) port: u16,
    /// Why the Service may lead elsewhere. `None` if it certainly leads to the workload.
    pub(super) doubt: Option<String>,
}

/// Addresses that share their ports: a subset of an Endpoints, or an EndpointSlice.
struct EndpointSubset<'s> {
    ports: &'s [Value],
    endpoints: Vec<&'s Value>,
}

impl EndpointSubset<'_> {
    /// Returns the first port of the subset that is one of `candidates`.
    fn port_among(&self, candidates: &[u16]) -> Option<u16> {
        self.ports
            .iter()
            .filter_map(|entry| entry["targetPort"].as_u64().or(entry["port"].as_u64()))
            .filter_map(|number| u16::try_from(number).ok())
            .find(|port| candidates.contains(port))
    }
}

/// Returns the port of the workload to which a Service without a selector leads, or may lead.
/// `redis_ports` are those at which the workload accepts connections for Redis.
pub(super) fn selected_port(
    set: &ManifestSet,
    service: &Object,
    workload: &Workload<'_>,
    redis_ports: &[u16],
) -> Option<SelectedPort> {
    let has_selector = !map(&service.json, "/spec/selector").is_empty();
    if has_selector || text(&service.json, "/spec/type") == "ExternalName" {
        return None;
    }

    let mut subsets = subsets_of(set, service);
    if subsets.is_empty() {
        // Something outside the manifests, such as an operator, writes the endpoints. Use the ports
        // of the Service itself, without any endpoint, which gives an uncertain result below.
        subsets.push(EndpointSubset {
            ports: list(&service.json, "/spec/ports"),
            endpoints: Vec::new(),
        });
    }

    let mut uncertain_port = None;
    for subset in subsets {
        let Some(port) = subset.port_among(redis_ports) else { continue };
        let endpoints = &subset.endpoints;
        if endpoints.iter().any(|endpoint| leads_to(endpoint, service.namespace(), set, workload)) {
            return Some(SelectedPort { port, doubt: None });
        }
        // An unknown endpoint, or one such as `10.0.0.5`, may be a pod of the workload. Keep
        // searching, because a later subset may be certain.
        if endpoints.is_empty() || endpoints.iter().any(|endpoint| is_bare_ip(endpoint)) {
            let doubt = format!(
                "{} has no selector, and the manifests do not show which pods are behind it",
                service.key()
            );
            uncertain_port = Some(SelectedPort { port, doubt: Some(doubt) });
        }
    }
    uncertain_port
}

/// Returns the subsets of the EndpointSlices and the Endpoints that belong to the Service.
fn subsets_of<'s>(set: &'s ManifestSet, service: &Object) -> Vec<EndpointSubset<'s>> {
    let mut subsets = Vec::new();
    for object in set.objects.iter().filter(|object| object.namespace() == service.namespace()) {
        let json = &object.json;
        let service_label = &json["metadata"]["labels"]["kubernetes.io/service-name"];
        if object.kind() == "EndpointSlice" && *service_label == service.name() {
            subsets.push(EndpointSubset {
                ports: list(json, "/ports"),
                endpoints: list(json, "/endpoints").iter().collect(),
            });
        } else if object.kind() == "Endpoints" && object.name() == service.name() {
            for subset in list(json, "/subsets") {
                subsets.push(EndpointSubset {
                    ports: list(subset, "/ports"),
                    endpoints: list(subset, "/addresses").iter().collect(),
                });
            }
        }
    }
    subsets
}

/// Returns the addresses of an endpoint. It has a list `addresses` in an EndpointSlice, and one
/// `ip` in an Endpoints.
fn addresses(endpoint: &Value) -> impl Iterator<Item = &str> {
    list(endpoint, "/addresses").iter().chain(endpoint.get("ip")).filter_map(Value::as_str)
}

/// Whether the endpoint has only an IP address, which any pod may get.
fn is_bare_ip(endpoint: &Value) -> bool {
    endpoint["targetRef"].is_null()
        && addresses(endpoint).any(|address| address.parse::<std::net::IpAddr>().is_ok())
}

/// Whether the endpoint names a pod of the workload, or one of the workload's Services.
fn leads_to(
    endpoint: &Value,
    endpoint_namespace: &str,
    set: &ManifestSet,
    workload: &Workload<'_>,
) -> bool {
    names_pod_of(endpoint, endpoint_namespace, workload.object)
        || services(set, workload).any(|service| names_service(endpoint, service))
}

/// Whether the `targetRef` of the endpoint is a pod of the workload, judged by the pod's name.
fn names_pod_of(endpoint: &Value, endpoint_namespace: &str, workload: &Object) -> bool {
    let pod = text(endpoint, "/targetRef/name");
    let has_pod_name = match workload.kind() {
        "Pod" => pod == workload.name(),
        // Its pods are called `NAME-HASH-SUFFIX`.
        "Deployment" => pod.rsplitn(3, '-').nth(2) == Some(workload.name()),
        // The pods of other workloads are called `NAME-SUFFIX`.
        _ => pod.rsplit_once('-').is_some_and(|(name, _)| name == workload.name()),
    };
    let pod_namespace = endpoint["targetRef"]["namespace"].as_str().unwrap_or(endpoint_namespace);
    has_pod_name && pod_namespace == workload.namespace()
}

/// Whether the endpoint has the cluster IP or the DNS name of the Service.
fn names_service(endpoint: &Value, service: &Object) -> bool {
    let cluster_ip = text(&service.json, "/spec/clusterIP");
    // The leading dots make `redis.shop.svc` match whole labels only, and not `my-redis.shop.svc`.
    let full_name = format!(".{}.{}.svc", service.name(), service.namespace());
    addresses(endpoint)
        .any(|address| address == cluster_ip || format!(".{address}").contains(&full_name))
}
