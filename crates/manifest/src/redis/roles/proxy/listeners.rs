//! Finds every port at which a connection ends up in Redis: the server's own ports, and those of
//! the proxies and relays in front of it.
//!
//! A relay, such as socat or stunnel, forwards plain TCP. An upstream is an address to which a
//! proxy or relay connects.

use super::{
    config::Upstream, config_texts, detect_proxy, gateways, is_host_of, long_running_containers,
    look_up_program, runs_any_of,
};
use crate::{
    Container, ObjectIndex, Workload,
    roles::{ContainerId, Server, selectors},
};
use redis_conformance_base::products::mentions_redis;

/// Programs that forward plain TCP, with the keywords of the lines that hold their addresses. The
/// `l` is that of socat's short form `TCP-L:6379`.
const RELAYS: [(&str, &[&str]); 4] = [
    ("socat", &["listen", "l"]),
    ("stunnel", &["accept", "connect"]),
    ("ghostunnel", &["listen", "target"]),
    ("nginx", &["listen", "pass", "server"]),
];

/// The way in which a container gives access to Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerKind {
    /// A server, or a proxy that passes the Redis protocol on.
    Direct,
    /// A web console.
    Console,
    /// A tunnel, which gets its connections from a server outside.
    Tunnel,
}

/// A container that accepts connections for Redis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedisListener {
    pub id: ContainerId,
    pub kind: ListenerKind,
    /// Empty if the manifests do not show the ports.
    pub ports: Vec<u16>,
    /// Whether each of the ports is known to lead to Redis.
    pub is_certain: bool,
}

impl RedisListener {
    /// Returns these servers and the proxies and relays that forward to them, directly or through
    /// other ones. It leaves out web consoles and tunnels.
    pub fn without_gateways(objects: &ObjectIndex<'_>, servers: &[&Server]) -> Vec<Self> {
        Self::leading_to(objects, servers, |kind| kind == ListenerKind::Direct)
    }

    /// Like [`Self::without_gateways`], but also returns web consoles and tunnels.
    pub fn with_gateways(objects: &ObjectIndex<'_>, servers: &[&Server]) -> Vec<Self> {
        Self::leading_to(objects, servers, |_| true)
    }

    fn leading_to(
        objects: &ObjectIndex<'_>,
        servers: &[&Server],
        is_wanted: fn(ListenerKind) -> bool,
    ) -> Vec<Self> {
        let mut rules: Vec<ForwardingRule<'_>> = long_running_containers(objects)
            .iter()
            .flat_map(|container| forwarding_rules(objects, container))
            .collect();
        rules.retain(|rule| is_wanted(rule.listener.kind));

        // Search outwards from the servers. Each new listener may be the backend of another.
        let mut listeners: Vec<Self> =
            servers.iter().map(|server| Self::for_server(server)).collect();
        let mut backend_index = 0;
        while let Some(backend) = listeners.get(backend_index).cloned() {
            // A rule is removed once it is used, so the search ends even if proxies form a cycle.
            for rule in rules.extract_if(.., |rule| rule.leads_to(objects, &backend)) {
                let is_certain = rule.listener.is_certain && backend.is_certain;
                listeners.push(Self { is_certain, ..rule.listener });
            }
            backend_index += 1;
        }
        listeners
    }

    fn for_server(server: &Server) -> Self {
        let mut ports = vec![server.port];
        if let Some(tls) = &server.tls {
            ports.push(tls.port);
        }
        // `port 0` turns a port off.
        ports.retain(|port| *port != 0);
        Self { id: server.id.clone(), kind: ListenerKind::Direct, ports, is_certain: true }
    }

    /// Whether it listens on this port, or its ports are unknown.
    pub fn may_listen_on(&self, port: u16) -> bool {
        self.ports.is_empty() || self.ports.contains(&port)
    }
}

/// Ports of a proxy, relay, console or tunnel, and the addresses behind them.
struct ForwardingRule<'s> {
    workload: Workload<'s>,
    listener: RedisListener,
    /// `None` if the manifests do not show the addresses.
    upstreams: Option<Vec<Upstream>>,
}

impl<'s> ForwardingRule<'s> {
    fn new(
        container: &Container<'s>,
        kind: ListenerKind,
        ports: Vec<u16>,
        is_certain: bool,
        upstreams: Option<Vec<Upstream>>,
    ) -> Self {
        let listener =
            RedisListener { id: ContainerId::from_container(container), kind, ports, is_certain };
        Self { workload: container.workload, listener, upstreams }
    }

    /// Whether this rule forwards to `backend`. If its addresses are unknown, that is assumed for a
    /// proxy in the same workload, and for one in the same namespace that mentions Redis.
    fn leads_to(&self, objects: &ObjectIndex<'_>, backend: &RedisListener) -> bool {
        let Some(upstreams) = &self.upstreams else {
            let proxy = self.workload.object;
            let is_likely = proxy.namespace() == backend.id.workload.namespace
                && mentions_redis(&proxy.json.to_string());
            return is_likely || proxy.key() == backend.id.workload;
        };

        let Some(workload) = objects.get(&backend.id.workload).and_then(Workload::of) else {
            return false;
        };
        // Only the port numbers of the Services are used, so TLS makes no difference.
        let uses_tls = false;
        let services = backend
            .ports
            .iter()
            .flat_map(|port| selectors::services(objects, &workload, *port, uses_tls));
        let service_ports: Vec<u16> = services.map(|service| service.port).collect();
        let is_backend_port =
            |port: u16| backend.may_listen_on(port) || service_ports.contains(&port);

        upstreams
            .iter()
            .filter(|upstream| upstream.port.is_none_or(is_backend_port))
            .any(|upstream| is_host_of(objects, &self.workload, upstream, &backend.id.workload))
    }
}

/// Returns the rules of a console, tunnel, proxy or relay. Any other container has none.
fn forwarding_rules<'s>(
    objects: &ObjectIndex<'_>,
    container: &Container<'s>,
) -> Vec<ForwardingRule<'s>> {
    use ListenerKind::{Console, Direct, Tunnel};

    if let Some(ports) = gateways::console_ports(container) {
        let hosts = gateways::console_hosts(&config_texts(objects, container).join("\n"));
        let is_certain = hosts.is_some();
        return vec![ForwardingRule::new(container, Console, ports, is_certain, hosts)];
    }
    if gateways::is_tunnel(container) {
        let addresses = gateways::routes_of_tunnel(objects, container);
        let no_ports = Vec::new();
        let is_certain = true;
        return vec![ForwardingRule::new(container, Tunnel, no_ports, is_certain, Some(addresses))];
    }

    let mut rules = Vec::new();
    if let Some(proxy_kind) = detect_proxy(container) {
        for route in proxy_kind.routes(&config_texts(objects, container)) {
            let ports: Vec<u16> = route.ports.iter().map(|port| port.number).collect();
            let is_certain = !ports.is_empty();
            let upstreams = Some(route.upstreams);
            rules.push(ForwardingRule::new(container, Direct, ports, is_certain, upstreams));
        }
    } else if let Some(keywords) = look_up_program(container, &RELAYS) {
        let (ports, upstreams) =
            relay_addresses(&config_texts(objects, container).join("\n"), keywords);
        // With several ports, we do not know which one leads where.
        let is_certain = ports.len() == 1;
        rules.push(ForwardingRule::new(container, Direct, ports, is_certain, Some(upstreams)));
    } else {
        return Vec::new();
    }

    // If no upstream is known, as when the configuration is inside the image or a host is a
    // variable, the proxy may still lead to Redis. It then gets one rule in which everything is
    // unknown. That is not done for nginx, which is usually a web server.
    let has_known_upstream = rules
        .iter()
        .filter_map(|rule| rule.upstreams.as_ref())
        .flatten()
        .any(|upstream| !upstream.host.starts_with('$'));
    if !has_known_upstream && !runs_any_of(container, &["nginx"]) {
        let unknown_ports = Vec::new();
        let is_certain = false;
        return vec![ForwardingRule::new(container, Direct, unknown_ports, is_certain, None)];
    }
    rules
}

/// Returns a relay's listening ports and its upstreams, from the lines that have one of the
/// keywords.
///
/// The first number after a word such as `listen` is a listening port. Any other number is the port
/// of an upstream, whose host is the word before it. So `socat TCP-LISTEN:6380,fork TCP:redis:6379`
/// gives the port 6380 and the upstream `redis:6379`.
fn relay_addresses(config: &str, keywords: &[&str]) -> (Vec<u16>, Vec<Upstream>) {
    let mut ports = Vec::new();
    let mut upstreams = Vec::new();
    for line in config.to_lowercase().lines().filter_map(|line| line.split('#').next()) {
        let has_keyword =
            line.split(|letter: char| !letter.is_alphabetic()).any(|word| keywords.contains(&word));
        if !has_keyword {
            continue;
        }

        let words = line
            .split(|letter: char| !letter.is_alphanumeric() && !"-._$".contains(letter))
            .filter(|word| !word.is_empty());
        let mut expects_listening_port = false;
        let mut host = "";
        for word in words {
            match word.parse::<u16>() {
                Ok(port) if expects_listening_port => {
                    ports.push(port);
                    expects_listening_port = false;
                }
                Ok(port) => {
                    upstreams.push(Upstream { host: host.into(), port: Some(port), tls: false });
                }
                Err(_) => {
                    expects_listening_port |=
                        ["listen", "accept", "tcp-l"].iter().any(|ending| word.ends_with(ending));
                    // In stunnel, `connect = 6379` means this host.
                    host = if word == "connect" { "localhost" } else { word };
                }
            }
        }
    }

    ports.sort_unstable();
    ports.dedup();
    (ports, upstreams)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn each_relay_gives_its_port_and_its_upstream(own: u16, port: u16, host in "r[a-k]{0,5}(\\.[a-k]{1,5}){0,2}", comment in "[ -~]*") {
            let configs = [
                format!("TCP-LISTEN:{own},fork TCP:{host}:{port}"),
                format!("[redis]\naccept = 0.0.0.0:{own}\nconnect = {host}:{port}"),
                format!("server --listen :{own} --target={host}:{port}"),
                format!("stream {{ server {{ listen {own}; listen [::]:{own}; proxy_pass {host}:{port}; }} }}"),
            ];
            for (config, (_, keywords)) in configs.iter().zip(RELAYS) {
                let (ports, upstreams) = relay_addresses(&format!("REDIS_URL=redis://other:1\n{config} #{comment}"), keywords);
                let addresses: Vec<_> = upstreams.iter().map(|upstream| (&upstream.host, upstream.port)).collect();
                prop_assert_eq!((ports, addresses), (vec![own], vec![(&host, Some(port))]));
            }
        }
    }
}
