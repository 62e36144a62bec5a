//! Works out which IP addresses the services of a Compose project rely on.
//!
//! A service may have a fixed `ipv4_address`, or reach its peers through the ports that they
//! publish on the Docker host. A run emulates these addresses, and the names and ports of the host.
//! They exist only inside the run.
//!
//! Projects often name the host by its address in the local network, as in
//! `--replicaof 192.168.1.10 6380`. No file says that this is the host. If no container has the
//! address and the project publishes port 6380, we assume that it is; see [`AssumedHost`].
//!
//! A run is a test in which each service is a Kubernetes Deployment.

use super::{Project, port::ComposePort, service::replicas, service_name};
use crate::{
    ManifestSet, Object, Place, Roles,
    object::json::{bytes, every_text, list, map, text},
    redis::roles::Server,
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    text,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddrV4},
};

/// The address at which containers reach the host. Docker calls it `host-gateway`.
pub const HOST_GATEWAY: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 1);
/// The host's name. Docker Desktop resolves it; on Linux it needs an entry in `extra_hosts`.
pub const HOST_NAME: &str = "host.docker.internal";
/// The subnets that a run keeps for its own Services and pods.
const RESERVED_SUBNETS: [&str; 2] = ["10.96.0.0/12", "10.244.0.0/16"];
/// The settings in which a server names itself or a peer.
const PEER_SETTINGS: [&str; 5] =
    ["replicaof", "sentinel", "replica-announce-ip", "slave-announce-ip", "cluster-announce-ip"];
/// By default, the bus port of a Cluster node is its client port plus this offset.
const BUS_OFFSET: u16 = 10_000;

/// An address that we assume to be the host's, because the servers use it only with ports that the
/// project publishes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssumedHost {
    pub address: Ipv4Addr,
    /// The unset variable that the address stands in for, if any.
    pub(crate) variable: Option<String>,
}

impl AssumedHost {
    /// Describes the assumption for the report. With the effect `Helps`, the report says that a
    /// pass may depend on it.
    pub fn assumption(&self) -> Assumption {
        let name = self.variable.clone().unwrap_or_else(|| self.address.to_string());
        let problem =
            if self.variable.is_some() { "is unset" } else { "is the address of no service" };
        let text = format!(
            "{name} {problem}, and the project publishes each port that Redis uses with it; here \
             it leads to those ports"
        );
        Assumption::new(
            AssumptionKind::Interpreted,
            VerdictEffect::Helps,
            format!("that {name} is the host"),
            text,
        )
    }
}

/// An address and port at which a server expects itself or a peer.
struct Contact<'p> {
    /// The service that runs the server.
    service: &'p str,
    socket: SocketAddrV4,
    /// Whether the server announces the address as its own. Otherwise it connects to it.
    is_announced: bool,
}

/// The addresses at which one service is reached, and the hosts that it knows besides the other
/// services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wiring {
    /// The service's `ipv4_address`.
    pub address: Option<Ipv4Addr>,
    /// The service's `extra_hosts`.
    pub hosts: BTreeMap<String, Ipv4Addr>,
    /// The container's TCP ports, by host port. Empty unless a service of the project uses the
    /// host.
    pub published: BTreeMap<u16, u16>,
    /// The names by which the service refers to the host.
    pub host_names: Vec<String>,
    /// The address that we assume to be the host's. It is the same for all services of a project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assumed_host: Option<AssumedHost>,
    /// One example of what the service's settings rely on and a run must emulate: a name of the
    /// host, a name in `extra_hosts`, or a fixed address. A cluster cannot run such a service, and
    /// quotes this in its reason.
    pub uses: Option<String>,
    /// The service's networks, by their key in the file. The value is the network's name, if that
    /// is the same in every project.
    pub networks: BTreeMap<String, Option<String>>,
}

impl Wiring {
    /// Records the assumed host address. If the service uses that address and has no other example
    /// in `uses`, it becomes the example.
    fn assume_host(&mut self, host: &AssumedHost, is_used: bool) {
        if is_used && self.uses.is_none() {
            self.uses = Some(host.address.to_string());
        }
        self.assumed_host = Some(host.clone());
    }

    /// Whether `extra_hosts` has an entry for the host, as a project for Linux needs.
    fn maps_host_gateway(&self) -> bool {
        self.hosts.values().any(|address| *address == HOST_GATEWAY)
    }

    fn uses_docker_host_name(&self) -> bool {
        self.host_names.iter().any(|name| name == HOST_NAME)
    }
}

/// The [`Wiring`] of each service of a project.
pub(super) struct ProjectWiring(BTreeMap<String, Wiring>);

impl ProjectWiring {
    pub(super) fn for_service(&self, service: &str) -> Wiring {
        self.0.get(service).cloned().unwrap_or_default()
    }

    /// Returns the unset variable that got the address of the host.
    pub(super) fn host_variable(&self) -> Option<&str> {
        self.assumed_host()?.variable.as_deref()
    }

    fn assumed_host(&self) -> Option<&AssumedHost> {
        // All services have the same one, so any of them will do.
        self.0.values().next()?.assumed_host.as_ref()
    }

    /// Whether an address can be reached during a run.
    fn is_reachable(&self, address: Ipv4Addr) -> bool {
        let is_local = address == HOST_GATEWAY || address.is_loopback() || address.is_unspecified();
        let is_assumed = self.assumed_host().is_some_and(|host| host.address == address);
        is_local || is_assumed || self.0.values().any(|wiring| wiring.address == Some(address))
    }
}

/// Which of the published ports a container can reach through the host.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReachablePorts {
    All,
    /// Only those that are not bound to the host's loopback interface.
    NotOnLoopback,
}

impl Project {
    /// Works out the [`Wiring`] of every service.
    pub(super) fn project_wiring(&self, set: &ManifestSet, roles: &Roles) -> ProjectWiring {
        let services = map(&self.model, "/services");
        let pod_addresses: Vec<String> =
            services.values().filter_map(pod_address).map(|address| address.to_string()).collect();
        let contacts = self.server_contacts(set, roles);
        let has_peers = roles.servers().count() > 1;
        let assumed_host = if has_peers { self.guess_host(&contacts) } else { None };

        let mut wirings = BTreeMap::new();
        for deployment in set.objects.iter().filter(|object| object.is_of_compose()) {
            let name = service_name(deployment);
            let words = mentioned_words(set, deployment);
            let mut wiring =
                self.service_wiring(&self.model["services"][name], &words, &pod_addresses);
            if let Some(host) = &assumed_host {
                let contacts_host = contacts
                    .iter()
                    .any(|contact| contact.service == name && *contact.socket.ip() == host.address);
                let mentions_host = words.contains(&host.address.to_string());
                wiring.assume_host(host, contacts_host || mentions_host);
            }
            wirings.insert(name.to_owned(), wiring);
        }

        if let Some(reachable) = ports_through_host(&wirings, assumed_host.as_ref()) {
            for (name, wiring) in &mut wirings {
                wiring.published = published_ports(&self.model["services"][name], reachable);
            }
        }
        ProjectWiring(wirings)
    }

    /// Returns the wiring of one service, as yet without published ports and an assumed host.
    ///
    /// `words` come from [`mentioned_words`]. `pod_addresses` are the fixed addresses of all
    /// services.
    fn service_wiring(
        &self,
        service: &Value,
        words: &BTreeSet<String>,
        pod_addresses: &[String],
    ) -> Wiring {
        let hosts = extra_hosts(service);

        // Collect all names that lead to the Docker host, and keep those that the service mentions.
        // `extra_hosts` may give `HOST_NAME` another address, and then it is not among them.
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
            .chain(pod_addresses)
            .find(|word| words.contains(*word))
            .cloned();
        Wiring {
            address: pod_address(service),
            hosts,
            published: BTreeMap::new(),
            host_names,
            assumed_host: None,
            uses,
            networks: self.network_names(service),
        }
    }

    /// Returns every address that a server announces or connects to.
    fn server_contacts<'s>(&self, set: &'s ManifestSet, roles: &Roles) -> Vec<Contact<'s>> {
        let mut contacts = Vec::new();
        for server in roles.servers() {
            let Some(object) = set.objects.iter().find(|object| object.key() == server.id.workload)
            else {
                continue;
            };
            let service = service_name(object);
            let hosts = extra_hosts(&self.model["services"][service]);
            for socket in announced_sockets(server) {
                contacts.push(Contact { service, socket, is_announced: true });
            }
            for socket in peer_sockets(server, &hosts) {
                contacts.push(Contact { service, socket, is_announced: false });
            }
        }
        contacts
    }

    /// Returns the one address that the servers use and no container has, if all signs say that it
    /// is the host's.
    fn guess_host(&self, contacts: &[Contact<'_>]) -> Option<AssumedHost> {
        // An unset variable that a server announces, as in `--replica-announce-ip ${HOST_IP}`, has
        // been given the value `HOST_GATEWAY`. That address is then a guess too, which must fit.
        let variables = self.announced_variables();
        let mut unknown_contacts = Vec::new();
        for contact in contacts {
            let is_unknown = match *contact.socket.ip() {
                address if address == HOST_GATEWAY => !variables.is_empty(),
                address => !self.is_container_address(address),
            };
            if is_unknown {
                unknown_contacts.push(contact);
            }
        }

        // Two unknown addresses, two variables, or one of each may stand for different machines.
        let address = *unknown_contacts.first()?.socket.ip();
        let has_several_machines = variables.len() > 1
            || unknown_contacts.iter().any(|contact| *contact.socket.ip() != address);
        let differs_from_variable = !variables.is_empty() && address != HOST_GATEWAY;
        if has_several_machines || differs_from_variable {
            return None;
        }

        let is_announced = unknown_contacts.iter().any(|contact| contact.is_announced);
        if !may_be_host_address(address, is_announced)
            || !self.fits_published_ports(address, &unknown_contacts)
        {
            return None;
        }
        Some(AssumedHost { address, variable: variables.first().map(|name| (*name).clone()) })
    }

    /// Whether the project publishes every port that is used with this address, by the contacts and
    /// by `redis-cli --cluster` commands.
    fn fits_published_ports(&self, address: Ipv4Addr, contacts: &[&Contact<'_>]) -> bool {
        let services = map(&self.model, "/services");
        let mut services_by_port: BTreeMap<u16, &str> = BTreeMap::new();
        for (name, service) in services {
            for port in published_ports(service, ReachablePorts::NotOnLoopback).into_keys() {
                services_by_port.insert(port, name.as_str());
            }
        }

        for contact in contacts {
            let Some(publisher) = services_by_port.get(&contact.socket.port()) else {
                return false;
            };
            // Take a service that publishes 6379 and has `--replicaof 192.168.1.10 6379`. If that
            // address were the host, it would follow itself. So its master is on another machine.
            if *publisher == contact.service && !contact.is_announced {
                return false;
            }
        }

        services
            .values()
            .flat_map(cluster_nodes)
            .filter(|node| *node.ip() == address)
            .all(|node| services_by_port.contains_key(&node.port()))
    }

    /// Whether the Compose files give the address to a container.
    fn is_container_address(&self, address: Ipv4Addr) -> bool {
        let is_fixed = map(&self.model, "/services")
            .values()
            .any(|service| fixed_addresses(service).contains(&address));
        let is_local = address.is_loopback() || address.is_unspecified();
        is_local || is_fixed || self.is_in_container_range(address)
    }

    /// Whether a network of the project has the address for its containers.
    fn is_in_container_range(&self, address: Ipv4Addr) -> bool {
        for network in map(&self.model, "/networks").values() {
            for range in list(network, "/ipam/config") {
                // The first address of a subnet is the host's.
                let is_gateway = text(range, "/gateway") == address.to_string()
                    || matches!(address.octets(), [_, _, _, 1]);
                if is_in_subnet(address, text(range, "/subnet")) && !is_gateway {
                    return true;
                }
            }
        }
        false
    }

    /// Explains why the server of the service `name` would reach a peer in Docker, but not in a
    /// run. `None` if it uses no such address.
    pub(super) fn explain_unreachable_address(
        &self,
        name: &str,
        server: &Server,
        roles: &Roles,
        addresses: &ProjectWiring,
    ) -> Option<(Place, String)> {
        let services = map(&self.model, "/services");
        let wiring = addresses.for_service(name);
        let masters_in_extra_hosts: Vec<Ipv4Addr> = server
            .configured_masters()
            .filter_map(|host| wiring.hosts.get(host))
            .copied()
            .collect();
        let mut peers = addresses_in(server, &PEER_SETTINGS);
        peers.extend(&masters_in_extra_hosts);

        // First case: the address is the fixed address of a service whose pod does not get it, for
        // example because the run needs that subnet itself.
        for address in peers.iter().copied().chain(addresses_in(server, &["bind"])) {
            if addresses.is_reachable(address) {
                continue;
            }
            let owner =
                services.iter().find(|(_, service)| fixed_addresses(service).contains(&address));
            if let Some((owner_name, _)) = owner {
                let reason = format!(
                    "{name} uses the fixed address {address}, which {owner_name} cannot get here; to \
                     test it, use the name {owner_name}"
                );
                return Some((self.place(owner_name, "networks", ""), reason));
            }
        }

        // Second case: a peer's address belongs to no container. It may be that of the host, but
        // the signs were not clear enough to assume so.
        let publishes_ports = services.values().any(|service| !list(service, "/ports").is_empty());
        let may_use_host = publishes_ports || !masters_in_extra_hosts.is_empty();
        if roles.servers().count() < 2 || !may_use_host {
            return None;
        }
        let address = peers.into_iter().find(|address| {
            !addresses.is_reachable(*address) && !self.is_in_container_range(*address)
        })?;
        let reason = format!(
            "{name} uses the address {address}, which no service has; if it is that of the host, \
             write {HOST_NAME}"
        );
        Some((self.place(name, "", ""), reason))
    }
}

/// Returns which ports the services can reach through the host, or `None` if none of them uses the
/// host.
fn ports_through_host(
    wirings: &BTreeMap<String, Wiring>,
    assumed_host: Option<&AssumedHost>,
) -> Option<ReachablePorts> {
    let names_host = wirings.values().any(|wiring| !wiring.host_names.is_empty());
    if assumed_host.is_none() && !names_host {
        return None;
    }

    // Only Docker Desktop lets a container reach the ports on the host's loopback interface. Two
    // signs speak against it: the `extra_hosts` entry that Linux needs, and a host that is named by
    // its address and never by `HOST_NAME`.
    let is_for_linux = wirings.values().any(Wiring::maps_host_gateway);
    let uses_only_address =
        assumed_host.is_some() && !wirings.values().any(Wiring::uses_docker_host_name);
    if is_for_linux || uses_only_address {
        Some(ReachablePorts::NotOnLoopback)
    } else {
        Some(ReachablePorts::All)
    }
}

/// Whether an address is in a range that the Docker host could be in. That is a private range, or,
/// for an address that a server announces as its own, a range for examples such as `192.0.2.0/24`.
fn may_be_host_address(address: Ipv4Addr, is_announced: bool) -> bool {
    let is_internal = address.is_private() || (is_announced && address.is_documentation());
    // Docker gives these to the containers of networks without a subnet.
    let is_assigned_by_docker = matches!(address.octets(), [172, 17..=31, 0, 2..=255]);
    is_internal && !is_assigned_by_docker && !is_reserved(address)
}

fn is_reserved(address: Ipv4Addr) -> bool {
    RESERVED_SUBNETS.iter().any(|subnet| is_in_subnet(address, subnet))
}

/// Whether an address is in a subnet such as `10.0.0.0/8`. An invalid subnet has no addresses.
fn is_in_subnet(address: Ipv4Addr, subnet: &str) -> bool {
    let Some((network, prefix_length)) = subnet.split_once('/') else { return false };
    let Ok(network) = network.parse::<Ipv4Addr>() else { return false };
    let Ok(prefix_length @ 0..=32) = prefix_length.parse::<u32>() else { return false };
    let common_bits = (address.to_bits() ^ network.to_bits()).leading_zeros();
    common_bits >= prefix_length
}

/// Returns a service's `ipv4_address` on each of its networks.
fn fixed_addresses(service: &Value) -> Vec<Ipv4Addr> {
    map(service, "/networks")
        .values()
        .filter_map(|network| text(network, "/ipv4_address").parse().ok())
        .collect()
}

/// Returns the fixed address that a service's pod gets: the first one that the run does not need
/// itself. A service with several replicas gets none.
pub(super) fn pod_address(service: &Value) -> Option<Ipv4Addr> {
    if replicas(service) > 1 {
        return None;
    }
    fixed_addresses(service)
        .into_iter()
        .find(|address| *address != HOST_GATEWAY && !is_reserved(*address))
}

/// Returns the first IPv4 address of each name in a service's `extra_hosts`.
fn extra_hosts(service: &Value) -> BTreeMap<String, Ipv4Addr> {
    let mut hosts = BTreeMap::new();
    for entry in list(service, "/extra_hosts").iter().filter_map(Value::as_str) {
        let Some((name, address)) = entry.split_once('=') else { continue };
        let address = if address == "host-gateway" { Ok(HOST_GATEWAY) } else { address.parse() };
        if let Ok(address) = address {
            hosts.entry(name.to_lowercase()).or_insert(address);
        }
    }
    hosts
}

/// Returns the words in the commands, variables and files of a service, in lower case. Any of them
/// may be a host name or an address.
fn mentioned_words(set: &ManifestSet, deployment: &Object) -> BTreeSet<String> {
    let pod = &deployment.json["spec"]["template"]["spec"];
    let mut texts = Vec::new();
    every_text(&pod["containers"], &mut texts);
    let mut decoded_files = Vec::new();
    for volume in list(pod, "/volumes") {
        let name = text(volume, "/configMap/name");
        if let Some(config_map) = set.of_kind("ConfigMap").find(|object| object.name() == name) {
            every_text(&config_map.json["data"], &mut texts);
            let contents = map(&config_map.json, "/binaryData").values().filter_map(bytes);
            decoded_files.extend(contents.map(|content| text::searchable(&content)));
        }
    }
    texts.extend(decoded_files.iter().map(String::as_str));

    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter);
    texts
        .into_iter()
        .flat_map(str::lines)
        .filter(|line| !line.trim_start().starts_with('#'))
        .flat_map(|line| line.split(is_separator))
        // A leading dash may belong to a default, as in `${HOST:-name}`.
        .map(|word| word.trim_start_matches('-').to_lowercase())
        .collect()
}

/// Returns the IPv4 addresses among the values of these settings.
fn addresses_in(server: &Server, settings: &[&str]) -> Vec<Ipv4Addr> {
    let lines = settings.iter().flat_map(|setting| server.config.settings(setting));
    lines.flat_map(|line| &line.values).filter_map(|value| value.parse().ok()).collect()
}

/// Returns the value of the last line of the form `sentinel NAME VALUE`.
fn sentinel_option<'s>(server: &'s Server, name: &str) -> Option<&'s str> {
    let line = server
        .config
        .settings("sentinel")
        .iter()
        .rfind(|line| line.values.first().is_some_and(|word| word == name))?;
    line.values.get(1).map(String::as_str)
}

/// Returns the addresses that a server announces to its peers: as a replica, as a Sentinel, and as
/// a Cluster node.
fn announced_sockets(server: &Server) -> Vec<SocketAddrV4> {
    let config = &server.config;
    let replica_ip = config.value("replica-announce-ip");
    let replica_port = parse_port(config.value("replica-announce-port"));

    let sentinel_ip = sentinel_option(server, "announce-ip");
    let sentinel_port = parse_port(sentinel_option(server, "announce-port"));

    let cluster_ip = config.value("cluster-announce-ip");
    let cluster_port = parse_port(config.value("cluster-announce-port"));
    let bus_port = parse_port(config.value("cluster-announce-bus-port"))
        .or(parse_port(config.value("cluster-port")))
        .unwrap_or(server.port.saturating_add(BUS_OFFSET));

    let announced = [
        (replica_ip, replica_port.unwrap_or(server.port)),
        (sentinel_ip, sentinel_port.unwrap_or(server.port)),
        (cluster_ip, cluster_port.unwrap_or(server.port)),
        (cluster_ip, bus_port),
    ];
    announced
        .into_iter()
        .filter_map(|(ip, port)| Some(SocketAddrV4::new(ip?.parse().ok()?, port)))
        .collect()
}

/// Parses the value of a port setting. `None` also for 0, which means the default.
fn parse_port(value: Option<&str>) -> Option<u16> {
    value?.parse::<u16>().ok().filter(|port| *port != 0)
}

/// Returns the peers that a server names by address, or by an entry of its `extra_hosts`.
fn peer_sockets(server: &Server, hosts: &BTreeMap<String, Ipv4Addr>) -> Vec<SocketAddrV4> {
    let lines =
        ["replicaof", "sentinel"].iter().flat_map(|setting| server.config.settings(setting));
    let mut peers = Vec::new();
    for line in lines {
        // One argument may hold both the host and the port.
        let words: Vec<&str> =
            line.values.iter().flat_map(|value| value.split_whitespace()).collect();
        for (host, port) in words.iter().zip(words.iter().skip(1)) {
            let address = host.parse::<Ipv4Addr>().ok().or_else(|| hosts.get(*host).copied());
            if let (Some(address), Ok(port)) = (address, port.parse::<u16>()) {
                peers.push(SocketAddrV4::new(address, port));
            }
        }
    }
    peers
}

/// Returns the nodes in a service's `redis-cli --cluster` command.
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
        Some(short_form) => short_form.rsplit(':').nth(1).is_some_and(|port| !port.is_empty()),
        None => !entry["published"].is_null() && entry["published"] != "",
    }
}

/// Returns the TCP ports of a service's container, by host port.
fn published_ports(service: &Value, reachable: ReachablePorts) -> BTreeMap<u16, u16> {
    list(service, "/ports")
        .iter()
        .filter(|entry| has_host_port(entry))
        .flat_map(ComposePort::parse_all)
        .filter(|port| port.protocol == "TCP")
        // `is_open` is false for a port that is published on loopback only.
        .filter(|port| port.is_open || reachable == ReachablePorts::All)
        .filter_map(|port| Some((port.published.parse().ok()?, port.target)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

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
