//! Derives the network's configuration from the objects of the cluster: the forwarding rules for
//! ClusterIPs, as kube-proxy does, and the records for the DNS server.
//!
//! Compose services run in the cluster too, as pods, so this file also imitates their Docker host.

use super::{
    super::runtime::{Names, ServiceRule},
    compose_lifecycle,
    json::{list, number, text},
    store::ClusterStore,
};
use redis_conformance_manifest::compose::HOST_GATEWAY;
use redis_conformance_target::status::ContainerStatus;
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
};

/// The DNS zone of Services.
const ZONE: &str = "svc.cluster.local";

/// One address behind a Service.
struct ServiceEndpoint {
    address: Ipv4Addr,
    hostname: Option<String>,
    is_ready: bool,
    /// Whether the pod is terminating but still serving.
    is_draining: bool,
    /// The port numbers, by port name.
    ports: BTreeMap<String, u16>,
}

impl ServiceEndpoint {
    /// Returns the address and number of the named port. `None` if the endpoint lacks that port.
    fn target(&self, port_name: &str) -> Option<(Ipv4Addr, u16)> {
        let port = self.ports.get(port_name)?;
        Some((self.address, *port))
    }
}

/// Returns the forwarding rules and DNS records for the current objects.
pub(super) fn desired_rules_and_records(store: &ClusterStore) -> (Vec<ServiceRule>, Names) {
    let mut rules = Vec::new();
    let mut dns_records = Names::default();

    let slices = store.list("EndpointSlice", None);
    for service in store.list("Service", None) {
        let endpoints = service_endpoints(&service, &slices);
        let cluster_ip: Option<Ipv4Addr> = text(&service, "/spec/clusterIP").parse().ok();
        if let Some(cluster_ip) = cluster_ip {
            for port in list(&service, "/spec/ports") {
                rules.extend(forwarding_rule(&service, cluster_ip, port, &endpoints));
            }
        }
        add_service_records(&service, cluster_ip, &endpoints, &mut dns_records);
    }

    for pod in store.list("Pod", None) {
        add_pod_record(&pod, &mut dns_records);
        add_compose_host(&pod, &mut rules, &mut dns_records);
    }
    (rules, dns_records)
}

/// Returns the IP addresses that stand for the Docker host of a Compose project.
pub(super) fn host_addresses(store: &ClusterStore) -> BTreeSet<Ipv4Addr> {
    let mut addresses = BTreeSet::new();
    for pod in store.list("Pod", None) {
        if let Some(lifecycle) = compose_lifecycle::read_from_pod(&pod)
            && let Some(host) = lifecycle.wiring.assumed_host
        {
            addresses.insert(host.address);
        }
    }
    addresses
}

/// Adds the names by which a Compose container reaches the Docker host. While the container runs,
/// also forwards its published ports from the host to it.
fn add_compose_host(pod: &Value, rules: &mut Vec<ServiceRule>, dns_records: &mut Names) {
    let Some(lifecycle) = compose_lifecycle::read_from_pod(pod) else { return };
    for name in lifecycle.wiring.host_names {
        dns_records.addresses.insert(name, vec![HOST_GATEWAY]);
    }

    let Ok(pod_ip) = text(pod, "/status/podIP").parse::<Ipv4Addr>() else { return };
    if !ContainerStatus::first_main(pod).is_running() {
        return;
    }

    let mut host_ips = BTreeSet::from([HOST_GATEWAY]);
    if let Some(host) = lifecycle.wiring.assumed_host {
        host_ips.insert(host.address);
    }
    for (host_port, container_port) in lifecycle.wiring.published {
        for host_ip in &host_ips {
            rules.push(ServiceRule {
                address: Some(*host_ip),
                port: host_port,
                endpoints: vec![(pod_ip, container_port)],
                ..ServiceRule::default()
            });
        }
    }
}

/// Returns the endpoints in the Service's EndpointSlices, sorted by address.
fn service_endpoints(service: &Value, slices: &[Arc<Value>]) -> Vec<ServiceEndpoint> {
    let mut endpoints = Vec::new();
    for slice in slices {
        if is_slice_of(slice, service) {
            endpoints.extend(slice_endpoints(slice));
        }
    }
    endpoints.sort_by_key(|endpoint| endpoint.address);
    endpoints
}

fn is_slice_of(slice: &Value, service: &Value) -> bool {
    slice["metadata"]["namespace"] == service["metadata"]["namespace"]
        && slice["metadata"]["labels"]["kubernetes.io/service-name"] == service["metadata"]["name"]
}

fn slice_endpoints(slice: &Value) -> Vec<ServiceEndpoint> {
    let mut ports = BTreeMap::new();
    for port in list(slice, "/ports") {
        if let Some(number) = port_number(port) {
            ports.insert(text(port, "/name").to_owned(), number);
        }
    }

    let mut endpoints = Vec::new();
    for endpoint in list(slice, "/endpoints") {
        let conditions = &endpoint["conditions"];
        let hostname = endpoint["hostname"].as_str().filter(|name| !name.is_empty());
        let addresses =
            list(endpoint, "/addresses").iter().filter_map(|ip| ip.as_str()?.parse().ok());
        for address in addresses {
            endpoints.push(ServiceEndpoint {
                address,
                hostname: hostname.map(str::to_owned),
                // An endpoint without this condition counts as ready.
                is_ready: conditions["ready"] != false,
                is_draining: conditions["serving"] == true && conditions["terminating"] == true,
                ports: ports.clone(),
            });
        }
    }
    endpoints
}

/// Returns the rule for one port of a Service. `None` if the port has no valid number.
fn forwarding_rule(
    service: &Value,
    cluster_ip: Ipv4Addr,
    port: &Value,
    endpoints: &[ServiceEndpoint],
) -> Option<ServiceRule> {
    let port_name = text(port, "/name");
    let ready = endpoints.iter().filter(|endpoint| endpoint.is_ready);
    let mut targets: Vec<_> = ready.filter_map(|endpoint| endpoint.target(port_name)).collect();
    if targets.is_empty() {
        // Like kube-proxy, fall back to terminating endpoints that still serve.
        let draining = endpoints.iter().filter(|endpoint| endpoint.is_draining);
        targets = draining.filter_map(|endpoint| endpoint.target(port_name)).collect();
    }

    Some(ServiceRule {
        address: Some(cluster_ip),
        port: port_number(port)?,
        udp: port["protocol"] == "UDP",
        endpoints: targets,
        client_affinity: service["spec"]["sessionAffinity"] == "ClientIP",
    })
}

/// Adds the DNS records of a Service and its ready endpoints. `cluster_ip` is `None` for a headless
/// Service.
fn add_service_records(
    service: &Value,
    cluster_ip: Option<Ipv4Addr>,
    endpoints: &[ServiceEndpoint],
    dns_records: &mut Names,
) {
    let name = text(service, "/metadata/name");
    let namespace = text(service, "/metadata/namespace");
    let domain = format!("{name}.{namespace}.{ZONE}").to_lowercase();

    if service["spec"]["type"] == "ExternalName" {
        let external_name = text(service, "/spec/externalName").trim_end_matches('.');
        dns_records.aliases.insert(domain, external_name.to_lowercase());
        return;
    }

    if let Some(cluster_ip) = cluster_ip {
        dns_records.addresses.insert(domain.clone(), vec![cluster_ip]);
        let ports = list(service, "/spec/ports");
        for port in ports.iter().filter(|port| !text(port, "/name").is_empty()) {
            let srv = srv_name(text(port, "/name"), text(port, "/protocol"), &domain);
            dns_records
                .services
                .insert(srv, vec![(port_number(port).unwrap_or(0), domain.clone())]);
        }
    }

    for endpoint in endpoints.iter().filter(|endpoint| endpoint.is_ready) {
        let hostname = endpoint.hostname.clone().unwrap_or_else(|| as_dns_label(endpoint.address));
        let endpoint_domain = format!("{hostname}.{domain}").to_lowercase();
        dns_records.addresses.entry(endpoint_domain.clone()).or_default().push(endpoint.address);

        // The records of a headless Service point straight at its endpoints.
        if cluster_ip.is_none() {
            dns_records.addresses.entry(domain.clone()).or_default().push(endpoint.address);
            for (port_name, number) in endpoint.ports.iter().filter(|(name, _)| !name.is_empty()) {
                let srv = srv_name(port_name, port_protocol(service, port_name), &domain);
                dns_records
                    .services
                    .entry(srv)
                    .or_default()
                    .push((*number, endpoint_domain.clone()));
            }
        }
    }
}

/// Adds the name that every pod has, such as `10-244-0-2.shop.pod.cluster.local`.
fn add_pod_record(pod: &Value, dns_records: &mut Names) {
    let Ok(pod_ip) = text(pod, "/status/podIP").parse::<Ipv4Addr>() else { return };
    let namespace = text(pod, "/metadata/namespace");
    let domain = format!("{}.{namespace}.pod.cluster.local", as_dns_label(pod_ip));
    dns_records.addresses.insert(domain, vec![pod_ip]);
}

/// Returns the name of a port's SRV record, such as `_redis._tcp.DOMAIN`.
fn srv_name(port_name: &str, protocol: &str, domain: &str) -> String {
    format!("_{port_name}._{}.{domain}", protocol.to_lowercase())
}

fn port_protocol<'a>(service: &'a Value, port_name: &str) -> &'a str {
    list(service, "/spec/ports")
        .iter()
        .find(|port| text(port, "/name") == port_name)
        .map_or("TCP", |port| text(port, "/protocol"))
}

fn port_number(port: &Value) -> Option<u16> {
    u16::try_from(number(port, "/port")?).ok()
}

/// Writes an address as a DNS label, such as `10-244-0-2`.
fn as_dns_label(address: Ipv4Addr) -> String {
    address.to_string().replace('.', "-")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn store(service: &Value, endpoints: &Value) -> ClusterStore {
        let store = ClusterStore::new();
        let mut object = json!({ "kind": "Service", "metadata": { "namespace": "n", "name": "redis" }, "spec": { "ports": [{ "name": "tcp", "port": 6379, "protocol": "TCP" }] } });
        for (field, value) in service.as_object().expect("fields") {
            object["spec"][field] = value.clone();
        }
        store.create(object).expect("new");
        let slice = json!({ "kind": "EndpointSlice", "metadata": { "namespace": "n", "name": "s", "labels": { "kubernetes.io/service-name": "redis" } },
            "ports": [{ "name": "tcp", "port": 6380 }], "endpoints": endpoints });
        store.create(slice).expect("new");
        store
    }

    fn endpoint(address: &str, ready: bool, terminating: bool) -> Value {
        json!({ "addresses": [address], "hostname": "redis-0", "conditions": { "ready": ready && !terminating, "serving": ready, "terminating": terminating } })
    }

    #[test]
    fn a_cluster_ip_leads_to_ready_endpoints_only() {
        let (rules, names) = desired_rules_and_records(&store(
            &json!({ "clusterIP": "10.97.0.1" }),
            &json!([endpoint("10.244.0.2", true, false), endpoint("10.244.0.3", false, false)]),
        ));
        assert_eq!(rules[0].endpoints, [(Ipv4Addr::new(10, 244, 0, 2), 6380)]);
        assert_eq!(names.addresses["redis.n.svc.cluster.local"], [Ipv4Addr::new(10, 97, 0, 1)]);
    }

    #[test]
    fn without_a_ready_endpoint_one_that_still_serves_is_taken() {
        let (rules, _) = desired_rules_and_records(&store(
            &json!({ "clusterIP": "10.97.0.1" }),
            &json!([endpoint("10.244.0.2", true, true)]),
        ));
        assert_eq!(rules[0].endpoints.len(), 1);
    }

    #[test]
    fn a_headless_service_names_its_ready_pods() {
        let (rules, names) = desired_rules_and_records(&store(
            &json!({ "clusterIP": "None" }),
            &json!([endpoint("10.244.0.2", true, false)]),
        ));
        assert!(rules.is_empty());
        assert_eq!(
            names.addresses["redis-0.redis.n.svc.cluster.local"],
            [Ipv4Addr::new(10, 244, 0, 2)]
        );
        assert_eq!(
            names.services["_tcp._tcp.redis.n.svc.cluster.local"],
            [(6380, "redis-0.redis.n.svc.cluster.local".to_owned())]
        );
    }

    #[test]
    fn an_external_name_is_an_alias() {
        let (_, names) = desired_rules_and_records(&store(
            &json!({ "type": "ExternalName", "externalName": "redis.example.org" }),
            &json!([]),
        ));
        assert_eq!(names.aliases["redis.n.svc.cluster.local"], "redis.example.org");
    }
}
