//! Finds every port at which a connection ends up in Redis: its own, and those of the proxies and
//! relays before it.

use super::{config::Upstream, gateways, is_host_of, kind, program, texts};
use crate::manifest::{
    Container, Index, Workload, mentions_redis,
    roles::{ContainerId, Server, around},
};

/// Programs that forward plain TCP, with the words that mark the lines of their addresses.
const RELAYS: [(&str, &[&str]); 4] = [
    ("socat", &["listen", "l"]),
    ("stunnel", &["accept", "connect"]),
    ("ghostunnel", &["listen", "target"]),
    ("nginx", &["listen", "pass", "server"]),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListenerKind {
    /// A server, or a proxy that passes its protocol on.
    Direct,
    Console,
    /// It takes its connections from a server outside.
    Tunnel,
}

/// A container that accepts connections for Redis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Listener {
    pub(crate) id: ContainerId,
    pub(crate) kind: ListenerKind,
    /// Empty if the manifests do not show them.
    pub(crate) ports: Vec<u16>,
    /// Each of the ports is known to lead to Redis.
    pub(crate) is_certain: bool,
}

impl Listener {
    /// These servers, and whatever forwards to them, directly or through other proxies.
    pub(crate) fn all(set: &Index<'_>, servers: &[&Server]) -> Vec<Self> {
        Self::before(set, servers, |kind| kind == ListenerKind::Direct)
    }

    /// The same with web consoles and tunnels.
    pub(crate) fn with_gateways(set: &Index<'_>, servers: &[&Server]) -> Vec<Self> {
        Self::before(set, servers, |_| true)
    }

    fn before(set: &Index<'_>, servers: &[&Server], counts: fn(ListenerKind) -> bool) -> Vec<Self> {
        let containers =
            set.all.workloads().filter(Workload::lasts).flat_map(|workload| workload.containers());
        let mut routes: Vec<Forward<'_>> = containers
            .filter(|container| !container.init)
            .flat_map(|one| forwards(set, &one))
            .collect();
        routes.retain(|route| counts(route.listener.kind));
        let mut all: Vec<Self> = servers.iter().map(|server| Self::of_server(server)).collect();

        let mut next = 0;
        while let Some(backend) = all.get(next).cloned() {
            for route in routes.extract_if(.., |route| route.leads_to(set, &backend)) {
                all.push(Self {
                    is_certain: route.listener.is_certain && backend.is_certain,
                    ..route.listener
                });
            }
            next += 1;
        }
        all
    }

    fn of_server(server: &Server) -> Self {
        let mut ports = vec![server.port];
        ports.extend(server.tls.as_ref().map(|tls| tls.port));
        ports.retain(|port| *port != 0);
        Self { id: server.id.clone(), kind: ListenerKind::Direct, ports, is_certain: true }
    }

    pub(crate) fn may_have(&self, port: u16) -> bool {
        self.ports.is_empty() || self.ports.contains(&port)
    }
}

/// Ports of a proxy, and the addresses behind them.
struct Forward<'s> {
    workload: Workload<'s>,
    listener: Listener,
    /// `None` if the manifests do not show them.
    upstreams: Option<Vec<Upstream>>,
}

impl Forward<'_> {
    fn leads_to(&self, set: &Index<'_>, backend: &Listener) -> bool {
        let Some(upstreams) = &self.upstreams else {
            let own = self.workload.object;
            let is_likely = own.namespace() == backend.id.workload.namespace
                && mentions_redis(&own.json.to_string());
            return is_likely || own.key() == backend.id.workload;
        };

        let Some(workload) = set.get(&backend.id.workload).and_then(Workload::of) else {
            return false;
        };
        let services =
            backend.ports.iter().flat_map(|port| around::services(set, &workload, *port, false));
        let service_ports: Vec<u16> = services.map(|service| service.port).collect();
        let has_port = |upstream: &&Upstream| {
            upstream.port.is_none_or(|port| backend.may_have(port) || service_ports.contains(&port))
        };
        upstreams
            .iter()
            .filter(has_port)
            .any(|upstream| is_host_of(set, &self.workload, upstream, &backend.id.workload))
    }
}

fn forwards<'s>(set: &Index<'_>, container: &Container<'s>) -> Vec<Forward<'s>> {
    let of_kind = |kind, ports, is_certain, upstreams| Forward {
        workload: container.workload,
        listener: Listener { id: ContainerId::of(container), kind, ports, is_certain },
        upstreams,
    };
    let forward =
        |ports, is_certain, upstreams| of_kind(ListenerKind::Direct, ports, is_certain, upstreams);

    if let Some(ports) = gateways::console_ports(container) {
        let hosts = gateways::console_hosts(&texts(set, container).join("\n"));
        return vec![of_kind(ListenerKind::Console, ports, hosts.is_some(), hosts)];
    }
    if gateways::is_tunnel(container) {
        let addresses = gateways::routes_of_tunnel(set, container);
        return vec![of_kind(ListenerKind::Tunnel, Vec::new(), true, Some(addresses))];
    }

    let mut all = Vec::new();
    if let Some(kind) = kind(container) {
        for route in kind.routes(&texts(set, container)) {
            let ports: Vec<u16> = route.ports.iter().map(|(port, _)| *port).collect();
            all.push(forward(ports, !route.ports.is_empty(), Some(route.upstreams)));
        }
    } else if let Some(keywords) = program(container, &RELAYS) {
        let (ports, upstreams) = relay_addresses(&texts(set, container).join("\n"), keywords);
        // With several ports, it is not read which one leads where.
        let is_certain = ports.len() == 1;
        all.push(forward(ports, is_certain, Some(upstreams)));
    } else {
        return all;
    }

    // nginx is usually a web server.
    let is_unknown = all
        .iter()
        .flat_map(|route| route.upstreams.iter().flatten())
        .all(|upstream| upstream.host.starts_with('$'));
    if is_unknown && program(container, &[("nginx", ())]).is_none() {
        return vec![forward(Vec::new(), false, None)];
    }
    all
}

/// The listening ports and the other addresses, in the lines that have one of the keywords.
fn relay_addresses(config: &str, keywords: &[&str]) -> (Vec<u16>, Vec<Upstream>) {
    let mut ports = Vec::new();
    let mut upstreams = Vec::new();
    for line in config.to_lowercase().lines().filter_map(|line| line.split('#').next()) {
        if !line.split(|letter: char| !letter.is_alphabetic()).any(|word| keywords.contains(&word))
        {
            continue;
        }

        let mut is_listening = false;
        let mut host = "";
        for word in line
            .split(|letter: char| !letter.is_alphanumeric() && !"-._$".contains(letter))
            .filter(|word| !word.is_empty())
        {
            match word.parse::<u16>() {
                Ok(port) if is_listening => {
                    ports.push(port);
                    is_listening = false;
                }
                Ok(port) => {
                    upstreams.push(Upstream { host: host.into(), port: Some(port), tls: false });
                }
                Err(_) => {
                    is_listening |=
                        ["listen", "accept", "tcp-l"].iter().any(|end| word.ends_with(end));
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
        #![proptest_config(crate::seeded(64))]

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
