//! Reads from the configuration of a proxy in front of Redis which ports it forwards to which
//! addresses. It knows HAProxy, twemproxy, Predixy, Envoy and redis-sentinel-proxy.

use crate::object::{
    json::{every_text, has, list, text},
    workload::as_port_number,
    yaml,
};
use serde_json::Value;

const PREDIXY_DEFAULT_PORT: u16 = 7617;
const SENTINEL_PROXY_DEFAULT_PORT: u16 = 9999;

/// The keywords that begin a section of a HAProxy configuration.
const HAPROXY_SECTIONS: [&str; 8] =
    ["global", "defaults", "frontend", "backend", "listen", "resolvers", "peers", "ring"];

/// A proxy program whose configuration can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProxyKind {
    Haproxy,
    Twemproxy,
    Predixy,
    Envoy,
    SentinelProxy,
}

/// The traffic that a route is meant for. A client that writes prefers the earlier variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RoutePurpose {
    Writes,
    Unknown,
    Reads,
}

/// Ports of a proxy, and the addresses to which it forwards them.
pub(super) struct ProxyRoute {
    pub(super) ports: Vec<ListeningPort>,
    pub(super) upstreams: Vec<Upstream>,
    pub(super) purpose: RoutePurpose,
}

pub(super) struct ListeningPort {
    pub(super) number: u16,
    pub(super) terminates_tls: bool,
}

/// An address to which a proxy connects.
pub(super) struct Upstream {
    pub(super) host: String,
    pub(super) port: Option<u16>,
    /// Whether the proxy itself connects with TLS.
    pub(super) tls: bool,
}

impl ProxyKind {
    /// The names by which an image or a command is recognized as a proxy.
    pub(super) const PROGRAMS: [(&str, Self); 6] = [
        ("haproxy", Self::Haproxy),
        ("twemproxy", Self::Twemproxy),
        ("nutcracker", Self::Twemproxy),
        ("predixy", Self::Predixy),
        ("envoy", Self::Envoy),
        ("redis-sentinel-proxy", Self::SentinelProxy),
    ];

    /// Whether the proxy asks a Sentinel for the master. The others would forward clients to the
    /// Sentinel itself.
    pub(super) fn asks_sentinels(self) -> bool {
        matches!(self, Self::Predixy | Self::SentinelProxy)
    }

    /// Returns the routes in `texts`, any of which may hold the proxy's configuration.
    pub(super) fn routes(self, texts: &[String]) -> Vec<ProxyRoute> {
        let documents = texts.iter().filter_map(|text| yaml::embedded(text));
        match self {
            Self::Haproxy => haproxy_routes(&texts.join("\n")),
            Self::Twemproxy => documents.flat_map(|document| twemproxy_routes(&document)).collect(),
            Self::Envoy => documents.flat_map(|document| envoy_routes(&document)).collect(),
            Self::Predixy => vec![single_route(&texts.join("\n"), "bind", PREDIXY_DEFAULT_PORT)],
            Self::SentinelProxy => {
                vec![single_route(&texts.join("\n"), "listen", SENTINEL_PROXY_DEFAULT_PORT)]
            }
        }
    }
}

impl RoutePurpose {
    /// Guesses the purpose from the name of a backend, a pool or a cluster.
    fn from_name(name: &str) -> Self {
        let name = name.to_lowercase();
        let singular_words: Vec<&str> = name
            .split(|letter: char| !letter.is_alphabetic())
            .map(|word| word.trim_end_matches('s'))
            .collect();
        let has_any = |wanted: &[&str]| singular_words.iter().any(|word| wanted.contains(word));

        if has_any(&["master", "primary", "write", "rw"]) {
            Self::Writes
        } else if has_any(&["slave", "replica", "read", "readonly", "ro"]) {
            Self::Reads
        } else {
            Self::Unknown
        }
    }
}

impl Upstream {
    /// Parses `host[:port[:weight]]`, or a DNS SRV name such as `_redis._tcp.redis`.
    ///
    /// The host ends before a variable, which usually holds the pod's own namespace. So
    /// `redis.${NAMESPACE}.svc` gives the host `redis`.
    fn parse(address: &str, tls: bool) -> Self {
        // HAProxy allows a prefix for the address family, as in `ipv4@redis:6379`.
        let after_prefix = address.rsplit('@').next().unwrap_or_default();
        let mut parts = after_prefix.split([':', ' ']);
        let name = parts.next().unwrap_or_default();
        let port = parts.next().and_then(|port| port.parse().ok());

        // Labels that begin with `_` are the prefix of an SRV name.
        let labels: Vec<&str> = name
            .split('.')
            .skip_while(|label| label.starts_with('_'))
            .take_while(|label| !label.starts_with('$'))
            .collect();
        Self { host: labels.join("."), port, tls }
    }
}

fn listening_port(address: &str) -> Option<u16> {
    address.rsplit(':').next()?.parse().ok()
}

/// Returns the words of a line, without quotes and comments.
fn words(line: &str) -> Vec<&str> {
    line.split_whitespace()
        .take_while(|word| !word.starts_with('#'))
        .map(|word| word.trim_matches(['"', '\'']))
        .collect()
}

/// Returns one route for each `backend` and `listen` section.
fn haproxy_routes(config: &str) -> Vec<ProxyRoute> {
    // A line is a list of at least one word. A section is a list of lines, with its header first.
    let lines: Vec<Vec<&str>> =
        config.lines().map(words).filter(|words| !words.is_empty()).collect();
    let begins_section = |line: &[&str]| HAPROXY_SECTIONS.contains(&line[0]);
    let sections: Vec<&[Vec<&str>]> = lines.chunk_by(|_, next| !begins_section(next)).collect();

    let mut routes = Vec::new();
    for section in &sections {
        let header = section[0].as_slice();
        let ["backend" | "listen", name, ..] = header else { continue };
        let frontends = sections.iter().filter(|other| uses_backend(other, name));
        routes.push(ProxyRoute {
            ports: frontends.flat_map(|frontend| bound_ports(frontend)).collect(),
            upstreams: backend_servers(section),
            purpose: purpose_from_health_check(section)
                .unwrap_or_else(|| RoutePurpose::from_name(name)),
        });
    }
    routes
}

/// Whether a HAProxy section sends connections to this backend. A `listen` section is its own
/// backend.
fn uses_backend(section: &[Vec<&str>], backend: &str) -> bool {
    section.iter().any(|line| match line.as_slice() {
        ["listen" | "default_backend" | "use_backend", target, ..] => *target == backend,
        _ => false,
    })
}

/// Returns the ports in the `bind` lines of a HAProxy section.
fn bound_ports(section: &[Vec<&str>]) -> Vec<ListeningPort> {
    let mut ports = Vec::new();
    for line in section {
        let ["bind", addresses, options @ ..] = line.as_slice() else { continue };
        for port in addresses.split(',').filter_map(listening_port) {
            ports.push(ListeningPort { number: port, terminates_tls: options.contains(&"ssl") });
        }
    }
    ports
}

/// Returns the addresses in the `server` and `server-template` lines of a HAProxy section.
fn backend_servers(section: &[Vec<&str>]) -> Vec<Upstream> {
    let is_tls_default =
        section.iter().any(|line| line[0] == "default-server" && line.contains(&"ssl"));

    let mut upstreams = Vec::new();
    for line in section {
        // The forms are `server NAME ADDRESS` and `server-template PREFIX COUNT ADDRESS`.
        if let ["server", _, address, ..] | ["server-template", _, _, address, ..] = line.as_slice()
        {
            upstreams.push(Upstream::parse(address, is_tls_default || line.contains(&"ssl")));
        }
    }
    upstreams
}

/// Derives the purpose of a HAProxy backend from the last `tcp-check expect` that tests the role of
/// a server. Returns `None` if there is no such check.
fn purpose_from_health_check(section: &[Vec<&str>]) -> Option<RoutePurpose> {
    let is_role = |word: &&&str| word.contains("role:master") || word.contains("role:slave");
    for line in section.iter().rev() {
        let ["tcp-check", "expect", condition @ ..] = line.as_slice() else { continue };
        let Some(role) = condition.iter().find(is_role) else { continue };

        // `expect ! string role:slave` asks for a master, just as `expect string role:master` does.
        let is_negated = condition.contains(&"!");
        let expects_master = role.contains("role:master") != is_negated;
        return Some(if expects_master { RoutePurpose::Writes } else { RoutePurpose::Reads });
    }
    None
}

/// Returns one route for each pool. The top-level keys of twemproxy's configuration are its pools.
fn twemproxy_routes(config: &Value) -> Vec<ProxyRoute> {
    let Some(pools) = config.as_object() else { return Vec::new() };

    let mut routes = Vec::new();
    for (name, pool) in pools {
        let ports = match listening_port(text(pool, "/listen")) {
            Some(port) => vec![ListeningPort { number: port, terminates_tls: false }],
            None => Vec::new(),
        };
        let uses_tls = false;
        let upstreams = list(pool, "/servers")
            .iter()
            .filter_map(Value::as_str)
            .map(|address| Upstream::parse(address, uses_tls))
            .collect();
        routes.push(ProxyRoute { ports, upstreams, purpose: RoutePurpose::from_name(name) });
    }
    routes
}

/// Returns one route for each static cluster. A cluster is Envoy's word for a group of upstreams,
/// and is not a Redis Cluster.
fn envoy_routes(config: &Value) -> Vec<ProxyRoute> {
    let listeners = list(config, "/static_resources/listeners");

    let mut routes = Vec::new();
    for cluster in list(config, "/static_resources/clusters") {
        let name = text(cluster, "/name");
        routes.push(ProxyRoute {
            ports: listeners.iter().filter_map(|listener| envoy_port(listener, name)).collect(),
            upstreams: envoy_upstreams(cluster),
            purpose: RoutePurpose::from_name(name),
        });
    }
    routes
}

/// Returns the port of an Envoy listener, or `None` if its filters do not name the cluster.
fn envoy_port(listener: &Value, cluster_name: &str) -> Option<ListeningPort> {
    let mut filter_texts = Vec::new();
    every_text(&listener["filter_chains"], &mut filter_texts);
    if !filter_texts.contains(&cluster_name) {
        return None;
    }

    Some(ListeningPort {
        number: as_port_number(&listener["address"]["socket_address"]["port_value"])?,
        terminates_tls: has(listener, "/filter_chains/0/transport_socket"),
    })
}

fn envoy_upstreams(cluster: &Value) -> Vec<Upstream> {
    let tls = has(cluster, "/transport_socket");

    let mut upstreams = Vec::new();
    for group in list(cluster, "/load_assignment/endpoints") {
        for endpoint in list(group, "/lb_endpoints") {
            let address = &endpoint["endpoint"]["address"]["socket_address"];
            upstreams.push(Upstream {
                port: as_port_number(&address["port_value"]),
                ..Upstream::parse(text(address, "/address"), tls)
            });
        }
    }
    upstreams
}

/// Returns the route of a proxy that listens on only one port. That port follows the last word that
/// begins with `port_setting`, as in Predixy's `Bind 0.0.0.0:7617` or in `-listen=:9999`. Every
/// `host:port` in the configuration may be an upstream.
fn single_route(config: &str, port_setting: &str, default_port: u16) -> ProxyRoute {
    let tokens: Vec<&str> =
        config.lines().flat_map(words).flat_map(|word| word.split(['=', ','])).collect();

    let is_port_setting =
        |name: &str| name.trim_start_matches('-').to_lowercase().starts_with(port_setting);
    let port = tokens
        .windows(2)
        .rev()
        .filter(|pair| is_port_setting(pair[0]))
        .find_map(|pair| listening_port(pair[1]))
        .unwrap_or(default_port);

    let uses_tls = false;
    let upstreams = tokens
        .iter()
        .map(|token| Upstream::parse(token, uses_tls))
        .filter(|upstream| upstream.port.is_some())
        .collect();
    ProxyRoute {
        ports: vec![ListeningPort { number: port, terminates_tls: false }],
        upstreams,
        purpose: RoutePurpose::Writes,
    }
}
