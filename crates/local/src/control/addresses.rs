//! Allocates the ClusterIPs and node ports of Services, so that no two Services share one.

use super::{
    admission::invalid,
    json::{list, map_mut, number, text},
    store::{ApiRefusal, ClusterStore},
};
use serde_json::{Value, json};
use std::{collections::BTreeSet, net::Ipv4Addr};

/// The ClusterIP of the API server.
pub(super) const API_SERVER_IP: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 1);
/// The ClusterIP of the cluster's DNS server.
pub(super) const DNS_SERVER_IP: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 10);

const NODE_PORT_RANGE: std::ops::RangeInclusive<i64> = 30_000..=32_767;
/// The fields of a Service's spec that an ExternalName Service does not have.
const CLUSTER_IP_FIELDS: [&str; 5] =
    ["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy", "internalTrafficPolicy"];

/// Prepares an update of a Service. Keeps the addresses that the `live` Service has and the update
/// omits, and drops those that the new type of the Service does not have.
pub(super) fn carry_over(live: &Value, service: &mut Value) {
    if service["spec"]["type"] == "ExternalName" {
        map_mut(&mut service["spec"])
            .retain(|field, _| !CLUSTER_IP_FIELDS.contains(&field.as_str()));
    } else if text(service, "/spec/clusterIP").is_empty() {
        service["spec"]["clusterIP"] = text(live, "/spec/clusterIP").into();
    }
    carry_over_node_ports(live, service);
}

/// Gives each port without a `nodePort` the one that it has in the `live` Service.
///
/// If the new type has no node ports, as after a change from `NodePort` to `ClusterIP`, the old
/// ones are removed instead. But if the update also requests a new node port, all stay, and the
/// later validation refuses the Service.
fn carry_over_node_ports(live: &Value, service: &mut Value) {
    let needs_node_ports = type_has_node_ports(service);
    let requested = node_ports(service);
    let requests_only_old_ports = requested.is_subset(&node_ports(live));
    let Some(ports) = service.pointer_mut("/spec/ports").and_then(Value::as_array_mut) else {
        return;
    };

    for port in ports {
        if needs_node_ports {
            // The update may have given this port's old number to another port, which then has it.
            if node_port(port).is_none()
                && let Some(previous) = node_port_named(live, text(port, "/name"))
                && !requested.contains(&previous)
            {
                port["nodePort"] = previous.into();
            }
        } else if requests_only_old_ports {
            map_mut(port).shift_remove("nodePort");
        }
    }
}

/// Checks the ClusterIP and node ports that the Service requests, and allocates those that it
/// lacks.
pub(super) fn assign(store: &ClusterStore, service: &mut Value) -> Result<(), ApiRefusal> {
    if service["spec"]["type"] == "ExternalName" {
        return Ok(());
    }

    let mut used_ips = BTreeSet::from([API_SERVER_IP.to_string(), DNS_SERVER_IP.to_string()]);
    let mut used_ports = BTreeSet::new();
    for other in store.list("Service", None) {
        let is_same_service = other["metadata"]["name"] == service["metadata"]["name"]
            && other["metadata"]["namespace"] == service["metadata"]["namespace"];
        if !is_same_service {
            used_ips.insert(text(&other, "/spec/clusterIP").to_owned());
            used_ports.extend(node_ports(&other));
        }
    }

    assign_cluster_ip(service, &used_ips)?;
    check_requested_node_ports(service, &used_ports)?;
    assign_node_ports(service, used_ports);
    Ok(())
}

fn assign_cluster_ip(service: &mut Value, used_ips: &BTreeSet<String>) -> Result<(), ApiRefusal> {
    let requested = text(service, "/spec/clusterIP");
    let is_headless = requested == "None";
    if requested.is_empty() {
        service["spec"]["clusterIP"] = free_cluster_ip(used_ips).unwrap_or_default().into();
    } else if !is_headless {
        check_requested_ip(service, requested, used_ips)?;
    }
    service["spec"]["clusterIPs"] = json!([service["spec"]["clusterIP"]]);
    Ok(())
}

/// Returns an unused ClusterIP in 10.97.0.0/16. Like the API server, it avoids the start of the
/// range (10.96.0.0/12), which stays free for addresses that manifests request.
fn free_cluster_ip(used_ips: &BTreeSet<String>) -> Option<String> {
    (1..=u16::MAX)
        .map(u16::to_be_bytes)
        .map(|[third, fourth]| Ipv4Addr::new(10, 97, third, fourth).to_string())
        .find(|ip| !used_ips.contains(ip))
}

fn check_requested_ip(
    service: &Value,
    requested: &str,
    used_ips: &BTreeSet<String>,
) -> Result<(), ApiRefusal> {
    // A Service gets its UID when it is stored.
    let is_new_service = service["metadata"]["uid"].is_null();
    let is_in_range = requested.parse().is_ok_and(is_in_service_range);

    let reason = if !is_in_range {
        "failed to allocate IP: the provided IP is not in the valid range. The range of valid IPs \
         is 10.96.0.0/12"
    } else if is_new_service && used_ips.contains(requested) {
        "failed to allocate IP: provided IP is already allocated"
    } else {
        return Ok(());
    };
    Err(invalid(service, "/spec/clusterIPs", format!("Invalid value: [{requested:?}]: {reason}")))
}

/// Whether the address is in 10.96.0.0/12.
fn is_in_service_range(ip: Ipv4Addr) -> bool {
    matches!(ip.octets(), [10, 96..=111, _, _])
}

fn check_requested_node_ports(
    service: &Value,
    used_ports: &BTreeSet<i64>,
) -> Result<(), ApiRefusal> {
    for (index, port) in list(service, "/spec/ports").iter().enumerate() {
        if let Some(requested) = node_port(port)
            && used_ports.contains(&requested)
        {
            let pointer = format!("/spec/ports/{index}/nodePort");
            let reason = format!("Invalid value: {requested}: provided port is already allocated");
            return Err(invalid(service, &pointer, reason));
        }
    }
    Ok(())
}

fn assign_node_ports(service: &mut Value, mut used_ports: BTreeSet<i64>) {
    if !type_has_node_ports(service) || service["spec"]["allocateLoadBalancerNodePorts"] == false {
        return;
    }

    used_ports.extend(node_ports(service));
    let Some(ports) = service["spec"]["ports"].as_array_mut() else { return };
    for port in ports {
        if node_port(port).is_none()
            && let Some(free) = NODE_PORT_RANGE.into_iter().find(|port| !used_ports.contains(port))
        {
            used_ports.insert(free);
            port["nodePort"] = free.into();
        }
    }
}

fn type_has_node_ports(service: &Value) -> bool {
    matches!(text(service, "/spec/type"), "NodePort" | "LoadBalancer")
}

/// Returns the `nodePort` of an entry of `ports`. Zero counts as unset.
fn node_port(port: &Value) -> Option<i64> {
    number(port, "/nodePort").filter(|port| *port != 0)
}

fn node_port_named(service: &Value, name: &str) -> Option<i64> {
    list(service, "/spec/ports").iter().find(|port| text(port, "/name") == name).and_then(node_port)
}

fn node_ports(service: &Value) -> BTreeSet<i64> {
    list(service, "/spec/ports").iter().filter_map(node_port).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_services_have_two_addresses_and_two_node_ports() {
        let store = ClusterStore::new();
        let make = |name: &str| {
            let mut service = json!({ "kind": "Service", "metadata": { "namespace": "n", "name": name }, "spec": { "type": "NodePort", "ports": [{ "port": 6379 }] } });
            assign(&store, &mut service).expect("assigned");
            store.create(service).expect("new")
        };
        let (one, other) = (make("a"), make("b"));
        assert_ne!(one["spec"]["clusterIP"], other["spec"]["clusterIP"]);
        assert_ne!(one["spec"]["ports"][0]["nodePort"], other["spec"]["ports"][0]["nodePort"]);
    }

    #[test]
    fn an_address_outside_the_range_is_refused() {
        let mut service = json!({ "kind": "Service", "metadata": { "name": "a" }, "spec": { "clusterIP": "192.168.0.1" } });
        assert!(
            assign(&ClusterStore::new(), &mut service)
                .expect_err("refused")
                .to_string()
                .contains("not in the valid range")
        );
    }
}
