//! Resolves a host name for one service, as Docker does.

use crate::manifest::{ManifestSet, Object, Source};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
};

/// The annotation of a service's own Service, with its [`Endpoint`].
pub(super) const ENDPOINT: &str = "redis-conformance.io/compose-endpoint";
/// The `network_mode` of the host's network.
pub(super) const HOST_MODE: &str = "host";

/// How a service is connected. Host names are in lower case.
#[derive(Serialize, Deserialize)]
pub(super) struct Endpoint {
    pub(super) service: String,
    /// Its `network_mode`, or empty.
    pub(super) mode: String,
    /// Its host names on each of its networks.
    pub(super) networks: BTreeMap<String, Vec<String>>,
    /// Its `ipv4_address`, if it gets that here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) address: Option<String>,
    /// Services by the names that its `links` give them.
    pub(super) links: BTreeMap<String, String>,
    /// Addresses by name.
    pub(super) extra_hosts: BTreeMap<String, String>,
    /// The ports of the container by those of the host.
    pub(super) published: BTreeMap<u16, u16>,
    /// What may give it further names, such as `the network proxy`.
    pub(super) outside: Option<String>,
    /// One of its networks is not declared, as if an unset variable names it.
    pub(super) has_unknown_network: bool,
    pub(super) depends_on: Vec<String>,
    /// The files decide the project's name, which is a part of container names.
    pub(super) is_named: bool,
}

impl Endpoint {
    /// What owns its network interfaces: the host, another service, or itself.
    fn stack(&self) -> String {
        if self.mode == HOST_MODE || self.mode.contains(':') {
            self.mode.clone()
        } else {
            format!("service:{}", self.service)
        }
    }

    fn location(&self) -> String {
        match self.mode.as_str() {
            "" => format!(
                "is on the network {}",
                self.networks.keys().map(String::as_str).collect::<Vec<_>>().join(", ")
            ),
            mode => format!("has `network_mode: {mode}`"),
        }
    }

    /// How it is known that a name does not resolve for it.
    fn absence(&self) -> Source {
        self.outside.as_ref().map_or(Source::Written, |outside| {
            Source::inferred(format!("{outside} does not have this name"))
        })
    }
}

pub(in crate::manifest) enum Lookup<'s> {
    /// The Services of the containers at that address, and their port if a published one leads to
    /// it.
    Containers(Vec<&'s Object>, Option<u16>),
    /// These have the name, but not for this client.
    Apart(Vec<&'s Object>, String, Source),
    /// Those that share the client's loopback interface.
    Loopback {
        containers: Vec<&'s Object>,
        is_of_host: bool,
    },
    Missing(Source),
    External,
    Unknown(&'static str),
}

/// The services of a Compose project; empty for other sets.
#[derive(Default)]
pub(in crate::manifest) struct Dns<'s> {
    /// By service, with its Service.
    endpoints: BTreeMap<String, (Endpoint, &'s Object)>,
    /// Services by host name.
    names: HashMap<String, Vec<String>>,
    /// By [`Endpoint::stack`].
    stacks: HashMap<String, Vec<&'s Object>>,
    /// By port of the host: a stack and its port.
    published: HashMap<u16, (String, u16)>,
}

pub(crate) fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

impl<'s> Dns<'s> {
    pub(in crate::manifest) fn of(set: &'s ManifestSet) -> Self {
        let read = |object: &'s Object| {
            Some((serde_json::from_str::<Endpoint>(object.annotation(ENDPOINT)?).ok()?, object))
        };
        let endpoints = set
            .of_kind("Service")
            .filter_map(read)
            .map(|found| (found.0.service.clone(), found))
            .collect();
        let mut dns = Self { endpoints, ..Self::default() };
        for (service, (endpoint, object)) in &dns.endpoints {
            for name in endpoint.networks.values().flatten().chain([service]) {
                dns.names.entry(name.to_lowercase()).or_default().push(service.clone());
            }
            dns.stacks.entry(endpoint.stack()).or_default().push(object);
            dns.published.extend(
                endpoint
                    .published
                    .iter()
                    .map(|(outer, inner)| (*outer, (endpoint.stack(), *inner))),
            );
        }
        dns
    }

    fn endpoint(&self, service: &str) -> Option<&Endpoint> {
        self.endpoints.get(service).map(|(endpoint, _)| endpoint)
    }

    fn containers(&self, stack: &str) -> Vec<&'s Object> {
        self.stacks.get(stack).cloned().unwrap_or_default()
    }

    /// The Services of the services that a client depends on.
    pub(in crate::manifest) fn dependencies(&self, client: &Object) -> Vec<&'s Object> {
        let names = self
            .endpoint(client.service_name())
            .into_iter()
            .flat_map(|endpoint| &endpoint.depends_on);
        names.filter_map(|name| Some(self.endpoints.get(name)?.1)).collect()
    }

    /// `None` if the client is no Compose service.
    pub(in crate::manifest) fn resolve(
        &self,
        host: &str,
        port: u16,
        client: &Object,
    ) -> Option<Lookup<'s>> {
        let own = self.endpoint(client.service_name())?;
        // It has the networks and the hosts file of the container that it joins.
        let client =
            own.mode.strip_prefix("service:").and_then(|owner| self.endpoint(owner)).unwrap_or(own);
        let address = client.extra_hosts.get(host).map(String::as_str);
        let at_address = self.by_address(address.unwrap_or(host), client);
        Some(match address {
            _ if client.mode.contains(':') => {
                Lookup::Unknown("it has the network of another container")
            }
            _ if is_loopback(address.unwrap_or(host)) => self.on_loopback(client, port),
            _ if !at_address.is_empty() => Lookup::Containers(at_address, None),
            Some(_) => Lookup::External,
            None => self.by_name(host, client),
        })
    }

    /// The containers with this fixed address on a network of the client.
    fn by_address(&self, address: &str, client: &Endpoint) -> Vec<&'s Object> {
        let mut endpoints = self.endpoints.values().map(|(endpoint, _)| endpoint);
        let owner = endpoints.find(|other| other.address.as_deref() == Some(address));
        let visible = owner.filter(|owner| {
            owner.networks.keys().any(|network| client.networks.contains_key(network))
        });
        visible.map(|owner| self.containers(&owner.stack())).unwrap_or_default()
    }

    fn on_loopback(&self, client: &Endpoint, port: u16) -> Lookup<'s> {
        let is_of_host = client.mode == HOST_MODE;
        match self.published.get(&port).filter(|_| is_of_host) {
            Some((stack, port)) => Lookup::Containers(self.containers(stack), Some(*port)),
            None => Lookup::Loopback { containers: self.containers(&client.stack()), is_of_host },
        }
    }

    fn by_name(&self, host: &str, client: &Endpoint) -> Lookup<'s> {
        let link = client.links.get(host);
        let named = || {
            link.into_iter()
                .chain(self.names.get(host).into_iter().flatten())
                .filter_map(|service| self.endpoint(service))
        };
        let is_visible = |other: &&Endpoint| {
            let mut common =
                other.networks.iter().filter(|(network, _)| client.networks.contains_key(*network));
            common.any(|(_, names)| {
                link == Some(&other.service) || names.iter().any(|name| name == host)
            })
        };
        let visible: Vec<&Object> =
            named().filter(is_visible).flat_map(|other| self.containers(&other.stack())).collect();
        match named().next() {
            Some(_) if !visible.is_empty() => Lookup::Containers(visible, None),
            Some(other) if [client, other].iter().any(|one| one.networks.contains_key("")) => {
                Lookup::Unknown("an unset variable names a network")
            }
            Some(other) if client.has_unknown_network || other.has_unknown_network => {
                Lookup::Unknown("one of the networks is not declared")
            }
            Some(other) => {
                let (own, theirs) = (client.location(), other.location());
                let why = format!(
                    "no common network has this name: it {own}, and service {} {theirs}",
                    other.service
                );
                Lookup::Apart(vec![self.endpoints[&other.service].1], why, client.absence())
            }
            None if host.contains(['.', ':']) => Lookup::External,
            None if !client.is_named
                && (self.is_container_name(host, '-') || self.is_container_name(host, '_')) =>
            {
                Lookup::Unknown("it is the name of a container only if the project has that name")
            }
            None if self.is_container_name(host, '_') => {
                Lookup::Unknown("only Docker Compose 1 gives a container this name")
            }
            None => Lookup::Missing(client.absence()),
        }
    }

    /// Whether it has the form `PROJECT-SERVICE-1`.
    fn is_container_name(&self, host: &str, separator: char) -> bool {
        let start = host
            .rsplit_once(separator)
            .filter(|(_, number)| number.parse::<u16>().is_ok())
            .map_or("", |(start, _)| start);
        start.match_indices(separator).any(|(at, _)| self.endpoints.contains_key(&start[at + 1..]))
    }
}
