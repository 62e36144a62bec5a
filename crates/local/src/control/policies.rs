//! Translates NetworkPolicies into the addresses and ports that the network allows for each pod, in
//! the cluster that this tool imitates on this machine.

use super::{
    super::runtime::{Allowed, Direction, Isolation, Network, Peers, Ports},
    json::{labels, list, text},
    pods,
    store::ClusterStore,
};
use ipnet::Ipv4Net;
use redis_conformance_manifest::network_policy::{DNS_POD, PolicyPod, port_ranges, protocol};
use serde_json::Value;
use std::{collections::BTreeSet, net::Ipv4Addr, sync::Arc};

/// A pod that has an IP address.
struct AddressedPod<'a> {
    address: Ipv4Addr,
    pod: PolicyPod<'a>,
}

impl<'a> AddressedPod<'a> {
    fn new(address: Ipv4Addr, object: &'a Value, namespaces: &'a [Arc<Value>]) -> Self {
        let namespace = text(object, "/metadata/namespace");
        let namespace_labels = namespaces
            .iter()
            .find(|candidate| text(candidate, "/metadata/name") == namespace)
            .map(|namespace_object| labels(namespace_object));
        let pod = PolicyPod {
            namespace,
            labels: labels(object),
            namespace_labels,
            spec: &object["spec"],
        };
        Self { address, pod }
    }
}

/// Returns the allowed traffic for each pod and direction that a policy isolates. Pods without an
/// address are left out.
pub(super) fn desired_isolations(store: &ClusterStore) -> Vec<Isolation> {
    let policies = store.list("NetworkPolicy", None);
    if policies.is_empty() {
        return Vec::new();
    }
    let pods = store.list("Pod", None);
    let namespaces = store.list("Namespace", None);
    let addressed_pods = pods_with_addresses(&pods, &namespaces);

    let mut isolations = Vec::new();
    for addressed_pod in &addressed_pods {
        for direction in Direction::BOTH {
            isolations.extend(isolation(addressed_pod, direction, &policies, &addressed_pods));
        }
    }
    isolations
}

/// Returns the unfinished pods that have an address, and a pod that stands for the DNS server.
fn pods_with_addresses<'a>(
    all_pods: &'a [Arc<Value>],
    namespaces: &'a [Arc<Value>],
) -> Vec<AddressedPod<'a>> {
    let mut addressed_pods = Vec::new();
    for pod in all_pods {
        if !pods::is_finished(pod)
            && let Ok(address) = text(pod, "/status/podIP").parse()
        {
            addressed_pods.push(AddressedPod::new(address, pod, namespaces));
        }
    }
    addressed_pods.push(AddressedPod::new(Network::NAME_SERVER, &DNS_POD, namespaces));
    addressed_pods
}

/// Returns the traffic that the policies allow for one pod in one direction. `None` if no policy
/// isolates the pod in that direction.
fn isolation(
    candidate: &AddressedPod<'_>,
    direction: Direction,
    policies: &[Arc<Value>],
    addressed_pods: &[AddressedPod<'_>],
) -> Option<Isolation> {
    let isolating: Vec<_> =
        policies.iter().filter(|policy| candidate.pod.is_isolated_by(policy, direction)).collect();
    if isolating.is_empty() {
        return None;
    }

    let mut allowed = BTreeSet::new();
    for policy in isolating {
        for rule in list(policy, direction.rules_pointer()) {
            allowed.extend(allowed_by_rule(rule, direction, &candidate.pod, addressed_pods));
        }
    }
    Some(Isolation { pod: candidate.address, direction, allowed })
}

/// Returns the traffic that one ingress or egress rule allows for the isolated pod.
fn allowed_by_rule(
    rule: &Value,
    direction: Direction,
    isolated_pod: &PolicyPod<'_>,
    addressed_pods: &[AddressedPod<'_>],
) -> Vec<Allowed> {
    let peer_groups: Vec<Peers> = match direction.peers(rule) {
        [] => vec![Peers::All],
        entries => entries
            .iter()
            .filter_map(|peer| resolve_peer(peer, isolated_pod.namespace, addressed_pods))
            .collect(),
    };
    let ports = list(rule, "/ports");
    if ports.is_empty() {
        return peer_groups.into_iter().map(|peers| Allowed { peers, ports: None }).collect();
    }

    let mut allowed = Vec::new();
    for port in ports {
        let is_named_egress_port = direction == Direction::Egress && port["port"].is_string();
        for peers in &peer_groups {
            if is_named_egress_port {
                // Each destination has its own number for the name of the port.
                for destination in addressed_pods.iter().filter(|other| peers.have(other.address)) {
                    let single_peer = Peers::Pods(BTreeSet::from([destination.address]));
                    allowed.extend(allowed_at_port(&single_peer, port, &destination.pod));
                }
            } else {
                allowed.extend(allowed_at_port(peers, port, isolated_pod));
            }
        }
    }
    allowed
}

/// Returns the addresses that an entry of `from` or `to` selects. `None` if it selects none.
fn resolve_peer(
    peer: &Value,
    namespace: &str,
    addressed_pods: &[AddressedPod<'_>],
) -> Option<Peers> {
    if let Some(cidr) = peer["ipBlock"]["cidr"].as_str() {
        let exceptions =
            list(peer, "/ipBlock/except").iter().filter_map(|block| ipv4_block(block.as_str()?));
        return Some(Peers::Block(ipv4_block(cidr)?, exceptions.collect()));
    }

    let addresses: BTreeSet<Ipv4Addr> = addressed_pods
        .iter()
        .filter(|other| other.pod.peer_mismatches(peer, namespace).is_empty())
        .map(|other| other.address)
        .collect();
    if addresses.is_empty() { None } else { Some(Peers::Pods(addresses)) }
}

/// Parses a CIDR and clears its host bits. Returns `None` for IPv6, which no pod here has.
fn ipv4_block(cidr: &str) -> Option<Ipv4Net> {
    Some(cidr.parse::<Ipv4Net>().ok()?.trunc())
}

/// Allows `peers` at one entry of `ports`. A named port is looked up in the `destination` pod.
fn allowed_at_port(peers: &Peers, port: &Value, destination: &PolicyPod<'_>) -> Vec<Allowed> {
    let mut allowed = Vec::new();
    for range in port_ranges(port, destination.spec) {
        let ports = Ports { protocol: protocol(port), range: range.into_inner() };
        allowed.push(Allowed { peers: peers.clone(), ports: Some(ports) });
    }
    allowed
}
