//! ClusterIPs and node ports: given out once each.

use super::{
    admission::invalid,
    json::{list, map_mut, number, text},
    store::{Refusal, Store},
};
use serde_json::{Value, json};
use std::{collections::BTreeSet, net::Ipv4Addr};

/// The API server's own.
pub(super) const KUBERNETES: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 1);
/// The resolver's.
pub(super) const DNS: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 10);

const PORTS: std::ops::RangeInclusive<i64> = 30_000..=32_767;

/// In an update, keeps the addresses that the Service had and no longer states, and drops those
/// that its new type does not have.
pub(super) fn carry_over(live: &Value, service: &mut Value) {
    if service["spec"]["type"] == "ExternalName" {
        let dropped =
            ["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy", "internalTrafficPolicy"];
        map_mut(&mut service["spec"]).retain(|field, _| !dropped.contains(&field.as_str()));
    } else if text(service, "/spec/clusterIP").is_empty() {
        service["spec"]["clusterIP"] = text(live, "/spec/clusterIP").into();
    }
    let (had, stated) = (node_ports(live), node_ports(service));
    let keeps = has_node_ports(service);
    for port in
        service.pointer_mut("/spec/ports").and_then(Value::as_array_mut).into_iter().flatten()
    {
        let earlier = list(live, "/spec/ports")
            .iter()
            .find(|earlier| text(earlier, "/name") == text(port, "/name"))
            .and_then(node_port);
        if !keeps && stated.is_subset(&had) {
            map_mut(port).shift_remove("nodePort");
        } else if let Some(earlier) = earlier
            .filter(|earlier| keeps && node_port(port).is_none() && !stated.contains(earlier))
        {
            port["nodePort"] = earlier.into();
        }
    }
}

fn has_node_ports(service: &Value) -> bool {
    matches!(text(service, "/spec/type"), "NodePort" | "LoadBalancer")
}

fn node_port(port: &Value) -> Option<i64> {
    number(port, "/nodePort").filter(|port| *port != 0)
}

fn node_ports(service: &Value) -> BTreeSet<i64> {
    list(service, "/spec/ports").iter().filter_map(node_port).collect()
}

/// Gives the Service what it lacks: a ClusterIP, node ports.
pub(super) fn assign(store: &Store, service: &mut Value) -> Result<(), Refusal> {
    if service["spec"]["type"] == "ExternalName" {
        return Ok(());
    }
    let mut addresses = BTreeSet::from([KUBERNETES.to_string(), DNS.to_string()]);
    let mut ports = BTreeSet::new();
    for other in store.list("Service", None) {
        if other["metadata"]["name"] == service["metadata"]["name"]
            && other["metadata"]["namespace"] == service["metadata"]["namespace"]
        {
            continue;
        }
        addresses.insert(text(&other, "/spec/clusterIP").to_owned());
        ports.extend(node_ports(&other));
    }
    let given = text(service, "/spec/clusterIP").to_owned();
    if given.is_empty() {
        // In the upper band, as the API server does, so that addresses asked for by hand stay free.
        let free = (0..=u16::MAX)
            .map(|low| Ipv4Addr::new(10, 97, low.to_be_bytes()[0], low.to_be_bytes()[1]))
            .skip(1)
            .find(|ip| !addresses.contains(&ip.to_string()));
        service["spec"]["clusterIP"] = free.map(|ip| ip.to_string()).unwrap_or_default().into();
    } else if given != "None" {
        let within = given
            .parse::<Ipv4Addr>()
            .is_ok_and(|ip| ip.octets()[0] == 10 && (96..112).contains(&ip.octets()[1]));
        let why = if !within {
            "failed to allocate IP: the provided IP is not in the valid range. The range of valid \
             IPs is 10.96.0.0/12"
        } else if addresses.contains(&given) && service["metadata"]["uid"].is_null() {
            "failed to allocate IP: provided IP is already allocated"
        } else {
            ""
        };
        if !why.is_empty() {
            return Err(invalid(
                service,
                "/spec/clusterIPs",
                format!("Invalid value: [{given:?}]: {why}"),
            ));
        }
    }
    service["spec"]["clusterIPs"] = json!([service["spec"]["clusterIP"]]);
    for (index, port) in list(service, "/spec/ports").iter().enumerate() {
        if let Some(taken) = node_port(port).filter(|wanted| ports.contains(wanted)) {
            let at = format!("/spec/ports/{index}/nodePort");
            return Err(invalid(
                service,
                &at,
                format!("Invalid value: {taken}: provided port is already allocated"),
            ));
        }
    }
    ports.extend(node_ports(service));
    if has_node_ports(service) && service["spec"]["allocateLoadBalancerNodePorts"] != false {
        for port in service["spec"]["ports"].as_array_mut().into_iter().flatten() {
            if node_port(port).is_none()
                && let Some(free) = PORTS.into_iter().find(|port| !ports.contains(port))
            {
                ports.insert(free);
                port["nodePort"] = free.into();
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_services_have_two_addresses_and_two_node_ports() {
        let store = Store::new();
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
            assign(&Store::new(), &mut service)
                .expect_err("refused")
                .to_string()
                .contains("not in the valid range")
        );
    }
}
