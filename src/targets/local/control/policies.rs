//! Turns what NetworkPolicies allow into the addresses and ports of the pods that run.

use super::{
    super::runtime::{Allowed, Block, Direction, Isolation, Network, Peers, Ports},
    json::{labels, list, text},
    pods,
    store::Store,
};
use crate::manifest::network_policy::{NAME_SERVER, Pod, port_ranges, protocol};
use serde_json::Value;
use std::{collections::BTreeSet, net::Ipv4Addr, sync::Arc};

/// The pods that have an address.
struct Members<'a>(Vec<(Ipv4Addr, Pod<'a>)>);

/// What the network must drop; nothing where no policy selects a pod that has an address.
pub(super) fn desired(store: &Store) -> Vec<Isolation> {
    let policies = store.list("NetworkPolicy", None);
    if policies.is_empty() {
        return Vec::new();
    }
    let pods = store.list("Pod", None);
    let namespaces = store.list("Namespace", None);
    let members = Members::of(&pods, &namespaces);
    let mut isolations = Vec::new();
    for (address, pod) in &members.0 {
        for direction in Direction::BOTH {
            let isolating: Vec<_> =
                policies.iter().filter(|policy| pod.is_isolated_by(policy, direction)).collect();
            if isolating.is_empty() {
                continue;
            }
            let rules = isolating.into_iter().flat_map(|policy| list(policy, direction.rules()));
            let allowed = rules.flat_map(|rule| members.allowed(rule, direction, pod)).collect();
            isolations.push(Isolation { pod: *address, direction, allowed });
        }
    }
    isolations
}

impl<'a> Members<'a> {
    fn of(all: &'a [Arc<Value>], namespaces: &'a [Arc<Value>]) -> Self {
        let running = all.iter().filter(|pod| !pods::is_finished(pod));
        let with_address =
            running.filter_map(|pod| Some((text(pod, "/status/podIP").parse().ok()?, &**pod)));
        let mut members = Vec::new();
        for (address, pod) in with_address.chain([(Network::NAME_SERVER, &*NAME_SERVER)]) {
            let namespace = text(pod, "/metadata/namespace");
            let namespace_labels = namespaces
                .iter()
                .find(|one| text(one, "/metadata/name") == namespace)
                .map(|one| labels(one));
            members.push((
                address,
                Pod { namespace, labels: labels(pod), namespace_labels, spec: &pod["spec"] },
            ));
        }
        Self(members)
    }

    /// What a rule allows to the pod that its policy isolates.
    fn allowed(&self, rule: &Value, direction: Direction, pod: &Pod<'_>) -> Vec<Allowed> {
        let all_peers: Vec<Peers> = match direction.peers(rule) {
            [] => vec![Peers::All],
            written => written.iter().filter_map(|peer| self.peers(peer, pod.namespace)).collect(),
        };
        let ports = list(rule, "/ports");
        if ports.is_empty() {
            return all_peers.into_iter().map(|peers| Allowed { peers, ports: None }).collect();
        }
        let mut allowed = Vec::new();
        for port in ports {
            for peers in &all_peers {
                if direction == Direction::Egress && port["port"].is_string() {
                    // Each destination has its own number for the name.
                    let destinations = self.0.iter().filter(|(address, _)| peers.have(*address));
                    allowed.extend(destinations.flat_map(|(address, peer)| {
                        at_port(&Peers::Pods([*address].into()), port, peer)
                    }));
                } else {
                    allowed.extend(at_port(peers, port, pod));
                }
            }
        }
        allowed
    }

    /// The addresses that an entry of `from` or `to` stands for; `None` if there are none.
    fn peers(&self, peer: &Value, namespace: &str) -> Option<Peers> {
        if let Some(cidr) = peer["ipBlock"]["cidr"].as_str() {
            let except = list(peer, "/ipBlock/except")
                .iter()
                .filter_map(|block| Block::parse(block.as_str()?));
            return Some(Peers::Block(Block::parse(cidr)?, except.collect()));
        }
        let selected = self.0.iter().filter(|(_, pod)| pod.unmet(peer, namespace).is_empty());
        let addresses: BTreeSet<Ipv4Addr> = selected.map(|(address, _)| *address).collect();
        (!addresses.is_empty()).then_some(Peers::Pods(addresses))
    }
}

fn at_port(peers: &Peers, port: &Value, destination: &Pod<'_>) -> Vec<Allowed> {
    let ports = port_ranges(port, destination.spec)
        .into_iter()
        .map(|range| Ports { protocol: protocol(port), range: range.into_inner() });
    ports.map(|ports| Allowed { peers: peers.clone(), ports: Some(ports) }).collect()
}
