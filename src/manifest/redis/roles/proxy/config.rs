//! Reads from a proxy's configuration which ports it forwards to which addresses.

use crate::manifest::object::{
    json::{every_text, has, list, text},
    workload::number,
    yaml,
};
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Haproxy,
    Twemproxy,
    Predixy,
    Envoy,
    SentinelProxy,
}

/// What a route is for, in the order in which a writer prefers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    Writes,
    Unknown,
    Reads,
}

pub(super) struct Route {
    /// The listening ports, and whether the proxy terminates TLS on each.
    pub(super) ports: Vec<(u16, bool)>,
    pub(super) upstreams: Vec<Upstream>,
    pub(super) purpose: Purpose,
}

pub(super) struct Upstream {
    pub(super) host: String,
    pub(super) port: Option<u16>,
    /// The proxy itself connects with TLS.
    pub(super) tls: bool,
}

impl Kind {
    pub(super) const PROGRAMS: [(&str, Self); 6] = [
        ("haproxy", Self::Haproxy),
        ("twemproxy", Self::Twemproxy),
        ("nutcracker", Self::Twemproxy),
        ("predixy", Self::Predixy),
        ("envoy", Self::Envoy),
        ("redis-sentinel-proxy", Self::SentinelProxy),
    ];

    /// Whether it asks a Sentinel for the master. The others would forward clients to the Sentinel
    /// itself.
    pub(super) fn asks_sentinels(self) -> bool {
        matches!(self, Self::Predixy | Self::SentinelProxy)
    }

    pub(super) fn routes(self, texts: &[String]) -> Vec<Route> {
        let documents = texts.iter().filter_map(|text| yaml::embedded(text));
        match self {
            Self::Haproxy => haproxy(&texts.join("\n")),
            Self::Twemproxy => documents.flat_map(|document| twemproxy(&document)).collect(),
            Self::Envoy => documents.flat_map(|document| envoy(&document)).collect(),
            Self::Predixy => vec![single_route(&texts.join("\n"), "bind", 7617)],
            Self::SentinelProxy => vec![single_route(&texts.join("\n"), "listen", 9999)],
        }
    }
}

impl Purpose {
    fn of_name(name: &str) -> Self {
        let name = name.to_lowercase();
        let has = |words: &[&str]| {
            name.split(|c: char| !c.is_alphabetic())
                .any(|word| words.contains(&word.trim_end_matches('s')))
        };
        if has(&["master", "primary", "write", "rw"]) {
            Self::Writes
        } else if has(&["slave", "replica", "read", "readonly", "ro"]) {
            Self::Reads
        } else {
            Self::Unknown
        }
    }
}

impl Upstream {
    /// Reads `host[:port[:weight]]` or an SRV name. The host ends before a variable, which usually
    /// holds the pod's own namespace.
    fn parse(address: &str, tls: bool) -> Self {
        let mut parts = address.rsplit('@').next().unwrap_or_default().split([':', ' ']);
        let labels =
            parts.next().unwrap_or_default().split('.').skip_while(|label| label.starts_with('_'));
        let host = labels.take_while(|label| !label.starts_with('$')).collect::<Vec<_>>().join(".");
        Self { host, port: parts.next().and_then(|port| port.parse().ok()), tls }
    }
}

fn listening_port(address: &str) -> Option<u16> {
    address.rsplit(':').next()?.parse().ok()
}

/// The words of a line, without quotes and comments.
fn words(line: &str) -> Vec<&str> {
    line.split_whitespace()
        .take_while(|word| !word.starts_with('#'))
        .map(|word| word.trim_matches(['"', '\'']))
        .collect()
}

/// One route for each `backend` and `listen` section.
fn haproxy(config: &str) -> Vec<Route> {
    let lines: Vec<Vec<&str>> =
        config.lines().map(words).filter(|words| !words.is_empty()).collect();
    let headers =
        ["global", "defaults", "frontend", "backend", "listen", "resolvers", "peers", "ring"];
    let sections: Vec<&[Vec<&str>]> =
        lines.chunk_by(|_, next| !headers.contains(&next[0])).collect();
    let mut routes = Vec::new();
    for section in &sections {
        let ["backend" | "listen", name, ..] = section[0].as_slice() else { continue };
        let mut route =
            Route { ports: Vec::new(), upstreams: Vec::new(), purpose: Purpose::of_name(name) };
        let all_tls =
            section.iter().any(|line| line[0] == "default-server" && line.contains(&"ssl"));
        for line in *section {
            match line.as_slice() {
                ["server", _, address, ..] | ["server-template", _, _, address, ..] => {
                    route
                        .upstreams
                        .push(Upstream::parse(address, all_tls || line.contains(&"ssl")));
                }
                ["tcp-check", "expect", rest @ ..] => {
                    if let Some(role) = rest
                        .iter()
                        .find(|word| word.contains("role:master") || word.contains("role:slave"))
                    {
                        route.purpose = if role.contains("role:master") == rest.contains(&"!") {
                            Purpose::Reads
                        } else {
                            Purpose::Writes
                        };
                    }
                }
                _ => {}
            }
        }
        let leads_here = |line: &Vec<&str>| matches!(line.as_slice(), ["listen" | "default_backend" | "use_backend", to, ..] if to == name);
        for line in sections.iter().copied().filter(|front| front.iter().any(leads_here)).flatten()
        {
            if let ["bind", addresses, options @ ..] = line.as_slice() {
                route.ports.extend(
                    addresses
                        .split(',')
                        .filter_map(listening_port)
                        .map(|port| (port, options.contains(&"ssl"))),
                );
            }
        }
        routes.push(route);
    }
    routes
}

/// One route for each pool.
fn twemproxy(config: &Value) -> Vec<Route> {
    let route = |(name, pool): (&String, &Value)| Route {
        ports: listening_port(text(pool, "/listen"))
            .map(|port| (port, false))
            .into_iter()
            .collect(),
        upstreams: list(pool, "/servers")
            .iter()
            .filter_map(Value::as_str)
            .map(|address| Upstream::parse(address, false))
            .collect(),
        purpose: Purpose::of_name(name),
    };
    config.as_object().into_iter().flatten().map(route).collect()
}

/// One route for each static cluster.
fn envoy(config: &Value) -> Vec<Route> {
    let route = |cluster: &Value| {
        let name = text(cluster, "/name");
        let port = |listener: &Value| {
            let mut texts = Vec::new();
            every_text(&listener["filter_chains"], &mut texts);
            let port = number(&listener["address"]["socket_address"]["port_value"])
                .filter(|_| texts.contains(&name))?;
            Some((port, has(listener, "/filter_chains/0/transport_socket")))
        };
        let upstream = |endpoint: &Value| {
            let address = &endpoint["endpoint"]["address"]["socket_address"];
            Upstream {
                port: number(&address["port_value"]),
                ..Upstream::parse(text(address, "/address"), has(cluster, "/transport_socket"))
            }
        };
        Route {
            ports: list(config, "/static_resources/listeners").iter().filter_map(port).collect(),
            upstreams: list(cluster, "/load_assignment/endpoints")
                .iter()
                .flat_map(|it| list(it, "/lb_endpoints"))
                .map(upstream)
                .collect(),
            purpose: Purpose::of_name(name),
        }
    };
    list(config, "/static_resources/clusters").iter().map(route).collect()
}

/// A proxy with one port, which the `setting` names. Every other `host:port` may be an upstream.
fn single_route(config: &str, setting: &str, default: u16) -> Route {
    let all: Vec<&str> =
        config.lines().flat_map(words).flat_map(|word| word.split(['=', ','])).collect();
    let settings = all
        .windows(2)
        .filter(|pair| pair[0].trim_start_matches('-').to_lowercase().starts_with(setting));
    let port = settings.rev().find_map(|pair| listening_port(pair[1])).unwrap_or(default);
    let upstreams = all
        .iter()
        .map(|word| Upstream::parse(word, false))
        .filter(|upstream| upstream.port.is_some())
        .collect();
    Route { ports: vec![(port, false)], upstreams, purpose: Purpose::Writes }
}
