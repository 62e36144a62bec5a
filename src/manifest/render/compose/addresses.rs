//! The fixed addresses of a project, and the names and ports of its host. They exist only inside a run.

use super::{Project, port::Port, service::replicas};
use crate::manifest::{
    ManifestSet, Object, Place, Roles,
    object::json::{every_text, list, map, text},
    redis::roles::Server,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

/// The address of the host for its containers, which Docker calls `host-gateway`.
pub(crate) const HOST_GATEWAY: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 1);
/// Docker Desktop resolves it. On Linux it needs an entry in `extra_hosts`.
pub(crate) const HOST_NAME: &str = "host.docker.internal";
/// The run keeps these for its own Services and pods.
const RESERVED: [&str; 2] = ["10.96.0.0/12", "10.244.0.0/16"];
/// The settings in which a server names itself or a peer.
const PEER_SETTINGS: [&str; 4] = ["replicaof", "sentinel", "replica-announce-ip", "cluster-announce-ip"];

/// How one service is reached, and what it knows besides the names of the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Wiring {
    /// Its `ipv4_address`.
    pub(crate) address: Option<Ipv4Addr>,
    /// Its `extra_hosts`.
    pub(crate) hosts: BTreeMap<String, Ipv4Addr>,
    /// Its TCP ports by those of the host. It is empty unless a service of the project uses the host.
    pub(crate) published: BTreeMap<u16, u16>,
    /// The names of the host that it uses.
    pub(crate) host_names: Vec<String>,
    /// One fixed address or name of the host that its settings have.
    pub(crate) uses: Option<String>,
    /// Its networks: the key in the file, and the name if that is the same in every project.
    pub(crate) networks: BTreeMap<String, Option<String>>,
}

/// The [`Wiring`] of each service of a project.
pub(super) struct Addresses(BTreeMap<String, Wiring>);

impl Addresses {
    pub(super) fn wiring(&self, service: &str) -> Wiring {
        self.0.get(service).cloned().unwrap_or_default()
    }

    fn leads_somewhere(&self, address: Ipv4Addr) -> bool {
        let is_own = address == HOST_GATEWAY || address.is_loopback() || address.is_unspecified();
        is_own || self.0.values().any(|wiring| wiring.address == Some(address))
    }
}

fn is_in_subnet(address: Ipv4Addr, subnet: &str) -> bool {
    let Some((first, prefix)) = subnet.split_once('/') else { return false };
    let (Ok(first), Ok(prefix @ 0..=32)) = (first.parse::<Ipv4Addr>(), prefix.parse::<u32>()) else { return false };
    (address.to_bits() ^ first.to_bits()).leading_zeros() >= prefix
}

fn fixed_addresses(service: &Value) -> Vec<Ipv4Addr> {
    map(service, "/networks").values().filter_map(|network| text(network, "/ipv4_address").parse().ok()).collect()
}

/// The one of them that its pod gets.
pub(super) fn address_of(service: &Value) -> Option<Ipv4Addr> {
    let is_free = |address: &Ipv4Addr| *address != HOST_GATEWAY && !RESERVED.iter().any(|subnet| is_in_subnet(*address, subnet));
    fixed_addresses(service).into_iter().find(is_free).filter(|_| replicas(service) <= 1)
}

fn extra_hosts(service: &Value) -> BTreeMap<String, Ipv4Addr> {
    let mut hosts = BTreeMap::new();
    for (name, address) in list(service, "/extra_hosts").iter().filter_map(|entry| entry.as_str()?.split_once('=')) {
        let address = if address == "host-gateway" { Ok(HOST_GATEWAY) } else { address.parse() };
        if let Ok(address) = address {
            hosts.entry(name.to_lowercase()).or_insert(address);
        }
    }
    hosts
}

/// The words in the commands, variables and files of a service that may be hosts.
fn words_of(set: &ManifestSet, deployment: &Object) -> BTreeSet<String> {
    let pod = &deployment.json["spec"]["template"]["spec"];
    let mut texts = Vec::new();
    every_text(&pod["containers"], &mut texts);
    for volume in list(pod, "/volumes") {
        if let Some(files) = set.of_kind("ConfigMap").find(|files| files.name() == text(volume, "/configMap/name")) {
            every_text(&files.json["data"], &mut texts);
        }
    }

    let lines = texts.into_iter().flat_map(str::lines).filter(|line| !line.trim_start().starts_with('#'));
    let words = lines.flat_map(|line| line.split(|letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter)));
    // A dash may be that of a default, as in `${HOST:-name}`.
    words.map(|word| word.trim_start_matches('-').to_lowercase()).collect()
}

/// The values of these settings that are addresses.
fn addresses_in(server: &Server, settings: &[&str]) -> Vec<Ipv4Addr> {
    let lines = settings.iter().flat_map(|setting| server.config.settings(setting));
    lines.flat_map(|line| &line.values).filter_map(|value| value.parse().ok()).collect()
}

impl Project {
    pub(super) fn addresses(&self, set: &ManifestSet) -> Addresses {
        let services = map(&self.model, "/services");
        let fixed: Vec<String> = services.values().filter_map(address_of).map(|address| address.to_string()).collect();
        let mut all = BTreeMap::new();
        for deployment in set.objects.iter().filter(|object| object.is_of_compose()) {
            let name = deployment.service_name();
            all.insert(name.to_owned(), self.wiring(&self.model["services"][name], &words_of(set, deployment), &fixed));
        }

        if all.values().any(|wiring| !wiring.host_names.is_empty()) {
            // Only Docker Desktop leads a container to the ports on the host's loopback interface.
            let is_for_linux = all.values().any(|wiring| wiring.hosts.values().any(|address| *address == HOST_GATEWAY));
            for (name, wiring) in &mut all {
                let ports = list(&self.model["services"][name], "/ports").iter().flat_map(Port::all);
                let reached = ports.filter(|port| port.protocol == "TCP" && (port.is_open || !is_for_linux));
                wiring.published = reached.filter_map(|port| Some((port.published.parse().ok()?, port.target))).collect();
            }
        }
        Addresses(all)
    }

    fn wiring(&self, service: &Value, words: &BTreeSet<String>, fixed: &[String]) -> Wiring {
        let hosts = extra_hosts(service);
        let mut host_names: Vec<String> = hosts.keys().filter(|name| hosts[*name] == HOST_GATEWAY).cloned().collect();
        host_names.push(HOST_GATEWAY.to_string());
        if !hosts.contains_key(HOST_NAME) {
            host_names.push(HOST_NAME.to_owned());
        }
        host_names.retain(|name| words.contains(name));

        let uses = host_names.iter().chain(hosts.keys()).chain(fixed).find(|word| words.contains(*word)).cloned();
        let networks = self.network_names(service);
        Wiring { address: address_of(service), hosts, published: BTreeMap::new(), host_names, uses, networks }
    }

    /// Why a server would reach a peer in Docker, and would not here.
    pub(super) fn unknown_address(&self, name: &str, server: &Server, roles: &Roles, addresses: &Addresses) -> Option<(Place, String)> {
        let services = map(&self.model, "/services");
        let wiring = addresses.wiring(name);
        let mut of_peers = addresses_in(server, &PEER_SETTINGS);
        let by_name: Vec<Ipv4Addr> = server.configured_masters().filter_map(|host| wiring.hosts.get(host)).copied().collect();
        of_peers.extend(&by_name);

        for address in
            of_peers.iter().copied().chain(addresses_in(server, &["bind"])).filter(|address| !addresses.leads_somewhere(*address))
        {
            if let Some((other, _)) = services.iter().find(|(_, other)| fixed_addresses(other).contains(&address)) {
                let reason =
                    format!("{name} uses the fixed address {address}, which {other} cannot get here; to test it, use the name {other}");
                return Some((self.place(other, "networks", ""), reason));
            }
        }

        let publishes_ports = services.values().any(|service| !list(service, "/ports").is_empty());
        if roles.servers().count() < 2 || !publishes_ports && by_name.is_empty() {
            return None;
        }
        let address = of_peers.into_iter().find(|address| !addresses.leads_somewhere(*address) && !self.is_of_container(*address))?;
        let reason = format!("{name} uses the address {address}, which no service has; if it is that of the host, write {HOST_NAME}");
        Some((self.place(name, "", ""), reason))
    }

    /// Whether a network of the project has the address for its containers. The first of a subnet is the host's.
    fn is_of_container(&self, address: Ipv4Addr) -> bool {
        let mut ranges = map(&self.model, "/networks").values().flat_map(|network| list(network, "/ipam/config"));
        let is_gateway = |range: &Value| text(range, "/gateway") == address.to_string() || address.octets()[3] == 1;
        ranges.any(|range| is_in_subnet(address, text(range, "/subnet")) && !is_gateway(range))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn a_subnet_has_the_addresses_with_its_prefix(first: u32, other: u32, prefix in 1..=32u32) {
            let mask = u32::MAX << (32 - prefix);
            let subnet = format!("{}/{prefix}", Ipv4Addr::from(first));
            let inside = (first & mask) | (other & !mask);
            prop_assert!(is_in_subnet(inside.into(), &subnet));
            prop_assert!(!is_in_subnet((inside ^ (1 << (32 - prefix))).into(), &subnet));
        }
    }
}
