//! Resolves a host name from the point of view of one Compose service, as Docker does.
//!
//! Each Compose service becomes a Kubernetes Service with an annotation that describes its
//! networks. The answers here come from those annotations; no query is sent.

use super::service_name;
use crate::{FactSource, ManifestSet, Object};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
};

/// The annotation that holds the [`ComposeEndpoint`] of a Compose service, on its own Service.
pub(super) const ENDPOINT: &str = "redis-conformance.io/compose-endpoint";
/// The `network_mode` of the host's network.
pub(super) const HOST_MODE: &str = "host";

/// The network settings of a Compose service. Host names are in lower case.
#[derive(Serialize, Deserialize)]
pub(super) struct ComposeEndpoint {
    pub(super) service: String,
    /// Its `network_mode`, or empty.
    pub(super) mode: String,
    /// Its host names on each of its networks.
    pub(super) networks: BTreeMap<String, Vec<String>>,
    /// Its `ipv4_address`, if it gets that address in a run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) address: Option<String>,
    /// Other services, by the names that its `links` give them.
    pub(super) links: BTreeMap<String, String>,
    /// The addresses in its `extra_hosts`, by name.
    pub(super) extra_hosts: BTreeMap<String, String>,
    /// The ports of the container, by host port.
    pub(super) published: BTreeMap<u16, u16>,
    /// Something outside the project that may resolve further names, such as `the network proxy`.
    pub(super) outside: Option<String>,
    /// Whether one of its networks is not declared, as when an unset variable names it.
    pub(super) has_unknown_network: bool,
    pub(super) depends_on: Vec<String>,
    /// Whether the files decide the project's name, which is a part of container names. Otherwise
    /// that name is a guess.
    pub(super) is_named: bool,
}

impl ComposeEndpoint {
    /// Identifies the service's network stack (its network namespace) by the owner: the host,
    /// another container, or the service itself.
    fn stack(&self) -> String {
        if self.mode == HOST_MODE || self.joins_other_container() {
            self.mode.clone()
        } else {
            format!("service:{}", self.service)
        }
    }

    /// Whether its `network_mode` is `service:NAME` or `container:NAME`.
    fn joins_other_container(&self) -> bool {
        self.mode.contains(':')
    }

    fn is_on_network(&self, network: &str) -> bool {
        self.networks.contains_key(network)
    }

    /// Whether this client reaches `other` by the name `host`, on a network that they share.
    fn reaches_by_name(&self, other: &Self, host: &str) -> bool {
        let is_linked = self.links.get(host) == Some(&other.service);
        for (network, names) in &other.networks {
            let has_name = is_linked || names.iter().any(|name| name == host);
            if has_name && self.is_on_network(network) {
                return true;
            }
        }
        false
    }

    /// Describes its networks for a message, as the words that follow its name.
    fn describe_networks(&self) -> String {
        if !self.mode.is_empty() {
            return format!("has `network_mode: {}`", self.mode);
        }
        let networks: Vec<&str> = self.networks.keys().map(String::as_str).collect();
        format!("is on the network {}", networks.join(", "))
    }

    /// Returns how we know that a name does not resolve for this client: from the files alone, or
    /// by inferring that nothing outside the project has the name.
    fn source_of_absence(&self) -> FactSource {
        match &self.outside {
            Some(outside) => FactSource::inferred(format!("{outside} does not have this name")),
            None => FactSource::Written,
        }
    }
}

/// The result of resolving a host name for a client. Containers are represented by their Services.
pub(crate) enum DnsAnswer<'s> {
    /// The host leads to these containers. If it does so through a published port, the second field
    /// is the port in the container.
    Containers(Vec<&'s Object>, Option<u16>),
    /// These containers have the name, but not on a network of the client. The other fields are the
    /// explanation, and how we know.
    OnOtherNetwork(Vec<&'s Object>, String, FactSource),
    /// The host is the client's loopback interface.
    Loopback {
        /// The containers that share the interface.
        containers: Vec<&'s Object>,
        /// Whether it is the interface of the Docker host.
        is_of_host: bool,
    },
    /// No container has the name. The field says how we know.
    Missing(FactSource),
    /// The host is outside the project.
    External,
    /// The files do not decide the result, for this reason.
    Unknown(&'static str),
}

/// A Compose service's network settings, with the Kubernetes Service that carries them.
struct ConnectedService<'s> {
    endpoint: ComposeEndpoint,
    object: &'s Object,
}

/// The target of a port that is published on the host.
struct PortTarget {
    /// The network stack of the container; see [`ComposeEndpoint::stack`].
    stack: String,
    port: u16,
}

/// Resolves names among the services of a Compose project. It is empty for other manifest sets.
#[derive(Default)]
pub(crate) struct Dns<'s> {
    /// The services, by their name in the Compose file.
    services: BTreeMap<String, ConnectedService<'s>>,
    /// The names of the services that have each host name.
    services_by_host: HashMap<String, Vec<String>>,
    /// The Services of the containers that share each network stack.
    containers_by_stack: HashMap<String, Vec<&'s Object>>,
    /// The published ports, by host port.
    published: HashMap<u16, PortTarget>,
}

pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

impl<'s> Dns<'s> {
    pub(crate) fn new(set: &'s ManifestSet) -> Self {
        let mut dns = Self::default();
        for object in set.of_kind("Service") {
            let Some(annotation) = object.annotation(ENDPOINT) else { continue };
            let Ok(endpoint) = serde_json::from_str::<ComposeEndpoint>(annotation) else {
                continue;
            };
            dns.services.insert(endpoint.service.clone(), ConnectedService { endpoint, object });
        }

        for (service, ConnectedService { endpoint, object }) in &dns.services {
            for host in endpoint.networks.values().flatten().chain([service]) {
                dns.services_by_host.entry(host.to_lowercase()).or_default().push(service.clone());
            }
            dns.containers_by_stack.entry(endpoint.stack()).or_default().push(*object);
            for (&host_port, &port) in &endpoint.published {
                dns.published.insert(host_port, PortTarget { stack: endpoint.stack(), port });
            }
        }
        dns
    }

    fn endpoint(&self, service: &str) -> Option<&ComposeEndpoint> {
        self.services.get(service).map(|service| &service.endpoint)
    }

    fn containers(&self, stack: &str) -> Vec<&'s Object> {
        self.containers_by_stack.get(stack).cloned().unwrap_or_default()
    }

    /// Returns the Services of the Compose services in a client's `depends_on`.
    pub(crate) fn dependencies(&self, client: &Object) -> Vec<&'s Object> {
        let Some(endpoint) = self.endpoint(service_name(client)) else { return Vec::new() };
        let dependencies = endpoint.depends_on.iter().filter_map(|name| self.services.get(name));
        dependencies.map(|service| service.object).collect()
    }

    /// Finds out what a client reaches at a host and port. `None` if the client is not a Compose
    /// service.
    pub(crate) fn resolve(
        &self,
        host: &str,
        port: u16,
        client_object: &Object,
    ) -> Option<DnsAnswer<'s>> {
        // A client with `network_mode: service:NAME` has the networks and the hosts file of that
        // service.
        let own_endpoint = self.endpoint(service_name(client_object))?;
        let joined_endpoint =
            own_endpoint.mode.strip_prefix("service:").and_then(|owner| self.endpoint(owner));
        let client = joined_endpoint.unwrap_or(own_endpoint);

        // This is left if the other container is outside the project, as with `container:NAME`, or
        // if it joins a third one.
        if client.joins_other_container() {
            return Some(DnsAnswer::Unknown("it has the network of another container"));
        }

        let extra_host = client.extra_hosts.get(host).map(String::as_str);
        let address = extra_host.unwrap_or(host);
        if is_loopback(address) {
            return Some(self.resolve_loopback(client, port));
        }

        let containers = self.containers_at_address(address, client);
        if !containers.is_empty() {
            Some(DnsAnswer::Containers(containers, None))
        } else if extra_host.is_some() {
            Some(DnsAnswer::External)
        } else {
            Some(self.resolve_name(host, client))
        }
    }

    /// Returns the containers that have this fixed address on a network of the client.
    fn containers_at_address(&self, address: &str, client: &ComposeEndpoint) -> Vec<&'s Object> {
        let mut endpoints = self.services.values().map(|service| &service.endpoint);
        let Some(owner) = endpoints.find(|other| other.address.as_deref() == Some(address)) else {
            return Vec::new();
        };
        let shares_network = owner.networks.keys().any(|network| client.is_on_network(network));
        if shares_network { self.containers(&owner.stack()) } else { Vec::new() }
    }

    fn resolve_loopback(&self, client: &ComposeEndpoint, port: u16) -> DnsAnswer<'s> {
        let is_of_host = client.mode == HOST_MODE;
        // With `network_mode: host`, `localhost` also leads to the ports that others publish.
        if is_of_host && let Some(target) = self.published.get(&port) {
            return DnsAnswer::Containers(self.containers(&target.stack), Some(target.port));
        }
        DnsAnswer::Loopback { containers: self.containers(&client.stack()), is_of_host }
    }

    fn resolve_name(&self, host: &str, client: &ComposeEndpoint) -> DnsAnswer<'s> {
        let candidates = self.endpoints_named(host, client);
        let Some(first_candidate) = candidates.first() else {
            return self.explain_unknown_name(host, client);
        };

        let reachable: Vec<&'s Object> = candidates
            .iter()
            .filter(|candidate| client.reaches_by_name(candidate, host))
            .flat_map(|candidate| self.containers(&candidate.stack()))
            .collect();
        if reachable.is_empty() {
            self.explain_unreachable(first_candidate, client)
        } else {
            DnsAnswer::Containers(reachable, None)
        }
    }

    /// Returns the services that have this host name on any network. If the client's `links` give
    /// the name to a service, that service comes first.
    fn endpoints_named(&self, host: &str, client: &ComposeEndpoint) -> Vec<&ComposeEndpoint> {
        let mut services = self.services_by_host.get(host).cloned().unwrap_or_default();
        if let Some(linked) = client.links.get(host) {
            services.insert(0, linked.clone());
        }
        services.iter().filter_map(|service| self.endpoint(service)).collect()
    }

    /// Returns the result for a name that `other` has, but not on a network of the client.
    fn explain_unreachable(
        &self,
        other: &ComposeEndpoint,
        client: &ComposeEndpoint,
    ) -> DnsAnswer<'s> {
        // A network has an empty name if an unset variable names it.
        if client.is_on_network("") || other.is_on_network("") {
            return DnsAnswer::Unknown("an unset variable names a network");
        }
        if client.has_unknown_network || other.has_unknown_network {
            return DnsAnswer::Unknown("one of the networks is not declared");
        }

        let explanation = format!(
            "no common network has this name: it {}, and service {} {}",
            client.describe_networks(),
            other.service,
            other.describe_networks()
        );
        let service = self.services[&other.service].object;
        DnsAnswer::OnOtherNetwork(vec![service], explanation, client.source_of_absence())
    }

    /// Returns the result for a name that no service has.
    fn explain_unknown_name(&self, host: &str, client: &ComposeEndpoint) -> DnsAnswer<'s> {
        // A name with a dot is a domain or an IPv4 address, and one with a colon is an IPv6
        // address.
        if host.contains(['.', ':']) {
            return DnsAnswer::External;
        }

        // Compose names a container `shop-redis-1`, and version 1 named it `shop_redis_1`. The
        // first part is the name of the project, which we may have guessed wrong.
        let is_v1_name = self.is_container_name(host, '_');
        let project_name_is_guessed = !client.is_named;
        if project_name_is_guessed && (is_v1_name || self.is_container_name(host, '-')) {
            DnsAnswer::Unknown("it is the name of a container only if the project has that name")
        } else if is_v1_name {
            DnsAnswer::Unknown("only Docker Compose 1 gives a container this name")
        } else {
            DnsAnswer::Missing(client.source_of_absence())
        }
    }

    /// Whether a host name has the form `PROJECT-SERVICE-1`, with this separator.
    fn is_container_name(&self, host: &str, separator: char) -> bool {
        let Some((project_and_service, number)) = host.rsplit_once(separator) else { return false };
        if number.parse::<u16>().is_err() {
            return false;
        }
        // The names of both the project and the service may contain the separator.
        project_and_service
            .match_indices(separator)
            .any(|(offset, _)| self.services.contains_key(&project_and_service[offset + 1..]))
    }
}
