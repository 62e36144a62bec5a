//! The fixed addresses of a project, and the names and ports of its host. They exist only inside a
//! run.

use super::{Project, port::Port, service::replicas};
use crate::{
    base::assumption::{Assumption, Effect, Kind},
    manifest::{
        ManifestSet, Object, Place, Roles,
        object::json::{every_text, list, map, text},
        redis::roles::Server,
    },
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddrV4},
};

/// The address of the host for its containers, which Docker calls `host-gateway`.
pub(crate) const HOST_GATEWAY: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 1);
/// Docker Desktop resolves it. On Linux it needs an entry in `extra_hosts`.
pub(crate) const HOST_NAME: &str = "host.docker.internal";
/// The run keeps these for its own Services and pods.
const RESERVED: [&str; 2] = ["10.96.0.0/12", "10.244.0.0/16"];
/// The settings in which a server names itself or a peer.
const PEER_SETTINGS: [&str; 5] =
    ["replicaof", "sentinel", "replica-announce-ip", "slave-announce-ip", "cluster-announce-ip"];
/// How far the bus of a Cluster node is above its port by default.
const BUS_OFFSET: u16 = 10_000;

/// An address that is taken as the host's, because the servers use it only with ports that the
/// project publishes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AssumedHost {
    pub(crate) address: Ipv4Addr,
    /// The unset variable for which it stands in.
    pub(crate) variable: Option<String>,
}

impl AssumedHost {
    pub(crate) fn assumption(&self) -> Assumption {
        let name = self.variable.clone().unwrap_or_else(|| self.address.to_string());
        let unknown =
            if self.variable.is_some() { "is unset" } else { "is the address of no service" };
        let text = format!(
            "{name} {unknown}, and the project publishes each port that Redis uses with it; here \
             it leads to those ports"
        );
        Assumption::new(Kind::Interpreted, Effect::Helps, format!("that {name} is the host"), text)
    }
}

/// An address and port at which a server expects itself or a peer.
struct Contact<'p> {
    /// The service of that server.
    service: &'p str,
    at: SocketAddrV4,
    /// The server announces it as its own.
    is_announced: bool,
}

/// How one service is reached, and what it knows besides the names of the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Wiring {
    /// Its `ipv4_address`.
    pub(crate) address: Option<Ipv4Addr>,
    /// Its `extra_hosts`.
    pub(crate) hosts: BTreeMap<String, Ipv4Addr>,
    /// Its TCP ports by those of the host. It is empty unless a service of the project uses the
    /// host.
    pub(crate) published: BTreeMap<u16, u16>,
    /// The names of the host that it uses.
    pub(crate) host_names: Vec<String>,
    /// The same for all services of a project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) assumed_host: Option<AssumedHost>,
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

    /// The unset variable that got the address of the host.
    pub(super) fn host_variable(&self) -> Option<&str> {
        self.assumed_host()?.variable.as_deref()
    }

    fn assumed_host(&self) -> Option<&AssumedHost> {
        self.0.values().next()?.assumed_host.as_ref()
    }

    fn leads_somewhere(&self, address: Ipv4Addr) -> bool {
        let is_own = address == HOST_GATEWAY || address.is_loopback() || address.is_unspecified();
        let is_assumed = self.assumed_host().is_some_and(|host| host.address == address);
        is_own || is_assumed || self.0.values().any(|wiring| wiring.address == Some(address))
    }
}

fn is_in_subnet(address: Ipv4Addr, subnet: &str) -> bool {
    let Some((first, prefix)) = subnet.split_once('/') else { return false };
    let (Ok(first), Ok(prefix @ 0..=32)) = (first.parse::<Ipv4Addr>(), prefix.parse::<u32>())
    else {
        return false;
    };
    (address.to_bits() ^ first.to_bits()).leading_zeros() >= prefix
}

fn fixed_addresses(service: &Value) -> Vec<Ipv4Addr> {
    map(service, "/networks")
        .values()
        .filter_map(|network| text(network, "/ipv4_address").parse().ok())
        .collect()
}

/// The one of them that its pod gets.
pub(super) fn address_of(service: &Value) -> Option<Ipv4Addr> {
    let is_free = |address: &Ipv4Addr| {
        *address != HOST_GATEWAY && !RESERVED.iter().any(|subnet| is_in_subnet(*address, subnet))
    };
    fixed_addresses(service).into_iter().find(is_free).filter(|_| replicas(service) <= 1)
}

fn extra_hosts(service: &Value) -> BTreeMap<String, Ipv4Addr> {
    let mut hosts = BTreeMap::new();
    for (name, address) in
        list(service, "/extra_hosts").iter().filter_map(|entry| entry.as_str()?.split_once('='))
    {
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
        if let Some(files) =
            set.of_kind("ConfigMap").find(|files| files.name() == text(volume, "/configMap/name"))
        {
            every_text(&files.json["data"], &mut texts);
        }
    }

    let lines =
        texts.into_iter().flat_map(str::lines).filter(|line| !line.trim_start().starts_with('#'));
    let words = lines.flat_map(|line| {
        line.split(|letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter))
    });
    // A dash may be that of a default, as in `${HOST:-name}`.
    words.map(|word| word.trim_start_matches('-').to_lowercase()).collect()
}

/// The values of these settings that are addresses.
fn addresses_in(server: &Server, settings: &[&str]) -> Vec<Ipv4Addr> {
    let lines = settings.iter().flat_map(|setting| server.config.settings(setting));
    lines.flat_map(|line| &line.values).filter_map(|value| value.parse().ok()).collect()
}

/// The last value of `sentinel NAME VALUE`.
fn sentinel_option<'s>(server: &'s Server, name: &str) -> Option<&'s str> {
    let line = server
        .config
        .settings("sentinel")
        .iter()
        .rfind(|line| line.values.first().is_some_and(|word| word == name))?;
    line.values.get(1).map(String::as_str)
}

/// Where a server tells its peers to reach it.
fn announced_by(server: &Server) -> Vec<SocketAddrV4> {
    let value = |name: &str| server.config.value(name);
    // 0 means the default.
    let port = |written: Option<&str>| written?.parse::<u16>().ok().filter(|port| *port != 0);
    let bus = port(value("cluster-announce-bus-port")).or(port(value("cluster-port")));
    let of_replica = value("replica-announce-ip").or(value("slave-announce-ip"));
    let all = [
        (of_replica, port(value("replica-announce-port")).or(port(value("slave-announce-port")))),
        (sentinel_option(server, "announce-ip"), port(sentinel_option(server, "announce-port"))),
        (value("cluster-announce-ip"), port(value("cluster-announce-port"))),
        (value("cluster-announce-ip"), bus.or(Some(server.port.saturating_add(BUS_OFFSET)))),
    ];
    all.into_iter()
        .filter_map(|(address, port)| {
            Some(SocketAddrV4::new(address?.parse().ok()?, port.unwrap_or(server.port)))
        })
        .collect()
}

/// The peers that a server names by an address, or by an entry of its `extra_hosts`.
fn dialed_by(server: &Server, hosts: &BTreeMap<String, Ipv4Addr>) -> Vec<SocketAddrV4> {
    let mut found = Vec::new();
    for line in ["replicaof", "sentinel"].iter().flat_map(|setting| server.config.settings(setting))
    {
        // One argument may hold the host and the port.
        let words: Vec<&str> =
            line.values.iter().flat_map(|value| value.split_whitespace()).collect();
        for (host, port) in words.iter().zip(words.iter().skip(1)) {
            let address = host.parse::<Ipv4Addr>().ok().or_else(|| hosts.get(*host).copied());
            if let (Some(address), Ok(port)) = (address, port.parse::<u16>()) {
                found.push(SocketAddrV4::new(address, port));
            }
        }
    }
    found
}

/// The nodes in a service's `redis-cli --cluster` command.
fn cluster_nodes(service: &Value) -> Vec<SocketAddrV4> {
    let command = format!("{} {}", service["entrypoint"], service["command"]);
    if !command.contains("--cluster") {
        return Vec::new();
    }
    command
        .split(|letter: char| !letter.is_ascii_digit() && !".:".contains(letter))
        .filter_map(|word| word.parse().ok())
        .collect()
}

/// Whether an entry of `ports` names the port of the host. Otherwise Docker chooses one.
fn has_host_port(entry: &Value) -> bool {
    match entry.as_str() {
        Some(short) => short.rsplit(':').nth(1).is_some_and(|port| !port.is_empty()),
        None => !entry["published"].is_null() && entry["published"] != "",
    }
}

/// The TCP ports of a service by those of the host.
fn published(service: &Value, only_open: bool) -> BTreeMap<u16, u16> {
    let ports =
        list(service, "/ports").iter().filter(|entry| has_host_port(entry)).flat_map(Port::all);
    let reached = ports.filter(|port| port.protocol == "TCP" && (port.is_open || !only_open));
    reached.filter_map(|port| Some((port.published.parse().ok()?, port.target))).collect()
}

impl Project {
    pub(super) fn addresses(&self, set: &ManifestSet, roles: &Roles) -> Addresses {
        let services = map(&self.model, "/services");
        let fixed: Vec<String> =
            services.values().filter_map(address_of).map(|address| address.to_string()).collect();
        let contacts = self.contacts(set, roles);
        let host = self.assumed_host(&contacts).filter(|_| roles.servers().count() > 1);
        let mut all = BTreeMap::new();
        for deployment in set.objects.iter().filter(|object| object.is_of_compose()) {
            let name = deployment.service_name();
            let words = words_of(set, deployment);
            let mut wiring = self.wiring(&self.model["services"][name], &words, &fixed);
            if let Some(host) = &host {
                let is_dialed = contacts
                    .iter()
                    .any(|contact| contact.service == name && *contact.at.ip() == host.address);
                if is_dialed || words.contains(&host.address.to_string()) {
                    wiring.uses.get_or_insert_with(|| host.address.to_string());
                }
                wiring.assumed_host = Some(host.clone());
            }
            all.insert(name.to_owned(), wiring);
        }

        if host.is_some() || all.values().any(|wiring| !wiring.host_names.is_empty()) {
            // Only Docker Desktop leads a container to the ports on the host's loopback interface.
            let is_for_linux = all
                .values()
                .any(|wiring| wiring.hosts.values().any(|address| *address == HOST_GATEWAY));
            let has_name =
                all.values().any(|wiring| wiring.host_names.iter().any(|name| name == HOST_NAME));
            let only_open = is_for_linux || host.is_some() && !has_name;
            for (name, wiring) in &mut all {
                wiring.published = published(&self.model["services"][name], only_open);
            }
        }
        Addresses(all)
    }

    fn contacts<'s>(&self, set: &'s ManifestSet, roles: &Roles) -> Vec<Contact<'s>> {
        let mut all = Vec::new();
        for server in roles.servers() {
            let Some(object) = set.objects.iter().find(|object| object.key() == server.id.workload)
            else {
                continue;
            };
            let service = object.service_name();
            let hosts = extra_hosts(&self.model["services"][service]);
            all.extend(announced_by(server).into_iter().map(|at| Contact {
                service,
                at,
                is_announced: true,
            }));
            all.extend(dialed_by(server, &hosts).into_iter().map(|at| Contact {
                service,
                at,
                is_announced: false,
            }));
        }
        all
    }

    /// The one address of the servers that no container has, if all signs say that it is the
    /// host's.
    fn assumed_host(&self, contacts: &[Contact<'_>]) -> Option<AssumedHost> {
        let variables = self.announced_variables();
        let is_unknown = |address: Ipv4Addr| {
            if address == HOST_GATEWAY { !variables.is_empty() } else { !self.is_inside(address) }
        };
        let unknown: Vec<&Contact<'_>> =
            contacts.iter().filter(|contact| is_unknown(*contact.at.ip())).collect();
        let address = *unknown.first()?.at.ip();
        let has_several_machines =
            variables.len() > 1 || unknown.iter().any(|contact| *contact.at.ip() != address);
        let lacks_variable = !variables.is_empty() && address != HOST_GATEWAY;
        if has_several_machines || lacks_variable {
            return None;
        }

        let is_announced = unknown.iter().any(|contact| contact.is_announced);
        let is_of_site = address.is_private() || is_announced && address.is_documentation();
        // Docker gives these to the containers of networks without a subnet.
        let is_of_docker = matches!(address.octets(), [172, 17..=31, 0, 2..=255]);
        let is_reserved = RESERVED.iter().any(|subnet| is_in_subnet(address, subnet));
        if !is_of_site || is_of_docker || is_reserved {
            return None;
        }

        let services = map(&self.model, "/services");
        let mut owners: BTreeMap<u16, &str> = BTreeMap::new();
        for (name, service) in services {
            owners.extend(published(service, true).into_keys().map(|port| (port, name.as_str())));
        }
        for contact in unknown {
            // A replica that would follow itself has its master on another machine.
            if *owners.get(&contact.at.port())? == contact.service && !contact.is_announced {
                return None;
            }
        }
        let mut nodes = services.values().flat_map(cluster_nodes);
        if nodes.any(|node| *node.ip() == address && !owners.contains_key(&node.port())) {
            return None;
        }
        Some(AssumedHost { address, variable: variables.first().map(|name| (*name).clone()) })
    }

    /// Whether the files give the address to a container.
    fn is_inside(&self, address: Ipv4Addr) -> bool {
        let is_fixed = map(&self.model, "/services")
            .values()
            .any(|service| fixed_addresses(service).contains(&address));
        let is_own = address.is_loopback() || address.is_unspecified();
        is_own || is_fixed || self.is_of_container(address)
    }

    fn wiring(&self, service: &Value, words: &BTreeSet<String>, fixed: &[String]) -> Wiring {
        let hosts = extra_hosts(service);
        let mut host_names: Vec<String> =
            hosts.keys().filter(|name| hosts[*name] == HOST_GATEWAY).cloned().collect();
        host_names.push(HOST_GATEWAY.to_string());
        if !hosts.contains_key(HOST_NAME) {
            host_names.push(HOST_NAME.to_owned());
        }
        host_names.retain(|name| words.contains(name));

        let uses = host_names
            .iter()
            .chain(hosts.keys())
            .chain(fixed)
            .find(|word| words.contains(*word))
            .cloned();
        let networks = self.network_names(service);
        Wiring {
            address: address_of(service),
            hosts,
            published: BTreeMap::new(),
            host_names,
            assumed_host: None,
            uses,
            networks,
        }
    }

    /// Why a server would reach a peer in Docker, and would not here.
    pub(super) fn unknown_address(
        &self,
        name: &str,
        server: &Server,
        roles: &Roles,
        addresses: &Addresses,
    ) -> Option<(Place, String)> {
        let services = map(&self.model, "/services");
        let wiring = addresses.wiring(name);
        let mut of_peers = addresses_in(server, &PEER_SETTINGS);
        let by_name: Vec<Ipv4Addr> = server
            .configured_masters()
            .filter_map(|host| wiring.hosts.get(host))
            .copied()
            .collect();
        of_peers.extend(&by_name);

        for address in of_peers
            .iter()
            .copied()
            .chain(addresses_in(server, &["bind"]))
            .filter(|address| !addresses.leads_somewhere(*address))
        {
            if let Some((other, _)) =
                services.iter().find(|(_, other)| fixed_addresses(other).contains(&address))
            {
                let reason = format!(
                    "{name} uses the fixed address {address}, which {other} cannot get here; to \
                     test it, use the name {other}"
                );
                return Some((self.place(other, "networks", ""), reason));
            }
        }

        let publishes_ports = services.values().any(|service| !list(service, "/ports").is_empty());
        if roles.servers().count() < 2 || !publishes_ports && by_name.is_empty() {
            return None;
        }
        let address = of_peers.into_iter().find(|address| {
            !addresses.leads_somewhere(*address) && !self.is_of_container(*address)
        })?;
        let reason = format!(
            "{name} uses the address {address}, which no service has; if it is that of the host, \
             write {HOST_NAME}"
        );
        Some((self.place(name, "", ""), reason))
    }

    /// Whether a network of the project has the address for its containers. The first of a subnet
    /// is the host's.
    fn is_of_container(&self, address: Ipv4Addr) -> bool {
        let mut ranges = map(&self.model, "/networks")
            .values()
            .flat_map(|network| list(network, "/ipam/config"));
        let is_gateway = |range: &Value| {
            text(range, "/gateway") == address.to_string() || address.octets()[3] == 1
        };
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
